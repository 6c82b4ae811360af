//! The state of one Fetch request in progress, and the reads of its partitions.

mod long_poll;
mod room;

use std::{collections::BTreeMap, sync::Arc};

use self::room::Usage;
pub(super) use self::room::{Room, Turn};
use super::{Key, NodeId, PartitionFetch, READ_COMMITTED, empty_batches, preferred};
use crate::{
    acl::Subject,
    frontend::{Call, Services, quotas::Quota},
    log::{FetchSlice, ReadError, ReadId, ReadOutcome, ReadRequest},
    planted::Planted,
    protocol::{ErrorCode, FetchPartition, FetchRequest},
    replication::{
        ByteRateLimiter, FetchContext, FetchGrant, FetchSessions, FollowerFetch, Partition,
        PartitionState, RateLimit, Reader, SlotId, Tiers,
    },
    storage::Part,
    time::Instant,
};

/// From this version a consumer may read from followers (KIP-392).
const FOLLOWERS_SINCE: i16 = 11;

/// The request fields that apply to all its partitions.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) reader: Reader,
    replica_epoch: i64,
    least_bytes: usize,
    most_bytes: usize,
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
    /// A disk read is running, with a buffer of at most this size.
    Reading(usize),
    /// A disk read is needed and may not start yet.
    NoMemory,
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
    pub(super) memory: usize,
    pub(super) usage: Usage,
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
            usage: Usage::default(),
            must_respond: false,
            has_waited: false,
            limit: None,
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
        self.usage = Usage::default();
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

    pub(super) const fn has_records(&self) -> bool {
        self.bytes > 0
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
        room: Room,
        throttle: &mut ByteRateLimiter,
    ) -> Progress {
        let at = self.cursor;
        let Ok(slot) = self.entries[at].slot else {
            return Progress::Done;
        };
        let (limit, settled) = match self.grant(services, slot, listener) {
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
            settled,
            ..self.read_request(at, id)
        };
        if !self.admit_read(services, throttle, at, &mut request) {
            return Progress::Done;
        }

        let is_remote = self.entries[at].is_remote(services);
        self.fit_read(&mut request, room.turn, is_remote);
        let (partitions, mut context) = services.partitions();
        let must_queue = !room.for_disk_read
            && partitions
                .get(slot)
                .is_some_and(|partition| partition.log().needs_disk(context.now.instant, &request));
        if self.memory > room.response_bytes || (must_queue && self.memory > 0) {
            // Respond with the records so far: waiting while holding them would defeat the budget.
            (request.max_bytes, request.min_one_batch) = (0, false);
            self.must_respond = true;
        } else if must_queue {
            return Progress::NoMemory;
        }

        match partitions.read_with(&mut context, slot, request, self.remote_read(&request)) {
            None => self.reject(services, ErrorCode::NotLeaderOrFollower),
            Some(ReadOutcome::Pending) => {
                let log = partitions.get(slot).map(Partition::log);
                return Progress::Reading(log.map_or(0, |log| log.read_buffer_bytes(&request)));
            }
            Some(ReadOutcome::Ready(slice)) => {
                if is_remote && slice.size == 0 {
                    self.on_missing_block();
                }
                self.fill(services, Ok(slice));
            }
            Some(ReadOutcome::Failed(error)) => self.fill(services, Err(error)),
        }
        Progress::Done
    }

    /// Frees the records before a long poll: the round that ends it reads them again.
    pub(super) fn drop_records(&mut self) {
        for entry in &mut self.entries {
            entry.parts = Vec::new();
        }
    }

    /// Validates the fetch of the partition at the cursor. Returns the read limit, and the offset below which no truncation can
    /// occur.
    fn grant(
        &mut self,
        services: &mut Services<'_>,
        slot: SlotId,
        listener: Option<&str>,
    ) -> Result<Option<(i64, i64)>, ErrorCode> {
        let entry = &mut self.entries[self.cursor];
        // A fetch that queued for memory comes here twice.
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
        // With `settled` at 0, the log returns bytes and never a file range, so a follower only gets verified batches.
        let settled = if entry.hides_empty_batches || self.sender.follower().is_some() {
            0
        } else {
            partition.high_watermark()
        };
        Ok(Some((limit, settled)))
    }

    /// Ends the first round; returns whether it had already ended.
    pub(super) const fn first_round_is_over(&mut self) -> bool {
        std::mem::replace(&mut self.is_position_recorded, true)
    }

    /// Builds the read of one partition. The caller sets its offset limit.
    fn read_request(&self, at: usize, id: ReadId) -> ReadRequest {
        let wanted = &self.entries[at].wanted;
        let left = self.sender.most_bytes.saturating_sub(self.bytes);
        let partition = usize::try_from(wanted.partition_max_bytes).unwrap_or(0);
        ReadRequest {
            id,
            offset: self.entries[at].position,
            max_bytes: u32::try_from(left.min(partition)).unwrap_or(u32::MAX),
            // KIP-74: the first batch of a response is returned whole, however large.
            min_one_batch: self.bytes == 0 && !self.sender.is_over_quota,
            limit: 0,
            settled: 0,
        }
    }

    /// Stores the read result of the partition at the cursor.
    pub(super) fn fill(&mut self, services: &Services<'_>, result: Result<FetchSlice, ReadError>) {
        let result = result.map(|slice| self.fit_slice(slice));
        let max_bytes = self.read_request(self.cursor, ReadId(0)).max_bytes as usize;
        let entry = &mut self.entries[self.cursor];
        let partition = entry
            .slot
            .ok()
            .and_then(|slot| services.partitions.get(slot));
        match result {
            Ok(FetchSlice {
                mut parts,
                mut size,
                next_offset,
                ..
            }) => {
                if entry.hides_empty_batches
                    && let Some(last) = empty_batches::remove(&mut parts)
                {
                    if parts.is_empty() && next_offset < entry.limit {
                        (entry.position, entry.reads_on) = (next_offset, true);
                        return;
                    }
                    // Only an empty batch can take the consumer to the end of the log.
                    if parts.is_empty() {
                        parts.push(Part::Bytes(last));
                    }
                    size = parts.iter().map(Part::len).sum();
                }
                if size > 0
                    && let Err(code) = entry.list_aborted(services, next_offset)
                {
                    return self.reject(services, code);
                }
                if let Some(partition) = partition {
                    // The records may be from before or after a removal that happened during the read.
                    if entry.set_removals(partition, self.sender.reader) {
                        return self.reject(services, ErrorCode::NotLeaderOrFollower);
                    }
                    entry.set_positions(partition, self.sender.reader);
                    // As in Kafka, a reader that is a segment behind does not wait for `min_bytes`.
                    let (log, offset) = (partition.log(), entry.wanted.fetch_offset);
                    self.must_respond |= size > 0
                        && (offset < log.start() || log.is_in_earlier_segment(offset, entry.limit));
                }
                entry.bytes = size;
                self.memory += parts.iter().map(Part::memory).sum::<usize>();
                entry.parts = parts;
                self.bytes += size;
                if self.bytes > 0 && next_offset < entry.limit {
                    entry.padding = max_bytes.saturating_sub(size);
                    self.padding += entry.padding;
                }
            }
            Err(ReadError::OutOfRange { .. }) => self.reject(services, ErrorCode::OffsetOutOfRange),
            Err(ReadError::NotOpen) => self.reject(services, ErrorCode::NotLeaderOrFollower),
            Err(ReadError::Offline | ReadError::Unreadable) => {
                self.reject(services, ErrorCode::KafkaStorageError);
            }
        }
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
