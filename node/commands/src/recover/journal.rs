//! Replays the journal of a stopped broker, so that its segments can be judged and changed, or only reads it.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs::File,
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use seedlog_core::{
    logdir::{JournalReplay, Replayed},
    planted::PlantedSet,
    storage::{
        Completion, FileId, FileOp, FilePath, LinkCounts, LogDirId, OpResult, Owner, StorageQueue,
    },
};
use seedlog_server::files::{fault, file_system::probe_link_counts};

use super::{failure, replace_with_prefix, scan};
use crate::output::print_note;

/// Only restores bytes that the broker had written. The caller must hold the directory's lock.
pub(super) fn replay(root: &Path) -> io::Result<()> {
    let (counts, mut own) = (probe_link_counts(root), BTreeSet::new());
    let replayed = run(root, |files, op| {
        if let FileOp::Write { file, .. } = op
            && own.insert(file)
        {
            unshare(root, &files[&file], counts)?;
        }
        perform(root, files, op)
    })?;

    // Standard output keeps its format.
    if replayed.bytes > 0 {
        print_note(format_args!(
            "Wrote {} bytes from the journal to their segments first, as a start of the broker would.",
            replayed.bytes
        ));
    }
    if replayed.is_corrupt {
        print_note("The journal is corrupt; other partitions may lack flushed records too.");
    }
    Ok(())
}

/// The batches that a replay would add to a segment.
#[derive(Debug)]
pub(crate) struct Unwritten {
    /// The length of the segment's file when the journal was read.
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
}

/// Adds what only the journal has of the segments that `is_wanted` accepts, even if the rest of it is corrupt. Changes no file.
pub(crate) fn unwritten(
    root: &Path,
    is_wanted: impl Fn(&Path) -> bool,
    found: &mut BTreeMap<PathBuf, Unwritten>,
) -> io::Result<()> {
    let replayed = run(root, |files, op| match op {
        FileOp::Write { file, at, data } if is_wanted(&files[&file]) => {
            let unwritten = match found.entry(files[&file].clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let (position, bytes) = (new.key().metadata()?.len(), Vec::new());
                    new.insert(Unwritten { position, bytes })
                }
            };
            // Nothing can be read behind the hole that a corrupt record leaves.
            let known = (unwritten.position + unwritten.bytes.len() as u64).checked_sub(at);
            let rest = known.and_then(|known| data.body.get(usize::try_from(known).ok()?..));
            unwritten.bytes.extend(rest.unwrap_or_default());
            Ok(OpResult::Done)
        }
        other => open_or_read(root, files, other),
    })?;

    match replayed.is_corrupt {
        true => Err(failure(root, "the journal is corrupt")),
        false => Ok(()),
    }
}

fn run(
    root: &Path,
    mut perform: impl FnMut(&mut BTreeMap<FileId, PathBuf>, FileOp) -> io::Result<OpResult>,
) -> io::Result<Replayed> {
    let (mut storage, mut files) = (StorageQueue::default(), BTreeMap::new());
    let dir = FilePath::root(LogDirId(0));
    let mut replay = JournalReplay::start(&mut storage, Owner(1), dir, PlantedSet::NONE);
    loop {
        let op = storage.pop().expect("an unfinished replay has work");
        let result = perform(&mut files, op.op).map_err(|error| fault(&error));
        let replayed = replay.on_completion(&mut storage, Completion { id: op.id, result });
        let replayed = replayed.map_err(|error| {
            failure(
                root,
                format_args!("the journal cannot be replayed: {error}"),
            )
        })?;
        if let Some(replayed) = replayed {
            return Ok(replayed);
        }
    }
}

fn unshare(root: &Path, path: &Path, counts: LinkCounts) -> io::Result<()> {
    match counts.must_copy(path.metadata()?.nlink().saturating_sub(1), true) {
        true => replace_with_prefix(root, path, u64::MAX),
        false => Ok(()),
    }
}

fn perform(root: &Path, files: &mut BTreeMap<FileId, PathBuf>, op: FileOp) -> io::Result<OpResult> {
    let open = |file: &FileId| File::options().write(true).open(&files[file]);
    match op {
        FileOp::Write { file, at, data } => open(&file)?.write_all_at(&data.body, at)?,
        FileOp::Rename { from, to } => {
            let (from, to) = (root.join(from.relative()), root.join(to.relative()));
            std::fs::rename(&from, &to)?;
            files
                .values_mut()
                .filter(|path| **path == from)
                .for_each(|path| path.clone_from(&to));
        }
        FileOp::Sync {
            files: targets,
            dirs,
        } => {
            for dir in dirs {
                super::sync(&root.join(dir.relative()))?;
            }
            for target in targets {
                open(&target.file)?.sync_data()?;
            }
        }
        other => return open_or_read(root, files, other),
    }
    Ok(OpResult::Done)
}

/// Every other operation succeeds without an effect.
fn open_or_read(
    root: &Path,
    files: &mut BTreeMap<FileId, PathBuf>,
    op: FileOp,
) -> io::Result<OpResult> {
    match op {
        FileOp::Open { ref path, .. } if !root.join(path.relative()).try_exists()? => {
            Err(rustix::io::Errno::NOENT.into())
        }
        other => scan::perform(root, files, other),
    }
}
