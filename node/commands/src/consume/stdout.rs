//! Standard output for a member that commits what it has written.
//!
//! A pipe accepts bytes that its reader may never take, so a write to one waits for the reader. Only Linux shows a writer
//! what is unread; elsewhere the pipe always appears empty. What a reader takes and then discards cannot be seen at all.

use std::{
    fs::File,
    io::{self, Write as _},
    os::{fd::AsFd as _, unix::fs::FileTypeExt as _},
    thread,
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{ioctl_fionread, retry_on_intr},
};

/// Offsets advance once per write, so this bounds the output that is repeated after an interrupted one.
const WRITE_BYTES: usize = 32 << 10;

/// A pipe gets this many records one at a time, because `head` takes all that is there and discards the surplus.
const SINGLE_RECORDS: u64 = 1_000;

/// How long a write waits for the reader. A parent process may read only after this one has exited.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// No event reports that a pipe has become empty, so it is polled at growing intervals.
const PAUSE_MIN: Duration = Duration::from_micros(20);
const PAUSE_MAX: Duration = Duration::from_millis(10);

pub(super) struct Stdout {
    /// Unlike `io::Stdout`, it has no buffer, and does not hide that it is not open for writing.
    file: File,
    is_pipe: bool,
}

impl Stdout {
    pub(super) fn open() -> io::Result<Self> {
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let is_pipe = file.metadata()?.file_type().is_fifo();
        Ok(Self { file, is_pipe })
    }

    /// Returns whether pending bytes should be written without a further record. `records` counts all so far.
    pub(super) const fn is_write_due(&self, bytes: usize, records: u64) -> bool {
        bytes >= WRITE_BYTES || self.is_pipe && bytes > 0 && records <= SINGLE_RECORDS
    }

    /// Blocks until the bytes count as written. Fails if the reader closes the pipe before it has taken them.
    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<()> {
        // A reader that has fallen behind is not waited for again until it has caught up.
        let waits = self.is_pipe && ioctl_fionread(&self.file)? == 0;
        (&self.file).write_all(bytes)?;

        let (deadline, mut pause) = (Instant::now() + READ_TIMEOUT, PAUSE_MIN);
        while waits && Instant::now() < deadline {
            // In this order, since the reader may take the rest and close in between.
            let is_closed = self.is_closed()?;
            if ioctl_fionread(&self.file)? == 0 {
                break;
            }
            if is_closed {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            thread::sleep(pause);
            pause = PAUSE_MAX.min(2 * pause);
        }
        Ok(())
    }

    fn is_closed(&self) -> io::Result<bool> {
        let mut pipe = [PollFd::new(&self.file, PollFlags::empty())];
        retry_on_intr(|| poll(&mut pipe, Some(&Timespec::default())))?;
        Ok(pipe[0].revents().contains(PollFlags::ERR))
    }
}
