//! The lost offsets that an operator lets consumers skip. Nothing is deleted, and a record that is readable is still served.

use std::ops::Range;

use super::topic_keys;
use crate::{config::OverrideMap, ids::Offset};

pub(crate) const SKIP: &str = topic_keys::SEEDLOG_REMOTE_SKIP_OFFSETS.name();

/// Parses a list of `PARTITION:FIRST-LAST`.
pub(crate) fn parse(configs: &OverrideMap) -> Option<Vec<(i32, Range<Offset>)>> {
    let entries = configs
        .get(SKIP)
        .map_or("", |it| it)
        .split(',')
        .map(str::trim);
    let entry = |text: &str| {
        let (partition, offsets) = text.split_once(':')?;
        let (first, last) = offsets.split_once('-')?;
        let range = first.parse().ok()?..last.parse::<Offset>().ok()?.checked_add(1)?;
        Some((partition.parse().ok()?, range)).filter(|it| it.0 >= 0 && !it.1.is_empty())
    };
    entries.filter(|it| !it.is_empty()).map(entry).collect()
}

pub(crate) fn of_partition(configs: &OverrideMap, partition: i32) -> Vec<Range<Offset>> {
    let all = parse(configs).unwrap_or_default().into_iter();
    merged(all.filter(|it| it.0 == partition).map(|it| it.1).collect())
}

/// Sorts ranges, and joins those that touch.
pub(crate) fn merged(mut ranges: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    ranges.retain(|it| !it.is_empty());
    ranges.sort_by_key(|it| it.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    ranges
}
