//! A test fixture that feeds constructed histories to a checker.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    event::Event,
    ids::{Epoch, NodeId, TopicPartition, Uuid},
    storage::{FileId, FileOp, FilePath, LogDirId, OpResult, WriteData},
};

use super::{Cause, Checker, Findings, Moment, NodeChange, Phase, Seen, Verdict};
use crate::{
    batch::{self, SeenRecord, ValueId},
    disk::{Disk, Loss, Survival},
    history::{Acked, Acks, Note, Outcome, PartitionRef, PartitionTable, Values, WriteId},
    model::{self, Guarantee, LogView, METADATA_DIRECTORY, ReferenceModel},
    node::{AssignmentProbe, PartitionProbe, Probe, QuorumProbe},
    random::Streams,
    time::SimTime,
};

/// One checker and one partition. Actions apply to the current node.
pub(super) struct Bench<C> {
    checker: C,
    model: ReferenceModel,
    findings: Findings,
    /// The current node's disk.
    pub(super) disk: Disk,
    node: usize,
    other_disks: BTreeMap<usize, Disk>,
    now: SimTime,
    pub(super) committed_metadata: i64,
}

impl<C: Checker> Bench<C> {
    pub(super) fn new(checker: C, durable: bool) -> Self {
        Self::of(checker, Guarantee::single(durable))
    }

    pub(super) fn of(checker: C, guarantee: Guarantee) -> Self {
        Self::among(checker, guarantee, guarantee.replication_factor)
    }

    /// A cluster may have more brokers than the partition has replicas.
    pub(super) fn among(checker: C, guarantee: Guarantee, brokers: usize) -> Self {
        let nodes = (1..).map(NodeId).take(brokers).collect();
        let partition_table = PartitionTable::new(vec![partition()]);
        Self {
            checker,
            model: ReferenceModel::new(partition_table, &[guarantee])
                .of_nodes(nodes, guarantee.replication_factor),
            findings: Findings::default(),
            disk: Disk::new(1),
            node: 0,
            other_disks: BTreeMap::new(),
            now: SimTime::START,
            committed_metadata: 0,
        }
    }

    /// Makes the topic id known to the model.
    pub(super) fn name(&mut self) {
        self.model.admit(&partition(), OLD_ID);
    }

    /// Deletes and recreates the topic; returns the new partition's index.
    pub(super) fn recreate(&mut self) -> PartitionRef {
        self.name();
        self.note(Note::DeletionRequested { topic_id: OLD_ID });
        let partition_ref = self.model.admit(&partition(), NEW_ID);
        partition_ref.expect("the name is known")
    }

    /// Switches the current node.
    pub(super) fn on(&mut self, node: usize) {
        if node != self.node {
            let there = self.other_disks.remove(&node);
            let here = std::mem::replace(&mut self.disk, there.unwrap_or_else(|| Disk::new(1)));
            self.other_disks.insert(self.node, here);
            self.node = node;
        }
    }

    pub(super) fn view(&self) -> LogView {
        model::view(self.model.partition_table(), &self.disk)
    }

    pub(super) fn phase(&mut self, phase: Phase) {
        self.see(&Seen::Phase(phase));
    }

    pub(super) fn note(&mut self, note: Note) {
        self.caused_note(note, None);
    }

    pub(super) fn caused_note(&mut self, note: Note, step: Option<u64>) {
        let (note, left) = (&note, self.now);
        let disk = self.disk.clone();
        let node = self.node;
        let cause = step.map(|step| Cause {
            node,
            left,
            step,
            disk: &disk,
        });
        self.see(&Seen::Note {
            client: 0,
            note,
            cause,
        });
    }

    pub(super) const fn now(&self) -> SimTime {
        self.now
    }

    pub(super) fn event(&mut self, event: Event) {
        let (node, event) = (self.node, &event);
        self.see(&Seen::Event { node, event });
    }

    pub(super) fn node(&mut self, change: NodeChange<'_>) {
        let disk = self.disk.clone();
        let disk = &disk;
        let node = self.node;
        self.see(&Seen::Node { node, change, disk });
    }

    pub(super) fn probe(&mut self, probe: PartitionProbe) {
        self.show(&Probe {
            committed_metadata: self.committed_metadata,
            assigned: vec![AssignmentProbe {
                partition: probe.partition.clone(),
                topic_id: probe.topic_id,
                partition_epoch: probe.partition_epoch,
                epoch: probe.leader_epoch,
                isr: probe.isr.clone(),
            }],
            partitions: vec![probe],
            ..Probe::default()
        });
    }

    pub(super) fn quorum(&mut self, quorum: QuorumProbe) {
        self.show(&Probe {
            committed_metadata: self.committed_metadata,
            quorum,
            ..Probe::default()
        });
    }

    /// Reports a quorum replica whose log is fsynced up to `end` and committed up to `committed`.
    pub(super) fn quorum_of(&mut self, (epoch, leader): (i32, i32), end: i64, committed: i64) {
        self.committed_metadata = committed;
        self.quorum(QuorumProbe {
            epoch: Epoch(epoch),
            leader: Some(NodeId(leader)),
            log_end: end,
            flushed: end,
            ..QuorumProbe::default()
        });
    }

    /// Reports an unclean election, which the current node sees first.
    pub(super) fn elect(&mut self, leader: i32, epoch: i32) {
        let (leader, epoch) = (NodeId(leader), Epoch(epoch));
        self.model
            .elect_uncleanly(self.now, PartitionRef(0), leader, epoch);
        self.show(&Probe::default());
    }

    /// Returns whether an append at `base` shows that the present node's corrupt replica is repaired.
    pub(super) fn is_repaired_at(&mut self, base: i64) -> bool {
        self.model
            .see_repair(self.node, PartitionRef(0), base, &self.disk)
    }

    /// The present node has submitted the write of the batch at `index` in its log.
    pub(super) fn submit(&mut self, index: usize) {
        let segment = self.disk.segments("t-0")[0];
        let (bytes, _) = self.disk.content(segment).expect("the segment exists");
        let stored = self.disk.batches(segment)[index];
        let batch = &bytes[stored.at..stored.end];
        self.model
            .see_append(self.node, PartitionRef(0), batch, SimTime::START);
    }

    pub(super) fn upload(&mut self, stored: i64, committed: i64) {
        self.model.set_remote_ends(stored, committed);
    }

    pub(super) fn drop_uploaded(&mut self, local_start: i64) {
        self.model.set_local_start(local_start);
    }

    /// A client deletes the first batch of the present node's log.
    pub(super) fn delete_first_batch(&mut self) {
        self.submit(0);
        self.model.see_delete_records(PartitionRef(0), -1);
    }

    /// Reports the current node's state after a step.
    pub(super) fn show(&mut self, probe: &Probe) {
        let (node, disk) = (self.node, &self.disk.clone());
        self.see(&Seen::Probe { node, probe, disk });
    }

    pub(super) fn show_disks(&mut self) {
        let disk = |node| self.other_disks.get(&node).unwrap_or(&self.disk);
        let disks: Vec<&Disk> = (0..self.model.nodes()).map(disk).collect();
        let mut verdict = Verdict::new("bench", moment(self.now), &mut self.findings);
        self.checker.see_disks(&self.model, &disks, &mut verdict);
    }

    pub(super) const fn model(&self) -> &ReferenceModel {
        &self.model
    }

    /// Reports a power loss of the batches that are in `before` but not on the disk.
    pub(super) fn lose_power(&mut self, before: &LogView) {
        let loss = Loss {
            files: 1,
            entries: 0,
        };
        self.node(NodeChange::LostPower { before, loss });
    }

    pub(super) fn judge(&mut self) {
        let mut verdict = Verdict::new("bench", moment(self.now), &mut self.findings);
        self.checker.judge(&self.model, &mut verdict);
    }

    pub(super) fn pass_millis(&mut self, millis: u64) {
        self.now = self.now.plus_millis(millis);
    }

    pub(super) fn is_ok(&self) -> bool {
        self.findings.failed.is_empty()
    }

    /// Whether a finding contains `words`.
    pub(super) fn rejects(&self, words: &str) -> bool {
        let found = self.findings.failed.iter();
        found
            .into_iter()
            .any(|finding| finding.seen.contains(words))
    }

    pub(super) fn findings(&self) -> Vec<&str> {
        let failed = self.findings.failed.iter();
        failed.map(|finding| finding.seen.as_str()).collect()
    }

    pub(super) fn failed_checker(&self) -> Option<&'static str> {
        self.findings.failed.first().map(|it| it.checker)
    }

    pub(super) fn make_strict(&mut self) {
        self.model.make_strict();
    }

    pub(super) fn allowed(&self) -> u64 {
        self.findings.allowed.values().sum()
    }

    /// A write of some values is invoked and sent once.
    pub(super) fn write(&mut self, write: u64, acks: Acks, count: u32) {
        self.note(Note::Invoked {
            write: WriteId(write),
            partition_ref: PartitionRef(0),
            acks,
            values: Values {
                first: ValueId(write),
                count,
            },
            timestamp: 0,
        });
        self.note(Note::Transmitted {
            write: WriteId(write),
        });
    }

    pub(super) fn ack(&mut self, write: u64, base: i64) {
        self.caused_ack(write, base, None);
    }

    pub(super) fn caused_ack(&mut self, write: u64, base: i64, step: Option<u64>) {
        let write = WriteId(write);
        let outcome = Outcome::Ok(Acked {
            base,
            append_time: -1,
            log_start: 0,
        });
        self.caused_note(Note::Responded { write, outcome }, step);
    }

    pub(super) fn read(&mut self, from: i64, values: &[u64]) {
        let high_watermark = from + i64::try_from(values.len()).unwrap();
        self.note(Note::Polled {
            partition_ref: PartitionRef(0),
            from,
            records: records(from, values),
            high_watermark,
            log_start: 0,
            requested: self.now.as_nanos(),
        });
    }

    /// The final read reads values from offset 0.
    pub(super) fn drain(&mut self, values: &[u64]) {
        self.phase(Phase::Drain);
        self.read(0, values);
        self.note(Note::Drained {
            partition_ref: PartitionRef(0),
            start: 0,
            end: i64::try_from(values.len()).unwrap(),
        });
        self.judge();
    }

    fn see(&mut self, seen: &Seen<'_>) {
        self.now = self.now.plus_millis(1);
        self.model.see(self.now, seen);
        if self.model.is_over(seen) {
            return;
        }
        let mut verdict = Verdict::new("bench", moment(self.now), &mut self.findings);
        self.checker.see(&self.model, seen, &mut verdict);
    }
}

pub(super) fn records(from: i64, values: &[u64]) -> Vec<SeenRecord> {
    let numbered = (from..).zip(values);
    numbered
        .map(|(offset, value)| SeenRecord {
            offset,
            value: Some(ValueId(*value)),
            timestamp: 0,
            leader_epoch: 0,
        })
        .collect()
}

/// The topic ids before and after recreation.
pub(super) const OLD_ID: Uuid = Uuid([1; 16]);
pub(super) const NEW_ID: Uuid = Uuid([2; 16]);

/// Replication factor 3 and min ISR 2.
pub(super) const REPLICATED: Guarantee = Guarantee {
    durable: false,
    replication_factor: 3,
    min_isr: 2,
    unclean: false,
};

/// A healthy partition of ten records.
pub(super) fn sound() -> PartitionProbe {
    PartitionProbe {
        partition: partition(),
        topic_id: Uuid::ZERO,
        partition_ref: Some(PartitionRef(0)),
        start: 0,
        end: 10,
        written: 10,
        flushed: 10,
        high_watermark: 10,
        leader_epoch: Epoch(0),
        leads: true,
        leader: Some(NodeId(1)),
        partition_epoch: 0,
        isr: vec![NodeId(1)],
        maximal_isr: vec![NodeId(1)],
        is_isr_changing: false,
        follower_ends: Vec::new(),
        epochs: vec![(Epoch(0), 0)],
        offline: false,
        durable: true,
    }
}

pub(super) fn partition() -> TopicPartition {
    crate::partition_table::topic_partition("t", 0)
}

const fn moment(at: SimTime) -> Moment {
    Moment { at, step: 0 }
}

/// Appends batches, given as (base offset, end offset), to the partition's log.
pub(super) fn log(disk: &mut Disk, batches: &[(i64, i64)]) {
    let of_epoch_0: Vec<(i64, i64, i32)> =
        batches.iter().map(|(base, end)| (*base, *end, 0)).collect();
    log_of_epochs(disk, &of_epoch_0);
}

pub(super) fn log_of_epochs(disk: &mut Disk, batches: &[(i64, i64, i32)]) {
    append(disk, "t-0", batches);
}

/// Appends batches with leader epochs to the metadata log, durably.
pub(super) fn metadata(disk: &mut Disk, batches: &[(i64, i64, i32)]) {
    append(disk, METADATA_DIRECTORY, batches);
    let mut stream = Streams::new(1).stream("loss");
    disk.lose_power(Survival::Everything, &mut stream);
}

/// Writes the first batch of the metadata log, durably, with these records; returns its end.
pub(super) fn metadata_records(disk: &mut Disk, records: &[Bytes]) -> i64 {
    let mut batch = BatchBuilder::new(Compression::None).leader_epoch(Epoch(1));
    for record in records {
        let record = NewRecord {
            timestamp: 0,
            value: Some(record),
            ..NewRecord::default()
        };
        batch.append(&record).unwrap();
    }
    write(
        disk,
        METADATA_DIRECTORY,
        vec![batch.build().unwrap().to_vec()],
    );
    i64::try_from(records.len()).unwrap()
}

fn append(disk: &mut Disk, directory: &str, batches: &[(i64, i64, i32)]) {
    let encoded = batches.iter().map(|(base, end, epoch)| {
        let values: Vec<ValueId> = (*base..*end)
            .map(|offset| ValueId(u64::try_from(offset).unwrap()))
            .collect();
        let mut bytes = batch::encode(&values, 8, 0).to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        bytes
    });
    write(disk, directory, encoded.collect());
}

fn write(disk: &mut Disk, directory: &str, batches: Vec<Vec<u8>>) {
    let directory = FilePath::root(LogDirId(0)).join(directory);
    let path = directory.join("00000000000000000000.log");
    let file = FileId(1);
    let open = FileOp::Open {
        file,
        path,
        create: true,
    };
    disk.apply(&FileOp::CreateDir { dir: directory }).unwrap();
    let OpResult::Opened { len: mut at } = disk.apply(&open).unwrap() else {
        panic!("open returns a length");
    };
    for bytes in batches {
        let len = u64::try_from(bytes.len()).unwrap();
        let data = WriteData::from_body(bytes.into());
        disk.apply(&FileOp::Write { file, at, data }).unwrap();
        at += len;
    }
}
