//! Gives a directory to one replica only, where the file system ignores case.
//!
//! The controller rejects a name that collides. Two such topics can still meet on a broker that joined later, or below feature
//! level 6. The first replica holds the directory. The other is *blocked*: it is offline, and never opens, renames or deletes it.
//!
//! | a directory whose name differs only in case | the new replica |
//! | --- | --- |
//! | belongs to a replica on this broker, or to the metadata log | is blocked until that replica is gone |
//! | is being renamed, or belongs to no replica | waits until it is renamed |

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use super::{Env, Provenance, ReplicaManager, log_manager::metadata_log};
use crate::{
    ids::{TopicName, TopicPartition, Uuid},
    protocol::health::{Condition, ConditionKind},
    replication::{ForeignDirectory, Partition, SlotId, TopicIdPartition},
};

#[derive(Debug, Default)]
pub(super) struct Collisions {
    ignores_case: bool,
    /// The partition that last claimed each directory, by the lower-case form of its name.
    holders: BTreeMap<TopicPartition, TopicPartition>,
    /// Each blocked replica, with the holder of its directory.
    blocked: BTreeMap<SlotId, TopicPartition>,
    /// Replicas that are yet to be added.
    waiting: BTreeSet<TopicIdPartition>,
    has_changed: bool,
}

#[derive(Debug)]
pub(super) enum DirectoryClaim {
    Granted,
    HeldBy(TopicPartition),
    /// The replica is added later.
    Postponed,
}

impl Collisions {
    pub(super) fn forget(&mut self, slot: SlotId) {
        self.has_changed |= self.blocked.remove(&slot).is_some();
    }

    pub(super) fn on_topic_deleted(&mut self, topic: &TopicName) {
        self.holders.retain(|_, holder| holder.topic != *topic);
    }
}

impl ReplicaManager {
    /// Orders the partitions at startup so that a directory goes to the replica whose records it holds.
    pub(super) fn directory_owners_first(
        &mut self,
        env: &Env<'_>,
        partitions: impl Iterator<Item = TopicIdPartition>,
    ) -> Vec<TopicIdPartition> {
        self.collisions.ignores_case = env.cluster().ignores_case();
        let mut partitions: Vec<_> = partitions.collect();
        if self.collisions.ignores_case {
            partitions.sort_by_key(
                |&TopicIdPartition {
                     topic_id,
                     partition: index,
                 }| {
                    let topic = env.cluster().image().topic_by_id(topic_id);
                    let name = topic.map(|topic| TopicPartition::new(topic.name().as_str(), index));
                    let is_listed = name.is_some_and(|name| self.logs.was_found(&name));
                    Reverse((
                        self.logs
                            .has_flushed(TopicIdPartition::new(topic_id, index)),
                        is_listed,
                    ))
                },
            );
        }
        partitions
    }

    /// Decides whether a new replica may use the directory of its name, and has an unowned one renamed.
    pub(super) fn claim_directory(
        &mut self,
        env: &mut Env<'_>,
        name: &TopicPartition,
        topic_id: Uuid,
    ) -> DirectoryClaim {
        if let Some(holder) = self.other_directory_holder(name) {
            return DirectoryClaim::HeldBy(holder);
        }
        if self.collisions.ignores_case {
            if self.logs.vacate_other_cases(env, name) {
                self.collisions.waiting.insert(TopicIdPartition {
                    topic_id,
                    partition: name.partition,
                });
                return DirectoryClaim::Postponed;
            }
            self.logs.list_in_own_case(name);
            self.collisions
                .holders
                .insert(lower_case(name), name.clone());
        }
        self.logs.vacate(env, name);
        DirectoryClaim::Granted
    }

    /// Takes a new replica offline before its log opens.
    pub(super) fn block_replica(
        &mut self,
        env: &mut Env<'_>,
        slot: SlotId,
        holder: TopicPartition,
    ) {
        self.partitions
            .with(&mut env.io, slot, Partition::deny_directory);
        self.collisions.blocked.insert(slot, holder);
        self.collisions.has_changed = true;
    }

    /// Handles a log that found the topic id of another replica whose name differs only in case: that directory is in use, and
    /// must not become a stray. Returns false if it has another owner.
    pub(super) fn yields_to_owner(&mut self, directory: &ForeignDirectory) -> bool {
        let owner = (directory.owner)
            .and_then(|topic_id| self.slot_of(topic_id, directory.name.partition))
            .and_then(|slot| self.partitions.get(slot))
            .map(Partition::name);
        let key = lower_case(&directory.name);
        let Some(owner) = owner.filter(|owner| lower_case(owner) == key) else {
            return false;
        };
        self.collisions.holders.insert(key, owner.clone());
        self.collisions.waiting.insert(directory.wanted_by);
        true
    }

    /// Replaces each blocked replica whose directory has lost its holder.
    pub(super) fn review_blocked_replicas(&mut self, env: &mut Env<'_>) {
        let slots: Vec<SlotId> = self.collisions.blocked.keys().copied().collect();
        for slot in slots {
            let Some(replica) = self.partitions.get(slot) else {
                continue;
            };
            let (topic_id, partition) = (replica.topic_id(), replica.name().partition);
            if self.other_directory_holder(replica.name()).is_some()
                || self
                    .logs
                    .is_removing(TopicIdPartition::new(topic_id, partition))
            {
                continue;
            }
            // Its log has no directory, so nothing is renamed.
            let unused = replica.log().dir().clone();
            self.forget(slot);
            self.partitions.remove(&mut env.io, slot, unused);
            self.collisions.waiting.insert(TopicIdPartition {
                topic_id,
                partition,
            });
        }
    }

    pub(super) fn add_waiting_replicas(&mut self, env: &mut Env<'_>) {
        if self.collisions.waiting.is_empty() {
            return;
        }
        for log in take(&mut self.collisions.waiting) {
            self.add_partition(env, log.topic_id, log.partition, Provenance::Created);
        }
    }

    /// Returns the condition for the blocked replicas, if they have changed. It names one, to keep heartbeats small.
    pub(crate) fn take_collision_conditions(&mut self) -> Option<Vec<Condition>> {
        if !take(&mut self.collisions.has_changed) {
            return None;
        }
        let blocked = &self.collisions.blocked;
        let first = blocked.first_key_value().and_then(|(slot, holder)| {
        let others = match blocked.len() - 1 {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        let message = format!(
            "replica {}{others} is offline on broker {}, whose file system ignores case and cannot tell its directory from \
             that of {holder}; delete one of the topics, or reassign its replicas to other brokers",
            self.partitions.get(*slot)?.name(),
            self.node_id,
        );
        Some(Condition::new(ConditionKind::NamesCollide, message))
    });
        Some(first.into_iter().collect())
    }

    /// Returns the partition that uses the directory of `name` under another spelling.
    fn other_directory_holder(&self, name: &TopicPartition) -> Option<TopicPartition> {
        let Collisions {
            ignores_case,
            holders,
            ..
        } = &self.collisions;
        if !ignores_case && holders.is_empty() {
            return None;
        }
        let key = lower_case(name);
        if *ignores_case && key == metadata_log() {
            return Some(key);
        }
        let holder = holders.get(&key).filter(|holder| *holder != name)?;
        (self.logs.is_owned(&self.partitions, holder)).then(|| holder.clone())
    }
}

fn lower_case(name: &TopicPartition) -> TopicPartition {
    TopicPartition::new(&name.topic.as_str().to_ascii_lowercase(), name.partition)
}
