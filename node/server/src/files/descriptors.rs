//! Budgets file descriptors and handles their exhaustion.

use std::{
    fs::File,
    io,
    ops::Deref,
    sync::{
        Arc, Once, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use rustix::{
    io::Errno,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

/// Counts against the budget until its last reference is dropped. A response to a slow reader can outlive the table's reference.
#[derive(Debug)]
pub(crate) struct OpenFile {
    file: File,
    count: Arc<AtomicUsize>,
    protected: Once,
    direct: OnceLock<Option<File>>,
}

impl OpenFile {
    pub(super) fn new(file: File, count: &Arc<AtomicUsize>) -> Arc<Self> {
        count.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self {
            file,
            count: Arc::clone(count),
            protected: Once::new(),
            direct: OnceLock::new(),
        })
    }

    /// Returns a second descriptor, for direct I/O. It stays open outside the budget, so only the journal has one.
    pub(super) fn direct(&self) -> Option<&File> {
        (self
            .direct
            .get_or_init(|| crate::sys::open_direct(&self.file)))
        .as_ref()
    }

    /// Keeps the content readable after a deletion, until this descriptor is closed.
    pub(super) fn protect(&self) {
        // Where locks do not work, no deleted file is shrunk.
        self.protected
            .call_once(|| drop(self.file.try_lock_shared()));
    }
}

impl Deref for OpenFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Raises the soft limit to the hard limit. Returns each node's budget of open files, which is also its budget of sockets.
pub(crate) fn descriptors_share(nodes: usize) -> usize {
    static LOGGED: Once = Once::new();
    let limit = descriptors_max();
    let share = share_of(limit, nodes);
    if share < SHARE_LOW {
        LOGGED.call_once(|| {
            tracing::warn!(
                limit,
                "low file descriptor limit: at most {share} connections are served at once; raise ulimit -n"
            );
        });
    }
    share
}

/// Splits the unreserved descriptors evenly, so that files and sockets cannot starve each other.
fn share_of(limit: usize, nodes: usize) -> usize {
    let own = limit / nodes.max(1);
    let reserve = RESERVE.min(own / 2);
    ((own - reserve) / 2).max(1)
}

fn descriptors_max() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raise = |current: &Option<u64>| {
        let current = *current;
        setrlimit(Resource::Nofile, Rlimit { current, ..limit }).is_ok()
    };
    // macOS reports no hard limit, but may reject a soft limit above OPEN_MAX.
    let open_max = limit.current.map(|current| current.max(10_240));
    let current = [limit.maximum, open_max]
        .into_iter()
        .find(raise)
        .unwrap_or(limit.current);
    current.map_or(usize::MAX, |current| {
        usize::try_from(current).unwrap_or(usize::MAX)
    })
}

/// Returns whether the process or the system is out of descriptors.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error().map(Errno::from_raw_os_error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

pub(super) fn wait_for_descriptors() {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::warn!("too many open files: disk operations are delayed; raise ulimit -n");
    });
    thread::sleep(PAUSE);
}

/// Retries `act` until a descriptor is available.
pub(super) fn retry_on_shortage<T>(mut act: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match act() {
            Err(error) if is_shortage(&error) => wait_for_descriptors(),
            result => return result,
        }
    }
}

/// For standard streams, the event loop, locks, listeners, inter-node connections, and directories that disk threads open briefly.
const RESERVE: usize = 64;

/// A smaller budget is logged.
const SHARE_LOW: usize = 1000;

const PAUSE: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_sockets_get_half_each_of_what_the_reserve_leaves() {
        assert_eq!(share_of(1024, 1), 480);
        assert_eq!(share_of(3 * 1024, 3), 480);
        assert_eq!(share_of(100, 1), 25, "a low limit is not all reserve");
        assert_eq!(share_of(1, 1), 1);
    }

    #[test]
    fn a_descriptor_shortage_only_delays() {
        for errno in [Errno::MFILE, Errno::NFILE] {
            let mut left = 2;
            let done = retry_on_shortage(|| {
                if left == 0 {
                    return Ok("done");
                }
                left -= 1;
                Err(errno.into())
            });
            assert_eq!(done.unwrap(), "done");
        }
        let rejected = retry_on_shortage(|| -> io::Result<()> { Err(Errno::IO.into()) });
        assert!(rejected.is_err());
    }
}
