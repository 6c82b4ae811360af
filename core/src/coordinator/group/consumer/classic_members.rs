//! Serves classic members of a consumer group during a migration.
//!
//! JoinGroup acts as a full heartbeat, the member epoch is the generation, and SyncGroup returns the
//! assigned partitions. No member is the leader. Heartbeat tells a member when to rejoin.

use super::{
    ConsumerGroup,
    migration::{encode_assignment, translate},
};
use crate::{
    coordinator::{
        group::{
            ENTRY_BYTES, Id,
            classic::{Join, check_sync_protocol},
            identity::Identity,
            records::{ClassicSession, MemberState},
            responses::{join_error, text},
            step::Step,
            timers::Timer,
        },
        shard::ReplyToken,
    },
    protocol::{
        ErrorCode,
        consumer::PROTOCOL_TYPE,
        messages::{JoinGroupResponseData, SyncGroupRequestData, SyncGroupResponseData},
    },
};

impl ConsumerGroup {
    pub(crate) fn classic_join(
        &mut self,
        step: &mut Step<'_>,
        join: Join<'_>,
    ) -> Result<(), ErrorCode> {
        let (roster, identity, protocols) = (&self.roster, join.identity, &join.member.protocols);
        if !(step.settings.migration.upgrade || step.settings.migration.downgrade)
            || join.protocol_type != PROTOCOL_TYPE
            || !protocols
                .names()
                .any(|name| roster.classic_protocols.get(name) == roster.classic_members)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let (id, replaces) = match (identity.member, identity.instance) {
            ("", instance) => (
                Id::from(step.random_uuid().to_string()),
                instance.and_then(|name| roster.instances.get(name)),
            ),
            (id, None) => (Id::from(id), None),
            (_, Some(_)) => (identity.find(&roster.members, &roster.instances)?, None),
        };
        self.check_size(step, replaces.unwrap_or(&id))?;
        if join.needs_member_id() {
            step.check_room(ENTRY_BYTES)?;
            step.set_timer(Timer::Session(id.clone()), join.member.session_timeout_ms);
            self.pending.insert(id.clone());
            step.respond(join.token, join_error(&id, ErrorCode::MemberIdRequired));
            return Ok(());
        }
        let Some((metadata, owned)) = translate(step.image, &join.member, None) else {
            step.warn("rejected a classic member: its subscription is malformed".to_owned());
            return Err(ErrorCode::UnknownServerError);
        };
        // A member must learn that it lost partitions, by its removal or by a delayed JoinGroup of its own that did not claim
        // them. Otherwise it would commit their stale offsets in its new epoch.
        let current = roster.members.get(&id).map(|it| &it.current);
        let is_kept = |it| {
            current
                .is_some_and(|own| own.assigned.contains_key(it) || own.revoking.contains_key(it))
        };
        let is_new = identity.member.is_empty() || self.pending.remove(&id);
        if !is_new && !owned.iter().all(is_kept) {
            return Err(ErrorCode::UnknownMemberId);
        }
        let admission = self.admit(step, id.clone(), replaces.cloned(), metadata)?;
        self.advance(step, admission, Some(&owned))?;
        step.cancel_timer(Timer::Rebalance(id.clone()));
        step.set_timer(Timer::Sync(id.clone()), join.member.rebalance_timeout_ms);
        let response = JoinGroupResponseData {
            generation_id: self.roster.members[&id].current.epoch,
            protocol_type: Some(text(PROTOCOL_TYPE)),
            protocol_name: protocols.names().next().map(|name| text(name)),
            member_id: text(&id),
            ..Default::default()
        };
        step.respond(join.token, response);
        Ok(())
    }

    pub(crate) fn classic_sync(
        &self,
        step: &mut Step<'_>,
        token: ReplyToken,
        request: &SyncGroupRequestData,
    ) -> Result<(), ErrorCode> {
        let identity = Identity::new(&request.member_id, &request.group_instance_id);
        let (id, session) = self.classic_member(identity, request.generation_id)?;
        let current = &self.roster.members[&id].current;
        // Checked before the protocol: a member that joined before the conversion names the
        // protocol of that generation, and a protocol error would be fatal to it.
        if current.epoch < self.target.epoch && current.state != MemberState::Unrevoked {
            return Err(self.demand_rejoin(step, id));
        }
        let mut offered = session.protocols.names();
        if !offered.any(|name| check_sync_protocol(request, PROTOCOL_TYPE, Some(name)).is_ok()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let assignment = encode_assignment(step.image, session, current);
        let response = SyncGroupResponseData {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: assignment.ok_or(ErrorCode::UnknownServerError)?,
            ..Default::default()
        };
        self.renew_session(step, &id);
        step.cancel_timer(Timer::Sync(id));
        step.respond(token, response);
        Ok(())
    }

    pub(crate) fn classic_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        identity: Identity<'_>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        let (id, _) = self.classic_member(identity, generation)?;
        self.renew_session(step, &id);
        self.update_target(step, &id, None)?;
        let member = &self.roster.members[&id];
        let can_progress = match member.current.state {
            MemberState::Stable => false,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !member
                .target
                .iter()
                .any(|partition| self.is_owned_by_another(member, partition)),
        };
        if can_progress || member.current.epoch < self.target.epoch {
            return Err(self.demand_rejoin(step, id));
        }
        Ok(())
    }

    /// Handles LeaveGroup, with which an administrator can remove members of either protocol.
    pub(crate) fn classic_leave(
        &mut self,
        step: &mut Step<'_>,
        leaving: &[Identity<'_>],
    ) -> Vec<Result<Id, ErrorCode>> {
        let find = |identity: &Identity<'_>| {
            identity.find_leaving(&self.roster.members, &self.roster.instances)
        };
        let results: Vec<Result<Id, ErrorCode>> = leaving.iter().map(find).collect();
        self.remove_members(step, results.iter().flatten(), "member left");
        results
    }

    fn classic_member(
        &self,
        identity: Identity<'_>,
        generation: i32,
    ) -> Result<(Id, &ClassicSession), ErrorCode> {
        let id = identity.find(&self.roster.members, &self.roster.instances)?;
        let member = &self.roster.members[&id];
        let session = member
            .metadata
            .classic
            .as_ref()
            .ok_or(ErrorCode::UnknownMemberId)?;
        if generation != member.current.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok((id, session))
    }

    fn demand_rejoin(&self, step: &mut Step<'_>, id: Id) -> ErrorCode {
        let timeout_ms = self.roster.members[&id].metadata.rebalance_timeout_ms;
        step.set_timer_if_unset(Timer::Rebalance(id), timeout_ms);
        ErrorCode::RebalanceInProgress
    }
}
