//! Consumer lag. Local state comes from the snapshot; the rest is requested over the inter-broker listener.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_core::{
    broker::Status,
    client::{
        Address, Admin, AdminCall, AdminResult, ClientConfig, ClientMachine, OffsetSpec, Retained,
    },
    controller::image::NO_LEADER,
    ids::{NodeId, Offset, TopicPartition},
    replication::PartitionState,
};

use crate::{
    Clock,
    client::{ClientSecurity, Driver, DriverEvent},
};

/// An unresponsive broker delays a scrape by this much.
const TIMEOUT_MS: u64 = 2_000;
const REMOTE_GROUPS_MAX: usize = 200;

type Specs = BTreeMap<TopicPartition, OffsetSpec>;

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
    pub(super) retained: BTreeMap<TopicPartition, Retained>,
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
            retained: BTreeMap::new(),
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

    /// Adds the missing high watermarks.
    pub(super) async fn fetch_high_watermarks(
        &mut self,
        status: &Status,
        security: &ClientSecurity,
    ) {
        let committed = self
            .groups
            .values()
            .flat_map(|group| &group.offsets)
            .map(|(partition, _)| partition);
        let missing = committed
            .chain(status.shares.partitions.iter().map(|it| &it.partition))
            .filter(|partition| !self.high_watermarks.contains_key(partition));
        let specs = missing.map(|it| (it.clone(), OffsetSpec::Latest)).collect();
        let [found] = list_offsets(status, security, [specs]).await;
        self.high_watermarks.extend(found);
    }

    /// Finds what is retained of the partitions in which a group lags. The high watermarks must be known.
    pub(super) async fn fetch_retained(&mut self, status: &Status, security: &ClientSecurity) {
        let committed = self.groups.values().flat_map(|group| &group.offsets);
        let lagging =
            committed.filter(|(partition, offset)| self.lag(partition, *offset) > Some(0));
        let starts = Specs::from_iter(lagging.map(|(it, _)| (it.clone(), OffsetSpec::Earliest)));
        let now = Clock::start().now().wall;
        let fresh = Specs::from_iter(starts.keys().filter_map(|partition| {
            let time = Retained::expiring_before(now, *status.retention_ms.get(&partition.topic)?);
            Some((partition.clone(), OffsetSpec::AtOrAfter(time)))
        }));

        let [starts, fresh] = list_offsets(status, security, [starts, fresh]).await;
        for (partition, start) in starts {
            if let Some(&end) = self.high_watermarks.get(&partition) {
                let retained = Retained::new(start..end, fresh.get(&partition).copied());
                self.retained.insert(partition, retained);
            }
        }
    }
}

/// Runs several rounds of lookups at once. Each leader gets its own calls, so that one that is down does not hide the others.
async fn list_offsets<const N: usize>(
    status: &Status,
    security: &ClientSecurity,
    rounds: [Specs; N],
) -> [BTreeMap<TopicPartition, Offset>; N] {
    let mut by_leader = BTreeMap::<(usize, NodeId), Specs>::new();
    for (round, specs) in rounds.into_iter().enumerate() {
        for (partition, spec) in specs {
            if let Some(leader) = leader(status, &partition) {
                by_leader
                    .entry((round, leader))
                    .or_default()
                    .insert(partition, spec);
            }
        }
    }
    let mut found = std::array::from_fn(|_| BTreeMap::new());
    let Some(config) = client_config(status).filter(|_| !by_leader.is_empty()) else {
        return found;
    };

    let mut driver = Driver::with_security(
        Admin::new(config, TIMEOUT_MS),
        ClientConfig::CONTROL_BYTES_MAX,
        security,
    );
    let mut calls = BTreeMap::new();
    for ((round, _), specs) in by_leader {
        let (admin, now) = driver.machine_now();
        calls.insert(admin.call(now, AdminCall::ListOffsets { specs }), round);
    }

    for _ in 0..calls.len() {
        let completion = next(&mut driver).await;
        if let Ok(AdminResult::Offsets(offsets)) = completion.result {
            let offsets = offsets.into_iter().filter(|(_, it)| !it.error.is_error());
            found[calls[&completion.id]]
                .extend(offsets.map(|(partition, it)| (partition, it.offset)));
        }
    }
    found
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
