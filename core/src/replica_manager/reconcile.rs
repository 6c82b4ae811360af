//! Keeps the local replicas in step with the committed metadata.

use std::sync::Arc;

use super::{
    Env, Provenance, ReplicaManager,
    collisions::DirectoryClaim,
    configs::{TopicDefaults, local_config},
    mirroring::update_mirror,
    random_id,
};
use crate::{
    controller::{
        Capability,
        image::{
            Change, FORCED_EPOCH_SKIP, MetadataImage, NO_LEADER, PartitionImage,
            published::is_follower_disk_full,
        },
    },
    event::Event,
    ids::{Epoch, NodeId, TopicIdPartition, TopicName, TopicPartition, Uuid},
    log::{Integrity, set_aside_name},
    planted::Planted,
    replication::{
        Elections, Fetchers, KnownBroker, LeaderAssignment, NewPartition, Partitions,
        ReplicationConfig, SlotId, Tiers, TopicSettings,
    },
    storage::FilePath,
};

impl ReplicaManager {
    /// Adds all assigned partitions. The broker's registration must be committed, so that every later assignment belongs to
    /// this incarnation.
    pub(crate) fn start(&mut self, env: &mut Env<'_>) {
        let cluster = env.cluster();
        let has_marker = self.logs.clean_epoch().is_some();
        // The marker counts only for the incarnation that registered last (KIP-966). B45 trusts any marker.
        let clean =
            cluster.was_clean() || has_marker && env.io.planted.has(Planted::STALE_CLEAN_SHUTDOWN);
        let replication = ReplicationConfig::from(&cluster.settings);
        self.partitions.configure(replication);
        self.partitions.set_limits(env.io.planted);
        self.topic_defaults = TopicDefaults::of(cluster);
        self.configure_stragglers(env);
        self.enable_journal(env);
        self.fetchers = Fetchers::new(replication);
        self.tiering.start(env, &mut self.partitions);
        update_brokers(&mut self.partitions, env);
        if env.io.planted.has(Planted::STRAYS_BEFORE_METADATA) {
            self.logs.clear_strays(env, &self.partitions);
        }
        let provenance = if clean {
            Provenance::CleanStart
        } else {
            Provenance::UncleanStart
        };
        for key in self.directory_owners_first(env, all_partitions(cluster.image())) {
            self.add_partition(env, key.topic_id, key.partition, provenance);
        }
        if has_marker {
            env.emit(Event::CleanShutdown { found: clean });
        }
        self.logs.finish_loading(env, &self.partitions);
    }

    /// Applies a metadata snapshot by comparing it with the local partitions.
    pub(crate) fn reload(&mut self, env: &mut Env<'_>) {
        let image = env.cluster().image();
        let known = self.partitions.topics();
        let gone: Vec<(TopicName, Uuid)> = known
            .filter(|(_, id)| image.topic_by_id(*id).is_none())
            .map(|(name, id)| (name.clone(), id))
            .collect();
        update_brokers(&mut self.partitions, env);
        self.enable_journal(env);
        for (topic, id) in gone {
            self.remove_topic(env, &topic, id);
        }
        // Configs first: an ISR is judged by the settings that came with it.
        self.apply_all_configs(env);
        for key in all_partitions(image) {
            self.reassign(env, key.topic_id, key.partition);
        }
    }

    /// Applies one committed metadata change.
    pub(crate) fn apply(&mut self, env: &mut Env<'_>, change: &Change) {
        match *change {
            Change::PartitionCreated {
                topic_id,
                partition_id,
            } => {
                self.add_partition(env, topic_id, partition_id, Provenance::Created);
            }
            Change::PartitionChanged {
                topic_id,
                partition_id,
            } => {
                emit(env, topic_id, partition_id, partition_changed);
                self.reassign(env, topic_id, partition_id);
            }
            Change::LeaderElectedUncleanly {
                topic_id,
                partition_id,
            } => {
                let recovery = env
                    .cluster()
                    .image()
                    .leader_recovery(TopicIdPartition::new(topic_id, partition_id));
                let event = if recovery.epoch > recovery.unclean_epoch {
                    elected_by_logs
                } else {
                    elected_uncleanly
                };
                emit(env, topic_id, partition_id, event);
                emit(env, topic_id, partition_id, partition_changed);
                self.reassign(env, topic_id, partition_id);
            }
            Change::TopicRemoved(ref topic) => self.remove_topic(env, topic.name(), topic.id()),
            Change::Config(ref resource) => self.apply_config(env, resource),
            Change::Broker(node) => update_broker(&mut self.partitions, env, node),
            // This bumps the partition epoch, which the leader's next ISR proposal must carry.
            Change::ElrCleared(ref partitions) => {
                for key in partitions {
                    self.reassign(env, key.topic_id, key.partition);
                }
            }
            Change::FeatureLevel(_) => {
                self.enable_journal(env);
                for key in all_partitions(env.cluster().image()) {
                    self.reassign(env, key.topic_id, key.partition);
                }
            }
            Change::None | Change::ClusterId | Change::Voters | Change::TopicCreated(_) => {}
        }
    }

    pub(crate) fn on_remote_log(&mut self, env: &mut Env<'_>, topic_id: Uuid, partition_id: i32) {
        self.tiering.on_remote_log(env);
        if let Some(slot) = self.slot_of(topic_id, partition_id) {
            let config = self
                .partitions
                .get(slot)
                .and_then(|it| Tiers::of(it).config());
            self.tiering.update(env, &mut self.partitions, slot, config);
        }
    }

    pub(super) fn slot_of(&self, topic_id: Uuid, partition_id: i32) -> Option<SlotId> {
        let name = self.partitions.topic_name(topic_id)?;
        self.partitions.slot(name.as_str(), partition_id)
    }

    pub(super) fn add_partition(
        &mut self,
        env: &mut Env<'_>,
        topic_id: Uuid,
        partition_id: i32,
        provenance: Provenance,
    ) {
        let cluster = env.cluster();
        let Some((name, partition)) = find(cluster.image(), topic_id, partition_id) else {
            return;
        };
        let log = TopicIdPartition::new(topic_id, partition_id);
        let is_assigned = partition.replicas.contains(&self.node_id);
        // A replica that was reassigned while this broker was down is added only to be removed.
        let is_left_over = provenance != Provenance::Created && self.logs.has_flushed(log);
        if !(is_assigned || is_left_over) || self.slot_of(topic_id, partition_id).is_some() {
            return;
        }
        let holder = match self.claim_directory(env, &name, topic_id) {
            DirectoryClaim::Granted => None,
            DirectoryClaim::HeldBy(holder) => Some(holder),
            DirectoryClaim::Postponed => return,
        };
        let Some((mut hint, high_watermark)) = self.logs.claim(&name, topic_id, provenance) else {
            return;
        };
        // A log that is known to have no directory never renames one.
        hint.shared_name &= holder.is_none();
        // `shared_name` is set when the directory may exist from an earlier run.
        let needs_recovery = hint.shared_name && !hint.clean;
        let is_missing = hint.shared_name && !self.logs.was_found(&name);
        let (config, tiers) = local_config(cluster, name.topic.as_str());
        let new = NewPartition {
            settings: Arc::new(TopicSettings::new(&config, self.memory)),
            name: name.clone(),
            topic_id,
            root: self.logs.root().clone(),
            vouched: !needs_recovery,
            hint,
            assignment: assignment(partition, self.node_id),
        };
        let Some(slot) = self.partitions.add(new) else {
            return;
        };
        self.tiering.update(env, &mut self.partitions, slot, tiers);
        update_mirror(self, env, log);
        let elections = elections(cluster.image(), log, partition);
        self.partitions.with(&mut env.io, slot, |partition, _, _| {
            partition.seed_high_watermark(high_watermark);
            enable_formats(partition.integrity(), cluster.image());
            partition.integrity().is_start_unverified =
                hint.shared_name && !self.logs.has_verified_starts();
            partition.set_elections(elections);
            partition.allow_unclean_election(config.unclean_leader_election_enable);
        });
        self.note_flush_policy(env, slot);
        self.note_throttle(env, slot, name.topic.as_str());
        self.repairs.review(slot);
        if let Some(holder) = holder {
            self.block_replica(env, slot, holder);
        }
        // By its first write, the leader may no longer reach a controller.
        let must_confirm_isr = elections.is_isr_unconfirmed && partition.leader == self.node_id;
        if !is_assigned {
            // The others may have lost records while this broker was down.
            self.keep_as_stray(env, slot);
        } else if needs_recovery || is_missing || must_confirm_isr {
            self.logs.open_later(slot);
        }
    }

    fn keep_as_stray(&mut self, env: &mut Env<'_>, slot: SlotId) {
        let replica = self.partitions.get(slot).expect("the replica exists");
        let (partition, topic_id) = (replica.name().clone(), Some(replica.topic_id()));
        let directory = self.remove_replica(env, slot, "stray");
        env.emit(Event::DirectorySetAside {
            partition,
            directory,
            topic_id,
        });
    }

    /// Removes an idle replica, and adds an empty one if the partition is assigned here afterwards. Returns the directory's new
    /// path, whose id is random because an earlier removal of the partition may still await deletion.
    pub(super) fn remove_replica(
        &mut self,
        env: &mut Env<'_>,
        slot: SlotId,
        suffix: &str,
    ) -> FilePath {
        self.forget(slot);
        let partition = self.partitions.get(slot).expect("the replica exists");
        let to = self.logs.root().join(&set_aside_name(
            partition.name(),
            random_id(env.rng),
            suffix,
        ));
        let log = TopicIdPartition::new(partition.topic_id(), partition.name().partition);
        self.logs.begin_removal(env, slot, log, to.clone());
        to
    }

    fn remove_topic(&mut self, env: &mut Env<'_>, topic: &TopicName, topic_id: Uuid) {
        let partitions = self.partitions.of_topic(topic.as_str());
        let (slots, names): (Vec<SlotId>, Vec<TopicPartition>) = partitions
            .map(|(slot, partition)| (slot, partition.name().clone()))
            .unzip();
        for slot in slots {
            self.forget(slot);
        }
        self.partitions.delete_topic(&mut env.io, topic);
        self.collisions.on_topic_deleted(topic);
        self.logs.unflushed_topics().note(topic_id, true);
        self.logs
            .on_topic_deleted(env.io.now.instant, topic_id, names);
        self.tiering
            .on_topic_deleted(env, &mut self.partitions, topic_id);
    }

    fn reassign(&mut self, env: &mut Env<'_>, topic_id: Uuid, partition_id: i32) {
        let Some((name, partition)) = find(env.cluster().image(), topic_id, partition_id) else {
            return;
        };
        let Some(slot) = self.partitions.slot(name.topic.as_str(), partition_id) else {
            return self.add_partition(env, topic_id, partition_id, Provenance::Created);
        };
        let log = TopicIdPartition::new(topic_id, partition_id);
        let elections = elections(env.cluster().image(), log, partition);
        let is_leaderless = partition.leader == NO_LEADER;
        if self.logs.is_removing(log) {
            let removed_in = self.partitions.get(slot).map(|it| it.assignment().epoch);
            if self.logs.is_deleting(log)
                && (is_leaderless || removed_in < elections.recovery_epoch)
            {
                self.keep_as_stray(env, slot);
            }
            return;
        }
        // A new leader must know every upload of its predecessors.
        self.on_remote_log(env, topic_id, partition_id);
        update_mirror(self, env, log);
        let assignment = assignment(partition, self.node_id);

        let image = env.cluster().image();
        let mut may_be_last = false;
        let leads = self
            .partitions
            .with(&mut env.io, slot, |partition, log, effects| {
                partition.set_elections(elections);
                enable_formats(partition.integrity(), image);
                may_be_last = partition.may_have_lost_records();
                partition.assign(log, assignment, effects);
                partition.leadership().is_some()
            });
        self.note_flush_policy(env, slot);
        self.repairs.review(slot);
        if let Some(partition) = self.partitions.get(slot) {
            self.stale.remove_replaced(env, partition);
        }
        if leads == Some(false) {
            self.isr_proposals.withdraw(slot);
        }
        if partition.replicas.contains(&self.node_id) {
            return;
        }
        if may_be_last || is_leaderless {
            self.keep_as_stray(env, slot);
        } else {
            self.remove_replica(env, slot, "delete");
        }
    }

    /// Only a log comparison needs the history of the flush policy, and only replicated partitions have one.
    pub(super) fn note_flush_policy(&mut self, env: &Env<'_>, slot: SlotId) {
        if let Some(partition) = self.partitions.get(slot)
            && partition.assignment().replicas.len() > 1
            && env.cluster().image().supports(Capability::LogComparison)
        {
            let unflushed = self.logs.unflushed_topics();
            unflushed.note(partition.topic_id(), partition.is_durable());
        }
    }
}

fn enable_formats(log: &mut Integrity, image: &MetadataImage) {
    log.writes_checksums = image.supports(Capability::Checksums);
    log.stores_max_timestamps = image.supports(Capability::StoredMaxTimestamps);
}

/// Updates a broker's epoch and whether it may join an ISR.
fn update_broker(partitions: &mut Partitions, env: &mut Env<'_>, node: NodeId) {
    let registered = env.cluster().image().broker(node);
    let rack = registered.and_then(|it| it.rack.clone());
    partitions.set_rack(node, rack);
    let broker = registered.map(|broker| KnownBroker {
        epoch: broker.epoch,
        is_active: broker.is_active(),
    });
    partitions.set_broker(&mut env.io, node, broker);
    let is_full = is_follower_disk_full(env.cluster().image(), node);
    partitions
        .stragglers()
        .set_disk_full(node, is_full, env.io.now.instant);
}

fn update_brokers(partitions: &mut Partitions, env: &mut Env<'_>) {
    for node in env.cluster().image().brokers().keys() {
        update_broker(partitions, env, *node);
    }
}

fn all_partitions(image: &MetadataImage) -> impl Iterator<Item = TopicIdPartition> {
    image.topics().flat_map(|topic| {
        (0..topic.partition_count()).map(|at| TopicIdPartition::new(topic.id(), at))
    })
}

/// Returns `None` if a later record has deleted the topic already.
fn find(
    image: &MetadataImage,
    topic_id: Uuid,
    partition: i32,
) -> Option<(TopicPartition, &PartitionImage)> {
    let topic = image.topic_by_id(topic_id)?;
    let name = TopicPartition {
        topic: topic.name().clone(),
        partition,
    };
    Some((name, topic.partition(partition)?))
}

/// Every broker emits partition changes, whether or not it has a replica.
fn emit(
    env: &mut Env<'_>,
    topic_id: Uuid,
    partition_id: i32,
    event: fn(TopicPartition, Uuid, &PartitionImage) -> Event,
) {
    if let Some((name, partition)) = find(env.cluster().image(), topic_id, partition_id) {
        env.emit(event(name, topic_id, partition));
    }
}

fn elected_uncleanly(name: TopicPartition, topic_id: Uuid, partition: &PartitionImage) -> Event {
    Event::LeaderElectedUncleanly {
        partition: name,
        topic_id,
        leader: partition.leader,
        epoch: partition.leader_epoch,
        is_only_replica: partition.replicas.len() == 1,
    }
}

fn elected_by_logs(name: TopicPartition, topic_id: Uuid, partition: &PartitionImage) -> Event {
    if partition.replicas.len() == 1 {
        // No logs were compared.
        return elected_uncleanly(name, topic_id, partition);
    }
    Event::LeaderElectedByLogs {
        partition: name,
        leader: partition.leader,
        epoch: partition.leader_epoch,
    }
}

fn elections(
    image: &MetadataImage,
    key: TopicIdPartition,
    partition: &PartitionImage,
) -> Elections {
    let recovery = image.leader_recovery(key);
    // Below level 4 an unclean election shows only until the leader's first ISR change.
    let recovering = partition
        .leader_recovering
        .then_some(partition.leader_epoch);
    // Nor is a forced quorum recorded there, but it shows in the epochs that it skipped.
    let forced = partition.leader_epoch.0 / FORCED_EPOCH_SKIP * FORCED_EPOCH_SKIP;
    let forced = (forced > 0).then_some(Epoch(forced));
    Elections {
        recovery_epoch: recovering.max(forced).max(Some(recovery.epoch)),
        unclean_epoch: image
            .supports(Capability::LogComparison)
            .then_some(recovery.unclean_epoch),
        is_isr_unconfirmed: !partition.last_known_elr.is_empty(),
    }
}

fn partition_changed(name: TopicPartition, topic_id: Uuid, partition: &PartitionImage) -> Event {
    Event::PartitionChanged {
        partition: name,
        topic_id,
        partition_epoch: partition.partition_epoch,
        leader: (partition.leader != NO_LEADER).then_some(partition.leader),
        epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
    }
}

fn assignment(partition: &PartitionImage, local: NodeId) -> LeaderAssignment {
    LeaderAssignment {
        epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        leader: (partition.leader != NO_LEADER).then_some(partition.leader),
        local,
        replicas: partition.replicas.clone(),
        adding: partition.adding_replicas.len(),
        isr: partition.isr.clone(),
    }
}
