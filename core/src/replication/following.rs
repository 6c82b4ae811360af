//! A follower's state within one leader epoch, which determines its next request.
//!
//! | stage | request | next stage |
//! | --- | --- | --- |
//! | fetching | Fetch, once the whole log is stored | lowering, on a diverging epoch; leader end, on OFFSET_OUT_OF_RANGE |
//! | leader end | ListOffsets latest | lowering, if the leader's log is shorter; otherwise leader start |
//! | leader start | ListOffsets earliest | lowering, if the leader starts past the local end; otherwise fetching |
//! | loading producers | none, until a new leader has the producer state from the object store | saving producers |
//! | saving producers | none, until the leader's producer state of the remote records is durable | fetching |
//! | saving the tail | none, until possibly acknowledged records are backed up | lowering; fetching, if the backup fails |
//! | lowering | none, until the checkpoints are at or below the truncation offset | truncating |
//! | truncating | none, until the log is truncated | fetching |

use super::{EpochEnd, divergence};
use crate::{
    ids::{Epoch, NodeId, Offset},
    log::{AppendBatch, Log, Removals},
    planted::PlantedSet,
    protocol::ErrorCode,
    time::Instant,
};

use bytes::Bytes;

/// A follower's position in a Fetch. It has stored all records below `offset` as its flush policy requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The leader epoch it follows.
    pub leader_epoch: Epoch,
    /// The fetch offset.
    pub offset: Offset,
    /// The epoch of its last record; `None` while it has none.
    pub last_fetched_epoch: Option<Epoch>,
    /// Its log start.
    pub log_start: Offset,
    /// The follower's high watermark (KIP-1166). A change of it alone triggers no fetch.
    pub high_watermark: Offset,
}

impl FetchPosition {
    /// Returns whether two positions are equal apart from the high watermark.
    #[must_use]
    pub(crate) fn requests_the_same(&self, other: &Self) -> bool {
        Self {
            high_watermark: 0,
            ..*self
        } == Self {
            high_watermark: 0,
            ..*other
        }
    }
}

/// An offset that a follower looks up on the leader after OFFSET_OUT_OF_RANGE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderOffset {
    /// The log end: ListOffsets with timestamp -1.
    End,
    /// The local log start: ListOffsets with timestamp -4.
    Start,
}

/// A follower's ListOffsets query for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffsetQuery {
    /// The leader epoch the follower follows.
    pub leader_epoch: Epoch,
    /// The end of the leader's log to look up.
    pub which: LeaderOffset,
}

/// The request that a follower is ready to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// A Fetch from this position.
    Fetch(FetchPosition),
    /// A ListOffsets request.
    Query(LeaderOffsetQuery),
    /// None until a write, group commit or truncation in progress ends.
    Soon,
    /// None for now: the replica is not a follower, or is backing off.
    Later,
}

impl Readiness {
    fn is_same_request(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Fetch(one), Self::Fetch(other)) => one.requests_the_same(other),
            _ => self == other,
        }
    }
}

/// One partition of the leader's Fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The error, or none.
    pub error: ErrorCode,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start.
    pub log_start: Offset,
    /// The diverging epoch, if the follower's log is not a prefix of the leader's.
    pub diverging: Option<EpochEnd>,
    /// The record batches, not yet validated.
    pub records: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Truncation {
    pub(super) to: Offset,
    /// Deletes all records and restarts the log at `to`.
    pub(super) fully: bool,
    /// `to` need not be a batch boundary of this log.
    pub(super) may_split_batch: bool,
}

impl Truncation {
    pub(super) const fn at_boundary(to: Offset) -> Self {
        Self {
            to,
            fully: false,
            may_split_batch: false,
        }
    }

    pub(super) const fn anywhere(to: Offset) -> Self {
        Self {
            may_split_batch: true,
            ..Self::at_boundary(to)
        }
    }

    pub(super) const fn restart_at(to: Offset) -> Self {
        Self {
            fully: true,
            ..Self::at_boundary(to)
        }
    }

    pub(super) fn empties(self, log: &Log) -> bool {
        self.fully || self.to < log.start()
    }

    /// Returns the offset below which the log stays intact, even after a crash during the truncation.
    pub(super) fn intact_end(self, log: &Log) -> Offset {
        if self.empties(log) {
            self.to.min(log.start())
        } else {
            log.end_after_truncation(self.to, self.may_split_batch)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Fetching,
    LeaderEnd,
    LeaderStart,
    LoadingProducers,
    SavingProducers,
    SavingTail,
    Lowering(Truncation),
    Truncating,
}

/// One replica following one leader in one epoch.
#[derive(Clone, Debug)]
pub(super) struct Following {
    pub(super) leader: NodeId,
    pub(super) epoch: Epoch,
    pub(super) stage: Stage,
    /// The end of the current backoff.
    pub(super) retry_at: Option<Instant>,
    /// The leader's high watermark from its last response in this epoch.
    pub(super) leader_high_watermark: Option<Offset>,
    /// The batches to append right after a full truncation.
    pub(super) restart: Vec<AppendBatch>,
    /// Skips divergence checks for the rest of the epoch. Only planted bugs set this.
    pub(super) is_trusted: bool,
    /// The leader has sent its producer state since the last truncation.
    pub(super) has_producers: bool,
    /// This replica has truncated its log in this epoch.
    pub(super) has_truncated: bool,
    /// The next pause if the leader does not know of this epoch yet.
    early_pause_ms: u64,
    /// The leader's removal state when this replica began to fetch from an empty log.
    initial_removals: Option<Removals>,
    reported: Option<Readiness>,
}

impl Following {
    pub(super) const fn new(leader: NodeId, epoch: Epoch) -> Self {
        Self {
            leader,
            epoch,
            stage: Stage::Fetching,
            retry_at: None,
            leader_high_watermark: None,
            restart: Vec::new(),
            is_trusted: false,
            has_producers: false,
            has_truncated: false,
            early_pause_ms: 10,
            initial_removals: None,
            reported: None,
        }
    }

    /// Returns the next request. A fetch acknowledges its offset, so it waits until `stored_end` reaches the log end.
    pub(super) fn readiness(
        &self,
        log: &Log,
        stored_end: Offset,
        high_watermark: Offset,
        now: Instant,
    ) -> Readiness {
        if self.retry_at.is_some_and(|at| at > now) {
            return Readiness::Later;
        }
        let query = |which| {
            Readiness::Query(LeaderOffsetQuery {
                leader_epoch: self.epoch,
                which,
            })
        };
        match self.stage {
            Stage::LeaderEnd => query(LeaderOffset::End),
            Stage::LeaderStart => query(LeaderOffset::Start),
            Stage::Fetching if log.is_open() && stored_end == log.end() => {
                Readiness::Fetch(FetchPosition {
                    leader_epoch: self.epoch,
                    offset: log.end(),
                    last_fetched_epoch: self.last_fetched_epoch(log),
                    log_start: log.start(),
                    high_watermark,
                })
            }
            Stage::LoadingProducers | Stage::SavingTail => Readiness::Later,
            Stage::Fetching | Stage::SavingProducers | Stage::Lowering(_) | Stage::Truncating => {
                Readiness::Soon
            }
        }
    }

    /// Returns the `LastFetchedEpoch` to send.
    fn last_fetched_epoch(&self, log: &Log) -> Option<Epoch> {
        log.latest_epoch().filter(|_| !self.is_trusted)
    }

    /// Records the readiness and returns whether it has changed.
    pub(super) fn report_readiness(&mut self, readiness: Readiness) -> bool {
        let is_known = self
            .reported
            .is_some_and(|reported| reported.is_same_request(&readiness));
        self.reported = Some(readiness);
        !is_known
    }

    /// Makes the next step wake the fetcher even if the readiness is unchanged.
    pub(super) const fn reset_readiness(&mut self) {
        self.reported = None;
    }

    /// Returns the truncation that waits for its checkpoints, if any.
    pub(super) const fn pending_truncation(&self) -> Option<Truncation> {
        match self.stage {
            Stage::Lowering(truncation) => Some(truncation),
            Stage::Fetching
            | Stage::LeaderEnd
            | Stage::LeaderStart
            | Stage::LoadingProducers
            | Stage::SavingProducers
            | Stage::SavingTail
            | Stage::Truncating => None,
        }
    }

    pub(super) fn end_pause(&mut self, now: Instant) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
    }

    pub(super) fn pause(&mut self, now: Instant, pause_ms: u64) {
        self.retry_at = Some(now.plus_millis(pause_ms));
        self.reset_readiness();
    }

    pub(super) fn back_off(&mut self, now: Instant, pause_ms_max: u64) {
        let pause_ms = self.early_pause_ms.min(pause_ms_max);
        self.early_pause_ms = pause_ms.saturating_mul(2);
        self.pause(now, pause_ms);
    }

    /// Returns whether the whole log was fetched in this epoch, with no removal on the leader since it was empty.
    pub(super) fn check_removals(&mut self, log: &Log, leader: Removals) -> bool {
        if log.start() == log.end() && !log.has_open_transaction() {
            self.initial_removals = Some(leader);
        }
        self.initial_removals == Some(leader)
    }

    /// Returns whether `sent` is still this replica's fetch position.
    pub(super) fn is_current(&self, log: &Log, sent: &FetchPosition) -> bool {
        self.stage == Stage::Fetching
            && log.is_open()
            && sent.leader_epoch == self.epoch
            && sent.offset == log.end()
            && sent.last_fetched_epoch == self.last_fetched_epoch(log)
    }

    /// Returns the truncation for a diverging epoch; `None` if the response is invalid.
    pub(super) fn on_diverging(
        log: &Log,
        leader: EpochEnd,
        planted: PlantedSet,
    ) -> Option<Truncation> {
        if leader.epoch.0 < 0 || leader.end_offset < 0 {
            return None;
        }
        let to = divergence::truncation_point(log, leader, planted);
        Some(Truncation::at_boundary(to))
    }
}
