//! `AssignReplicasToDirs` (KIP-858): a broker reports a replica as offline, or as usable again.
//!
//! An offline replica leaves the ISR and the ELR. Its directory id becomes one that no broker has registered, so it cannot be
//! elected. Rejoining the ISR restores the id.

use std::collections::BTreeSet;

use super::{
    Decision, DecisionContext,
    brokers::check_broker_epoch,
    election::Proposal,
    election_config::{ElectionConfigReader, may_lead},
};
use crate::{
    controller::{
        features::Capability,
        image::{
            BrokerImage, LOST_DIRECTORY, MetadataImage, NO_LEADER, io_error_marker, is_offline_in,
            offline_marker,
        },
        messages::{ErrorCode, from_wire_uuid},
        records::{PartitionChangeV1, Record},
    },
    ids::{NodeId, TopicIdPartition, Uuid},
    logdir::files::is_restored,
    planted::Planted,
    protocol::messages::{
        AssignReplicasToDirsRequestData, AssignReplicasToDirsResponseData,
        assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData},
    },
};

pub(in crate::controller) fn assign_replicas_to_dirs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &AssignReplicasToDirsRequestData,
) -> Decision<AssignReplicasToDirsResponseData> {
    let mut reply = AssignReplicasToDirsResponseData::default();
    if !image.supports(Capability::ReplicaRepair) {
        return Decision::reply_only(reply.with_error_code(ErrorCode::UnsupportedVersion.code()));
    }
    let broker = match check_broker_epoch(image, NodeId(request.broker_id), request.broker_epoch) {
        Ok(broker) => broker,
        Err(error) => return Decision::reply_only(reply.with_error_code(error.code.code())),
    };
    let mut report = Report {
        image,
        context,
        broker,
        election_config: ElectionConfigReader::new(image, context),
        seen: BTreeSet::new(),
        records: super::remote_logs::commit(image, request),
    };
    for directory in &request.directories {
        let topics = directory.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let result = report.assign(
                    from_wire_uuid(topic.topic_id),
                    index,
                    from_wire_uuid(directory.id),
                );
                PartitionData::default()
                    .with_partition_index(index)
                    .with_error_code(result.err().map_or(0, ErrorCode::code))
            });
            TopicData::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions.collect())
        });
        reply.directories.push(
            DirectoryData::default()
                .with_id(directory.id)
                .with_topics(topics.collect()),
        );
    }
    Decision {
        records: report.records,
        reply,
    }
}

struct Report<'a> {
    image: &'a MetadataImage,
    context: &'a DecisionContext<'a>,
    broker: &'a BrokerImage,
    election_config: ElectionConfigReader<'a>,
    seen: BTreeSet<TopicIdPartition>,
    records: Vec<Record>,
}

impl Report<'_> {
    fn assign(&mut self, topic_id: Uuid, index: i32, directory: Uuid) -> Result<(), ErrorCode> {
        let broker = self.broker;
        let topic = self
            .image
            .topic_by_id(topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let mut partition = topic
            .partition(index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?
            .clone();
        let is_only_replica = partition.replicas == [broker.id];
        let has_log = self.image.has_log(&partition, broker.id);
        let position = partition.replicas.iter().position(|id| *id == broker.id);
        let assigned = position
            .and_then(|at| partition.directories.get_mut(at))
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        if !self.seen.insert(TopicIdPartition::new(topic_id, index)) {
            return Err(ErrorCode::InvalidRequest);
        }
        let is_io_error = broker.log_dirs.contains(&io_error_marker(directory))
            && self.image.supports(Capability::LogComparison);
        let is_offline = directory == LOST_DIRECTORY || is_io_error;
        let has_leader = partition.leader != NO_LEADER;
        if is_io_error && has_log {
            *assigned = directory;
        } else if is_offline && (has_leader || has_log) {
            *assigned = broker
                .log_dirs
                .first()
                .copied()
                .map_or(LOST_DIRECTORY, offline_marker);
        } else if !is_offline && !broker.log_dirs.contains(&directory) {
            return Err(ErrorCode::LogDirNotFound);
        } else if is_offline_in(*assigned, directory)
            || is_only_replica && is_restored(directory) && *assigned != directory
        {
            *assigned = directory;
        } else {
            // In particular, an empty replica on a replaced disk must not become electable.
            return Ok(());
        }
        let may_lead = |id| may_lead(self.image, self.context, &partition, id);
        let proposal = Proposal {
            restarted_uncleanly: (!self.context.planted.has(Planted::OFFLINE_REPLICA_ELIGIBLE))
                .then_some(broker.id),
            ..Proposal::new(
                (self.image, self.context),
                &partition,
                self.election_config.of(topic),
                &may_lead,
            )
        };
        let mut change = proposal
            .decide(topic_id, index)
            .unwrap_or_else(|| PartitionChangeV1::none(topic_id, index));
        if is_offline && has_leader {
            // A new leader epoch voids the progress that the replica has reported, including fetches still in flight.
            change.leader.get_or_insert(partition.leader);
        }
        change
            .directories
            .get_or_insert_with(|| partition.directories.clone());
        self.records.push(change.into());
        Ok(())
    }
}
