//! The topics and faults of a cluster link's workload, and the history of the clients on both sides.

use std::{collections::BTreeMap, ops::Range};

use seedlog_core::protocol::private::linking::{FailureKind, MirrorStatus, Phase};
use serde::{Deserialize, Serialize};

use crate::time::SimTime;

/// The source's partitions. Everything else names one by its index here. The last exists only after [`SourceFault::AddPartition`].
pub(crate) const PARTITIONS: [(&str, i32); 4] = [
    ("mirror-input", 0),
    ("mirror-output", 0),
    ("mirror-table", 0),
    ("mirror-input", 1),
];
/// The partition that the groups consume.
pub(crate) const INPUT: usize = 0;
pub(crate) const OUTPUT: usize = 1;
/// The compacted partition.
pub(crate) const TABLE: usize = 2;
/// This group moves with the cutover. Its member at the source processes each record at once, and commits now and then.
pub(crate) const PIPELINE: &str = "mirror-pipeline";
/// This one moves before it, and leaves a consumer without a membership behind that still commits at the source.
pub(crate) const EARLY_GROUP: &str = "mirror-early";
/// The group of [`SourceFault::StrayConsumer`].
pub(crate) const STRAY_GROUP: &str = "mirror-stray";
/// The group of [`SourceFault::UnmatchedGroup`], and the operator's pattern that misses it.
pub(crate) const UNMATCHED_GROUP: &str = "billing-eu";
pub(crate) const GROUPS_PATTERN: &str = "mirror-.*|billing-*";

/// The source's records have keys from 1 to this, and this cluster's have higher ones.
pub(crate) const KEY_MAX: u64 = 40;
/// The link's limit on the age of its group offsets. It is short, so that a long transaction exceeds it.
pub(crate) const OFFSETS_AGE_MS_MAX: u64 = 4_000;
/// A promotion completes only after the source has stood still for this long.
pub(crate) const STILL_MS: u64 = 5_000;

/// How the mirrors of a scenario become writable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cutover {
    /// The source's clients stop, and the operator promotes. A mirror that has failed for good forces a failover.
    Promote,
    /// The operator fails over while the source's clients run.
    Failover,
}

/// An event at the source of a cluster link. A partition is an index, modulo their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SourceFault {
    /// All brokers are down for so many milliseconds, as far as the link can tell.
    Unreachable(u64),
    /// Fetches get only a throttle time for so many milliseconds.
    Throttle(u64),
    /// Fetched batches have a wrong CRC for so many milliseconds.
    Garble(u64),
    /// Another cluster with the same topics has the address for so many milliseconds.
    Impostor(u64),
    /// This partition gets a new leader, whose high watermark is stale at first. The groups get a new coordinator.
    Elect(usize),
    /// The same, and the new leader lacks the last batches.
    LoseTail(usize),
    /// The log start of this partition advances, possibly into a batch or to the end.
    Trim(usize),
    /// The cleaner thins the compacted partition's batches, and leaves bare gaps.
    Compact,
    /// The compacted partition skips so many offsets.
    Gap(u64),
    /// A topic gains a partition.
    AddPartition,
    /// A topic is deleted, and created again after so many milliseconds.
    Recreate(u64),
    /// A producer keeps a transaction open in the compacted partition for so many milliseconds.
    LongTransaction(u64),
    /// From now on the pipeline deletes the input that it has committed, as Kafka Streams does.
    Purge,
    /// A consumer without a membership begins to commit to a group that once had a member, at this interval in milliseconds.
    StrayConsumer(u64),
    /// A group appears that has an offset in the input, and that the link's pattern misses. It has a member if this is true.
    UnmatchedGroup(bool),
    /// From now on a second broker lists every group as empty, as after the offsets topic has gained partitions.
    StaleListing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: u64,
    /// Unique in the run; `None` is a tombstone.
    pub(crate) value: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchKind {
    Plain,
    Transactional,
    Commit,
    Abort,
}

/// A batch that the source has acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct SourceBatch {
    pub(crate) offsets: Range<i64>,
    pub(crate) epoch: i32,
    pub(crate) producer: i64,
    pub(crate) kind: BatchKind,
    pub(crate) records: BTreeMap<i64, Record>,
}

impl SourceBatch {
    pub(crate) const fn is_marker(&self) -> bool {
        matches!(self.kind, BatchKind::Commit | BatchKind::Abort)
    }

    /// Returns whether the batch is committed, given those that follow it; `None` while its transaction is open.
    pub(crate) fn is_committed<'a>(
        &self,
        mut later: impl Iterator<Item = &'a Self>,
    ) -> Option<bool> {
        if self.kind != BatchKind::Transactional {
            return Some(true);
        }
        let marker = later.find(|it| it.is_marker() && it.producer == self.producer)?;
        Some(marker.kind == BatchKind::Commit)
    }
}

/// The records that a consumer got for a range of offsets, from one state of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) is_committed: bool,
    pub(crate) log_start: i64,
    pub(crate) offsets: Range<i64>,
    pub(crate) records: BTreeMap<i64, Record>,
    /// An epoch of the source, and its end by a later OffsetForLeaderEpoch.
    pub(crate) epoch_end: Option<(i32, i64)>,
}

/// What happened to one partition at the source.
#[derive(Clone, Debug)]
pub(crate) enum SourceEvent {
    Appended(SourceBatch),
    /// `is_unfetched` if a deleted batch was never fetched.
    Trimmed {
        to: i64,
        is_unfetched: bool,
    },
    Truncated {
        to: i64,
    },
    /// A Fetch response had whole batches up to this offset.
    Fetched(i64),
    Recreated,
    /// A fault was injected for which the mirror may stop with this cause.
    Injected(FailureKind),
}

/// What a client of this cluster did or saw in one partition.
#[derive(Clone, Debug)]
pub(crate) enum MirrorEvent {
    Status(Box<MirrorStatus>),
    Read(Read),
    /// The status shows no lag and no failure, long after the source's last change.
    CaughtUp,
    /// A record with this key and value is about to be sent.
    Sending(u64),
    /// It may become visible to `read_committed`.
    Committing(u64),
    /// It is acknowledged, and so is the commit of its transaction.
    Written {
        value: u64,
        offset: i64,
    },
    /// An idempotent producer got this fatal error.
    Rejected(i16),
}

#[derive(Clone, Debug)]
pub(crate) enum LinkObservation {
    Source(usize, SourceEvent),
    /// Both groups commit this offset at the source. The metadata is the number of earlier commits.
    SourceCommit {
        offset: i64,
        at: SimTime,
    },
    /// The pipeline's last member has stopped at the source, after it had processed the input up to its last commit.
    PipelineStopped,
    /// The operator has chosen the early group's offsets here, and deleted the group at the source.
    EarlyGroupResolved,
    /// A client has read this offset of the stray group here.
    StrayOffset(i64),
    StrayStopped,
    /// The unmatched group has appeared at the source, or its member has stopped.
    Unmatched {
        has_member: bool,
    },
    /// The operator is about to make the link select or exclude the unmatched group.
    UnmatchedChosen {
        is_excluded: bool,
    },
    Mirror(usize, MirrorEvent),
    Requesting(Cutover),
    /// The operator is about to ask for a promotion that ends after so many milliseconds.
    Deadline(u64),
    /// The status first shows this phase of the link, in which it has stopped.
    Stopped(Phase),
    /// A status that was asked for at this time is green, and shows this age of the group offsets.
    Green {
        requested: SimTime,
        age_ms: u64,
    },
    /// The pipeline's offset in this cluster, with the number of its commit.
    PipelineOffset(Option<(i64, usize)>),
    /// The early group read its offset, and the same coordinator then acknowledged a commit.
    EarlyCommit {
        found_own: bool,
        offset: i64,
    },
    /// A response broke this rule of the protocol.
    Malformed(&'static str, String),
    /// The last client waits for a checker's guarantee, for this reason.
    Waiting(&'static str, &'static str, String),
    /// The last client has read everything.
    Final,
}

pub(crate) fn index_of(topic: &str, partition: i32) -> Option<usize> {
    PARTITIONS.iter().position(|it| *it == (topic, partition))
}
