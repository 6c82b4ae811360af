//! Consumer lag. Local state comes from the snapshot; the rest is requested over the inter-broker listener.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_core::{
    broker::Status,
    client::{Address, Admin, AdminCall, AdminResult, ClientConfig, ClientMachine, OffsetSpec},
    controller::image::NO_LEADER,
    ids::{NodeId, Offset, TopicPartition},
    replication::PartitionState,
};

use crate::client::{ClientSecurity, Driver, DriverEvent};

/// An unresponsive broker delays a scrape by this much.
const TIMEOUT_MS: u64 = 2_000;
const REMOTE_GROUPS_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) state: String,
    pub(super) offsets: Vec<(TopicPartition, Offset)>,
    /// The lag that a share group's coordinator has reported.
    pub(super) share_lags: BTreeMap<TopicPartition, i64>,
}

impl Group {
    const fn new(state: String, offsets: Vec<(TopicPartition, Offset)>) -> Self {
        Self {
            state,
            offsets,
            share_lags: BTreeMap::new(),
        }
    }
}

/// Groups, and the high watermarks of their partitions as far as they are known.
#[derive(Debug)]
pub(super) struct Lags {
    pub(super) groups: BTreeMap<Arc<str>, Group>,
    /// Whether these are all groups of the cluster.
    pub(super) is_complete: bool,
    high_watermarks: BTreeMap<TopicPartition, Offset>,
}

impl Lags {
    /// Starts with the groups that this node coordinates and the replicas that it has in sync.
    pub(super) fn local(status: &Status) -> Self {
        // The offsets of a share group are spread over the share coordinators.
        let groups = status
            .groups
            .iter()
            .filter(|group| !group.is_share)
            .map(|group| {
                let (state, offsets) = (group.state.to_owned(), group.offsets.clone());
                (Arc::clone(&group.id), Group::new(state, offsets))
            });
        let replicas = status
            .replicas
            .iter()
            .filter(|replica| replica.is_in_sync && replica.state == PartitionState::Open);
        Self {
            groups: groups.collect(),
            is_complete: status.groups_omitted == 0
                && status.groups.iter().all(|group| !group.is_share)
                && status
                    .brokers
                    .iter()
                    .all(|broker| broker.id == status.node_id),
            high_watermarks: replicas
                .map(|replica| (replica.name.clone(), replica.high_watermark))
                .collect(),
        }
    }

    /// A follower learns the high watermark late, so a commit can be ahead of it.
    pub(super) fn lag(&self, partition: &TopicPartition, committed: Offset) -> Option<i64> {
        let end = self
            .high_watermarks
            .get(partition)
            .filter(|_| committed >= 0)?;
        Some(end.saturating_sub(committed).max(0))
    }

    /// Adds the groups of other coordinators.
    pub(super) async fn fetch_groups(&mut self, status: &Status, security: &ClientSecurity) {
        let Some(config) = client_config(status).filter(|_| !self.is_complete) else {
            return;
        };
        let mut driver = Driver::with_security(
            Admin::new(config, TIMEOUT_MS),
            ClientConfig::CONTROL_BYTES_MAX,
            security,
        );
        let (admin, now) = driver.machine_now();
        admin.call(now, AdminCall::ListGroups);
        let Ok(AdminResult::Groups(mut listed)) = next(&mut driver).await.result else {
            return;
        };
        listed.retain(|id, _| !self.groups.contains_key(id.as_str()));
        self.is_complete = listed.len() <= REMOTE_GROUPS_MAX;
        let mut calls = BTreeMap::new();
        for (id, listing) in listed.into_iter().take(REMOTE_GROUPS_MAX) {
            let (admin, now) = driver.machine_now();
            let group = id.clone();
            let request = match listing.group_type.as_str() {
                "share" => AdminCall::FetchShareOffsets { group },
                _ => AdminCall::FetchOffsets { group },
            };
            let call = admin.call(now, request);
            calls.insert(call, (id, listing.state));
        }
        while !calls.is_empty() {
            let completion = next(&mut driver).await;
            let (id, state) = calls
                .remove(&completion.id)
                .expect("one completion per call");
            let group = match completion.result {
                Ok(AdminResult::CommittedOffsets(offsets)) => {
                    Group::new(state, offsets.into_iter().collect())
                }
                Ok(AdminResult::ShareOffsets(offsets)) => Group {
                    state: format!("{state} (share)"),
                    share_lags: offsets
                        .iter()
                        .filter_map(|(partition, it)| Some((partition.clone(), it.lag?)))
                        .collect(),
                    offsets: offsets
                        .into_iter()
                        .map(|(partition, it)| (partition, it.start_offset))
                        .collect(),
                },
                _ => {
                    self.is_complete = false;
                    continue;
                }
            };
            self.groups.insert(id.into(), group);
        }
    }

    /// Adds the missing high watermarks. Each leader gets its own call, so that one that is down does not hide the others.
    pub(super) async fn fetch_high_watermarks(
        &mut self,
        status: &Status,
        security: &ClientSecurity,
    ) {
        let mut by_leader: BTreeMap<NodeId, BTreeMap<TopicPartition, OffsetSpec>> = BTreeMap::new();
        let committed = self
            .groups
            .values()
            .flat_map(|group| &group.offsets)
            .map(|(partition, _)| partition);
        for partition in committed.chain(status.shares.partitions.iter().map(|it| &it.partition)) {
            if !self.high_watermarks.contains_key(partition)
                && let Some(leader) = leader(status, partition)
            {
                by_leader
                    .entry(leader)
                    .or_default()
                    .insert(partition.clone(), OffsetSpec::Latest);
            }
        }
        let calls = by_leader.len();
        let Some(config) = client_config(status).filter(|_| calls > 0) else {
            return;
        };
        let mut driver = Driver::with_security(
            Admin::new(config, TIMEOUT_MS),
            ClientConfig::CONTROL_BYTES_MAX,
            security,
        );
        for specs in by_leader.into_values() {
            let (admin, now) = driver.machine_now();
            admin.call(now, AdminCall::ListOffsets { specs });
        }
        for _ in 0..calls {
            if let Ok(AdminResult::Offsets(offsets)) = next(&mut driver).await.result {
                let found = offsets
                    .into_iter()
                    .filter(|(_, listed)| !listed.error.is_error());
                self.high_watermarks
                    .extend(found.map(|(partition, listed)| (partition, listed.offset)));
            }
        }
    }
}

fn leader(status: &Status, partition: &TopicPartition) -> Option<NodeId> {
    let at = status
        .topics
        .binary_search_by(|(topic, _)| topic.name().cmp(&partition.topic))
        .ok()?;
    let leader = status.topics[at].0.partition(partition.partition)?.leader;
    (leader != NO_LEADER).then_some(leader)
}

/// Bootstraps from this broker, if it serves requests.
fn client_config(status: &Status) -> Option<ClientConfig> {
    let listener = status
        .inter_broker_listener
        .as_ref()
        .filter(|_| status.is_ready)?;
    let broker = status
        .brokers
        .iter()
        .find(|broker| broker.id == status.node_id)?;
    let endpoint = broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.name == *listener)?;
    let bootstrap = vec![Address::new(&endpoint.host, endpoint.port)];
    Some(ClientConfig::new(
        bootstrap,
        &format!("broker-{}-monitor", broker.id),
        broker.epoch.cast_unsigned(),
    ))
}

async fn next<M: ClientMachine>(driver: &mut Driver<M>) -> M::Event {
    loop {
        match driver.next().await {
            DriverEvent::Event(event) => return event,
            DriverEvent::CannotConnect { to, error } => {
                tracing::debug!(%to, %error, "cannot connect to query consumer lag")
            }
        }
    }
}
