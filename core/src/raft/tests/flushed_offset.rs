//! Tests the writes and fsyncs of the `synced-mark` file.

use std::iter;

use crate::{
    ids::Offset,
    log::tests::disk::Disk,
    raft::flushed_offset::{FILE_NAME, FlushedOffsetFile, decode},
    storage::{Completion, FilePath, LogDirId, Owner, StorageQueue},
    time::Now,
};

struct Checkpoint {
    file: FlushedOffsetFile,
    storage: StorageQueue,
    disk: Disk,
}

fn root() -> FilePath {
    FilePath::root(LogDirId(0))
}

impl Checkpoint {
    fn open() -> Self {
        let mut checkpoint = Self {
            file: FlushedOffsetFile::new(Owner(1), &root()),
            storage: StorageQueue::default(),
            disk: Disk::default(),
        };
        checkpoint.file.open(&mut checkpoint.storage);
        assert_eq!(checkpoint.step(), Some(false));
        checkpoint
    }

    /// Performs the next operation, and returns whether it has completed a lowering.
    fn step(&mut self) -> Option<bool> {
        let op = self.storage.pop()?;
        let (id, result) = (op.id, self.disk.run(op.op));
        let (file, completion) = (&mut self.file, Completion { id, result });
        Some(file.awaits(id) && file.on_completion(&mut self.storage, completion).unwrap())
    }

    /// Returns the offsets in the two slots afterwards.
    fn advance(&mut self, offset: Offset) -> Vec<Offset> {
        self.file.advance(&mut self.storage, Now::default(), offset);
        self.step();
        let slots = self.disk.content(FILE_NAME).unwrap().chunks(512);
        slots.filter_map(decode).collect()
    }

    fn durable(&self) -> Option<Offset> {
        decode(self.disk.durable_content(FILE_NAME)?)
    }

    /// Returns the numbers of files and directories in an fsync of `dirs`.
    fn join(&mut self, mut dirs: Vec<FilePath>) -> (usize, usize) {
        let mut files = Vec::new();
        self.file.join(&mut files, &mut dirs);
        (files.len(), dirs.len())
    }
}

#[test]
fn higher_offsets_alternate_between_the_slots() {
    let mut checkpoint = Checkpoint::open();
    assert_eq!(checkpoint.advance(4), [4]);
    for (offset, slots) in [(7, [4, 7]), (7, [4, 7]), (5, [4, 7]), (8, [8, 7])] {
        assert_eq!(checkpoint.advance(offset), slots);
    }
}

#[test]
fn file_joins_an_fsync_once_it_is_written_and_its_directory_only_the_first() {
    assert_eq!(Checkpoint::open().join(vec![root()]), (0, 1));
    let mut checkpoint = Checkpoint::open();
    assert_eq!(checkpoint.join(Vec::new()), (0, 1));
    checkpoint.advance(4);
    assert_eq!(checkpoint.join(Vec::new()), (1, 0));
    assert_eq!(checkpoint.file.deadline(), None);
}

#[test]
fn file_gets_an_fsync_of_its_own_at_its_deadline() {
    let mut checkpoint = Checkpoint::open();
    for offset in [4, 7] {
        checkpoint.advance(offset);
        let mut now = Now::default();
        checkpoint.file.on_timeout(&mut checkpoint.storage, now);
        assert_eq!(checkpoint.step(), None);
        now.instant = checkpoint.file.deadline().unwrap();
        checkpoint.file.on_timeout(&mut checkpoint.storage, now);
        assert_eq!(checkpoint.step(), Some(false));
        assert_eq!(checkpoint.durable(), Some(offset));
    }
}

#[test]
fn lowered_offset_is_durable_in_both_slots_and_stays_until_its_release() {
    for earlier in [&[][..], &[8, 9][..]] {
        let mut checkpoint = Checkpoint::open();
        for offset in earlier {
            checkpoint.advance(*offset);
        }
        checkpoint.file.lower(&mut checkpoint.storage, 4);
        assert_eq!(checkpoint.file.deadline(), None);
        assert_eq!(checkpoint.step(), Some(false));
        assert_eq!(
            checkpoint.storage.len(),
            1,
            "the fsync waits for both writes"
        );
        assert!(iter::from_fn(|| checkpoint.step()).eq([false, true]));
        assert_eq!(checkpoint.durable(), Some(4));
        assert_eq!(checkpoint.advance(10), [4, 4]);
        checkpoint.file.release();
        assert_eq!(checkpoint.advance(5), [5, 4]);
    }
}
