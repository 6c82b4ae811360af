//! The members of a consumer group, with the indexes that keep a heartbeat from scanning them.

use crate::{
    coordinator::group::{
        Id,
        counts::Counts,
        records::{CurrentAssignment, MemberMetadata, Partitions},
    },
    ids::{ConnectionId, TopicIdPartition},
    sorted::SortedMap,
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
        let partitions =
            self.target.len() + self.current.assigned.len() + self.current.revoking.len();
        self.metadata.bytes() + partitions * PARTITION_BYTES
    }
}

/// Only the methods below change the fields.
#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) members: SortedMap<Id, Member>,
    /// Member ids by instance id.
    pub(super) instances: SortedMap<Id, Id>,
    pub(super) topics: Counts<Id>,
    pub(super) regexes: Counts<Id>,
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
        self.owned.remove(member.current.owned());
        self.bytes -= id.len() + member.bytes();
        Some(member)
    }

    pub(super) fn update(&mut self, id: &Id, change: impl FnOnce(&mut Member)) {
        let mut member = self.remove(id).expect("the member was validated");
        change(&mut member);
        self.insert(id, member);
    }
}
