//! Writes a group member's records on another thread, so that a slow reader of standard output does not stop heartbeats.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Write as _},
};

use seedlog_core::{
    client::{ConsumedBatch, ConsumedRecord},
    ids::{Offset, TopicPartition},
};
use tokio::task::{self, JoinHandle};

use super::format::Format;

/// Offsets advance once per chunk, so this bounds the output that is repeated after an interrupted write.
const CHUNK_BYTES: usize = 32 << 10;

/// No further batch is taken while this many chunks are queued.
const CHUNKS_MAX: usize = 4;

#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    records: u64,
    /// The offsets that may be committed once the bytes are written.
    offsets: BTreeMap<TopicPartition, Offset>,
}

#[derive(Default)]
pub(super) struct Writer {
    queue: VecDeque<Chunk>,
    writing: Option<JoinHandle<io::Result<Chunk>>>,
    /// Records that are queued, being written or written.
    pub(super) accepted: u64,
    pub(super) written: u64,
}

impl Writer {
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
        if self
            .queue
            .back()
            .is_none_or(|chunk| chunk.bytes.len() >= CHUNK_BYTES)
        {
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
            task::spawn_blocking(move || {
                let mut out = io::stdout().lock();
                out.write_all(&chunk.bytes)?;
                out.flush().map(|()| chunk)
            })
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
