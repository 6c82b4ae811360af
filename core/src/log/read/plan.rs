//! Chooses the batches of a file range by their headers.

use super::{Walk, range::Located};
use crate::{
    batch::BatchHeader,
    ids::Offset,
    log::{
        RangeOptions, ReadRequest,
        offset_index::OffsetEntry,
        scan::{BatchMetadata, HEADER_BYTES, HEADER_LEN, is_crc_valid},
        tail::Span,
    },
};

/// From this size on, it is cheaper to read each header than the records between them.
const SPARSE_BYTES: u32 = 8 << 10;

/// A moving average of the batches whose headers were read. It sizes the reads of further headers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TypicalBatch {
    bytes: u32,
    /// In sixteenths, since most batches have few.
    offsets: u32,
}

impl TypicalBatch {
    pub(super) fn add(&mut self, batch: &BatchMetadata) {
        let average = |old: u32, new: u32| match old {
            0 => new,
            _ => old - old / 4 + new / 4,
        };
        // A filler may span any number of offsets.
        let offsets = u16::try_from(batch.next() - batch.base).unwrap_or(u16::MAX);
        self.bytes = average(self.bytes, batch.size);
        self.offsets = average(self.offsets, 16 * u32::from(offsets));
    }

    /// Estimates the size of the batches with this many offsets, at most `bytes_max`; 0 if they are large or unknown.
    fn dense_bytes(self, offsets: i64, bytes_max: u32) -> u32 {
        if !(1..SPARSE_BYTES).contains(&self.bytes) {
            return 0;
        }
        let batches = offsets.max(0).saturating_mul(16) / i64::from(self.offsets);
        let batches = u32::try_from(batches).unwrap_or(u32::MAX);
        batches.min(bytes_max / self.bytes) * self.bytes
    }
}

/// A file range in the making.
#[derive(Debug)]
pub(super) struct Plan {
    request: ReadRequest,
    options: RangeOptions,
    segment: Offset,
    /// The batches so far. It starts and ends with one that is sent.
    span: Option<Span>,
    /// The size of the hidden batches within `span`.
    empty_bytes: u32,
    /// The hidden batches after `span`: the last, and the size of all.
    trailing: Option<(Span, u32)>,
    /// Some batch does not start where the one before it ends.
    has_gaps: bool,
    /// The walk has left out the batches up to an index entry, or may not do so.
    has_jumped: bool,
    headers: Vec<[u8; HEADER_BYTES]>,
    /// How much was read from the start of `span` on.
    read_bytes: usize,
    is_corrupt: bool,
}

impl Plan {
    /// In a log with gaps every header is walked: only its neighbours show that a base offset is corrupt.
    pub(super) const fn new(
        request: ReadRequest,
        options: RangeOptions,
        segment: Offset,
        may_have_gaps: bool,
    ) -> Self {
        Self {
            request,
            options,
            segment,
            span: None,
            empty_bytes: 0,
            trailing: None,
            has_gaps: false,
            has_jumped: may_have_gaps || options.hides_empty_batches || options.listing.is_some(),
            headers: Vec::new(),
            read_bytes: 0,
            is_corrupt: false,
        }
    }

    /// Starts the range at a position that needs no confirmation, so that the walk can jump at once.
    pub(super) const fn start_at(&mut self, position: u32) {
        if !self.has_jumped {
            self.span = Some(Span {
                base: self.request.offset,
                next: self.request.offset,
                segment: self.segment,
                position,
                size: 0,
            });
        }
    }

    /// Returns the position past which no batch fits, once the start is known and if the walk may jump now.
    pub(super) fn take_jump(&mut self) -> Option<u32> {
        let span = self.span.filter(|_| !self.has_jumped)?;
        self.has_jumped = true;
        Some(span.position.saturating_add(self.request.max_bytes))
    }

    /// Orders index entries by position, with those at or past the offset limit above every position.
    pub(super) fn end_key(&self, entry: &OffsetEntry) -> i64 {
        let is_past_limit = entry.offset(self.segment) >= self.request.limit;
        i64::from(is_past_limit) << 32 | i64::from(entry.position)
    }

    /// Takes the batches before `position`, at which the offset `next` starts, without their headers.
    pub(super) const fn extend_to(&mut self, position: u32, next: Offset) {
        if let Some(span) = &mut self.span
            && self.trailing.is_none()
            && position > span.position + span.size
        {
            (span.size, span.next) = (position - span.position, next);
        }
    }

    /// Considers the batch at `position`, of which `bytes` has at least the header.
    pub(super) fn add(&mut self, facts: &BatchMetadata, position: u32, bytes: &[u8]) -> Walk {
        if facts.last < self.request.offset {
            return Walk::On;
        }
        self.extend_to(position, facts.base);

        let size = self.size();
        let is_hidden = self.options.hides_empty_batches && facts.size == HEADER_LEN;
        let fits = size.saturating_add(facts.size) <= self.request.max_bytes
            || (size == 0 && self.request.min_one_batch);
        let is_wanted = size == 0 || self.options.listing.is_none_or(|it| facts.base < it.until);
        if facts.next() > self.request.limit || !fits || !is_wanted {
            return Walk::Stop;
        }

        // The driver verifies only what it sends, and a corrupt header must not make a reader pass over records.
        if is_hidden || self.may_be_skipped(bytes) {
            if bytes.len() < facts.size as usize {
                return Walk::ReadWhole;
            }
            self.is_corrupt = !is_crc_valid(bytes);
            if self.is_corrupt {
                return Walk::Stop;
            }
        }

        let batch = Span {
            base: facts.base,
            next: facts.next(),
            segment: self.segment,
            position,
            size: facts.size,
        };
        let previous = self.trailing.map(|it| it.0).or(self.span);
        self.has_gaps |= previous.is_some_and(|it| it.next < batch.base);
        if is_hidden {
            self.trailing = Some((batch, self.trailing.map_or(0, |it| it.1) + HEADER_LEN));
        } else {
            self.push(batch);
        }
        if self.options.listing.is_some() {
            self.headers.extend(bytes.first_chunk());
        }
        Walk::On
    }

    fn push(&mut self, batch: Span) {
        let hidden_bytes = self.trailing.take().map_or(0, |it| it.1);
        match &mut self.span {
            Some(span) => {
                span.size = batch.position + batch.size - span.position;
                span.next = batch.next;
                self.empty_bytes += hidden_bytes;
            }
            None => self.span = Some(batch),
        }
    }

    fn may_be_skipped(&self, bytes: &[u8]) -> bool {
        self.options.listing.is_some_and(|listing| {
            let header = BatchHeader::read(bytes).expect("the walk has parsed it");
            let attributes = header.attributes();
            header.count() == 0
                || attributes.is_control()
                || (listing.verifies_transactional && attributes.is_transactional())
        })
    }

    /// Returns how many bytes would be sent.
    fn size(&self) -> u32 {
        self.span.map_or(0, |span| span.size - self.empty_bytes)
    }

    pub(super) const fn is_corrupt(&self) -> bool {
        self.is_corrupt
    }

    /// Returns whether the walk has reached a batch at or past the wanted offset.
    pub(super) fn has_batches(&self) -> bool {
        self.size() > 0 || self.trailing.is_some()
    }

    /// Records a read at `position` that was walked. Returns its size from the range's start on: the rest was the search for that.
    pub(super) fn on_read(&mut self, position: u32, bytes: usize) -> usize {
        let start = self.span.map_or(u32::MAX, |span| span.position);
        let within = bytes.saturating_sub(start.saturating_sub(position) as usize);
        self.read_bytes += within;
        within
    }

    /// Returns the size of a read that probably has the remaining headers. `next` is the offset at its start, if that is known.
    pub(super) fn read_len(&self, typical: TypicalBatch, next: Option<Offset>) -> u32 {
        let Some(next) = next else {
            return HEADER_LEN;
        };
        let until = self.options.listing.map_or(Offset::MAX, |it| it.until);
        let bytes = if next < self.request.offset || !self.has_jumped {
            typical.dense_bytes(self.request.offset - next, u32::MAX)
        } else {
            let room = self.request.max_bytes.saturating_sub(self.size());
            typical.dense_bytes(self.request.limit.min(until) - next, room)
        };
        bytes.saturating_add(HEADER_LEN)
    }

    /// Returns the batches, the offset up to which the walk has passed the log, and the listed headers.
    pub(super) fn finish(self) -> Option<(Located, Offset, Vec<[u8; HEADER_BYTES]>)> {
        let last_hidden = self.trailing.map(|it| it.0);
        let span = self.span.filter(|span| span.size > 0).or(last_hidden)?;
        // Sending from the file would read the batches a third time.
        let was_read = self.read_bytes > span.size as usize / 16;
        let located = Located {
            span,
            empty_bytes: self.empty_bytes,
            has_gaps: self.has_gaps,
            is_zero_copy: span.next <= self.options.settled && !was_read,
        };
        Some((located, last_hidden.unwrap_or(span).next, self.headers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::Epoch,
        log::{Listing, ReadForm, ReadId},
    };

    /// Plans a read of the offsets 20 to 39.
    fn plan(max_bytes: u32, options: RangeOptions) -> Plan {
        let request = ReadRequest {
            offset: 20,
            max_bytes,
            min_one_batch: true,
            limit: 40,
            form: ReadForm::Range(options),
            id: ReadId(1),
        };
        Plan::new(request, options, 0, false)
    }

    #[test]
    fn header_read_spans_the_small_batches_that_the_walk_will_pass() {
        for (batch_bytes, until, max_bytes, next, batches) in [
            // The walk to the first batch, after which it jumps.
            (100, None, 5_000, 10, 5),
            (100, None, 5_000, 20, 0),
            (100, None, 5_000, 22, 0),
            // A listing passes every batch within its limits.
            (100, Some(99), 5_000, 10, 5),
            (100, Some(99), 5_000, 20, 10),
            (100, Some(26), 5_000, 20, 3),
            (100, Some(26), 5_000, 30, 0),
            (100, Some(99), 250, 20, 2),
            (SPARSE_BYTES, Some(99), 500_000, 20, 0),
        ] {
            let mut typical = TypicalBatch::default();
            typical.add(&BatchMetadata {
                base: 4,
                last: 5,
                size: batch_bytes,
                epoch: Epoch(0),
                max_timestamp: 0,
                log_append_time: false,
            });
            let options = RangeOptions {
                listing: until.map(|until| Listing {
                    until,
                    verifies_transactional: false,
                }),
                ..RangeOptions::default()
            };
            let len = plan(max_bytes, options).read_len(typical, Some(next));
            assert_eq!(len, batches * batch_bytes + HEADER_LEN, "{until:?} {next}");
        }
    }

    #[test]
    fn range_is_sent_from_the_file_if_it_is_settled_and_mostly_unread() {
        for (settled, read_bytes, expected) in [(40, 100, true), (39, 100, false), (40, 101, false)]
        {
            let options = RangeOptions {
                settled,
                ..RangeOptions::default()
            };
            let mut plan = plan(5_000, options);
            plan.start_at(0);
            plan.extend_to(1_600, 40);
            plan.on_read(0, read_bytes);
            let (located, ..) = plan.finish().unwrap();
            assert_eq!(located.is_zero_copy, expected, "{settled} {read_bytes}");
        }
    }
}
