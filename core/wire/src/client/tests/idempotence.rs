//! The idempotent producer against a broker that enforces Kafka's sequence rules.

use bytes::Bytes;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    broker::{InjectedFault, Log, MockCluster, topic_partition},
    world::World,
};
use crate::{
    batch::Records,
    client::{
        Acks, ClientConfig, Failure, Idempotence, Outcome, ProduceRecord, Producer, ProducerConfig,
    },
    ids::TopicName,
    protocol::{ApiKey, ErrorCode},
};

fn world(mode: Idempotence, delivery_timeout_ms: u64) -> World<Producer> {
    let mock = MockCluster::new(&[1, 2], 1);
    let client = ClientConfig {
        request_timeout_ms: 300,
        ..ClientConfig::new(mock.bootstrap(), "test", 1)
    };
    // More requests in flight than the broker's window holds.
    let config = ProducerConfig {
        batch_size: 125,
        max_in_flight: 9,
        delivery_timeout_ms,
        ..ProducerConfig::default()
    };
    World::new(Producer::idempotent(client, config, mode).unwrap(), mock)
}

fn send(world: &mut World<Producer>, tokens: std::ops::Range<u64>) {
    for token in tokens {
        let record = ProduceRecord::new(
            TopicName::new("t"),
            Bytes::copy_from_slice(&token.to_be_bytes()),
            token,
        );
        world.machine.send(world.now(), record).unwrap();
    }
}

/// Returns the tokens in the log, after checking them against the reports.
fn checked_log(world: &World<Producer>) -> Vec<u64> {
    let mut log = Vec::new();
    for batch in &world.mock.logs[&topic_partition("t", 0)].batches {
        for record in &Records::open(batch, usize::MAX).unwrap() {
            log.push(u64::from_be_bytes(
                record.unwrap().value.unwrap().try_into().unwrap(),
            ));
        }
    }
    assert!(
        log.is_sorted_by(|a, b| a < b),
        "duplicated or reordered: {log:?}"
    );
    assert_eq!(world.machine.outstanding(), 0);
    for report in &world.events {
        for (token, offset, _) in report.delivered() {
            assert_eq!(log[usize::try_from(offset).unwrap()], token);
        }
        if let Outcome::Delivered {
            log_append_time, ..
        } = report.outcome
        {
            assert_eq!(log_append_time, None);
        }
        if matches!(report.outcome, Outcome::Failed(_)) {
            assert!(
                report
                    .records
                    .iter()
                    .all(|record| !log.contains(&record.token))
            );
        }
    }
    log
}

fn run_with_faults(world: &mut World<Producer>, seed: u64, error: ErrorCode) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    for _ in 0..60 {
        let fault = match rng.next_u32() % 14 {
            0 => InjectedFault::DoAndHangUp,
            1 => InjectedFault::HangUp,
            2 => InjectedFault::DoSilently,
            3 => InjectedFault::Reject(ErrorCode::NotLeaderOrFollower),
            4 => InjectedFault::Reject(error),
            _ => InjectedFault::DoSlowly(0),
        };
        world.mock.faults.push_back((ApiKey::Produce, fault));
    }
    // Full batches are then split.
    world
        .mock
        .logs
        .get_mut(&topic_partition("t", 0))
        .unwrap()
        .batch_bytes_max = (seed % 3 == 1).then_some(100);
    for round in 0..5 {
        send(world, round * 40..(round + 1) * 40);
        world.run_for(200);
    }
    world.run_for(120_000);
}

#[test]
fn retriable_faults_neither_lose_nor_duplicate_nor_reorder() {
    for seed in 0..60 {
        let mut world = world(Idempotence::Required, 120_000);
        run_with_faults(&mut world, seed, ErrorCode::NotEnoughReplicas);
        assert_eq!(checked_log(&world).len(), 200, "seed {seed}");
        assert_eq!(
            world
                .events
                .iter()
                .flat_map(|report| report.delivered())
                .count(),
            200,
            "seed {seed}"
        );
    }
}

#[test]
fn abandoned_batches_cause_no_duplicates_and_do_not_block_later_ones() {
    for seed in 0..60 {
        let mut world = world(Idempotence::Required, 700);
        run_with_faults(&mut world, seed, ErrorCode::InvalidRecord);
        world.mock.faults.clear();
        send(&mut world, 200..201);
        world.run_for(1_000);
        assert_eq!(checked_log(&world).last(), Some(&200), "seed {seed}");
    }
}

#[test]
fn batches_behind_a_rejected_one_are_renumbered_even_in_the_last_epoch() {
    for (epoch, ids) in [(0, 1), (i16::MAX, 2)] {
        let mut world = world(Idempotence::Required, 120_000);
        world.mock.producer_epoch = epoch;
        world.mock.faults.extend(
            [
                InjectedFault::DoSlowly(0),
                InjectedFault::Reject(ErrorCode::InvalidRecord),
            ]
            .map(|fault| (ApiKey::Produce, fault)),
        );
        send(&mut world, 0..40);
        world.run_for(5_000);
        assert_eq!(checked_log(&world), (0..4).chain(8..40).collect::<Vec<_>>());
        assert_eq!(world.mock.requested(ApiKey::InitProducerId), ids);
    }
}

#[test]
fn no_batch_overtakes_another_on_a_new_leader_without_producer_state() {
    let mut world = world(Idempotence::Required, 120_000);
    send(&mut world, 0..4);
    world.run_for(200);
    world.events.clear();
    world.mock.down.push(1);
    world.disconnect(1);
    world.run_for(10);
    world.mock.logs.insert(
        topic_partition("t", 0),
        Log {
            leader: 2,
            epoch: 4,
            ..Log::default()
        },
    );
    world.mock.faults.push_back((
        ApiKey::Produce,
        InjectedFault::Reject(ErrorCode::NotEnoughReplicas),
    ));
    send(&mut world, 4..20);
    world.run_for(5_000);
    assert_eq!(checked_log(&world).len(), 16);
}

#[test]
fn producer_id_request_is_retried() {
    let mut world = world(Idempotence::IfSupported, 120_000);
    let faults = [
        InjectedFault::Reject(ErrorCode::CoordinatorLoadInProgress),
        InjectedFault::HangUp,
        InjectedFault::DoSilently,
    ];
    world
        .mock
        .faults
        .extend(faults.map(|fault| (ApiKey::InitProducerId, fault)));
    send(&mut world, 0..1);
    world.run_for(2_000);
    assert_eq!(checked_log(&world), [0]);
    assert!(world.machine.is_idempotent());
}

#[test]
fn cluster_without_producer_ids_fails_only_required_idempotence() {
    let run = |mode| {
        let mut world = world(mode, 120_000);
        world.mock.caps.insert(ApiKey::InitProducerId.key(), -1);
        send(&mut world, 0..1);
        world.run_for(1_000);
        (checked_log(&world), world.events[0].outcome)
    };
    assert_eq!(run(Idempotence::IfSupported).0, [0]);
    assert_eq!(
        run(Idempotence::Required).1,
        Outcome::Failed(Failure::Rejected(ErrorCode::UnsupportedVersion))
    );
}

#[test]
fn idempotence_requires_acks_all() {
    let config = ProducerConfig {
        acks: Acks::Leader,
        ..ProducerConfig::default()
    };
    assert!(
        Producer::idempotent(
            ClientConfig::new(Vec::new(), "test", 1),
            config,
            Idempotence::Required
        )
        .is_err()
    );
}
