//! Fits the reads of a Fetch to the memory for responses and for downloads.

use super::Fetching;
use crate::{
    frontend::response_queue::SMALL_BYTES,
    ids::Offset,
    log::{FetchSlice, ReadRequest},
    replication::{MISSING_BLOCKS_MAX, RemoteRead, SlotId},
    storage::Part,
};

/// The current limits from the memory budget.
#[derive(Clone, Copy, Debug)]
pub(in crate::frontend::fetch) struct Room {
    /// A response that holds more than this in memory takes no further records.
    pub(in crate::frontend::fetch) response_bytes: usize,
    pub(in crate::frontend::fetch) for_disk_read: bool,
    pub(in crate::frontend::fetch) turn: Turn,
}

/// How much a read may add to the memory of the response. File ranges take none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::frontend::fetch) enum Turn {
    #[default]
    Any,
    Small,
    /// The next batch is known not to be small.
    Nothing,
}

/// How a round has used its room.
#[derive(Debug, Default)]
pub(in crate::frontend::fetch) struct Usage {
    /// That of the read at the cursor.
    turn: Turn,
    /// Whether the records of that read will be in memory.
    is_copied: bool,
    missing_blocks: usize,
    /// Some records were kept out of the response for lack of a turn.
    pub(in crate::frontend::fetch) is_shrunk: bool,
    /// The batches that need a turn.
    pub(in crate::frontend::fetch) large_batches: Vec<(SlotId, Offset)>,
}

impl Fetching {
    /// Returns the partition at the cursor, and the offset of its next read.
    pub(in crate::frontend::fetch) fn next_read(&self) -> Option<(SlotId, Offset)> {
        let entry = &self.entries[self.cursor];
        Some((entry.slot.ok()?, entry.position))
    }

    /// Shrinks the read at the cursor to its turn.
    pub(super) fn fit_read(&mut self, request: &mut ReadRequest, turn: Turn, is_remote: bool) {
        let usage = &mut self.usage;
        (usage.turn, usage.is_copied) = (turn, is_remote || request.settled == 0);
        match turn {
            Turn::Small if usage.is_copied && request.offset < request.limit => {
                usage.is_shrunk = true;
                if request.max_bytes as usize > SMALL_BYTES {
                    // The first batch shows whether the partition needs a turn, also behind other partitions' records.
                    (request.max_bytes, request.min_one_batch) = (SMALL_BYTES as u32, true);
                }
            }
            // The empty read keeps a cached block for the turn.
            Turn::Nothing => {
                (request.max_bytes, request.min_one_batch) = (0, false);
                self.needs_turn();
            }
            Turn::Any | Turn::Small => {}
        }
    }

    /// A read that can return nothing starts no download.
    pub(super) fn remote_read(&self, request: &ReadRequest) -> RemoteRead {
        let has_room = request.max_bytes > 0 || request.min_one_batch;
        let usable_bytes = match self.usage.turn {
            Turn::Any => usize::MAX,
            Turn::Small | Turn::Nothing => SMALL_BYTES,
        };
        RemoteRead::new(
            has_room && self.usage.missing_blocks < MISSING_BLOCKS_MAX,
            usable_bytes,
        )
    }

    /// Follows the read of a remote partition that has returned nothing.
    pub(super) const fn on_missing_block(&mut self) {
        if !matches!(self.usage.turn, Turn::Nothing) {
            self.usage.missing_blocks += 1;
        }
    }

    /// Drops the result of the read at the cursor if it needs a turn. The first batch is read whole, so only now is its size known.
    pub(super) fn fit_slice(&mut self, slice: FetchSlice) -> FetchSlice {
        if self.usage.turn == Turn::Any
            || slice.parts.iter().map(Part::memory).sum::<usize>() <= SMALL_BYTES
        {
            return slice;
        }
        self.needs_turn();
        FetchSlice::empty(self.entries[self.cursor].position)
    }

    fn needs_turn(&mut self) {
        let batch = self.next_read();
        self.usage.large_batches.extend(batch);
    }

    /// Returns how much of the memory for responses the round needs while a disk read of `buffer_bytes` runs.
    pub(in crate::frontend::fetch) fn reservation(&self, buffer_bytes: usize) -> usize {
        let is_large = self.usage.is_copied && self.usage.turn == Turn::Any;
        let held = if self.memory > SMALL_BYTES {
            self.memory
        } else {
            0
        };
        held + if is_large { buffer_bytes } else { 0 }
    }
}
