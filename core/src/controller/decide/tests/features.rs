//! Feature levels, and the records that they gate.

use super::{Fixture, broker};
use crate::{
    controller::{
        Capability,
        decide::{allocate_producer_ids, replace_configs, update_features},
        features::{GROUP_VERSION, VoterFeatures, highest_common_levels},
        image::{MetadataImage, ReplayError},
        messages::wire_string,
        records::{FeatureRangeV1, METADATA_VERSION, ProducerIdsV1},
    },
    ids::NodeId,
    protocol::messages::{
        AllocateProducerIdsRequestData, AlterConfigsRequestData, UpdateFeaturesRequestData,
        alter_configs_request::{AlterConfigsResource, AlterableConfig},
        update_features_request::FeatureUpdateKey,
    },
};

const UP: i8 = 1;
const DOWN: i8 = 3;
const FINALIZE: &[(&str, i16, i8)] = &[(GROUP_VERSION, 1, UP), (METADATA_VERSION, 2, UP)];

fn release(level: u16) -> Vec<FeatureRangeV1> {
    let range = |name: &str, min, max| FeatureRangeV1 {
        name: name.into(),
        min,
        max,
    };
    vec![
        range(METADATA_VERSION, 1, level),
        range(GROUP_VERSION, 0, level - 1),
    ]
}

/// A cluster at level 1 whose only broker is fenced and supports levels up to `level`.
fn cluster(level: u16) -> Fixture {
    let mut fixture = Fixture::with_brokers(&[]);
    let mut registration = broker(1, None, true);
    registration.features = release(level);
    fixture.replay(&[registration.into()]);
    fixture
}

fn update(
    fixture: &mut Fixture,
    voters: &VoterFeatures,
    updates: &[(&str, i16, i8)],
) -> Result<(), String> {
    let updates = updates.iter().map(|(name, level, kind)| {
        FeatureUpdateKey::default()
            .with_feature(wire_string(name))
            .with_max_version_level(*level)
            .with_upgrade_type(*kind)
    });
    let request = UpdateFeaturesRequestData::default().with_feature_updates(updates.collect());
    let before = fixture.image.clone();
    let reply = fixture.decide(|image, _, _| update_features(image, NodeId(1), voters, &request));
    if reply.error_code == 0 {
        return Ok(());
    }
    assert_eq!((reply.error_code, &fixture.image), (95, &before));
    Err(reply.error_message.unwrap().as_str().to_owned())
}

fn allocate(fixture: &mut Fixture, epoch: i64) -> (i16, i64) {
    let request = AllocateProducerIdsRequestData::default()
        .with_broker_id(1)
        .with_broker_epoch(epoch);
    let reply =
        fixture.decide(|image, context, _| allocate_producer_ids(image, &request, context.planted));
    (reply.error_code, reply.producer_id_start)
}

fn configure_group(fixture: &mut Fixture) -> i16 {
    let config = AlterableConfig::default()
        .with_name(wire_string("consumer.session.timeout.ms"))
        .with_value(Some(wire_string("50000")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(32)
        .with_resource_name(wire_string("g"))
        .with_configs(vec![config]);
    let request = AlterConfigsRequestData::default().with_resources(vec![resource]);
    fixture
        .decide(|image, context, _| replace_configs(image, context, &request))
        .responses[0]
        .error_code
}

#[test]
fn level_is_not_raised_while_any_node_may_run_an_older_release() {
    for (broker, voter, reason) in [
        (1, Some(2), "Broker 1 only supports versions 1"),
        (2, Some(1), "Controller 9 only supports versions 1"),
        (2, None, "Controller 9 did not respond"),
    ] {
        let mut fixture = cluster(broker);
        let voters = [(NodeId(9), voter.map(release))].into();
        let error = update(&mut fixture, &voters, &FINALIZE[1..]).unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert_eq!(highest_common_levels(&fixture.image, &voters), []);
    }
}

#[test]
fn group_version_depends_on_the_metadata_version_which_never_goes_down() {
    let mut fixture = cluster(2);
    let voters = [(NodeId(9), Some(release(2)))].into();
    let mut update = |updates| update(&mut fixture, &voters, updates);
    assert!(update(&FINALIZE[..1]).unwrap_err().contains("depends on"));
    update(FINALIZE).unwrap();
    update(FINALIZE).unwrap();
    update(&[(GROUP_VERSION, 0, DOWN), (METADATA_VERSION, 1, DOWN)]).unwrap_err();
    update(&[(GROUP_VERSION, 0, UP)]).unwrap_err();
    update(&[(GROUP_VERSION, 0, DOWN)]).unwrap();
    assert!(fixture.image.supports(Capability::Groups));
    assert!(!fixture.image.supports(Capability::ConsumerProtocol));
}

#[test]
fn records_of_level_2_are_not_written_at_level_1() {
    let mut fixture = cluster(2);
    assert_eq!(allocate(&mut fixture, 10).0, 35);
    assert_eq!(configure_group(&mut fixture), 40);
    let record = ProducerIdsV1 {
        next_producer_id: 1,
    }
    .into();
    assert_eq!(
        fixture.image.replay(&record),
        Err(ReplayError::NotEnabled { kind: 14, level: 2 })
    );
    assert_eq!(fixture.image, cluster(2).image);
}

#[test]
fn producer_id_blocks_and_group_configs_survive_a_snapshot() {
    let mut fixture = cluster(2);
    update(&mut fixture, &VoterFeatures::new(), FINALIZE).unwrap();
    assert_eq!(allocate(&mut fixture, 10), (0, 0));
    assert_eq!(allocate(&mut fixture, 9).0, 77, "stale broker epoch");
    assert_eq!(configure_group(&mut fixture), 0);
    let before = std::mem::replace(&mut fixture.image, MetadataImage::new());
    fixture.replay(&before.to_snapshot_records());
    assert_eq!(fixture.image, before);
    assert_eq!(fixture.image.group_configs("g").len(), 1);
    assert_eq!(allocate(&mut fixture, 10), (0, 1000));
}

#[test]
fn error_that_quotes_the_longest_name_fits_a_response() {
    let mut fixture = cluster(2);
    let name = "é".repeat(16_383);
    assert!(
        update(&mut fixture, &VoterFeatures::new(), &[(&name, 0, UP)])
            .unwrap_err()
            .len()
            <= 0x7fff
    );
    let config = AlterableConfig::default()
        .with_name(name.into())
        .with_value(Some(wire_string("1")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(wire_string("t"))
        .with_configs(vec![config]);
    let request = AlterConfigsRequestData::default().with_resources(vec![resource]);
    let reply = fixture.decide(|image, context, _| replace_configs(image, context, &request));
    assert_eq!(reply.responses[0].error_code, 40);
    crate::protocol::encode_response(0, 1, reply.into()).unwrap();
}
