//! An in-memory disk that separates the page cache from durable state, per file and per directory entry.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::storage::{
    DirEntry, EntryKind, FaultKind, FileId, FileOp, FilePath, Frame, LogDirId, OpResult, Part,
    RangeError, RangeReader, StorageFault,
};

#[derive(Clone, Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Truncate { len: usize },
}

#[derive(Clone, Debug, Default)]
struct Inode {
    /// The path under which it was last opened.
    path: String,
    cache: Vec<u8>,
    durable: Vec<u8>,
    /// Changes that are not durable, with the tick of their completion.
    unsynced: Vec<(u64, Change)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Node {
    File(usize),
    Dir(usize),
}

#[derive(Clone, Debug)]
enum EntryChange {
    Link(String, Node),
    Unlink(String),
    Rename(String, String),
}

#[derive(Clone, Debug, Default)]
struct Dir {
    cache: BTreeMap<String, Node>,
    durable: BTreeMap<String, Node>,
    unsynced: Vec<(u64, EntryChange)>,
}

/// The unsynced changes that survive a crash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keep {
    /// All: a process crash.
    All,
    /// None: a power loss.
    None,
    /// A random subset, from this seed.
    Some(u64),
}

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    inodes: Vec<Inode>,
    dirs: Vec<Dir>,
    open: BTreeMap<FileId, usize>,
    /// The inode of each closed file, and the tick of its closing.
    closed: BTreeMap<FileId, (usize, u64)>,
    pub(crate) tick: u64,
    pub(crate) writes: usize,
    pub(crate) syncs: usize,
    /// Writes to paths with this prefix find no space.
    pub(crate) full: Option<&'static str>,
    /// Writes to paths with this prefix fail with an I/O error.
    pub(crate) broken: Option<&'static str>,
    /// Directory names match in any case, and keep the one that they were created with.
    pub(crate) ignores_case: bool,
}

impl Default for Disk {
    fn default() -> Self {
        Self::new()
    }
}

fn file_path(relative: &str) -> FilePath {
    FilePath::root(LogDirId(0)).join(relative)
}

fn fault(kind: FaultKind) -> StorageFault {
    StorageFault::new(kind)
}

fn apply(content: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write { at, bytes } => {
            if content.len() < at + bytes.len() {
                content.resize(at + bytes.len(), 0);
            }
            content[*at..at + bytes.len()].copy_from_slice(bytes);
        }
        Change::Truncate { len } => content.resize(*len, 0),
    }
}

fn apply_entry(entries: &mut BTreeMap<String, Node>, change: &EntryChange) {
    match change {
        EntryChange::Link(name, node) => {
            entries.insert(name.clone(), *node);
        }
        EntryChange::Unlink(name) => {
            entries.remove(name);
        }
        EntryChange::Rename(from, to) => {
            if let Some(node) = entries.remove(from) {
                entries.insert(to.clone(), node);
            }
        }
    }
}

impl Disk {
    pub(crate) fn new() -> Self {
        Self {
            inodes: Vec::new(),
            dirs: vec![Dir::default()],
            open: BTreeMap::new(),
            closed: BTreeMap::new(),
            tick: 0,
            writes: 0,
            syncs: 0,
            full: None,
            broken: None,
            ignores_case: false,
        }
    }

    fn dir(&self, path: &FilePath) -> Option<usize> {
        let mut at = 0;
        for name in path.relative().split('/').filter(|name| !name.is_empty()) {
            match self.dirs[at].cache.get(&self.spelling(at, name))? {
                Node::Dir(dir) => at = *dir,
                Node::File(_) => return None,
            }
        }
        Some(at)
    }

    /// Returns the name under which `dir` lists `name`.
    fn spelling(&self, dir: usize, name: &str) -> String {
        let mut listed = self.dirs[dir]
            .cache
            .keys()
            .take_while(|_| self.ignores_case);
        let found = listed.find(|listed| listed.eq_ignore_ascii_case(name));
        found.map_or(name, String::as_str).to_owned()
    }

    fn change_entry(&mut self, dir: usize, change: EntryChange) {
        apply_entry(&mut self.dirs[dir].cache, &change);
        let tick = self.tick;
        self.dirs[dir].unsynced.push((tick, change));
    }

    fn inode(&mut self, file: FileId) -> Result<&mut Inode, StorageFault> {
        let at = *self
            .open
            .get(&file)
            .ok_or_else(|| fault(FaultKind::NotFound))?;
        Ok(&mut self.inodes[at])
    }

    /// Performs an operation that was submitted just now.
    pub(crate) fn run(&mut self, op: FileOp) -> Result<OpResult, StorageFault> {
        self.perform(&op, self.tick)
    }

    pub(crate) fn perform(
        &mut self,
        op: &FileOp,
        submitted: u64,
    ) -> Result<OpResult, StorageFault> {
        self.tick += 1;
        let tick = self.tick;
        match op {
            FileOp::List { dir } => self.list(dir),
            FileOp::CreateDir { dir } => self.create_dir(dir),
            FileOp::Open { file, path, create } => self.open_file(*file, path, *create),
            FileOp::Write { file, .. } | FileOp::Reserve { file, .. }
                if let Some(prefix) = self.full
                    && self.inode(*file)?.path.starts_with(prefix) =>
            {
                Err(fault(FaultKind::NoSpace))
            }
            FileOp::Write { file, .. }
                if let Some(prefix) = self.broken
                    && self.inode(*file)?.path.starts_with(prefix) =>
            {
                Err(fault(FaultKind::Io))
            }
            FileOp::Reserve { .. } => Ok(OpResult::Done),
            FileOp::WriteMany { .. } => self.perform(&op.clone().joined(), submitted),
            FileOp::Write { file, at, data } => {
                self.writes += 1;
                let bytes = [data.head.as_slice(), &data.body].concat();
                let at = usize::try_from(*at).unwrap();
                let (inode, change) = (self.inode(*file)?, Change::Write { at, bytes });
                apply(&mut inode.cache, &change);
                inode.unsynced.push((tick, change));
                Ok(OpResult::Done)
            }
            FileOp::Read { file, at, len } => {
                let inode = self.inode(*file)?;
                let from = usize::try_from(*at).unwrap().min(inode.cache.len());
                let to = (from + usize::try_from(*len).unwrap()).min(inode.cache.len());
                Ok(OpResult::Data(Bytes::copy_from_slice(
                    &inode.cache[from..to],
                )))
            }
            FileOp::Truncate { file, len } => {
                let len = usize::try_from(*len).unwrap();
                let inode = self.inode(*file)?;
                let change = Change::Truncate { len };
                apply(&mut inode.cache, &change);
                inode.unsynced.push((tick, change));
                Ok(OpResult::Done)
            }
            FileOp::Sync { files, dirs } => self.sync(files, dirs, submitted),
            FileOp::Rename { from, to } => self.rename(from, to),
            FileOp::Remove { path } => {
                let dir = self
                    .dir(&path.parent())
                    .ok_or_else(|| fault(FaultKind::NotFound))?;
                if !self.dirs[dir].cache.contains_key(path.name()) {
                    return Err(fault(FaultKind::NotFound));
                }
                self.change_entry(dir, EntryChange::Unlink(path.name().to_owned()));
                Ok(OpResult::Done)
            }
            FileOp::RemoveDir { dir: path } => {
                if let Some(dir) = self.dir(&path.parent()) {
                    self.change_entry(dir, EntryChange::Unlink(path.name().to_owned()));
                }
                Ok(OpResult::Done)
            }
            FileOp::Close { file } => {
                if let Some(inode) = self.open.remove(file) {
                    self.closed.insert(*file, (inode, tick));
                }
                Ok(OpResult::Done)
            }
        }
    }

    fn list(&self, path: &FilePath) -> Result<OpResult, StorageFault> {
        let dir = self.dir(path).ok_or_else(|| fault(FaultKind::NotFound))?;
        let entries = self.dirs[dir]
            .cache
            .iter()
            .rev()
            .map(|(name, node)| DirEntry {
                name: name.clone(),
                kind: match node {
                    Node::File(inode) => EntryKind::File {
                        len: u64::try_from(self.inodes[*inode].cache.len()).unwrap(),
                    },
                    Node::Dir(_) => EntryKind::Dir,
                },
            });
        Ok(OpResult::Listing(entries.collect()))
    }

    fn create_dir(&mut self, path: &FilePath) -> Result<OpResult, StorageFault> {
        let parent = self
            .dir(&path.parent())
            .ok_or_else(|| fault(FaultKind::NotFound))?;
        if self.dir(path).is_none() {
            self.dirs.push(Dir::default());
            let node = Node::Dir(self.dirs.len() - 1);
            self.change_entry(parent, EntryChange::Link(path.name().to_owned(), node));
        }
        Ok(OpResult::Done)
    }

    fn open_file(
        &mut self,
        file: FileId,
        path: &FilePath,
        create: bool,
    ) -> Result<OpResult, StorageFault> {
        let dir = self
            .dir(&path.parent())
            .ok_or_else(|| fault(FaultKind::NotFound))?;
        let inode = match self.dirs[dir].cache.get(path.name()) {
            Some(Node::File(inode)) => *inode,
            Some(Node::Dir(_)) => return Err(fault(FaultKind::Io)),
            None if create => {
                self.inodes.push(Inode::default());
                let inode = self.inodes.len() - 1;
                self.change_entry(
                    dir,
                    EntryChange::Link(path.name().to_owned(), Node::File(inode)),
                );
                inode
            }
            None => return Err(fault(FaultKind::NotFound)),
        };
        assert!(
            self.open.insert(file, inode).is_none(),
            "file ids are never reused"
        );
        self.inodes[inode].path = path.relative().to_owned();
        let len = u64::try_from(self.inodes[inode].cache.len()).unwrap();
        Ok(OpResult::Opened { len })
    }

    fn sync(
        &mut self,
        files: &[crate::storage::SyncTarget],
        dirs: &[FilePath],
        submitted: u64,
    ) -> Result<OpResult, StorageFault> {
        self.syncs += 1;
        for target in files {
            let inode = match self.closed.get(&target.file) {
                // A driver keeps a file open for the fsyncs that are under way.
                Some(&(inode, closed)) if closed > submitted => &mut self.inodes[inode],
                _ => self.inode(target.file)?,
            };
            let mut later = Vec::new();
            for (tick, change) in std::mem::take(&mut inode.unsynced) {
                // An fsync only covers the changes that completed before it was submitted.
                if tick <= submitted && later.is_empty() {
                    apply(&mut inode.durable, &change);
                } else {
                    later.push((tick, change));
                }
            }
            inode.unsynced = later;
        }
        for path in dirs {
            let at = self.dir(path).ok_or_else(|| fault(FaultKind::NotFound))?;
            let dir = &mut self.dirs[at];
            let mut later = Vec::new();
            for (tick, change) in std::mem::take(&mut dir.unsynced) {
                if tick <= submitted {
                    apply_entry(&mut dir.durable, &change);
                } else {
                    later.push((tick, change));
                }
            }
            dir.unsynced = later;
        }
        Ok(OpResult::Done)
    }

    fn rename(&mut self, from: &FilePath, to: &FilePath) -> Result<OpResult, StorageFault> {
        assert_eq!(
            from.parent(),
            to.parent(),
            "renames stay within a directory"
        );
        let dir = self
            .dir(&from.parent())
            .ok_or_else(|| fault(FaultKind::NotFound))?;
        let from = self.spelling(dir, from.name());
        if !self.dirs[dir].cache.contains_key(&from) {
            return Err(fault(FaultKind::NotFound));
        }
        let change = EntryChange::Rename(from, to.name().to_owned());
        self.change_entry(dir, change);
        Ok(OpResult::Done)
    }

    /// Ends the process: the page cache stays.
    pub(crate) fn kill(&mut self) {
        self.open.clear();
        self.closed.clear();
    }

    /// A power loss that, unlike [`Keep::Some`], can keep a part of a write.
    pub(crate) fn tear(&mut self, draw: &mut Draw) {
        for inode in &mut self.inodes {
            inode.unsynced.clear();
            let Inode { cache, durable, .. } = inode;
            let (from, is_append) = (durable.len(), cache.starts_with(durable));
            let at = from + draw.roll(cache.len().saturating_sub(from) + 1);
            match draw.roll(4) {
                1 => durable.clone_from(cache),
                2 if is_append => durable.extend_from_slice(&cache[from..at]),
                // The length survives, but some of the bytes do not.
                3 if is_append => {
                    durable.clone_from(cache);
                    durable[from..at].fill(0);
                }
                _ => {}
            }
        }
        self.crash(Keep::Some(draw.next()));
    }

    /// Closes all files, and discards the unsynced changes that `keep` does not select.
    pub(crate) fn crash(&mut self, keep: Keep) {
        self.kill();
        let mut rng = match keep {
            Keep::All => return,
            Keep::None => None,
            Keep::Some(seed) => Some(Draw(seed | 1)),
        };
        let mut survives = || rng.as_mut().is_some_and(|rng| rng.next().is_multiple_of(2));
        for inode in &mut self.inodes {
            for (_, change) in std::mem::take(&mut inode.unsynced) {
                if survives() {
                    apply(&mut inode.durable, &change);
                }
            }
            inode.cache = inode.durable.clone();
        }
        for dir in &mut self.dirs {
            for (_, change) in std::mem::take(&mut dir.unsynced) {
                if survives() {
                    apply_entry(&mut dir.durable, &change);
                }
            }
            dir.cache = dir.durable.clone();
        }
    }

    /// Returns the name and content of each file in a directory.
    pub(crate) fn files(&self, path: &FilePath) -> BTreeMap<String, Vec<u8>> {
        let Some(dir) = self.dir(path) else {
            return BTreeMap::new();
        };
        self.dirs[dir]
            .cache
            .iter()
            .filter_map(|(name, node)| match node {
                Node::File(inode) => Some((name.clone(), self.inodes[*inode].cache.clone())),
                Node::Dir(_) => None,
            })
            .collect()
    }

    pub(crate) fn open_files(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn names(&self, path: &FilePath) -> Vec<String> {
        self.dir(path)
            .map(|dir| self.dirs[dir].cache.keys().cloned().collect())
            .unwrap_or_default()
    }

    /// Durably replaces a file's content, or removes the file if `bytes` is `None`.
    pub(crate) fn overwrite(&mut self, path: &FilePath, bytes: Option<Vec<u8>>) {
        match bytes {
            Some(bytes) => self.tamper(path.relative(), |content| *content = bytes),
            None => self.remove(path.relative()),
        }
    }

    /// Durably changes a file.
    pub(crate) fn tamper(&mut self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let at = self.find(path, |dir| &dir.cache);
        let inode = &mut self.inodes[at.unwrap_or_else(|| panic!("no file {path}"))];
        change(&mut inode.cache);
        inode.durable.clone_from(&inode.cache);
        inode.unsynced.clear();
    }

    /// Durably creates or replaces a file.
    pub(crate) fn put(&mut self, path: &str, bytes: &[u8]) {
        let node = Node::File(self.inodes.len());
        self.inodes.push(Inode::default());
        self.force_entry(path, |name| EntryChange::Link(name, node));
        self.tamper(path, |content| content.extend_from_slice(bytes));
    }

    /// Durably removes a file.
    pub(crate) fn remove(&mut self, path: &str) {
        self.force_entry(path, EntryChange::Unlink);
    }

    fn force_entry(&mut self, path: &str, change: impl FnOnce(String) -> EntryChange) {
        let path = file_path(path);
        let dir = self.dir(&path.parent()).unwrap();
        let change = change(path.name().to_owned());
        apply_entry(&mut self.dirs[dir].cache, &change);
        apply_entry(&mut self.dirs[dir].durable, &change);
    }

    fn find(&self, path: &str, entries: fn(&Dir) -> &BTreeMap<String, Node>) -> Option<usize> {
        let child = |node, name| match node {
            Node::Dir(dir) => entries(&self.dirs[dir]).get(name).copied(),
            Node::File(_) => None,
        };
        match path.split('/').try_fold(Node::Dir(0), child)? {
            Node::File(inode) => Some(inode),
            Node::Dir(_) => None,
        }
    }

    pub(crate) fn content(&self, path: &str) -> Option<&[u8]> {
        Some(&self.inodes[self.find(path, |dir| &dir.cache)?].cache)
    }

    pub(crate) fn durable_content(&self, path: &str) -> Option<&[u8]> {
        Some(&self.inodes[self.find(path, |dir| &dir.durable)?].durable)
    }

    /// Returns the paths of all files.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.paths_in("")
    }

    /// Returns the paths of the files below a directory, in order of name.
    pub(crate) fn paths_in(&self, dir: &str) -> Vec<String> {
        let dir = file_path(dir);
        let below = |name: &String| {
            let path = dir.join(name);
            match self.dir(&path) {
                Some(_) => self.paths_in(path.relative()),
                None => vec![path.relative().to_owned()],
            }
        };
        self.names(&dir).iter().flat_map(below).collect()
    }

    /// Returns a frame as its receiver gets it.
    pub(crate) fn bytes(&self, frame: Frame) -> Bytes {
        let parts = match frame {
            Frame::Whole(bytes) => return bytes,
            Frame::Parts(parts) => parts,
        };
        self.send(&parts).expect("the ranges are intact").into()
    }

    /// Reads and verifies file ranges, as a driver does when it sends a fetch response.
    pub(crate) fn send(&self, parts: &[Part]) -> Result<Vec<u8>, RangeError> {
        let mut sent = Vec::new();
        for part in parts {
            let Part::File(range) = part else {
                sent.extend_from_slice(part.bytes().unwrap());
                continue;
            };
            let file = &self.inodes[self.open[&range.file]].cache;
            RangeReader::new(range.clone()).read_to_end(&mut sent, 64 << 10, |at, buffer| {
                let bytes = file.get(at as usize..at as usize + buffer.len());
                buffer.copy_from_slice(bytes.ok_or(StorageFault::new(FaultKind::Io))?);
                Ok(())
            })?;
        }
        Ok(sent)
    }
}

/// A xorshift generator, so that seeds do not depend on a library version.
#[derive(Clone, Debug)]
pub(crate) struct Draw(pub(crate) u64);

impl Draw {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Returns an index below `len`, or 0 if there is none.
    pub(crate) fn roll(&mut self, len: usize) -> usize {
        self.next();
        usize::try_from(self.0 >> 33).unwrap() % len.max(1)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }

    pub(crate) fn below(&mut self, max: u64) -> u64 {
        self.next() % max
    }
}
