//! What the brokers have reported of their disks and partitions. It is in memory only: a new controller waits for new reports.

use std::collections::BTreeMap;

use super::is_active;
use crate::{
    controller::image::{MetadataImage, published::reports_load},
    ids::{NodeId, TopicIdPartition, Uuid},
    protocol::private::{DiskUse, LoadReport, PartitionLoad},
    time::Instant,
};

/// No replica is added above this use for the sake of even replica counts.
pub(super) const COUNTED_PERCENT: f64 = 70.0;
/// Above this use, a disk sheds replicas even if that leaves the counts uneven. The distance to the last keeps them from returning.
pub(crate) const RELIEVED_PERCENT: f64 = 75.0;
/// Above this use, a disk starts the balancer, and new partitions go elsewhere.
pub(crate) const NEARLY_FULL_PERCENT: f64 = 80.0;
/// Disks whose use differs by this many percentage points start the balancer too.
const UNEVEN_POINTS: f64 = 20.0;

/// A move starts only if it leaves a tenth of the disk free, and is cancelled if less than a twentieth is left.
const RESERVE_DIVISOR: u64 = 10;
const CANCEL_DIVISOR: u64 = 20;

/// Each report replaces this fraction of a partition's traffic.
const SMOOTHING_DIVISOR: u64 = 8;
/// The balancer waits no longer than this for a broker's next report.
const REPORT_TIMEOUT_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct Loads {
    brokers: BTreeMap<NodeId, Reporter>,
    partitions: BTreeMap<TopicIdPartition, PartitionLoad>,
    /// When the wait for each broker's next report ends.
    silent_at: BTreeMap<NodeId, Instant>,
}

#[derive(Debug)]
struct Reporter {
    disk: DiskUse,
    /// The replicas of its first round that are still to come.
    unseen: usize,
}

impl Loads {
    /// Returns whether the report ends the broker's first round. While the balancer moves leaders, it `keeps_traffic`: the moves
    /// disturb that, and a changing load would never let them end.
    pub(super) fn update(
        &mut self,
        image: &MetadataImage,
        broker: NodeId,
        report: &LoadReport,
        keeps_traffic: bool,
    ) -> bool {
        for &(key, load) in &report.partitions {
            if image.partition_at(key).is_none_or(|it| it.leader != broker) {
                continue;
            }
            let known = self.partitions.entry(key).or_insert(load);
            known.bytes = load.bytes;
            if !keeps_traffic {
                let kept = known.bytes_per_second * (SMOOTHING_DIVISOR - 1);
                known.bytes_per_second = (kept + load.bytes_per_second) / SMOOTHING_DIVISOR;
            }
        }

        self.brokers.retain(|id, _| image.broker(*id).is_some());
        self.silent_at.remove(&broker);
        let awaited = self.brokers.get(&broker).map(|it| it.unseen);
        let reporter = Reporter {
            disk: report.disk,
            unseen: (awaited.unwrap_or(report.replicas)).saturating_sub(report.surveyed),
        };
        let ends_first_round = reporter.unseen == 0 && awaited != Some(0);
        self.brokers.insert(broker, reporter);
        ends_first_round
    }

    pub(super) fn forget_topic(&mut self, topic_id: Uuid) {
        let key = |index: i32| TopicIdPartition::new(topic_id, index);
        (self
            .partitions
            .extract_if(key(0)..=key(i32::MAX), |_, _| true))
        .for_each(drop);
    }

    /// A broker may return with another disk.
    pub(super) fn on_registration(&mut self, broker: NodeId) {
        self.silent_at.remove(&broker);
        if let Some(reporter) = self.brokers.get_mut(&broker) {
            reporter.unseen = reporter.unseen.max(1);
        }
    }

    /// Returns whether some broker's first round of reports is still to come. Until then, its disk would seem to have room for
    /// anything, and its partitions to fit anywhere.
    pub(super) fn awaits_reports(&mut self, now: Instant, image: &MetadataImage) -> bool {
        let mut awaits = false;
        for &id in image.brokers().keys() {
            let is_known = self.brokers.get(&id).is_some_and(|it| it.unseen == 0);
            if !is_known && is_active(image, id) && reports_load(image, id) {
                let silent_at = self.silent_at.entry(id);
                awaits |= now < *silent_at.or_insert_with(|| now.plus_millis(REPORT_TIMEOUT_MS));
            }
        }
        awaits
    }

    /// Returns whether all sizes are known. A broker of an earlier release does not report those of the partitions that it leads.
    pub(super) fn is_complete(&self, image: &MetadataImage) -> bool {
        let mut active = image.brokers().keys().filter(|id| is_active(image, **id));
        active.all(|id| self.brokers.get(id).is_some_and(|it| it.unseen == 0))
    }

    /// A partition that no leader has reported counts as empty.
    pub(super) fn of(&self, key: TopicIdPartition) -> PartitionLoad {
        self.partitions.get(&key).copied().unwrap_or_default()
    }

    pub(super) fn disks(&self, image: &MetadataImage) -> impl Iterator<Item = (NodeId, DiskUse)> {
        let active = (self.brokers.iter()).filter(|(id, _)| is_active(image, **id));
        active.map(|(id, it)| (*id, it.disk))
    }

    /// Returns whether `bytes` more fit on a broker. They do if it reports no disk.
    pub(super) fn fits(&self, broker: NodeId, bytes: u64) -> bool {
        (self.brokers.get(&broker)).is_none_or(|it| bytes < room(it.disk))
    }

    /// Returns whether some disk is nearly full, or much fuller than another.
    pub(super) fn needs_relief(&self, image: &MetadataImage) -> bool {
        let uses = Vec::from_iter(self.disks(image).map(|(_, disk)| disk.percent()));
        let least = uses.iter().copied().fold(100.0, f64::min);
        let limit = NEARLY_FULL_PERCENT.min(least + UNEVEN_POINTS);
        self.is_complete(image) && uses.len() > 1 && uses.iter().any(|percent| *percent > limit)
    }
}

/// Returns the bytes that moves may add to a disk.
pub(super) const fn room(disk: DiskUse) -> u64 {
    (disk.usable_bytes).saturating_sub(disk.capacity_bytes / RESERVE_DIVISOR)
}

pub(super) const fn must_cancel_moves(disk: DiskUse) -> bool {
    disk.usable_bytes < disk.capacity_bytes / CANCEL_DIVISOR
}
