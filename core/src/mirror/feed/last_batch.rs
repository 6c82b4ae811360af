//! What a feed keeps of its log's last batch, to compare it with the source's. Thousands of whole batches would not fit in memory.

use crate::{
    batch::{Batch, BatchHeader, HEADER_SIZE},
    log::FetchSlice,
    mirror::batches,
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
        let bytes = slice.contiguous();
        let batch = wants_digest.then(|| Batch::split(bytes)).flatten();
        Some(Self {
            head: *bytes.first_chunk()?,
            digest: batch.and_then(|batch| batches::digest(&batch)),
        })
    }

    pub(super) fn header(&self) -> Option<BatchHeader<'_>> {
        BatchHeader::read(&self.head).ok()
    }

    pub(super) fn has_records_of(&self, other: &Batch) -> bool {
        self.digest.is_some() && self.digest == batches::digest(other)
    }
}
