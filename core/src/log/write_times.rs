//! `write-times`: when each segment without record timestamps was last written.
//!
//! Retention ages such a segment from its last write. Kafka takes the file's modification time, which the storage contract does
//! not expose. A segment without an entry is aged from the time the log was opened, so losing this file only delays deletion.
//!
//! A long log also keeps [its segments' largest timestamps](super::max_timestamps) here.

use std::{collections::BTreeMap, ops::Range};

use bytes::{Buf as _, BufMut as _};

use super::{
    checksummed,
    side_files::{Failure, Io, Written},
};
use crate::{
    ids::{Epoch, Offset},
    storage::{AtomicFile, Completion, DirEntry, FileId, OpId, ReadFile, ReadProgress},
};

const FILE_NAME: &str = "write-times";
const ENTRY_BYTES: usize = 20;
const FILE_BYTES_MAX: u32 = 4 << 20;

/// The offset and leader epoch of a segment's last record. An entry stops matching once the segment grows or is truncated.
pub(super) type LastRecord = (Offset, Epoch);

#[derive(Debug)]
enum Task {
    Read(ReadFile),
    Write(AtomicFile),
}

/// The content of the file, and its pending read or write.
#[derive(Debug, Default)]
pub(super) struct WriteTimes {
    times: BTreeMap<LastRecord, i64>,
    is_dirty: bool,
    task: Option<Box<Task>>,
}

impl WriteTimes {
    pub(super) fn on_listing(&mut self, io: &mut Io<'_>, listing: &[DirEntry]) {
        if listing.iter().any(|entry| entry.name == FILE_NAME) {
            let read =
                ReadFile::start(io.storage, io.owner, io.dir.join(FILE_NAME), FILE_BYTES_MAX);
            self.task = Some(Box::new(Task::Read(read)));
        }
    }

    pub(super) fn get(&self, last: LastRecord) -> Option<i64> {
        self.times.get(&last).copied()
    }

    pub(super) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (LastRecord, i64)> {
        let first = |offset: Offset| (offset, Epoch(i32::MIN));
        let entries = self.times.range(first(offsets.start)..);
        let within = entries.take_while(move |((offset, _), _)| *offset < offsets.end);
        within.map(|(key, time)| (*key, *time))
    }

    /// Replaces the content, and rewrites the file if it changed.
    pub(super) fn save(&mut self, io: &mut Io<'_>, times: BTreeMap<LastRecord, i64>) {
        if !matches!(self.task.as_deref(), Some(Task::Read(_))) {
            self.is_dirty |= times != self.times;
            self.times = times;
            self.write(io);
        }
    }

    fn write(&mut self, io: &mut Io<'_>) {
        if self.task.is_some() || !std::mem::take(&mut self.is_dirty) {
            return;
        }
        let mut entries: Vec<u8> = Vec::new();
        for (&(offset, epoch), &time) in &self.times {
            entries.put_i64(offset);
            entries.put_i32(epoch.0);
            entries.put_i64(time);
        }
        let content = checksummed::encode(&entries, ENTRY_BYTES);
        let file = AtomicFile::start(io.storage, io.owner, io.dir.join(FILE_NAME), content);
        self.task = Some(Box::new(Task::Write(file)));
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.task.is_none()
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.task.as_deref().is_some_and(|task| match task {
            Task::Read(file) => file.awaits(id),
            Task::Write(file) => file.awaits(id),
        })
    }

    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut task = self.task.take().expect("the completion was awaited");
        match &mut *task {
            Task::Read(file) => match file.on_completion(io.storage, completion) {
                Ok(ReadProgress::Pending) => self.task = Some(task),
                Ok(ReadProgress::Content(content)) => {
                    for mut entry in checksummed::decode(&content, ENTRY_BYTES)
                        .into_iter()
                        .flatten()
                    {
                        let last = (entry.get_i64(), Epoch(entry.get_i32()));
                        self.times.insert(last, entry.get_i64());
                    }
                }
                Ok(ReadProgress::Missing | ReadProgress::TooLarge) | Err(_) => {}
            },
            Task::Write(file) => match io.advance(file, completion)? {
                Written::Pending => self.task = Some(task),
                Written::Durable => self.write(io),
                Written::NoSpace => self.is_dirty = true,
            },
        }
        Ok(())
    }

    /// Abandons the running task and returns its open file.
    pub(super) fn abandon(&mut self) -> Option<FileId> {
        match *self.task.take()? {
            Task::Read(file) => Some(file.file()),
            Task::Write(file) => file.open_file(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_within_a_segment_exclude_those_of_its_neighbours() {
        let times = WriteTimes {
            times: (0..5).map(|offset| ((offset, Epoch(1)), offset)).collect(),
            ..WriteTimes::default()
        };
        assert!(times.within(1..3).map(|(_, time)| time).eq([1, 2]));
    }
}
