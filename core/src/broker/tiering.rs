//! Connects tiered storage to the driver, the controller and the coordinators.

use super::{Broker, Stage};
use crate::{
    cluster::{Source, agreement, remote_logs},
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
        store_status(self)
    }

    /// Completes a [`StoreRequest`], and queues the resulting outputs.
    pub fn on_store_result(&mut self, now: Now, id: u64, result: &StoreResult) {
        on_result(self, now, id, result);
    }
}

fn store_status(broker: &Broker) -> Option<StoreStatus> {
    let (status, image) = (
        broker.replicas.partitions().store_status()?,
        broker.cluster.as_ref()?.image(),
    );
    Some(StoreStatus {
        segments: image.remote.segment_count() as u64,
        segments_limit: remote_segments_max(image) as u64,
        ..status
    })
}

fn on_result(broker: &mut Broker, now: Now, id: u64, result: &StoreResult) {
    broker.now = agreement::corrected(broker.cluster.as_mut(), broker.now, now);
    if broker.serves_partitions() {
        let (replicas, env) = broker.replicas();
        replicas.on_store_result(&env, id, result);
        broker.settle(super::polling::Reach::DataPlane);
        broker.hand_out_storage();
    }
}

pub(super) fn on_committed(broker: &mut Broker, topic_id: Uuid, index: i32) {
    if broker.serves_partitions() {
        let (replicas, mut env) = broker.replicas();
        replicas.on_remote_log(&mut env, topic_id, index);
    }
}

pub(super) fn settle(broker: &mut Broker) -> bool {
    if !broker.replicas.has_tiering() || matches!(broker.stage, Stage::Failed) {
        return false;
    }
    let (coordinators, replicas, mut env) = broker.coordinator();
    let state = CoordinatorState {
        offsets: &|index| coordinators.groups.export_offsets(index),
        schemas: coordinators.schemas.state(),
    };
    let (busy, changes) = replicas.run_tiering(&mut env, state);
    if let Some((cluster, changes)) = broker.cluster.as_mut().zip(changes) {
        remote_logs::propose(cluster, broker.now.instant, &changes);
    }
    if let Some((cluster, conditions)) = broker
        .cluster
        .as_mut()
        .zip(broker.replicas.take_store_conditions())
    {
        cluster.conditions.set(Source::Store, conditions);
    }
    busy
}
