//! The balancer's response to a broker's report of its load.

use super::{Balancer, is_automatic, loads::must_cancel_moves, moves_in_progress};
use crate::{
    controller::{
        Capability,
        decide::{DecisionContext, start_move},
        image::MetadataImage,
        records::Record,
    },
    ids::NodeId,
    protocol::private::{DiskUse, LoadReport},
    time::Instant,
};

/// The least time between two plans that reports cause. A millisecond per partition is added, which bounds their share of the CPU.
const REVIEW_MS: u64 = 5_000;

impl Balancer {
    /// Returns the records that cancel the moves to a disk that is almost full.
    pub(in crate::controller) fn on_load(
        &mut self,
        (now, image): (Instant, &MetadataImage),
        context: &DecisionContext<'_>,
        broker: NodeId,
        report: &LoadReport,
    ) -> Vec<Record> {
        let is_rebalancing = image.balancing().is_rebalancing || self.is_automatic_run;
        if (self.loads).update(image, broker, report, is_rebalancing) {
            self.drop_plan();
            self.is_dirty = true;
        }
        if self.review_at <= now && image.supports(Capability::Reassignment) {
            self.review_at = now.plus_millis(REVIEW_MS + image.partition_count() as u64);
            self.review_disks(image, context);
        }

        // The partitions have grown, or other files have, since these moves were planned.
        let moves = moves_in_progress(image).take_while(|_| must_cancel_moves(report.disk));
        let cancellations = moves
            .filter(|(_, it)| it.incoming_replicas().contains(&broker) && !it.isr.contains(&broker))
            .filter_map(|(key, it)| start_move(image, context, key, &it.original_replicas()));
        cancellations.collect()
    }

    fn review_disks(&mut self, image: &MetadataImage, context: &DecisionContext<'_>) {
        if !self.is_relieving && self.loads.needs_relief(image) && is_automatic(image, context) {
            self.is_relieving = true;
            self.drop_plan();
        }
        // Free space comes without a change of the metadata.
        self.is_dirty |= !self.is_done(image.balancing());
    }

    pub(in crate::controller) fn disks(&self, image: &MetadataImage) -> Vec<(NodeId, DiskUse)> {
        self.loads.disks(image).collect()
    }
}
