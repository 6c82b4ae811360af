//! Read-process-write loops in a scenario, and their history.
//!
//! Every transaction consumes a range of the topic `loop-input`, commits the end of that range for its group, and writes to `loop-output`. Its
//! first write goes back to `loop-input`, so the loops feed each other.

use std::{collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

use crate::{
    batch::ValueId, history::PartitionRef, random::Stream, time::SimTime, workload::Target,
};

/// The client of a read-process-write loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Processor {
    /// An independent client that adds partitions explicitly. Its instances share a transactional id.
    V1,
    /// An independent client of KIP-890. Its instances share a transactional id.
    V2,
    /// Seedlog's group consumer and transactional producer. Each instance has its own id, and the group fences it (KIP-447).
    Shipped,
}

/// A request of an independent [`Processor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TransactionStep {
    /// InitProducerId.
    Init,
    /// AddPartitionsToTxn, under v1 only.
    AddPartitions,
    /// Produce.
    Produce,
    /// AddOffsetsToTxn, under v1 only.
    AddOffsets,
    /// TxnOffsetCommit.
    CommitOffsets,
    /// EndTxn.
    End,
    /// The response to EndTxn, after which the coordinator writes the markers.
    Markers,
}

impl TransactionStep {
    /// All steps in order.
    pub const ALL: &[Self] = &[
        Self::Init,
        Self::AddPartitions,
        Self::Produce,
        Self::AddOffsets,
        Self::CommitOffsets,
        Self::End,
        Self::Markers,
    ];
}

pub(crate) const STATE_TOPIC: &str = "__transaction_state";
pub(crate) const INPUT_TOPIC: &str = "loop-input";
pub(crate) const OUTPUT_TOPIC: &str = "loop-output";
/// Names and partition counts. No other workload uses these topics.
pub(crate) const TOPICS: [(&str, i32); 3] = [(STATE_TOPIC, 1), (INPUT_TOPIC, 1), (OUTPUT_TOPIC, 2)];
pub(crate) const TIMEOUT_MS: u16 = 4_000;

/// What the clients of one loop know of the scenario.
#[derive(Clone, Debug)]
pub(crate) struct LoopPlan {
    pub(crate) index: usize,
    pub(crate) processor: Processor,
    pub(crate) group: String,
    /// The transactional id of each instance.
    pub(crate) ids: Vec<String>,
    pub(crate) nodes: usize,
    /// The partitions whose leaders are the transaction coordinator and the group coordinator.
    pub(crate) state: Target,
    pub(crate) offsets: Target,
    /// The input, then the outputs.
    pub(crate) data: Vec<Target>,
    /// Within the run. A partition then forgets the coordinator epoch too, as on Kafka, and cannot fence a deposed coordinator.
    pub(crate) do_producers_expire: bool,
}

impl LoopPlan {
    pub(crate) fn input(&self) -> &Target {
        &self.data[0]
    }

    pub(crate) fn draw_writes(
        &self,
        id: TransactionId,
        stream: &mut Stream,
    ) -> Vec<(&Target, ValueId)> {
        let outputs = (0..stream.within(1..=3)).map(|_| stream.pick(&self.data[1..]));
        [self.input()]
            .into_iter()
            .chain(outputs)
            .zip((id.0..).map(ValueId))
            .collect()
    }
}

/// A transaction, named by the first of its consecutive values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransactionId(pub(crate) u64);

impl TransactionId {
    pub(crate) const fn first(client: u64) -> Self {
        Self(client * 1_000_000_000)
    }

    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 10)
    }

    pub(crate) const fn of(value: ValueId) -> Self {
        Self(value.0 / 10 * 10)
    }
}

/// What a `read_committed` consumer got from a range of offsets.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) partition_ref: PartitionRef,
    pub(crate) range: Range<i64>,
    pub(crate) records: BTreeMap<i64, ValueId>,
}

#[derive(Clone, Debug)]
pub(crate) enum TransactionObservation {
    /// The client reached a step; faults may wait for it.
    Step(TransactionStep),
    /// An instance of a loop fetched its group's offset.
    Resumed {
        index: usize,
        offset: i64,
    },
    /// The client requests a commit. No record of any other transaction may become visible.
    Committing {
        id: TransactionId,
        index: usize,
        input: Range<i64>,
        /// The offset's retention starts no earlier.
        offset_sent: SimTime,
        writes: Vec<(PartitionRef, ValueId)>,
    },
    /// The coordinator acknowledged the end of a transaction.
    Ended {
        id: TransactionId,
        is_committed: bool,
    },
    Read(Read),
    /// The offsets in one fetch response.
    Bounds {
        partition_ref: PartitionRef,
        last_stable: i64,
        high_watermark: i64,
    },
    /// A response broke a guarantee by itself.
    Wrong {
        guarantee: &'static str,
        seen: String,
    },
    /// The final read cannot complete yet.
    Waiting(String),
    Final(FinalState),
}

/// The state after the faults, once no transaction is open.
#[derive(Clone, Debug, Default)]
pub(crate) struct FinalState {
    pub(crate) records: BTreeMap<PartitionRef, BTreeMap<i64, ValueId>>,
    /// From each transaction's first batch to its marker.
    pub(crate) spans: Vec<(PartitionRef, Range<i64>)>,
    /// The committed offset of each loop.
    pub(crate) offsets: Vec<i64>,
}
