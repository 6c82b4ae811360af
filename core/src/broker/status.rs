//! A snapshot of a node for metrics and the status page.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use seedlog_wire::security::CertificateValidity;

use super::{Broker, Stage, coordinating::Coordinators};
use crate::{
    cluster::{Cluster, Source},
    config::{broker_keys, setting::BrokerSetting, topic_keys},
    controller::{
        image::{BrokerImage, NO_LEADER, TopicImage},
        internal_partitions_to_grow,
        records::METADATA_VERSION,
    },
    coordinator::{GroupSummary, SharePartitionSummary, state_limit},
    ids::{NodeId, Offset, TopicName, TopicPartition},
    protocol::{
        ApiKey, ErrorCode,
        health::{Condition, ConditionKind},
        private::UsageReport,
    },
    raft::RaftProbe,
    remote::RemoteLogStatus,
    replica_manager::ScrubTotals,
    replication::{Partition, PartitionState, Tiers},
    share::ShareTotals,
};

/// Bounds the names and offsets of the groups in one snapshot, and with them the size of a scrape.
const GROUP_BYTES_MAX: usize = 4 << 20;

/// A node and its view of the cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// This node.
    pub node_id: NodeId,
    /// The cluster id, once it is known.
    pub cluster_id: Option<String>,
    /// See [`Broker::is_ready`].
    pub is_ready: bool,
    /// This node's replica of the metadata log. It names only a leader that has been heard from lately.
    pub quorum: RaftProbe,
    /// The voters. The quorum leader also knows the log end of each one that has fetched from it.
    pub voters: Vec<(NodeId, Option<Offset>)>,
    /// All registered brokers.
    pub brokers: Vec<BrokerImage>,
    /// The name of the inter-broker listener; `None` on a controller-only node.
    pub inter_broker_listener: Option<String>,
    /// All topics by name, each with its `min.insync.replicas`.
    pub topics: Vec<(Arc<TopicImage>, usize)>,
    /// The replicas on this node.
    pub replicas: Vec<ReplicaStatus>,
    /// The groups that this node coordinates.
    pub groups: Vec<GroupSummary>,
    /// The number of further groups, which exceed the snapshot's size limit.
    pub groups_omitted: usize,
    /// Whether this node's disk has stopped completing operations.
    pub is_disk_stalled: bool,
    /// The partitions of internal topics that have fewer replicas than configured, although there are brokers for more.
    pub internal_partitions_to_grow: usize,
    /// The progress of the background scrub.
    pub scrub: ScrubTotals,
    /// The share groups, apart from their members.
    pub shares: ShareStatus,
    /// The largest clients, topics and partitions.
    pub usage: UsageReport,
    /// How often each error was in a response.
    pub errors: Vec<(ApiKey, ErrorCode, u64)>,
    /// The certificates of the key stores and trust stores.
    pub certificates: Vec<CertificateValidity>,
    /// Set while the disk is filling.
    pub disk_full_in_seconds: Option<u64>,
    /// The `retention.ms` of the topics in [`Self::groups`] that delete records by age.
    pub retention_ms: BTreeMap<TopicName, i64>,
}

/// A broker's part in share groups.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShareStatus {
    /// The share partitions that it coordinates, as far as they fit the snapshot's size limit.
    pub partitions: Vec<SharePartitionSummary>,
    /// The activity on the partitions that it leads.
    pub totals: ShareTotals,
}

/// A local replica. Its offsets and size are valid only if its state is [`PartitionState::Open`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaStatus {
    /// The partition.
    pub name: TopicPartition,
    /// The state of the log.
    pub state: PartitionState,
    /// Whether the replica is in the ISR.
    pub is_in_sync: bool,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The size of all local segments.
    pub bytes: u64,
    /// The remote tier, if the topic is tiered.
    pub remote: Option<RemoteLogStatus>,
}

/// How much of a limited resource is in use.
#[derive(Clone, Copy, Debug)]
pub struct LimitUsage {
    /// The resource, as a metric label.
    pub resource: &'static str,
    /// The setting that limits it.
    pub setting: &'static str,
    /// The amount in use.
    pub used: usize,
    /// The amount at which the broker rejects or evicts.
    pub limit: usize,
}

impl Broker {
    /// Returns the memory use of the coordinators.
    #[must_use]
    pub fn limit_usage(&self) -> Vec<LimitUsage> {
        let Some(layers) = self.cluster.as_ref().map(|it| it.layers()) else {
            return Vec::new();
        };
        let Coordinators {
            groups,
            transactions,
            shares,
            schemas,
        } = &self.coordinators;
        let usage = |resource, setting: BrokerSetting<i64>, used| LimitUsage {
            resource,
            setting: setting.name(),
            used,
            limit: state_limit(&layers, setting),
        };
        let mut all = vec![
            usage(
                "group_state_bytes",
                broker_keys::SEEDLOG_GROUP_STATE_MAX_BYTES,
                groups.state_bytes(),
            ),
            usage(
                "share_state_bytes",
                broker_keys::SEEDLOG_GROUP_STATE_MAX_BYTES,
                shares.shards.state_bytes(),
            ),
            usage(
                "transaction_state_bytes",
                broker_keys::SEEDLOG_TRANSACTION_STATE_MAX_BYTES,
                transactions.shards.state_bytes(),
            ),
        ];
        all.extend(schemas.state().map(|(it, _)| {
            usage(
                "schema_state_bytes",
                broker_keys::SEEDLOG_SCHEMA_REGISTRY_STATE_MAX_BYTES,
                it.bytes(),
            )
        }));
        all
    }

    /// Returns the finalized `seedlog.metadata.version`; 0 until the node has read it.
    #[must_use]
    pub fn feature_level(&self) -> u16 {
        (self.cluster.as_deref()).map_or(0, |it| it.image().feature_level(METADATA_VERSION))
    }

    /// Returns the conditions that this node knows of.
    #[must_use]
    pub fn conditions(&self) -> Vec<Condition> {
        (self.cluster.as_deref()).map_or_else(Vec::new, Cluster::own_conditions)
    }

    /// Returns the followers that this broker leaves out of ISRs because they are much slower than the others.
    #[must_use]
    pub fn slow_followers(&self) -> Vec<NodeId> {
        self.replicas.partitions().slow_followers()
    }

    /// Returns whether the node is ready and in every ISR that it can join, so that another node may be stopped.
    ///
    /// Offline replicas, partitions without a leader and replicas that a reassignment is adding do not count.
    #[must_use]
    pub fn is_in_sync(&self) -> bool {
        let Some(cluster) = self.cluster.as_ref().filter(|_| self.is_ready()) else {
            return false;
        };
        let (node, local) = (&self.config.node_id, self.replicas.partitions());
        let is_offline = |topic: &TopicImage, index| {
            let replica = local
                .slot(topic.name().as_str(), index)
                .and_then(|slot| local.get(slot));
            replica.is_some_and(|it| matches!(it.state(), PartitionState::Offline(_)))
        };
        cluster.image().topics().all(|topic| {
            (0..).zip(topic.partitions()).all(|(index, it)| {
                it.isr.contains(node)
                    || !it.replicas.contains(node)
                    || it.adding_replicas.contains(node)
                    || it.leader == NO_LEADER
                    || is_offline(topic, index)
            })
        })
    }

    /// Returns whether a broker is running and unfenced, or a controller-only node knows the quorum leader.
    ///
    /// A broker is not ready while it does not use its stored credentials and ACLs.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let (Stage::Running, Some(cluster)) = (&self.stage, &self.cluster) else {
            return false;
        };
        if self.config.is_broker() {
            cluster
                .image()
                .broker(self.config.node_id)
                .is_some_and(BrokerImage::is_active)
                && !self.is_withdrawn
                && !(self.frontend.authenticator.stored).is_stale(self.now.instant)
        } else {
            cluster.raft().live_leader().is_some()
        }
    }

    /// Takes a snapshot; `None` until the log directory has been read.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        let cluster = self.cluster.as_deref()?;
        let (image, raft) = (cluster.image(), cluster.raft());
        let ends = raft.counted_ends();
        let end_of = |id: NodeId| {
            ends.iter()
                .find(|(voter, _)| *voter == id)
                .map(|(_, end)| *end)
        };
        let default_min_isr =
            usize::try_from(cluster.layers().log_defaults().min_insync_replicas).unwrap_or(1);
        let topics = image.topics().map(|topic| {
            let configs = cluster.configs_of(topic.name().as_str());
            let own = configs.own(topic_keys::MIN_INSYNC_REPLICAS);
            let min_isr = own.and_then(|count| usize::try_from(count).ok());
            (Arc::clone(topic), min_isr.unwrap_or(default_min_isr))
        });
        let (groups, groups_omitted) = self.coordinators.groups.summaries(GROUP_BYTES_MAX);
        let partitions = self
            .replicas
            .partitions()
            .iter()
            .map(|(_, partition)| partition);
        Some(Status {
            node_id: self.config.node_id,
            cluster_id: image.reported_cluster_id().map(str::to_owned),
            is_ready: self.is_ready(),
            quorum: RaftProbe {
                leader: raft.live_leader(),
                ..raft.probe()
            },
            voters: raft
                .voters()
                .iter()
                .map(|voter| (voter.id, end_of(voter.id)))
                .collect(),
            brokers: image.brokers().values().cloned().collect(),
            inter_broker_listener: self
                .config
                .is_broker()
                .then(|| self.config.inter_broker_listener().to_owned()),
            topics: topics.collect(),
            replicas: partitions
                .filter(|partition| partition.state() != PartitionState::Deleted)
                .map(replica)
                .collect(),
            retention_ms: retention_ms(cluster, &groups),
            usage: self.frontend.usage.report(self.now.instant),
            errors: self.frontend.usage.errors(),
            certificates: self.forecasts.certificates.clone(),
            disk_full_in_seconds: self.forecasts.disk_full_in_seconds(),
            groups,
            groups_omitted,
            is_disk_stalled: self.disk.is_stalled(),
            internal_partitions_to_grow: internal_partitions_to_grow(image, &cluster.layers()),
            scrub: self.replicas.scrub_totals(),
            shares: ShareStatus {
                partitions: self.coordinators.shares.summaries(image, GROUP_BYTES_MAX),
                totals: self.frontend.shares.totals(),
            },
        })
    }

    /// Reports the limits that reject clients. Transactional ids are evicted at theirs, which is no failure.
    pub(super) fn report_state_limits(&mut self) {
        let node = self.config.node_id;
        // A request is rejected if it does not fit, so the use stays somewhat below the limit.
        let is_full = |usage: &LimitUsage| {
            usage.setting != broker_keys::SEEDLOG_TRANSACTION_STATE_MAX_BYTES.name()
                && usage.used >= usage.limit - usage.limit / 20
        };
        let describe = |LimitUsage {
                            resource, setting, ..
                        }| {
            let message = format!(
                "{resource} on broker {node} is at 95 % of its limit or more, and new state is rejected at the limit; delete unused \
                 groups or schemas, or raise {setting}"
            );
            Condition::new(ConditionKind::StateLimit, message)
        };
        let full = self.limit_usage().into_iter().filter(is_full);
        if let Some(cluster) = &mut self.cluster {
            (cluster.conditions).set(Source::StateLimits, full.map(describe).collect());
        }
    }
}

fn retention_ms(cluster: &Cluster, groups: &[GroupSummary]) -> BTreeMap<TopicName, i64> {
    let offsets = groups.iter().flat_map(|group| &group.offsets);
    let topics = BTreeSet::from_iter(offsets.map(|(partition, _)| &partition.topic));
    let limit = |topic: &TopicName| {
        let config = cluster.configs_of(topic.as_str()).log_or_defaults();
        let limit = config
            .retention_ms
            .filter(|_| config.cleanup_policy.delete)?;
        Some((topic.clone(), limit))
    };
    topics.into_iter().filter_map(limit).collect()
}

fn replica(partition: &Partition) -> ReplicaStatus {
    let (log, assignment) = (partition.log(), partition.assignment());
    ReplicaStatus {
        name: partition.name().clone(),
        state: partition.state(),
        is_in_sync: assignment.isr.contains(&assignment.local),
        start: Tiers::of(partition).start(),
        remote: Tiers::of(partition).status(),
        end: log.end(),
        high_watermark: partition.high_watermark(),
        bytes: log.size_bytes(),
    }
}
