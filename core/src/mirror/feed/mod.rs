//! One mirror partition on its leader: proves that the source continues its log, then copies from it.
//!
//! | stage | waits for | then |
//! | --- | --- | --- |
//! | new | a log that takes appends | reading, or start if the log is empty |
//! | reading | our last batch, from the disk | start |
//! | start | ListOffsets: the source's log start | end |
//! | end | ListOffsets: its high watermark | epoch, if both sides know epochs; else comparing or fetching |
//! | epoch | OffsetForLeaderEpoch: our last batch's epoch must reach our end | comparing; fetching if the source has deleted that batch |
//! | comparing | Fetch of our last offset: the source must have the same batch | fetching; new, once, if only the records can show that |
//! | fetching | Fetch | fetching |
//!
//! An error, a new connection or a new leader on either side starts over at new. A source that contradicts the mirror makes the
//! feed propose a failure. Such a proposal holds all requests back until it is committed, so that no successor of this leader
//! finds records that the metadata does not explain.

mod checks;
mod gap;
mod last_batch;
mod log_start;
mod progress;
mod responses;

use std::borrow::Cow;

pub(super) use self::{checks::Stage, log_start::Retention, responses::Fetched};
use self::{last_batch::LastBatch, log_start::HeldStart, progress::Progress};
use super::Host;
use crate::{
    client::source::SourceClient,
    controller::{image::MetadataImage, records::MirrorPartitionV1},
    ids::{ConnectionId, Epoch, NodeId, Offset, TopicIdPartition, TopicPartition, Uuid},
    log::{FetchSlice, ReadForm, ReadId, ReadOutcome, ReadRequest},
    planted::Planted,
    protocol::{
        ErrorCode,
        private::linking::{Cutover, Failure, FailureKind, Proposal},
    },
    replica_manager::Origin,
    replication::{Partition, SlotId},
    time::Instant,
};

/// A source broker with stale metadata may deny a topic for a moment.
const DOUBT_MS: u64 = 5_000;
const BACKOFF_MS: u64 = 200;
/// A proposal gets no response, so it is repeated until the metadata has it.
const PROPOSAL_MS: u64 = 1_000;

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

/// The request in flight.
#[derive(Clone, Copy, Debug)]
struct Sent {
    ticket: u64,
    log_end: Offset,
    wall_ms: i64,
}

/// The next version of the partition's metadata record, until it is committed.
#[derive(Debug)]
struct Wanted {
    record: MirrorPartitionV1,
    urgency: Urgency,
    due: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Urgency {
    /// The feed does nothing else until the record is committed.
    Blocking,
    /// The record only saves a successor some work.
    Background,
}

#[derive(Debug)]
pub(super) struct Feed {
    name: TopicPartition,
    source_id: Uuid,
    key: TopicIdPartition,
    slot: SlotId,
    leader_epoch: Option<Epoch>,
    stage: Stage,
    route: Option<Route>,
    sent: Option<Sent>,
    retry_at: Instant,
    last_batch: Option<LastBatch>,
    /// The source's copy of our last batch has other bytes, so the next read must digest the records.
    wants_digest: bool,
    wanted: Option<Wanted>,
    /// Since when the source's metadata has denied the topic.
    doubted_since: Option<Instant>,
    progress: Progress,
    held_start: HeldStart,
    retention: Retention,
}

impl Feed {
    pub(super) fn new(slot: SlotId, partition: &Partition, source_id: Uuid) -> Self {
        Self {
            name: partition.name().clone(),
            source_id,
            key: TopicIdPartition::new(partition.topic_id(), partition.name().partition),
            slot,
            leader_epoch: None,
            stage: Stage::New,
            route: None,
            sent: None,
            retry_at: Instant::ORIGIN,
            last_batch: None,
            wants_digest: false,
            wanted: None,
            doubted_since: None,
            progress: Progress::default(),
            held_start: HeldStart::default(),
            retention: Retention::default(),
        }
    }

    /// Does the local work that is due. Returns whether the partition follows its source.
    pub(super) fn review(&mut self, host: &mut Host<'_, '_>) -> bool {
        let replica = host.replicas.partitions().get(self.slot);
        let epoch = replica.and_then(Partition::leader_epoch);
        if epoch != self.leader_epoch {
            (self.leader_epoch, self.wanted) = (epoch, None);
            self.held_start = HeldStart::default();
            self.progress.on_new_leadership();
            self.start_over();
        }
        if epoch.is_none() {
            host.replicas.open_log(&mut host.env.io, self.slot);
            return false;
        }
        // The proposal is committed, or another change has outdated it.
        let next_version = self.record(host).version.wrapping_add(1);
        self.wanted
            .take_if(|wanted| wanted.record.version != next_version);
        if !self.partition(host).is_mirror() {
            (self.route, self.held_start) = (None, HeldStart::default());
            self.record_cutover(host);
            return false;
        }
        if !self.is_following(host.image()) {
            // The offsets of this partition stand still, whatever the syncer says of the others.
            self.held_start = HeldStart::default();
            self.disconnect();
            return false;
        }
        if self
            .progress
            .take_lost_append(self.partition(host).log().end())
        {
            self.back_off(host, "this broker cannot write the records".to_owned());
        }
        self.progress
            .on_high_watermark(self.partition(host).high_watermark());
        if !host.has_planted(Planted::IDLE_MIRROR_NEVER_TRIMS) {
            self.follow_log_start(host);
        }
        true
    }

    /// Returns the source's leader and its epoch, if the source still has the same topic.
    pub(super) fn locate(
        &mut self,
        host: &Host<'_, '_>,
        client: &mut SourceClient,
    ) -> Option<(NodeId, Epoch)> {
        client.track(&self.name.topic);
        if let Some(kind) = self.doubt(host, client) {
            let since = *self.doubted_since.get_or_insert_with(|| host.now());
            if since.plus_millis(DOUBT_MS) <= client.refreshed_at() {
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
        if !self.partition(host).is_mirror_appendable() {
            self.back_off(host, "too few replicas are in sync here".to_owned());
            return Need::Nothing;
        }
        if self.stage == Stage::New {
            self.read_last_batch(host);
        }
        let has_room = self
            .progress
            .may_fetch(self.partition(host).high_watermark());
        if self.stage < Stage::Start || self.is_blocked() || !has_room {
            return Need::Soon;
        }
        Need::Request(self.stage)
    }

    pub(super) fn on_sent(&mut self, host: &Host<'_, '_>, ticket: u64) {
        assert!(self.sent.is_none(), "a feed has one request in flight");
        self.sent = Some(Sent {
            ticket,
            log_end: self.partition(host).log().end(),
            wall_ms: host.wall_ms(),
        });
    }

    /// Returns when the request with this ticket was sent, if its response still applies.
    pub(super) fn accept(&mut self, host: &mut Host<'_, '_>, ticket: u64) -> Option<i64> {
        let follows = self.review(host);
        let sent = self.sent.take_if(|sent| sent.ticket == ticket)?;
        (follows && !self.is_blocked() && sent.log_end == self.partition(host).log().end())
            .then_some(sent.wall_ms)
    }

    pub(super) fn on_read(&mut self, now: Instant, id: ReadId, slice: Option<&FetchSlice>) {
        if self.stage != Stage::Reading(id.0) {
            return;
        }
        (self.stage, self.last_batch) = match slice {
            Some(slice) => (Stage::Start, LastBatch::of(slice, self.wants_digest)),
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

    pub(super) const fn set_retention(&mut self, retention: Retention) {
        self.retention = retention;
    }

    pub(super) fn poll_proposal(&mut self, now: Instant) -> Option<Proposal> {
        let wanted = self.wanted.as_mut().filter(|wanted| wanted.due <= now)?;
        wanted.due = now.plus_millis(PROPOSAL_MS);
        Some(Proposal::Partition(
            self.leader_epoch?,
            wanted.record.clone(),
        ))
    }

    pub(super) const fn name(&self) -> &TopicPartition {
        &self.name
    }

    pub(super) const fn source_id(&self) -> Uuid {
        self.source_id
    }

    pub(super) const fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(super) const fn served_at(&self) -> Instant {
        self.progress.served_at
    }

    pub(super) fn source_epoch(&self) -> Epoch {
        self.route.map_or(Epoch(-1), |route| route.epoch)
    }

    /// Returns the source epoch of our last record, if it is known.
    pub(super) fn last_epoch(&self, host: &Host<'_, '_>) -> Option<Epoch> {
        self.record(host)
            .source_epoch_at(self.partition(host).log().end() - 1)
            .filter(|epoch| epoch.0 >= 0)
    }

    pub(super) fn fetch_offset(&self, host: &Host<'_, '_>) -> Offset {
        let end = self.partition(host).log().end();
        (end - i64::from(self.stage == Stage::Comparing)).max(self.progress.listed.start)
    }

    /// Returns the size of the responses that wait for the disk.
    pub(super) fn unwritten_bytes(&self, host: &Host<'_, '_>) -> usize {
        self.progress
            .bytes_above(self.partition(host).log().stored_end())
    }

    /// Returns whether a change of the local replica may allow a request.
    pub(super) const fn is_waiting(&self) -> bool {
        self.sent.is_none() && (self.leader_epoch.is_none() || self.route.is_some())
    }

    pub(super) fn is_new(&self) -> bool {
        self.stage == Stage::New
    }

    pub(super) fn is_following(&self, image: &MetadataImage) -> bool {
        image.links.is_following(self.key)
    }

    /// Returns the failure that the source's metadata suggests.
    fn doubt(&mut self, host: &Host<'_, '_>, client: &SourceClient) -> Option<FailureKind> {
        if client.is_foreign() {
            return Some(FailureKind::ClusterChanged);
        }
        let topic = client.cluster().topic(&self.name.topic)?;
        if host.has_planted(Planted::RECREATED_SOURCE_CONTINUED) {
            self.source_id = topic.id;
            return None;
        }
        if topic.error == ErrorCode::UnknownTopicOrPartition {
            return Some(FailureKind::TopicDeleted);
        }
        if topic.error.is_error() {
            self.progress.error = Some(format!("the source returns {}", topic.error));
            return None;
        }
        // A source without topic ids shows a recreation only by a lower partition count.
        let is_same = [Uuid::ZERO, topic.id].contains(&self.source_id)
            && topic.partitions.contains_key(&self.name.partition);
        (!is_same).then_some(FailureKind::TopicRecreated)
    }

    const fn start_over(&mut self) {
        (self.stage, self.sent) = (Stage::New, None);
        self.progress.heard_at = None;
    }

    fn read_last_batch(&mut self, host: &mut Host<'_, '_>) {
        let log = self.partition(host).log();
        let end = log.end();
        if log.start() == end {
            (self.stage, self.last_batch) = (Stage::Start, None);
        } else if log.readable_end() == end {
            let id = ReadId(host.shared.next_id());
            let request = ReadRequest {
                offset: end - 1,
                max_bytes: 1,
                min_one_batch: true,
                limit: end,
                form: ReadForm::Bytes,
                id,
            };
            self.stage = Stage::Reading(id.0);
            match host
                .replicas
                .read(&mut host.env.io, Origin::Mirror, self.slot, request)
            {
                Some(ReadOutcome::Pending) => host.shared.start_read(id, self.slot),
                Some(ReadOutcome::Ready(slice)) => self.on_read(host.now(), id, Some(&slice)),
                Some(ReadOutcome::Failed(_)) | None => self.on_read(host.now(), id, None),
            }
        }
    }

    /// Records where the mirrored records end, once they and the abort markers are committed.
    fn record_cutover(&mut self, host: &mut Host<'_, '_>) {
        if self.partition(host).is_read_only() {
            if self.retry_at <= host.now() {
                self.retry_at = host.now().plus_millis(BACKOFF_MS);
                let (partitions, ..) = host.replicas.for_clients();
                partitions.with(&mut host.env.io, self.slot, Partition::finish_cutover);
            }
            return;
        }
        let (partition, known) = (self.partition(host), self.record(host).cutover);
        let log = partition.log();
        let history = log.mirror_history().expect("it was a mirror");
        let offset = log.mirrored_end(history);
        // Only a loss beyond the fault budget moves a known offset, and the record then follows the log.
        if self.wanted.is_none()
            && known.is_none_or(|known| known.offset != offset)
            && partition.last_stable_offset() >= offset
            && partition.has_final_end()
        {
            let aborted = log.aborted_transactions(offset, offset + 1);
            let cutover = Cutover {
                offset,
                aborted: aborted.filter(|txn| txn.first_offset < offset).count() as u64,
                source_end: self.progress.source_end.or_else(|| known?.source_end),
                time_ms: host.wall_ms(),
            };
            self.propose(host, Urgency::Blocking, |record| {
                record.cutover = Some(cutover)
            });
        }
    }

    fn fail(&mut self, host: &Host<'_, '_>, kind: FailureKind, offset: Offset) {
        self.progress.verified_in = None;
        self.start_over();
        self.propose(host, Urgency::Blocking, |record| {
            record.failure = Some(Failure { kind, offset })
        });
    }

    /// Does nothing while a blocking proposal is pending: the feed finds the same reason again afterwards.
    fn propose(
        &mut self,
        host: &Host<'_, '_>,
        urgency: Urgency,
        change: impl FnOnce(&mut MirrorPartitionV1),
    ) {
        if !self.is_blocked() {
            let mut record = self.record(host).into_owned();
            record.version = record.version.wrapping_add(1);
            record.complete = self.progress.complete.unwrap_or(record.complete);
            change(&mut record);
            self.wanted = Some(Wanted {
                record,
                urgency,
                due: host.now(),
            });
        }
    }

    fn is_blocked(&self) -> bool {
        let wanted = self.wanted.as_ref();
        wanted.is_some_and(|wanted| wanted.urgency == Urgency::Blocking)
    }

    fn record<'image>(&self, host: &Host<'_, 'image>) -> Cow<'image, MirrorPartitionV1> {
        host.image().links.partition(self.key)
    }

    fn partition<'host>(&self, host: &'host Host<'_, '_>) -> &'host Partition {
        let replica = host.replicas.partitions().get(self.slot);
        replica.expect("the review found the replica")
    }
}
