//! The fetching part of a ShareFetch: reads the session's partitions in rounds, and reserves their available records.

use super::{
    memory::Memory,
    partition::Wait,
    quarantine::Access,
    request::Results,
    reserving::{Aborted, reserve},
    sessions::SessionKey,
    table::Table,
};
use crate::{
    frontend::Services,
    id_ranges::SHARE_READS,
    ids::{ConnectionId, Epoch, Offset, TopicIdPartition},
    log::{
        AbortedTxn, FetchSlice, Listing, Log, RangeOptions, ReadError, ReadForm, ReadId,
        ReadOutcome, ReadRequest,
    },
    protocol::ErrorCode,
    remote::cache::FetchId,
    replication::{Partition, RemoteRead, SlotId, Tiers},
    share::{Claim, Isolation, ShareKey, ShareSettings, Window},
    storage::Part,
    time::Instant,
};

/// The state that a search borrows for one step.
pub(super) struct Context<'a, 'broker> {
    pub(super) services: &'a mut Services<'broker>,
    pub(super) table: &'a mut Table,
    pub(super) memory: &'a mut Memory,
    pub(super) connection: ConnectionId,
    pub(super) results: &'a mut Results,
    pub(super) session: &'a SessionKey,
    pub(super) settings: ShareSettings,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) deadline: Instant,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) max_records: i64,
    /// `max_records` also holds within a batch.
    pub(super) is_exact: bool,
}

#[derive(Debug)]
struct Target {
    key: ShareKey,
    /// The share partition that lists this fetch.
    id: Option<u64>,
    /// The offset and limit of a read that gave too little, and its size. Reading again is futile until they change.
    futile: Option<((Offset, Offset), usize)>,
}

/// The visit of one target within a round.
#[derive(Debug)]
pub(super) struct Visit {
    /// The end of the batches that were examined.
    pub(super) from: Offset,
    /// The offset and limit of the last read.
    pub(super) read: (Offset, Offset),
    /// The most that the fetch provides here; `None` if it may take no record.
    isolation: Option<Isolation>,
    pub(super) claim: Claim,
    /// The last read only measured the batches, for `min_bytes`.
    is_measuring: bool,
}

#[derive(Debug)]
pub(super) struct Search {
    fetch: u64,
    /// The unused part of the request's limits.
    limits: Limits,
    targets: Vec<Target>,
    access: Access,
    next: usize,
    /// Set while a disk read is in flight.
    visit: Option<Visit>,
    has_records: bool,
    /// The downloads that this round waits for.
    missing_blocks: usize,
    is_last_round: bool,
}

impl Search {
    pub(super) fn new(fetch: u64, keys: impl Iterator<Item = ShareKey>, limits: Limits) -> Self {
        let targets = keys
            .map(|key| Target {
                key,
                id: None,
                futile: None,
            })
            .collect();
        Self {
            fetch,
            limits,
            targets,
            access: Access::Regular,
            next: 0,
            visit: None,
            has_records: false,
            missing_blocks: 0,
            is_last_round: false,
        }
    }

    pub(super) const fn deadline(&self) -> Instant {
        self.limits.deadline
    }

    /// Returns whether no round is in progress.
    pub(super) const fn is_waiting(&self) -> bool {
        self.visit.is_none()
    }

    /// Makes the next round the last, and lets it take whatever there is.
    pub(super) fn end_wait(&mut self) {
        self.is_last_round = true;
        self.drop_min_bytes();
    }

    fn drop_min_bytes(&mut self) {
        if std::mem::take(&mut self.limits.min_bytes) > 1 {
            self.targets
                .iter_mut()
                .for_each(|target| target.futile = None);
        }
    }

    /// Removes the fetch from its share partitions.
    pub(super) fn end(self, table: &mut Table, memory: &mut Memory, now: Instant) {
        memory.stop_waiting(self.fetch);
        for id in self.targets.iter().filter_map(|target| target.id) {
            if let Some(partition) = table.get_mut(id) {
                partition.fetches.remove(&self.fetch);
                partition.used_at = now;
            }
        }
    }

    /// Starts a round, unless one waits for the disk. Returns whether the search is over.
    pub(super) fn run(&mut self, cx: &mut Context<'_, '_>) -> bool {
        if self.visit.is_some() {
            return false;
        }
        (self.next, self.missing_blocks) = (0, 0);
        self.access = if cx.table.has_quarantined(&cx.session.group) {
            let keys = self.targets.iter().map(|target| &target.key);
            Access::of(
                cx.services,
                cx.table,
                &cx.settings,
                &cx.session.member,
                keys,
            )
        } else {
            Access::Regular
        };
        self.resume(cx, None)
    }

    /// Continues the round with the result of its disk read; `None` if the share partition was dropped.
    pub(super) fn on_read(
        &mut self,
        cx: &mut Context<'_, '_>,
        result: Option<Result<FetchSlice, ReadError>>,
    ) -> bool {
        let mut visit = self.visit.take().expect("the fetch waits for a read");
        if result.is_some_and(|result| self.take(cx, &mut visit, result)) {
            return self.resume(cx, Some(visit));
        }
        self.finish_visit(cx, &visit);
        self.resume(cx, None)
    }

    fn resume(&mut self, cx: &mut Context<'_, '_>, mut started: Option<Visit>) -> bool {
        while started.is_some()
            || (self.next < self.targets.len()
                && self.limits.max_records > 0
                && self.limits.max_bytes > 0)
        {
            let mut visit = started.take().unwrap_or_else(|| self.start_visit(cx));
            while let Some(outcome) = self.read(cx, &mut visit) {
                let result = match outcome {
                    ReadOutcome::Pending => {
                        self.visit = Some(visit);
                        return false;
                    }
                    ReadOutcome::Ready(slice) => Ok(slice),
                    ReadOutcome::Failed(error) => Err(error),
                };
                if !self.take(cx, &mut visit, result) {
                    break;
                }
            }
            self.finish_visit(cx, &visit);
        }
        let gathered: usize = self
            .targets
            .iter()
            .filter_map(|target| Some(target.futile?.1))
            .sum();
        if self.limits.min_bytes > 1 && gathered >= self.limits.min_bytes && !self.has_records {
            self.drop_min_bytes();
            return self.run(cx);
        }
        // A member should move to a new leader at once. Other errors may last, and must not end every wait.
        let errors = || {
            self.targets
                .iter()
                .map(|target| cx.results.error(target.key.partition))
        };
        let has_failed = errors().any(|error| error == Some(ErrorCode::NotLeaderOrFollower))
            || errors().all(|error| error.is_some());
        self.has_records || self.is_last_round || (has_failed && !self.targets.is_empty())
    }

    fn start_visit(&self, cx: &Context<'_, '_>) -> Visit {
        let key = &self.targets[self.next].key;
        let isolation = self.access.isolation(cx.table, key, self.has_records);
        let Limits {
            max_records,
            is_exact,
            ..
        } = self.limits;
        let provided = isolation.unwrap_or(Isolation::None);
        Visit {
            from: 0,
            read: (0, 0),
            isolation,
            is_measuring: false,
            claim: Claim::new(self.fetch, max_records, is_exact, provided),
        }
    }

    fn finish_visit(&mut self, cx: &mut Context<'_, '_>, visit: &Visit) {
        let acquired = visit.claim.acquired();
        if !acquired.is_empty() {
            let partition = self.targets[self.next].key.partition;
            let delivery = cx.results.delivery(partition).expect("records were added");
            delivery.acquired = acquired.to_vec();
            self.limits.max_records -= acquired
                .iter()
                .map(|(offsets, _)| offsets.end - offsets.start)
                .sum::<i64>();
        }
        if visit.claim.has_suspects() {
            self.limits.max_records = 0;
        }
        self.next += 1;
    }

    /// Starts the next read of the current target; `None` if it has nothing for this fetch now.
    fn read(&mut self, cx: &mut Context<'_, '_>, visit: &mut Visit) -> Option<ReadOutcome> {
        let target = &mut self.targets[self.next];
        let name = target.key.partition;
        if cx.results.error(name).is_some() {
            return None;
        }
        let id = match cx.table.load(cx.services, &target.key) {
            // A visit ends with its share partition.
            Ok(id) => id.filter(|_| visit.from == 0 || id == target.id)?,
            Err(error) => {
                cx.results.fail(name, error);
                return None;
            }
        };
        target.id = Some(id);
        let partition = cx.table.get_mut(id)?;
        partition.fetches.insert(self.fetch);
        let replica = cx.services.partitions.get(partition.slot)?;
        visit.read = partition.readable(replica, visit.from, &cx.settings)?;
        if target.futile.is_some_and(|(read, _)| read == visit.read) {
            return None;
        }
        let window = partition.window()?;
        let needed = window.isolation_at(visit.read.0, &cx.settings);
        if needed > visit.isolation? {
            return None;
        }
        if !cx.memory.may_read() {
            cx.memory.wait(self.fetch);
            return None;
        }

        let slot = partition.slot;
        visit.is_measuring = self.limits.min_bytes > 1 && !self.has_records;
        let max_bytes = match visit.is_measuring {
            true => self.limits.min_bytes.min(self.limits.max_bytes),
            false => self.limits.max_bytes,
        };
        let request = ReadRequest {
            offset: visit.read.0,
            max_bytes: u32::try_from(max_bytes).unwrap_or(u32::MAX),
            // Only the first batch of a response may exceed its size.
            min_one_batch: !self.has_records,
            limit: visit.read.1,
            form: ReadForm::Range(RangeOptions {
                settled: replica.high_watermark(),
                listing: (!visit.is_measuring)
                    .then(|| listing(cx.services, (slot, window), visit, &cx.settings)),
                ..RangeOptions::default()
            }),
            id: ReadId(SHARE_READS + id),
        };
        let (partitions, mut context) = cx.services.partitions();
        let remote = self.remote_read(cx.connection);
        let outcome = partitions.read_with(&mut context, slot, request, remote)?;
        if matches!(outcome, ReadOutcome::Pending) {
            partition.reader = Some(self.fetch);
            let log = partitions.get(slot).map(Partition::log);
            cx.memory
                .start_read(id, log.map_or(0, |log| log.read_buffer_bytes(&request)));
        }
        Some(outcome)
    }

    const fn fetch_id(&self, connection: ConnectionId) -> FetchId {
        FetchId {
            connection,
            request: self.fetch,
        }
    }

    const fn remote_read(&self, connection: ConnectionId) -> RemoteRead {
        RemoteRead {
            fetch: Some(self.fetch_id(connection)),
            missing_blocks: self.missing_blocks,
            has_records: self.has_records,
            is_full: false,
        }
    }

    fn on_missing_block(&mut self, cx: &mut Context<'_, '_>) {
        self.missing_blocks += 1;
        if !self.has_records {
            let fetch = self.fetch_id(cx.connection);
            (cx.services.partitions).await_downloads(fetch, self.limits.deadline);
        }
    }

    /// Reserves records from a read; returns whether the visit goes on.
    fn take(
        &mut self,
        cx: &mut Context<'_, '_>,
        visit: &mut Visit,
        result: Result<FetchSlice, ReadError>,
    ) -> bool {
        let target = &mut self.targets[self.next];
        let name = target.key.partition;
        let id = target.id.expect("the target was read");
        let slice = match result {
            // The end of the download wakes the fetch.
            Ok(FetchSlice { size: 0, .. }) | Err(ReadError::OutOfRange { .. })
                if is_remote(cx, id, visit.read.0) =>
            {
                self.on_missing_block(cx);
                return false;
            }
            Ok(slice) => slice,
            Err(error) => {
                fail_read(cx, name, id, error);
                target.futile = Some((visit.read, 0));
                return false;
            }
        };
        let is_too_small = visit.is_measuring
            && slice.size < self.limits.min_bytes
            && slice.next_offset >= visit.read.1;
        if slice.size == 0 || is_too_small {
            target.futile = Some((visit.read, slice.size));
            return false;
        }
        if visit.is_measuring {
            self.drop_min_bytes();
            return true;
        }

        let Some(partition) = cx.table.change(id) else {
            return false;
        };
        let offsets = visit.read.0..slice.next_offset;
        let Some(aborted) =
            list_aborted(cx.services, partition.slot, partition.leader_epoch, offsets)
        else {
            return false;
        };
        let aborted = Aborted::of(&aborted, &cx.settings);
        let window = partition
            .window_mut()
            .expect("only an active share partition is read");
        let batches = reserve(window, &slice, visit, &aborted, &cx.settings);
        window.normalize();
        let is_downloaded = slice.headers.is_empty();
        let waiter = (!batches.is_empty()).then_some((self.fetch, Wait::Delivery));
        partition.write(waiter);
        if waiter.is_some() {
            let size: usize = batches.iter().map(Part::len).sum();
            if is_downloaded {
                cx.memory.hold(size);
            }
            cx.results.deliver(name, id).records.extend(batches);
            self.limits.max_bytes = self.limits.max_bytes.saturating_sub(size);
            self.has_records = true;
        }
        if visit.from <= visit.read.0 {
            target.futile = Some((visit.read, 0));
        }
        visit.from > visit.read.0 && !visit.claim.is_full() && self.limits.max_bytes > 0
    }
}

/// Asks for the headers of about as many records as the visit can take.
fn listing(
    services: &Services<'_>,
    (slot, window): (SlotId, &Window),
    visit: &Visit,
    settings: &ShareSettings,
) -> Listing {
    let (from, limit) = visit.read;
    let records = visit.claim.left().min(settings.max_locks);
    let offsets = from..from.saturating_add(records).min(limit);
    let until = window.reach(offsets, &visit.claim, settings).max(from + 1);
    let log = services.partitions.get(slot).map(Partition::log);
    let has_aborted = |log: &Log| log.aborted_transactions(from, until).next().is_some();
    Listing {
        until,
        verifies_transactional: settings.is_read_committed && log.is_some_and(has_aborted),
    }
}

fn fail_read(cx: &mut Context<'_, '_>, name: TopicIdPartition, id: u64, error: ReadError) {
    match error {
        // The log start has moved, and the window follows.
        ReadError::OutOfRange { .. } => _ = cx.table.change(id),
        ReadError::NotOpen => cx.results.fail(name, ErrorCode::NotLeaderOrFollower),
        ReadError::Offline | ReadError::Unreadable => {
            cx.results.fail(name, ErrorCode::KafkaStorageError)
        }
    }
}

/// Returns `None` if the leader or its log start has changed since the read began.
fn list_aborted(
    services: &Services<'_>,
    slot: SlotId,
    epoch: Epoch,
    offsets: std::ops::Range<Offset>,
) -> Option<Vec<AbortedTxn>> {
    services
        .partitions
        .get(slot)
        .filter(|it| it.leader_epoch() == Some(epoch) && it.log().is_open())?;
    services.partitions.aborted(slot, offsets)
}

fn is_remote(cx: &mut Context<'_, '_>, id: u64, offset: Offset) -> bool {
    let replica = cx
        .table
        .get_mut(id)
        .and_then(|it| cx.services.partitions.get(it.slot));
    replica.is_some_and(|it| Tiers::of(it).is_remote(offset))
}
