//! Reads what a connection will send next while it waits for a range that is not cached.
//!
//! The system's own read-ahead is less than one fetch and stays within one file, so the disk would rest while the connection sends.

use tokio::{
    sync::Semaphore,
    task::{JoinHandle, spawn_blocking},
};

use super::{Outbound, Piece};
use crate::{files::Cold, shard::io_threads::COLD_READS_MAX};

/// For one connection. More could be evicted again before it is sent.
const BYTES_MAX: usize = 6 << 20;

/// Each holds a descriptor until it is read.
const RANGES_MAX: usize = 16;

/// Beyond its response, a reader is expected to want this many times the bytes that it has missed.
const GUESS_FACTOR: usize = 6;

/// The other threads stay free for the reads that clients wait for.
static RUNNING: Semaphore = Semaphore::const_new(COLD_READS_MAX / 2);

/// The one read ahead of a connection.
#[derive(Debug, Default)]
pub(in crate::shard) struct ReadAhead {
    job: Option<JoinHandle<()>>,
}

impl ReadAhead {
    /// Does nothing while the last read runs, or while other connections have all the threads.
    pub(in crate::shard) fn on_miss(&mut self, outbound: &Outbound, missed: &Cold) {
        if self.job.as_ref().is_some_and(|job| !job.is_finished()) {
            return;
        }
        let Ok(permit) = RUNNING.try_acquire() else {
            return;
        };

        let ranges = wanted_after(outbound, missed);
        self.job = Some(spawn_blocking(move || {
            // A reader that needs these bytes meets their errors itself.
            ranges.iter().for_each(|range| drop(range.warm()));
            drop(permit);
        }));
    }
}

/// Returns the rest of the responses, and then the bytes that the next fetch is likely to ask for.
pub(super) fn wanted_after(outbound: &Outbound, missed: &Cold) -> Vec<Cold> {
    let ranges = outbound.pieces.iter().filter_map(|piece| match piece {
        Piece::Range(range) => Some(range),
        Piece::Bytes(_) | Piece::Cached(_) => None,
    });

    let (mut wanted, mut left) = (Vec::new(), BYTES_MAX);
    for range in ranges.take(RANGES_MAX) {
        let Some(unread) = range.unread(left) else {
            break;
        };
        left -= unread.len;
        wanted.push(unread);
    }

    // Of several partitions, the one that has missed is the first that the next fetch needs.
    let guessed = left.min(GUESS_FACTOR * missed.len);
    wanted.extend(wanted.first().map(|rest| rest.following(guessed)));
    wanted.retain(|range| range.len > 0);
    wanted
}
