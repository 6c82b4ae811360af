//! Runs the broker's log recovery with all writes dropped, to learn where it would truncate.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};

use seedlog_core::{
    event::Event,
    ids::{Offset, TopicPartition},
    log::{Log, LogContext, LogEvent, OpenHint},
    planted::PlantedSet,
    storage::{
        Completion, DirEntry, EntryKind, FileId, FileOp, FilePath, LogDirId, OpResult, Owner,
        StorageQueue,
    },
    time::{Instant, Now, Timestamp},
};

use super::failure;

/// The valid prefix of a log.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The segment and position from which bytes would be removed.
    pub(super) cut: Option<(String, u64)>,
}

/// Recovery accepts a gap between compacted segments only below the flushed offset. So the scan starts with the real one, and
/// lowers it no further than to the base of a corrupt segment.
pub(super) fn scan(
    root: &Path,
    name: &TopicPartition,
    log_start: Offset,
    mut flushed: Offset,
) -> io::Result<Scan> {
    loop {
        match attempt(root, name, log_start, flushed)? {
            ControlFlow::Break(scan) => return Ok(scan),
            ControlFlow::Continue(lower) => flushed = lower,
        }
    }
}

fn attempt(
    root: &Path,
    name: &TopicPartition,
    log_start: Offset,
    flushed: Offset,
) -> io::Result<ControlFlow<Scan, Offset>> {
    let dir = FilePath::root(LogDirId(0)).join(&name.to_string());
    let path = root.join(dir.relative());
    let hint = OpenHint {
        log_start,
        synced: flushed,
        ..OpenHint::default()
    };
    let mut log = Log::new(name.clone(), dir, Owner(1), Arc::default(), hint);
    let mut context = LogContext {
        now: Now {
            instant: Instant::ORIGIN,
            wall: Timestamp::from_millis(0),
        },
        storage: &mut StorageQueue::default(),
        events: &mut Vec::new(),
        planted: PlantedSet::NONE,
    };
    let (mut files, mut cut) = (BTreeMap::new(), None);
    log.open(&mut context);
    while let Some(op) = context.storage.pop() {
        let result = Ok(perform(root, &mut files, op.op).map_err(|error| failure(&path, error))?);
        if op.id.owner != Owner::NOBODY {
            log.on_completion(&mut context, Completion { id: op.id, result });
        }
        for event in context.events.drain(..) {
            match event {
                LogEvent::Notice(Event::TailCut { file, at, .. }) => {
                    cut = Some((file.name().to_owned(), at))
                }
                LogEvent::Opened { start, end, .. } => {
                    return Ok(ControlFlow::Break(Scan { start, end, cut }));
                }
                LogEvent::Offline { file, .. } if flushed > 0 => {
                    let base = file
                        .name()
                        .strip_suffix(".log")
                        .and_then(|base| base.parse().ok());
                    return Ok(ControlFlow::Continue(
                        base.filter(|base: &Offset| *base < flushed).unwrap_or(0),
                    ));
                }
                LogEvent::Offline { file, reason, .. } => {
                    return Err(failure(
                        &root.join(file.relative()),
                        format_args!("{reason}; {MOVE_AWAY}"),
                    ));
                }
                _ => {}
            }
        }
    }
    Err(failure(&path, "recovery did not complete"))
}

const MOVE_AWAY: &str = "move this file out of the directory and try again";

/// Performs an operation that reads, and drops any other.
pub(super) fn perform(
    root: &Path,
    files: &mut BTreeMap<FileId, PathBuf>,
    op: FileOp,
) -> io::Result<OpResult> {
    Ok(match op {
        FileOp::List { dir } => {
            let mut entries = Vec::new();
            for entry in fs::read_dir(root.join(dir.relative()))? {
                let entry = entry?;
                let (name, metadata) = (
                    entry.file_name().to_string_lossy().into_owned(),
                    fs::metadata(entry.path())?,
                );
                if name.ends_with(".log.swap") {
                    return Err(io::Error::other(format!(
                        "start the broker once to complete the compaction in {name:?}; if it remains, {MOVE_AWAY}"
                    )));
                }
                let kind = if metadata.is_dir() {
                    EntryKind::Dir
                } else {
                    EntryKind::File {
                        len: metadata.len(),
                    }
                };
                entries.push(DirEntry { name, kind });
            }
            entries.sort_by(|one, other| one.name.cmp(&other.name));
            OpResult::Listing(entries)
        }
        FileOp::Open { file, path, .. } => {
            let path = root.join(path.relative());
            let len = fs::metadata(&path).map_or(0, |metadata| metadata.len());
            if path.try_exists()? {
                files.insert(file, path);
            }
            OpResult::Opened { len }
        }
        FileOp::Read { file, at, len } => {
            let mut data = Vec::new();
            if let Some(path) = files.get(&file) {
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(at))?;
                file.take(len.into()).read_to_end(&mut data)?;
            }
            OpResult::Data(data.into())
        }
        _ => OpResult::Done,
    })
}
