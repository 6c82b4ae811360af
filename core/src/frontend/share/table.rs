//! The share partitions that this broker has loaded.
//!
//! Inputs only mark a partition as changed. [`Table::refresh`] then compares it with its replica, its locks and the clock.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::partition::{SharePartition, Waiter};
use crate::{
    capacity::Capacity,
    controller::Capability,
    coordinator::StateOutcome,
    frontend::{Services, TopicRef},
    id_ranges::SHARE_READS,
    ids::TopicIdPartition,
    log::{FoundOffset, LookupOutcome, LookupTarget, ReadError, ReadId},
    planted::Planted,
    protocol::ErrorCode,
    replication::{Partition, SlotId, Tiers},
    share::{ShareDefaults, ShareKey, ShareSettings, StateOp},
    time::Instant,
};

/// An unused share partition is dropped after this long.
const IDLE_MS: u64 = 60_000;

/// An event for a waiting request.
#[derive(Debug)]
pub(super) enum Notice {
    Written(Waiter, TopicIdPartition, Result<(), ErrorCode>),
    /// A partition of this fetch was dropped: its read will not complete. With an error, it cannot be loaded.
    Unloaded {
        fetch: u64,
        partition: TopicIdPartition,
        was_reading: bool,
        error: Option<ErrorCode>,
    },
}

#[derive(Debug)]
pub(super) struct Table {
    defaults: ShareDefaults,
    /// An id is never used again, so a late result cannot reach a later load.
    by_id: BTreeMap<u64, SharePartition>,
    ids: BTreeMap<ShareKey, u64>,
    by_slot: BTreeSet<(SlotId, u64)>,
    last_id: u64,
    loading: BTreeSet<u64>,
    changed: BTreeSet<u64>,
    /// Those that may have an operation for the share coordinator.
    unsent: BTreeSet<u64>,
    /// Those with quarantined records, by group.
    quarantining: BTreeSet<(Arc<str>, u64)>,
    timers: BTreeSet<(Instant, u64)>,
    notices: VecDeque<Notice>,
}

impl Table {
    pub(super) fn new(defaults: ShareDefaults) -> Self {
        Self {
            defaults,
            by_id: BTreeMap::new(),
            ids: BTreeMap::new(),
            by_slot: BTreeSet::new(),
            last_id: 0,
            loading: BTreeSet::new(),
            changed: BTreeSet::new(),
            unsent: BTreeSet::new(),
            quarantining: BTreeSet::new(),
            timers: BTreeSet::new(),
            notices: VecDeque::new(),
        }
    }

    pub(super) fn settings(&self, services: &Services<'_>, group: &str) -> ShareSettings {
        resolve(&self.defaults, services, group)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &SharePartition> {
        self.by_id.values()
    }

    pub(super) fn get(&self, id: u64) -> Option<&SharePartition> {
        self.by_id.get(&id)
    }

    pub(super) fn loaded(&self, key: &ShareKey) -> Option<(u64, &SharePartition)> {
        self.ids.get(key).map(|id| (*id, &self.by_id[id]))
    }

    pub(super) fn has_quarantined(&self, group: &Arc<str>) -> bool {
        let first = self.quarantining.range((Arc::clone(group), 0)..).next();
        first.is_some_and(|(found, _)| found == group)
    }

    /// For a change that needs no [`Self::refresh`].
    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut SharePartition> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn change(&mut self, id: u64) -> Option<&mut SharePartition> {
        let partition = self.by_id.get_mut(&id)?;
        self.changed.insert(id);
        Some(partition)
    }

    /// Returns the id of a share partition, if it is loaded. Fails unless this broker leads the partition.
    pub(super) fn find(
        &mut self,
        services: &Services<'_>,
        key: &ShareKey,
    ) -> Result<Option<u64>, ErrorCode> {
        let (_, replica) = led_replica(services, key.partition)?;
        let id = self.ids.get(key).copied();
        if let Some(id) =
            id.filter(|id| replica.leader_epoch() != Some(self.by_id[id].leader_epoch))
        {
            self.unload(id, ErrorCode::NotLeaderOrFollower, None);
            return Ok(None);
        }
        Ok(id)
    }

    /// Like [`Self::find`], but starts to load the share partition, unless too many are loading.
    pub(super) fn load(
        &mut self,
        services: &mut Services<'_>,
        key: &ShareKey,
    ) -> Result<Option<u64>, ErrorCode> {
        let found = self.find(services, key);
        if found.is_err()
            && let Ok(slot) = services.slot(
                &TopicRef::Id(key.partition.topic_id),
                key.partition.partition,
            )
        {
            // A session does not name its partitions again, so no request opens this log.
            let (partitions, mut context) = services.partitions();
            partitions.open(&mut context, slot);
        }
        if found != Ok(None) || Capacity::ShareLoads.is_full(services.planted, self.loading.len()) {
            return found;
        }
        let (slot, replica) = led_replica(services, key.partition)?;
        self.last_id += 1;
        let id = self.last_id;
        self.by_id.insert(
            id,
            SharePartition::new(
                key.clone(),
                slot,
                replica.assignment().epoch,
                services.now.instant,
            ),
        );
        self.ids.insert(key.clone(), id);
        self.by_slot.insert((slot, id));
        self.loading.insert(id);
        self.changed.insert(id);
        Ok(Some(id))
    }

    /// Drops a share partition with its locks. Its pending writes fail with `write_error`, and its fetches with `fetch_error`.
    fn unload(&mut self, id: u64, write_error: ErrorCode, fetch_error: Option<ErrorCode>) {
        let mut dropped = self
            .by_id
            .remove(&id)
            .expect("the share partition is loaded");
        self.ids.remove(&dropped.key);
        self.quarantining
            .remove(&(Arc::clone(&dropped.key.group), id));
        self.by_slot.remove(&(dropped.slot, id));
        self.timers.remove(&(dropped.timer, id));
        self.loading.remove(&id);
        let partition = dropped.key.partition;
        self.notify(dropped.on_failure(), partition, Err(write_error));
        self.notices
            .extend(dropped.fetches.iter().map(|fetch| Notice::Unloaded {
                fetch: *fetch,
                partition,
                was_reading: dropped.reader == Some(*fetch),
                error: fetch_error,
            }));
    }

    pub(super) fn unload_all(&mut self) {
        while let Some(id) = self.by_id.keys().next().copied() {
            self.unload(
                id,
                ErrorCode::NotLeaderOrFollower,
                Some(ErrorCode::NotLeaderOrFollower),
            );
        }
    }

    fn notify(
        &mut self,
        waiters: Vec<Waiter>,
        partition: TopicIdPartition,
        result: Result<(), ErrorCode>,
    ) {
        self.notices.extend(
            waiters
                .into_iter()
                .map(|waiter| Notice::Written(waiter, partition, result)),
        );
    }

    pub(super) fn on_partition_change(&mut self, slot: SlotId) {
        if self.by_slot.is_empty() {
            return;
        }
        let affected = self.by_slot.range((slot, 0)..=(slot, u64::MAX));
        self.changed.extend(affected.map(|(_, id)| *id));
    }

    pub(super) fn on_outcome(&mut self, id: u64, outcome: StateOutcome) {
        self.loading.remove(&id);
        let Some(partition) = self.change(id) else {
            return;
        };
        let (name, is_read) = (partition.key.partition, partition.is_reading_state());
        match outcome {
            Ok(result) => {
                let waiters = partition.on_success(&result);
                self.notify(waiters, name, Ok(()));
            }
            Err(error @ ErrorCode::CoordinatorNotAvailable) if is_read => {
                self.unload(id, error, None)
            }
            Err(error @ ErrorCode::CoordinatorNotAvailable) => {
                let waiters = partition.on_failure();
                self.notify(waiters, name, Err(error));
            }
            // After a fenced write, the next read shows whether the leader or only the state has changed.
            Err(ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch) => {
                self.unload(
                    id,
                    ErrorCode::NotLeaderOrFollower,
                    is_read.then_some(ErrorCode::NotLeaderOrFollower),
                );
            }
            Err(_) => self.unload(
                id,
                ErrorCode::UnknownServerError,
                Some(ErrorCode::UnknownServerError),
            ),
        }
    }

    pub(super) fn on_found(
        &mut self,
        services: &Services<'_>,
        id: u64,
        result: Result<Option<FoundOffset>, ReadError>,
    ) {
        let Some(partition) = self.change(id) else {
            return;
        };
        match (
            result,
            services
                .partitions
                .get(partition.slot)
                .map(Partition::high_watermark),
        ) {
            (Ok(found), Some(end)) => {
                partition.start_at(found.map_or(end, |found| found.offset.min(end)))
            }
            _ => self.unload(
                id,
                ErrorCode::KafkaStorageError,
                Some(ErrorCode::KafkaStorageError),
            ),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        while let Some(&(at, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, id));
            self.change(id)
                .expect("a timer belongs to a share partition")
                .timer = Instant::NEVER;
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.changed.is_empty() || !self.notices.is_empty() || !self.unsent.is_empty()
    }

    pub(super) fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    /// Brings a changed share partition up to date; returns its id.
    pub(super) fn refresh(&mut self, services: &mut Services<'_>) -> Option<u64> {
        let id = self.changed.pop_first()?;
        let (now, planted) = (services.now, services.planted);
        let Some(partition) = self.by_id.get_mut(&id) else {
            return Some(id);
        };
        let replica = led_replica(services, partition.key.partition)
            .ok()
            .map(|(_, replica)| replica);
        let replica =
            replica.filter(|replica| replica.leader_epoch() == Some(partition.leader_epoch));
        let is_unused =
            partition.used_at.plus_millis(IDLE_MS) <= now.instant && partition.is_idle();
        let Some(replica) = replica
            .filter(|_| !is_unused && services.cluster.image().supports(Capability::ShareGroups))
        else {
            self.unload(
                id,
                ErrorCode::NotLeaderOrFollower,
                Some(ErrorCode::NotLeaderOrFollower),
            );
            return Some(id);
        };
        let mut settings = resolve(&self.defaults, services, &partition.key.group);
        let lookup = partition.reset(replica, &settings, now.wall.as_millis(), planted);
        if planted.has(Planted::EXPIRED_LOCK_ARCHIVES) {
            settings.delivery_limit = 1;
        }
        if let Some(window) = partition.window_mut()
            && window.advance_start(Tiers::of(replica).start())
                | window.expire(now.instant, &settings)
        {
            partition.write(None);
        }
        let (entry, window) = ((Arc::clone(&partition.key.group), id), partition.window());
        if window.is_some_and(|window| window.has_quarantined(&settings)) {
            self.quarantining.insert(entry);
        } else {
            self.quarantining.remove(&entry);
        }
        let expiry = partition.window().and_then(|window| window.deadline());
        let timer = expiry
            .unwrap_or(Instant::NEVER)
            .min(now.instant.plus_millis(IDLE_MS));
        if timer < partition.timer {
            self.timers.remove(&(partition.timer, id));
            self.timers.insert((timer, id));
            partition.timer = timer;
        }
        self.unsent.insert(id);
        if let Some(timestamp) = lookup {
            let (slot, (partitions, mut context)) = (partition.slot, services.partitions());
            match partitions.look_up(
                &mut context,
                slot,
                ReadId(SHARE_READS + id),
                LookupTarget::Timestamp(timestamp),
            ) {
                Some(LookupOutcome::Pending) => {}
                Some(LookupOutcome::Ready(found)) => self.on_found(services, id, Ok(found)),
                Some(LookupOutcome::Failed(error)) => self.on_found(services, id, Err(error)),
                None => self.on_found(services, id, Err(ReadError::NotOpen)),
            }
        }
        Some(id)
    }

    /// Takes the operations for the share coordinators. One write carries all changes since the last.
    pub(super) fn take_ops(&mut self, services: &Services<'_>) -> Vec<(u64, ShareKey, StateOp)> {
        let op = |id: u64| {
            let partition = self.by_id.get_mut(&id)?;
            let op = partition.poll_op(services.partitions.get(partition.slot)?)?;
            Some((id, partition.key.clone(), op))
        };
        std::mem::take(&mut self.unsent)
            .into_iter()
            .filter_map(op)
            .collect()
    }
}

fn resolve(defaults: &ShareDefaults, services: &Services<'_>, group: &str) -> ShareSettings {
    let image = services.cluster.image();
    defaults.resolve(
        image.group_configs(group),
        image.supports(Capability::DeadLetters),
    )
}

pub(super) fn led_replica<'a>(
    services: &'a Services<'_>,
    TopicIdPartition {
        topic_id: topic,
        partition: index,
    }: TopicIdPartition,
) -> Result<(SlotId, &'a Partition), ErrorCode> {
    let slot = services.slot(&TopicRef::Id(topic), index)?;
    let replica = services
        .partitions
        .get(slot)
        .filter(|replica| replica.topic_id() == topic);
    let replica = replica.ok_or(ErrorCode::NotLeaderOrFollower)?;
    replica.check_epoch(None, true)?;
    Ok((slot, replica))
}
