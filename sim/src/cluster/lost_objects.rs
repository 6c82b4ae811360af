//! Removes or corrupts objects in the store, within what brokers can survive: the in-sync replicas have the records, and none can be
//! between its proof that the store has them and their deletion.

use seedlog_core::controller::records::RemoteSegmentV1;

use super::{Cluster, inject::Effect};
use crate::{
    disk::oracle::intact_end,
    history::PartitionRef,
    model::uploads::{self, Uploads, shared_part},
    plan::LostObjects,
};

/// Of a larger chunk, an audit of the store checks only the length. Its corruption shows when its local records are due for deletion.
const AUDITED_BYTES_MAX: usize = 64 << 10;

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
        if objects == LostObjects::Bit {
            let attempt = *self.chance.pick(&segments);
            return self.corrupt_chunk(attempt);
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
                        LostObjects::Bit => unreachable!("it removes no object"),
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

    /// The largest chunk has the most blocks that stay intact.
    fn corrupt_chunk(&mut self, attempt: u64) -> Effect {
        let model = self.checkers.model_mut();
        let chunks = (self.stores.right.objects.iter_mut()).filter(|(key, content)| {
            key.ends_with(".chunk")
                && uploads::attempt_of(key) == Some(attempt)
                && content.len() <= AUDITED_BYTES_MAX
                && model.is_intact_object(key)
        });
        let Some((key, content)) = chunks.max_by_key(|(_, content)| content.len()) else {
            return Effect::None;
        };

        self.stores.has_lost = true;
        model.see_object_loss(key, content);
        let mut bytes = content.to_vec();
        bytes[self.chance.index(content.len())] ^= 1;
        *content = bytes.into();
        Effect::Now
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
