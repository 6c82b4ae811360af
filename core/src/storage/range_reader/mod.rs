//! Verifies the batches of a file range as a driver sends them.
//!
//! The core plans a fetch from positions, so a batch is first read here, on the thread that has the socket. It must continue its
//! predecessor's offsets, have the expected leader epoch and pass its CRC check before any of its bytes is released: some clients
//! parse a response while it arrives.
//!
//! ```text
//!   sent | verified, not sent | partly checked batch | unread
//!        ^ at                 ^ verified                     ^ end
//! ```
//!
//! The reader holds positions and no records. The driver lends it a buffer and a read function for one step at a time.

#[cfg(test)]
mod tests;

use std::{collections::VecDeque, ops::Range};

use super::{ExpectedBatches, FileId, FileRange, Owner, StorageFault};
use crate::{
    batch::{BatchHeader, HEADER_SIZE},
    ids::Offset,
};

/// The CRC covers a batch from its attributes on.
const CRC_START: usize = 21;

/// Why a range cannot be sent. The driver closes the connection, and passes this to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeError {
    /// The file of the range.
    pub file: FileId,
    pub(crate) log: Owner,
    /// The offsets of the whole range: a failed read, or a wrong base offset, does not tell which batch is at fault.
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// The I/O error; `None` if the bytes are not the expected batches.
    pub fault: Option<StorageFault>,
}

/// The progress of sending one [`FileRange`].
#[derive(Debug)]
pub struct RangeReader {
    file: FileId,
    at: u64,
    verified: u64,
    end: u64,
    /// The bytes still to be sent.
    left: usize,
    expected: Option<ExpectedBatches>,
    /// The offset at `verified`.
    next: Offset,
    /// The batch at `verified`, if a read has ended inside it.
    partial: Option<PartialBatch>,
    /// The positions of the verified empty batches that are still to be left out.
    empty_batches: VecDeque<u64>,
}

#[derive(Clone, Copy, Debug)]
struct PartialBatch {
    size: usize,
    /// How many of its bytes `crc` has passed.
    checked: usize,
    crc: u32,
    stored_crc: u32,
    next: Offset,
}

impl RangeReader {
    /// Starts at the range's first byte.
    #[must_use]
    pub fn new(range: FileRange) -> Self {
        let end = range.at + u64::from(range.len);
        Self {
            file: range.file,
            at: range.at,
            verified: if range.batches.is_some() {
                range.at
            } else {
                end
            },
            end,
            left: range.sent_len(),
            next: range.batches.as_ref().map_or(0, |it| it.offsets.start),
            expected: range.batches,
            partial: None,
            empty_batches: VecDeque::new(),
        }
    }

    /// Returns how many bytes are still to be sent.
    #[must_use]
    pub const fn left(&self) -> usize {
        self.left
    }

    /// Returns the positions that have not been sent.
    #[must_use]
    pub const fn unsent(&self) -> Range<u64> {
        self.at..self.end
    }

    /// Returns whether the driver may send [`Self::verified`] straight from the file. It must otherwise [copy](Self::copy).
    #[must_use]
    pub fn is_zero_copy(&self) -> bool {
        self.expected.as_ref().is_none_or(|it| it.is_zero_copy)
    }

    /// Returns the positions that are verified and not sent.
    #[must_use]
    pub const fn verified(&self) -> Range<u64> {
        self.at..self.verified
    }

    /// Records that the first `count` bytes of [`Self::verified`] were sent from the file.
    pub fn advance(&mut self, count: usize) {
        self.at += count as u64;
        self.left -= count;
        assert!(
            self.at <= self.verified && self.is_zero_copy(),
            "only verified bytes are sent"
        );
    }

    /// Describes a failure of this range.
    #[must_use]
    pub fn error(&self, fault: Option<StorageFault>) -> RangeError {
        let expected = self.expected.as_ref();
        RangeError {
            file: self.file,
            log: expected.map_or(Owner::NOBODY, |it| it.log),
            start: expected.map_or(0, |it| it.offsets.start),
            end: expected.map_or(0, |it| it.offsets.end),
            fault,
        }
    }

    /// Checks the next unverified bytes, as many as `buffer` holds. `read` fills a slice from a position.
    ///
    /// # Errors
    /// That of `read`, or a batch is corrupt. After the former, the step can be repeated.
    pub fn verify<E: From<RangeError>>(
        &mut self,
        buffer: &mut [u8],
        read: impl FnOnce(u64, &mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let from = self.verified + self.partial.map_or(0, |it| it.checked as u64);
        let bytes = prefix(buffer, self.end - from);
        assert!(
            from + bytes.len() as u64 == self.end
                || self.partial.is_some()
                || bytes.len() >= HEADER_SIZE,
            "a step can make progress"
        );
        read(from, bytes)?;
        Ok(self.check(bytes).ok_or_else(|| self.error(None))?)
    }

    /// Fills the start of `buffer` with the next bytes to send, and returns their number. That is 0 while a batch that exceeds the
    /// buffer is being verified: it is then read a second time.
    ///
    /// # Errors
    /// As [`Self::verify`].
    pub fn copy<E: From<RangeError>>(
        &mut self,
        buffer: &mut [u8],
        read: impl FnOnce(u64, &mut [u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        if self.at < self.verified {
            read(self.at, prefix(buffer, self.verified - self.at))?;
        } else if let Some(batch) = self.partial {
            // No further than its end, so that the batches after it are read only once.
            self.verify(prefix(buffer, (batch.size - batch.checked) as u64), read)?;
            return Ok(0);
        } else {
            self.verify(buffer, read)?;
            // The next step has a batch that fits the buffer whole.
            self.partial.take_if(|batch| batch.size <= buffer.len());
        }

        let count = self.remove_empty_batches(prefix(buffer, self.verified - self.at));
        let left = self.left.checked_sub(count);
        self.left = left
            .filter(|left| *left == 0 || self.at < self.end)
            .ok_or_else(|| self.error(None))?;
        Ok(count)
    }

    /// Appends the whole range to `out`, for a driver that has no socket to wait for. Each step copies up to `step_bytes`.
    ///
    /// # Errors
    /// The range is corrupt, or `read` has failed.
    pub fn read_to_end(
        mut self,
        out: &mut Vec<u8>,
        step_bytes: usize,
        mut read: impl FnMut(u64, &mut [u8]) -> Result<(), StorageFault>,
    ) -> Result<(), RangeError> {
        while self.left > 0 {
            let (len, before) = (out.len(), self.error(None));
            out.resize(len + prefix_len(step_bytes, self.end - self.at), 0);
            let count = self.copy(&mut out[len..], |at, bytes| {
                read(at, bytes).map_err(|fault| RangeError {
                    fault: Some(fault),
                    ..before
                })
            })?;
            out.truncate(len + count);
        }
        Ok(())
    }

    /// Advances over `bytes`, which were read at the first unchecked position. Returns `None` at a corrupt batch.
    fn check(&mut self, mut bytes: &[u8]) -> Option<()> {
        while self.verified < self.end {
            let mut batch = match self.partial.take() {
                Some(batch) => batch,
                // The next step reads this header whole.
                None if bytes.len() < HEADER_SIZE => {
                    return (self.end - self.verified >= HEADER_SIZE as u64).then_some(());
                }
                None => {
                    let batch = self.check_header(bytes)?;
                    bytes = &bytes[CRC_START..];
                    batch
                }
            };

            let (own, later) = bytes.split_at(bytes.len().min(batch.size - batch.checked));
            batch.crc = crc32c::crc32c_append(batch.crc, own);
            batch.checked += own.len();
            if batch.checked < batch.size {
                self.partial = Some(batch);
                break;
            }
            if batch.crc != batch.stored_crc {
                return None;
            }

            let expected = self.expected.as_ref()?;
            if batch.size == HEADER_SIZE && expected.empty_bytes > 0 {
                self.empty_batches.push_back(self.verified);
            }
            self.next = batch.next;
            self.verified += batch.size as u64;
            if self.verified == self.end && batch.next != expected.offsets.end {
                return None;
            }
            bytes = later;
        }
        Some(())
    }

    /// Checks the fields that the CRC does not cover.
    fn check_header(&self, bytes: &[u8]) -> Option<PartialBatch> {
        let (header, expected) = (BatchHeader::read(bytes).ok()?, self.expected.as_ref()?);
        let (base, next) = (header.base_offset(), header.next_offset()?);

        let follows = base == self.next || (expected.allows_gaps && base > self.next);
        let is_inside =
            next <= expected.offsets.end && header.total_size() as u64 <= self.end - self.verified;
        let started = (expected.later_epochs).partition_point(|(_, start)| *start <= base);
        let epoch = expected.later_epochs[..started].last();
        let epoch = epoch.map(|(epoch, _)| *epoch).or(expected.epoch);
        let has_epoch = epoch.is_none_or(|epoch| epoch == header.partition_leader_epoch());

        (follows && base < next && is_inside && has_epoch).then(|| PartialBatch {
            size: header.total_size(),
            checked: CRC_START,
            crc: 0,
            stored_crc: header.crc(),
            next,
        })
    }

    /// Advances over `bytes`, which were read at the first unsent position, and moves what is to be sent to their start.
    fn remove_empty_batches(&mut self, bytes: &mut [u8]) -> usize {
        let start = self.at;
        let end = start + bytes.len() as u64;
        let index = |position: u64| usize::try_from(position - start).expect("it is in the buffer");

        let mut count = 0;
        while self.at < end {
            let empty = self.empty_batches.pop_front_if(|position| *position < end);
            let kept = index(self.at)..index(empty.unwrap_or(end));
            if kept.start != count {
                bytes.copy_within(kept.clone(), count);
            }
            count += kept.len();
            self.at = empty.map_or(end, |position| position + HEADER_SIZE as u64);
        }
        count
    }
}

fn prefix(buffer: &mut [u8], len_max: u64) -> &mut [u8] {
    let len = prefix_len(buffer.len(), len_max);
    &mut buffer[..len]
}

fn prefix_len(len: usize, len_max: u64) -> usize {
    usize::try_from(len_max).map_or(len, |len_max| len_max.min(len))
}
