//! Checks at every write to the journal that it destroys no batch's only durable copy.
//!
//! A power loss would show that only if it came before the segment's next fsync, and dropped those very sectors.

use std::ops::Range;

use seedlog_core::ids::Uuid;

use super::{Disk, InodeId, ledger::Ledger};

/// The batches of one entry of a durable record.
#[derive(Clone, Debug)]
pub(crate) struct JournalCopy {
    /// The record's place in the journal.
    pub(super) record: Range<usize>,
    pub(super) salt: u64,
    pub(super) sequence: u64,
    pub(super) segment: InodeId,
    /// Their place in the segment.
    pub(super) bytes: Range<usize>,
    pub(crate) topic_id: Uuid,
    pub(crate) directory: String,
    /// The offset of the last record.
    pub(crate) last: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct JournalCopies {
    live: Vec<JournalCopy>,
    /// Those that were overwritten or retired before their segments had them durably.
    destroyed: Vec<JournalCopy>,
}

impl JournalCopies {
    pub(super) fn add(&mut self, copy: JournalCopy) {
        self.live.push(copy);
    }

    /// A fault has taken the journal, so the broker answers for none of its records.
    pub(super) fn forget_live(&mut self) {
        self.live.clear();
    }
}

impl Disk {
    /// Follows a write of these bytes of the journal.
    pub(super) fn check_journal_copies(&mut self, written: &Range<usize>) {
        let header = self.journal_header();
        let is_gone = |copy: &mut JournalCopy| {
            (copy.record.start < written.end && written.start < copy.record.end)
                || header.is_none_or(|(salt, first)| salt != copy.salt || copy.sequence < first)
        };

        for copy in Vec::from_iter(self.journal_copies.live.extract_if(.., is_gone)) {
            let id = copy.segment;
            if self.ledger.forget_entry(id, copy.bytes.start) {
                self.ledger
                    .changed(&self.tree, id, copy.bytes.start, self.step);
            }

            let is_segment = (self.directory_and_name(id)).is_some_and(|(directory, name)| {
                directory == copy.directory && Ledger::is_log(name)
            });
            let is_synced =
                (self.tree.file(id)).is_some_and(|it| it.synced_prefix() >= copy.bytes.end);
            // After an fsync that lied, the broker could not know.
            if is_segment && !is_synced && !self.unwritten.contains(&id) {
                self.journal_copies.destroyed.push(copy);
            }
        }
    }

    /// Returns the batches that were durable and no longer are, oldest first.
    pub(crate) fn destroyed_copies(&self) -> &[JournalCopy] {
        &self.journal_copies.destroyed
    }

    /// Returns whether durable batches are in no segment yet: those of one partition's directory, or any.
    pub(crate) fn has_batches_only_in_journal(&self, directory: Option<&str>) -> bool {
        let mut segments = self
            .ledger
            .unwritten()
            .filter_map(|id| self.directory_and_name(id));
        segments.any(|(own, _)| directory.is_none_or(|it| it == own))
    }
}
