//! Detects log divergence by leader epoch, and finds the follower's truncation offset (KIP-101, KIP-279).

use crate::{
    ids::{Epoch, Offset},
    log::Log,
    planted::{Planted, PlantedSet},
};

/// The leader's largest epoch at or below the requested one, and its end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The leader epoch.
    pub epoch: Epoch,
    /// One past its last offset.
    pub end_offset: Offset,
}

/// The result of checking a fetch offset and last fetched epoch against the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    /// No divergence was found.
    Agrees,
    /// The common prefix ends here or earlier.
    Diverges(EpochEnd),
    /// The log does not reach back to that epoch.
    Unknown,
}

pub(super) fn compare(
    log: &Log,
    epoch_end: Option<(Epoch, Offset)>,
    claimed: Epoch,
    fetch_offset: Offset,
    planted: PlantedSet,
) -> Agreement {
    let Some((epoch, end_offset)) = epoch_end else {
        return Agreement::Unknown;
    };
    if fetch_offset == log.end() && planted.has(Planted::EQUAL_LENGTH_LOGS_MATCH) {
        return Agreement::Agrees;
    }
    if epoch < claimed && !planted.has(Planted::DIVERGENCE_IGNORES_EPOCH)
        || end_offset < fetch_offset
    {
        return Agreement::Diverges(EpochEnd { epoch, end_offset });
    }
    Agreement::Agrees
}

/// Returns the follower's truncation offset for a diverging epoch.
///
/// The follower may never have had that epoch. Its records after its next lower epoch then came from other leaders, whatever the
/// end offset is. The exchange repeats until the logs agree.
pub(super) fn truncation_point(log: &Log, leader: EpochEnd, planted: PlantedSet) -> Offset {
    let end = log.end();
    let truncation_offset = match log.epoch_end(leader.epoch) {
        _ if planted.has(Planted::TRUNCATE_TO_UNKNOWN_EPOCH) => leader.end_offset,
        Some((epoch, own_end)) if epoch == leader.epoch => own_end.min(leader.end_offset),
        Some((_, own_end)) => own_end,
        None => leader.end_offset,
    };
    truncation_offset.min(end)
}
