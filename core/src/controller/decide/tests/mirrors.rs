use super::*;
use crate::{
    config::OverrideMap,
    controller::{
        decide::mirrors::commit,
        records::{LinkV1, MirrorPartitionV1, MirrorTopicV1},
    },
    protocol::private::linking::{LinkChange, Phase, Proposal, SourceEpochV1, SourceTopic},
};

const LINK: Uuid = Uuid([50; 16]);
const TOPIC: Uuid = Uuid([99; 16]);
const SOURCE: Uuid = Uuid([60; 16]);

/// Topic "t" is a mirror of one partition. Broker 1 leads it and syncs the link.
fn mirror(phase: Phase) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    let name = METADATA_VERSION.into();
    fixture.replay(&[FeatureLevelV1 { name, level: 6 }.into()]);
    add_topic(&mut fixture, &[1, 2]);
    let link = LinkV1 {
        id: LINK,
        name: "old".into(),
        version: 0,
        source: "kafka:9092".into(),
        topics: ".*".into(),
        groups: ".*".into(),
        cluster_id: Some("source".into()),
        is_paused: false,
        phase,
    };
    let topic = MirrorTopicV1 {
        topic_id: TOPIC,
        link_id: LINK,
        source_id: SOURCE,
        phase,
        first_epochs: vec![Epoch(0)],
        cutover_epochs: Vec::from_iter(phase.is_stopped().then_some(Epoch(0))),
    };
    fixture.replay(&[link.into(), topic.into()]);
    fixture
}

fn decide(fixture: &Fixture, broker: i32, proposal: Proposal) -> Option<Vec<Record>> {
    let (context, rng) = (fixture.context(), &mut fixture.rng.clone());
    commit(&fixture.image, &context, rng, NodeId(broker), proposal)
}

fn next_version() -> MirrorPartitionV1 {
    MirrorPartitionV1 {
        topic_id: TOPIC,
        version: 1,
        ..MirrorPartitionV1::default()
    }
}

#[test]
fn only_the_current_leader_writes_the_next_version_of_a_partition() {
    let fixture = mirror(Phase::Mirroring);
    let entry = SourceEpochV1 {
        epoch: Epoch(0),
        from: 0,
        base: 0,
    };
    let epochs = vec![entry; MirrorPartitionV1::EPOCHS_MAX + 1];
    for (broker, epoch, record, is_taken) in [
        (1, 0, next_version(), true),
        (2, 0, next_version(), false),
        (1, 1, next_version(), false),
        (
            1,
            0,
            MirrorPartitionV1 {
                version: 0,
                ..next_version()
            },
            false,
        ),
        (
            1,
            0,
            MirrorPartitionV1 {
                epochs,
                ..next_version()
            },
            false,
        ),
    ] {
        let proposal = Proposal::Partition(Epoch(epoch), record);
        let records = decide(&fixture, broker, proposal.clone());
        assert_eq!(records.is_some(), is_taken, "{proposal:?} of {broker}");
    }
}

#[test]
fn log_of_a_former_mirror_never_restarts() {
    for (phase, is_taken) in [(Phase::Mirroring, true), (Phase::Promoted, false)] {
        let restart = MirrorPartitionV1 {
            start: 100,
            ..next_version()
        };
        let records = decide(&mirror(phase), 1, Proposal::Partition(Epoch(0), restart));
        assert_eq!(records.is_some(), is_taken, "{phase:?}");
    }
}

#[test]
fn topic_is_promoted_only_during_a_promotion_that_has_seen_all_its_partitions() {
    for (phase, partitions, is_taken) in [
        (Phase::Promoting, 1, true),
        (Phase::Promoting, 2, false),
        (Phase::Mirroring, 1, false),
    ] {
        let proposal = Proposal::Link(LINK, 0, LinkChange::Promote(TOPIC, partitions));
        let records = decide(&mirror(phase), 1, proposal);
        assert_eq!(records.is_some(), is_taken, "{phase:?}, {partitions}");
    }
}

#[test]
fn mirror_grows_only_with_its_source() {
    let namesake = Uuid([61; 16]);
    for (id, partitions, grows) in [(SOURCE, 1, false), (SOURCE, 2, true), (namesake, 2, false)] {
        let source = SourceTopic {
            name: "t".into(),
            id,
            epochs: vec![Epoch(0); partitions],
            configs: OverrideMap::new(),
            replaces: None,
            replicas: 1,
            min_isr: 1,
        };
        let proposal = Proposal::Link(LINK, 0, LinkChange::Topic(source));
        let records = decide(&mirror(Phase::Mirroring), 1, proposal).unwrap();
        assert_eq!(
            records.iter().any(|it| matches!(it, Record::Partition(_))),
            grows
        );
    }
}
