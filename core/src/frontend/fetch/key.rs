//! How a Fetch names partitions: by topic name, or by topic id from version 13 (KIP-516).

use crate::{
    acl::{CLUSTER, Operation, Resource, Subject},
    frontend::{Services, TopicRef},
    ids::{Epoch, NodeId, TopicName, Uuid},
    protocol::{ErrorCode, KafkaString, KafkaUuid},
    replication::{Partition, Reader, SlotId},
};

const TOPIC_ID_SINCE: i16 = 13;

pub(in crate::frontend) const fn is_by_id(version: i16) -> bool {
    version >= TOPIC_ID_SINCE
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TopicKey {
    Name(TopicName),
    Id(Uuid),
}

impl TopicKey {
    pub(super) fn new(name: &KafkaString, id: &KafkaUuid, by_id: bool) -> Self {
        if by_id {
            Self::Id(Uuid::from(*id))
        } else {
            Self::Name(TopicName::new(name.as_str()))
        }
    }

    pub(super) fn named(&self) -> TopicRef<'_> {
        match self {
            Self::Name(name) => TopicRef::Name(name.as_str()),
            Self::Id(id) => TopicRef::Id(*id),
        }
    }

    /// Returns the topic name and id fields; the response version decides which is encoded.
    pub(super) fn to_wire(&self) -> (KafkaString, KafkaUuid) {
        match self {
            Self::Name(name) => (KafkaString::from(name.as_str().to_owned()), KafkaUuid::ZERO),
            Self::Id(id) => (KafkaString::default(), (*id).into()),
        }
    }
}

/// A partition as a request names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// Compared first, because topic names may have long common prefixes.
    pub(super) partition: i32,
    pub(super) topic: TopicKey,
}

impl Key {
    /// Returns a partition's keys by topic name and by topic id.
    pub(super) fn both(partition: &Partition) -> [Self; 2] {
        let name = partition.name();
        [
            TopicKey::Name(name.topic.clone()),
            TopicKey::Id(partition.topic_id()),
        ]
        .map(|topic| Self {
            topic,
            partition: name.partition,
        })
    }

    /// Runs for every read, since a session outlives the request that named the partition.
    pub(super) fn authorize(
        &self,
        services: &Services<'_>,
        subject: Option<&Subject>,
        reader: Reader,
    ) -> Result<(), ErrorCode> {
        let Some(subject) = subject else {
            return Ok(());
        };
        let image = services.cluster.image();
        let (operation, resource, name) = match reader {
            Reader::Follower(_) => (Operation::ClusterAction, Resource::Cluster, CLUSTER),
            Reader::Consumer { .. } => (
                Operation::Read,
                Resource::Topic,
                self.topic.named().name(image)?,
            ),
        };
        subject
            .may(image.acls(), operation, resource, name)
            .then_some(())
            .ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    pub(super) fn slot(&self, services: &Services<'_>) -> Result<SlotId, ErrorCode> {
        services.slot(&self.topic.named(), self.partition)
    }

    pub(super) fn leader(&self, services: &Services<'_>) -> Option<(NodeId, Epoch)> {
        services.leader(&self.topic.named(), self.partition)
    }
}
