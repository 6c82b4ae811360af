//! Runs one step of a partition, and hands its effects to the rest of the table.

use std::mem::take;

use super::{Context, Partitions, stragglers};
use crate::{
    deadline::earliest,
    log::{LogContext, LogEvent, LogState},
    replication::{Effects, Outcome, Partition, SlotId},
};

/// What a step writes to. It is empty between steps, and keeps its memory, so that a step allocates nothing.
#[derive(Debug, Default)]
pub(super) struct StepOutput {
    effects: Effects,
    log_events: Vec<LogEvent>,
}

impl Partitions {
    /// Runs a step of one partition and collects its effects.
    pub fn with<R>(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        step: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects) -> R,
    ) -> Option<R> {
        #[cfg(test)]
        crate::work::visits::add(1);
        let partition = self.slots.get_mut(slot.as_usize())?.as_mut()?;
        let first_op = context.storage.len();
        let mut log = LogContext {
            now: context.now,
            storage: context.storage,
            events: &mut self.step.log_events,
            planted: context.planted,
        };
        self.group_commit
            .before_step(partition, &self.tails, context.now.instant);
        let result = step(partition, &mut log, &mut self.step.effects);
        let is_opening = partition.log().state() == LogState::Opening;
        (self.recovery_memory).after_step(context.storage, first_op, is_opening);
        self.end_step(context, slot);
        Some(result)
    }

    fn end_step(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let entry = &mut self.slots[slot.as_usize()];
        let partition = entry.as_mut().expect("the step has just run");
        let effects = &mut self.step.effects;
        if !self.step.log_events.is_empty() {
            self.step.log_events.clear();
        }
        let is_gone = take(&mut effects.gone);
        let usage = (!is_gone).then(|| partition.log().tail().usage());
        (self.tails).after_step(slot, usage.unwrap_or_default(), context.now.instant);
        self.group_commit
            .after_step(slot, partition, take(&mut effects.dirty));
        if let Some(catch_up) = &mut self.catch_up {
            catch_up.after_step(slot, partition);
        }
        let review_at = stragglers::review_at(&self.stragglers, partition);
        let deadline = earliest!(partition.deadline(), review_at);
        self.timers.set(slot, deadline.filter(|_| !is_gone));
        if take(&mut effects.unlinked) {
            let free = self
                .group_commit
                .on_unlinked(slot, partition.name().clone());
            self.outcomes.extend(free.map(Outcome::Unlinked));
        }
        if effects.foreign.is_some() {
            self.unlist_foreign(slot);
        }
        if is_gone {
            self.slots[slot.as_usize()] = None;
        }
        if !self.step.effects.lookups.is_empty() {
            let (mut lookups, now) = (take(&mut self.step.effects.lookups), context.now.instant);
            lookups.retain(|(id, found)| !self.on_local_lookup(now, (slot, *id), *found));
            self.step.effects.lookups = lookups;
        }
        let has_opened = self.step.effects.opened;
        self.queue_results(slot);
        self.queue_changes(slot);
        if has_opened {
            self.on_recovery_ended(context, slot);
        }
    }

    /// Frees the name of a partition whose directory belongs to another topic.
    fn unlist_foreign(&mut self, slot: SlotId) {
        let directory = self
            .step
            .effects
            .foreign
            .take()
            .expect("the caller has checked");
        let entry = self.topics.get_mut(&directory.name.topic);
        let at = usize::try_from(directory.name.partition).ok();
        if let Some((entry, at)) = entry.zip(at) {
            entry.slots.set(at, None);
        }
        self.outcomes.push_back(Outcome::Foreign(slot, directory));
    }

    fn queue_results(&mut self, slot: SlotId) {
        let (effects, outcomes) = (&mut self.step.effects, &mut self.outcomes);
        drain(&mut effects.events, |event| {
            outcomes.push_back(Outcome::Told(event))
        });
        drain(&mut effects.acknowledged, |(token, ack)| {
            outcomes.push_back(Outcome::Acknowledged(token, ack))
        });
        drain(&mut effects.reads, |(id, read)| {
            outcomes.push_back(Outcome::Read(id, read))
        });
        drain(&mut effects.lookups, |(id, found)| {
            outcomes.push_back(Outcome::Lookup(id, found))
        });
        drain(&mut effects.actions, |action| {
            self.actions.push_back((slot, action))
        });
    }

    fn queue_changes(&mut self, slot: SlotId) {
        let (effects, outcomes) = (&mut self.step.effects, &mut self.outcomes);
        if take(&mut effects.opened) {
            outcomes.push_back(Outcome::Opened(slot));
        }
        if take(&mut effects.moved) {
            outcomes.push_back(Outcome::Moved(slot));
        }
        if take(&mut effects.changed) {
            outcomes.push_back(Outcome::Changed(slot));
        }
        if let Some(start) = effects.retention.take() {
            outcomes.push_back(Outcome::RetentionDue(slot, start));
        }
        if take(&mut effects.closed) {
            outcomes.push_back(Outcome::Closed(slot));
        }
        if let Some((path, fault)) = effects.sync_failed.take() {
            outcomes.push_back(Outcome::SyncFailed(path, fault));
        }
        if take(&mut effects.synced) {
            self.synced.insert(slot.as_usize());
        }
    }
}

/// Nearly every list has no item or one, for which an iterator costs more than the item.
#[inline]
fn drain<T>(items: &mut Vec<T>, mut each: impl FnMut(T)) {
    if items.len() > 1 {
        items.reverse();
    }
    while let Some(item) = items.pop() {
        each(item);
    }
}
