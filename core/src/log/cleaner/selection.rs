//! Decides whether a log is due for a pass, and which segments the pass covers.

use std::ops::Range;

use super::checkpoint::Progress;
use crate::{
    capacity::Capacity,
    config::LogConfig,
    ids::Offset,
    log::{Log, memory_index::relative, segment::Segment},
};

/// Returns the checkpoint, unless the log no longer has the records that it describes.
fn progress(log: &Log) -> Option<Progress> {
    log.cleaner().checkpoint.progress().filter(|progress| {
        (log.start() + 1..=log.end()).contains(&progress.first_dirty)
            && log.epochs().epoch_for(progress.first_dirty - 1) == Some(progress.epoch)
    })
}

pub(super) fn first_dirty(log: &Log) -> Offset {
    progress(log).map_or_else(|| log.start(), |progress| progress.first_dirty)
}

/// Returns whether a segment may hold a record older than `max.compaction.lag.ms`.
pub(super) fn is_overdue(segment: &Segment, config: &LogConfig, now_ms: i64) -> bool {
    let created = segment.created.as_millis();
    let oldest = match segment.first_timestamp {
        Some(first) if first >= 0 => first.min(created),
        Some(_) => created,
        // Not read since the log was opened. An early pass is harmless.
        None => 0,
    };
    segment.size > 0 && now_ms.saturating_sub(oldest) > config.max_compaction_lag_ms
}

/// Returns the dirty offsets if a pass is due. The range may be empty when only tombstones have expired.
pub(super) fn dirty_range(
    log: &Log,
    config: &LogConfig,
    stable: Offset,
    now_ms: i64,
) -> Option<Range<Offset>> {
    let start = first_dirty(log);
    // A record may only supersede another once neither truncation nor power loss can remove it.
    let limit = stable.min(log.durability().synced_end());
    // A replay of the journal would overwrite a compacted segment.
    let limit = limit.min(log.tail().first_held().unwrap_or(limit));
    let (mut end, mut dirty_bytes, mut bytes, mut exceeds_max_lag) =
        (log.start(), 0_u128, 0_u128, false);
    for (at, pair) in log.segments().windows(2).enumerate() {
        let (segment, next) = (&pair[0], pair[1].base);
        let is_within_min_lag = || {
            let newest = |max: i64| if max >= 0 { max } else { log.last_write_ms(at) };
            let lag = config.min_compaction_lag_ms;
            let verified = segment.max.filter(|_| segment.unverified_max().is_none());
            let largest = verified.map(|max| max.timestamp.max(segment.found_max.unwrap_or(-1)));
            lag > 0 && largest.is_none_or(|max| now_ms.saturating_sub(newest(max)) < lag)
        };
        if next > limit
            || segment.memory().is_some()
            || log.producer_state().needs_records_below(next)
            || (next > start && is_within_min_lag())
        {
            break;
        }
        end = next;
        bytes += u128::from(segment.size);
        if next > start {
            dirty_bytes += u128::from(segment.size);
            exceeds_max_lag |= is_overdue(segment, config, now_ms);
        }
    }
    let is_dirty = dirty_bytes * 1_000_000 > bytes * u128::from(config.min_cleanable_dirty_ppm);
    let horizon = progress(log).and_then(|progress| progress.horizon);
    let has_expired =
        log.cleaner().is_fully_replicated && horizon.is_some_and(|horizon| horizon <= now_ms);
    (end >= start && (is_dirty || exceeds_max_lag || has_expired)).then_some(start..end)
}

/// Returns the indexes of the segments from `first` on that start below `end` and fit into one segment.
pub(super) fn group(log: &Log, first: usize, end: Offset) -> Range<usize> {
    let base = log.segments()[first].base;
    let mut bytes: u64 = 0;
    let fitting = log.segments()[first..]
        .windows(2)
        .take(Capacity::CleanerGroupSegments.size(log.planted()) + 1)
        .take_while(|pair| {
            bytes += u64::from(pair[0].size);
            let fits = bytes <= u64::from(log.config().segment_bytes)
                && relative(base, pair[1].base - 1).is_some();
            pair[0].base < end && (fits || pair[0].base == base)
        });
    first..first + Capacity::CleanerGroupSegments.fit(log.planted(), fitting.count())
}
