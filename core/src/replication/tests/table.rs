//! A partition table on a model disk, whose test takes the place of the broker.

use std::iter::from_fn;

use super::node::{FLUSHER, KEY, now, settings};
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord},
    config::MemoryBudget,
    ids::{Epoch, NodeId, Offset, TopicPartition},
    log::{LogContext, OpenHint, tests::disk::Disk},
    planted::PlantedSet,
    replication::{
        AckToken, Acks, Context, Effects, FlushPolicy, FollowerFetch, KnownBroker,
        LeaderAssignment, NewPartition, Outcome, Partition, PartitionAction, Partitions,
        SequencedBatch, SlotId,
    },
    storage::{Completion, FilePath, LogDirId, StorageOp, StorageQueue},
    time::Instant,
};

pub(super) fn at(ms: u64) -> Instant {
    now(ms).instant
}

/// Broker 1 is the local one, and leads in epoch 3.
pub(super) fn leading(replicas: &[i32], isr: &[i32]) -> LeaderAssignment {
    let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
    LeaderAssignment {
        epoch: Epoch(3),
        partition_epoch: 5,
        leader: Some(NodeId(1)),
        local: NodeId(1),
        replicas: ids(replicas),
        adding: 0,
        isr: ids(isr),
    }
}

pub(super) fn new_partition(index: i32, assignment: LeaderAssignment) -> NewPartition {
    NewPartition {
        name: TopicPartition::new("orders", index),
        topic_id: KEY.topic_id,
        root: FilePath::root(LogDirId(0)),
        hint: OpenHint {
            fresh: Some(KEY.topic_id),
            ..OpenHint::default()
        },
        settings: settings(FlushPolicy::Durable),
        assignment,
        vouched: true,
    }
}

pub(super) fn batch(records: i64, timestamp: i64) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..records {
        let record = NewRecord::new(timestamp, None, Some(b"v"));
        builder.append(&record).unwrap();
    }
    builder.build_batch().unwrap()
}

pub(super) struct Table {
    pub(super) partitions: Partitions,
    pub(super) storage: StorageQueue,
    pub(super) disk: Disk,
    pub(super) ms: u64,
    planted: PlantedSet,
}

impl Table {
    pub(super) fn new(planted: PlantedSet) -> Self {
        Self {
            partitions: Partitions::new(FLUSHER).within(MemoryBudget::DEFAULT, planted),
            storage: StorageQueue::default(),
            disk: Disk::new(),
            ms: 0,
            planted,
        }
    }

    pub(super) fn step<R>(
        &mut self,
        step: impl FnOnce(&mut Partitions, &mut Context<'_>) -> R,
    ) -> R {
        let mut context = Context {
            now: now(self.ms),
            storage: &mut self.storage,
            planted: self.planted,
        };
        step(&mut self.partitions, &mut context)
    }

    pub(super) fn with(
        &mut self,
        slot: SlotId,
        step: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects),
    ) {
        self.step(|partitions, context| partitions.with(context, slot, step));
        self.settle();
    }

    pub(super) fn get(&self, slot: SlotId) -> &Partition {
        self.partitions.get(slot).unwrap()
    }

    pub(super) fn add_open(&mut self, new: NewPartition) -> SlotId {
        let slot = self.partitions.add(new).unwrap();
        self.step(|partitions, context| partitions.open(context, slot));
        self.settle();
        slot
    }

    /// Performs file operations until none is left.
    pub(super) fn settle(&mut self) {
        loop {
            self.partitions.flush(&mut self.storage, at(self.ms));
            let Some(op) = self.storage.pop() else { return };
            self.perform(op);
        }
    }

    pub(super) fn perform(&mut self, op: StorageOp) {
        let (id, result) = (op.id, self.disk.run(op.op));
        self.step(|partitions, context| {
            if id.owner == FLUSHER {
                partitions
                    .on_flushed(context, id, result.map(|_| ()))
                    .unwrap();
            } else if let Some(slot) = SlotId::of(id.owner) {
                partitions.on_completion(context, slot, Completion { id, result });
            }
        });
    }

    /// Runs each timer at its deadline.
    pub(super) fn run_until(&mut self, ms: u64) {
        for _ in 0..500 {
            let Some(due) = self.partitions.deadline().filter(|due| *due <= at(ms)) else {
                self.ms = ms;
                return;
            };
            self.ms = self.ms.max(due.as_nanos().div_ceil(1_000_000));
            self.step(Partitions::on_timeout);
            self.settle();
        }
        panic!("a deadline stays in the past at {} ms", self.ms);
    }

    /// Leaves the file operations to the caller.
    pub(super) fn append(&mut self, slot: SlotId, batch: Batch, request: u64) {
        let token = AckToken {
            request,
            topic: 0,
            partition: 0,
        };
        let producers = self.get(slot).log().producers();
        let sequenced = producers.check(batch.header(), self.planted).unwrap();
        let batch = SequencedBatch::new(batch, sequenced);
        self.step(|it, context| it.append_sequenced(context, slot, batch, Acks::Leader, token))
            .unwrap();
    }

    pub(super) fn produce(&mut self, slot: SlotId, batch: Batch) {
        self.append(slot, batch, 0);
        self.settle();
    }

    pub(super) fn register(&mut self, node: i32, epoch: i64, is_active: bool) {
        let broker = Some(KnownBroker { epoch, is_active });
        self.step(|partitions, context| partitions.set_broker(context, NodeId(node), broker));
    }

    /// The follower has broker epoch 1.
    pub(super) fn fetch(&mut self, slot: SlotId, node: i32, fetch_offset: Offset) {
        let fetch = FollowerFetch {
            node: NodeId(node),
            broker_epoch: 1,
            fetch_offset,
            log_start: 0,
        };
        let noted = self.step(|partitions, context| partitions.note_fetch(context, slot, &fetch));
        assert_eq!(noted, Some(Ok(())));
    }

    /// Applies a change of the assignment in the next partition epoch.
    pub(super) fn reassign(&mut self, slot: SlotId, change: impl FnOnce(&mut LeaderAssignment)) {
        let mut assignment = self.get(slot).assignment().clone();
        assignment.partition_epoch += 1;
        change(&mut assignment);
        self.with(slot, |partition, log, effects| {
            partition.assign(log, assignment, effects)
        });
    }

    pub(super) fn take_outcomes(&mut self) -> Vec<Outcome> {
        from_fn(|| self.partitions.poll_outcome()).collect()
    }

    /// Returns the ISRs that were proposed since the last call.
    pub(super) fn take_proposals(&mut self) -> Vec<Vec<i32>> {
        let actions = from_fn(|| self.partitions.poll_duty());
        let proposals = actions.filter_map(|(_, action)| match action {
            PartitionAction::ProposeIsr(it) => Some(it.isr.iter().map(|it| it.node.0).collect()),
            _ => None,
        });
        proposals.collect()
    }
}
