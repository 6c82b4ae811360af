//! Writes a group member's records on another thread, so that a slow reader of standard output does not stop heartbeats.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
};

use seedlog_core::{
    client::{ConsumedBatch, ConsumedRecord},
    ids::{Offset, TopicPartition},
};
use tokio::task::{self, JoinHandle};

use super::{format::Format, stdout::Stdout};

/// No further batch is taken while this many chunks are queued.
const CHUNKS_MAX: usize = 4;

#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    records: u64,
    /// The offsets that may be committed once the bytes are written.
    offsets: BTreeMap<TopicPartition, Offset>,
}

pub(super) struct Writer {
    stdout: Arc<Stdout>,
    queue: VecDeque<Chunk>,
    writing: Option<JoinHandle<io::Result<Chunk>>>,
    /// Records that are queued, being written or written.
    pub(super) accepted: u64,
    pub(super) written: u64,
}

impl Writer {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            stdout: Arc::new(Stdout::open()?),
            queue: VecDeque::new(),
            writing: None,
            accepted: 0,
            written: 0,
        })
    }

    pub(super) fn push(
        &mut self,
        format: &Format,
        batch: &ConsumedBatch,
        record: &ConsumedRecord,
    ) -> io::Result<()> {
        let chunk = self.open_chunk();
        format.write(&mut chunk.bytes, batch, record)?;
        chunk.records += 1;
        chunk
            .offsets
            .insert(batch.partition.clone(), record.offset.saturating_add(1));
        self.accepted += 1;
        Ok(())
    }

    /// Queues a position that was reached without a record.
    pub(super) fn push_position(&mut self, partition: TopicPartition, offset: Offset) {
        self.open_chunk().offsets.insert(partition, offset);
    }

    fn open_chunk(&mut self) -> &mut Chunk {
        let has_room = |chunk: &Chunk| !self.stdout.is_write_due(chunk.bytes.len(), self.accepted);
        if !self.queue.back().is_some_and(has_room) {
            self.queue.push_back(Chunk::default());
        }
        self.queue.back_mut().expect("a chunk was just added")
    }

    /// Drops the records whose write has not started; the partition's next owner reads them.
    pub(super) fn discard_queued(&mut self) {
        self.accepted -= self.queue.drain(..).map(|chunk| chunk.records).sum::<u64>();
    }

    pub(super) fn is_idle(&self) -> bool {
        self.writing.is_none() && self.queue.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.len() >= CHUNKS_MAX
    }

    /// Writes the next chunk and returns its offsets. Cancel-safe.
    pub(super) async fn write_next(&mut self) -> io::Result<BTreeMap<TopicPartition, Offset>> {
        let writing = self.writing.get_or_insert_with(|| {
            let chunk = self.queue.pop_front().unwrap_or_default();
            let stdout = Arc::clone(&self.stdout);
            task::spawn_blocking(move || stdout.write(&chunk.bytes).map(|()| chunk))
        });
        let result = writing.await;
        self.writing = None;
        // The offsets of later chunks would skip the records of a failed one.
        let chunk = result
            .map_err(io::Error::other)
            .and_then(|written| written)
            .inspect_err(|_| self.discard_queued())?;
        self.written += chunk.records;
        Ok(chunk.offsets)
    }
}
