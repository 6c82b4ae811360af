//! The segment that a pass writes, and the file operations that swap it in.

use std::collections::VecDeque;

use crate::{
    batch::{Batch, BatchHeader},
    capacity::Capacity,
    ids::Offset,
    log::{
        Log, LogContext,
        memory_index::{MemoryIndex, NewBatch},
        scan::BatchMetadata,
        segment::{FileKind, Indexes, Segment, file_name},
    },
    planted::PlantedSet,
    storage::{FileId, FileOp, FilePath, Generation, SyncTarget, WriteData},
    time::Timestamp,
};

/// Sets of file operations. Each set completes before the next starts.
pub(in crate::log) type Steps = VecDeque<Vec<FileOp>>;

/// Returns the steps that complete a `.swap` file. Any subset of unsynced renames may survive a power loss, hence three fsyncs.
pub(in crate::log) fn swap_steps(
    dir: &FilePath,
    remove_old: Vec<FileOp>,
    rename_new: Vec<FileOp>,
) -> Steps {
    let sync = || vec![FileOp::sync_dir(dir.clone())];
    [sync(), remove_old, sync(), rename_new, sync()].into()
}

/// The three `.cleaned` files of a new segment.
#[derive(Debug)]
pub(super) struct Output {
    dir: FilePath,
    base: Offset,
    /// The offset after the last batch.
    next: Offset,
    /// In the order of [`FileKind::ALL`].
    files: [FileId; 3],
    index: MemoryIndex,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
}

impl Output {
    pub(super) fn create(cx: &mut LogContext<'_>, dir: &FilePath, base: Offset) -> (Self, Steps) {
        let output = Self {
            dir: dir.clone(),
            base,
            next: base,
            files: FileKind::ALL.map(|_| cx.storage.new_file()),
            index: MemoryIndex::new(base),
            buffer: Vec::new(),
            written: 0,
            synced: 0,
        };
        let open = |(kind, file)| FileOp::Open {
            file,
            path: output.path(kind, ".cleaned"),
            create: true,
        };
        let opens: Vec<FileOp> = FileKind::ALL
            .into_iter()
            .zip(output.files)
            .map(open)
            .collect();
        let truncations = output.files.map(|file| FileOp::Truncate { file, len: 0 });
        (output, [opens, truncations.into()].into())
    }

    fn path(&self, kind: FileKind, suffix: &str) -> FilePath {
        self.dir.join(&(file_name(self.base, kind) + suffix))
    }

    pub(super) const fn files(&self) -> [FileId; 3] {
        self.files
    }

    /// Returns `None` if rewritten batches have grown past what an index can address.
    pub(super) fn size(&self) -> Option<u32> {
        i32::try_from(self.written + self.buffer.len() as u64)
            .ok()
            .map(i32::unsigned_abs)
    }

    /// No CRC covers a base offset. With a filler in each gap, every batch touches its neighbours, and cannot shift unnoticed.
    pub(super) fn push(&mut self, log: &Log, batch: &[u8]) {
        let header = BatchHeader::read(batch).expect("the batch is valid");
        let index_interval = log.config().index_interval_bytes;
        if log.integrity.writes_checksums
            && let Some(filler) = Batch::filler(header, self.next..header.base_offset())
        {
            self.append(filler.head(), index_interval);
        }
        self.append(batch, index_interval);
    }

    fn append(&mut self, batch: &[u8], index_interval: u32) {
        let BatchMetadata {
            last,
            size,
            max_timestamp,
            ..
        } = BatchMetadata::read(batch).expect("the batch is valid");
        if let Some(position) = self.size() {
            self.index.on_batch(
                NewBatch {
                    last,
                    position,
                    size,
                    max_timestamp,
                },
                index_interval,
            );
        }
        self.next = last + 1;
        self.buffer.extend_from_slice(batch);
    }

    pub(super) const fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Writes the buffered batches.
    pub(super) fn drain(&mut self, planted: PlantedSet) -> Steps {
        let (at, bytes) = (self.written, std::mem::take(&mut self.buffer));
        self.written += bytes.len() as u64;
        let mut steps: Steps = [Vec::from_iter(write(self.files[0], at, bytes))].into();
        let unsynced = usize::try_from(self.written - self.synced).unwrap_or(usize::MAX);
        if Capacity::CleanerUnsyncedBytes.is_full(planted, unsynced) {
            self.synced = self.written;
            steps.push_back(sync(&self.files[..1], Vec::new()));
        }
        steps
    }

    /// Writes the indexes and makes all three files durable.
    pub(super) fn finish(&mut self) -> Steps {
        self.index.finish();
        let (mut offsets, mut times) = (Vec::new(), Vec::new());
        self.index
            .offsets()
            .iter()
            .for_each(|entry| entry.encode(&mut offsets));
        self.index
            .times()
            .iter()
            .for_each(|entry| entry.encode(&mut times));
        let writes = [
            write(self.files[1], 0, offsets),
            write(self.files[2], 0, times),
        ];
        [
            writes.into_iter().flatten().collect(),
            sync(&self.files, vec![self.dir.clone()]),
        ]
        .into()
    }

    pub(super) fn discard(self) -> Steps {
        let removals = FileKind::ALL.map(|kind| FileOp::Remove {
            path: self.path(kind, ".cleaned"),
        });
        [
            removals.into(),
            self.files.map(|file| FileOp::Close { file }).into(),
        ]
        .into()
    }

    /// Returns the finished segment, whose last source is the segment at index `last`. Its files stay open across the renames.
    pub(super) fn segment(&self, log: &Log, last: usize) -> Segment {
        let count = |entries: usize| u32::try_from(entries).expect("fewer entries than bytes");
        let mut segment = Segment::new(self.base, log.segments()[last].created);
        for (kind, file) in FileKind::ALL.into_iter().zip(self.files) {
            segment.handle_mut(kind).id = Some(file);
        }
        segment.size = self.size().expect("an oversized output is discarded");
        segment.written = segment.size;
        // Retention uses this if no retained record has a timestamp.
        segment.last_write = Some(Timestamp::from_millis(log.last_write_ms(last)));
        segment.max = Some(self.index.max());
        segment.indexes = Indexes::Files {
            offsets: count(self.index.offsets().len()),
            times: count(self.index.times().len()),
        };
        segment
    }

    /// Returns the path of a replaced segment until its removal. It is unique, as the next pass may replace the same base offset.
    pub(super) fn retired_path(&self, old: &Segment) -> FilePath {
        self.dir.join(&format!(
            "{}.{}.deleted",
            file_name(old.base, FileKind::Log),
            self.files[0].0
        ))
    }

    /// Returns the steps that replace `old` on disk. The first rename is the commit point.
    pub(super) fn swap(&self, old: &[Segment]) -> Steps {
        let rename = |kind, from, to| FileOp::Rename {
            from: self.path(kind, from),
            to: self.path(kind, to),
        };
        let remove_old = old.iter().flat_map(|old| {
            let [from, offsets, times] = FileKind::ALL.map(|kind| old.path(&self.dir, kind));
            [
                FileOp::Rename {
                    from,
                    to: self.retired_path(old),
                },
                FileOp::Remove { path: offsets },
                FileOp::Remove { path: times },
            ]
        });
        let rename_new = vec![
            rename(FileKind::OffsetIndex, ".cleaned", ""),
            rename(FileKind::TimeIndex, ".cleaned", ""),
            rename(FileKind::Log, ".swap", ""),
        ];
        let mut steps = swap_steps(&self.dir, remove_old.collect(), rename_new);
        steps.push_front(vec![rename(FileKind::Log, ".cleaned", ".swap")]);
        steps
    }
}

fn write(file: FileId, at: u64, bytes: Vec<u8>) -> Option<FileOp> {
    let data = WriteData {
        leaves_reserve: true,
        ..WriteData::from_body(bytes.into())
    };
    (!data.is_empty()).then_some(FileOp::Write { file, at, data })
}

fn sync(files: &[FileId], dirs: Vec<FilePath>) -> Vec<FileOp> {
    let files = files
        .iter()
        .map(|&file| SyncTarget {
            file,
            generation: Generation::default(),
        })
        .collect();
    vec![FileOp::Sync { files, dirs }]
}
