//! Connects tiered storage to the driver, the controller and the coordinators.

use super::{Broker, Stage};
use crate::{
    cluster::{Source, agreement},
    controller::image::remote_segments_max,
    ids::Uuid,
    remote::{StoreRequest, StoreResult, StoreStatus},
    replica_manager::CoordinatorState,
    time::Now,
};

impl Broker {
    /// Takes the oldest request to the object store. With `remote.log.storage.system.enable=true`, a driver drains these as it
    /// does the outputs.
    pub fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.replicas.poll_store_request()
    }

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

    /// Completes a [`StoreRequest`], and queues the resulting outputs.
    pub fn on_store_result(&mut self, now: Now, id: u64, result: &StoreResult) {
        self.now = agreement::corrected(self.cluster.as_mut(), self.now, now);
        if self.serves_partitions() {
            let (replicas, env) = self.replicas();
            replicas.on_store_result(&env, id, result);
            self.settle(super::polling::Reach::DataPlane);
            self.hand_out_storage();
        }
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
