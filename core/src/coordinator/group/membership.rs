//! Routes membership requests to the group's protocol, and converts a group between protocols.

use std::{collections::BTreeSet, mem};

use super::{
    ENTRY_BYTES, Id,
    classic::{ClassicGroup, Join},
    consumer::{self, ConsumerGroup},
    identity::Identity,
    responses::{Rejection, code_of, text},
    share::ShareGroup,
    step::Step,
    timers::Timer,
};
use crate::{
    coordinator::shard::Caller,
    protocol::{
        ErrorCode,
        messages::{
            ConsumerGroupHeartbeatRequestData, ConsumerGroupHeartbeatResponseData,
            HeartbeatRequestData, HeartbeatResponseData, JoinGroupRequestData,
            LeaveGroupRequestData, LeaveGroupResponseData, SyncGroupRequestData,
            leave_group_response::MemberResponse,
        },
    },
};

#[derive(Debug, Default)]
pub(super) enum Membership {
    /// The group does not exist.
    #[default]
    Absent,
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
}

impl Membership {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Absent => true,
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(group) => group.is_empty(),
            Self::Share(group) => group.is_empty(),
        }
    }

    /// Returns the topics that members subscribe to, or `None` if that is unknown.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<Id>> {
        match self {
            Self::Absent | Self::Share(_) => None,
            Self::Classic(group) => group.subscribed_topics(),
            Self::Consumer(group) => Some(group.subscribed_topics()),
        }
    }

    /// Returns the epoch or generation from which an empty group continues in the other protocol.
    ///
    /// A KIP-848 client keeps its member id when it rejoins, so a repeated epoch would let its late commit through.
    fn last_epoch(&self) -> i32 {
        match self {
            Self::Absent | Self::Share(_) => 0,
            Self::Classic(group) => group.metadata().generation,
            Self::Consumer(group) => group.epoch(),
        }
    }

    pub(super) fn delete(&mut self, step: &mut Step<'_>) {
        match mem::take(self) {
            Self::Absent => {}
            Self::Classic(group) => group.delete(step),
            Self::Consumer(group) => group.delete(step),
            Self::Share(group) => group.delete(step),
        }
        step.timers.cancel_group(step.group);
    }

    pub(super) fn join(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &JoinGroupRequestData,
    ) -> Result<(), ErrorCode> {
        step.require_group_id()?;
        if !step
            .settings
            .classic_session_timeout_ms
            .contains(&request.session_timeout_ms)
        {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        // The record of the empty group must always fit.
        step.check_record_size(step.group.len() + request.protocol_type.len())?;
        let join = Join::new(caller, request);
        match self {
            Self::Classic(group) => group.join(step, join),
            Self::Consumer(group) if !group.is_empty() => {
                group.classic_join(step, join)?;
                self.try_downgrade(step);
                Ok(())
            }
            Self::Share(_) => Err(ErrorCode::InconsistentGroupProtocol),
            _ if !request.member_id.is_empty() => Err(ErrorCode::UnknownMemberId),
            _ => {
                step.check_room(ENTRY_BYTES + step.group.len())?;
                let generation = self.last_epoch();
                self.delete(step);
                let mut group = ClassicGroup::create(step, generation);
                let result = group.join(step, join);
                *self = Self::Classic(group.into());
                result
            }
        }
    }

    pub(super) fn sync(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &SyncGroupRequestData,
    ) -> Result<(), ErrorCode> {
        if caller.version >= 5
            && (request.protocol_type.is_none() || request.protocol_name.is_none())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        step.require_group_id()?;
        match self {
            Self::Absent | Self::Share(_) => Err(ErrorCode::UnknownMemberId),
            Self::Classic(group) => group.sync(step, caller.token, request),
            Self::Consumer(group) => group.classic_sync(step, caller.token, request),
        }
    }

    pub(super) fn heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: &HeartbeatRequestData,
    ) -> Result<HeartbeatResponseData, ErrorCode> {
        step.require_group_id()?;
        let identity = Identity::new(&request.member_id, &request.group_instance_id);
        match self {
            Self::Absent | Self::Share(_) => return Err(ErrorCode::UnknownMemberId),
            Self::Classic(group) => group.heartbeat(step, identity, request.generation_id)?,
            Self::Consumer(group) => {
                group.classic_heartbeat(step, identity, request.generation_id)?
            }
        }
        Ok(HeartbeatResponseData::default())
    }

    pub(super) fn leave(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &LeaveGroupRequestData,
    ) -> Result<LeaveGroupResponseData, ErrorCode> {
        step.require_group_id()?;
        let leaving: Vec<Identity<'_>> = if caller.version < 3 {
            vec![Identity::new(&request.member_id, &None)]
        } else {
            request
                .members
                .iter()
                .map(|member| Identity::new(&member.member_id, &member.group_instance_id))
                .collect()
        };
        let results = match self {
            Self::Absent | Self::Share(_) => vec![Err(ErrorCode::UnknownMemberId); leaving.len()],
            Self::Classic(group) => group.leave(step, &leaving),
            Self::Consumer(group) => group.classic_leave(step, &leaving),
        };
        self.try_downgrade(step);
        let members = leaving
            .iter()
            .zip(results)
            .map(|(identity, result)| MemberResponse {
                member_id: text(identity.member),
                group_instance_id: identity.instance.map(text),
                error_code: code_of(&result),
                ..Default::default()
            });
        Ok(LeaveGroupResponseData {
            members: members.collect(),
            ..Default::default()
        })
    }

    pub(super) fn consumer_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequestData,
    ) -> Result<ConsumerGroupHeartbeatResponseData, Rejection> {
        step.settings.require_consumer_protocol(step.image)?;
        consumer::validate_heartbeat(request, caller.version, step.settings)?;
        let (mut group, records) = match self {
            Self::Consumer(group) if request.member_epoch < 0 => {
                let response = group.leave(step, request)?;
                self.try_downgrade(step);
                return Ok(response);
            }
            Self::Consumer(group) => {
                let admission = group.admit_heartbeat(step, caller, request)?;
                return group.heartbeat(step, caller, admission, request);
            }
            Self::Absent if request.member_epoch != 0 => {
                return Err(Rejection::not_found(step.group));
            }
            Self::Share(_) => return Err(Rejection::wrong_type(step.group, "consumer")),
            Self::Classic(_) if request.member_epoch != 0 => {
                return Err(Rejection::wrong_type(step.group, "consumer"));
            }
            Self::Classic(classic) if !classic.is_empty() => ConsumerGroup::upgrade(step, classic)?,
            Self::Absent | Self::Classic(_) => {
                (ConsumerGroup::after(self.last_epoch()), Vec::new())
            }
        };
        // A rejected member must not convert the group.
        let admission = group.admit_heartbeat(step, caller, request)?;
        self.delete(step);
        step.append(records);
        group.start_timers(step);
        let result = group.heartbeat(step, caller, admission, request);
        *self = Self::Consumer(group.into());
        result
    }

    pub(super) fn on_timer(&mut self, step: &mut Step<'_>, timer: &Timer) {
        match (&mut *self, timer) {
            (Self::Classic(group), Timer::Phase) => group.on_phase_timeout(step),
            (Self::Classic(group), Timer::Session(id)) => group.on_session_timeout(step, id),
            (Self::Consumer(group), Timer::Session(id)) => {
                group.remove_members(step, [id], "session timed out")
            }
            (Self::Consumer(group), Timer::Rebalance(id) | Timer::Sync(id)) => {
                group.remove_members(step, [id], "rebalance timed out")
            }
            (Self::Share(group), Timer::Session(id)) => {
                group.remove_member(step, id, "session timed out")
            }
            _ => unreachable!("{timer:?} outlived its group"),
        }
        self.try_downgrade(step);
    }

    /// Converts a consumer group that has only classic members left. If the classic record would
    /// be too large, the consumer group keeps serving them.
    fn try_downgrade(&mut self, step: &mut Step<'_>) {
        if let Self::Consumer(group) = self
            && let Some((metadata, record)) = group.downgrade(step)
        {
            self.delete(step);
            step.append([record]);
            *self = Self::Classic(ClassicGroup::restore(step, metadata).into());
        }
    }
}
