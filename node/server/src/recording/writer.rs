//! Compresses and writes on a thread of its own. The event loop only appends to a buffer, and never waits for the disk.

use std::{
    fmt::Display,
    io,
    mem::swap,
    sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use seedlog_core::{
    ids::NodeId,
    recording::{Compressor, ENTRY_BYTES_MAX, Entry},
    time::Timestamp,
};

use super::{
    files::{BUILD_ID, Settings},
    panics,
};
use crate::logging::escaped;

/// `kill -9` can lose this much of a recording.
const FLUSH_INTERVAL: Duration = Duration::from_millis(400);
/// The writer takes this much at once without waiting for the interval.
const CHUNK_BYTES: usize = 512 << 10;
const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// How long a stop or a panic waits for a slow disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The entries on their way to the writer.
#[derive(Debug, Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    backlog: Vec<u8>,
    is_writing: bool,
    is_urgent: bool,
    /// It takes no more entries, since a recording with a gap is useless.
    is_closed: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the recording goes on.
    pub(super) fn append(&self, encode: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut state = self.lock();
        let before = state.backlog.len();
        if state.is_closed {
            return false;
        }
        encode(&mut state.backlog);
        let problem = if before >= BACKLOG_BYTES_MAX {
            format!(
                "the writer is more than {} MiB behind",
                BACKLOG_BYTES_MAX >> 20
            )
        } else if state.backlog.len() - before > ENTRY_BYTES_MAX {
            format!(
                "an input exceeds the limit of {} MiB",
                ENTRY_BYTES_MAX >> 20
            )
        } else {
            if before < CHUNK_BYTES && state.backlog.len() >= CHUNK_BYTES {
                self.changed.notify_all();
            }
            return true;
        };
        state.backlog.truncate(before);
        state.is_closed = true;
        drop(state);
        warn_stopped(problem);
        false
    }

    /// Waits until the entries so far are in the file.
    pub(super) fn flush(&self) {
        let mut state = self.lock();
        state.is_urgent = true;
        self.changed.notify_all();
        drop(
            self.changed
                .wait_timeout_while(state, FLUSH_TIMEOUT, |state| {
                    state.is_urgent || state.is_writing
                }),
        );
    }

    fn write_all(&self, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let result = self.write_until_closed(&mut write);
        *self.lock() = State {
            is_closed: true,
            ..State::default()
        };
        self.changed.notify_all();
        result.unwrap_or_else(warn_stopped);
    }

    fn write_until_closed(
        &self,
        write: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut compressor, mut entries, mut bytes) = (Compressor::new()?, Vec::new(), Vec::new());

        Entry::Build(BUILD_ID.clone()).encode(&mut entries);
        loop {
            for chunk in entries.chunks(CHUNK_BYTES) {
                bytes.clear();
                compressor.compress(chunk, &mut bytes)?;
                write(&bytes)?;
            }
            entries.clear();
            entries.shrink_to(4 * CHUNK_BYTES);
            let mut state = self.lock();
            state.is_writing = false;
            if state.is_closed && state.backlog.is_empty() {
                return Ok(());
            }
            self.changed.notify_all();
            let is_idle = |state: &mut State| !state.is_urgent && state.backlog.len() < CHUNK_BYTES;
            state = self
                .changed
                .wait_timeout_while(state, FLUSH_INTERVAL, is_idle)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
            swap(&mut state.backlog, &mut entries);
            (state.is_urgent, state.is_writing) = (false, true);
        }
    }
}

fn warn_stopped(reason: impl Display) {
    tracing::warn!(%reason, "the recording has stopped; the broker continues");
}

/// The event loop's end of a recording. Dropping it ends the recording.
#[derive(Debug)]
pub(super) struct Recorder(Arc<Queue>);

impl Recorder {
    pub(super) fn start(settings: &Settings, node: NodeId, now: Timestamp) -> Option<Self> {
        // On the writer, this could outlast `FLUSH_TIMEOUT`, and an early stop or panic would leave an empty recording.
        LazyLock::force(&BUILD_ID);
        let start = || -> io::Result<Self> {
            let (mut file, queue) = (settings.create(node, now)?, Arc::new(Queue::default()));
            tracing::warn!(file = %escaped(file.path().display()), "recording all inputs, including records and credentials");
            let (writer, span) = (Arc::clone(&queue), tracing::Span::current());
            let write = move || span.in_scope(|| writer.write_all(|bytes| file.append(bytes)));
            thread::Builder::new()
                .name("seedlog-record".to_owned())
                .spawn(write)?;
            panics::register(&queue);
            Ok(Self(queue))
        };
        start().inspect_err(|error| tracing::warn!(%error, "cannot record in seedlog.record.dir; the broker runs without")).ok()
    }

    /// Returns whether the recording goes on.
    pub(super) fn append(&self, encode: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.0.append(encode)
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        let was_closed = std::mem::replace(&mut self.0.lock().is_closed, true);
        // After a stop the broker still runs, and the disk may be the reason.
        if !was_closed {
            self.0.flush();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_stalled_or_failing_disk_stops_the_recording_without_blocking() {
        let megabyte = |buffer: &mut Vec<u8>| buffer.resize(buffer.len() + (1 << 20), 0);
        let (queue, (release, released)) = (Queue::default(), mpsc::channel::<()>());
        thread::scope(|scope| {
            scope.spawn(|| queue.write_all(move |_| released.recv().map_err(io::Error::other)));
            assert_eq!((0..100).take_while(|_| queue.append(megabyte)).count(), 64);
            drop(release);
        });
        assert!(queue.lock().backlog.is_empty() && !queue.append(megabyte));

        let queue = Queue::default();
        queue.write_all(|_| Err(io::ErrorKind::StorageFull.into()));
        assert!(!queue.append(megabyte));
    }
}
