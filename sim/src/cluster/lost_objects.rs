//! Removes objects from the store, within what brokers can survive: the in-sync replicas have the records, and none can be
//! between its proof that the store has them and their deletion.

use seedlog_core::controller::records::RemoteSegmentV1;

use super::{Cluster, inject::Effect};
use crate::{
    disk::oracle::intact_end,
    history::PartitionRef,
    model::uploads::{self, Uploads, shared_part},
    plan::LostObjects,
};

impl Cluster {
    pub(super) fn inject_object_loss(&mut self, objects: LostObjects) -> Effect {
        let model = self.checkers.model();
        let mut segments = Vec::new();
        for partition_ref in model
            .partition_table()
            .all()
            .filter(|it| !model.partition_table().is_gone(*it))
        {
            let committed = Uploads::of(model, partition_ref).segments();
            segments.extend(
                committed
                    .filter(|it| self.may_lose_object(partition_ref, it))
                    .map(|it| shared_part(it.attempt)),
            );
        }
        if segments.is_empty() {
            return Effect::None;
        }
        if objects == LostObjects::Index {
            segments = vec![*self.chance.pick(&segments)];
        }
        let is_lost = |key: &String, _: &mut _| match uploads::attempt_of(key) {
            None => objects == LostObjects::Everything,
            Some(attempt) => {
                segments.contains(&attempt)
                    && match objects {
                        LostObjects::Chunks => key.ends_with(".chunk"),
                        LostObjects::Index => key.ends_with(".index"),
                        LostObjects::Everything => true,
                    }
            }
        };
        let stored = &mut self.stores.right.objects;
        let lost: Vec<_> = stored.extract_if(.., is_lost).collect();
        for (key, content) in &lost {
            self.stores.has_lost = true;
            self.checkers.model_mut().see_object_loss(key, content);
        }
        if lost.is_empty() {
            Effect::None
        } else {
            Effect::Now
        }
    }

    fn may_lose_object(&self, partition_ref: PartitionRef, segment: &RemoteSegmentV1) -> bool {
        let model = self.checkers.model();
        let (directory, start) = (
            model.partition_table().directory_name(partition_ref),
            model.local_start(partition_ref),
        );
        let has_records =
            |node: &usize| intact_end(self.disk(*node), &directory, start, false) >= segment.end;
        let holders: Vec<usize> = match self.hosts.len() {
            1 => vec![0],
            _ => model
                .in_sync_at_last_commit(partition_ref)
                .into_iter()
                .collect(),
        };
        segment.base >= start
            && !holders.is_empty()
            && holders.iter().all(has_records)
            // The store cannot tell a proof from another read.
            && !self.stores.read_attempts.contains(&shared_part(segment.attempt))
    }
}
