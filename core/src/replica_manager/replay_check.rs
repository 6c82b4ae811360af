//! Compares what each replica has derived from its log and from the metadata with what a restart would derive.

use super::{ReplicaManager, mirroring};
use crate::{
    controller::image::{Manifest, MetadataImage},
    ids::TopicIdPartition,
    replay_check::{Comparison, Files},
    replication::{PartitionState, Tiers},
};

impl ReplicaManager {
    pub(crate) fn compare_with_replay(
        &self,
        image: &MetadataImage,
        files: &mut Files<'_, '_>,
    ) -> Vec<Comparison> {
        let mut results = Vec::new();
        for (_, partition) in self.partitions.iter() {
            let key = TopicIdPartition::new(partition.topic_id(), partition.name().partition);
            let is_current = image.topic_by_id(key.topic_id).is_some();
            if partition.state() != PartitionState::Open || !is_current {
                continue;
            }
            let mut report = |machine, difference: Option<String>| {
                let difference = difference.map(|text| format!("{}: {text}", partition.name()));
                results.push(Comparison {
                    machine,
                    difference,
                });
            };

            if let Some(result) = partition.log().compare_producers(files) {
                report("producers", result.err());
            }

            let manifest = image.remote.get(key).map_or(Manifest::EMPTY, |it| it);
            let tiers = Tiers::of(partition);
            if tiers.was_ever_tiered() || manifest != Manifest::EMPTY {
                report("tiering", difference(tiers.manifest(), manifest));
            }

            if let Some(mut history) = mirroring::history(image, key) {
                // A replica learns of a cutover with the leader epoch that begins it. Until then, both mean "a mirror".
                let copy = partition.log().mirror_history();
                if let Some(copy) =
                    copy.filter(|_| partition.assignment().epoch < history.cutover_epoch)
                {
                    history.cutover_epoch = history.cutover_epoch.max(copy.cutover_epoch);
                }
                report("mirror", difference(&copy, &Some(&history)));
            }
        }
        results
    }
}

fn difference<T: PartialEq + std::fmt::Debug>(copy: &T, committed: &T) -> Option<String> {
    (copy != committed).then(|| format!("the replica has {copy:?}, and the metadata {committed:?}"))
}
