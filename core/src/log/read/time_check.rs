//! Confirms the time index entries that a lookup relies on. The index has no checksum, and a wrong entry would make a consumer
//! skip records.

use super::{Cursor, Next, Reader, Source, Walk, WalkEnd, lookup::Lookup};
use crate::{ids::Offset, log::memory_index::MaxTimestamp};

/// The entry that a lookup is comparing with the batches around it.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeCheck {
    entry: MaxTimestamp,
    then: Then,
}

/// The step after a confirmation.
#[derive(Clone, Copy, Debug)]
enum Then {
    /// The entry was the segment's largest timestamp.
    ChooseSegment,
    /// Confirm another entry if there is one, then scan from this offset.
    Scan(Option<MaxTimestamp>, Offset),
}

pub(super) fn confirm_max(
    reader: &mut Reader,
    src: &mut Source<'_>,
    lookup: Lookup,
    max: MaxTimestamp,
) -> Next {
    confirm(reader, src, lookup, max, Then::ChooseSegment)
}

/// Scans from offset `from`, once the entries that led to it are confirmed.
pub(super) fn confirm_and_scan(
    reader: &mut Reader,
    src: &mut Source<'_>,
    lookup: Lookup,
    entries: [Option<MaxTimestamp>; 2],
    from: Offset,
) -> Next {
    // An index that this process built and still holds was never read from a file.
    let segment = src.segments.find(lookup.segment);
    let is_stored = segment.is_some_and(|it| it.memory().is_none() || it.found_max != Some(-1));
    // Neither was the entry of a batch that is not written yet. In a file, an offset that high is corrupt.
    let is_in_memory = segment.is_some_and(|it| it.memory().is_some());
    let written_end = src.durability.written_end();
    let is_unwritten = |entry: &MaxTimestamp| is_in_memory && entry.offset >= written_end;
    let mut entries = (entries.into_iter().flatten()).filter(|it| is_stored && !is_unwritten(it));
    match entries.next() {
        Some(entry) => confirm(reader, src, lookup, entry, Then::Scan(entries.next(), from)),
        None => reader.seek_offset(
            src,
            Lookup {
                check: None,
                ..lookup
            },
            from,
        ),
    }
}

fn confirm(
    reader: &mut Reader,
    src: &mut Source<'_>,
    lookup: Lookup,
    entry: MaxTimestamp,
    then: Then,
) -> Next {
    let check = Some(TimeCheck { entry, then });
    reader.seek_offset(src, Lookup { check, ..lookup }, entry.offset - 1)
}

pub(super) fn on_check_data(
    reader: &mut Reader,
    src: &mut Source<'_>,
    lookup: Lookup,
    mut cursor: Cursor,
    bytes: &[u8],
) -> Next {
    let TimeCheck { entry, then } = lookup.check.expect("the lookup has a check");
    let mut is_found = false;
    let end = src
        .walker()
        .walk(lookup.segment, &mut cursor, bytes, |facts, _, _| {
            is_found |= facts.last == entry.offset;
            // A later timestamp shows an index that has lost its last entries.
            let is_irrelevant =
                is_found && facts.base > entry.offset && matches!(then, Then::Scan(..));
            if is_irrelevant || entry.agrees_with(facts) {
                Walk::On
            } else {
                Walk::Stop
            }
        });
    match (end, then) {
        (WalkEnd::More(bytes_min), _) if !is_found && cursor.chain.next() <= Some(entry.offset) => {
            reader.lookup_data(src, lookup, cursor, bytes_min)
        }
        (end, _) if !is_found || matches!(end, WalkEnd::Stopped) => {
            on_wrong_entry(reader, src, lookup)
        }
        (_, Then::ChooseSegment) => {
            let segment = src.segments.find_mut(lookup.segment);
            segment.expect("it was walked").is_max_unconfirmed = false;
            reader.choose_segment(src, lookup)
        }
        (_, Then::Scan(other, from)) => confirm_and_scan(reader, src, lookup, [other, None], from),
    }
}

/// An index in memory cannot be rebuilt in service, so the lookup does without it.
pub(super) fn on_wrong_entry(reader: &mut Reader, src: &mut Source<'_>, lookup: Lookup) -> Next {
    let then = lookup.check.map(|check| check.then);
    match (src.segments.find(lookup.segment), then) {
        (Some(segment), _) if segment.memory().is_none() => {
            reader.lookup_after_rebuild(src, lookup)
        }
        (Some(_), Some(Then::Scan(..))) => {
            confirm_and_scan(reader, src, lookup, [None; 2], lookup.segment)
        }
        _ => reader.choose_segment(src, lookup),
    }
}
