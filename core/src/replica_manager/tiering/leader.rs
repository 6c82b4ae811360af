//! Decides what the leader of a tiered partition uploads, and where its log starts.

use bytes::Bytes;
use rand::Rng;

use super::{Settings, adoption::Adoption};
use crate::{
    config::tiering::TierConfig,
    controller::{
        image::forced_recoveries,
        records::{RemoteLogV1, RemoteSegmentV1},
    },
    deletion::expired_segments,
    ids::{Epoch, Offset, TopicIdPartition},
    planted::{Planted, PlantedSet},
    remote::{
        format::{BLOCKS_MAX, Index},
        keys::ObjectName,
    },
    replica_manager::Env,
    replication::{Leadership, Partition, Tiers},
    time::Instant,
};

/// Uploads from the active segment extend a remote segment until it rolls, so a partition adds little metadata. Each writes the
/// whole index again, so a segment of small blocks ends earlier.
const SMALL_BLOCKS_MAX: usize = 128;
const SMALL_BLOCK_BYTES: u64 = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Leader {
    pub(super) partition: TopicIdPartition,
    epoch: Epoch,
    /// The log start offset to commit.
    start: Offset,
    /// Records below are uploaded even from the active segment.
    due_end: Offset,
    /// When a record above `due_end` was first seen.
    waiting_since: Option<Instant>,
    /// The last upload, until the controller rejects it or the next one starts.
    uploaded: Option<Index>,
    pub(super) adoption: Option<Box<Adoption>>,
    /// A forced quorum may have lost a log start offset, and the backups are still to be read.
    doubts_start: bool,
    /// The last attempt. Counting keeps the manifest small.
    attempt: Option<u64>,
    is_queued: bool,
    is_backing_off: bool,
    is_waiting: bool,
    is_retention_due: bool,
    planted_bytes: u64,
}

impl Leader {
    pub(super) fn new(partition: &Partition, leadership: &Leadership, planted: PlantedSet) -> Self {
        let start = if planted.has(Planted::START_JUMPS_TO_LOCAL)
            && partition.assignment().isr.len() == 1
        {
            partition.log().start()
        } else {
            0
        };
        let first = Tiers::of(partition).manifest().segments().next();
        // The records of earlier leaders have waited for an unknown time.
        Self {
            partition: TopicIdPartition::new(partition.topic_id(), partition.name().partition),
            epoch: leadership.epoch(),
            due_end: leadership.epoch_start(),
            start,
            doubts_start: first.is_some_and(|it| {
                forced_recoveries(it.epoch) < forced_recoveries(leadership.epoch())
            }),
            ..Self::default()
        }
    }

    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns whether the local start cannot follow the log start until the high watermark moves.
    pub(super) const fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    pub(super) fn delete_before(&mut self, offset: Offset) {
        self.start = self.start.max(offset);
    }

    pub(super) fn on_uploaded(&mut self, index: Index) {
        self.uploaded = Some(index);
    }

    pub(super) fn stop_extending(&mut self, segment: &RemoteSegmentV1) {
        self.uploaded
            .take_if(|it| it.segment.attempt == segment.attempt);
    }

    pub(super) fn has_proposed_extension(
        &self,
        tiers: Tiers<'_>,
        segment: &RemoteSegmentV1,
    ) -> bool {
        self.uncommitted(tiers)
            .is_some_and(|it| it.attempt == segment.attempt)
    }

    pub(super) const fn back_off(&mut self) {
        self.is_backing_off = true;
    }

    pub(super) const fn tick(&mut self) {
        (self.is_backing_off, self.is_retention_due) = (false, true);
    }

    /// Returns whether the coming review is that of a tick.
    pub(super) const fn is_ticked(&self) -> bool {
        self.is_retention_due
    }

    /// Returns whether a tick has nothing to do until the partition changes or a segment expires.
    pub(super) fn is_idle(&self, partition: &Partition) -> bool {
        let (tiers, log) = (Tiers::of(partition), partition.log());
        self.adoption.is_none()
            && self.proposal(partition).is_none()
            && tiers.manifest().start() <= log.start()
            && (!tiers.uploads() || log.end() <= tiers.pending_start())
    }

    pub(super) const fn count_bytes(&mut self, bytes: u64) {
        self.planted_bytes += bytes;
    }

    pub(super) fn review(&mut self, env: &Env<'_>, partition: &Partition, settings: Settings) {
        let (io, tiers) = (&env.io, Tiers::of(partition));
        self.is_waiting = partition.high_watermark() < tiers.manifest().start();
        self.uploaded
            .take_if(|it| !tiers.uploads() || it.log.generation != tiers.manifest().generation());
        if !tiers.has_unlisted_uploads() && !self.doubts_start {
            self.adoption = None;
        } else if let Some(chain) = self
            .adoption
            .get_or_insert_with(|| Box::new(Adoption::new(partition, self.epoch)))
            .chain()
        {
            self.start = self.start.max(chain.start().min(partition.log().start()));
            self.doubts_start = false;
        }
        let Some(config) = tiers.config() else { return };
        self.delete_before(tiers.start());
        if std::mem::take(&mut self.is_retention_due)
            && partition.settings().log.cleanup_policy.delete
        {
            self.expire(env, partition, config);
        }
        if partition.high_watermark() <= self.due_end.max(tiers.pending_start()) {
            self.waiting_since = None;
            return;
        }
        // Local retention by time also waits for the upload. A record is noticed, and found due, up to one interval late.
        let wait_ms = config
            .ms
            .local
            .map_or(u64::MAX, i64::unsigned_abs)
            .min(settings.wait_ms - 2 * settings.interval_ms);
        if self
            .waiting_since
            .get_or_insert(io.now.instant)
            .plus_millis(wait_ms.max(1))
            <= io.now.instant
        {
            (self.due_end, self.waiting_since) = (partition.high_watermark(), None);
        }
    }

    /// Applies `retention.ms` and `retention.bytes` to the committed remote segments.
    fn expire(&mut self, env: &Env<'_>, partition: &Partition, config: TierConfig) {
        let (io, tiers, log) = (&env.io, Tiers::of(partition), partition.log());
        let local_bytes = if io.planted.has(Planted::TIERS_COUNTED_TWICE) {
            log.size_bytes()
        } else {
            tiers.pending_bytes()
        };
        let other_bytes = local_bytes + self.planted_bytes;
        let now = env.retention_time(partition.name().topic.as_str(), false);
        for segment in expired_segments(tiers.manifest(), config, other_bytes, now) {
            self.delete_before(segment.end);
            if io.planted.has(Planted::OVERLAP_MOVES_START) && log.start() < segment.end {
                self.delete_before(
                    next_base(partition, segment.end - 1).min(partition.high_watermark()),
                );
            }
        }
    }

    fn uncommitted(&self, tiers: Tiers<'_>) -> Option<RemoteSegmentV1> {
        self.uploaded
            .as_ref()
            .map(|it| it.segment)
            .filter(|it| tiers.manifest().accepts(it))
    }

    /// Once the store is searched, returns the next upload that fills the gap below the local log and agrees with it.
    pub(super) fn adoptable(&self, partition: &Partition) -> Option<Option<RemoteSegmentV1>> {
        let log = partition.log();
        let agrees = |it: &RemoteSegmentV1| {
            it.end <= log.start()
                || log
                    .epoch_at(log.start())
                    .is_some_and(|(epoch, end)| epoch == it.epoch && it.end <= end)
        };
        Some(
            self.adoption
                .as_ref()?
                .chain()?
                .segments()
                .find(|it| Tiers::of(partition).manifest().accepts(it) && agrees(it)),
        )
    }

    /// Returns the change that the metadata lacks.
    pub(super) fn proposal(&self, partition: &Partition) -> Option<RemoteLogV1> {
        let tiers = Tiers::of(partition);
        let header = tiers.header();
        let mut change = RemoteLogV1 {
            segment: self
                .uncommitted(tiers)
                .or_else(|| self.adoptable(partition)?),
            start: header.start.max(self.start),
            ..header
        };
        if tiers.config().is_none() && tiers.is_tiered() {
            (change.generation, change.segment, change.start) = (
                header.generation + 1,
                None,
                change.start.max(partition.log().start()),
            );
        }
        (change != header || !tiers.has_manifest()).then_some(change)
    }

    pub(super) fn needs_flush(&self, partition: &Partition) -> bool {
        Tiers::of(partition).uploads() && partition.log().flushed_end() < self.due_end
    }

    /// Returns the end of the next upload. It has only fsynced records, so a restart leaves this log no shorter than the remote one.
    fn next_upload(&self, partition: &Partition) -> Option<(Epoch, Offset)> {
        let (tiers, log) = (Tiers::of(partition), partition.log());
        // Without a manifest, deleting the topic would leave no tombstone for its objects.
        if !tiers.uploads()
            || !tiers.has_manifest()
            || tiers.has_unlisted_uploads()
            || self.is_backing_off
            || self.uncommitted(tiers).is_some()
        {
            return None;
        }
        let (from, stable) = (
            tiers.pending_start(),
            partition.last_stable_offset().min(log.flushed_end()),
        );
        let ((epoch, epoch_end), segment_end) = (log.epoch_at(from)?, next_base(partition, from));
        let end = stable.min(segment_end).min(epoch_end);
        (from < end && (segment_end <= stable || from < self.due_end)).then_some((epoch, end))
    }

    /// Returns whether the partition must join the upload queue.
    pub(super) fn enqueue(&mut self, partition: &Partition) -> bool {
        self.next_upload(partition).is_some() && !std::mem::replace(&mut self.is_queued, true)
    }

    /// Returns the index to extend, and the offset to extend it to.
    pub(super) fn begin_upload(
        &mut self,
        env: &mut Env<'_>,
        partition: &Partition,
    ) -> Option<(Index, Offset)> {
        self.is_queued = false;
        let (epoch, end) = self.next_upload(partition)?;
        let tiers = Tiers::of(partition);
        let (base, uploaded_ms) = (tiers.pending_start(), env.io.now.wall.as_millis());

        debug_assert!(base < end, "an upload has records");

        // Taking it ensures that a failed upload is never repeated under the same keys.
        let last = self.uploaded.take().filter(|it| {
            tiers.manifest().last() == Some(it.segment)
                && (it.segment.end, it.segment.epoch) == (base, epoch)
                && next_base(partition, it.segment.base) > base
                && may_extend(it)
        });

        let (segment, blocks) = match last {
            Some(it) => (
                RemoteSegmentV1 {
                    uploaded_ms,
                    ..it.segment
                },
                it.blocks,
            ),
            None => (
                RemoteSegmentV1 {
                    base,
                    end: base,
                    epoch,
                    upload_epoch: self.epoch,
                    attempt: *self.attempt.insert(
                        self.attempt
                            .map_or_else(|| env.rng.next_u64(), |it| it.wrapping_add(1)),
                    ),
                    bytes: 0,
                    max_timestamp: -1,
                    uploaded_ms,
                },
                Vec::new(),
            ),
        };

        Some((
            Index {
                log: tiers.header(),
                segment,
                blocks,
                producers: Bytes::new(),
            },
            end,
        ))
    }
}

const fn may_extend(index: &Index) -> bool {
    let blocks = index.blocks.len();
    blocks < SMALL_BLOCKS_MAX
        || blocks < BLOCKS_MAX && index.segment.bytes >= blocks as u64 * SMALL_BLOCK_BYTES
}

/// Returns the base of the first local segment that starts above `offset`.
fn next_base(partition: &Partition, offset: Offset) -> Offset {
    partition
        .log()
        .segments_from(offset)
        .map(|(base, _)| base)
        .find(|base| *base > offset)
        .unwrap_or(Offset::MAX)
}

pub(super) fn planted_deletions(
    partition: &Partition,
    change: &RemoteLogV1,
    planted: PlantedSet,
) -> Vec<ObjectName> {
    let is_doomed = |it: &RemoteSegmentV1| {
        planted.has(Planted::OBJECTS_DELETED_FIRST) && it.end <= change.start
            || planted.has(Planted::SEGMENT_LISTED_TWICE)
                && change.segment.is_some_and(|new| new.base == it.base)
    };
    let is_planted =
        planted.has(Planted::OBJECTS_DELETED_FIRST) || planted.has(Planted::SEGMENT_LISTED_TWICE);
    let segments = Tiers::of(partition)
        .manifest()
        .segments()
        .take_while(|_| is_planted);
    segments
        .filter(is_doomed)
        .map(|it| ObjectName::index(change, &it).chunk(it.base))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        controller::image::FORCED_EPOCH_SKIP,
        replication::tests::{Follower, segment},
    };

    #[test]
    fn remote_segment_grows_to_a_default_local_one_unless_its_blocks_are_small() {
        let extends = |blocks: usize, block_bytes: u64| {
            let mut index = crate::remote::tests::index(0..1, 0, 0);
            (index.blocks, index.segment.bytes) =
                (index.blocks.repeat(blocks), blocks as u64 * block_bytes);
            may_extend(&index)
        };
        assert!(extends(2048, 512 << 10) && extends(127, 100));
        assert!(!extends(128, 100) && !extends(BLOCKS_MAX, 256 << 10));
    }

    #[test]
    fn only_the_segment_of_the_last_upload_stops_its_extension() {
        let upload = |attempt| crate::remote::tests::index(0..1, 0, attempt);
        let mut leader = Leader {
            uploaded: Some(upload(2)),
            ..Leader::default()
        };
        for (attempt, is_extended) in [(1, true), (2, false)] {
            leader.stop_extending(&upload(attempt).segment);
            assert_eq!(leader.uploaded.is_some(), is_extended);
        }
    }

    #[test]
    fn leader_doubts_the_log_start_only_after_a_forced_quorum() {
        for (epoch, doubts) in [(6, false), (FORCED_EPOCH_SKIP, true)] {
            let replica = Follower::new(4).tiered(Some(segment(2, 1))).elected(epoch);
            let partition = replica.partition();
            let leader = Leader::new(partition, partition.leadership().unwrap(), PlantedSet::NONE);
            assert_eq!(leader.doubts_start, doubts);
        }
    }

    #[test]
    fn upload_of_the_next_segment_is_no_extension_of_the_last() {
        let last = segment(2, 1);
        let replica = Follower::new(4).tiered(Some(last));
        for (offsets, attempt, is_extension) in [(0..4, 1, true), (2..4, 2, false)] {
            let mut upload = crate::remote::tests::index(offsets, last.upload_epoch.0, attempt);
            upload.segment.epoch = last.epoch;
            let leader = Leader {
                uploaded: Some(upload),
                ..Leader::default()
            };
            let tiers = Tiers::of(replica.partition());
            assert_eq!(leader.has_proposed_extension(tiers, &last), is_extension);
        }
    }

    #[test]
    fn upload_for_another_generation_of_the_remote_log_is_dropped() {
        let replica = Follower::new(4).tiered(None).elected(6);
        let settings = Settings {
            wait_ms: 1_000,
            interval_ms: 100,
            ..Settings::default()
        };
        for (generation, is_kept) in [(0, true), (1, false)] {
            let mut upload = crate::remote::tests::index(0..2, 6, 1);
            upload.log.generation = generation;
            let mut leader = Leader::default();
            leader.on_uploaded(upload);
            super::super::without_metadata(|env| leader.review(env, replica.partition(), settings));
            assert_eq!(leader.uploaded.is_some(), is_kept);
        }
    }
}
