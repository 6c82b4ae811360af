//! The I/O threads of `num.network.threads`, which start when the first connection needs one.
//!
//! They are a runtime of their own. Its tasks are [connections](super::thread_task) and the copies of [`Files`](crate::files::Files).

use std::{env, io, num::NonZero, thread};

use bytes::Bytes;
use seedlog_core::broker::CheckedFrame;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

use super::{Buffers, thread_task::Report};
use crate::files::CopyThreads;

/// More threads wait for the event loop, unless they decrypt or decompress.
const DEFAULT_THREADS_MAX: usize = 8;

/// The uncached ranges that the threads' connections read at once.
pub(super) const COLD_READS_MAX: usize = 8;

/// How many threads serve connections, and which connections are worth a hand-off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadSettings {
    /// `num.network.threads`, if it is set. It includes the event loop.
    pub(crate) threads: Option<usize>,
    /// `seedlog.network.handoff.min.bytes`.
    pub(crate) handoff_bytes_min: usize,
}

impl ThreadSettings {
    pub(super) const EVENT_LOOP_ONLY: Self = Self {
        threads: Some(1),
        handoff_bytes_min: 0,
    };

    /// Returns the number of threads beside the event loop, within the process's CPU affinity and its cgroup's quota.
    pub(crate) fn io_threads(self) -> usize {
        self.io_threads_on(cores())
    }

    fn io_threads_on(self, cores: usize) -> usize {
        match self.threads {
            Some(threads) => threads.min(cores).saturating_sub(1),
            None if cores == 1 => 0,
            // The event loop only plans a backlog's fetches, so it needs no core of its own.
            None => cores.min(DEFAULT_THREADS_MAX),
        }
    }

    /// On two cores the kernel needs the second for the same bytes, so by default only the broker's own work on them is worth a
    /// hand-off.
    const fn policy_on(self, cores: usize) -> Policy {
        match self.threads {
            Some(1) => Policy::Never,
            _ if cores == 1 => Policy::Never,
            None if cores == 2 => Policy::ForComputation,
            _ => Policy::ForLargeTransfers,
        }
    }
}

/// `SEEDLOG_TEST_CORES` replaces the count, so that tests can run the threads of a large machine on a small one.
fn cores() -> usize {
    let pretended = env::var("SEEDLOG_TEST_CORES").ok();
    let cores = pretended.and_then(|text| text.parse().ok());
    (cores.or_else(|| thread::available_parallelism().ok())).map_or(1, NonZero::get)
}

/// When a connection moves to an I/O thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    Never,
    /// Decompression, and the verification of large responses.
    ForComputation,
    ForLargeTransfers,
}

pub(super) struct IoThreads {
    count: usize,
    policy: Policy,
    handoff_bytes_min: usize,
    runtime: Option<Runtime>,
    /// The number of connections that the threads have.
    connections: usize,
    pub(super) buffers: Buffers,
    pub(super) reports: UnboundedSender<Report>,
}

impl IoThreads {
    pub(super) fn new(
        settings: ThreadSettings,
        buffers: Buffers,
    ) -> (Self, UnboundedReceiver<Report>) {
        let (cores, (reports, receiver)) = (cores(), unbounded_channel());
        let threads = Self {
            count: settings.io_threads_on(cores),
            policy: settings.policy_on(cores),
            handoff_bytes_min: settings.handoff_bytes_min,
            runtime: None,
            connections: 0,
            buffers,
            reports,
        };
        (threads, receiver)
    }

    pub(super) const fn is_enabled(&self) -> bool {
        !matches!(self.policy, Policy::Never)
    }

    /// Returns whether a read of this size moves its connection to a thread.
    pub(super) const fn is_large(&self, bytes: usize) -> bool {
        bytes >= self.handoff_bytes_min && matches!(self.policy, Policy::ForLargeTransfers)
    }

    /// Returns whether this many unsent bytes do.
    pub(super) const fn is_large_response(&self, bytes: usize) -> bool {
        match self.policy {
            Policy::Never => false,
            // A consumer at the end of a log would only gain latency.
            Policy::ForComputation => bytes / 8 >= self.handoff_bytes_min,
            Policy::ForLargeTransfers => bytes >= self.handoff_bytes_min,
        }
    }

    /// Returns whether a request moves its connection to a thread although its size alone does not.
    pub(super) fn is_costly(&self, frame: &Bytes) -> bool {
        let bytes_min = self.handoff_bytes_min / 2;
        self.policy == Policy::ForComputation
            && frame.len() >= bytes_min
            && CheckedFrame::decode(frame, bytes_min).is_some()
    }

    /// Returns whether the event loop decompresses too. On two cores, one would otherwise be idle beside a lone producer.
    pub(super) const fn shares_decompression(&self) -> bool {
        self.count == 1 || matches!(self.policy, Policy::ForComputation)
    }

    /// Returns the size of the frames that keep a connection on its thread. It is lower, so that a connection does not move back
    /// and forth.
    pub(super) const fn frame_bytes_min(&self) -> usize {
        self.handoff_bytes_min / 4
    }

    pub(super) const fn has_connections(&self) -> bool {
        self.connections > 0
    }

    pub(super) const fn on_taken(&mut self) {
        self.connections += 1;
    }

    pub(super) const fn on_left(&mut self) {
        self.connections -= 1;
    }

    /// An idle node's file copies need no hand-off, and on a thread that only decompresses they would wait behind that work.
    pub(super) const fn takes_copies(&self) -> bool {
        self.has_connections() && matches!(self.policy, Policy::ForLargeTransfers)
    }

    pub(super) fn for_copies(&self) -> Option<CopyThreads> {
        let runtime = self.runtime.as_ref().filter(|_| self.takes_copies())?;
        Some(CopyThreads {
            runtime: runtime.handle().clone(),
            bytes_min: self.handoff_bytes_min,
        })
    }

    /// Starts the threads if they do not run. After a failure, the event loop serves every connection.
    pub(super) fn start(&mut self) -> Option<Handle> {
        if self.runtime.is_none() {
            match build_runtime(self.count) {
                Ok(runtime) => self.runtime = Some(runtime),
                Err(error) => {
                    tracing::warn!(%error, "cannot start the I/O threads of num.network.threads; the event loop serves all connections until a restart");
                    self.policy = Policy::Never;
                }
            }
        }
        Some(self.runtime.as_ref()?.handle().clone())
    }

    /// Closes the threads' connections, and waits for the writes in progress: the log directory is unlocked next.
    pub(super) fn stop(&mut self) {
        self.runtime = None;
    }
}

fn build_runtime(threads: usize) -> io::Result<Runtime> {
    // tokio panics if the system refuses its first thread. The spare one covers a trial thread that has not quite exited.
    try_threads(threads + 1)?;
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name("seedlog-io");
    builder
        .max_blocking_threads(COLD_READS_MAX)
        .enable_io()
        .build()
}

/// Checks that the process may have this many more threads at once.
fn try_threads(count: usize) -> io::Result<()> {
    if count == 0 {
        return Ok(());
    }
    let trial = thread::Builder::new().spawn(move || try_threads(count - 1))?;
    trial.join().expect("a trial does not panic")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn io_threads(threads: Option<usize>, cores: usize) -> usize {
        let settings = ThreadSettings {
            threads,
            ..ThreadSettings::EVENT_LOOP_ONLY
        };
        settings.io_threads_on(cores)
    }

    #[test]
    fn default_follows_the_cores() {
        let counts = [1, 2, 3, 4, 8, 14, 64].map(|cores| io_threads(None, cores));
        assert_eq!(counts, [0, 2, 3, 4, 8, 8, 8]);
    }

    #[test]
    fn two_cores_hand_off_only_computation_unless_the_threads_are_set() {
        let cases = [
            (None, 1),
            (Some(3), 1),
            (Some(1), 8),
            (None, 2),
            (Some(2), 2),
            (None, 3),
        ];
        let policies = cases.map(|(threads, cores)| {
            ThreadSettings {
                threads,
                ..ThreadSettings::EVENT_LOOP_ONLY
            }
            .policy_on(cores)
        });
        assert_eq!(policies[..3], [Policy::Never; 3]);
        assert_eq!(policies[3], Policy::ForComputation);
        assert_eq!(policies[4..], [Policy::ForLargeTransfers; 2]);
    }

    #[test]
    fn setting_includes_the_event_loop_and_allows_one_thread_per_core() {
        let cases = [(1, 64), (3, 1), (3, 2), (3, 64), (32, 64)];
        let counts = cases.map(|(threads, cores)| io_threads(Some(threads), cores));
        assert_eq!(counts, [0, 0, 1, 2, 31]);
    }
}
