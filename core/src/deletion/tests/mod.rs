mod clock;
mod defaults;
mod ownership;
mod proof;
mod ranges;

use super::*;
use crate::{
    config::OverrideMap,
    controller::{
        image::MetadataImage,
        records::{
            BrokerDefaultsV1, FeatureLevelV1, METADATA_VERSION, Record, RegisterBrokerV1,
            StoreClaimV1, TopicV1, UnregisterBrokerV1,
        },
    },
    ids::Uuid,
    protocol::private::ClockReading,
    remote::keys::{Keys, Marker, ObjectName},
    time::{Instant, Now, Timestamp},
};

const NOON: i64 = 1_800_000_000_000;
const DAY: i64 = 86_400_000;

/// A quorum leader, node 1, and the true time since its start.
struct Leader {
    clock: Clock,
    elapsed: i64,
}

impl Leader {
    fn new(nodes: i32, skew: i64) -> Self {
        let clock = Agreement::new(NodeId(1), &StaticConfig::default(), PlantedSet::NONE).clock;
        let mut leader = Self { clock, elapsed: 0 };
        leader.errors(0, skew, &[]);
        let members = (1..=nodes).map(NodeId).collect();
        leader.clock.set_members(Instant::ORIGIN, Some(members));
        leader
    }

    /// Lets time pass. Returns how wrong the time of expiry and that of new records are, given how wrong the clocks are.
    fn errors(&mut self, seconds: i64, skew: i64, others: &[i64]) -> (Option<i64>, i64) {
        let mut result = (None, 0);
        for step in 0..=seconds {
            self.elapsed += 1_000 * i64::from(step > 0);
            let truth = NOON + self.elapsed;
            let raw = Now {
                instant: Instant::ORIGIN.plus_millis(self.elapsed as u64),
                wall: Timestamp::from_millis(truth + skew),
            };
            self.clock.observe(raw);
            for (id, skew) in (2..).zip(others) {
                let (wall, steady) = (truth + skew, truth + skew);
                let reading = ClockReading { wall, steady };
                self.clock.on_follower(raw.instant, NodeId(id), reading);
            }
            let now = self.clock.observe(raw);
            let expiry =
                Some(self.clock.expiry_time(now.instant)).filter(|it| *it != Timestamp::NONE);
            result = (
                expiry.map(|it| it.as_millis() - truth),
                now.wall.as_millis() - truth,
            );
        }
        result
    }

    fn warning(&self) -> String {
        let messages = self.clock.conditions().into_iter().map(|it| it.message);
        messages.collect::<Vec<_>>().join("\n")
    }
}

#[test]
fn one_wrong_clock_of_three_is_outvoted_from_the_start_and_keeps_its_veto() {
    for (skew, word) in [(8 * DAY, "ahead of"), (-8 * DAY, "behind")] {
        let mut leader = Leader::new(3, skew);
        assert_eq!(leader.errors(1, skew, &[]).0, None);
        assert_eq!(leader.errors(1, skew, &[0, 0]), (Some(skew.min(0)), 0));
        assert!(
            leader
                .warning()
                .contains(&format!("node 1 is 8 days {word}"))
        );
        // With a voter down the others have no majority, and the earlier verdict stands for new records.
        assert_eq!(leader.errors(20, skew, &[0]), (Some(skew.min(0)), 0));
        assert_eq!(leader.errors(20, skew, &[]), (Some(skew.min(0)), 0));
    }
}

#[test]
fn two_wrong_clocks_of_six_change_nothing_while_the_nodes_start_one_by_one() {
    for skew in [DAY, -DAY] {
        let (mut leader, others) = (Leader::new(6, 0), [skew, skew, 0, 0, 0]);
        for running in 0..=others.len() {
            let (expiry, stamps) = leader.errors(1, 0, &others[..running]);
            assert!(expiry <= Some(0) && stamps == 0, "{running} others");
        }
        assert_eq!(leader.errors(1, 0, &others), (Some(0), 0));
        let named = (1..=6).filter(|id| leader.warning().contains(&format!("node {id} ")));
        assert_eq!(Vec::from_iter(named), [2, 3]);
    }
}

#[test]
fn wrong_majority_expires_nothing_before_the_own_clock() {
    assert_eq!(Leader::new(3, 0).errors(1, 0, &[DAY, DAY]), (Some(0), DAY));
}

#[test]
fn single_node_expires_by_a_jump_ahead_only_after_the_wait() {
    let mut leader = Leader::new(1, 0);
    assert_eq!(leader.errors(6, DAY * 30, &[]), (Some(0), DAY * 30));
    assert!(leader.warning().contains("node 1 jumped ahead 30 days"));
    assert_eq!(leader.errors(1, 0, &[]), (Some(0), 0));
    assert_eq!(leader.warning(), "");
    assert_eq!(leader.errors(3_599, DAY, &[]).0, Some(0));
    assert_eq!(leader.errors(1, DAY, &[]), (Some(DAY), DAY));
    assert_eq!(leader.warning(), "");
}

#[test]
fn single_node_follows_a_clock_that_is_set_back_and_its_return() {
    let mut leader = Leader::new(1, DAY);
    assert_eq!(leader.errors(0, 0, &[]), (Some(0), 0));
    assert_eq!(leader.warning(), "");
    assert_eq!(leader.errors(6, DAY, &[]), (Some(DAY), DAY));
}

#[test]
fn corrected_clock_is_accepted_as_soon_as_the_majority_confirms_it() {
    for skew in [DAY, -DAY] {
        let mut leader = Leader::new(3, skew);
        leader.errors(1, skew, &[0, 0]);
        assert_eq!(leader.errors(1, 0, &[0, 0]), (Some(0), 0));
        assert_eq!(leader.warning(), "");
    }
}

#[test]
fn readings_from_before_a_jump_ahead_do_not_contradict_it() {
    let kinds =
        |leader: &Leader| Vec::from_iter(leader.clock.conditions().iter().map(|it| it.kind.name()));
    let mut leader = Leader::new(3, 0);
    leader.errors(20, 0, &[0, 0]);
    for others in [&[][..], &[DAY], &[DAY, DAY]] {
        assert_eq!(leader.errors(1, DAY, others).1, DAY, "{others:?}");
        assert!(!kinds(&leader).contains(&"clock"), "{others:?}");
    }

    // A follower gets a response that the leader wrote before the jump.
    let mut follower = Leader::new(3, 0);
    let before = Leader::new(1, 0)
        .clock
        .majority_time(Instant::ORIGIN)
        .unwrap();
    follower.clock.set_members(Instant::ORIGIN, None);
    follower.errors(0, DAY, &[]);
    follower.clock.on_leader(Instant::ORIGIN, before);
    assert_eq!(follower.errors(0, DAY, &[]), (Some(0), DAY));
}

#[test]
fn clock_that_jumps_ahead_alone_expires_nothing_and_is_soon_outvoted() {
    let mut leader = Leader::new(3, 0);
    leader.errors(20, 0, &[0, 0]);
    for _ in 0..12 {
        assert_eq!(leader.errors(1, DAY, &[0, 0]).0, Some(0));
    }
    assert_eq!(leader.errors(4_000, DAY, &[0, 0]), (Some(0), 0));
    assert!(leader.warning().contains("ahead of the majority's"));
}

#[test]
fn clock_that_jumps_back_while_a_node_is_down_stamps_nothing_early() {
    let mut leader = Leader::new(3, 0);
    leader.errors(20, 0, &[0]);
    assert_eq!(leader.errors(20, -DAY, &[0]), (Some(-DAY), 0));
}

#[test]
fn tokens_are_checked_by_the_own_clock_while_it_is_contradicted() {
    let mut leader = Leader::new(3, 0);
    leader.errors(0, 0, &[-DAY, -DAY]);
    let raw = Now {
        instant: Instant::ORIGIN,
        wall: Timestamp::from_millis(NOON),
    };
    let corrected = leader.clock.observe(raw);
    assert_eq!(corrected.wall.as_millis(), NOON - DAY);
    assert_eq!(leader.clock.uncorrected(corrected), raw);
}

#[test]
fn node_that_starts_first_decides_alone_only_after_the_wait() {
    let mut leader = Leader::new(3, 30 * DAY);
    let mut review = |seconds| {
        leader.errors(seconds, 30 * DAY, &[]);
        let now = Instant::ORIGIN.plus_millis(leader.elapsed as u64);
        (leader.clock).set_members(now, Some((1..=3).map(NodeId).collect()));
        (leader.errors(0, 30 * DAY, &[]).0, leader.warning())
    };
    let (expiry, warning) = review(60);
    assert_eq!(expiry, None);
    assert!(warning.contains("only 1 of 3 nodes"), "{warning}");
    // Brokers that stay away must not stop retention for good.
    assert_eq!(review(3_600), (Some(30 * DAY), String::new()));
}

#[test]
fn leader_does_not_decide_alone_right_after_its_election_or_a_pause() {
    let fixed = StaticConfig::new(values(&[("seedlog.clock.jump.wait.ms", "0")])).unwrap();
    let mut clock = Agreement::new(NodeId(1), &fixed, PlantedSet::NONE).clock;
    for instant in [0, 7_200_000].map(instant) {
        let wall = Timestamp::from_millis(NOON + instant.since(Instant::ORIGIN).as_millis() as i64);
        clock.observe(Now { instant, wall });
        clock.set_members(instant, Some((1..=3).map(NodeId).collect()));
        assert_eq!(clock.expiry_time(instant), Timestamp::NONE);
    }
}

#[test]
fn node_that_starts_in_a_tie_stamps_its_own_time_and_expires_by_the_earlier() {
    for (own, other) in [(-DAY, 0), (0, -DAY), (0, DAY)] {
        let mut leader = Leader::new(3, own);
        assert_eq!(leader.errors(1, own, &[other]), (Some(own.min(other)), own));
        assert!(leader.warning().contains("no time has a majority"));
    }
}

#[test]
fn broker_that_has_yet_to_register_is_not_outvoted_by_one_voter() {
    let mut leader = Leader::new(1, -DAY);
    leader.errors(1, -DAY, &[0]);
    let time = leader.clock.majority_time(Instant::ORIGIN).unwrap();
    assert_eq!((time.reached, time.high), (NOON - DAY, NOON));
}

fn values(pairs: &[(&str, &str)]) -> OverrideMap {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(own).collect()
}

fn replay(image: &mut MetadataImage, record: impl Into<Record>) {
    let _ = image.replay(&record.into()).unwrap();
}

fn set_level(image: &mut MetadataImage, level: u16) {
    let name = METADATA_VERSION.into();
    replay(image, FeatureLevelV1 { name, level });
}

fn register(image: &mut MetadataImage, broker_id: NodeId) {
    let registration = RegisterBrokerV1 {
        broker_id,
        broker_epoch: 7,
        incarnation_id: Uuid([1; 16]),
        endpoints: vec![],
        rack: None,
        log_dirs: vec![],
        features: vec![],
        fenced: true,
        in_controlled_shutdown: false,
    };
    replay(image, registration);
}

fn instant(millis: u64) -> Instant {
    Instant::ORIGIN.plus_millis(millis)
}

/// Returns the clocks of a node whose wall clock is wrong by `skew`.
fn clocks(millis: u64, skew: i64) -> Now {
    Now {
        instant: instant(millis),
        wall: Timestamp::from_millis(NOON + millis as i64 + skew),
    }
}

pub(super) fn image_with(brokers: &[&[(&str, &str)]]) -> MetadataImage {
    let mut image = MetadataImage::new();
    set_level(&mut image, 6);
    for (broker_id, pairs) in (1..).map(NodeId).zip(brokers) {
        register(&mut image, broker_id);
        let values = values(pairs).into_iter().collect();
        replay(&mut image, BrokerDefaultsV1 { broker_id, values });
    }
    image
}

#[test]
fn value_that_keeps_more_applies() {
    let cases = &[
        (
            "log.retention.hours",
            "-1",
            Some(("log.retention.ms", "-1")),
        ),
        (
            "log.retention.minutes",
            "1",
            Some(("log.retention.ms", "604800000")),
        ),
        ("log.retention.minutes", "10080", None),
        (
            "log.retention.bytes",
            "5",
            Some(("log.retention.bytes", "-1")),
        ),
        ("log.retention.bytes", "-7", None),
        (
            "log.local.retention.ms",
            "5",
            Some(("log.local.retention.ms", "-2")),
        ),
        (
            "log.cleanup.policy",
            "compact",
            Some(("log.cleanup.policy", "")),
        ),
        (
            "log.cleanup.policy",
            "compact, delete",
            Some(("log.cleanup.policy", "delete")),
        ),
        (
            "log.flush.interval.messages",
            "100",
            Some(("log.flush.interval.messages", "1")),
        ),
        (
            "offsets.retention.minutes",
            "1",
            Some(("offsets.retention.minutes", "10080")),
        ),
        (
            "unclean.leader.election.enable",
            "TRUE",
            Some(("unclean.leader.election.enable", "false")),
        ),
        (
            "delete.topic.enable",
            "false",
            Some(("delete.topic.enable", "false")),
        ),
    ];
    for &(name, value, expected) in cases {
        let mut fixed = StaticConfig::new(values(&[(name, value)])).unwrap();
        let mut defaults = Defaults::new(NodeId(2), &fixed);
        let image = image_with(&[&[], &[]]);
        let agreed = defaults.resolve(&image);
        assert_eq!(agreed, values(expected.as_slice()), "{name}={value}");
        assert_eq!(defaults.conditions().len(), agreed.len());
        fixed.set_agreed(agreed);
        let config = image.layers(&fixed, NodeId(2)).log_defaults();
        assert!(
            config.retention_ms.is_none_or(|it| it >= 7 * DAY),
            "{name}={value}"
        );
        assert!(!config.cleanup_policy.compact && !config.unclean_leader_election_enable);
        assert!(config.is_durable() && config.retention_bytes.is_none());
    }
}

#[test]
fn differing_timestamp_type_is_only_reported() {
    let fixed = StaticConfig::new(values(&[("log.message.timestamp.type", "LogAppendTime")]));
    let mut defaults = Defaults::new(NodeId(2), &fixed.unwrap());
    assert!(defaults.resolve(&image_with(&[&[], &[]])).is_empty());
    assert!(
        defaults.conditions()[0]
            .message
            .contains("LogAppendTime on broker 2")
    );
}

#[test]
fn dedicated_controller_honours_brokers_that_forbid_topic_deletion() {
    let forbidden = [("delete.topic.enable", "false")];
    let mut defaults = Defaults::new(NodeId(9), &StaticConfig::default());
    assert_eq!(
        defaults.resolve(&image_with(&[&forbidden])),
        values(&forbidden)
    );
    assert_eq!(defaults.conditions(), []);
}

#[test]
fn stopped_broker_counts_until_it_is_unregistered() {
    let short = [("log.retention.ms", "5")];
    let mut image = image_with(&[&short, &short, &[("log.retention.hours", "-1")]]);
    let mut defaults = Defaults::new(NodeId(1), &StaticConfig::new(values(&short)).unwrap());
    assert_eq!(
        defaults.resolve(&image),
        values(&[("log.retention.ms", "-1")])
    );
    let message = &defaults.conditions()[0].message;
    assert!(
        message.contains("retention.ms is -1 on broker 3 and 5 on brokers 1,2"),
        "{message}"
    );
    let (broker_id, broker_epoch) = (NodeId(3), 7);
    replay(
        &mut image,
        UnregisterBrokerV1 {
            broker_id,
            broker_epoch,
        },
    );
    assert!(defaults.resolve(&image).is_empty() && defaults.conditions().is_empty());
}

#[test]
fn cluster_knows_its_earlier_claims_and_not_those_of_a_fork() {
    let claim = |sequence, token| StoreClaimV1 { sequence, token };
    let mut image = image_with(&[]);
    for (sequence, token) in [(1, 10), (2, 10), (3, 20), (4, 20)] {
        replay(&mut image, claim(sequence, token));
    }
    let mut restored = MetadataImage::new();
    for record in image.to_snapshot_records() {
        replay(&mut restored, record);
    }
    assert_eq!(restored, image);
    let known = [(1, 10), (3, 20), (3, 10), (5, 20), (2, 30)]
        .map(|(sequence, token)| image.remote.knows(claim(sequence, token)));
    assert_eq!(known, [true, true, false, false, false]);
}

#[test]
fn keys_of_markers_are_frozen() {
    let (keys, claim) = (
        Keys::new("c"),
        StoreClaimV1 {
            sequence: 7,
            token: 255,
        },
    );
    for (marker, key) in [
        (Marker::Broker(NodeId(2), 31), "clusters/c/broker-2-31"),
        (
            Marker::Claim(claim),
            "clusters/c/claim-00000000000000000007-00000000000000ff",
        ),
    ] {
        assert_eq!(
            (keys.marker(marker).as_str(), keys.parse_marker(key)),
            (key, Some(marker))
        );
    }
    assert_eq!(keys.parse_marker("clusters/other/broker-2-31"), None);
}

#[test]
fn object_of_a_generation_that_the_image_has_yet_to_see_is_no_garbage() {
    let mut image = image_with(&[]);
    let mut index = crate::remote::tests::index(0..10, 1, 1);
    index.log.generation = 2;
    let topic = TopicV1 {
        name: "t".into(),
        topic_id: index.log.topic_id,
    };
    replay(&mut image, topic);
    replay(&mut image, index.log);
    for (generation, expected) in [(1, true), (2, false), (3, false)] {
        let name = ObjectName {
            generation,
            ..ObjectName::index(&index.log, &index.segment)
        };
        assert_eq!(
            is_garbage(&image, name, PlantedSet::NONE),
            expected,
            "{generation}"
        );
    }
}
