//! Requests that wait for logs to open: a log is opened by its first use.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Decoded, Frontend, Services, Step, TopicRef};
use crate::{ids::ConnectionId, protocol::RequestBody, replication::SlotId};

#[derive(Debug)]
struct Waiting {
    request: Decoded,
    /// The logs that it still waits for.
    opening: BTreeSet<SlotId>,
}

/// Requests that wait for logs to open: one of a connection at most, since nothing starts behind it.
#[derive(Debug, Default)]
pub(super) struct OpeningRequests {
    waiting: BTreeMap<ConnectionId, Waiting>,
    by_slot: BTreeMap<SlotId, BTreeSet<ConnectionId>>,
}

impl OpeningRequests {
    /// Returns whether the closed connection has an acks=0 request, which must still be executed.
    pub(super) fn on_closed(&mut self, connection: ConnectionId) -> bool {
        let waiting = self.waiting.get(&connection);
        if waiting.is_some_and(|it| is_acks_zero(&it.request.body)) {
            return true;
        }
        if let Some(gone) = self.waiting.remove(&connection) {
            for slot in gone.opening {
                if let Some(waiting) = self.by_slot.get_mut(&slot) {
                    waiting.remove(&connection);
                }
            }
        }
        false
    }
}

/// Returns whether the request gets no response, and so runs even after its client has disconnected.
pub(super) fn is_acks_zero(body: &RequestBody) -> bool {
    matches!(body, RequestBody::Produce(request) if request.acks == 0)
}

impl Frontend {
    /// Starts to open the logs that a request needs, and returns those that are not open yet.
    pub(super) fn open_logs(services: &mut Services<'_>, request: &Decoded) -> BTreeSet<SlotId> {
        let mut opening = BTreeSet::new();
        named_slots(services, request.call, &request.body, |services, slot| {
            let (partitions, mut context) = services.partitions();
            if partitions.open(&mut context, slot) {
                opening.insert(slot);
            }
        });
        opening
    }

    #[cold]
    pub(super) fn wait_for_logs(&mut self, mut request: Decoded, opening: BTreeSet<SlotId>) {
        // A later Produce of the connection would otherwise overtake this one.
        let token = request.call.token;
        self.connections.hold(token, true);
        request.checked = None;

        for slot in &opening {
            let waiting = self.opening.by_slot.entry(*slot).or_default();
            waiting.insert(token.connection);
        }
        let waiting = Waiting { request, opening };
        self.opening.waiting.insert(token.connection, waiting);
    }

    pub(super) fn on_opened(&mut self, services: &mut Services<'_>, slot: SlotId) {
        for connection in self.opening.by_slot.remove(&slot).unwrap_or_default() {
            let Some(waiting) = self.opening.waiting.get_mut(&connection) else {
                continue;
            };
            waiting.opening.remove(&slot);
            if waiting.opening.is_empty()
                && let Some(Waiting { request, .. }) = self.opening.waiting.remove(&connection)
            {
                self.connections.hold(request.call.token, false);
                self.serve(services, request, Step::Execute);
                self.make_runnable(connection);
            }
        }
    }
}

/// Calls `found` with every existing partition whose log a request needs.
#[expect(
    clippy::too_many_lines,
    reason = "every API is listed, so that a new one cannot be missed"
)]
#[deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]
fn named_slots(
    services: &mut Services<'_>,
    call: Call,
    body: &RequestBody,
    mut found: impl FnMut(&mut Services<'_>, SlotId),
) {
    let mut visit = |services: &mut Services<'_>, topic: &TopicRef<'_>, partition: i32| {
        if let Ok(slot) = services.slot(topic, partition) {
            found(services, slot);
        }
    };
    match body {
        RequestBody::Produce(request) => {
            for topic in request.topics.iter() {
                let name = TopicRef::new(&topic.name, &topic.topic_id, call.version >= 13);
                let Some(slots) = services.topic_slots(&name).cloned() else {
                    continue;
                };
                for partition in topic.partitions.iter() {
                    if let Some(slot) = slots.get(partition.index) {
                        found(services, slot);
                    }
                }
            }
        }
        RequestBody::Fetch(request) => {
            for topic in request.topics.iter() {
                let name = TopicRef::new(&topic.topic, &topic.topic_id, call.version >= 13);
                for partition in topic.partitions.iter() {
                    visit(services, &name, partition.partition);
                }
            }
        }
        RequestBody::ShareFetch(request) => {
            for topic in &request.topics {
                for partition in &topic.partitions {
                    visit(
                        services,
                        &TopicRef::Id(topic.topic_id.into()),
                        partition.partition_index,
                    );
                }
            }
        }
        RequestBody::DescribeLogDirs(request) => {
            for slot in super::log_dirs::slots_to_open(services.partitions, request) {
                found(services, slot);
            }
        }
        RequestBody::ListOffsets(request) => {
            for topic in &request.topics {
                let name = TopicRef::Name(topic.name.as_str());
                for partition in &topic.partitions {
                    visit(services, &name, partition.partition_index);
                }
            }
        }
        RequestBody::OffsetForLeaderEpoch(request) => {
            for topic in &request.topics {
                let name = TopicRef::Name(topic.topic.as_str());
                for partition in &topic.partitions {
                    visit(services, &name, partition.partition);
                }
            }
        }
        RequestBody::DescribeProducers(request) => {
            for topic in &request.topics {
                let name = TopicRef::Name(topic.name.as_str());
                for partition in &topic.partition_indexes {
                    visit(services, &name, *partition);
                }
            }
        }
        RequestBody::DeleteRecords(request) => {
            for topic in &request.topics {
                let name = TopicRef::Name(topic.name.as_str());
                for partition in &topic.partitions {
                    visit(services, &name, partition.partition_index);
                }
            }
        }
        RequestBody::TxnOffsetCommit(request) => {
            if let Some(slot) = super::verification::offsets_slot(services, &request.group_id) {
                found(services, slot);
            }
        }
        RequestBody::WriteTxnMarkers(request) => {
            for topic in request.markers.iter().flat_map(|marker| &marker.topics) {
                let name = TopicRef::Name(topic.name.as_str());
                for partition in &topic.partition_indexes {
                    visit(services, &name, *partition);
                }
            }
        }
        RequestBody::AddPartitionsToTxn(_)
        | RequestBody::AddOffsetsToTxn(_)
        | RequestBody::EndTxn(_)
        | RequestBody::DescribeTransactions(_)
        | RequestBody::ListTransactions(_)
        | RequestBody::AllocateProducerIds(_)
        | RequestBody::AlterConfigs(_)
        | RequestBody::AlterPartition(_)
        | RequestBody::ApiVersions(_)
        | RequestBody::BeginQuorumEpoch(_)
        | RequestBody::BrokerHeartbeat(_)
        | RequestBody::BrokerRegistration(_)
        | RequestBody::ConsumerGroupDescribe(_)
        | RequestBody::ConsumerGroupHeartbeat(_)
        | RequestBody::CreatePartitions(_)
        | RequestBody::CreateTopics(_)
        | RequestBody::DeleteGroups(_)
        | RequestBody::DeleteTopics(_)
        | RequestBody::DescribeCluster(_)
        | RequestBody::DescribeConfigs(_)
        | RequestBody::DescribeGroups(_)
        | RequestBody::DescribeQuorum(_)
        | RequestBody::DescribeTopicPartitions(_)
        | RequestBody::ElectLeaders(_)
        | RequestBody::EndQuorumEpoch(_)
        | RequestBody::Envelope(_)
        | RequestBody::FetchSnapshot(_)
        | RequestBody::FindCoordinator(_)
        | RequestBody::Heartbeat(_)
        | RequestBody::IncrementalAlterConfigs(_)
        | RequestBody::InitProducerId(_)
        | RequestBody::JoinGroup(_)
        | RequestBody::LeaveGroup(_)
        | RequestBody::ListConfigResources(_)
        | RequestBody::ListGroups(_)
        | RequestBody::Metadata(_)
        | RequestBody::OffsetCommit(_)
        | RequestBody::OffsetDelete(_)
        | RequestBody::OffsetFetch(_)
        | RequestBody::SyncGroup(_)
        | RequestBody::UpdateFeatures(_)
        | RequestBody::AlterPartitionReassignments(_)
        | RequestBody::ListPartitionReassignments(_)
        | RequestBody::AlterReplicaLogDirs(_)
        | RequestBody::UnregisterBroker(_)
        | RequestBody::UnregisterController(_)
        | RequestBody::AddRaftVoter(_)
        | RequestBody::RemoveRaftVoter(_)
        | RequestBody::UpdateRaftVoter(_)
        | RequestBody::SaslHandshake(_)
        | RequestBody::SaslAuthenticate(_)
        | RequestBody::DescribeUserScramCredentials(_)
        | RequestBody::CreateDelegationToken(_)
        | RequestBody::RenewDelegationToken(_)
        | RequestBody::ExpireDelegationToken(_)
        | RequestBody::DescribeDelegationToken(_)
        | RequestBody::StreamsGroupHeartbeat(_)
        | RequestBody::StreamsGroupTopologyDescriptionUpdate(_)
        | RequestBody::StreamsGroupDescribe(_)
        | RequestBody::AlterUserScramCredentials(_)
        | RequestBody::DescribeAcls(_)
        | RequestBody::CreateAcls(_)
        | RequestBody::DeleteAcls(_)
        | RequestBody::DescribeClientQuotas(_)
        | RequestBody::AlterClientQuotas(_)
        | RequestBody::AssignReplicasToDirs(_)
        | RequestBody::InitializeShareGroupState(_)
        | RequestBody::ReadShareGroupState(_)
        | RequestBody::WriteShareGroupState(_)
        | RequestBody::DeleteShareGroupState(_)
        | RequestBody::ReadShareGroupStateSummary(_)
        | RequestBody::ShareGroupDescribe(_)
        | RequestBody::DescribeShareGroupOffsets(_)
        | RequestBody::AlterShareGroupOffsets(_)
        | RequestBody::DeleteShareGroupOffsets(_)
        | RequestBody::ShareGroupHeartbeat(_)
        | RequestBody::ShareAcknowledge(_)
        | RequestBody::Vote(_) => {}
        _ => unreachable!("clippy checks that every API has an arm"),
    }
}
