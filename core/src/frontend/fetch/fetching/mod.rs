//! The state of one Fetch request in progress, and the reads of its partitions.

mod long_poll;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{Key, NodeId, PartitionFetch, READ_COMMITTED, empty_batches, preferred};
use crate::{
    acl::Subject,
    frontend::{Call, Services, quotas::Quota},
    log::{
        FetchSlice, HEADER_BYTES, RangeOptions, ReadError, ReadForm, ReadId, ReadOutcome,
        ReadRequest,
    },
    planted::Planted,
    protocol::{ErrorCode, FetchPartition, FetchRequest},
    remote::cache::FetchId,
    replication::{
        ByteRateLimiter, FetchContext, FetchGrant, FetchSessions, FollowerFetch, PartitionState,
        RateLimit, Reader, RemoteRead, SlotId, Tiers,
    },
    storage::Part,
    time::Instant,
};

/// From this version a consumer may read from followers (KIP-392).
const FOLLOWERS_SINCE: i16 = 11;

/// As much as a connection may hold while it waits for its socket. A consumer that is further behind gets file ranges.
const CONSUMER_TAIL_BYTES: usize = 128 << 10;

/// The request fields that apply to all its partitions.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) reader: Reader,
    replica_epoch: i64,
    least_bytes: usize,
    most_bytes: usize,
    /// A response that has this much from the tails or the object store takes no more from there.
    pub(super) memory_bytes_max: usize,
    /// It is a registered broker, not just a client that claims a replica id.
    pub(super) is_broker: bool,
    is_read_committed: bool,
    rack: String,
    pub(super) subject: Option<Arc<Subject>>,
    pub(super) quota: Option<Quota>,
    is_over_quota: bool,
}

impl Sender {
    pub(super) fn new(call: Call, request: &FetchRequest, response_bytes_max: usize) -> Self {
        let reader = if request.replica_id >= 0 {
            Reader::Follower(NodeId(request.replica_id))
        } else {
            Reader::Consumer {
                leader_only: call.version < FOLLOWERS_SINCE,
            }
        };
        Self {
            reader,
            replica_epoch: request.replica_epoch,
            least_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
            most_bytes: usize::try_from(request.max_bytes)
                .unwrap_or(0)
                .min(response_bytes_max),
            memory_bytes_max: 0,
            is_broker: false,
            is_read_committed: request.isolation_level == READ_COMMITTED && request.replica_id < 0,
            subject: None,
            quota: None,
            is_over_quota: false,
            rack: request.rack_id.as_str().to_owned(),
        }
    }

    pub(super) fn limit(&mut self, quota: Quota, allowance: usize) {
        self.quota = Some(quota);
        self.most_bytes = self.most_bytes.min(allowance);
        self.is_over_quota = allowance == 0;
    }

    /// `None` for a consumer.
    pub(super) const fn follower(&self) -> Option<NodeId> {
        match self.reader {
            Reader::Follower(node) => Some(node),
            Reader::Consumer { .. } => None,
        }
    }

    /// Returns whether a consumer has sent its rack and may read from followers.
    pub(super) const fn wants_near_replica(&self) -> bool {
        matches!(self.reader, Reader::Consumer { leader_only: false }) && !self.rack.is_empty()
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Progress {
    Done,
    /// A disk read is running.
    Reading,
}

#[derive(Debug)]
pub(super) struct Fetching {
    pub(super) call: Call,
    pub(super) sender: Sender,
    pub(super) context: FetchContext<Key, FetchPartition>,
    pub(super) entries: Vec<PartitionFetch>,
    /// Positions in `entries`; built on the first partition update while the request is parked.
    by_slot: BTreeMap<SlotId, usize>,
    pub(super) deadline: Instant,
    /// The long poll has ended, so the response is sent regardless of `min_bytes`.
    pub(super) last_round: bool,
    /// The follower's fetch positions have been recorded.
    is_position_recorded: bool,
    /// The index of the partition being read, or to be read next.
    cursor: usize,
    bytes: usize,
    /// The sum of the partitions' padding.
    padding: usize,
    /// How many of those bytes are in memory rather than file ranges.
    memory: usize,
    /// A batch has not fitted into the rest of the response, so the remaining partitions are not read.
    is_full: bool,
    /// The downloads that this round waits for.
    missing_blocks: usize,
    /// The response must be sent without waiting for `min_bytes`.
    must_respond: bool,
    /// This round has waited for a disk read.
    pub(super) has_waited: bool,
    /// The rate limit of the read at the cursor.
    pub(super) limit: Option<RateLimit>,
}

impl Fetching {
    pub(super) fn new(
        call: Call,
        sender: Sender,
        context: FetchContext<Key, FetchPartition>,
        deadline: Instant,
        last_round: bool,
    ) -> Self {
        Self {
            call,
            sender,
            context,
            entries: Vec::new(),
            by_slot: BTreeMap::new(),
            deadline,
            last_round,
            is_position_recorded: false,
            cursor: 0,
            bytes: 0,
            padding: 0,
            memory: 0,
            is_full: false,
            missing_blocks: 0,
            must_respond: false,
            has_waited: false,
            limit: None,
        }
    }

    const fn fetch_id(&self) -> FetchId {
        FetchId {
            connection: self.call.token.connection,
            request: self.call.token.seq,
        }
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = SlotId> {
        self.entries.iter().filter_map(|entry| entry.slot.ok())
    }

    pub(super) const fn session(&self) -> Option<i32> {
        match &self.context {
            FetchContext::Incremental { session_id } => Some(*session_id),
            FetchContext::Sessionless(_) | FetchContext::Full { .. } => None,
        }
    }

    /// Starts a new round.
    pub(super) fn start_over(
        &mut self,
        services: &Services<'_>,
        sessions: &FetchSessions<Key, FetchPartition>,
    ) {
        self.by_slot.clear();
        self.cursor = 0;
        self.bytes = 0;
        self.padding = 0;
        self.memory = 0;
        self.is_full = false;
        self.missing_blocks = 0;
        self.must_respond = false;
        self.has_waited = false;
        let due = sessions.due(&self.context).into_iter();
        let committed = self.sender.is_read_committed;
        let skips = services.planted.has(Planted::SESSION_SKIPS_ACLS) && self.session().is_some();
        let subject = self.sender.subject.as_deref().filter(|_| !skips);
        let slot = |key: &Key| {
            key.authorize(services, subject, self.sender.reader)?;
            key.slot(services)
        };
        self.entries = due
            .map(|(key, wanted)| PartitionFetch::new(slot(&key), key, wanted, committed))
            .collect();
        self.must_respond = self.entries.iter().any(|entry| entry.slot.is_err());
    }

    /// Returns whether a partition changed while this round waited for the disk. Such a request gets no notification.
    pub(super) fn is_outdated(
        &self,
        services: &Services<'_>,
        sessions: &FetchSessions<Key, FetchPartition>,
    ) -> bool {
        let mut entries = self.entries.iter();
        self.has_waited
            && services.now.instant < self.deadline
            && (entries.any(|entry| entry.has_moved(services, self.sender.reader))
                || sessions.due(&self.context).len() != self.entries.len())
    }

    /// Returns whether this round has read all partitions.
    pub(super) const fn is_read(&self) -> bool {
        self.cursor >= self.entries.len()
    }

    /// Advances to the next partition, unless the last read found only empty batches.
    pub(super) fn next_partition(&mut self, now: Instant, throttle: &mut ByteRateLimiter) {
        if std::mem::take(&mut self.entries[self.cursor].reads_on) {
            return;
        }
        if let Some(limit) = self.limit.take() {
            let bytes = self.entries[self.cursor].bytes;
            throttle.charge(now, limit, bytes);
            // Waiting for `min_bytes` would read and charge them again.
            self.must_respond |= bytes > 0;
        }
        self.cursor += 1;
    }

    /// Reads the partition at the cursor. `listener` is set if a preferred read replica may be selected.
    pub(super) fn read_partition(
        &mut self,
        services: &mut Services<'_>,
        id: ReadId,
        listener: Option<&str>,
        throttle: &mut ByteRateLimiter,
    ) -> Progress {
        let at = self.cursor;
        let Ok(slot) = self.entries[at].slot else {
            return Progress::Done;
        };
        let (limit, options) = match self.grant(services, slot, listener) {
            Ok(Some(granted)) => granted,
            Ok(None) => return Progress::Done,
            Err(code) => {
                self.reject(services, code);
                return Progress::Done;
            }
        };
        self.entries[at].limit = limit;
        let mut request = ReadRequest {
            limit,
            form: ReadForm::Range(options),
            ..self.read_request(at, id)
        };
        if !self.admit_read(services, throttle, at, &mut request) {
            return Progress::Done;
        }

        let is_remote = self.entries[at].is_remote(services);
        if is_remote && self.memory >= self.sender.memory_bytes_max {
            (request.max_bytes, request.min_one_batch) = (0, false);
            self.must_respond = true;
        }
        let remote = RemoteRead {
            fetch: Some(self.fetch_id()),
            missing_blocks: self.missing_blocks,
            has_records: self.bytes > 0,
            is_full: request.max_bytes == 0 && !request.min_one_batch,
        };

        let (partitions, mut context) = services.partitions();
        match partitions.read_with(&mut context, slot, request, remote) {
            None => self.reject(services, ErrorCode::NotLeaderOrFollower),
            Some(ReadOutcome::Pending) => return Progress::Reading,
            Some(ReadOutcome::Ready(mut slice)) => {
                self.missing_blocks += usize::from(is_remote && slice.size == 0);
                if is_remote && let [part @ Part::Bytes(_)] = &mut slice.parts[..] {
                    let mut bytes = part.bytes().expect("it has bytes").clone();
                    if options.hides_empty_batches {
                        bytes = empty_batches::remove(bytes);
                    }
                    slice.size = bytes.len();
                    *part = Part::Cached(bytes);
                }
                self.fill(services, Ok(slice));
            }
            Some(ReadOutcome::Failed(error)) => self.fill(services, Err(error)),
        }
        Progress::Done
    }

    /// Drops the ranges whose segments have changed while the round waited for another partition. The next fetch gets the records.
    pub(super) fn drop_stale_records(&mut self, services: &Services<'_>) {
        for entry in self.entries.iter_mut().filter(|_| self.has_waited) {
            let partition = (entry.slot.ok()).and_then(|slot| services.partitions.get(slot));
            if !partition.is_some_and(|it| it.log().still_has(&entry.parts)) {
                (entry.parts, entry.bytes) = (Vec::new(), 0);
            }
        }
    }

    /// Frees the records before a long poll: the round that ends it locates them again.
    pub(super) fn drop_records(&mut self) {
        for entry in &mut self.entries {
            entry.parts = Vec::new();
        }
    }

    /// Validates the fetch of the partition at the cursor. Returns the read limit, and how to read.
    fn grant(
        &mut self,
        services: &mut Services<'_>,
        slot: SlotId,
        listener: Option<&str>,
    ) -> Result<Option<(i64, RangeOptions)>, ErrorCode> {
        let memory_bytes_max = self.tail_bytes_max();
        let entry = &mut self.entries[self.cursor];
        // A partition comes here again after a run of empty batches.
        let is_new =
            !self.is_position_recorded && !std::mem::replace(&mut entry.is_position_recorded, true);
        let planted = services.planted;
        let (partitions, mut context) = services.partitions();
        let partition = partitions.get(slot).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let claim = entry.claim(self.sender.reader);
        let granted = partition.check_fetch(&claim, planted);
        if granted.is_err() && partition.state() == PartitionState::Closed {
            // An incremental fetch does not name its partitions again, so no request opens this log.
            partitions.open(&mut context, slot);
        }
        let limit = match granted? {
            FetchGrant::Read { limit } => limit,
            FetchGrant::Diverging(end) => {
                let partition = partitions.get(slot).ok_or(ErrorCode::NotLeaderOrFollower)?;
                entry.diverge(partition, self.sender.reader, end);
                self.must_respond = true;
                return Ok(None);
            }
        };
        if let Some(node) = self.sender.follower()
            && is_new
        {
            let fetch = FollowerFetch {
                node,
                broker_epoch: self.sender.replica_epoch,
                fetch_offset: claim.fetch_offset,
                log_start: entry.wanted.log_start_offset,
            };
            if let Some(noted) = partitions.note_fetch(&mut context, slot, &fetch) {
                noted?;
            }
        }
        let partition = services
            .partitions
            .get(slot)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        entry.set_positions(partition, self.sender.reader);
        entry.set_removals(partition, self.sender.reader);
        let nearer = listener
            .filter(|_| services.reads_near)
            .and_then(|listener| {
                preferred::find(services, partition, &claim, &self.sender.rack, listener)
            });
        if let Some(nearer) = nearer {
            entry.response.preferred_read_replica = nearer.0;
            self.must_respond = true;
            return Ok(None);
        }
        let limit = entry.isolate(partition, limit);
        // A mirror may have uploaded fillers that this replica never had.
        let is_remote_mirror = partition.log().mirror_history().is_some()
            && Tiers::of(partition).is_remote(entry.wanted.fetch_offset);
        entry.hides_empty_batches = self.sender.follower().is_none()
            && (partition.log().may_have_gaps() || is_remote_mirror);
        let options = RangeOptions {
            settled: partition.high_watermark(),
            memory_bytes_max,
            hides_empty_batches: entry.hides_empty_batches,
            listing: None,
        };
        Ok(Some((limit, options)))
    }

    /// Returns the size of the largest read that may come from a tail.
    fn tail_bytes_max(&self) -> u32 {
        match self.sender.is_broker {
            true if self.memory < self.sender.memory_bytes_max => u32::MAX,
            true => 0,
            false => CONSUMER_TAIL_BYTES.saturating_sub(self.memory) as u32,
        }
    }

    /// Ends the first round; returns whether it had already ended.
    pub(super) const fn first_round_is_over(&mut self) -> bool {
        std::mem::replace(&mut self.is_position_recorded, true)
    }

    /// Returns how many more bytes the response may have.
    const fn room(&self) -> usize {
        match self.is_full {
            true => 0,
            false => self.sender.most_bytes.saturating_sub(self.bytes),
        }
    }

    /// Builds the read of one partition. The caller sets its offset limit and its form.
    fn read_request(&self, at: usize, id: ReadId) -> ReadRequest {
        let wanted = &self.entries[at].wanted;
        let partition = usize::try_from(wanted.partition_max_bytes).unwrap_or(0);
        ReadRequest {
            id,
            offset: self.entries[at].position,
            max_bytes: u32::try_from(self.room().min(partition)).unwrap_or(u32::MAX),
            // KIP-74: the first batch of a response is returned whole, however large.
            min_one_batch: self.bytes == 0 && !self.sender.is_over_quota,
            limit: 0,
            form: ReadForm::Bytes,
        }
    }

    /// Stores the read result of the partition at the cursor.
    pub(super) fn fill(&mut self, services: &Services<'_>, result: Result<FetchSlice, ReadError>) {
        match result {
            Ok(slice) => {
                if let Err(code) = self.add_slice(services, slice) {
                    self.reject(services, code);
                }
            }
            Err(ReadError::OutOfRange { .. }) => self.reject(services, ErrorCode::OffsetOutOfRange),
            Err(ReadError::NotOpen) => self.reject(services, ErrorCode::NotLeaderOrFollower),
            Err(ReadError::Offline | ReadError::Unreadable) => {
                self.reject(services, ErrorCode::KafkaStorageError);
            }
        }
    }

    fn add_slice(&mut self, services: &Services<'_>, slice: FetchSlice) -> Result<(), ErrorCode> {
        let (size, next_offset, room) = (slice.size, slice.next_offset, self.room());
        let max_bytes = self.read_request(self.cursor, ReadId(0)).max_bytes as usize;
        let entry = &mut self.entries[self.cursor];
        let has_more = next_offset < entry.limit;

        // An empty batch is sent only if nothing else can take the consumer to the end of the log.
        if entry.hides_empty_batches && size == HEADER_BYTES && has_more {
            (entry.position, entry.reads_on) = (next_offset, true);
            return Ok(());
        }
        if size > 0 {
            entry.list_aborted(services, next_offset)?;
        }

        if let Some(partition) = entry.slot.ok().and_then(|it| services.partitions.get(it)) {
            // The records may be from before or after a removal that happened during the read.
            if entry.set_removals(partition, self.sender.reader) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            entry.set_positions(partition, self.sender.reader);

            // As in Kafka, a reader that is a segment behind does not wait for `min_bytes`.
            let (log, offset) = (partition.log(), entry.wanted.fetch_offset);
            let is_remote = offset < log.start();
            self.must_respond |=
                size > 0 && (is_remote || log.is_in_earlier_segment(offset, entry.limit));

            // Kafka fills the rest with a part of the next batch. Asking each further partition would cost a read for each.
            let has_ended_segment =
                size > 0 && log.is_in_earlier_segment(next_offset - 1, next_offset);
            self.is_full |= max_bytes == room
                && has_more
                && !has_ended_segment
                && !is_remote
                && self.limit.is_none();
        }

        self.memory += slice
            .parts
            .iter()
            .filter_map(Part::bytes)
            .map(Bytes::len)
            .sum::<usize>();
        self.bytes += size;
        (entry.parts, entry.bytes, entry.counted_end) = (slice.parts, size, next_offset);
        for part in entry.parts.iter_mut().filter(|_| !self.sender.is_broker) {
            if let Part::Bytes(bytes) = part {
                *part = Part::Cached(std::mem::take(bytes));
            }
        }
        if self.bytes > 0 && has_more {
            entry.padding = max_bytes.saturating_sub(size);
            self.padding += entry.padding;
        }
        Ok(())
    }

    fn reject(&mut self, services: &Services<'_>, code: ErrorCode) {
        let entry = &mut self.entries[self.cursor];
        if code != ErrorCode::OffsetOutOfRange || !entry.is_remote(services) {
            entry.reject(code);
        } else if self.sender.follower().is_some() {
            entry.reject(ErrorCode::OffsetMovedToTieredStorage);
        } else if entry.limit == 0 {
            entry.reject(code);
        }
        // Otherwise the records left the disk during the read, and the next fetch downloads them.

        self.must_respond = true;
    }
}
