//! Sizes the chunks of a pass: small for the sake of other requests, and larger while producers outrun the cleaner.
//!
//! The clock does not advance within an event loop turn, so the work of one turn is limited in bytes. A batch is never split.

use crate::{capacity::Capacity, planted::PlantedSet};

pub(super) const CHUNK_BYTES_MIN: u32 = 64 << 10;
/// Bounds how long chunks stay large after a burst.
const OWED_BYTES_MAX: u32 = 8 << 20;
/// A dirty byte is read twice, and by default a clean one with it.
const READS_PER_BYTE: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The size of the active segment at the last chunk.
    active_size: Option<u32>,
    /// Reads that recent appends have made necessary.
    owed: u32,
}

impl Pace {
    /// Logs are cleaned in turn, so one that has gathered more dirty segments needs a larger multiple of its append rate.
    pub(super) fn next_chunk_bytes(
        &mut self,
        active_size: u32,
        dirty_segments: usize,
        planted: PlantedSet,
    ) -> u32 {
        let before = self.active_size.replace(active_size).unwrap_or(active_size);
        let appended = active_size.checked_sub(before).unwrap_or(active_size);
        let factor = READS_PER_BYTE.saturating_mul(dirty_segments.try_into().unwrap_or(u32::MAX));
        let owed = self
            .owed
            .saturating_add(appended.saturating_mul(factor))
            .min(OWED_BYTES_MAX);
        let chunk = owed
            .max(CHUNK_BYTES_MIN)
            .min(Capacity::CleanerChunkBytes.size_u32(planted));
        self.owed = owed.saturating_sub(chunk);
        chunk
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_only_while_the_log_does() {
        let mut pace = Pace::default();
        let chunks = [5_000_000, 5_000_100, 5_100_100, 300_000, 300_000, 300_000]
            .map(|size| pace.next_chunk_bytes(size, 2, PlantedSet::NONE));
        let largest = Capacity::CleanerChunkBytes.size_u32(PlantedSet::NONE);
        let rest = 1_800_000 - largest;
        assert_eq!(
            chunks,
            [
                CHUNK_BYTES_MIN,
                CHUNK_BYTES_MIN,
                600_000,
                largest,
                rest,
                CHUNK_BYTES_MIN
            ]
        );
    }
}
