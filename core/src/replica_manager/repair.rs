//! Repairs corrupt or missing replicas from their leaders.
//!
//! 1. The broker reports an offline log. The controller removes it from the ISR and ELR and starts a new leader epoch.
//! 2. Once the metadata shows that, and another replica leads, the log is set aside and an empty one follows the leader.
//!
//! Without a leader nothing is set aside, since the log may be the last replica. If it opens after a restart, the broker
//! withdraws the report. Each step follows from the log's state and the metadata, so a crash needs no record of its own.
//!
//! The same request carries the logs of leaderless partitions, which the controller compares to elect a leader.

use std::collections::{BTreeMap, BTreeSet};

use super::{Env, ReplicaManager};
use crate::{
    capacity::Capacity,
    controller::{
        features::Capability,
        image::{LOST_DIRECTORY, NO_LEADER, PartitionImage, io_error_marker, is_offline_in},
    },
    event::{Event, OfflineReason},
    ids::{Epoch, TopicIdPartition, Uuid},
    logdir::files::is_restored,
    planted::Planted,
    protocol::{
        messages::{
            AssignReplicasToDirsRequestData,
            assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
        },
        private::{Carrier, LogReport},
    },
    replication::{PartitionState, SlotId},
    time::Instant,
};

const RETRY_MS: u64 = 500;
/// The pause before a log that is still being written or truncated is looked at again.
const UNSETTLED_MS: u64 = 20;
/// Per partition and process: a disk that keeps corrupting data must not fill up with replicas that were set aside.
const REPAIRS_MAX: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// Replicas whose state or metadata changed.
    due: BTreeSet<SlotId>,
    /// The last leader epoch in which each offline log can have fetched.
    offline_in: BTreeMap<SlotId, Epoch>,
    /// Leaderless replicas whose logs were reported in `quorum_epoch`.
    reported_logs: BTreeSet<SlotId>,
    quorum_epoch: Epoch,
    unsettled: Vec<SlotId>,
    unsettled_until: Option<Instant>,
    in_flight: Vec<SlotId>,
    retry_at: Option<Instant>,
    counts: BTreeMap<TopicIdPartition, u8>,
}

impl Repairs {
    pub(super) fn review(&mut self, slot: SlotId) {
        self.due.insert(slot);
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.due.remove(&slot);
        self.offline_in.remove(&slot);
        self.reported_logs.remove(&slot);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at.into_iter().chain(self.unsettled_until).min()
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
        if self.unsettled_until.take_if(|at| *at <= now).is_some() {
            self.due.extend(self.unsettled.drain(..));
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Assign the replica to this directory.
    Report(Uuid, Option<LogReport>),
    Open,
    SetAside,
}

impl ReplicaManager {
    /// Repeats the log reports for a new controller.
    pub(crate) fn on_quorum_epoch(&mut self, epoch: Epoch) {
        let repairs = &mut self.repairs;
        if std::mem::replace(&mut repairs.quorum_epoch, epoch) != epoch {
            repairs.due.append(&mut repairs.reported_logs);
        }
    }

    pub(crate) fn has_repair_work(&self) -> bool {
        let repairs = &self.repairs;
        !repairs.due.is_empty() && repairs.in_flight.is_empty() && repairs.retry_at.is_none()
    }

    /// Takes the next step for the replicas that changed. [`Self::on_reported`] must follow a returned request.
    pub(crate) fn repair(&mut self, env: &mut Env<'_>) -> Option<AssignReplicasToDirsRequestData> {
        let mut report: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
        while !self.repairs.due.is_empty()
            && !Capacity::ReportedReplicas.is_full(env.io.planted, self.repairs.in_flight.len())
            && let Some(slot) = self.repairs.due.pop_first()
        {
            self.repairs.reported_logs.remove(&slot);
            let Some(partition) = self.partitions.get(slot) else {
                continue;
            };
            let (topic_id, index) = (partition.topic_id(), partition.name().partition);
            if self
                .logs
                .is_removing(TopicIdPartition::new(topic_id, index))
            {
                continue;
            }
            let committed = env
                .cluster()
                .image()
                .topic_by_id(topic_id)
                .and_then(|topic| topic.partition(index));
            match committed.and_then(|committed| self.next_step(env, slot, committed)) {
                Some(Step::Report(directory, log)) => {
                    let partitions = report
                        .entry(directory)
                        .or_default()
                        .entry(topic_id)
                        .or_default();
                    let entry = PartitionData::default().with_partition_index(index);
                    partitions.push(entry.with_optional_payload(log.as_ref()));
                    self.repairs.in_flight.push(slot);
                }
                Some(Step::Open) => self.logs.open_later(slot),
                Some(Step::SetAside) => self.set_aside(env, slot),
                None => {}
            }
        }
        let directories = report.into_iter().map(|(directory, topics)| {
            let topic = |(id, partitions): (Uuid, _)| {
                TopicData::default()
                    .with_topic_id(id.into())
                    .with_partitions(partitions)
            };
            DirectoryData::default()
                .with_id(directory.into())
                .with_topics(topics.into_iter().map(topic).collect())
        });
        (!self.repairs.in_flight.is_empty()).then(|| {
            AssignReplicasToDirsRequestData::default()
                .with_broker_id(self.node_id.0)
                .with_broker_epoch(env.cluster().broker_epoch().unwrap_or(-1))
                .with_directories(directories.collect())
        })
    }

    /// Ends a report. The result of an accepted one arrives in the metadata, which triggers the next review.
    pub(crate) fn on_reported(&mut self, now: Instant, is_accepted: bool) {
        let reported = std::mem::take(&mut self.repairs.in_flight);
        if !is_accepted {
            self.repairs.due.extend(reported);
            self.repairs.retry_at = Some(now.plus_millis(RETRY_MS));
        }
    }

    fn next_step(
        &mut self,
        env: &Env<'_>,
        slot: SlotId,
        committed: &PartitionImage,
    ) -> Option<Step> {
        let (cluster, node) = (env.cluster(), self.node_id);
        let assigned = committed.directory(node)?;
        let is_reported = is_offline_in(assigned, cluster.directory());
        let has_leader = committed.leader != NO_LEADER;
        let reason = match self.partitions.get(slot)?.state() {
            PartitionState::Offline(reason) => reason,
            _ if has_leader => return None,
            _ if !is_reported && committed.replicas.len() == 1 => {
                return self.next_restore_step(env, slot, committed);
            }
            _ if !is_reported => return self.next_log_step(env, slot, committed),
            PartitionState::Closed => return Some(Step::Open),
            PartitionState::Open => return Some(Step::Report(cluster.directory(), None)),
            PartitionState::Opening | PartitionState::Deleted => return None,
        };
        let offline_in = *self
            .repairs
            .offline_in
            .entry(slot)
            .or_insert(committed.leader_epoch);
        if !cluster.image().supports(Capability::ReplicaRepair) {
            return None;
        }
        // After an I/O error the records are probably intact, and a new log would hit the same error.
        let is_corrupt = !matches!(reason, OfflineReason::Fault(_));
        let io_error = io_error_marker(cluster.directory());
        if !is_reported
            || is_corrupt && assigned == io_error
            || has_leader && committed.leader_epoch == offline_in
        {
            let is_awaited = !is_corrupt && cluster.image().supports(Capability::LogComparison);
            let directory = if is_awaited { io_error } else { LOST_DIRECTORY };
            return Some(Step::Report(directory, None));
        }
        (is_corrupt && (has_leader || env.io.planted.has(Planted::LAST_REPLICA_DISCARDED)))
            .then_some(Step::SetAside)
    }

    /// Returns the next step towards reporting the log of a leaderless partition.
    fn next_log_step(
        &mut self,
        env: &Env<'_>,
        slot: SlotId,
        committed: &PartitionImage,
    ) -> Option<Step> {
        // An ELR member is elected without a report, so its log need not open.
        if committed.elr.contains(&self.node_id)
            || !env.cluster().image().supports(Capability::LogComparison)
        {
            return None;
        }
        let partition = self.partitions.get(slot)?;
        if partition.state() != PartitionState::Open {
            return (partition.state() == PartitionState::Closed).then_some(Step::Open);
        }
        let unflushed = self.logs.unflushed_topics();
        let Some(mut report) = partition.log_report().filter(|_| unflushed.is_loaded()) else {
            self.repairs.unsettled.push(slot);
            let retry_at = env.io.now.instant.plus_millis(UNSETTLED_MS);
            self.repairs.unsettled_until.get_or_insert(retry_at);
            return None;
        };
        report.is_durable &= !unflushed.contains(partition.topic_id());
        self.repairs.reported_logs.insert(slot);
        Some(Step::Report(env.cluster().directory(), Some(report)))
    }

    /// A sole replica is elected without a report, unless it was restored under a new directory id. The operator has accepted
    /// that it lacks the latest records, but not that it is empty.
    fn next_restore_step(
        &self,
        env: &Env<'_>,
        slot: SlotId,
        committed: &PartitionImage,
    ) -> Option<Step> {
        let own = env.cluster().directory();
        if !is_restored(own) || committed.directories == [own] {
            return None;
        }
        let partition = self.partitions.get(slot)?;
        match partition.state() {
            PartitionState::Closed => Some(Step::Open),
            PartitionState::Open if partition.log().end() > 0 => Some(Step::Report(own, None)),
            _ => None,
        }
    }

    fn set_aside(&mut self, env: &mut Env<'_>, slot: SlotId) {
        let partition = self
            .partitions
            .get(slot)
            .expect("the replica was just reviewed");
        let (name, topic_id) = (partition.name().clone(), partition.topic_id());
        let count = self
            .repairs
            .counts
            .entry(TopicIdPartition::new(topic_id, name.partition))
            .or_default();
        if *count == REPAIRS_MAX {
            return;
        }
        *count += 1;
        let directory = self.remove_replica(env, slot, "corrupt");
        env.emit(Event::ReplicaSetAside {
            partition: name,
            topic_id,
            directory,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::{
        config::MemoryBudget,
        ids::NodeId,
        storage::{FilePath, LogDirId, Owner},
    };

    fn replicas() -> (ReplicaManager, SlotId) {
        let (root, memory) = (
            FilePath::root(LogDirId(0)),
            MemoryBudget::of(&Default::default()),
        );
        let replicas =
            ReplicaManager::new(NodeId(1), root, memory, crate::planted::PlantedSet::NONE);
        (replicas, SlotId::of(Owner(64)).unwrap())
    }

    #[test]
    fn logs_are_reported_again_only_to_a_new_controller() {
        let (mut replicas, slot) = replicas();
        replicas.on_quorum_epoch(Epoch(1));
        replicas.repairs.reported_logs.insert(slot);
        for (epoch, has_work) in [(1, false), (2, true)] {
            replicas.on_quorum_epoch(Epoch(epoch));
            assert_eq!(replicas.has_repair_work(), has_work);
        }
    }

    #[test]
    fn rejected_report_is_repeated_after_a_pause() {
        let (mut replicas, slot) = replicas();
        replicas.repairs.in_flight.push(slot);
        replicas.on_reported(Instant::ORIGIN, false);
        assert!(!replicas.has_repair_work());
        (replicas.repairs).on_timeout(Instant::ORIGIN.plus_millis(RETRY_MS));
        assert!(replicas.has_repair_work());
    }
}
