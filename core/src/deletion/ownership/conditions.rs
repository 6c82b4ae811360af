//! Tells the operator why a broker leaves its store alone, and how to end that.

use super::{Access, LATE_SURVEYS_MAX, Ownership, Standing, TAKEOVER};
use crate::{
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
};

impl Ownership {
    pub(crate) fn restore_conditions(&self) -> impl Iterator<Item = Condition> {
        let source = self.restores.sources.first().map(|source| format!(
            "this cluster still reads {} in the object store, so keep that; if no copy is running, resume it on the first node with \
             `seedlog recover --from-remote FILE --accept-data-loss`",
            source.segments()
        ));
        let reader = self.restores.reader.as_ref().map(|key| format!(
            "a restored cluster is copying this cluster's objects, so none is deleted; if that restore is abandoned, delete {key} from the object store"
        ));
        source
            .into_iter()
            .chain(reader)
            .map(|message| Condition::new(ConditionKind::RestoreUnfinished, message))
    }

    fn slow_store(&self, id: NodeId) -> Condition {
        let message = format!(
            "listing the object store takes broker {id} over {} ms, so its uploads and local retention wait; check the store, or \
             raise remote.log.manager.task.interval.ms and seedlog.remote.upload.max.wait.ms",
            self.lease_ms()
        );
        Condition::new(ConditionKind::StoreFailed, message)
    }

    pub(crate) fn condition(&self, standing: &Standing<'_>) -> Option<Condition> {
        let (id, image) = (standing.node_id, standing.image);
        let number = self
            .claims
            .newest_in_store
            .max(image.remote.claim().sequence);
        let command = format!("seedlog config set {TAKEOVER}={number}");
        let not_owned = |cause: &str, remedy: &str| {
            let message = format!(
                "{cause}, so this cluster only reads the object store and its disks fill; stop it if it is a copy, or if the \
                 other cluster is gone for good, {remedy}"
            );
            Condition::new(ConditionKind::StoreNotOwned, message)
        };
        let differs = |cause: &str, remedy: &str| {
            let message = format!(
                "the object store of broker {id} {cause}, so its uploads and local retention wait; check that all brokers have \
                 the same store{remedy}"
            );
            Condition::new(ConditionKind::StoreDiffers, message)
        };
        match self.access {
            Access::Granted if self.late_surveys >= LATE_SURVEYS_MAX => Some(self.slow_store(id)),
            Access::Pending | Access::Granted => None,
            // The store reports its own failure.
            Access::Unwritable => None,
            Access::Unshared { .. } if self.has_last_put_failed => None,
            Access::Restored => Some(not_owned(
                "the metadata was restored and the original cluster may still run",
                &format!("run: {command}"),
            )),
            Access::Unconfirmed => Some(not_owned(
                "a broker has started while the store rejects writes, and cannot see whether another cluster with this id uses it",
                &format!("or there never was one, run: {command}"),
            )),
            Access::Empty => Some(differs(
                "has none of the committed objects",
                &format!(" as before, or if its objects are gone for good, run: {command}"),
            )),
            Access::Claimed | Access::Unshared { .. } if !self.has_lasted(standing.now) => None,
            // Without the epochs that a forced quorum skips, a restore would prefer the other cluster's uploads and backups.
            Access::Claimed => Some(not_owned(
                "another cluster with this id has claimed the objects",
                "stop all nodes, declare the disks restored with `seedlog recover --force-quorum --survivors` and all node ids, \
                 and check the status again",
            )),
            Access::Unshared { markers: 0 } => Some(differs(
                "does not keep what is written to it",
                ", and its endpoint",
            )),
            // A rolling restart may be giving the brokers their store.
            Access::Unshared { .. } if !image.remote.has_manifests() => None,
            Access::Unshared { markers } => {
                let brokers = image.brokers().len();
                let cause = format!("is used by {markers} of {brokers} registered brokers");
                Some(differs(&cause, ", or unregister those that are gone"))
            }
        }
    }
}
