//! How a request names a member.

use std::collections::BTreeMap;

use super::{
    Id,
    responses::{Rejection, truncated},
};
use crate::protocol::{ErrorCode, KafkaString};

/// Shortens a client or instance id so that it fits a protocol string with a UUID appended.
pub(super) fn bounded(name: &str) -> &str {
    truncated(name, 32_767 - 37)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Identity<'request> {
    pub(super) member: &'request str,
    /// Set by a static member.
    pub(super) instance: Option<&'request str>,
}

impl<'request> Identity<'request> {
    pub(super) fn new(
        member: &'request KafkaString,
        instance: &'request Option<KafkaString>,
    ) -> Self {
        Self {
            member: member.as_str(),
            instance: instance.as_ref().map(KafkaString::as_str),
        }
    }

    /// Returns the member's id, unless it is unknown or another member has taken its instance id.
    pub(super) fn find<M>(
        self,
        members: &BTreeMap<Id, M>,
        instances: &BTreeMap<Id, Id>,
    ) -> Result<Id, Rejection> {
        if let Some(instance) = self.instance {
            let Some(owner) = instances.get(instance) else {
                let message = format!("Instance id {instance} is unknown.");
                return Err(Rejection::new(ErrorCode::UnknownMemberId, message));
            };
            if **owner != *self.member {
                let message = format!("Instance id {instance} now belongs to member {owner}.");
                return Err(Rejection::new(ErrorCode::FencedInstanceId, message));
            }
        }
        let found = members.get_key_value(self.member).map(|(id, _)| id.clone());
        found.ok_or_else(|| {
            Rejection::new(
                ErrorCode::UnknownMemberId,
                format!("Member {} is not in the group.", self.member),
            )
        })
    }

    /// As [`Identity::find`], but an administrator may name a static member by instance id alone.
    pub(super) fn find_leaving<M>(
        self,
        members: &BTreeMap<Id, M>,
        instances: &BTreeMap<Id, Id>,
    ) -> Result<Id, ErrorCode> {
        match self.instance.and_then(|instance| instances.get(instance)) {
            Some(id) if self.member.is_empty() => Ok(id.clone()),
            _ => Ok(self.find(members, instances)?),
        }
    }
}
