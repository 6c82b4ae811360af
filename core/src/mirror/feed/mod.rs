//! One mirror partition on its leader: proves that the source continues its log, then copies from it.
//!
//! | stage | request | purpose |
//! | --- | --- | --- |
//! | new, reading | a local read | our last batch |
//! | start, end | ListOffsets | the source's range |
//! | epoch | OffsetForLeaderEpoch | the source epoch of our last batch must reach our end |
//! | comparing | Fetch of our last offset | the source must have the same batch |
//! | fetching | Fetch | |
//!
//! An error, a new connection or a new leader on either side starts over. A change of the partition's metadata record holds all
//! requests back until it is committed.

mod progress;
mod responses;

use std::borrow::Cow;

use self::progress::Progress;
use super::Host;
use crate::{
    batch::HEADER_SIZE,
    client::source::SourceClient,
    controller::{decide::mirrors::Proposal, image::MetadataImage, records::MirrorPartitionV1},
    ids::{ConnectionId, Epoch, NodeId, Offset, TopicPartition, Uuid},
    log::{self, FetchSlice, ReadId, ReadOutcome, ReadRequest},
    planted::Planted,
    protocol::{
        ErrorCode,
        linking::{Cutover, Failure, FailureKind},
    },
    replica_manager::Origin,
    replication::{Partition, SlotId, Tiers, mirroring},
    storage::Part,
    time::Instant,
};

/// A source broker with stale metadata may deny a topic for a moment.
const DOUBT_MS: u64 = 5_000;
const BACKOFF_MS: u64 = 200;
const PROPOSAL_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    New,
    Reading(u64),
    Start,
    End,
    Epoch,
    Comparing,
    Fetching,
}

/// The source's leader, as it was when the checks began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) epoch: Epoch,
    pub(super) connection: ConnectionId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Request(Stage),
    /// A request will follow shortly, so no long poll should start.
    Soon,
    Nothing,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    ticket: u64,
    log_end: Offset,
    wall_ms: i64,
}

#[derive(Debug)]
struct Wanted {
    record: MirrorPartitionV1,
    is_blocking: bool,
    due: Instant,
}

#[derive(Debug)]
pub(super) struct Feed {
    pub(super) name: TopicPartition,
    pub(super) source_id: Uuid,
    pub(super) progress: Progress,
    key: (Uuid, i32),
    slot: SlotId,
    leader_epoch: Option<Epoch>,
    stage: Stage,
    route: Option<Route>,
    sent: Option<Sent>,
    retry_at: Instant,
    last_batch: Option<[u8; HEADER_SIZE]>,
    wanted: Option<Wanted>,
    doubted_since: Option<Instant>,
    /// The ends and sizes of the last two appends. The next fetch overlaps the replication of the later one.
    appends: [(Offset, usize); 2],
}

impl Feed {
    pub(super) fn new(slot: SlotId, partition: &Partition, source_id: Uuid) -> Self {
        Self {
            name: partition.name().clone(),
            source_id,
            progress: Progress::default(),
            key: (partition.topic_id(), partition.name().partition),
            slot,
            leader_epoch: None,
            stage: Stage::New,
            route: None,
            sent: None,
            retry_at: Instant::ORIGIN,
            last_batch: None,
            wanted: None,
            doubted_since: None,
            appends: [(0, 0); 2],
        }
    }

    /// Does the local work that is due. Returns whether the partition follows its source.
    pub(super) fn review(&mut self, host: &mut Host<'_, '_>) -> bool {
        let epoch = host
            .replicas
            .partitions()
            .get(self.slot)
            .and_then(Partition::leader_epoch);
        if epoch != self.leader_epoch {
            (self.leader_epoch, self.wanted, self.appends) = (epoch, None, [(0, 0); 2]);
            self.progress.on_new_leadership();
            self.start_over();
        }
        if epoch.is_none() {
            host.replicas.open_log(&mut host.env.io, self.slot);
            return false;
        }
        let version = self.record(host).version.wrapping_add(1);
        self.wanted.take_if(|it| it.record.version != version);
        if !mirroring::is_mirror(self.partition(host)) {
            self.route = None;
            self.record_cutover(host);
            return false;
        }
        if !host.image().links.is_following(self.key) {
            self.disconnect();
            return false;
        }
        if self.partition(host).log().end() < self.appends[1].0 {
            self.appends = [(0, 0); 2];
            self.back_off(host, "this broker cannot write the records".to_owned());
        }
        self.progress
            .on_high_watermark(self.partition(host).high_watermark());
        if !host.env.io.planted.has(Planted::IDLE_MIRROR_NEVER_TRIMS) {
            self.follow_log_start(host);
        }
        true
    }

    /// Returns the source's leader, if the source still has the same topic.
    pub(super) fn locate(
        &mut self,
        host: &Host<'_, '_>,
        client: &mut SourceClient,
    ) -> Option<(NodeId, Epoch)> {
        client.track(&self.name.topic);
        let ignores_ids = host.env.io.planted.has(Planted::RECREATED_SOURCE_CONTINUED);
        let doubt = match client.cluster().topic(&self.name.topic) {
            _ if client.is_foreign() => Some(FailureKind::ClusterChanged),
            Some(topic) if ignores_ids => {
                self.source_id = topic.id;
                None
            }
            Some(topic) if topic.error == ErrorCode::UnknownTopicOrPartition => {
                Some(FailureKind::TopicDeleted)
            }
            Some(topic) if topic.error.is_error() => {
                self.progress.error = Some(format!("the source returns {}", topic.error));
                None
            }
            Some(topic) => {
                let is_same = [Uuid::ZERO, topic.id].contains(&self.source_id)
                    && topic.partitions.contains_key(&self.name.partition);
                (!is_same).then_some(FailureKind::TopicRecreated)
            }
            None => None,
        };
        if let Some(kind) = doubt {
            if self
                .doubted_since
                .get_or_insert_with(|| host.now())
                .plus_millis(DOUBT_MS)
                <= client.refreshed_at()
            {
                self.fail(host, kind, self.partition(host).log().end());
            }
        } else if let Some(leader) = client.cluster().leader(&self.name) {
            self.doubted_since = None;
            return Some((leader, client.cluster().partition(&self.name)?.leader_epoch));
        }
        self.start_over();
        client.refresh();
        None
    }

    pub(super) fn need(&mut self, host: &mut Host<'_, '_>, route: Route) -> Need {
        if self.route.replace(route) != Some(route) {
            self.start_over();
        }
        if self.sent.is_some() || host.now() < self.retry_at {
            return Need::Nothing;
        }
        if !mirroring::is_appendable(self.partition(host)) {
            self.back_off(host, "too few replicas are in sync here".to_owned());
            return Need::Nothing;
        }
        if self.stage == Stage::New {
            self.read_last_batch(host);
        }
        if self.stage < Stage::Start
            || self.is_blocked()
            || self.partition(host).high_watermark() < self.appends[0].0
        {
            return Need::Soon;
        }
        Need::Request(self.stage)
    }

    pub(super) fn on_sent(&mut self, host: &Host<'_, '_>, ticket: u64) {
        let log_end = self.partition(host).log().end();
        self.sent = Some(Sent {
            ticket,
            log_end,
            wall_ms: host.wall_ms(),
        });
    }

    /// Returns when the request with this ticket was sent, if its response still applies.
    pub(super) fn accept(&mut self, host: &mut Host<'_, '_>, ticket: u64) -> Option<i64> {
        let follows = self.review(host);
        let sent = self.sent.take_if(|it| it.ticket == ticket)?;
        (follows && !self.is_blocked() && sent.log_end == self.partition(host).log().end())
            .then_some(sent.wall_ms)
    }

    pub(super) fn on_read(&mut self, now: Instant, id: ReadId, slice: Option<&FetchSlice>) {
        if self.stage != Stage::Reading(id.0) {
            return;
        }
        (self.stage, self.last_batch) = match slice.map(|it| it.parts.first()) {
            Some(Some(Part::Bytes(bytes))) => (Stage::Start, bytes.first_chunk().copied()),
            Some(None) => (Stage::Start, None),
            Some(Some(Part::File(_))) => unreachable!("unsettled records are returned as bytes"),
            None => {
                self.retry_at = now.plus_millis(BACKOFF_MS);
                (Stage::New, None)
            }
        };
    }

    pub(super) fn back_off(&mut self, host: &Host<'_, '_>, error: String) {
        self.progress.error = Some(error);
        self.retry_at = host.now().plus_millis(BACKOFF_MS);
        self.start_over();
    }

    pub(super) const fn disconnect(&mut self) {
        self.doubted_since = None;
        self.start_over();
    }

    pub(super) fn poll_proposal(&mut self, now: Instant) -> Option<Proposal> {
        let wanted = self.wanted.as_mut().filter(|it| it.due <= now)?;
        wanted.due = now.plus_millis(PROPOSAL_MS);
        Some(Proposal::Partition(
            self.leader_epoch?,
            wanted.record.clone(),
        ))
    }

    pub(super) fn source_epoch(&self) -> Epoch {
        self.route.map_or(Epoch(-1), |it| it.epoch)
    }

    /// Returns the source epoch of our last record, if it is known.
    pub(super) fn last_epoch(&self, host: &Host<'_, '_>) -> Option<Epoch> {
        self.record(host)
            .source_epoch_at(self.partition(host).log().end() - 1)
            .filter(|it| it.0 >= 0)
    }

    pub(super) fn fetch_offset(&self, host: &Host<'_, '_>) -> Offset {
        let end = self.partition(host).log().end();
        (end - i64::from(self.stage == Stage::Comparing)).max(self.progress.listed.start)
    }

    /// Returns the size of the responses that wait for the disk.
    pub(super) fn unwritten_bytes(&self, host: &Host<'_, '_>) -> usize {
        let written = self.partition(host).log().written_end();
        self.appends
            .iter()
            .filter(|(end, _)| *end > written)
            .map(|(_, bytes)| bytes)
            .sum()
    }

    /// Returns whether a change of the local replica may allow a request.
    pub(super) fn is_waiting(&self) -> bool {
        self.sent.is_none() && (self.leader_epoch.is_none() || self.route.is_some())
    }

    pub(super) fn is_new(&self) -> bool {
        self.stage == Stage::New
    }

    pub(super) fn is_following(&self, image: &MetadataImage) -> bool {
        image.links.is_following(self.key)
    }

    const fn start_over(&mut self) {
        (self.stage, self.sent) = (Stage::New, None);
        self.progress.heard_at = None;
    }

    fn read_last_batch(&mut self, host: &mut Host<'_, '_>) {
        let log = self.partition(host).log();
        let (start, end) = (log.start(), log.end());
        if start == end {
            (self.stage, self.last_batch) = (Stage::Start, None);
        } else if log.written_end() == end {
            let id = ReadId(host.shared.next_id());
            let request = ReadRequest {
                offset: end - 1,
                max_bytes: 1,
                min_one_batch: true,
                limit: end,
                settled: 0,
                id,
            };
            self.stage = Stage::Reading(id.0);
            match host
                .replicas
                .read(&mut host.env.io, Origin::Mirror, self.slot, request)
            {
                Some(ReadOutcome::Pending) => _ = host.shared.reads.insert(id.0, self.slot),
                Some(ReadOutcome::Ready(slice)) => self.on_read(host.now(), id, Some(&slice)),
                Some(ReadOutcome::Failed(_)) | None => self.on_read(host.now(), id, None),
            }
        }
    }

    fn follow_log_start(&mut self, host: &mut Host<'_, '_>) {
        let partition = self.partition(host);
        let (tiers, committed) = (Tiers::of(partition), partition.high_watermark());
        let Some(start) = self
            .progress
            .source_start
            .take_if(|it| *it <= committed)
            .filter(|it| *it > tiers.start())
        else {
            return;
        };
        let is_tiered = tiers.is_tiered();
        let (partitions, log_starts) = host.replicas.for_clients();
        if is_tiered {
            partitions.delete_remote(self.slot, start);
        } else {
            log_starts.want(self.slot, start);
        }
    }

    /// Records where the mirrored records end, once they and the abort markers are committed.
    fn record_cutover(&mut self, host: &mut Host<'_, '_>) {
        if mirroring::is_read_only(self.partition(host)) {
            if self.retry_at <= host.now() {
                self.retry_at = host.now().plus_millis(BACKOFF_MS);
                host.replicas.for_clients().0.with(
                    &mut host.env.io,
                    self.slot,
                    mirroring::finish_cutover,
                );
            }
            return;
        }
        let (partition, known) = (self.partition(host), self.record(host).cutover);
        let log = partition.log();
        let offset = log::mirroring::mirrored_end(
            log,
            log::mirroring::history(log).expect("it was a mirror"),
        );
        if self.wanted.is_none()
            && known.is_none_or(|it| it.offset != offset)
            && partition.last_stable_offset() >= offset
        {
            let cutover = Cutover {
                offset,
                aborted: log
                    .aborted_transactions(offset, offset + 1)
                    .filter(|it| it.first_offset < offset)
                    .count() as u64,
                source_end: self.progress.source_end.or_else(|| known?.source_end),
                time_ms: host.wall_ms(),
            };
            self.propose(host, true, |it| it.cutover = Some(cutover));
        }
    }

    fn fail(&mut self, host: &Host<'_, '_>, kind: FailureKind, offset: Offset) {
        self.progress.verified_in = None;
        self.start_over();
        self.propose(host, true, |it| it.failure = Some(Failure { kind, offset }));
    }

    fn propose(
        &mut self,
        host: &Host<'_, '_>,
        is_blocking: bool,
        change: impl FnOnce(&mut MirrorPartitionV1),
    ) {
        if !self.is_blocked() {
            let mut record = self.record(host).into_owned();
            record.version = record.version.wrapping_add(1);
            record.complete = self.progress.complete.unwrap_or(record.complete);
            change(&mut record);
            self.wanted = Some(Wanted {
                record,
                is_blocking,
                due: host.now(),
            });
        }
    }

    fn is_blocked(&self) -> bool {
        self.wanted.as_ref().is_some_and(|it| it.is_blocking)
    }

    fn record<'a>(&self, host: &Host<'_, 'a>) -> Cow<'a, MirrorPartitionV1> {
        host.image().links.partition(self.key)
    }

    fn partition<'a>(&self, host: &'a Host<'_, '_>) -> &'a Partition {
        host.replicas
            .partitions()
            .get(self.slot)
            .expect("the review found the replica")
    }
}
