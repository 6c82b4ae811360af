//! The partition assignment that a member computes when it leads its group.

use std::collections::{BTreeMap, BTreeSet};

use super::sticky::{self, Claim};
use crate::{
    client::group_requests::{by_topic, partition},
    ids::{TopicName, TopicPartition},
    protocol::{
        KafkaString,
        consumer::{self, AssignedPartitions, Assignment},
        messages::{JoinGroupResponseData, sync_group_request::SyncGroupRequestAssignment},
    },
};

const ROUND_ROBIN: &str = "roundrobin";
pub(super) const COOPERATIVE_STICKY: &str = "cooperative-sticky";

/// The assignors of an eager member, preferred first.
pub(super) const EAGER: &[&str] = &["range", ROUND_ROBIN];

pub(super) type PartitionCounts = BTreeMap<TopicName, usize>;

/// The members of a generation with their subscriptions, in assignment order.
#[derive(Debug)]
pub(super) struct Assignor {
    is_round_robin: bool,
    members: Vec<(KafkaString, BTreeSet<TopicName>)>,
    /// Under `cooperative-sticky`, what each member owns.
    claims: Option<Vec<Claim>>,
}

impl Assignor {
    pub(super) fn new(response: &JoinGroupResponseData) -> Self {
        let mut members: Vec<_> = response.members.iter().collect();
        // Static members sort by instance id, so that they keep their partitions across restarts.
        members.sort_by_key(|member| {
            let instance = member.group_instance_id.as_ref().map(KafkaString::as_str);
            (instance.is_none(), instance, member.member_id.as_str())
        });
        let protocol = response.protocol_name.as_ref().map(KafkaString::as_str);
        let claims = (protocol == Some(COOPERATIVE_STICKY)).then(|| {
            let claims = members.iter().map(|member| Claim::decode(&member.metadata));
            claims.collect()
        });
        let members = members.into_iter().map(|member| {
            // A malformed subscription gets no partitions rather than blocking the group.
            let topics = consumer::decode_subscribed_topics(&member.metadata).unwrap_or_default();
            (
                member.member_id.clone(),
                topics
                    .iter()
                    .map(|topic| TopicName::new(topic.as_str()))
                    .collect(),
            )
        });
        Self {
            is_round_robin: protocol == Some(ROUND_ROBIN),
            members: members.collect(),
            claims,
        }
    }

    pub(super) fn topics(&self) -> BTreeSet<&TopicName> {
        self.members.iter().flat_map(|(_, topics)| topics).collect()
    }

    /// Returns the encoded assignment of every member.
    pub(super) fn assign(
        &self,
        counts: &PartitionCounts,
    ) -> Option<Vec<SyncGroupRequestAssignment>> {
        let shares = self.members.iter().zip(self.shares(counts));
        shares
            .map(|((member_id, _), share)| {
                let topics = by_topic(&share).map(|(topic, partitions)| AssignedPartitions {
                    topic,
                    partitions,
                    ..Default::default()
                });
                let assignment = Assignment::default().with_assigned_partitions(topics.collect());
                Some(SyncGroupRequestAssignment {
                    member_id: member_id.clone(),
                    assignment: consumer::encode_assignment(0, &assignment).ok()?,
                    ..Default::default()
                })
            })
            .collect()
    }

    fn shares(&self, counts: &PartitionCounts) -> Vec<BTreeSet<TopicPartition>> {
        if let Some(claims) = &self.claims {
            let topics: Vec<_> = self.members.iter().map(|(_, topics)| topics).collect();
            return sticky::assign(&topics, claims, counts);
        }
        let mut shares = vec![BTreeSet::new(); self.members.len()];
        let mut turn = 0;
        for (topic, count) in counts {
            let subscribers: Vec<usize> = (0..self.members.len())
                .filter(|member| self.members[*member].1.contains(topic))
                .collect();
            let mut partitions = (0..).take(*count).map(|index| partition(topic, index));
            if self.is_round_robin {
                let first = subscribers.partition_point(|member| *member < turn);
                for (partition, member) in partitions.zip(subscribers.iter().cycle().skip(first)) {
                    shares[*member].insert(partition);
                    turn = member + 1;
                }
            } else {
                for (rank, member) in subscribers.iter().enumerate() {
                    let size =
                        count / subscribers.len() + usize::from(rank < count % subscribers.len());
                    shares[*member].extend(partitions.by_ref().take(size));
                }
            }
        }
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(
        is_round_robin: bool,
        subscriptions: &[&str],
        counts: &[(&str, usize)],
    ) -> Vec<String> {
        let member = |topics: &&str| {
            (
                KafkaString::default(),
                topics.split(' ').map(TopicName::new).collect(),
            )
        };
        let assignor = Assignor {
            is_round_robin,
            members: subscriptions.iter().map(member).collect(),
            claims: None,
        };
        let counts = counts
            .iter()
            .map(|(topic, count)| (TopicName::new(topic), *count))
            .collect();
        let text = |share: &BTreeSet<TopicPartition>| {
            share
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assignor.shares(&counts).iter().map(text).collect()
    }

    #[test]
    fn range_splits_each_topic_among_its_subscribers() {
        assert_eq!(
            shares(
                false,
                &["a b", "a b", "b c"],
                &[("a", 3), ("b", 2), ("c", 0)]
            ),
            ["a-0 a-1 b-0", "a-2 b-1", ""]
        );
    }

    #[test]
    fn round_robin_continues_across_topics_and_skips_non_subscribers() {
        assert_eq!(
            shares(true, &["a b", "a b"], &[("a", 3), ("b", 3)]),
            ["a-0 a-2 b-1", "a-1 b-0 b-2"]
        );
        assert_eq!(
            shares(
                true,
                &["a", "a b", "a b c"],
                &[("a", 1), ("b", 2), ("c", 2)]
            ),
            ["a-0", "b-0", "b-1 c-0 c-1"]
        );
    }
}
