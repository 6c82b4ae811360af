//! The consumer rebalance protocol (KIP-848).
//!
//! Three epochs follow each other. The group epoch rises when members, subscriptions or topics
//! change. The target epoch catches up when the coordinator computes a new target assignment. Each
//! member's epoch catches up once it has revoked the partitions that are not in its target. A member
//! receives a partition only after the previous owner has revoked it or has been removed.

mod admission;
mod assignor;
mod automaton;
mod classic_members;
mod describe;
mod heartbeat;
mod migration;
mod re2;
mod reconcile;
mod regex;
mod roster;
mod target;

pub(crate) use self::regex::Matcher;
pub(super) use self::{assignor::Assignor, heartbeat::validate_heartbeat};
use std::collections::{BTreeMap, BTreeSet};

use self::{
    regex::Regexes,
    roster::{Member, Roster},
};
use super::{
    ENTRY_BYTES, Id,
    records::{
        CurrentAssignment, GroupEpoch, Key, MemberMetadata, MemberState, Partitions, ResolvedRegex,
        TargetEpoch,
    },
    step::Step,
    timers::Timer,
};
use crate::{ids::TopicIdPartition, protocol::ErrorCode, time::Instant};

/// The epoch of a static member that has left and is expected back.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// The last stored value of each key of a group.
#[derive(Debug, Default)]
pub(super) struct ConsumerRecords {
    pub(super) epoch: Option<GroupEpoch>,
    pub(super) target_epoch: Option<TargetEpoch>,
    pub(super) members: BTreeMap<Id, MemberMetadata>,
    pub(super) targets: BTreeMap<Id, Partitions>,
    pub(super) currents: BTreeMap<Id, CurrentAssignment>,
    pub(super) regexes: BTreeMap<Id, ResolvedRegex>,
}

impl ConsumerRecords {
    pub(super) fn is_empty(&self) -> bool {
        self.epoch.is_none()
            && self.target_epoch.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
            && self.regexes.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct ConsumerGroup {
    group: GroupEpoch,
    target: TargetEpoch,
    roster: Roster,
    regexes: Regexes,
    /// Ids that were returned with MEMBER_ID_REQUIRED and have not been used yet.
    pending: BTreeSet<Id>,
    /// The topics version that the metadata hash was last compared with.
    topics_version: Option<u64>,
    assigned_at: Option<Instant>,
    /// The size at which the group did not fit a classic record.
    oversized_at: Option<usize>,
    /// Partitions of members removed since the last assignment. Reassigning them is not growth.
    vacated: usize,
}

impl ConsumerGroup {
    /// Returns an empty group whose first epoch will follow `epoch`.
    pub(super) fn after(epoch: i32) -> Self {
        let mut group = Self::default();
        group.group.epoch = epoch.max(group.group.epoch);
        group
    }

    pub(super) const fn epoch(&self) -> i32 {
        self.group.epoch
    }

    pub(super) fn restore(step: &mut Step<'_>, mut records: ConsumerRecords) -> Self {
        let mut group = Self {
            group: records.epoch.unwrap_or_default(),
            target: records.target_epoch.unwrap_or_default(),
            ..Self::default()
        };
        for (id, metadata) in records.members {
            let target = records.targets.remove(&id).unwrap_or_default();
            let current = records.currents.remove(&id).unwrap_or_default();
            group.roster.insert(
                &id,
                Member {
                    metadata,
                    target,
                    current,
                    assignment_sent_on: None,
                },
            );
        }
        group.regexes = Regexes::restore(step, records.regexes, &group.roster.regexes);
        // A compacted log that has lost its tail can lack any record.
        for id in records.currents.keys() {
            step.tombstone(Key::CurrentAssignment(id));
        }
        for id in records.targets.keys() {
            step.tombstone(Key::TargetAssignment(id));
        }
        let epochs = group
            .roster
            .members
            .values()
            .map(|member| member.current.epoch);
        let latest = epochs.fold(group.target.epoch, i32::max);
        if latest > group.group.epoch {
            group.group.epoch = latest;
            group.bump_epoch(step, "group epoch was lost", None);
        }
        group.start_timers(step);
        group
    }

    pub(super) fn start_timers(&self, step: &mut Step<'_>) {
        for (id, member) in &self.roster.members {
            self.renew_session(step, id);
            if member.current.state == MemberState::Unrevoked {
                step.set_timer(
                    Timer::Rebalance(id.clone()),
                    member.metadata.rebalance_timeout_ms,
                );
            }
        }
    }

    /// Leaves out pending member ids, which a client requests again, and the connection that has each assignment.
    pub(super) fn stored_state(&self) -> impl std::fmt::Debug {
        let members = self.roster.members.iter();
        let members = members.map(|(id, it)| (id, &it.metadata, &it.target, &it.current));
        (
            self.group,
            self.target,
            Vec::from_iter(members),
            self.subscribed_topics(),
            self.roster.bytes,
        )
    }

    pub(super) fn len(&self) -> usize {
        self.roster.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.roster.members.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.roster.bytes + self.regexes.bytes() + self.pending.len() * ENTRY_BYTES
    }

    pub(super) const fn empty_since(&self) -> i64 {
        self.target.timestamp
    }

    pub(super) fn subscribed_topics(&self) -> BTreeSet<Id> {
        let matched = self
            .roster
            .regexes
            .keys()
            .flat_map(|regex| self.regexes.topics(regex));
        self.roster.topics.keys().chain(matched).cloned().collect()
    }

    /// Fences an offset commit. An older epoch is accepted for partitions that the member has owned
    /// since that epoch (KIP-1251).
    pub(super) fn accept_commit(
        &self,
        id: &str,
        epoch: i32,
        version: i16,
        mut partitions: impl Iterator<Item = TopicIdPartition>,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self
            .roster
            .members
            .get(id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        if member.metadata.classic.is_none() && version < 9 {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = &member.current;
        let owned_since_epoch = |partition: TopicIdPartition| {
            let since = current
                .assigned
                .get(&partition)
                .or_else(|| current.revoking.get(&partition));
            since.is_some_and(|since| *since <= epoch)
        };
        if epoch == current.epoch || (epoch < current.epoch && partitions.all(owned_since_epoch)) {
            return Ok(());
        }
        Err(stale_epoch(member))
    }

    pub(super) fn accept_fetch(&self, id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if id.is_none() && epoch < 0 {
            return Ok(());
        }
        match id.and_then(|id| self.roster.members.get(id)) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch != epoch => Err(stale_epoch(member)),
            Some(_) => Ok(()),
        }
    }

    /// Removes members in one epoch, which releases their partitions.
    pub(super) fn remove_members<'id>(
        &mut self,
        step: &mut Step<'_>,
        ids: impl IntoIterator<Item = &'id Id>,
        reason: &'static str,
    ) {
        let mut removed = None;
        for id in ids {
            self.pending.remove(id);
            if let Some(member) = self.evict(step, id) {
                self.release_regex(step, &member.metadata.regex);
                self.vacated += member.target.len();
                removed = Some(&**id);
            }
        }
        if removed.is_none() {
            return;
        }
        self.bump_epoch(step, reason, removed);
        if self.is_empty() {
            self.assigned_at = None;
            self.vacated = 0;
            self.target.timestamp = step.now.wall.as_millis();
            step.write(Key::TargetEpoch, &self.target);
        }
    }

    pub(super) fn delete(mut self, step: &mut Step<'_>) {
        while let Some(id) = self.roster.members.keys().next().cloned()
            && let Some(member) = self.evict(step, &id)
        {
            self.release_regex(step, &member.metadata.regex);
        }
        step.tombstone(Key::TargetEpoch);
        step.tombstone(Key::GroupEpoch);
    }

    /// Removes a member with its records and timers.
    fn evict(&mut self, step: &mut Step<'_>, id: &Id) -> Option<Member> {
        let member = self.roster.remove(id)?;
        step.tombstone(Key::CurrentAssignment(id));
        step.tombstone(Key::TargetAssignment(id));
        step.tombstone(Key::MemberMetadata(id));
        for timer in [Timer::Session, Timer::Rebalance, Timer::Sync] {
            step.cancel_timer(timer(id.clone()));
        }
        Some(member)
    }

    fn release_regex(&mut self, step: &mut Step<'_>, regex: &Id) {
        if self.roster.regexes.get(regex) == 0 {
            self.regexes.remove(step, regex);
        }
    }

    fn renew_session(&self, step: &mut Step<'_>, id: &Id) {
        let timeout_ms = match &self.roster.members[id].metadata.classic {
            Some(classic) => classic.timeout_ms,
            None => step.setting(&step.settings.consumer.session_timeout),
        };
        step.set_timer(Timer::Session(id.clone()), timeout_ms);
    }

    fn is_reconciled(&self, member: &Member) -> bool {
        member.current.state == MemberState::Stable && member.current.epoch == self.target.epoch
    }

    fn is_stable(&self) -> bool {
        self.target.epoch >= self.group.epoch
            && self
                .roster
                .members
                .values()
                .all(|member| self.is_reconciled(member))
    }
}

const fn stale_epoch(member: &Member) -> ErrorCode {
    match member.metadata.classic {
        Some(_) => ErrorCode::IllegalGeneration,
        None => ErrorCode::StaleMemberEpoch,
    }
}
