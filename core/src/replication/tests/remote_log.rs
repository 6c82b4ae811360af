//! A leader whose older records are only in a model object store.

use std::{collections::BTreeMap, iter::from_fn, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{
    node::KEY,
    table::{Table, at, batch, leading, new_partition},
};
use crate::{
    config::{LogConfig, tiering::TierConfig},
    controller::{image::Manifest, records::RemoteSegmentV1},
    ids::{Epoch, Offset},
    log::{
        AbortedTxn, LookupOutcome, LookupTarget, ReadError, ReadForm, ReadId, ReadOutcome,
        ReadRequest,
    },
    planted::PlantedSet,
    remote::{
        StoreError, StoreOp,
        format::{Block, BlockEntry, Index},
        keys::{Keys, ObjectName},
        tests::index,
    },
    replication::{Outcome, RemoteRead, SlotId},
};

pub(super) const LOOKUP_TIMEOUT_MS: u64 = 1_000;

/// A download, by its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Get {
    Index(Offset),
    RepairIndex(Offset),
    Block(Offset),
}

pub(super) type Found = Result<Option<Offset>, ReadError>;

pub(super) const fn timestamp(offset: Offset) -> i64 {
    1_000 + 10 * offset
}

/// Each block has a transaction of its own.
pub(super) const fn aborted(block: Offset) -> AbortedTxn {
    AbortedTxn {
        producer_id: 7,
        first_offset: block,
        last_offset: block + 1,
        last_stable_offset: 0,
    }
}

pub(super) fn segment(base: Offset) -> RemoteSegmentV1 {
    RemoteSegmentV1 {
        max_timestamp: timestamp(base + 7),
        ..index(base..base + 8, 3, 1).segment
    }
}

/// Requests the rest of a block.
pub(super) const fn whole(offset: Offset) -> ReadRequest {
    ReadRequest {
        offset,
        max_bytes: 1_000,
        min_one_batch: true,
        limit: Offset::MAX,
        form: ReadForm::Bytes,
        id: ReadId(1),
    }
}

pub(super) const fn one_batch(offset: Offset) -> ReadRequest {
    ReadRequest {
        max_bytes: 1,
        ..whole(offset)
    }
}

/// A remote segment has four blocks, each of 170 bytes and two batches with one record. The local log has two records.
pub(super) struct RemoteLog {
    pub(super) table: Table,
    pub(super) slot: SlotId,
    objects: BTreeMap<ObjectName, Bytes>,
    pub(super) is_store_down: bool,
    manifest: Manifest,
    running: Vec<(u64, ObjectName, Range<u64>)>,
    started: Vec<Get>,
}

impl RemoteLog {
    /// The local log starts where the remote one ends.
    pub(super) fn new(end: Offset) -> Self {
        Self::with(end, end, PlantedSet::NONE)
    }

    pub(super) fn with(end: Offset, local_start: Offset, planted: PlantedSet) -> Self {
        let mut table = Table::new(planted);
        let slot = table.add_open(new_partition(0, leading(&[1], &[1])));
        table.produce(slot, batch(local_start, 1));
        for offset in local_start..local_start + 2 {
            table.produce(slot, batch(1, timestamp(offset)));
        }
        table.with(slot, |it, log, effects| {
            it.delete_before(log, local_start, effects)
        });
        assert_eq!(table.get(slot).log().start(), local_start);
        Self::on(table, slot, end)
    }

    /// The local log is empty, and starts where the remote one ends.
    pub(super) fn without_local_segments(end: Offset) -> Self {
        let mut table = Table::new(PlantedSet::NONE);
        let mut partition = new_partition(0, leading(&[1], &[1]));
        partition.hint.log_start = end;
        let slot = table.add_open(partition);
        let log = table.get(slot).log().probe();
        assert_eq!((log.start, log.segments.len()), (end, 0));
        Self::on(table, slot, end)
    }

    fn on(mut table: Table, slot: SlotId, end: Offset) -> Self {
        table.partitions.store().enable(Keys::new("cluster"));
        table.partitions.store().set_sources(Vec::new());
        (table.partitions).configure_remote(at(0), None, LOOKUP_TIMEOUT_MS);

        let mut log = Self {
            table,
            slot,
            objects: BTreeMap::new(),
            is_store_down: false,
            manifest: Manifest::default(),
            running: Vec::new(),
            started: Vec::new(),
        };
        for segment in (0..end).step_by(8).map(segment) {
            log.upload(segment, timestamp);
            log.commit(segment);
        }
        log
    }

    pub(super) fn upload(&mut self, segment: RemoteSegmentV1, timestamp: fn(Offset) -> i64) {
        let mut index = Index {
            log: self.manifest.header(KEY),
            segment,
            blocks: Vec::new(),
            producers: format!("producers at {}", segment.end).into(),
        };
        for base in (segment.base..segment.end).step_by(2) {
            let batches = [base, base + 1].map(|offset| {
                let mut batch = batch(1, timestamp(offset));
                assert!(batch.assign(offset, Epoch(2)));
                batch.to_bytes()
            });
            let batches = batches.concat();
            let header = Block::header([aborted(base)].into_iter(), batches.len());
            let block = [&header[..], &batches[..]].concat();
            index.blocks.push(BlockEntry {
                end: base + 2,
                max_timestamp: timestamp(base).max(timestamp(base + 1)),
                chunk: base,
                position: 3,
                len: block.len().try_into().unwrap(),
                crc: crc32c::crc32c(&block),
            });
            let chunk = [&[0; 3][..], &block[..], &[0; 3][..]].concat();
            self.objects.insert(index.name().chunk(base), chunk.into());
        }
        self.objects.insert(index.name(), index.encode());
    }

    pub(super) fn commit(&mut self, segment: RemoteSegmentV1) {
        let mut record = self.manifest.header(KEY);
        record.segment = Some(segment);
        self.manifest.apply(&record);
        self.allow_skipping(0..0);
    }

    pub(super) fn set_start(&mut self, start: Offset) {
        let mut record = self.manifest.header(KEY);
        record.start = start;
        self.manifest.apply(&record);
        self.allow_skipping(0..0);
    }

    pub(super) fn allow_skipping(&mut self, offsets: Range<Offset>) {
        let config = TierConfig::of(&LogConfig {
            remote_storage_enable: true,
            ..LogConfig::default()
        });
        let manifest = Some(Arc::new(self.manifest.clone()));
        self.table.with(self.slot, |it, log, _| {
            it.update_tiers(config, manifest, vec![offsets], log.planted)
        });
    }

    pub(super) fn lose(&mut self, object: Get) {
        self.objects.retain(|name, _| describe(*name) != object);
    }

    fn poll_store(&mut self) {
        for request in from_fn(|| self.table.partitions.store().poll_request()) {
            let StoreOp::Get { key, range } = request.op else {
                panic!("unexpected {request:?}");
            };
            let name = Keys::new("cluster").parse(&key).unwrap();
            self.started.push(describe(name));
            self.running.push((request.id, name, range));
        }
    }

    /// Returns the downloads that have started since the last call.
    pub(super) fn take_started(&mut self) -> Vec<Get> {
        self.poll_store();
        std::mem::take(&mut self.started)
    }

    /// Completes the downloads in flight, and returns whether there were any.
    pub(super) fn complete_downloads(&mut self) -> bool {
        self.poll_store();
        let running = std::mem::take(&mut self.running);
        for (id, name, range) in &running {
            let result = match self.objects.get(name) {
                _ if self.is_store_down => Err(StoreError::Failed("down".to_owned())),
                Some(it) => Ok(it.slice(range.start as usize..it.len().min(range.end as usize))),
                None => Err(StoreError::Missing),
            };
            (self.table.partitions).on_store_result(at(self.table.ms), *id, &result);
        }
        !running.is_empty()
    }

    /// Reads once, and returns the offsets of the result.
    pub(super) fn read(
        &mut self,
        request: ReadRequest,
        read: RemoteRead,
    ) -> Result<Range<Offset>, ReadError> {
        let slot = self.slot;
        let outcome = (self.table).step(|it, context| it.read_with(context, slot, request, read));
        let slice = match outcome.unwrap() {
            ReadOutcome::Ready(slice) => slice,
            ReadOutcome::Failed(error) => return Err(error),
            ReadOutcome::Pending => {
                self.table.settle();
                let mut outcomes = self.table.take_outcomes().into_iter();
                let done = outcomes.find_map(|it| match it {
                    Outcome::Read(_, result) => Some(result),
                    _ => None,
                });
                done.unwrap()?
            }
        };
        Ok(slice.base_offset..slice.next_offset)
    }

    /// Reads until that needs no further download. No time passes.
    pub(super) fn read_through(
        &mut self,
        request: ReadRequest,
    ) -> Result<Range<Offset>, ReadError> {
        for _ in 0..10 {
            let offsets = self.read(request, RemoteRead::default())?;
            if !offsets.is_empty() || !self.complete_downloads() {
                return Ok(offsets);
            }
        }
        panic!("the downloads do not end: {:?}", self.started);
    }

    /// Searches the local log.
    pub(super) fn begin_lookup(&mut self, target: LookupTarget) {
        let slot = self.slot;
        let outcome = (self.table).step(|it, context| it.look_up(context, slot, ReadId(2), target));
        assert_eq!(outcome, Some(LookupOutcome::Pending));
        self.table.settle();
    }

    pub(super) fn take_found(&mut self) -> Vec<Found> {
        let outcomes = self.table.take_outcomes().into_iter();
        let found = outcomes.filter_map(|outcome| match outcome {
            Outcome::Lookup(_, found) => Some(found.map(|it| it.map(|it| it.offset))),
            _ => None,
        });
        found.collect()
    }

    /// No time passes.
    pub(super) fn look_up(&mut self, target: LookupTarget) -> Found {
        self.begin_lookup(target);
        assert!(
            (0..50).any(|_| !self.complete_downloads()),
            "{:?}",
            self.started
        );
        let found = self.take_found();
        assert_eq!(found.len(), 1, "{found:?} after {:?}", self.started);
        found[0]
    }
}

const fn describe(name: ObjectName) -> Get {
    match (name.is_index, name.attempt) {
        (true, 1) => Get::Index(name.base),
        (true, _) => Get::RepairIndex(name.base),
        (false, _) => Get::Block(name.offset),
    }
}
