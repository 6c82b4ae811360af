//! The reference model: the client history and the true state of the disks, tracked outside the system under test.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use seedlog_core::{
    event::Event,
    ids::{Epoch, NodeId},
};

use crate::{
    batch::{SeenRecord, ValueId},
    checker::{Phase, Seen},
    disk::{Disk, StoredBatch},
    history::{Acked, Acks, Note, Outcome, PartitionRef, PartitionTable, Values, WriteId},
    node::Probe,
    time::SimTime,
};

pub(crate) mod allowed_loss;
mod batches;
mod budget;
mod changes;
pub(crate) mod clocks;
mod deleted_topics;
pub(crate) mod deletion;
mod disk_failures;
mod guarantee;
pub(crate) mod health;
mod holders;
mod metadata;
mod partition;
mod queries;
mod repair;
mod replica_sets;
mod replicas;
mod setting;
mod settings;
pub(crate) mod uploads;
mod voters;

pub use crate::disk::oracle::SafeEnds;
pub(crate) use crate::disk::oracle::{batches_from, safe_ends};
pub(crate) use allowed_loss::AllowedLoss;
pub(crate) use deletion::RetentionConfigs;
pub use guarantee::Guarantee;
pub use replicas::{Committed, InSync, ReplicaState};
pub(crate) use voters::{Voters, voters_in};

use metadata::Metadata;
pub(crate) use metadata::{METADATA_DIRECTORY, metadata_records};
use partition::PartitionModel;
pub(crate) use partition::UncleanElection;

/// The batches on one disk, by partition and in offset order.
pub type LogView = BTreeMap<PartitionRef, Vec<StoredBatch>>;

/// Reads each partition's batches from a disk.
#[must_use]
pub(crate) fn view(partition_table: &PartitionTable, disk: &Disk) -> LogView {
    let logs = partition_table.all().map(|partition_ref| {
        let directory = partition_table.directory_name(partition_ref);
        let is_own = partition_table.is_own(partition_ref, disk);
        let segments = is_own.then(|| disk.segments(&directory));
        let batches = segments
            .into_iter()
            .flatten()
            .flat_map(|id| disk.batches(id).to_vec());
        (partition_ref, batches.collect())
    });
    logs.collect()
}

/// One produce as the checkers know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The target partition.
    pub partition_ref: PartitionRef,
    /// The `acks` setting.
    pub acks: Acks,
    /// The record values.
    pub values: Values,
    /// Timestamp of all records.
    pub timestamp: i64,
    /// When it began.
    pub invoked: SimTime,
    /// How often it was sent.
    pub transmissions: u32,
    /// The outcome that the producer saw.
    pub outcome: Option<Outcome>,
    /// The acknowledgement and when it left the broker.
    pub acked: Option<(Acked, SimTime)>,
    /// The leader epoch of the broker that acknowledged it, where it is known.
    pub acked_in: Option<Epoch>,
    /// Whether the acknowledgement guarantees fsynced replicas.
    pub on_disks: bool,
    /// The producer is done with it.
    pub settled: bool,
}

/// The reference model that all checkers share.
#[derive(Debug)]
pub struct ReferenceModel {
    partition_table: PartitionTable,
    partitions: Vec<PartitionModel>,
    pub(crate) health: health::Health,
    writes: BTreeMap<WriteId, Write>,
    by_value: BTreeMap<ValueId, WriteId>,
    /// Writes to topics whose deletion was requested.
    deleted_writes: BTreeMap<WriteId, (PartitionRef, Values)>,
    phase: Phase,
    phase_since: SimTime,
    /// Nodes whose disks dropped fsynced writes or were replaced.
    unreliable: BTreeSet<usize>,
    /// Those whose disks lied.
    lied: BTreeSet<usize>,
    /// Nodes with a permanent fault.
    left_behind: BTreeSet<usize>,
    /// Node ids, by node index.
    nodes: Vec<NodeId>,
    /// The nodes that are configured as the controller quorum.
    pub(crate) voters: Range<usize>,
    quorum: voters::VoterHistory,
    /// By running node, the partitions that lost records to a failed fsync, each with the lowest lost offset.
    fsync_losses: BTreeMap<usize, Vec<(PartitionRef, i64)>>,
    /// The highest metadata offset that any node has reached.
    latest_metadata: i64,
    metadata: Metadata,
    pub(crate) replica_sets: replica_sets::ReplicaSets,
    /// When the operator first requested the cutover of the link. The retention of a mirrored offset counts from no earlier.
    pub(crate) cutover_requested: SimTime,
}

impl ReferenceModel {
    /// Creates a model of these partitions and their guarantees.
    #[must_use]
    pub fn new(partition_table: PartitionTable, guarantees: &[Guarantee]) -> Self {
        let partitions = guarantees.iter().copied().map(PartitionModel::new);
        Self {
            partitions: partitions.collect(),
            health: health::Health::new(1),
            partition_table,
            writes: BTreeMap::new(),
            by_value: BTreeMap::new(),
            deleted_writes: BTreeMap::new(),
            phase: Phase::SetUp,
            phase_since: SimTime::START,
            unreliable: BTreeSet::new(),
            lied: BTreeSet::new(),
            left_behind: BTreeSet::new(),
            nodes: vec![NodeId(1)],
            voters: 0..1,
            quorum: voters::VoterHistory::default(),
            fsync_losses: BTreeMap::new(),
            latest_metadata: 0,
            cutover_requested: SimTime::NEVER,
            metadata: Metadata::default(),
            replica_sets: replica_sets::ReplicaSets::default(),
        }
    }

    /// Sets the node ids; the first `voters` form the controller quorum.
    #[must_use]
    pub(crate) fn of_nodes(mut self, nodes: Vec<NodeId>, voters: usize) -> Self {
        self.health = health::Health::new(nodes.len());
        self.nodes = nodes;
        self.voters = 0..voters;
        self
    }

    /// Applies an event.
    pub(crate) fn see(&mut self, at: SimTime, seen: &Seen<'_>) {
        match seen {
            Seen::Phase(phase) => {
                self.phase = *phase;
                self.phase_since = at;
            }
            Seen::Note { note, cause, .. } => {
                // Use the time at which the response was sent, not received.
                let sent_at = cause.map_or(at, |cause| cause.left);
                self.note(at, (sent_at, cause.map(|cause| cause.node)), note);
            }
            Seen::Event { node, event } => self.event(at, *node, event),
            Seen::Node { node, change, disk } => self.changed(at, *node, change, disk),
            Seen::Probe { node, probe, disk } => self.probe(at, *node, probe, probe, disk),
        }
    }

    /// Returns the partitions.
    #[must_use]
    pub const fn partition_table(&self) -> &PartitionTable {
        &self.partition_table
    }

    /// Returns the current phase and its start time.
    #[must_use]
    pub const fn phase(&self) -> (Phase, SimTime) {
        (self.phase, self.phase_since)
    }

    /// Returns whether a partition's flush policy has always been `durable`.
    #[must_use]
    pub(crate) fn is_durable(&self, partition_ref: PartitionRef) -> bool {
        self.partitions[partition_ref.0].guarantee.durable
    }

    /// Returns a partition's guarantee.
    #[must_use]
    pub fn guarantee(&self, partition_ref: PartitionRef) -> Guarantee {
        self.partitions[partition_ref.0].guarantee
    }

    /// Returns the lowest and highest `min.insync.replicas` that may apply on a node at metadata offset `committed`.
    #[must_use]
    pub fn min_isr(&self, partition_ref: PartitionRef, committed: i64) -> (usize, usize) {
        self.partitions[partition_ref.0].settings.min_isr(committed)
    }

    /// Like [`Self::min_isr`], at the latest metadata offset.
    #[must_use]
    pub(crate) fn min_isr_now(&self, partition_ref: PartitionRef) -> (usize, usize) {
        self.min_isr(partition_ref, self.latest_metadata)
    }

    /// Returns a produce.
    #[must_use]
    pub fn write(&self, write: WriteId) -> Option<&Write> {
        self.writes.get(&write)
    }

    /// Returns all produces, in order.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (WriteId, &Write)> {
        self.writes.iter().map(|(id, write)| (*id, write))
    }

    /// Returns which produce carries a value.
    #[must_use]
    pub(crate) fn writer_of(&self, value: ValueId) -> Option<(WriteId, &Write)> {
        let (_, id) = self.by_value.range(..=value).next_back()?;
        let write = self.writes.get(id)?;
        (value.0 < write.values.first.0 + u64::from(write.values.count)).then_some((*id, write))
    }

    /// Returns what the final read read of a partition.
    #[must_use]
    pub(crate) fn drained(&self, partition_ref: PartitionRef) -> &BTreeMap<i64, SeenRecord> {
        &self.partitions[partition_ref.0].read
    }

    /// Returns start and high watermark of a fully drained partition.
    #[must_use]
    pub(crate) fn drained_bounds(&self, partition_ref: PartitionRef) -> Option<(i64, i64)> {
        self.partitions[partition_ref.0].drained
    }

    /// Returns whether any replica of a partition is corrupt.
    #[must_use]
    pub(crate) fn is_corrupted(&self, partition_ref: PartitionRef) -> bool {
        !self.partitions[partition_ref.0].corrupted.is_empty()
    }

    /// Returns whether so many brokers reported the partition as offline that the rest cannot commit anything.
    #[must_use]
    pub(crate) fn is_offline(&self, partition_ref: PartitionRef) -> bool {
        let (_, min_isr) = self.min_isr(partition_ref, self.latest_metadata);
        self.partitions[partition_ref.0].offline.len() + min_isr
            > self.guarantee(partition_ref).replication_factor
    }

    /// Returns whether a node's disk lied or was replaced.
    #[must_use]
    pub(crate) fn is_beyond(&self, node: usize) -> bool {
        self.unreliable.contains(&node)
    }

    /// Returns whether so many disks dropped fsynced writes or were replaced that some partition has no guarantee left.
    #[must_use]
    pub(crate) fn is_beyond_any(&self) -> bool {
        let mut state = self.partitions.iter();
        self.has_lost_majority() || state.any(|state| self.lied.len() >= state.guarantee.min_isr)
    }

    /// Returns the error that readers of the final read get, if they get one.
    #[must_use]
    pub(crate) fn unreadable(&self, partition_ref: PartitionRef) -> Option<i16> {
        self.partitions[partition_ref.0].unreadable
    }

    /// Returns the first offset that retention and DeleteRecords left.
    #[must_use]
    pub fn start(&self, partition_ref: PartitionRef) -> i64 {
        self.partitions[partition_ref.0].start
    }

    /// Returns the lowest offset of any allowed loss since a time.
    #[must_use]
    pub(crate) fn lost_since(&self, partition_ref: PartitionRef, since: SimTime) -> Option<i64> {
        let lost = self.partitions[partition_ref.0].losses.since(since);
        lost.map(|loss| loss.from).min()
    }

    /// Returns the lowest offset that power losses ever took from the unsynced end.
    #[must_use]
    pub(crate) fn lost_unsynced(&self, partition_ref: PartitionRef) -> Option<i64> {
        let lost = self.partitions[partition_ref.0]
            .losses
            .since(SimTime::START);
        let unsynced = lost.filter(|loss| !loss.is_unclean);
        unsynced.map(|loss| loss.from).min()
    }

    /// If a log was corrupt at its last recovery, returns the checkpointed flushed offset, above which that could pass for a torn
    /// tail.
    #[must_use]
    pub(crate) fn opened_past(&self, node: usize, partition_ref: PartitionRef) -> Option<i64> {
        self.partitions[partition_ref.0]
            .opened_past
            .get(&node)
            .copied()
    }

    /// Returns a partition's unclean elections, by leader epoch.
    #[must_use]
    pub(crate) fn unclean_elections(
        &self,
        partition_ref: PartitionRef,
    ) -> &BTreeMap<Epoch, UncleanElection> {
        &self.partitions[partition_ref.0].unclean
    }

    /// `changes` is `probe` without the unchanged replicas.
    pub(crate) fn probe(
        &mut self,
        at: SimTime,
        node: usize,
        probe: &Probe,
        changes: &Probe,
        disk: &Disk,
    ) {
        if !self.is_quorum_exempt(node) {
            self.quorum.see_probe(node, probe, disk);
            self.see_metadata(at, probe.committed_metadata, disk);
        }
        let read = &mut self.health.of_mut(node).metadata_end;
        *read = probe.committed_metadata.max(*read);
        self.forget_removed(at, node, probe);
        for assigned in &changes.assigned {
            if let Some(partition_ref) = self.partition_table.partition_ref(&assigned.partition) {
                let epochs = (assigned.partition_epoch, assigned.epoch);
                self.see_in_sync(partition_ref, epochs, &assigned.isr);
            }
        }
        for partition in &changes.partitions {
            let Some(partition_ref) = partition.partition_ref.filter(|_| !partition.offline) else {
                continue;
            };
            self.see_start(partition_ref, partition.start);
            let state = &mut self.partitions[partition_ref.0];
            state.replicas.lead(at, node, partition);
            state.see_progress(at, node, probe, partition);
            if state.guarantee.replication_factor > 1 && !self.unreliable.contains(&node) {
                state.observe_log(node, &self.nodes, partition, disk);
            }
            state.shrink_gap(node);
            let epoch = partition.leader_epoch;
            if partition.leads
                && state.replicas.newest() == Some(epoch)
                && !self.is_overtaken(partition_ref, epoch)
            {
                self.see_holders(partition_ref, partition, probe.committed_metadata);
            }
        }
        self.latest_metadata = self.latest_metadata.max(probe.committed_metadata);
    }

    fn note(&mut self, at: SimTime, sent: (SimTime, Option<usize>), note: &Note) {
        match note {
            Note::Invoked {
                write,
                partition_ref,
                acks,
                values,
                timestamp,
            } => {
                self.by_value.insert(values.first, *write);
                if self.partition_table.is_gone(*partition_ref) {
                    self.deleted_writes
                        .insert(*write, (*partition_ref, *values));
                    return;
                }
                let invoked = Write {
                    partition_ref: *partition_ref,
                    acks: *acks,
                    values: *values,
                    timestamp: *timestamp,
                    invoked: at,
                    transmissions: 0,
                    outcome: None,
                    acked: None,
                    acked_in: None,
                    on_disks: false,
                    settled: false,
                };
                self.writes.insert(*write, invoked);
            }
            Note::Transmitted { write } => {
                if let Some(write) = self.writes.get_mut(write) {
                    write.transmissions += 1;
                }
            }
            Note::Responded { write, outcome } => self.on_produce_response(*write, *outcome, sent),
            Note::Settled { write, .. } => {
                if let Some(write) = self.writes.get_mut(write) {
                    write.settled = true;
                }
            }
            Note::Polled {
                partition_ref,
                records,
                ..
            } if self.phase == Phase::Drain => {
                let read = &mut self.partitions[partition_ref.0].read;
                read.extend(records.iter().map(|record| (record.offset, *record)));
            }
            Note::Drained {
                partition_ref,
                start,
                end,
            } => self.partitions[partition_ref.0].drained = Some((*start, *end)),
            Note::Unreadable {
                partition_ref,
                code,
            } => self.partitions[partition_ref.0].unreadable = Some(*code),
            Note::DeletionRequested { topic_id } => self.retire(*topic_id),
            Note::Ordered { .. } | Note::Obeyed { .. } | Note::Declined { .. } => {
                self.see_admin_operation(note);
            }
            Note::Polled { .. }
            | Note::Reset { .. }
            | Note::Overdue { .. }
            | Note::Bounds { .. }
            | Note::Recreated
            | Note::TopicsReady
            | Note::Garbled { .. } => {}
        }
    }

    fn on_produce_response(
        &mut self,
        write: WriteId,
        outcome: Outcome,
        (sent_at, by): (SimTime, Option<usize>),
    ) {
        let Some(write) = self.writes.get_mut(&write) else {
            return;
        };
        write.outcome = Some(outcome);
        if let Outcome::Ok(acked) = outcome {
            let state = &self.partitions[write.partition_ref.0];
            write.acked = Some((acked, sent_at));
            write.acked_in = by.and_then(|node| state.replicas.append_epoch(node, sent_at));
            write.on_disks = state.guarantees_fsync(by, (write.invoked, sent_at), write.acks);
        }
    }

    fn event(&mut self, at: SimTime, node: usize, event: &Event) {
        self.see_replica_event(node, event);
        match event {
            Event::VotersChanged { voters } => self.quorum.see_report(node, voters),
            Event::LogOpened { partition, end, .. } => {
                if let Some(partition_ref) = self.partition_table.partition_ref(partition) {
                    self.partitions[partition_ref.0].on_log_opened(at, node, *end);
                }
            }
            Event::IsrProposed {
                partition,
                epoch,
                isr,
            } => {
                if let Some(partition_ref) = self.partition_table.partition_ref(partition) {
                    self.see_proposal(node, partition_ref, *epoch, isr);
                }
            }
            Event::LogStartMoved {
                partition, start, ..
            } => {
                // A round of retention outlasts its timer, and takes up a config that has changed since.
                self.see_timer(node, at);
                if let Some(partition_ref) = self.partition_table.partition_ref(partition) {
                    self.see_start(partition_ref, *start);
                }
            }
            _ => {}
        }
    }
}
