//! Validates fetches and offset lookups: leader epochs (KIP-320), divergence (KIP-595) and read limits.

use super::{
    EpochEnd, Partition, PartitionState, Tiers,
    divergence::{self, Agreement},
};
use crate::{
    ids::{Epoch, NodeId, Offset},
    planted::{Planted, PlantedSet},
    protocol::ErrorCode,
};

/// The sender of a Fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// A client, which reads up to the high watermark.
    Consumer {
        /// Whether its Fetch version predates follower fetching (version 11, KIP-392).
        leader_only: bool,
    },
    /// A replica, which also reads uncommitted records.
    Follower(NodeId),
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchClaim {
    /// The sender of the request.
    pub(crate) reader: Reader,
    /// The reader's current leader epoch, if sent.
    pub(crate) current_leader_epoch: Option<Epoch>,
    /// The first offset to read.
    pub(crate) fetch_offset: Offset,
    /// The epoch of the record before the fetch offset, if sent.
    pub(crate) last_fetched_epoch: Option<Epoch>,
}

/// How to respond to a valid fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchGrant {
    /// Records below this offset may be read.
    Read {
        /// The exclusive upper bound.
        limit: Offset,
    },
    /// The reader's log is not a prefix of this one, so it must truncate first.
    Diverging(EpochEnd),
}

/// Why a fetch or offset lookup is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchRejection {
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("this broker does not serve the partition to this reader")]
    NotLeader,
    /// FENCED_LEADER_EPOCH.
    #[error("the leader epoch of the request is older than this broker's")]
    FencedLeaderEpoch,
    /// UNKNOWN_LEADER_EPOCH.
    #[error("the leader epoch of the request is newer than this broker's")]
    UnknownLeaderEpoch,
    /// OFFSET_OUT_OF_RANGE.
    #[error("the offset is not in the log")]
    OutOfRange,
    /// OFFSET_NOT_AVAILABLE.
    #[error("the offset is not known here yet")]
    NotAvailable,
    /// The log is being opened or truncated; the request may wait or be tried again.
    #[error("the log is not open yet")]
    NotOpen,
    /// KAFKA_STORAGE_ERROR.
    #[error("the log is offline")]
    Offline,
}

impl From<FetchRejection> for ErrorCode {
    fn from(rejection: FetchRejection) -> Self {
        match rejection {
            FetchRejection::NotLeader | FetchRejection::NotOpen => Self::NotLeaderOrFollower,
            FetchRejection::FencedLeaderEpoch => Self::FencedLeaderEpoch,
            FetchRejection::UnknownLeaderEpoch => Self::UnknownLeaderEpoch,
            FetchRejection::OutOfRange => Self::OffsetOutOfRange,
            FetchRejection::NotAvailable => Self::OffsetNotAvailable,
            FetchRejection::Offline => Self::KafkaStorageError,
        }
    }
}

impl Partition {
    /// Validates a fetch. If a follower may read, the caller must also call `note_fetch`.
    ///
    /// # Errors
    /// This replica cannot serve the reader, epoch or offset.
    pub(crate) fn check_fetch(
        &self,
        claim: &FetchClaim,
        planted: PlantedSet,
    ) -> Result<FetchGrant, FetchRejection> {
        let leader_only = match claim.reader {
            // An only replica has no leader to follow: until it is elected, its high watermark is an old checkpoint.
            Reader::Consumer { leader_only } => leader_only || self.has_one_replica(),
            Reader::Follower(_) => true,
        };
        let known = claim.current_leader_epoch;
        let checks_divergence = claim.last_fetched_epoch.is_some() && leader_only;
        let is_unfenced = checks_divergence && planted.has(Planted::UNFENCED_DIVERGENCE_CHECK);
        self.check_epoch(known.filter(|_| !is_unfenced), leader_only)?;
        if let Reader::Follower(node) = claim.reader
            && (node == self.assignment().local || !self.is_replica(node))
        {
            // With an equal epoch the follower may be one that a reassignment adds: it has seen newer metadata than we have.
            return Err(match claim.current_leader_epoch {
                Some(_) => FetchRejection::UnknownLeaderEpoch,
                None => FetchRejection::NotLeader,
            });
        }
        check_start(self, claim)?;
        if let Some(claimed) = claim.last_fetched_epoch {
            let end = epoch_end_for(self, claim.reader, claimed);
            match divergence::compare(self.log(), end, claimed, claim.fetch_offset, planted) {
                Agreement::Unknown => return Err(FetchRejection::OutOfRange),

                Agreement::Diverges(end) => return Ok(FetchGrant::Diverging(end)),
                // B17: a leader of another epoch only confirms the offset. It serves no records and records no progress.
                Agreement::Agrees if is_unfenced && known != Some(self.assignment().epoch) => {
                    return Ok(FetchGrant::Diverging(EpochEnd {
                        epoch: claimed,
                        end_offset: claim.fetch_offset,
                    }));
                }
                Agreement::Agrees => {}
            }
        }

        let leads = self.leadership().is_some();
        if !leads
            && claim.fetch_offset > self.high_watermark()
            && planted.has(Planted::FOLLOWER_OUT_OF_RANGE)
        {
            return Err(FetchRejection::OutOfRange);
        }
        if claim.fetch_offset > self.log().end() {
            // A follower cannot know whether the leader has committed that offset already.
            return Err(if leads {
                FetchRejection::OutOfRange
            } else {
                FetchRejection::NotAvailable
            });
        }
        let limit = match claim.reader {
            Reader::Follower(_) => self.log().readable_end(),
            Reader::Consumer { .. } if planted.has(Planted::READ_ABOVE_WATERMARK) => {
                self.log().readable_end()
            }
            Reader::Consumer { .. } => self.cap_at_truncation(self.high_watermark()),
        };
        Ok(FetchGrant::Read { limit })
    }

    /// Compares a request's leader epoch with this replica's (KIP-320).
    ///
    /// # Errors
    /// One side has a stale epoch, or this replica cannot serve the request.
    pub(crate) fn check_epoch(
        &self,
        known: Option<Epoch>,
        leader_only: bool,
    ) -> Result<(), FetchRejection> {
        match self.state() {
            PartitionState::Offline(_) => return Err(FetchRejection::Offline),
            PartitionState::Deleted => return Err(FetchRejection::NotLeader),
            PartitionState::Closed | PartitionState::Opening | PartitionState::Open => {}
        }
        let current = self.assignment().epoch;
        match known {
            Some(known) if known < current => return Err(FetchRejection::FencedLeaderEpoch),
            Some(known) if known > current => return Err(FetchRejection::UnknownLeaderEpoch),
            Some(_) | None => {}
        }
        if leader_only && self.assignment().leader != Some(self.assignment().local) {
            return Err(FetchRejection::NotLeader);
        }
        // The log does not match the new epoch until its truncation has finished.
        if !self.log().is_open() || (leader_only && self.leadership().is_none()) {
            return Err(FetchRejection::NotOpen);
        }
        Ok(())
    }

    /// Serves OffsetForLeaderEpoch: the largest epoch at or below the requested one, and its end offset. Returns `None` for
    /// Kafka's undefined epoch and offset.
    ///
    /// # Errors
    /// This broker is not the leader in the sender's epoch, so its log may differ from the one that the sender will fetch.
    pub fn epoch_end(
        &self,
        known: Option<Epoch>,
        requested: Epoch,
        planted: PlantedSet,
    ) -> Result<Option<EpochEnd>, FetchRejection> {
        let known = known.filter(|_| !planted.has(Planted::UNFENCED_DIVERGENCE_CHECK));
        self.check_epoch(known, true)?;
        let end = Tiers::of(self).epoch_end(requested);
        Ok(end.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
    }

    /// Serves ListOffsets for the latest offset: the leader's high watermark for clients, otherwise the log end offset.
    ///
    /// # Errors
    /// A new leader rejects clients until its high watermark reaches the start of its epoch, since the latest offset could
    /// otherwise go backwards (KIP-207).
    pub(crate) fn latest_offset(
        &self,
        known: Option<Epoch>,
        for_client: bool,
        planted: PlantedSet,
    ) -> Result<Offset, FetchRejection> {
        if !for_client {
            return Ok(self.log().readable_end());
        }
        self.check_epoch(known, true)?;
        let lags = self
            .leadership()
            .is_some_and(|leadership| leadership.epoch_start() > self.high_watermark());
        if lags && !planted.has(Planted::STALE_WATERMARK_SERVED) {
            return Err(FetchRejection::NotAvailable);
        }
        Ok(self.high_watermark())
    }
}

/// Only the leader serves remote records, and only to consumers.
fn check_start(partition: &Partition, claim: &FetchClaim) -> Result<(), FetchRejection> {
    let (tiers, offset) = (Tiers::of(partition), claim.fetch_offset);
    match claim.reader {
        Reader::Follower(_) if offset < partition.log().start() => Err(FetchRejection::OutOfRange),
        Reader::Consumer { .. } if offset < tiers.start() => Err(FetchRejection::OutOfRange),
        _ if tiers.is_remote(offset) && partition.leadership().is_none() => {
            Err(FetchRejection::NotLeader)
        }
        _ => Ok(()),
    }
}

fn epoch_end_for(partition: &Partition, reader: Reader, epoch: Epoch) -> Option<(Epoch, Offset)> {
    match reader {
        Reader::Follower(_) => partition.log().epoch_end(epoch),
        Reader::Consumer { .. } => Tiers::of(partition).epoch_end(epoch),
    }
}
