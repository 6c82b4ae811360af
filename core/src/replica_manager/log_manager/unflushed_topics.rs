//! The `unflushed-topics` file: topics whose records this broker may have acknowledged without an fsync.
//!
//! The flush policy after a restart does not show what a power loss took, since it may have changed. A topic is listed when it
//! runs `replicated`, and stays listed until its replicas here are durable, flushed and in the ISR. The file has a version
//! line, a topic id per line, and a checksum.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::LOG_DIR;
use crate::{
    ids::Uuid,
    replication::Partitions,
    storage::{
        AtomicFile, Completion, FaultKind, FilePath, OpId, ReadFile, ReadProgress, StorageFault,
        StorageQueue,
    },
};

pub(super) const FILE_NAME: &str = "unflushed-topics";
const FILE_BYTES_MAX: u32 = 32 << 20;

#[derive(Debug)]
pub(in crate::replica_manager) struct UnflushedTopics {
    path: FilePath,
    listed: BTreeSet<Uuid>,
    /// Listed topics that are now durable or deleted.
    leaving: BTreeSet<Uuid>,
    reading: Option<ReadFile>,
    /// A read has failed. One retry keeps a transient error from listing every topic, which can hold up an election.
    has_read_failed: bool,
    writing: Option<AtomicFile>,
    is_changed: bool,
    /// The disk was full; the next review retries.
    is_paused: bool,
}

impl UnflushedTopics {
    pub(super) fn new(root: &FilePath) -> Self {
        Self {
            path: root.join(FILE_NAME),
            listed: BTreeSet::new(),
            leaving: BTreeSet::new(),
            reading: None,
            has_read_failed: false,
            writing: None,
            is_changed: false,
            is_paused: false,
        }
    }

    pub(super) fn load(&mut self, storage: &mut StorageQueue) {
        let path = self.path.clone();
        self.reading = Some(ReadFile::start(storage, LOG_DIR, path, FILE_BYTES_MAX));
    }

    pub(in crate::replica_manager) const fn is_loaded(&self) -> bool {
        self.reading.is_none()
    }

    pub(in crate::replica_manager) fn contains(&self, topic_id: Uuid) -> bool {
        self.listed.contains(&topic_id)
    }

    /// Notes a topic's present flush policy.
    pub(in crate::replica_manager) fn note(&mut self, topic_id: Uuid, is_durable: bool) {
        if !is_durable {
            self.is_changed |= self.listed.insert(topic_id);
        } else if self.contains(topic_id) {
            self.leaving.insert(topic_id);
        }
    }

    /// Removes the topics that no longer have unflushed or lost records here.
    pub(super) fn review(&mut self, partitions: &Partitions) {
        self.is_paused = false;
        self.leaving.retain(|topic_id| {
            let name = partitions.topic_name(*topic_id);
            let replicas = || name.iter().flat_map(|it| partitions.of_topic(it.as_str()));
            if replicas().all(|(_, replica)| replica.has_flushed_acknowledged()) {
                self.is_changed |= self.listed.remove(topic_id);
                return false;
            }
            replicas().all(|(_, replica)| replica.is_durable())
        });
    }

    pub(super) fn write(&mut self, storage: &mut StorageQueue) {
        if self.is_changed && !self.is_paused && self.is_loaded() && self.writing.is_none() {
            self.is_changed = false;
            let (path, content) = (self.path.clone(), encode(&self.listed));
            self.writing = Some(AtomicFile::start(storage, LOG_DIR, path, content));
        }
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.reading.as_ref().is_some_and(|it| it.awaits(id))
            || self.writing.as_ref().is_some_and(|it| it.awaits(id))
    }

    /// # Errors
    /// The log directory has failed.
    pub(super) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        partitions: &Partitions,
        completion: Completion,
    ) -> Result<(), (FilePath, StorageFault)> {
        if let Some(reading) = &mut self.reading {
            let stored = match reading.on_completion(storage, completion) {
                Ok(ReadProgress::Pending) => return Ok(()),
                Ok(ReadProgress::Content(bytes)) => parse(&bytes),
                Err(_) if !self.has_read_failed => {
                    self.has_read_failed = true;
                    self.load(storage);
                    return Ok(());
                }
                Ok(ReadProgress::Missing | ReadProgress::TooLarge) | Err(_) => None,
            };
            self.reading = None;
            // An unreadable file may have listed any topic.
            self.is_changed |= stored.is_none();
            self.leaving = stored.unwrap_or_else(|| partitions.topics().map(|it| it.1).collect());
            self.listed.extend(&self.leaving);
            return Ok(());
        }
        let writing = self.writing.as_mut().expect("the completion is awaited");
        match writing.on_completion(storage, completion) {
            Ok(false) => return Ok(()),
            Ok(true) => {}
            Err(fault) if fault.kind == FaultKind::NoSpace => {
                (self.is_changed, self.is_paused) = (true, true);
            }
            Err(fault) => return Err((self.path.clone(), fault)),
        }
        self.writing = None;
        Ok(())
    }
}

fn encode(topics: &BTreeSet<Uuid>) -> Bytes {
    let lines = topics.iter().map(|id| format!("{id}\n"));
    let body: String = std::iter::once("0\n".to_owned()).chain(lines).collect();
    format!("{body}{:08x}\n", crc32c::crc32c(body.as_bytes())).into()
}

fn parse(bytes: &[u8]) -> Option<BTreeSet<Uuid>> {
    let lines = std::str::from_utf8(bytes).ok()?.lines();
    let topics = lines.filter_map(Uuid::from_base64).collect();
    (encode(&topics) == bytes).then_some(topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_reads_back_and_any_corruption_is_noticed() {
        let topics = BTreeSet::from([Uuid([7; 16]), Uuid([9; 16])]);
        let bytes = encode(&topics);
        assert!(bytes.starts_with(b"0\nBwcHBwcHBwcHBwcHBwcHBw\nCQkJCQkJCQkJCQkJCQkJCQ\n"));
        assert_eq!(parse(&bytes), Some(topics));
        assert_eq!(parse(&encode(&BTreeSet::new())), Some(BTreeSet::new()));
        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert_eq!((parse(&flipped), parse(&bytes[..at])), (None, None));
        }
    }
}
