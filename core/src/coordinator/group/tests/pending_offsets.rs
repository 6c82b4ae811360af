//! Offsets that are committed in transactions.

use rand::RngExt;
use rand_chacha::{ChaCha8Rng, rand_core::SeedableRng};

use super::{
    offset_bounds::{commit_to, delete_offset},
    *,
};
use crate::{
    coordinator::txn_commit_error,
    protocol::{KafkaUuid, extended::HasTopicId},
    replay_check::StoredState,
};

pub(super) fn txn_commit(
    producer_id: i64,
    (topic, partition): Key,
    offset: i64,
) -> TxnOffsetCommitRequestData {
    let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset);
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
        .with_name(text(topic))
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequestData {
        group_id: text("g"),
        producer_id,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Commits to `t` in the name of a member.
fn member_commit(
    world: &mut World,
    version: i16,
    member: &str,
    epoch: i32,
    instance: Option<&str>,
) -> E {
    let mut request = TxnOffsetCommitRequestData {
        member_id: text(member),
        generation_id: epoch,
        group_instance_id: instance.map(text),
        ..txn_commit(1, ("t", 0), 5)
    };
    if version >= 6 {
        let topic = request.topics.remove(0).with_name(text(""));
        request.topics.push(topic.with_topic_id(T.into()));
    }
    error(world.call(version, &request).topics[0].partitions[0].error_code)
}

#[test]
fn transactional_commit_is_fenced_if_it_names_any_part_of_a_member() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    for (member, epoch, instance, expected) in [
        ("", -1, None, E::None),
        (a.as_str(), 1, None, E::None),
        (a.as_str(), 0, None, E::IllegalGeneration),
        (a.as_str(), -1, None, E::IllegalGeneration),
        ("", 0, None, E::UnknownMemberId),
        ("", -1, Some("i"), E::UnknownMemberId),
    ] {
        let records = world.log.len();
        let result = member_commit(&mut world, 5, member, epoch, instance);
        assert_eq!(result, expected, "{member} {epoch} {instance:?}");
        assert_eq!(world.log.len() > records, expected == E::None);
    }
}

#[test]
fn older_producers_get_the_errors_that_they_know() {
    for (version, absent, stale) in [
        (5, E::IllegalGeneration, E::IllegalGeneration),
        (6, E::GroupIdNotFound, E::StaleMemberEpoch),
    ] {
        let mut world = World::new(&[]);
        assert_eq!(member_commit(&mut world, version, "a", 0, None), absent);
        let (epoch, _) = world.beat(&beat("a", 0, &[])).unwrap();
        assert_eq!(
            member_commit(&mut world, version, "a", epoch + 1, None),
            stale
        );
    }

    let mut request = txn_commit(1, ("t", 0), 5);
    request.topics[0] = request.topics[0].clone().with_topic_id(T.into());
    for (version, expected, topic_id) in [
        (1, E::CoordinatorNotAvailable, Uuid::ZERO),
        (2, E::CoordinatorLoadInProgress, Uuid::ZERO),
        (6, E::CoordinatorLoadInProgress, T),
    ] {
        let topic = &txn_commit_error(&request, version, E::CoordinatorLoadInProgress).topics[0];
        assert_eq!(error(topic.partitions[0].error_code), expected);
        assert_eq!(topic.topic_id(), KafkaUuid::from(topic_id));
    }
}

#[test]
fn comparison_with_a_load_covers_committed_and_pending_offsets() {
    let state = |committed, pending| {
        let mut world = World::new(&[]);
        world.commit("", -1, 0, committed);
        world.call(5, &txn_commit(1, ("t", 0), pending));
        let mut state = StoredState::default();
        world.shard.stored_state(&mut state);
        state
    };
    let others = [state(1, 2), state(3, 2), state(1, 3)];
    let differs = others.map(|other| state(1, 2).difference(&other).is_some());
    assert_eq!(differs, [false, true, true]);
}

/// A topic and a partition.
type Key = (&'static str, i32);

const KEYS: [Key; 3] = [("t", 0), ("t", 1), ("u", 0)];

/// The offsets of a partition in log order, each with its producer while that transaction is open.
#[derive(Clone, Debug, Default)]
struct History(Vec<(i64, Option<i64>)>);

impl History {
    fn committed(&self) -> Option<i64> {
        let last = self.0.iter().rfind(|(_, producer)| producer.is_none());
        last.map(|(offset, _)| *offset)
    }

    fn pending(&self) -> usize {
        self.0
            .iter()
            .filter(|(_, producer)| producer.is_some())
            .count()
    }

    fn end(&mut self, producer_id: i64, is_commit: bool) {
        self.0.retain_mut(|(_, producer)| {
            producer.take_if(|id| *id == producer_id).is_none() || is_commit
        });
    }
}

type Model = BTreeMap<Key, History>;

/// Applies one random change to both. `number` is new in each call.
fn change(world: &mut World, model: &mut Model, rng: &mut ChaCha8Rng, number: i64) {
    let key = KEYS[rng.random_range(0..KEYS.len())];
    let producer_id = rng.random_range(1..=2);
    let history = model.entry(key).or_default();
    match rng.random_range(0..16) {
        0..2 => {
            world.commit_all(9, &commit_to(key.0, key.1, number));
            history.0.push((number, None));
        }
        2..7 => {
            world.call(5, &txn_commit(producer_id, key, number));
            history.end(producer_id, false);
            history.0.push((number, Some(producer_id)));
        }
        7..12 => {
            let is_commit = rng.random_bool(0.6);
            let marker = write_txn_markers_request::WritableTxnMarker::default()
                .with_producer_id(producer_id)
                .with_transaction_result(is_commit);
            world.call(
                1,
                &WriteTxnMarkersRequestData::default().with_markers(vec![marker]),
            );
            for history in model.values_mut() {
                history.end(producer_id, is_commit);
            }
        }
        12..14 => {
            world.call(0, &delete_offset(key.0, key.1));
            model.remove(&key);
        }
        14 => {
            world.delete_topic(world.image.topic(key.0).unwrap().id());
            world.create_topic(key.0, Uuid((1_000 + i128::from(number)).to_be_bytes()), 2);
            model.retain(|(topic, _), _| *topic != key.0);
        }
        _ => {
            world.advance(11 * MINUTE);
            model.retain(|_, history| history.pending() > 0);
        }
    }
}

fn fetched(world: &mut World, require_stable: bool) -> Vec<(i64, E)> {
    let topics = KEYS.map(|(topic, partition)| {
        offset_fetch_request::OffsetFetchRequestTopic::default()
            .with_name(text(topic))
            .with_partition_indexes(vec![partition])
    });
    let request = fetch(7, &[])
        .with_topics(Some(topics.into()))
        .with_require_stable(require_stable);
    let topics = world.call(7, &request).topics.into_iter();
    let partitions = topics.flat_map(|topic| topic.partitions);
    partitions
        .map(|it| (it.committed_offset, error(it.error_code)))
        .collect()
}

fn offset_bytes(world: &World) -> usize {
    world
        .shard
        .groups
        .get("g")
        .map_or(0, |group| group.offsets.bytes())
}

#[test]
fn latest_committed_record_wins_through_transactions_deletions_and_expiry() {
    let mut world = World::new(&[]);
    world.create_topic("u", Uuid([1; 16]), 2);
    world.commit("", -1, 0, 0);
    let entry_bytes = offset_bytes(&world);
    let mut model = Model::from([(KEYS[0], History(vec![(0, None)]))]);
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for number in 1..600 {
        change(&mut world, &mut model, &mut rng, number);
        let histories = KEYS.map(|key| model.get(&key).cloned().unwrap_or_default());
        for require_stable in [false, true] {
            let expected = histories.each_ref().map(|history| match history.pending() {
                1.. if require_stable => (-1, E::UnstableOffsetCommit),
                _ => (history.committed().unwrap_or(-1), E::None),
            });
            assert_eq!(
                fetched(&mut world, require_stable),
                expected,
                "{number}: {model:?}"
            );
        }
        let entries = histories.map(|it| it.pending() + usize::from(it.committed().is_some()));
        assert_eq!(
            offset_bytes(&world),
            entries.iter().sum::<usize>() * entry_bytes
        );

        // The deletion of a topic must visit the group exactly if it has offsets there.
        for (topic, entries) in [("t", entries[0] + entries[1]), ("u", entries[2])] {
            let index = &mut world.shard.by_topic;
            index.on_deleted(topic);
            assert_eq!(index.has_deletions(), entries > 0, "{number}: {model:?}");
            let visits = std::iter::from_fn(|| index.next_deletion()).count();
            assert_eq!(visits, entries.min(1));
        }
    }
}
