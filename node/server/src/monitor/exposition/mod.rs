//! The body of `/metrics`.

mod links;
mod process;
mod remote;
mod usage;

use std::{fmt, sync::Arc};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, text},
    metrics::{TypedMetric, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};
use seedlog_core::{
    broker::{ReplicaStatus, ShareStatus, ShareTotals, Status},
    controller::records::METADATA_VERSION_MAX,
    ids::TopicPartition,
    protocol::health::{Condition, ConditionKind},
    replication::PartitionState,
};

pub(crate) use self::process::cpu_time;
use super::{
    Snapshot,
    access::View,
    event_log::Kind,
    health::{self, Health},
    lag::Lags,
    meters::Meters,
};

pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

#[derive(Debug)]
pub(super) struct Scrape {
    pub(super) view: View,
    pub(super) snapshot: Snapshot,
    pub(super) lags: Lags,
    pub(super) meters: Arc<Meters>,
}

impl Scrape {
    pub(super) fn render(self) -> String {
        let mut registry = Registry::default();
        (registry.sub_registry_with_prefix("seedlog")).register_collector(Box::new(self));
        (registry.sub_registry_with_prefix("process"))
            .register_collector(Box::new(process::Process));
        let mut body = String::new();
        text::encode(&mut body, &registry).expect("a string accepts all writes");
        body
    }
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (mut out, status) = (Writer(encoder), &self.snapshot.status);
        out.node(&self.snapshot)?;
        out.meters(&self.meters)?;
        out.errors(status)?;
        out.forecasts(status)?;
        out.cluster(status)?;
        out.quorum(status)?;
        out.replicas(status)?;
        out.store(self.snapshot.store.as_ref())?;
        out.conditions(&self.snapshot.conditions)?;
        out.scrub(status)?;
        out.shares(&status.shares)?;
        out.gauge(
            "names_hidden",
            "Whether this scrape lacks the metrics of topics, groups and links, which need a login",
            self.view == View::Figures,
        )?;
        if self.view == View::Figures {
            return Ok(());
        }

        // Every metric with a label that a user has chosen belongs here.
        out.logs(status)?;
        out.remote_logs(status)?;
        out.links(&self.snapshot.links)?;
        out.usage(&status.usage)?;
        out.groups(status, &self.lags)?;
        out.group_losses(status, &self.lags)?;
        out.share_groups(&status.shares, &self.lags)
    }
}

struct Writer<'a>(DescriptorEncoder<'a>);

impl Writer<'_> {
    fn identity(&mut self, snapshot: &Snapshot) -> fmt::Result {
        let status = &snapshot.status;
        let cluster_id = status.cluster_id.as_deref().unwrap_or_default();
        let labels = (
            [("node", status.node_id.0)],
            [
                ("cluster_id", cluster_id),
                ("version", env!("CARGO_PKG_VERSION")),
            ],
        );
        self.gauges("node_info", "The identity of this node", [(labels, 1)])?;
        self.gauge(
            "feature_level",
            "The finalized seedlog.metadata.version",
            i64::from(snapshot.feature_level),
        )?;
        self.gauge(
            "feature_level_supported",
            "The highest seedlog.metadata.version of this release",
            i64::from(METADATA_VERSION_MAX),
        )
    }

    fn node(&mut self, snapshot: &Snapshot) -> fmt::Result {
        self.identity(snapshot)?;
        let status = &snapshot.status;
        self.gauge("ready", "Whether /ready succeeds", status.is_ready)?;
        self.gauge(
            "connections",
            "Open Kafka connections, inbound and outbound",
            snapshot.connections,
        )?;
        let usage = || {
            snapshot
                .usage
                .iter()
                .map(|it| ([("resource", it.resource)], it))
        };
        self.gauges(
            "resource_used",
            "The use of a limited resource",
            usage().map(|(label, it)| (label, it.used)),
        )?;
        self.gauges(
            "resource_limit",
            "The use at which the node rejects or evicts",
            usage().map(|(label, it)| (label, it.limit)),
        )?;
        let longest = ConstGauge::new(snapshot.longest_turn.as_secs_f64());
        self.single(
            "event_loop_longest_turn_seconds",
            "The longest event loop turn of the last one to two minutes",
            &longest,
        )?;
        let cpu = ConstCounter::new(snapshot.event_loop_cpu.as_secs_f64());
        self.single(
            "event_loop_cpu_seconds",
            "CPU time of the event loop's thread",
            &cpu,
        )?;
        self.gauge(
            "disk_stalled",
            "Whether the disk has stopped completing operations",
            status.is_disk_stalled,
        )?;
        self.gauges(
            "slow_follower",
            "A follower that this broker leaves out of ISRs because it is much slower than the others",
            (snapshot.slow_followers.iter()).map(|it| ([("follower", it.to_string())], true)),
        )?;
        if let Some(volume) = snapshot.volume {
            self.gauge(
                "disk_total_bytes",
                "The size of the log volume",
                volume.size,
            )?;
            self.gauge(
                "disk_usable_bytes",
                "The free space of the log volume",
                volume.free,
            )?;
        }
        Ok(())
    }

    fn meters(&mut self, meters: &Meters) -> fmt::Result {
        let used = meters.apis.iter().filter(|api| api.requests.get() > 0);
        let apis = || used.clone().map(|api| ([("api", api.name)], api));
        self.family(
            "requests",
            "Requests received",
            apis().map(|(label, api)| (label, api.requests.clone())),
        )?;
        self.family(
            "request_bytes",
            "Bytes of requests",
            apis().map(|(label, api)| (label, api.request_bytes.clone())),
        )?;
        self.family(
            "response_bytes",
            "Bytes of responses",
            apis().map(|(label, api)| (label, api.response_bytes.clone())),
        )?;
        self.family(
            "request_duration_seconds",
            "Time from reading a request to queueing its response",
            apis().map(|(label, api)| (label, api.duration.clone())),
        )?;
        let kinds = Kind::NAMES.iter().map(|kind| [("kind", *kind)]);
        self.family(
            "events",
            "Logged events, including summarised ones",
            kinds.zip(meters.events.iter().cloned()),
        )?;
        self.single(
            "fsync_duration_seconds",
            "Time to fsync one file or directory",
            &meters.fsyncs,
        )
    }

    fn cluster(&mut self, status: &Status) -> fmt::Result {
        let brokers = status
            .brokers
            .iter()
            .map(|broker| ([("broker", broker.id.0)], broker.fenced));
        self.gauges(
            "cluster_broker_fenced",
            "Whether a registered broker is fenced",
            brokers,
        )?;
        self.gauge("cluster_topics", "Topics", status.topics.len())?;
        self.gauge(
            "cluster_internal_partitions_to_grow",
            "Partitions of internal topics below their configured replication factor",
            status.internal_partitions_to_grow,
        )?;
        let count = |level| health::count(status, level);
        self.gauge("cluster_partitions", "Partitions", count(Health::Healthy))?;
        self.gauge(
            "cluster_under_replicated_partitions",
            "Partitions with a replica outside the ISR",
            count(Health::UnderReplicated),
        )?;
        self.gauge(
            "cluster_under_min_isr_partitions",
            "Partitions that reject acks=all",
            count(Health::UnderMinIsr),
        )?;
        self.gauge(
            "cluster_offline_partitions",
            "Partitions without a leader",
            count(Health::Offline),
        )
    }

    fn quorum(&mut self, status: &Status) -> fmt::Result {
        let quorum = &status.quorum;
        self.gauge(
            "quorum_is_leader",
            "Whether this node leads the quorum",
            quorum.leader == Some(status.node_id),
        )?;
        self.gauge(
            "quorum_leader",
            "The id of the quorum leader, or -1",
            quorum.leader.map_or(-1, |leader| leader.0),
        )?;
        self.gauge("quorum_epoch", "The quorum epoch", quorum.epoch.0)?;
        self.gauge(
            "quorum_high_watermark",
            "The high watermark of the metadata log",
            quorum.high_watermark,
        )?;
        self.gauge("quorum_voters", "Voters", status.voters.len())?;
        let lags = status
            .voters
            .iter()
            .filter_map(|&(voter, end)| Some(([("voter", voter.0)], quorum.log_end - end?)));
        self.gauges(
            "quorum_voter_lag",
            "Metadata records by which a voter trails this leader",
            lags,
        )
    }

    fn replicas(&mut self, status: &Status) -> fmt::Result {
        let led =
            health::partitions(status).filter(|partition| partition.image.leader == status.node_id);
        let offline = status
            .replicas
            .iter()
            .filter(|replica| matches!(replica.state, PartitionState::Offline(_)));
        self.gauge("replicas", "Replicas on this broker", status.replicas.len())?;
        self.gauge(
            "leader_replicas",
            "Partitions that this broker leads",
            led.count(),
        )?;
        self.gauge(
            "offline_replicas",
            "Replicas on this broker whose log is unusable",
            offline.count(),
        )
    }

    fn logs(&mut self, status: &Status) -> fmt::Result {
        let open = status
            .replicas
            .iter()
            .filter(|replica| replica.state == PartitionState::Open);
        let each = |value: fn(&ReplicaStatus) -> i64| {
            open.clone()
                .map(move |replica| (labels(&replica.name), value(replica)))
        };
        self.gauges(
            "log_start_offset",
            "The log start offset",
            each(|replica| replica.start),
        )?;
        self.gauges(
            "log_end_offset",
            "The log end offset",
            each(|replica| replica.end),
        )?;
        self.gauges(
            "log_size_bytes",
            "The size of all local segments",
            each(|replica| replica.bytes.cast_signed()),
        )
    }

    fn conditions(&mut self, conditions: &[Condition]) -> fmt::Result {
        let holds = |kind| conditions.iter().any(|it| it.kind == kind);
        let kinds = ConditionKind::ALL.iter();
        self.gauges(
            "condition",
            "Whether this node knows of a condition that needs an operator",
            kinds.map(|kind| ([("kind", kind.name())], holds(*kind))),
        )
    }

    fn scrub(&mut self, status: &Status) -> fmt::Result {
        let totals = status.scrub;
        [
            ("scrub_bytes", "Bytes that the scrub has read", totals.bytes),
            (
                "scrub_rounds",
                "Completed scrubs of all logs",
                totals.rounds,
            ),
            (
                "scrub_failures",
                "Corrupt, missing or unreadable segments that the scrub has found",
                totals.failures,
            ),
        ]
        .into_iter()
        .try_for_each(|(name, help, total)| self.single(name, help, &ConstCounter::new(total)))
    }

    fn groups(&mut self, status: &Status, lags: &Lags) -> fmt::Result {
        let members = status
            .groups
            .iter()
            .map(|group| ([("group", &*group.id)], group.members));
        self.gauges("group_members", "Members of a group", members)?;
        let offsets = status.groups.iter().flat_map(|group| {
            group.offsets.iter().map(|(partition, offset)| {
                (
                    ([("group", &*group.id)], labels(partition)),
                    partition,
                    *offset,
                )
            })
        });
        let committed = offsets.clone().map(|(labels, _, offset)| (labels, offset));
        self.gauges("group_committed_offset", "The committed offset", committed)?;
        let known = offsets
            .filter_map(|(labels, partition, offset)| Some((labels, lags.lag(partition, offset)?)));
        self.gauges(
            "group_lag",
            "The high watermark minus the committed offset",
            known,
        )?;
        self.gauge(
            "groups_omitted",
            "Groups that exceed the size limit of a scrape",
            status.groups_omitted,
        )
    }

    fn share_groups(&mut self, shares: &ShareStatus, lags: &Lags) -> fmt::Result {
        let partitions = || {
            shares
                .partitions
                .iter()
                .map(|it| (([("group", &*it.group)], labels(&it.partition)), it))
        };
        let starts = partitions().map(|(labels, it)| (labels, it.start_offset));
        self.gauges(
            "share_group_start_offset",
            "The offset below which all records are complete",
            starts,
        )?;
        let known = partitions().filter_map(|(labels, it)| {
            Some((
                labels,
                lags.lag(&it.partition, it.start_offset.saturating_add(it.complete))?,
            ))
        });
        self.gauges(
            "share_group_lag",
            "The offsets below the high watermark that are not complete",
            known,
        )
    }

    fn shares(&mut self, shares: &ShareStatus) -> fmt::Result {
        self.gauge(
            "share_sessions",
            "Open share sessions",
            shares.totals.sessions,
        )?;
        self.gauge(
            "share_locked_records",
            "Records that members of share groups hold",
            shares.totals.locked,
        )?;
        let totals = ShareTotals::ACKNOWLEDGE_TYPES
            .into_iter()
            .zip(shares.totals.acknowledged);
        let totals = totals.map(|(kind, total)| ([("type", kind)], ConstCounter::new(total)));
        self.family(
            "share_acknowledged_records",
            "Offsets that members of share groups have acknowledged",
            totals,
        )
    }

    fn single(&mut self, name: &str, help: &str, metric: &impl EncodeMetric) -> fmt::Result {
        metric.encode(
            self.0
                .encode_descriptor(name, help, None, metric.metric_type())?,
        )
    }

    fn family<L: EncodeLabelSet, M: EncodeMetric + TypedMetric>(
        &mut self,
        name: &str,
        help: &str,
        mut series: impl Iterator<Item = (L, M)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, M::TYPE)?;
        series.try_for_each(|(labels, metric)| metric.encode(encoder.encode_family(&labels)?))
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) -> fmt::Result {
        self.single(name, help, &constant(value))
    }

    fn gauges<L: EncodeLabelSet, V: TryInto<i64>>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.family(
            name,
            help,
            series
                .into_iter()
                .map(|(labels, value)| (labels, constant(value))),
        )
    }
}

fn constant(value: impl TryInto<i64>) -> ConstGauge {
    ConstGauge::new(value.try_into().unwrap_or(i64::MAX))
}

fn labels(partition: &TopicPartition) -> impl EncodeLabelSet {
    (
        [("topic", partition.topic.as_str())],
        [("partition", partition.partition)],
    )
}
