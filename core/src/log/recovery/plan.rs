//! Sorts a directory listing into segments and the stale files of interrupted operations.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    ids::Offset,
    storage::{DirEntry, EntryKind},
};

use crate::log::{
    cleaner::CHECKPOINT_FILE,
    epochs::EPOCH_FILE,
    partition_metadata,
    segment::{FileKind, file_name, parse_name},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FoundSegment {
    pub(super) base: Offset,
    pub(super) log: u64,
    pub(super) offset_index: Option<u64>,
    pub(super) time_index: Option<u64>,
}

/// The contents of a partition directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Segments in order of their base offset.
    pub(super) segments: Vec<FoundSegment>,
    /// Files to remove before the directory is fsynced.
    pub(super) remove_first: Vec<String>,
    /// Files of completed deletions, to remove once the directory is fsynced.
    pub(super) remove_last: Vec<String>,
    /// The base offsets of the segments of which both indexes are left, but no `.log` file.
    pub(super) orphans: Vec<Offset>,
    /// Length of `partition.metadata`.
    pub(super) metadata: Option<u64>,
    /// Length of `leader-epoch-checkpoint`.
    pub(super) epochs: Option<u64>,
    /// Length of `cleaner-checkpoint`.
    pub(super) cleaner: Option<u64>,
}

#[derive(Default)]
struct Files {
    log: Option<u64>,
    offset_index: Option<u64>,
    time_index: Option<u64>,
}

/// Reads a listing that has no `.log.swap` file.
///
/// A power loss may undo some renames of a deletion and keep others. Without compaction, segments are only deleted from
/// the front, so a `.deleted` file marks all earlier segments as deleted too. A swap leaves such files anywhere, so a compacted log
/// only loses segments below `log_start`, which is durable before any deletion.
pub(super) fn plan(entries: &[DirEntry], log_start: Offset, mut is_compacted: bool) -> Plan {
    let mut plan = Plan::default();
    let mut found: BTreeMap<Offset, Files> = BTreeMap::new();
    let mut deleted: BTreeSet<Offset> = BTreeSet::new();
    for entry in entries {
        let EntryKind::File { len } = entry.kind else {
            continue;
        };
        match entry.name.as_str() {
            partition_metadata::FILE_NAME => plan.metadata = Some(len),
            EPOCH_FILE => plan.epochs = Some(len),
            CHECKPOINT_FILE => (plan.cleaner, is_compacted) = (Some(len), true),
            _ => {}
        }
        let Some((base, suffix)) = parse_name(&entry.name) else {
            continue;
        };
        if suffix.ends_with(".deleted") {
            if suffix.starts_with(FileKind::Log.suffix()) {
                deleted.insert(base);
            }
            plan.remove_last.push(entry.name.clone());
        } else if suffix.ends_with(".cleaned") || suffix.ends_with(".swap") {
            plan.remove_first.push(entry.name.clone());
        } else if let Some(kind) = kind_of(suffix) {
            *found.entry(base).or_default().get_mut(kind) = Some(len);
        }
    }
    let live = || {
        found
            .iter()
            .filter(|(_, files)| files.log.is_some())
            .map(|(base, _)| *base)
    };
    // Only a swap leaves a segment next to a deleted one of the same name.
    is_compacted |= live().any(|base| deleted.contains(&base));
    let holds_start = live().rfind(|base| *base <= log_start);
    for (base, files) in found {
        let is_gone = Some(&base) <= deleted.last() && (!is_compacted || Some(base) < holds_start);
        if files.log.is_none() && files.offset_index.and(files.time_index).is_some() && !is_gone {
            plan.orphans.push(base);
        }
        match files.log {
            Some(log) if !is_gone => plan.segments.push(FoundSegment {
                base,
                log,
                offset_index: files.offset_index,
                time_index: files.time_index,
            }),
            Some(_) | None => plan.remove_first.extend(files.names(base)),
        }
    }
    plan.remove_first.sort();
    plan.remove_last.sort();
    plan
}

pub(super) fn kind_of(suffix: &str) -> Option<FileKind> {
    FileKind::ALL
        .into_iter()
        .find(|kind| kind.suffix() == suffix)
}

impl Files {
    const fn get_mut(&mut self, kind: FileKind) -> &mut Option<u64> {
        match kind {
            FileKind::Log => &mut self.log,
            FileKind::OffsetIndex => &mut self.offset_index,
            FileKind::TimeIndex => &mut self.time_index,
        }
    }

    fn names(&self, base: Offset) -> impl Iterator<Item = String> {
        let present = [
            (FileKind::Log, self.log),
            (FileKind::OffsetIndex, self.offset_index),
            (FileKind::TimeIndex, self.time_index),
        ];
        present
            .into_iter()
            .filter(|(_, len)| len.is_some())
            .map(move |(kind, _)| file_name(base, kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(names: &[&str]) -> Vec<DirEntry> {
        names
            .iter()
            .map(|name| DirEntry {
                name: (*name).to_owned(),
                kind: EntryKind::File { len: 7 },
            })
            .collect()
    }

    fn bases(plan: &Plan) -> Vec<Offset> {
        plan.segments.iter().map(|segment| segment.base).collect()
    }

    #[test]
    fn deleted_segment_implies_all_earlier_ones() {
        let plan = plan(
            &listing(&[
                "00000000000000000000.log",
                "00000000000000000010.log.deleted",
                "00000000000000000020.log",
                "00000000000000000000.index",
            ]),
            0,
            false,
        );
        assert_eq!(bases(&plan), [20]);
        assert_eq!(
            plan.remove_first,
            ["00000000000000000000.index", "00000000000000000000.log"]
        );
        assert_eq!(plan.remove_last, ["00000000000000000010.log.deleted"]);
    }

    #[test]
    fn index_without_log_and_half_cleaned_files_are_removed() {
        let plan = plan(
            &listing(&[
                "00000000000000000000.log",
                "00000000000000000005.index",
                "00000000000000000000.log.cleaned",
                "notes.txt",
            ]),
            0,
            false,
        );
        assert_eq!(bases(&plan), [0]);
        assert_eq!(
            plan.remove_first,
            [
                "00000000000000000000.log.cleaned",
                "00000000000000000005.index"
            ]
        );
    }

    #[test]
    fn deleted_file_of_a_compacted_log_implies_only_segments_below_the_log_start() {
        let mut names = vec![
            "00000000000000000000.log",
            "00000000000000000010.log.deleted",
            "00000000000000000020.log",
        ];
        assert_eq!(bases(&plan(&listing(&names), 15, true)), [0, 20]);
        assert_eq!(bases(&plan(&listing(&names), 20, true)), [20]);
        for evidence in [CHECKPOINT_FILE, "00000000000000000000.log.deleted"] {
            names.push(evidence);
            assert_eq!(bases(&plan(&listing(&names), 0, false)), [0, 20]);
            names.pop();
        }
    }

    #[test]
    fn segment_is_lost_only_if_both_indexes_remain_and_it_was_not_deleted() {
        let names = [
            "00000000000000000000.index",
            "00000000000000000000.timeindex",
            "00000000000000000000.log.deleted",
            "00000000000000000010.index",
            "00000000000000000020.index",
            "00000000000000000020.timeindex",
            "00000000000000000030.log",
        ];
        let plan = plan(&listing(&names), 0, false);
        assert_eq!(bases(&plan), [30]);
        assert_eq!(plan.orphans, [20]);
    }
}
