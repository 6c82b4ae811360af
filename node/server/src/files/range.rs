//! Ranges of files on their way to sockets.

use std::{
    cell::{Cell, RefCell},
    io,
    rc::Rc,
    sync::Arc,
};

use seedlog_core::{
    ids::ConnectionId,
    storage::{FileId, FileRange, StorageFault},
};

use super::{Files, descriptors::OpenFile, fault::fault, workers::Job};

/// A range of a file on its way to a socket. It keeps the file open and remembers whether the file was cut meanwhile.
#[derive(Debug)]
pub(crate) struct OpenRange {
    /// Which file, for the report when it cannot be read.
    pub(crate) id: FileId,
    /// The open file.
    pub(crate) source: Arc<OpenFile>,
    /// Position of the next byte to send.
    pub(crate) at: u64,
    /// How many bytes are left.
    pub(crate) left: usize,
    /// The file is cached up to here, as far as a worker saw when it read for this range.
    pub(crate) warm_up_to: u64,
    cuts: Rc<Cuts>,
    cuts_seen: u64,
}

impl OpenRange {
    /// Returns whether the bytes left are still those that were promised.
    pub(crate) fn is_intact(&self) -> bool {
        let left = u64::try_from(self.left).unwrap_or(u64::MAX);
        self.cuts.kept(self.cuts_seen, self.at.saturating_add(left))
    }

    /// Passes over bytes that were sent.
    pub(crate) fn advance(&mut self, count: usize) {
        self.at = self
            .at
            .saturating_add(u64::try_from(count).unwrap_or(u64::MAX));
        self.left = self.left.saturating_sub(count);
    }
}

impl Files {
    /// Pins a range that a frame promised.
    pub(crate) fn resolve(&mut self, range: &FileRange) -> Result<OpenRange, StorageFault> {
        let source = self
            .table
            .handle(range.file)
            .map_err(|error| fault(&error))?;
        let entry = self.table.entry(range.file);
        let cuts = entry.map(|entry| Rc::clone(&entry.cuts));
        let cuts = cuts.ok_or_else(|| fault(&io::ErrorKind::NotFound.into()))?;
        Ok(OpenRange {
            id: range.file,
            source,
            at: range.at,
            left: usize::try_from(range.len).unwrap_or(usize::MAX),
            warm_up_to: 0,
            cuts_seen: cuts.count(),
            cuts,
        })
    }

    /// Has a worker bring bytes into the page cache for a connection.
    pub(crate) fn warm(
        &self,
        connection: ConnectionId,
        source: Arc<OpenFile>,
        at: u64,
        len: usize,
    ) {
        self.workers.submit([Job::Warm {
            connection,
            source,
            at,
            len,
        }]);
    }
}

/// The truncations of a file since it was opened.
#[derive(Debug, Default)]
pub(crate) struct Cuts {
    count: Cell<u64>,
    /// Number and length of each one that none after it went below; both rise.
    lowest: RefCell<Vec<(u64, u64)>>,
}

impl Cuts {
    /// Notes a truncation to `len` bytes.
    pub(super) fn cut(&self, len: u64) {
        let number = self.count.get() + 1;
        self.count.set(number);
        let mut lowest = self.lowest.borrow_mut();
        while lowest.pop_if(|(_, before)| *before >= len).is_some() {}
        lowest.push((number, len));
    }

    /// Counts the truncations so far.
    fn count(&self) -> u64 {
        self.count.get()
    }

    /// Returns whether bytes below `end` are still those of the time when `count` was read.
    fn kept(&self, count: u64, end: u64) -> bool {
        if self.count.get() == count {
            return true;
        }
        let lowest = self.lowest.borrow();
        let since = lowest.iter().find(|(number, _)| *number > count);
        since.is_none_or(|(_, len)| end <= *len)
    }
}
