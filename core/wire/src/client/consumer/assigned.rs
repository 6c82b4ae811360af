//! The consumer's fetch state for one assigned partition.

use super::StartAt;
use crate::{ids::Offset, time::Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// The offset must be looked up.
    Unknown(StartAt),
    /// The next offset to read.
    At(Offset),
    /// Stopped by a fatal error.
    Stopped,
}

#[derive(Debug)]
pub(super) struct Assigned {
    pub(super) position: Position,
    /// Identifies stale responses to requests sent before the last position change.
    pub(super) generation: u64,
    /// A request for this partition is in flight.
    pub(super) in_flight: bool,
    /// Fetched records await delivery.
    pub(super) buffered: bool,
    pub(super) paused: bool,
    pub(super) not_before: Instant,
    pub(super) failures: u32,
    /// Orders fetches for fairness: the partition that returned records most recently goes last.
    pub(super) served: u64,
    /// The end offset last reported to the application.
    pub(super) reported_end: Option<Offset>,
}

impl Assigned {
    pub(super) const fn new(position: Position, generation: u64) -> Self {
        Self {
            position,
            generation,
            in_flight: false,
            buffered: false,
            paused: false,
            not_before: Instant::ORIGIN,
            failures: 0,
            served: 0,
            reported_end: None,
        }
    }

    /// Returns whether a request for this partition may be sent now.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        !self.in_flight && !self.buffered && !self.paused && self.not_before <= now
    }
}
