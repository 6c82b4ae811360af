//! Tells fast senders from slow ones, and those from senders that have stopped.

/// A sender is slow if this many sweeps bring less than a tenth of its frame, and has stopped if they bring less than
/// [`MOVING_BYTES`].
pub(super) const SLOW_SWEEPS: u8 = 3;

/// Less than one TCP segment. Without a minimum, single bytes could hold memory for years.
pub(super) const MOVING_BYTES: usize = 1 << 10;

/// How far a large frame had come when it last made enough progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Milestone {
    pub(super) received: usize,
    pub(super) sweeps_since: u8,
}

impl Milestone {
    /// Counts a sweep, and returns whether the last [`SLOW_SWEEPS`] have brought less than `enough`.
    pub(super) const fn is_missed(&mut self, received: usize, enough: usize) -> bool {
        if received >= self.received + enough {
            (self.received, self.sweeps_since) = (received, 0);
        }
        self.sweeps_since = self.sweeps_since.saturating_add(1);
        self.sweeps_since > SLOW_SWEEPS
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) fast: Milestone,
    pub(super) moving: Milestone,
}
