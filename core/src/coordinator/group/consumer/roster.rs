//! The members of a consumer group, with the indexes that keep a heartbeat from scanning them.

use std::collections::BTreeMap;

use crate::{
    coordinator::group::{
        Id,
        counts::Counts,
        records::{CurrentAssignment, MemberMetadata, Partitions},
        subscriptions::Subscriptions,
    },
    ids::{ConnectionId, TopicIdPartition},
};

/// The estimated memory of one partition of an assignment.
pub(super) const PARTITION_BYTES: usize = 48;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) metadata: MemberMetadata,
    pub(super) target: Partitions,
    pub(super) current: CurrentAssignment,
    /// The connection that its assignment was last sent on. It is not stored.
    pub(super) assignment_sent_on: Option<ConnectionId>,
}

impl Member {
    fn bytes(&self) -> usize {
        self.metadata.bytes() + self.assignment_bytes()
    }

    fn assignment_bytes(&self) -> usize {
        let partitions =
            self.target.len() + self.current.assigned.len() + self.current.revoking.len();
        partitions * PARTITION_BYTES
    }
}

/// Only the methods below change the fields.
#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) members: BTreeMap<Id, Member>,
    /// Member ids by instance id.
    pub(super) instances: BTreeMap<Id, Id>,
    pub(super) topics: Counts<Id>,
    pub(super) regexes: Counts<Id>,
    pub(super) subscriptions: Subscriptions,
    /// The partitions that a member is assigned or is still revoking.
    pub(super) owned: Counts<TopicIdPartition>,
    pub(super) classic_members: usize,
    pub(super) classic_protocols: Counts<Id>,
    pub(super) bytes: usize,
}

impl Roster {
    pub(super) fn insert(&mut self, id: &Id, member: Member) {
        let metadata = &member.metadata;
        if let Some(instance) = &metadata.instance_id {
            self.instances.insert(instance.clone(), id.clone());
        }
        if let Some(classic) = &metadata.classic {
            self.classic_members += 1;
            self.classic_protocols.add(classic.protocols.names());
        }
        self.topics.add(&metadata.topics);
        self.regexes.add([&metadata.regex]);
        (self.subscriptions).add(id, &metadata.topics, &metadata.regex);
        self.owned.add(member.current.owned());
        self.bytes += id.len() + member.bytes();
        let replaced = self.members.insert(id.clone(), member);
        assert!(replaced.is_none(), "member inserted twice");
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        let metadata = &member.metadata;
        if let Some(instance) = &metadata.instance_id {
            self.instances.remove(instance);
        }
        if let Some(classic) = &metadata.classic {
            self.classic_members -= 1;
            self.classic_protocols.remove(classic.protocols.names());
        }
        self.topics.remove(&metadata.topics);
        self.regexes.remove([&metadata.regex]);
        (self.subscriptions).remove(id, &metadata.topics, &metadata.regex);
        self.owned.remove(member.current.owned());
        self.bytes -= id.len() + member.bytes();
        Some(member)
    }

    /// Changes anything but a member's metadata, at a cost that does not depend on its subscription.
    pub(super) fn update(&mut self, id: &Id, change: impl FnOnce(&mut Member)) {
        let member = self.members.get_mut(id).expect("the member was validated");
        self.owned.remove(member.current.owned());
        self.bytes -= member.assignment_bytes();

        // Taken out, so that the indexes cannot miss a change of it.
        let metadata = std::mem::take(&mut member.metadata);
        change(member);
        member.metadata = metadata;

        self.owned.add(member.current.owned());
        self.bytes += member.assignment_bytes();
    }
}
