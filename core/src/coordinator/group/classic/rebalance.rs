//! The phases of a rebalance and their timeouts.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;

use super::{ClassicGroup, State, select_protocol};
use crate::{
    coordinator::{
        group::{
            Id,
            identity::Identity,
            records::Key,
            responses::{sync_error, text},
            step::Step,
            timers::Timer,
        },
        shard::ReplyToken,
    },
    planted::Planted,
    protocol::{
        ErrorCode, KafkaString,
        messages::{SyncGroupRequestData, SyncGroupResponseData},
    },
};

/// The shortest period of a repeating timer, whatever timeout the clients chose.
const MIN_REPEAT_MS: i32 = 100;

impl ClassicGroup {
    /// Starts the join phase unless it is running, and completes it if no member is missing.
    pub(super) fn rebalance(
        &mut self,
        step: &mut Step<'_>,
        reason: &'static str,
        member: Option<&str>,
    ) {
        if self.in_join_phase() {
            return self.try_complete_join(step);
        }
        step.rebalance_started(
            self.metadata.generation.saturating_add(1),
            reason,
            member,
            None,
        );
        self.release_syncs(step, Err(ErrorCode::RebalanceInProgress));
        self.unsynced.clear();
        if !self.is_empty() {
            self.enter(step, State::Joining);
            step.set_timer(Timer::Phase, self.rebalance_timeout_ms());
            return self.try_complete_join(step);
        }
        match step.settings.initial_rebalance_delay_ms {
            ..=0 => self.complete_join(step),
            delay_ms => self.delay(step, delay_ms, self.rebalance_timeout_ms()),
        }
    }

    fn delay(&mut self, step: &mut Step<'_>, delay_ms: i32, budget_ms: i32) {
        let remaining_ms = budget_ms.saturating_sub(delay_ms);
        self.enter(
            step,
            State::InitialDelay {
                remaining_ms,
                new_members: false,
            },
        );
        step.set_timer(Timer::Phase, delay_ms);
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        let members = self.metadata.members.values();
        members
            .map(|member| member.rebalance_timeout_ms)
            .max()
            .unwrap_or(0)
    }

    pub(super) fn try_complete_join(&mut self, step: &mut Step<'_>) {
        let all_joined = self.held_joins.len() == self.len() && self.pending.is_empty();
        let deserted = self.in_join_phase() && self.metadata.members.is_empty();
        if deserted || (self.state == State::Joining && all_joined) {
            self.complete_join(step);
        }
    }

    fn complete_join(&mut self, step: &mut Step<'_>) {
        // A static member stays in the group until its session expires.
        let members = self.metadata.members.iter();
        let missing: Vec<Id> = members
            .filter(|(id, member)| {
                member.instance_id.is_none() && !self.held_joins.contains_key(*id)
            })
            .map(|(id, _)| id.clone())
            .collect();
        for id in &missing {
            self.remove(step, id, ErrorCode::UnknownMemberId);
        }
        if self.held_joins.is_empty() && !self.metadata.members.is_empty() {
            return step.set_timer(Timer::Phase, self.rebalance_timeout_ms().max(MIN_REPEAT_MS));
        }
        let joins = mem::take(&mut self.held_joins);
        let leader = self
            .metadata
            .leader
            .take()
            .filter(|id| joins.contains_key(id));
        self.metadata.leader = leader.or_else(|| joins.keys().next().cloned());
        self.metadata.generation = self.metadata.generation.saturating_add(1);
        self.metadata.protocol = select_protocol(&self.metadata.members, &self.protocols);
        self.newcomers.clear();
        if joins.is_empty() {
            self.enter(step, State::Empty);
            step.cancel_timer(Timer::Phase);
            return step.write(Key::GroupMetadata, &self.metadata);
        }
        self.enter(step, State::Syncing);
        self.unsynced = self.metadata.members.keys().cloned().collect();
        step.set_timer(Timer::Phase, self.rebalance_timeout_ms());
        for (id, token) in joins {
            step.respond(token, self.join_response(&id));
            self.renew_session(step, &id);
        }
    }

    /// On success, the group has responded to the request or holds it.
    pub(crate) fn sync(
        &mut self,
        step: &mut Step<'_>,
        token: ReplyToken,
        request: &SyncGroupRequestData,
    ) -> Result<(), ErrorCode> {
        let identity = Identity::new(&request.member_id, &request.group_instance_id);
        let id = self.current_member(identity, request.generation_id)?;
        check_sync_protocol(
            request,
            &self.metadata.protocol_type,
            self.metadata.protocol.as_deref(),
        )?;
        if self.in_join_phase() {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.unsynced.remove(&id);
        if self.unsynced.is_empty() {
            step.cancel_timer(Timer::Phase);
        }
        if let Some(superseded) = self.held_syncs.insert(id.clone(), token) {
            step.respond(superseded, sync_error(ErrorCode::RebalanceInProgress));
        }
        if self.is_stable() {
            self.release_syncs(step, Ok(()));
        } else if self.is_leader(&id) {
            let stored = self.store_assignment(step, request);
            self.release_syncs(step, stored);
            step.effects.is_committed |= step.planted.has(Planted::ASSIGNMENT_BEFORE_COMMIT);
            if stored.is_err() {
                self.rebalance(step, "assignment too large to store", Some(&id));
            }
        }
        Ok(())
    }

    fn store_assignment(
        &mut self,
        step: &mut Step<'_>,
        request: &SyncGroupRequestData,
    ) -> Result<(), ErrorCode> {
        let entries = request.assignments.iter();
        let assignments: BTreeMap<&str, &[u8]> = entries
            .map(|entry| (entry.member_id.as_str(), &*entry.assignment))
            .collect();
        let mut next = self.metadata.clone();
        let mut member_bytes = self.member_bytes;
        for (id, member) in &mut next.members {
            let assignment = assignments.get(&**id).copied().unwrap_or_default();
            member_bytes = member_bytes - member.assignment.len() + assignment.len();
            member.assignment = Bytes::copy_from_slice(assignment);
        }
        let record = step.record(Key::GroupMetadata, &next)?;
        step.check_room(member_bytes.saturating_sub(self.member_bytes))?;
        step.append([record]);
        step.assigned(
            next.generation,
            self.len(),
            next.protocol.as_deref().unwrap_or_default(),
        );
        (self.metadata, self.member_bytes, self.state) = (next, member_bytes, State::Stable);
        Ok(())
    }

    pub(super) fn release_syncs(&mut self, step: &mut Step<'_>, result: Result<(), ErrorCode>) {
        for (id, token) in mem::take(&mut self.held_syncs) {
            let response = result.map_or_else(sync_error, |()| SyncGroupResponseData {
                protocol_type: Some(text(&self.metadata.protocol_type)),
                protocol_name: self.metadata.protocol.as_deref().map(text),
                assignment: self.metadata.members[&id].assignment.clone(),
                ..Default::default()
            });
            step.respond(token, response);
            self.renew_session(step, &id);
        }
    }

    pub(crate) fn on_phase_timeout(&mut self, step: &mut Step<'_>) {
        match self.state {
            State::InitialDelay {
                remaining_ms: remaining_ms @ 1..,
                new_members: true,
            } => {
                let delay_ms = step.settings.initial_rebalance_delay_ms.min(remaining_ms);
                self.delay(step, delay_ms, remaining_ms);
            }
            State::Joining
                if step.planted.has(Planted::PENDING_MEMBER_BLOCKS)
                    && self.has_pending_members() => {}
            State::InitialDelay { .. } | State::Joining => self.complete_join(step),
            State::Syncing | State::Stable => {
                let unsynced = mem::take(&mut self.unsynced);
                for id in &unsynced {
                    self.remove(step, id, ErrorCode::UnknownMemberId);
                }
                if let Some(id) = unsynced.first() {
                    self.rebalance(step, "member did not send SyncGroup in time", Some(id));
                }
            }
            State::Empty => unreachable!("an empty group has no phase timer"),
        }
    }

    pub(crate) fn on_session_timeout(&mut self, step: &mut Step<'_>, id: &Id) {
        // A member cannot heartbeat while its request is held. The response restarts its session.
        let held = self.held_joins.contains_key(id) || self.held_syncs.contains_key(id);
        if held && !self.newcomers.contains(id) {
            return;
        }
        match self.remove(step, id, ErrorCode::UnknownMemberId) {
            Some(_) => self.rebalance(step, "session timed out", Some(id)),
            None => self.try_complete_join(step),
        }
    }
}

/// Checks the protocol that SyncGroup v5 repeats from the JoinGroup response.
pub(crate) fn check_sync_protocol(
    request: &SyncGroupRequestData,
    protocol_type: &str,
    protocol: Option<&str>,
) -> Result<(), ErrorCode> {
    let differs = |sent: &Option<KafkaString>, expected: &str| {
        sent.as_ref().is_some_and(|sent| sent.as_str() != expected)
    };
    if differs(&request.protocol_type, protocol_type)
        || protocol.is_some_and(|name| differs(&request.protocol_name, name))
    {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    Ok(())
}
