//! The classic rebalance protocol.
//!
//! A rebalance has two phases. In the join phase the coordinator holds every JoinGroup request until
//! all members have sent one. In the sync phase it holds SyncGroup requests until the leader's brings
//! the assignment. Subscriptions and assignments are opaque, so eager and cooperative consumers and
//! other protocol types all take the same path. Only stable and empty generations are stored.

mod join;
mod rebalance;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

pub(super) use self::{join::Join, rebalance::check_sync_protocol};
use super::{
    ENTRY_BYTES, Id,
    counts::Counts,
    identity::Identity,
    records::{ClassicMember, GroupMetadata, Key},
    responses::{join_error, sync_error},
    step::Step,
    timers::Timer,
};
use crate::{
    coordinator::shard::ReplyToken,
    planted::Planted,
    protocol::{ErrorCode, consumer},
    replay_check::StoredState,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Empty,
    /// The first join phase, which is extended for as long as new members keep arriving.
    InitialDelay {
        remaining_ms: i32,
        new_members: bool,
    },
    Joining,
    Syncing,
    Stable,
}

#[derive(Debug, Default)]
pub(super) struct ClassicGroup {
    state: State,
    metadata: GroupMetadata,
    /// Member ids by instance id.
    instances: BTreeMap<Id, Id>,
    protocols: Counts<Id>,
    /// Ids that were returned with MEMBER_ID_REQUIRED and have not been used yet.
    pending: BTreeSet<Id>,
    /// Members that have not completed a join phase yet.
    newcomers: BTreeSet<Id>,
    /// Members that have not sent SyncGroup in this generation.
    unsynced: BTreeSet<Id>,
    held_joins: BTreeMap<Id, ReplyToken>,
    held_syncs: BTreeMap<Id, ReplyToken>,
    member_bytes: usize,
}

impl ClassicGroup {
    pub(super) fn create(step: &mut Step<'_>, generation: i32) -> Self {
        let mut group = Self::default();
        group.metadata.generation = generation;
        group.enter(step, State::Empty);
        step.write(Key::GroupMetadata, &group.metadata);
        group
    }

    /// Resumes a stored generation. Every member gets a full session timeout.
    pub(super) fn restore(step: &mut Step<'_>, mut metadata: GroupMetadata) -> Self {
        let members = std::mem::take(&mut metadata.members);
        let has_leader = metadata
            .leader
            .as_ref()
            .is_some_and(|id| members.contains_key(id));
        let mut group = Self {
            metadata,
            ..Self::default()
        };
        if members.is_empty() {
            return group;
        }
        group.state = State::Stable;
        for (id, member) in members {
            group.insert(&id, member);
            if !step.planted.has(Planted::LOADED_MEMBER_IMMORTAL) {
                group.renew_session(step, &id);
            }
        }
        if !has_leader {
            group.rebalance(step, "converted to a classic group", None);
        } else if group.len() > step.settings.classic_max_size {
            group.rebalance(step, "group exceeds group.max.size", None);
        }
        group
    }

    pub(super) const fn metadata(&self) -> &GroupMetadata {
        &self.metadata
    }

    /// A load during a rebalance returns to the last stable generation. Of a member's protocols, only the selected one is stored.
    /// A group that never had a member may be stored only as its offsets, and go with them.
    pub(super) fn stored_state(&self, name: impl Display, state: &mut StoredState) {
        let never_had_member = self.metadata == GroupMetadata::default();
        if never_had_member || !(self.is_empty() || self.is_stable()) {
            return state.allow_any(name);
        }
        let mut metadata = self.metadata.clone();
        let protocol = metadata.protocol.clone().unwrap_or_default();
        for member in metadata.members.values_mut() {
            let selected = member.protocols.metadata(Some(&protocol));
            member.protocols = [(protocol.clone(), selected)].into_iter().collect();
        }
        state.add(name, metadata);
    }

    pub(super) fn len(&self) -> usize {
        self.metadata.members.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.member_bytes + self.metadata.protocol_type.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    pub(super) fn is_stable(&self) -> bool {
        self.state == State::Stable
    }

    pub(super) fn has_pending_members(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn has_consumers(&self) -> bool {
        &*self.metadata.protocol_type == consumer::PROTOCOL_TYPE
    }

    const fn in_join_phase(&self) -> bool {
        matches!(self.state, State::InitialDelay { .. } | State::Joining)
    }

    pub(super) const fn state_name(&self) -> &'static str {
        match self.state {
            State::Empty => "Empty",
            State::InitialDelay { .. } | State::Joining => "PreparingRebalance",
            State::Syncing => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }

    /// Returns the topics that members subscribe to, or `None` if their metadata does not say.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<Id>> {
        if !self.is_empty() && !self.has_consumers() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.metadata.members.values() {
            let metadata = member.protocols.metadata(self.metadata.protocol.as_deref());
            let names = consumer::decode_subscribed_topics(&metadata).ok()?;
            topics.extend(names.iter().map(|name| Id::from(name.as_str())));
        }
        Some(topics)
    }

    pub(super) fn heartbeat(
        &self,
        step: &mut Step<'_>,
        identity: Identity<'_>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        let id = self.current_member(identity, generation)?;
        self.renew_session(step, &id);
        if self.in_join_phase() {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Fences an offset commit. An accepted commit also counts as a heartbeat.
    pub(super) fn accept_commit(
        &self,
        step: &mut Step<'_>,
        identity: Identity<'_>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if generation < 0 && self.is_empty() {
            return Ok(());
        }
        let id = self.current_member(identity, generation)?;
        // A transactional commit comes from a producer, so it is no heartbeat either.
        if step.effects.producer.is_some() {
            return Ok(());
        }
        if self.state == State::Syncing {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.renew_session(step, &id);
        Ok(())
    }

    pub(super) fn leave(
        &mut self,
        step: &mut Step<'_>,
        leaving: &[Identity<'_>],
    ) -> Vec<Result<Id, ErrorCode>> {
        let remove = |identity: &Identity<'_>| {
            let id = match self.pending.get(identity.member) {
                Some(id) => id.clone(),
                None => identity.find_leaving(&self.metadata.members, &self.instances)?,
            };
            self.remove(step, &id, ErrorCode::UnknownMemberId);
            Ok(id)
        };
        let results: Vec<Result<Id, ErrorCode>> = leaving.iter().map(remove).collect();
        if let Some(id) = results.iter().flatten().next()
            && !self.is_empty()
        {
            self.rebalance(step, "member left", Some(id));
        }
        results
    }

    /// Releases all held requests and deletes the group's record.
    pub(super) fn delete(mut self, step: &mut Step<'_>) {
        for (id, token) in &self.held_joins {
            step.respond(*token, join_error(id, ErrorCode::RebalanceInProgress));
        }
        self.release_syncs(step, Err(ErrorCode::RebalanceInProgress));
        step.tombstone(Key::GroupMetadata);
    }

    fn current_member(&self, identity: Identity<'_>, generation: i32) -> Result<Id, ErrorCode> {
        let id = identity.find(&self.metadata.members, &self.instances)?;
        if generation != self.metadata.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(id)
    }

    fn is_leader(&self, id: &Id) -> bool {
        self.metadata.leader.as_ref() == Some(id)
    }

    const fn enter(&mut self, step: &Step<'_>, state: State) {
        self.state = state;
        self.metadata.state_timestamp = step.now.wall.as_millis();
    }

    fn renew_session(&self, step: &mut Step<'_>, id: &Id) {
        step.set_timer(
            Timer::Session(id.clone()),
            self.metadata.members[id].session_timeout_ms,
        );
    }

    fn insert(&mut self, id: &Id, member: ClassicMember) {
        self.take(id);
        self.member_bytes += id.len() + member.bytes();
        self.protocols.add(member.protocols.names());
        if let Some(instance) = &member.instance_id {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.metadata.members.insert(id.clone(), member);
    }

    /// Removes a member or a pending id from the indexes.
    fn take(&mut self, id: &Id) -> Option<ClassicMember> {
        if self.pending.remove(id) {
            self.member_bytes -= id.len() + ENTRY_BYTES;
        }
        let member = self.metadata.members.remove(id)?;
        self.member_bytes -= id.len() + member.bytes();
        self.protocols.remove(member.protocols.names());
        if let Some(instance) = &member.instance_id {
            self.instances.remove(instance);
        }
        Some(member)
    }

    /// Removes a member or a pending id, and fails its held requests with `error`.
    fn remove(&mut self, step: &mut Step<'_>, id: &Id, error: ErrorCode) -> Option<ClassicMember> {
        if let Some(token) = self.held_joins.remove(id) {
            let known_id = if error == ErrorCode::UnknownMemberId {
                ""
            } else {
                id
            };
            step.respond(token, join_error(known_id, error));
        }
        if let Some(token) = self.held_syncs.remove(id) {
            step.respond(token, sync_error(error));
        }
        self.newcomers.remove(id);
        self.unsynced.remove(id);
        step.cancel_timer(Timer::Session(id.clone()));
        self.take(id)
    }
}

/// Selects the protocol that most members prefer among those that all of them support.
pub(super) fn select_protocol(
    members: &BTreeMap<Id, ClassicMember>,
    supported: &Counts<Id>,
) -> Option<Id> {
    let mut votes = Counts::default();
    for member in members.values() {
        votes.add(
            member
                .protocols
                .names()
                .find(|name| supported.get(*name) == members.len()),
        );
    }
    votes.most_frequent().cloned()
}
