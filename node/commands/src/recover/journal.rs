//! Replays the journal of a stopped broker, so that its segments can be judged and changed.

use std::{
    collections::{BTreeMap, BTreeSet},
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
    let (mut storage, mut files) = (StorageQueue::default(), BTreeMap::<_, PathBuf>::new());
    let dir = FilePath::root(LogDirId(0));
    let mut replay = JournalReplay::start(&mut storage, Owner(1), dir, PlantedSet::NONE);
    let (counts, mut own) = (probe_link_counts(root), BTreeSet::new());
    while let Some(op) = storage.pop() {
        let unshared = match op.op {
            FileOp::Write { file, .. } if own.insert(file) => unshare(root, &files[&file], counts),
            _ => Ok(()),
        };
        let result = unshared.and_then(|()| perform(root, &mut files, op.op));
        let result = result.map_err(|error| fault(&error));
        let replayed = replay.on_completion(&mut storage, Completion { id: op.id, result });
        let replayed = replayed.map_err(|error| {
            failure(
                root,
                format_args!("the journal cannot be replayed: {error}"),
            )
        })?;
        if let Some(Replayed {
            bytes, is_corrupt, ..
        }) = replayed
        {
            // Standard output keeps its format.
            if bytes > 0 {
                print_note(format_args!(
                    "Wrote {bytes} bytes from the journal to their segments first, as a start of the broker would."
                ));
            }
            if is_corrupt {
                print_note(
                    "The journal is corrupt; other partitions may lack flushed records too.",
                );
            }
        }
    }
    Ok(())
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
        FileOp::Open { ref path, .. } if !root.join(path.relative()).try_exists()? => {
            return Err(rustix::io::Errno::NOENT.into());
        }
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
        other => return scan::perform(root, files, other),
    }
    Ok(OpResult::Done)
}
