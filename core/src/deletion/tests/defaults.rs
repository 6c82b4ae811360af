//! Defaults that are relayed, compared with earlier ones, or reported.

use std::collections::BTreeMap;

use super::*;

/// Returns broker 1 of two, neither of which has published its defaults.
fn upgraded(level: u16) -> (Agreement, MetadataImage) {
    let mut image = MetadataImage::new();
    set_level(&mut image, level);
    register(&mut image, NodeId(1));
    register(&mut image, NodeId(2));
    let mut agreement = Agreement::new(NodeId(1), &StaticConfig::default(), PlantedSet::NONE);
    agreement.clock.observe(clocks(1_000, 0));
    agreement.clock.observe(clocks(2_000, 0));
    agreement.defaults.resolve(&image);
    (agreement, image)
}

#[test]
fn expiry_waits_an_hour_for_defaults_that_must_be_relayed() {
    let (agreement, _) = upgraded(5);
    assert!(agreement.awaits_defaults(instant(1_000 + UPGRADE_MS - 1)));
    assert!(!agreement.awaits_defaults(instant(1_000 + UPGRADE_MS)));
    assert!(!upgraded(6).0.awaits_defaults(instant(2_000)));
}

#[test]
fn relayed_defaults_apply_until_their_broker_is_unregistered() {
    let (mut agreement, mut image) = upgraded(5);
    let (broker_id, broker_epoch) = (NodeId(2), 7);
    let unlimited = values(&[("log.retention.ms", "-1")]);
    let relayed = BTreeMap::from([(broker_id, unlimited.clone())]);
    let changes = [relayed.clone(), relayed, BTreeMap::new()]
        .map(|relayed| agreement.defaults.on_relayed(relayed));
    assert_eq!(changes, [true, false, false]);
    assert_eq!(agreement.defaults.resolve(&image), unlimited);
    assert!(!agreement.awaits_defaults(instant(2_000)));

    let record = UnregisterBrokerV1 {
        broker_id,
        broker_epoch,
    };
    replay(&mut image, record);
    agreement.defaults.resolve(&image);
    register(&mut image, broker_id);
    assert_eq!(agreement.defaults.resolve(&image), values(&[]));
    assert!(agreement.awaits_defaults(instant(2_000)));
}

#[test]
fn only_earlier_defaults_that_keep_more_are_named() {
    let image = MetadataImage::new();
    let earlier = retention_defaults(&image.layers(&StaticConfig::default(), NodeId(1)));
    let earlier = OverrideMap::from_iter(earlier);
    let expected = [
        ("log.cleanup.policy", "delete"),
        ("log.retention.bytes", "-1"),
        ("log.retention.ms", "604800000"),
    ];
    assert_eq!(earlier, values(&expected));
    for (name, value, is_shorter) in [
        ("log.retention.ms", "5", true),
        ("log.retention.ms", "-1", false),
        ("log.retention.bytes", "5", true),
        ("log.cleanup.policy", "compact,delete", true),
    ] {
        let fixed = StaticConfig::new(values(&[(name, value)])).unwrap();
        let longer = longer_retention(&earlier, &image.layers(&fixed, NodeId(1)));
        let expected = is_shorter.then(|| (name, earlier[name].clone()));
        assert_eq!(longer, Vec::from_iter(expected), "{name}={value}");
    }
}

#[test]
fn warning_shows_each_value_as_it_is_configured() {
    for (name, value, part) in [
        (
            "log.message.timestamp.type",
            "LogAppendTime",
            "CreateTime on broker 1 and LogAppendTime on broker 2",
        ),
        (
            "unclean.leader.election.enable",
            "true",
            "false on broker 1 and true on broker 2",
        ),
        ("log.cleanup.policy", "compact", "so an empty list applies"),
        ("log.retention.ms", "0", "is 0 on broker 2"),
    ] {
        let mut defaults = Defaults::new(NodeId(1), &StaticConfig::default());
        defaults.resolve(&image_with(&[&[], &[(name, value)]]));
        let message = &defaults.conditions()[0].message;
        assert!(message.contains(part), "{message}");
    }
}
