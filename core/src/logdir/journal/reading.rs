//! Finds the journal's live records while only one piece of the file is in memory.
//!
//! Each function that needs bytes outside that piece returns [`Unread`], and continues when it is called again after the read.

use std::ops::Range;

use bytes::Bytes;

use super::format::{self, BLOCK, Header, RECORD_HEADER_BYTES, RING_START, RecordHeader};
use crate::storage::EMPTY;

/// The bytes of the file that are needed next.
#[derive(Debug)]
pub(super) struct Unread(Range<usize>);

/// The piece of the file that is in memory.
#[derive(Debug)]
pub(super) struct Window {
    file_bytes: usize,
    piece_bytes: usize,
    at: usize,
    bytes: Bytes,
    /// The length of the read in flight.
    requested: Option<usize>,
}

impl Window {
    pub(super) fn new(file_bytes: usize, piece_bytes: usize) -> Self {
        assert!(piece_bytes > 0, "an empty piece would be read for ever");
        Self {
            file_bytes,
            piece_bytes,
            at: 0,
            bytes: EMPTY,
            requested: None,
        }
    }

    /// Frees the piece, and returns the range of the next. It is larger than usual if it must hold a large record.
    pub(super) fn start_read(&mut self, Unread(needed): Unread) -> Range<usize> {
        let end = (needed.start + self.piece_bytes).clamp(needed.end, self.file_bytes);
        (self.at, self.bytes) = (needed.start, EMPTY);
        self.requested = Some(end - self.at);
        self.at..end
    }

    pub(super) fn on_read(&mut self, bytes: Bytes) {
        let requested = self.requested.take().expect("a read was started");
        // A read is short only at the end of the file.
        if bytes.len() < requested {
            self.file_bytes = self.at + bytes.len();
        }
        self.bytes = bytes;
    }

    pub(super) const fn is_reading(&self) -> bool {
        self.requested.is_some()
    }

    /// Returns the part of `range` that lies in the file.
    pub(super) fn get(&self, range: Range<usize>) -> Result<Bytes, Unread> {
        let (start, end) = (range.start, range.end.min(self.file_bytes));
        if end <= start {
            Ok(EMPTY)
        } else if self.at <= start && end <= self.at + self.bytes.len() {
            Ok(self.bytes.slice(start - self.at..end - self.at))
        } else {
            Err(Unread(start..end))
        }
    }
}

/// The CRC-32C of a range of any size.
#[derive(Debug)]
pub(super) struct Checksum {
    left: Range<usize>,
    crc: u32,
}

impl Checksum {
    pub(super) const fn of(range: Range<usize>) -> Self {
        Self {
            left: range,
            crc: 0,
        }
    }

    pub(super) fn run(&mut self, window: &Window) -> Result<u32, Unread> {
        while self.left.start < self.left.end.min(window.file_bytes) {
            // The rest of the piece if it has the next byte, so that nothing is read twice.
            let start = self.left.start;
            window.get(start..start + 1)?;
            let bytes = window.get(start..self.left.end.min(window.at + window.bytes.len()))?;

            self.crc = crc32c::crc32c_append(self.crc, &bytes);
            self.left.start += bytes.len();
        }
        Ok(self.crc)
    }
}

/// Where a live record is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    at: usize,
    header: RecordHeader,
}

impl Record {
    /// Returns the record's entries; `None` if its bytes are no longer those that the search has verified.
    pub(super) fn entries(&self, window: &Window) -> Result<Option<Bytes>, Unread> {
        let bytes = window.get(self.at..self.end())?;
        let is_same =
            RecordHeader::decode(&bytes) == Some(self.header) && format::has_valid_crc(&bytes);
        Ok(is_same.then(|| bytes.slice(RECORD_HEADER_BYTES..)))
    }

    const fn end(&self) -> usize {
        self.at + self.header.size
    }
}

/// The live part of a journal.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// In the order of their writing.
    pub(super) records: Vec<Record>,
    /// Something that was fsynced is unreadable.
    pub(super) is_corrupt: bool,
}

/// One pass over the file, which finds the live records.
#[derive(Debug, Default)]
pub(super) struct Search {
    header: Option<Header>,
    /// The block that is examined.
    at: usize,
    /// What looks like a live record there. Its size may be corrupt, so it is verified in pieces.
    candidate: Option<(Record, Checksum)>,
    records: Vec<Record>,
}

impl Search {
    pub(super) fn run(&mut self, window: &Window) -> Result<Contents, Unread> {
        if self.header.is_none() {
            self.header = window
                .get(0..RING_START)?
                .chunks(BLOCK)
                .find_map(Header::decode);
            self.at = RING_START;
        }
        let Some(header) = self.header else {
            // The first header is durable before the file grows beyond it.
            return Ok(Contents {
                records: Vec::new(),
                is_corrupt: window.file_bytes > RING_START,
            });
        };

        while self.at < window.file_bytes {
            let record = self.live_record(window, header)?;
            self.at += record.map_or(BLOCK, |it| it.header.size.next_multiple_of(BLOCK));
            self.records.extend(record);
        }

        // A record is written only after the one before it is fsynced. A gap in the sequence is therefore corruption, and only the
        // last record can be a torn write.
        let mut records = std::mem::take(&mut self.records);
        records.sort_by_key(|record| record.header.sequence);
        let mut numbered = (0..).zip(&records);
        let is_corrupt = numbered.any(|(index, it)| it.header.sequence - header.first != index);
        Ok(Contents {
            records,
            is_corrupt,
        })
    }

    fn live_record(&mut self, window: &Window, file: Header) -> Result<Option<Record>, Unread> {
        if self.candidate.is_none() {
            let at = self.at;
            let header = RecordHeader::decode(&window.get(at..at + RECORD_HEADER_BYTES)?);
            let fits = |it: &RecordHeader| it.size <= window.file_bytes - at;
            self.candidate = header
                .filter(|it| it.is_live(file) && fits(it))
                .map(|header| {
                    let record = Record { at, header };
                    (record, Checksum::of(at + size_of::<u32>()..record.end()))
                });
        }
        let Some((record, checksum)) = &mut self.candidate else {
            return Ok(None);
        };

        let is_valid = checksum.run(window)? == record.header.crc;
        Ok(self.candidate.take().filter(|_| is_valid).map(|it| it.0))
    }
}
