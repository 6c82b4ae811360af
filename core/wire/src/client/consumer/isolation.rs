//! `read_committed`: a broker returns aborted batches too, with a list from which the consumer recognises them.

use std::{cmp::Reverse, collections::BTreeSet};

use crate::{batch::BatchView, protocol::messages::fetch_response::AbortedTransaction};

/// Which transactional records a consumer returns (`isolation.level`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum IsolationLevel {
    /// All records below the high watermark.
    #[default]
    ReadUncommitted,
    /// No records of aborted transactions. A partition ends at its last stable offset, where the oldest open transaction starts.
    ReadCommitted,
}

impl IsolationLevel {
    pub(super) const fn code(self) -> i8 {
        match self {
            Self::ReadUncommitted => 0,
            Self::ReadCommitted => 1,
        }
    }
}

/// The aborted transactions of one partition in one fetch response.
#[derive(Debug, Default)]
pub(super) struct AbortedFilter {
    /// Those not reached yet, the earliest last.
    ahead: Vec<AbortedTransaction>,
    /// The producers that are inside one.
    producers: BTreeSet<i64>,
}

impl AbortedFilter {
    pub(super) fn new(mut ahead: Vec<AbortedTransaction>) -> Self {
        ahead.sort_by_key(|aborted| Reverse(aborted.first_offset));
        Self {
            ahead,
            producers: BTreeSet::new(),
        }
    }

    /// Takes the next batch of the response, which ends before `next`. Returns whether it holds aborted records.
    pub(super) fn is_aborted(&mut self, batch: &BatchView<'_>, next: i64) -> bool {
        while let Some(reached) = self.ahead.pop_if(|aborted| aborted.first_offset < next) {
            self.producers.insert(reached.producer_id);
        }
        let header = batch.header();
        if header.attributes().is_control() {
            self.producers.remove(&header.producer_id());
        }
        header.attributes().is_transactional() && self.producers.contains(&header.producer_id())
    }
}
