//! Measures this broker's disk and replicas for the balancer, one slice of the replicas at a time.

use std::collections::VecDeque;

use super::{Broker, Stage};
use crate::{
    frontend::{Frontend, Services, VolumeSize, replica_size},
    ids::TopicIdPartition,
    logdir::ClosedSize,
    protocol::private::{DiskUse, LoadReport, PartitionLoad},
    replication::{SlotId, SlotScan},
    time::Instant,
};

/// A look at a size is cheap, and a new controller moves nothing until it has all of them.
const SLICES_PER_REPORT: usize = 4;

#[derive(Debug, Default)]
pub(super) struct LoadSurvey {
    /// Whether the driver has measured the volume since the last slice.
    pub(super) is_due: bool,
    scan: SlotScan,
    /// By slot.
    samples: Vec<Sample>,
    /// The sum of the samples.
    replica_bytes: u64,
    /// When the files of deleted segments and replicas go, and their size. Until then the disk would look smaller than it is, and
    /// each move off it would call for another.
    awaiting_removal: VecDeque<(Instant, u64)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    bytes: u64,
    at: Instant,
}

impl Broker {
    pub(super) fn survey_load(&mut self) {
        let is_due = std::mem::take(&mut self.load_survey.is_due)
            && matches!(self.stage, Stage::Registered | Stage::Running);
        let Some(volume) = self.frontend.volume.filter(|_| is_due) else {
            return;
        };

        let mut survey = std::mem::take(&mut self.load_survey);
        self.with_frontend(|frontend, services| {
            if !services.cluster.has_partial_load_report() {
                let report = survey.next_report(frontend, services, volume);
                services.cluster.report_load(report);
            }
        });
        self.load_survey = survey;
    }
}

impl LoadSurvey {
    fn next_report(
        &mut self,
        frontend: &mut Frontend,
        services: &mut Services<'_>,
        volume: VolumeSize,
    ) -> LoadReport {
        let now = services.now.instant;
        if self.scan.is_complete(services.partitions) {
            self.scan = SlotScan::default();
        }
        let slots = services.partitions.slot_count();
        self.samples.resize(slots, Sample { bytes: 0, at: now });

        let mut report = LoadReport {
            replicas: slots,
            ..LoadReport::default()
        };
        let mut deleted_bytes = 0;
        let slices = [(); SLICES_PER_REPORT]
            .map(|()| self.scan.next_slice(services.partitions, services.planted));
        for slot in slices.into_iter().flatten() {
            let bytes = match replica_size(services.partitions, services.closed_sizes, slot) {
                ClosedSize::Pending => continue,
                ClosedSize::Known(bytes) => bytes,
                ClosedSize::Unreadable => 0,
            };
            let sample = Sample { bytes, at: now };
            let last = std::mem::replace(&mut self.samples[slot.as_usize()], sample);
            self.replica_bytes = self.replica_bytes + bytes - last.bytes;
            deleted_bytes += last.bytes.saturating_sub(bytes);

            // A new slot has no earlier sample.
            let elapsed_ms = (now.since(last.at).as_millis() as u64).max(1_000);
            let load = PartitionLoad {
                bytes,
                bytes_per_second: frontend.take_client_bytes(slot) * 1_000 / elapsed_ms,
            };
            report.surveyed += 1;
            (report.partitions).extend(led_partition(services, slot).map(|key| (key, load)));
        }

        if deleted_bytes > 0 {
            let delay_ms = services.cluster.file_delete_delay_ms();
            (self.awaiting_removal).push_back((now.plus_millis(delay_ms), deleted_bytes));
        }
        self.awaiting_removal.retain(|(until, _)| *until >= now);
        let awaiting: u64 = self.awaiting_removal.iter().map(|(_, bytes)| bytes).sum();
        let capacity = (self.replica_bytes + awaiting).saturating_add(volume.usable_bytes);
        // A file system that compresses holds more than its size.
        let capacity_max = (volume.total_bytes).max(capacity - awaiting);
        report.disk = DiskUse::new(
            self.replica_bytes,
            volume.usable_bytes,
            capacity.min(capacity_max),
        );
        report
    }
}

fn led_partition(services: &Services<'_>, slot: SlotId) -> Option<TopicIdPartition> {
    let partition = services.partitions.get(slot)?;
    partition.leader_epoch()?;
    Some(TopicIdPartition::new(
        partition.topic_id(),
        partition.name().partition,
    ))
}
