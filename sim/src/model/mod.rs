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
    history::{Acked, Acks, Note, Outcome, Place, Places, Values, WriteId},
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

pub use crate::disk::oracle::{SafeEnds, marks_from, safe_ends};
pub use allowed_loss::AllowedLoss;
pub(crate) use deletion::RetentionConfigs;
pub use guarantee::Guarantee;
pub use replicas::{Committed, InSync, ReplicaState};
pub(crate) use voters::Voters;

use metadata::Metadata;
pub use metadata::{METADATA_FOLDER, metadata_records};
use partition::PartitionModel;
pub use partition::{Ruling, UncleanElection};

/// The batches on one disk, by partition and in offset order.
pub type LogView = BTreeMap<Place, Vec<StoredBatch>>;

/// Reads each partition's batches from a disk.
#[must_use]
pub fn view(places: &Places, disk: &Disk) -> LogView {
    let logs = places.all().map(|place| {
        let directory = places.folder(place);
        let is_own = places.is_own(place, disk);
        let segments = is_own.then(|| disk.segments(&directory));
        let batches = segments
            .into_iter()
            .flatten()
            .flat_map(|id| disk.batches(id).to_vec());
        (place, batches.collect())
    });
    logs.collect()
}

/// One produce as the checkers know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The target partition.
    pub place: Place,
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
    places: Places,
    partitions: Vec<PartitionModel>,
    pub(crate) health: health::Health,
    writes: BTreeMap<WriteId, Write>,
    by_value: BTreeMap<ValueId, WriteId>,
    /// Writes to topics whose deletion was requested.
    deleted_writes: BTreeMap<WriteId, (Place, Values)>,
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
    fsync_losses: BTreeMap<usize, Vec<(Place, i64)>>,
    /// The highest metadata offset that any node has reached.
    latest_metadata: i64,
    metadata: Metadata,
    pub(crate) replica_sets: replica_sets::ReplicaSets,
}

impl ReferenceModel {
    /// Creates a model of these partitions and their guarantees.
    #[must_use]
    pub fn new(places: Places, guarantees: &[Guarantee]) -> Self {
        let partitions = guarantees.iter().copied().map(PartitionModel::new);
        Self {
            partitions: partitions.collect(),
            health: health::Health::new(1),
            places,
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
            metadata: Metadata::default(),
            replica_sets: replica_sets::ReplicaSets::default(),
        }
    }

    /// Sets the node ids; the first `voters` form the controller quorum.
    #[must_use]
    pub fn of_nodes(mut self, nodes: Vec<NodeId>, voters: usize) -> Self {
        self.health = health::Health::new(nodes.len());
        self.nodes = nodes;
        self.voters = 0..voters;
        self
    }

    /// Applies an event.
    pub fn see(&mut self, at: SimTime, seen: &Seen<'_>) {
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
    pub const fn places(&self) -> &Places {
        &self.places
    }

    /// Returns the current phase and its start time.
    #[must_use]
    pub const fn phase(&self) -> (Phase, SimTime) {
        (self.phase, self.phase_since)
    }

    /// Returns whether a partition's flush policy has always been `durable`.
    #[must_use]
    pub fn is_durable(&self, place: Place) -> bool {
        self.partitions[place.0].guarantee.durable
    }

    /// Returns a partition's guarantee.
    #[must_use]
    pub fn promise(&self, place: Place) -> Guarantee {
        self.partitions[place.0].guarantee
    }

    /// Returns the lowest and highest `min.insync.replicas` that may apply on a node at metadata offset `committed`.
    #[must_use]
    pub fn min_isr(&self, place: Place, committed: i64) -> (usize, usize) {
        self.partitions[place.0].settings.min_isr(committed)
    }

    /// Like [`Self::min_isr`], at the latest metadata offset.
    #[must_use]
    pub fn min_isr_now(&self, place: Place) -> (usize, usize) {
        self.min_isr(place, self.latest_metadata)
    }

    /// Returns a produce.
    #[must_use]
    pub fn write(&self, write: WriteId) -> Option<&Write> {
        self.writes.get(&write)
    }

    /// Returns all produces, in order.
    pub fn writes(&self) -> impl Iterator<Item = (WriteId, &Write)> {
        self.writes.iter().map(|(id, write)| (*id, write))
    }

    /// Returns which produce carries a value.
    #[must_use]
    pub fn writer_of(&self, value: ValueId) -> Option<(WriteId, &Write)> {
        let (_, id) = self.by_value.range(..=value).next_back()?;
        let write = self.writes.get(id)?;
        (value.0 < write.values.first.0 + u64::from(write.values.count)).then_some((*id, write))
    }

    /// Returns what the final read read of a partition.
    #[must_use]
    pub fn drained(&self, place: Place) -> &BTreeMap<i64, SeenRecord> {
        &self.partitions[place.0].read
    }

    /// Returns start and high watermark of a fully drained partition.
    #[must_use]
    pub fn drained_bounds(&self, place: Place) -> Option<(i64, i64)> {
        self.partitions[place.0].drained
    }

    /// Returns whether any replica of a partition is corrupt.
    #[must_use]
    pub fn is_damaged(&self, place: Place) -> bool {
        !self.partitions[place.0].corrupted.is_empty()
    }

    /// Returns whether so many brokers reported the partition as offline that the rest cannot commit anything.
    #[must_use]
    pub fn is_offline(&self, place: Place) -> bool {
        let (_, min_isr) = self.min_isr(place, self.latest_metadata);
        self.partitions[place.0].offline.len() + min_isr > self.promise(place).copies
    }

    /// Returns whether a node's disk lied or was replaced.
    #[must_use]
    pub fn is_beyond(&self, node: usize) -> bool {
        self.unreliable.contains(&node)
    }

    /// Returns whether so many disks dropped fsynced writes or were replaced that some partition has no guarantee left.
    #[must_use]
    pub fn is_beyond_any(&self) -> bool {
        let mut state = self.partitions.iter();
        self.has_lost_majority() || state.any(|state| self.lied.len() >= state.guarantee.min_isr)
    }

    /// Returns the error that readers of the final read get, if they get one.
    #[must_use]
    pub fn unreadable(&self, place: Place) -> Option<i16> {
        self.partitions[place.0].unreadable
    }

    /// Returns the first offset that retention and DeleteRecords left.
    #[must_use]
    pub fn start(&self, place: Place) -> i64 {
        self.partitions[place.0].start
    }

    /// Returns the lowest offset of any allowed loss since a time.
    #[must_use]
    pub fn lost_since(&self, place: Place, since: SimTime) -> Option<i64> {
        let lost = self.partitions[place.0].losses.since(since);
        lost.map(|loss| loss.from).min()
    }

    /// Returns the lowest offset that power losses ever took from the unsynced end.
    #[must_use]
    pub fn lost_unsynced(&self, place: Place) -> Option<i64> {
        let lost = self.partitions[place.0].losses.since(SimTime::START);
        let unsynced = lost.filter(|loss| !loss.is_unclean);
        unsynced.map(|loss| loss.from).min()
    }

    /// If a log was corrupt at its last recovery, returns the checkpointed flushed offset, above which that could pass for a torn
    /// tail.
    #[must_use]
    pub fn opened_past(&self, node: usize, place: Place) -> Option<i64> {
        self.partitions[place.0].opened_past.get(&node).copied()
    }

    /// Returns a partition's unclean elections, by leader epoch.
    #[must_use]
    pub fn unclean_elections(&self, place: Place) -> &BTreeMap<Epoch, UncleanElection> {
        &self.partitions[place.0].unclean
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
            if let Some(place) = self.places.place(&assigned.partition) {
                let epochs = (assigned.partition_epoch, assigned.epoch);
                self.see_in_sync(place, epochs, &assigned.isr);
            }
        }
        for partition in &changes.partitions {
            let Some(place) = partition.place.filter(|_| !partition.offline) else {
                continue;
            };
            self.see_start(place, partition.start);
            let state = &mut self.partitions[place.0];
            state.replicas.lead(at, node, partition);
            state.see_progress(at, node, probe, partition);
            if state.guarantee.copies > 1 && !self.unreliable.contains(&node) {
                state.observe_log(node, &self.nodes, partition, disk);
            }
            state.shrink_gap(node);
            let epoch = partition.leader_epoch;
            if partition.leads
                && state.replicas.newest() == Some(epoch)
                && !self.is_overtaken(place, epoch)
            {
                self.see_holders(place, partition, probe.committed_metadata);
            }
        }
        self.latest_metadata = self.latest_metadata.max(probe.committed_metadata);
    }

    fn note(&mut self, at: SimTime, sent: (SimTime, Option<usize>), note: &Note) {
        match note {
            Note::Invoked {
                write,
                place,
                acks,
                values,
                timestamp,
            } => {
                self.by_value.insert(values.first, *write);
                if self.places.is_gone(*place) {
                    self.deleted_writes.insert(*write, (*place, *values));
                    return;
                }
                let invoked = Write {
                    place: *place,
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
            Note::Answered { write, outcome } => self.on_produce_response(*write, *outcome, sent),
            Note::Settled { write, .. } => {
                if let Some(write) = self.writes.get_mut(write) {
                    write.settled = true;
                }
            }
            Note::Polled { place, records, .. } if self.phase == Phase::Drain => {
                let read = &mut self.partitions[place.0].read;
                read.extend(records.iter().map(|record| (record.offset, *record)));
            }
            Note::Drained { place, start, end } => {
                self.partitions[place.0].drained = Some((*start, *end));
            }
            Note::Unreadable { place, code } => self.partitions[place.0].unreadable = Some(*code),
            Note::DeletionAsked { topic_id } => self.retire(*topic_id),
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
            let state = &self.partitions[write.place.0];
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
                if let Some(place) = self.places.place(partition) {
                    self.partitions[place.0].on_log_opened(at, node, *end);
                }
            }
            Event::IsrProposed {
                partition,
                epoch,
                isr,
            } => {
                if let Some(place) = self.places.place(partition) {
                    self.see_proposal(node, place, *epoch, isr);
                }
            }
            Event::LogStartMoved {
                partition, start, ..
            } => {
                // A round of retention outlasts its timer, and takes up a config that has changed since.
                self.see_timer(node, at);
                if let Some(place) = self.places.place(partition) {
                    self.see_start(place, *start);
                }
            }
            _ => {}
        }
    }
}
