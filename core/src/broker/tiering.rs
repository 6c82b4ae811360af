//! Connects tiered storage to the driver, the controller and the coordinators.

use super::{Broker, Stage};
use crate::{
    cluster::Source, controller::image::remote_segments_max, ids::Uuid, remote::StoreStatus,
    replica_manager::CoordinatorState,
};

impl Broker {
    /// Describes the object store, if this broker has or needs one.
    #[must_use]
    pub fn store_status(&self) -> Option<StoreStatus> {
        let (status, image) = (
            self.replicas.partitions().store_status()?,
            self.cluster.as_ref()?.image(),
        );
        Some(StoreStatus {
            segments: image.remote.segment_count() as u64,
            segments_limit: remote_segments_max(image) as u64,
            ..status
        })
    }

    pub(super) fn on_remote_logs_committed(&mut self, topic_id: Uuid, index: i32) {
        if self.serves_partitions() {
            let (replicas, mut env) = self.replicas();
            replicas.on_remote_log(&mut env, topic_id, index);
        }
    }

    pub(super) fn settle_tiering(&mut self) -> bool {
        if !self.replicas.has_tiering() || matches!(self.stage, Stage::Failed) {
            return false;
        }
        let (coordinators, replicas, mut env) = self.coordinator();
        let state = CoordinatorState {
            offsets: &|index| coordinators.groups.export_offsets(index),
            schemas: coordinators.schemas.state(),
        };
        let (busy, changes) = replicas.run_tiering(&mut env, state);
        if let Some((cluster, changes)) = self.cluster.as_mut().zip(changes) {
            cluster.propose_remote_logs(self.now.instant, &changes);
        }
        if let Some((cluster, conditions)) = self
            .cluster
            .as_mut()
            .zip(self.replicas.take_store_conditions())
        {
            cluster.conditions.set(Source::Store, conditions);
        }
        busy
    }
}
