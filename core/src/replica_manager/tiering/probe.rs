//! Checks that this broker's store has what the cluster has committed. Brokers with different stores would each upload to their
//! own, and the other replicas would delete those records.

use crate::{
    controller::image::MetadataImage,
    ids::Uuid,
    remote::{Store, StoreError, StoreOp, StoreResult, keys::ObjectName},
    time::Instant,
};

/// Reads one byte of the last index of each partition in turn.
#[derive(Debug, Default)]
pub(super) struct Probe {
    verified: Option<(Uuid, i32)>,
    request: Option<(u64, ObjectName)>,
}

impl Probe {
    pub(super) fn tick(&mut self, image: &MetadataImage, store: &mut Store) {
        let Some(keys) = store.keys().filter(|_| self.request.is_none()) else {
            return;
        };
        let Some((log, segment)) = image.remote.next_last_segment(self.verified) else {
            return store.set_verified(true);
        };
        let name = ObjectName::index(&log, &segment);
        let op = StoreOp::Get {
            key: keys.object(name),
            range: 0..1,
        };
        self.request = Some((store.submit(op), name));
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        store: &mut Store,
        id: u64,
        result: &StoreResult,
    ) {
        match (self.request.take_if(|it| it.0 == id), result, store.keys()) {
            (Some((_, name)), Ok(_), _) => {
                self.verified = Some(name.partition);
                store.set_verified(true);
            }
            (Some((_, name)), Err(StoreError::Missing), Some(keys)) => {
                let message = format!(
                    "{} is committed but missing, so uploads and local retention wait; check that all brokers have the same store",
                    keys.object(name)
                );
                store.fail(now, "GET", message);
                store.set_verified(false);
            }
            _ => {}
        }
    }
}
