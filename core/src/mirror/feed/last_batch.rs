//! What a feed keeps of its log's last batch, to compare it with the source's. Thousands of whole batches would not fit in memory.

use crate::{
    batch::{Batch, BatchHeader, HEADER_SIZE},
    log::FetchSlice,
    mirror::batches,
    storage::Part,
};

#[derive(Debug)]
pub(super) struct LastBatch {
    head: [u8; HEADER_SIZE],
    /// `None` unless it was wanted, and the records can be read.
    digest: Option<u32>,
}

impl LastBatch {
    /// Takes the result of reading one batch. Returns `None` if there is none.
    pub(super) fn of(slice: &FetchSlice, wants_digest: bool) -> Option<Self> {
        let mut parts = slice.parts.iter().map(|part| match part {
            Part::Bytes(bytes) => &bytes[..],
            Part::File(_) | Part::Cached(_) => unreachable!("the read asked for bytes"),
        });
        let whole = wants_digest.then(|| Vec::from_iter(parts.clone()).concat());
        Some(Self {
            head: *parts.next()?.first_chunk()?,
            digest: whole.and_then(|bytes| batches::digest(&Batch::split(&bytes.into())?)),
        })
    }

    pub(super) fn header(&self) -> Option<BatchHeader<'_>> {
        BatchHeader::read(&self.head).ok()
    }

    pub(super) fn has_records_of(&self, other: &Batch) -> bool {
        self.digest.is_some() && self.digest == batches::digest(other)
    }
}
