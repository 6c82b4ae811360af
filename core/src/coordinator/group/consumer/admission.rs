//! Adds or updates a member in two stages, so that a rejected request changes nothing.

use super::{ConsumerGroup, regex::Matcher};
use crate::{
    coordinator::{
        group::{
            Id,
            records::{CurrentAssignment, Key, MemberMetadata, Partitions},
            responses::Rejection,
            step::Step,
        },
        shard::ShardRecord,
    },
    protocol::ErrorCode,
};

/// A request of a member that has passed every check.
pub(crate) struct Admission {
    pub(super) id: Id,
    change: Option<MemberChange>,
}

struct MemberChange {
    /// The static member whose assignment this member takes over.
    replaces: Option<Id>,
    metadata: MemberMetadata,
    /// Set if no other member has this regex.
    matcher: Option<Matcher>,
    records: Vec<ShardRecord>,
}

impl Admission {
    pub(super) const fn unchanged(id: Id) -> Self {
        Self { id, change: None }
    }
}

impl ConsumerGroup {
    pub(super) fn check_size(&self, step: &Step<'_>, id: &str) -> Result<(), Rejection> {
        let limit = step.settings.consumer.max_size;
        if self.len() < limit || self.roster.members.contains_key(id) {
            return Ok(());
        }
        let message = format!("The group is full: group.consumer.max.size is {limit}.");
        Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
    }

    pub(super) fn admit(
        &self,
        step: &mut Step<'_>,
        id: Id,
        replaces: Option<Id>,
        metadata: MemberMetadata,
    ) -> Result<Admission, Rejection> {
        let old = self.roster.members.get(replaces.as_ref().unwrap_or(&id));
        if replaces.is_none() && old.is_some_and(|old| old.metadata == metadata) {
            return Ok(Admission::unchanged(id));
        }
        let mut records = vec![step.record(Key::MemberMetadata(&id), &metadata)?];
        if let Some(old) = old.filter(|_| replaces.is_some()) {
            let current = CurrentAssignment {
                epoch: 0,
                previous_epoch: 0,
                ..old.current.clone()
            };
            records.push(step.record(Key::TargetAssignment(&id), &old.target)?);
            records.push(step.record(Key::CurrentAssignment(&id), &current)?);
        }
        step.check_room(
            metadata
                .bytes()
                .saturating_sub(old.map_or(0, |old| old.metadata.bytes())),
        )?;
        let new_regex = !metadata.regex.is_empty() && self.roster.regexes.get(&metadata.regex) == 0;
        let matcher = new_regex
            .then(|| Matcher::compile(&metadata.regex))
            .transpose()?;
        step.check_room(matcher.as_ref().map_or(0, Matcher::bytes))?;
        Ok(Admission {
            id,
            change: Some(MemberChange {
                replaces,
                metadata,
                matcher,
                records,
            }),
        })
    }

    /// Applies an admission and moves the member towards its target. `owned` holds the partitions
    /// that the member reports. Returns whether its assigned partitions changed.
    pub(super) fn advance(
        &mut self,
        step: &mut Step<'_>,
        admission: Admission,
        owned: Option<&Partitions>,
    ) -> Result<bool, Rejection> {
        let id = admission.id;
        let reason = admission
            .change
            .and_then(|change| self.apply(step, &id, change));
        self.renew_session(step, &id);
        self.update_target(step, &id, reason)?;
        self.reconcile(step, &id, owned, reason.is_some())
    }

    /// Returns the reason for a rebalance, if the change needs one.
    fn apply(
        &mut self,
        step: &mut Step<'_>,
        id: &Id,
        change: MemberChange,
    ) -> Option<&'static str> {
        let seat = self
            .roster
            .members
            .get(change.replaces.as_ref().unwrap_or(id));
        let changes_vote =
            seat.and_then(|it| it.metadata.assignor.as_ref()) != change.metadata.assignor.as_ref();
        let assignor = changes_vote.then(|| self.assignor(step.settings).name());
        let (old, displaced) = match &change.replaces {
            Some(old_id) => (self.evict(step, old_id), self.evict(step, id)),
            None => (self.roster.remove(id), None),
        };
        let reason = if old.is_some() {
            "subscription changed"
        } else {
            "member joined"
        };
        let mut member = old.unwrap_or_default();
        if change.replaces.is_some() {
            (member.current.epoch, member.current.previous_epoch) = (0, 0);
        }
        let before = std::mem::replace(&mut member.metadata, change.metadata);
        let after = &member.metadata;
        let changed =
            before.topics != after.topics || before.regex != after.regex || displaced.is_some();
        if let Some(matcher) = change.matcher {
            self.regexes.add(&after.regex, matcher);
        }
        step.append(change.records);
        self.roster.insert(id, member);
        self.release_regex(step, &before.regex);
        if let Some(displaced) = displaced {
            self.release_regex(step, &displaced.metadata.regex);
        }
        changed.then_some(reason).or_else(|| {
            (assignor? != self.assignor(step.settings).name()).then_some("assignor changed")
        })
    }
}
