//! A rate limit for log lines about connections.

use seedlog_core::time::Instant;

/// Lets one log line a second through, and counts the others.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    next: Instant,
    held_back: u64,
}

impl LogLimiter {
    /// Returns the number of lines suppressed before this one, or `None` to suppress it too.
    pub(crate) fn admit(&mut self, now: Instant) -> Option<u64> {
        if now < self.next {
            self.held_back += 1;
            return None;
        }
        self.next = now.plus_millis(1000);
        Some(std::mem::take(&mut self.held_back))
    }
}

/// Rate-limits log lines that any peer can trigger, which could fill the disk.
#[derive(Default)]
pub(super) struct PeerLogs {
    pub(super) rejections: LogLimiter,
    pub(super) tls_failures: LogLimiter,
}
