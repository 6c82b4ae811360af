//! Notices when clients wait so long for a capacity that an operator should raise it.

use std::time::Duration;

use crate::time::Instant;

/// A shorter wait is part of any burst.
const LONG: Duration = Duration::from_secs(10);
/// How long status shows a long wait after its end. Clients ask again and again, and the condition must not flap.
const SHOWN_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LongWaits {
    last: Option<Instant>,
}

impl LongWaits {
    /// Records that a client still gets nothing after this wait.
    pub(crate) fn on_rejected(&mut self, now: Instant, waited: Duration) {
        if waited >= LONG {
            self.last = Some(now);
        }
    }

    pub(crate) fn is_recent(self, now: Instant) -> bool {
        self.last.is_some_and(|at| now < at.plus_millis(SHOWN_MS))
    }
}
