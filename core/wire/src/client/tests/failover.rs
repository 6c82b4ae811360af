//! Every machine finds the new leader, however the old one fails.

use bytes::Bytes;

use super::{
    broker::{MockCluster, topic_partition},
    world::World,
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    client::{
        Admin, AdminCall, ClientConfig, ClientMachine, Consumer, ConsumerConfig, OffsetSpec,
        Outcome, ProduceRecord, Producer, ProducerConfig, StartAt,
    },
    ids::{NodeId, TopicName},
    protocol::{
        KafkaString,
        messages::{MetadataRequestData, MetadataRequestTopic},
    },
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Killed,
    Frozen,
    /// Killed, and broker 2 never learns of it.
    KilledWithStalePeer,
}

/// Runs `work` before and after broker 1 fails. As in a real cluster, metadata names the dead leader for a while.
fn fail_over<M: ClientMachine>(
    new: fn(ClientConfig) -> M,
    work: fn(&mut World<M>),
    is_done: fn(&World<M>) -> bool,
) {
    for fault in [Fault::Killed, Fault::Frozen, Fault::KilledWithStalePeer] {
        for seed in 0..8 {
            let mock = MockCluster::new(&[1, 2, 3], 1);
            let mut world =
                World::new(new(ClientConfig::new(mock.bootstrap(), "test", seed)), mock);
            work(&mut world);
            world.run_for(1_000);
            if fault == Fault::Frozen {
                world.mock.silent.push(1);
            } else {
                world.mock.down.push(1);
                world.disconnect(1);
            }
            if fault == Fault::KilledWithStalePeer {
                let topic =
                    MetadataRequestTopic::default().with_name(Some(KafkaString::from_static("t")));
                let stale = world
                    .mock
                    .metadata(&MetadataRequestData::default().with_topics(Some(vec![topic])));
                world.mock.stale.insert(NodeId(2), stale);
            }
            world.run_for(100);
            work(&mut world);
            world.run_for(9_000);
            assert!(!is_done(&world));
            world.mock.fenced.push(1);
            let log = world.mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
            (log.leader, log.epoch) = (3, 4);
            world.run_for(4_000);
            assert!(is_done(&world), "{fault:?}, seed {seed}");
        }
    }
}

#[test]
fn producer_follows_the_new_leader() {
    fail_over(
        |client| Producer::new(client, ProducerConfig::default()),
        |world| {
            let record = ProduceRecord::new(TopicName::new("t"), Bytes::new(), 0);
            world.machine.send(world.now(), record).unwrap();
        },
        |world| {
            world
                .events
                .iter()
                .any(|report| matches!(report.outcome, Outcome::Delivered { base_offset: 1, .. }))
        },
    );
}

#[test]
fn consumer_follows_the_new_leader() {
    fail_over(
        |client| {
            let mut consumer = Consumer::new(client, ConsumerConfig::default());
            consumer.assign(topic_partition("t", 0), StartAt::Beginning);
            consumer
        },
        |world| {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.append(&NewRecord::default()).unwrap();
            let log = world.mock.logs.get_mut(&topic_partition("t", 0)).unwrap();
            log.append(&batch.build().unwrap());
        },
        |world| world.machine.position(&topic_partition("t", 0)) == Some(2),
    );
}

#[test]
fn admin_client_follows_the_new_leader() {
    fail_over(
        |client| Admin::new(client, 60_000),
        |world| {
            let specs = [(topic_partition("t", 0), OffsetSpec::Latest)].into();
            world
                .machine
                .call(world.now(), AdminCall::ListOffsets { specs });
        },
        |world| {
            world
                .events
                .iter()
                .filter(|event| event.result.is_ok())
                .count()
                == 2
        },
    );
}
