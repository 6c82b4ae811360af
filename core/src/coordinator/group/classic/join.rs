//! Handles JoinGroup for a classic group.

use bytes::Bytes;

use super::{ClassicGroup, State, select_protocol};
use crate::{
    coordinator::{
        group::{
            ENTRY_BYTES, Id,
            identity::{Identity, bounded},
            records::{ClassicMember, Key},
            responses::{join_error, text, truncated},
            step::Step,
            timers::Timer,
        },
        shard::{Caller, ReplyToken},
    },
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{
            JoinGroupRequestData, JoinGroupResponseData,
            join_group_response::JoinGroupResponseMember,
        },
    },
};

/// How long a new member's first JoinGroup is held. Its client may have given up and joined again.
const NEW_MEMBER_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// A JoinGroup request of any version.
pub(in crate::coordinator::group) struct Join<'request> {
    pub(crate) token: ReplyToken,
    version: i16,
    pub(crate) identity: Identity<'request>,
    pub(crate) protocol_type: &'request str,
    pub(crate) member: ClassicMember,
}

impl<'request> Join<'request> {
    pub(crate) fn new(caller: &Caller<'_>, request: &'request JoinGroupRequestData) -> Self {
        let identity = Identity::new(&request.member_id, &request.group_instance_id);
        let protocols = request.protocols.iter().map(|protocol| {
            (
                Id::from(protocol.name.as_str()),
                Bytes::copy_from_slice(&protocol.metadata),
            )
        });
        Self {
            token: caller.token,
            version: caller.version,
            identity,
            protocol_type: request.protocol_type.as_str(),
            member: ClassicMember {
                instance_id: identity.instance.map(Id::from),
                client_id: bounded(caller.client_id).into(),
                client_host: caller.client_host.into(),
                rebalance_timeout_ms: match request.rebalance_timeout_ms {
                    -1 => request.session_timeout_ms,
                    timeout => timeout,
                },
                session_timeout_ms: request.session_timeout_ms,
                protocols: protocols.collect(),
                assignment: Bytes::new(),
            },
        }
    }

    /// Returns whether the client must repeat the request with an assigned member id (KIP-394).
    pub(crate) const fn needs_member_id(&self) -> bool {
        self.version >= 4 && self.identity.member.is_empty() && self.identity.instance.is_none()
    }

    fn generate_member_id(&self, step: &mut Step<'_>) -> Id {
        let mut uuid = format!("{:032x}", u128::from_be_bytes(step.random_uuid().0));
        for at in [20, 16, 12, 8] {
            uuid.insert(at, '-');
        }
        let prefix = bounded(self.identity.instance.unwrap_or(&self.member.client_id));
        format!("{prefix}-{uuid}").into()
    }
}

impl ClassicGroup {
    /// On success, the group has responded to the request or holds it.
    pub(crate) fn join(&mut self, step: &mut Step<'_>, join: Join<'_>) -> Result<(), ErrorCode> {
        let identity = join.identity;
        let instance_owner = identity
            .instance
            .and_then(|name| self.instances.get(name))
            .cloned();
        let replaced = instance_owner.filter(|_| identity.member.is_empty());
        let seat = replaced.as_deref().unwrap_or(identity.member);
        self.check_size(step, seat)?;
        self.check_protocols(step, &join)?;
        let held = self
            .metadata
            .members
            .get(seat)
            .map_or(0, ClassicMember::bytes);
        step.check_room(join.member.bytes().saturating_sub(held))?;

        if identity.member.is_empty() {
            let id = join.generate_member_id(step);
            match replaced {
                Some(old_id) => self.replace_static(step, &old_id, &id, join),
                None if join.needs_member_id() => self.add_pending(step, id, &join),
                None => self.add(step, &id, join),
            }
        } else if identity.instance.is_none() && self.pending.contains(identity.member) {
            self.add(step, &identity.member.into(), join);
        } else {
            let id = identity.find(&self.metadata.members, &self.instances)?;
            self.rejoin(step, &id, join);
        }
        Ok(())
    }

    fn check_size(&mut self, step: &mut Step<'_>, id: &str) -> Result<(), ErrorCode> {
        // In the join phase only rejoined members count, which lets an oversized group shrink.
        let (seated, size) = if self.in_join_phase() {
            (self.held_joins.contains_key(id), self.held_joins.len())
        } else {
            (self.metadata.members.contains_key(id), self.len())
        };
        let limit = step.settings.classic_max_size;
        if seated || size < limit {
            return Ok(());
        }
        step.warn(format!("rejected a member: group.max.size is {limit}"));
        self.remove(step, &id.into(), ErrorCode::GroupMaxSizeReached);
        self.try_complete_join(step);
        Err(ErrorCode::GroupMaxSizeReached)
    }

    fn check_protocols(&self, step: &mut Step<'_>, join: &Join<'_>) -> Result<(), ErrorCode> {
        let common = |name: &&Id| self.protocols.get(*name) == self.len();
        let type_matches = if self.is_empty() {
            !join.protocol_type.is_empty()
        } else {
            *self.metadata.protocol_type == *join.protocol_type
        };
        if type_matches && join.member.protocols.names().any(|name| common(&name)) {
            return Ok(());
        }
        step.warn(format!(
            "rejected client {:?}: it offers {}, but the members share {}",
            truncated(&join.member.client_id, 100),
            protocol_list(join.protocol_type, join.member.protocols.names()),
            protocol_list(
                &self.metadata.protocol_type,
                self.protocols.keys().filter(common)
            ),
        ));
        Err(ErrorCode::InconsistentGroupProtocol)
    }

    fn add_pending(&mut self, step: &mut Step<'_>, id: Id, join: &Join<'_>) {
        step.respond(join.token, join_error(&id, ErrorCode::MemberIdRequired));
        if !step.planted.has(Planted::PENDING_MEMBER_BLOCKS) {
            step.set_timer(Timer::Session(id.clone()), join.member.session_timeout_ms);
        }
        self.member_bytes += id.len() + ENTRY_BYTES;
        self.pending.insert(id);
    }

    fn add(&mut self, step: &mut Step<'_>, id: &Id, join: Join<'_>) {
        if self.metadata.members.is_empty() {
            self.metadata.protocol_type = join.protocol_type.into();
            self.metadata.leader = Some(id.clone());
        }
        if let State::InitialDelay { new_members, .. } = &mut self.state {
            *new_members = true;
        }
        self.insert(id, join.member);
        self.newcomers.insert(id.clone());
        step.set_timer(Timer::Session(id.clone()), NEW_MEMBER_TIMEOUT_MS);
        self.hold_join(step, id, join.token, "member joined");
    }

    fn rejoin(&mut self, step: &mut Step<'_>, id: &Id, mut join: Join<'_>) {
        let member = &self.metadata.members[id];
        let reason = if member.protocols != join.member.protocols {
            "member metadata changed"
        } else if self.in_join_phase() || (self.is_stable() && self.is_leader(id)) {
            "leader rejoined"
        } else {
            // The member missed the response for this generation.
            return step.respond(join.token, self.join_response(id));
        };
        join.member.assignment = member.assignment.clone();
        join.member.instance_id.clone_from(&member.instance_id);
        self.insert(id, join.member);
        self.hold_join(step, id, join.token, reason);
    }

    /// Gives a restarted static member a new id, without a rebalance if possible (KIP-345).
    fn replace_static(&mut self, step: &mut Step<'_>, old_id: &Id, id: &Id, mut join: Join<'_>) {
        let old = self.remove(step, old_id, ErrorCode::FencedInstanceId);
        join.member.assignment = old.expect("an instance id names a member").assignment;
        self.insert(id, join.member);
        self.renew_session(step, id);
        let leads = self.is_leader(old_id);
        if leads {
            self.metadata.leader = Some(id.clone());
        }
        if self.is_stable()
            && select_protocol(&self.metadata.members, &self.protocols) == self.metadata.protocol
            && let Ok(record) = step.record(Key::GroupMetadata, &self.metadata)
        {
            step.append([record]);
            let mut response = self.join_response(id);
            if join.version >= 9 {
                response.skip_assignment = leads;
            } else if leads {
                // An older client only skips the assignment if it believes it is a follower.
                response.leader = text(old_id);
                response.members.clear();
            }
            step.respond(join.token, response);
        } else {
            self.hold_join(step, id, join.token, "static member restarted");
        }
    }

    fn hold_join(&mut self, step: &mut Step<'_>, id: &Id, token: ReplyToken, reason: &'static str) {
        if let Some(superseded) = self.held_joins.insert(id.clone(), token) {
            step.respond(superseded, join_error(id, ErrorCode::RebalanceInProgress));
        }
        self.rebalance(step, reason, Some(id));
    }

    pub(super) fn join_response(&self, id: &Id) -> JoinGroupResponseData {
        let protocol = self.metadata.protocol.as_deref();
        let members = self
            .metadata
            .members
            .iter()
            .map(|(id, member)| JoinGroupResponseMember {
                member_id: text(id),
                group_instance_id: member.instance_id.as_deref().map(text),
                metadata: member.protocols.metadata(protocol),
                ..Default::default()
            });
        JoinGroupResponseData {
            generation_id: self.metadata.generation,
            protocol_type: Some(text(&self.metadata.protocol_type)),
            protocol_name: protocol.map(text),
            leader: text(self.metadata.leader.as_deref().unwrap_or_default()),
            member_id: text(id),
            members: if self.is_leader(id) {
                members.collect()
            } else {
                Vec::new()
            },
            ..Default::default()
        }
    }
}

fn protocol_list<'name>(protocol_type: &str, names: impl Iterator<Item = &'name Id>) -> String {
    let names: Vec<&str> = names.take(10).map(|name| truncated(name, 100)).collect();
    format!("{:?} protocols {names:?}", truncated(protocol_type, 100))
}
