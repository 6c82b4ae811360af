//! Notices that the disk is the limit, so that the journal stops doubling its work.
//!
//! Each commit acknowledges a part of the backlog, and what is left of a log is then small for a moment. By its size alone that rest
//! would go to the journal, and half of the load would be written twice.

use crate::{capacity::Capacity, planted::PlantedSet, time::Instant};

/// How long one large commit shows that the disk is saturated. On a slow disk, the next one takes a good part of this.
const SATURATED_MS: u64 = 1_000;

/// Meanwhile the journal takes appends of only this fraction of the usual size.
const SATURATED_DIVISOR: usize = 4;

/// What one commit makes durable, in the journal or in place.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommitSize {
    bytes: usize,
    logs: usize,
}

impl CommitSize {
    /// A log that a checkpoint fsyncs may have no unflushed bytes, and then says nothing about the load.
    pub(super) const fn add_log(&mut self, unflushed_bytes: usize) {
        self.bytes += unflushed_bytes;
        self.logs += (unflushed_bytes > 0) as usize;
    }
}

#[derive(Debug)]
pub(super) struct Saturation {
    /// `seedlog.journal.append.max.bytes`.
    append_bytes_max: usize,
    commit_bytes_min: usize,
    until: Instant,
}

impl Saturation {
    pub(super) const WITHOUT_JOURNAL: Self = Self {
        append_bytes_max: 0,
        commit_bytes_min: usize::MAX,
        until: Instant::ORIGIN,
    };

    pub(super) fn new(append_bytes_max: usize, planted: PlantedSet) -> Self {
        Self {
            append_bytes_max,
            commit_bytes_min: Capacity::JournalRecordBytes.size(planted) / 2,
            until: Instant::ORIGIN,
        }
    }

    pub(super) fn on_commit(&mut self, size: CommitSize, now: Instant) {
        // With less for each log, their fsyncs would cost more than the second write.
        let has_large_parts = size.bytes >= size.logs.saturating_mul(self.append_bytes_max / 2);
        if size.bytes >= self.commit_bytes_min && has_large_parts {
            self.until = now.plus_millis(SATURATED_MS);
        }
    }

    /// Returns the most unflushed bytes of one log that the journal takes.
    pub(super) fn append_bytes_max(&self, now: Instant) -> usize {
        match now < self.until {
            true => self.append_bytes_max.div_ceil(SATURATED_DIVISOR),
            false => self.append_bytes_max,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_commit_of_large_parts_saturates_the_disk() {
        const MIB: usize = 1 << 20;
        for (parts, is_saturated) in [
            (&[2 * MIB][..], true),
            (&[2 * MIB - 1], false),
            (&[MIB, MIB, 0], true),
            (&[MIB, MIB, 1], false),
        ] {
            let mut saturation = Saturation::new(2 * MIB, PlantedSet::NONE);
            let mut size = CommitSize::default();
            parts.iter().for_each(|bytes| size.add_log(*bytes));
            saturation.on_commit(size, Instant::ORIGIN);
            let limit = saturation.append_bytes_max(Instant::ORIGIN);
            assert_eq!(limit < 2 * MIB, is_saturated, "{parts:?}");
        }
    }
}
