//! Tracks the writes, truncations and fsyncs of an index file.

/// The I/O state of one index file, in entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// Entries whose write was submitted.
    pub(super) submitted: usize,
    /// Entries whose write completed.
    pub(super) written: usize,
    /// Entries known to be durable.
    pub(super) durable: usize,
    /// An upper bound on the entries in the file, including those of failed and retried writes.
    extent: usize,
    /// The file's generation after the last truncation, until that is durable. A power loss that undoes a truncation
    /// restores the entries of removed batches.
    truncation: Option<u32>,
    is_truncation_done: bool,
}

impl Progress {
    pub(super) const NONE: Self = Self::all(0);

    /// A file with this many durable entries.
    pub(super) const fn all(entries: usize) -> Self {
        Self {
            submitted: entries,
            written: entries,
            durable: entries,
            extent: entries,
            truncation: None,
            is_truncation_done: false,
        }
    }

    /// Records a submitted write of the entries below `upto`.
    pub(super) fn submit(&mut self, upto: usize) {
        self.submitted = upto;
        self.extent = self.extent.max(upto);
    }

    /// Resets the incomplete writes, so that their entries are submitted again.
    pub(super) const fn forget_submitted(&mut self) {
        self.submitted = self.written;
    }

    /// Shortens the index to `len` entries; returns whether the file must be truncated. In-flight writes count as
    /// unwritten, because the truncation follows them whether or not they succeed.
    pub(super) fn shorten(&mut self, len: usize) -> bool {
        if self.submitted <= len && self.extent <= len {
            return false;
        }
        self.written = self.written.min(len);
        self.durable = self.durable.min(len);
        self.truncate_to_written();
        true
    }

    /// Records that the file is about to be truncated to its completed writes.
    pub(super) const fn truncate_to_written(&mut self) {
        self.submitted = self.written;
        self.extent = self.written;
    }

    /// Records a submitted truncation, after which the file has this generation.
    pub(super) const fn on_truncation_submitted(&mut self, generation: u32) {
        self.truncation = Some(generation);
        self.is_truncation_done = false;
    }

    /// Records that this truncation and all earlier ones completed.
    pub(super) fn on_truncation_completed(&mut self, generation: u32) {
        self.is_truncation_done |= self.truncation == Some(generation);
    }

    /// Records that a truncation is durable, or that the file did not exist.
    pub(super) fn on_truncation_durable(&mut self, generation: Option<u32>) {
        if self.truncation == generation {
            self.truncation = None;
        }
    }

    /// Returns the truncation that an fsync submitted now would make durable.
    pub(super) const fn completed_truncation(&self) -> Option<u32> {
        if self.is_truncation_done {
            self.truncation
        } else {
            None
        }
    }

    pub(super) const fn is_unsynced(&self) -> bool {
        self.written > self.durable || self.completed_truncation().is_some()
    }

    /// Returns whether the file durably contains exactly this many entries.
    pub(super) const fn is_durable(&self, entries: usize) -> bool {
        self.durable == entries && self.truncation.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_truncation_makes_the_file_durable() {
        let mut progress = Progress::all(2);
        progress.on_truncation_submitted(1);
        progress.on_truncation_submitted(2);
        progress.on_truncation_completed(1);
        assert_eq!(progress.completed_truncation(), None);
        progress.on_truncation_completed(2);
        for (generation, is_durable) in [(None, false), (Some(1), false), (Some(2), true)] {
            progress.on_truncation_durable(generation);
            assert_eq!(progress.is_durable(2), is_durable, "{generation:?}");
        }
    }
}
