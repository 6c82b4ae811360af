//! The `cooperative-sticky` assignor (KIP-429). It moves few partitions, and assigns one that moves only after its owner has released it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::assignor::PartitionCounts;
use crate::{
    client::group_requests::{partition, partitions},
    ids::{TopicName, TopicPartition},
    protocol::consumer,
};

type Assignment = BTreeSet<TopicPartition>;

/// The partitions that a member owns, and its last generation.
#[derive(Debug, Default)]
pub(super) struct Claim {
    generation: i32,
    owned: Assignment,
}

impl Claim {
    /// A malformed subscription claims nothing.
    pub(super) fn decode(subscription: &Bytes) -> Self {
        let Ok((_, subscription)) = consumer::decode_subscription(subscription) else {
            return Self::default();
        };
        let rows = subscription.owned_partitions.iter();
        Self {
            generation: subscription.generation_id,
            owned: rows
                .flat_map(|row| partitions(&row.topic, &row.partitions))
                .collect(),
        }
    }
}

/// Returns the share of each member, given the topics that it subscribes to and its claim.
pub(super) fn assign(
    topics: &[&BTreeSet<TopicName>],
    claims: &[Claim],
    counts: &PartitionCounts,
) -> Vec<Assignment> {
    let owners = owners(claims);
    let mut shares = vec![Assignment::new(); topics.len()];
    let mut unowned = Vec::new();
    for (topic, count) in counts {
        for partition in (0..).take(*count).map(|index| partition(topic, index)) {
            match owners.get(&partition) {
                Some(Some(owner)) if topics[*owner].contains(topic) => {
                    shares[*owner].insert(partition);
                }
                _ => unowned.push(partition),
            }
        }
    }
    for partition in unowned {
        let subscribers =
            (0..topics.len()).filter(|member| topics[*member].contains(&partition.topic));
        if let Some(member) = subscribers.min_by_key(|member| shares[*member].len()) {
            shares[member].insert(partition);
        }
    }
    while let Some((partition, from, to)) = next_move(topics, &shares) {
        shares[from].remove(&partition);
        shares[to].insert(partition);
    }
    for (member, share) in shares.iter_mut().enumerate() {
        share.retain(|partition| {
            owners
                .get(partition)
                .is_none_or(|owner| *owner == Some(member))
        });
    }
    shares
}

/// The claim of the latest generation wins. After a tie the owner is `None`, and every claimant must release the partition.
fn owners(claims: &[Claim]) -> BTreeMap<&TopicPartition, Option<usize>> {
    let mut latest = BTreeMap::new();
    for (member, claim) in claims.iter().enumerate() {
        for partition in &claim.owned {
            let owner = match latest.get(partition) {
                Some((generation, _)) if *generation > claim.generation => continue,
                Some((generation, _)) if *generation == claim.generation => None,
                _ => Some(member),
            };
            latest.insert(partition, (claim.generation, owner));
        }
    }
    latest
        .into_iter()
        .map(|(partition, (_, owner))| (partition, owner))
        .collect()
}

/// Finds a partition of the largest share that a member with at least two fewer could take.
fn next_move(
    topics: &[&BTreeSet<TopicName>],
    shares: &[Assignment],
) -> Option<(TopicPartition, usize, usize)> {
    let mut members: Vec<usize> = (0..shares.len()).collect();
    members.sort_by_key(|member| shares[*member].len());
    members.iter().rev().find_map(|&from| {
        let mut smaller = members
            .iter()
            .take_while(|to| shares[**to].len() + 1 < shares[from].len());
        smaller.find_map(|&to| {
            let movable = shares[from]
                .iter()
                .rfind(|partition| topics[to].contains(&partition.topic))?;
            Some((movable.clone(), from, to))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member is its topics, its generation and its partitions. Topic `a` has six partitions and `b` has two.
    fn shares(members: &[(&str, i32, &str)]) -> Vec<String> {
        let parse = |text: &str| {
            let (topic, index) = text.split_once('-').unwrap();
            partition(&TopicName::new(topic), index.parse().unwrap())
        };
        let (topics, claims): (Vec<BTreeSet<_>>, Vec<_>) = members
            .iter()
            .map(|&(topics, generation, owned)| {
                let owned = owned.split_whitespace().map(parse).collect();
                let topics = topics.split(' ').map(TopicName::new).collect();
                (topics, Claim { generation, owned })
            })
            .unzip();
        let counts = [(TopicName::new("a"), 6), (TopicName::new("b"), 2)].into();
        assign(&Vec::from_iter(&topics), &claims, &counts)
            .iter()
            .map(|share| Vec::from_iter(share.iter().map(ToString::to_string)).join(" "))
            .collect()
    }

    #[test]
    fn partition_moves_only_after_its_owner_has_released_it() {
        assert_eq!(
            shares(&[
                ("a", 1, "a-0 a-1 a-2"),
                ("a", 1, "a-3 a-4 a-5"),
                ("a", -1, "")
            ]),
            ["a-0 a-1", "a-3 a-4", ""]
        );
        assert_eq!(
            shares(&[("a", 2, "a-0 a-1"), ("a", 2, "a-3 a-4"), ("a", 2, "")]),
            ["a-0 a-1", "a-3 a-4", "a-2 a-5"]
        );
    }

    #[test]
    fn latest_claim_wins_and_a_tie_is_withheld() {
        assert_eq!(
            shares(&[("b", 1, "b-0"), ("b", 2, "b-0 b-9")]),
            ["b-1", "b-0"]
        );
        assert_eq!(shares(&[("b", 2, "b-0"), ("b", 2, "b-0")]), ["", "b-1"]);
    }

    #[test]
    fn members_get_only_their_topics() {
        assert_eq!(
            shares(&[("a b", 1, "b-0"), ("b", 1, "a-0")]),
            ["a-1 a-2 a-3 a-4 a-5", "b-1"]
        );
    }
}
