use super::*;
use crate::{
    controller::{
        image::NO_LEADER,
        messages::{
            BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, BrokerRegistrationRequestData,
        },
        records::{FeatureRangeV1, RegisterBrokerV1, UnregisterBrokerV1},
    },
    protocol::messages::BrokerFeature,
};

fn registration(id: i32, incarnation: u8, previous_epoch: i64) -> BrokerRegistrationRequestData {
    BrokerRegistrationRequestData {
        broker_id: id,
        cluster_id: wire_string("cluster"),
        incarnation_id: wire_uuid(Uuid([incarnation; 16])),
        features: vec![BrokerFeature {
            name: wire_string(METADATA_VERSION),
            min_supported_version: 1,
            max_supported_version: 8,
            ..BrokerFeature::default()
        }],
        log_dirs: vec![wire_uuid(directory(id))],
        previous_broker_epoch: previous_epoch,
        ..BrokerRegistrationRequestData::default()
    }
}

fn heartbeat(id: i32, epoch: i64, offset: i64) -> BrokerHeartbeatRequestData {
    BrokerHeartbeatRequestData {
        broker_id: id,
        broker_epoch: epoch,
        current_metadata_offset: offset,
        ..BrokerHeartbeatRequestData::default()
    }
}

fn register(
    fixture: &mut Fixture,
    request: &BrokerRegistrationRequestData,
    mut next_offset: i64,
    session: Option<BrokerSession>,
) -> Result<i64, ApiError> {
    loop {
        let context = fixture.context();
        match register_broker(&fixture.image, &context, request, next_offset, session)? {
            RegistrationStep::Cleanup(records) => {
                next_offset += i64::try_from(records.len()).unwrap();
                fixture.replay(&records);
            }
            RegistrationStep::Registered(decision) => {
                fixture.replay(&decision.records);
                return Ok(decision.reply.broker_epoch);
            }
        }
    }
}

fn beat(
    fixture: &mut Fixture,
    request: &BrokerHeartbeatRequestData,
) -> BrokerHeartbeatResponseData {
    let session = BrokerSession {
        is_valid: true,
        shutdown_seen: true,
    };
    let outcome = broker_heartbeat(&fixture.image, request, session).unwrap();
    fixture.replay(&outcome.decision.records);
    if let Some(sweep) = outcome.sweep {
        fixture.sweep(sweep);
    }
    outcome.decision.reply
}

#[test]
fn new_broker_is_fenced_until_it_has_read_its_own_registration() {
    let mut fixture = Fixture::with_brokers(&[]);
    let epoch = register(&mut fixture, &registration(1, 7, -1), 42, None).unwrap();
    assert_eq!(epoch, 42, "the offset of the registration record");
    let early = beat(&mut fixture, &heartbeat(1, 42, 41));
    assert!(!early.is_caught_up && early.is_fenced);
    let late = beat(&mut fixture, &heartbeat(1, 42, 42));
    assert!(late.is_caught_up && !late.is_fenced);
    assert!(fixture.image.broker(NodeId(1)).unwrap().is_active());
}

#[test]
fn registration_is_checked() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    let alive = Some(BrokerSession {
        is_valid: true,
        shutdown_seen: true,
    });
    let good = registration(1, 7, 10);
    let mut code = |request: &BrokerRegistrationRequestData, session| {
        register(&mut fixture, request, 50, session)
            .unwrap_err()
            .code
    };
    let other_cluster = BrokerRegistrationRequestData {
        cluster_id: wire_string("x"),
        ..good.clone()
    };
    assert_eq!(code(&other_cluster, None), ErrorCode::InconsistentClusterId);
    assert_eq!(code(&good, alive), ErrorCode::DuplicateBrokerRegistration);
    let of_zookeeper = BrokerRegistrationRequestData {
        is_migrating_zk_broker: true,
        log_dirs: vec![],
        ..good.clone()
    };
    assert_eq!(code(&of_zookeeper, None), ErrorCode::BrokerIdNotRegistered);
    for log_dirs in [
        vec![],
        vec![Uuid::ZERO],
        vec![directory(2)],
        vec![directory(1), directory(1)],
    ] {
        let log_dirs = log_dirs.into_iter().map(wire_uuid).collect();
        let request = BrokerRegistrationRequestData {
            log_dirs,
            ..good.clone()
        };
        assert_eq!(code(&request, None), ErrorCode::InvalidRegistration);
    }
    let no_feature = BrokerRegistrationRequestData {
        features: vec![],
        ..good.clone()
    };
    assert_eq!(code(&no_feature, None), ErrorCode::InvalidRegistration);
    let mut too_new = good.clone();
    too_new.features[0].min_supported_version = 9;
    too_new.features[0].max_supported_version = 9;
    assert_eq!(code(&too_new, None), ErrorCode::UnsupportedVersion);
    let mut before_the_previous_release = good.clone();
    before_the_previous_release.features[0].max_supported_version = 7;
    assert_eq!(
        code(&before_the_previous_release, None),
        ErrorCode::UnsupportedVersion
    );
    assert_eq!(register(&mut fixture, &good, 50, None).unwrap(), 51);
    // The same incarnation registers again, say with another address: its epoch stays.
    assert_eq!(register(&mut fixture, &good, 60, alive).unwrap(), 51);
}

#[test]
fn last_replica_leads_again_after_a_clean_restart() {
    let mut fixture = Fixture::alone();
    add_topic(&mut fixture, &[1]);
    let epoch = register(&mut fixture, &registration(1, 7, 10), 50, None).unwrap();
    assert_eq!(
        epoch, 52,
        "after the records that fence it and take the lead away"
    );
    assert_eq!(state(&fixture), (-1, vec![], vec![1], 1));
    let _ = beat(&mut fixture, &heartbeat(1, 52, 52));
    assert_eq!(state(&fixture), (1, vec![1], vec![], 2));
    let partition = partition(&fixture);
    assert!(!partition.leader_recovering && partition.last_known_elr.is_empty());
}

#[test]
fn last_replica_that_restarted_uncleanly_leads_as_recovering() {
    let mut fixture = Fixture::alone();
    add_topic(&mut fixture, &[1]);
    let epoch = register(&mut fixture, &registration(1, 7, -1), 50, None).unwrap();
    assert_eq!(
        state(&fixture),
        (-1, vec![], vec![], 1),
        "it is not eligible any more"
    );
    let _ = beat(&mut fixture, &heartbeat(1, epoch, epoch));
    assert_eq!(state(&fixture), (1, vec![1], vec![], 2));
    assert!(partition(&fixture).leader_recovering);
}

#[test]
fn fencing_moves_leaders_and_keeps_the_last_ones_eligible() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None)]);
    add_topic(&mut fixture, &[1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "2");
    fixture.fence(1);
    assert_eq!(
        state(&fixture),
        (2, vec![2, 3], vec![], 1),
        "two are enough: nobody else is eligible"
    );
    fixture.fence(2);
    assert_eq!(state(&fixture), (3, vec![3], vec![2], 2));
    fixture.fence(2);
    fixture.fence(3);
    assert_eq!(state(&fixture), (-1, vec![], vec![2, 3], 3));
    assert_eq!(fixture.image.partitions_in_sync_with(NO_LEADER).count(), 1);
    // Broker 1 is not eligible; broker 2 is.
    let _ = beat(&mut fixture, &heartbeat(1, 10, 99));
    assert_eq!(state(&fixture).0, -1);
    let _ = beat(&mut fixture, &heartbeat(2, 20, 99));
    assert_eq!(state(&fixture), (2, vec![2], vec![3], 4));
}

#[test]
fn eligible_broker_that_restarts_uncleanly_may_not_lead() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    fixture.set(2, "t", "min.insync.replicas", "2");
    let epoch = register(&mut fixture, &registration(2, 8, -1), 50, None).unwrap();
    assert_eq!(state(&fixture), (1, vec![1], vec![], 0));
    fixture.fence(1);
    let _ = beat(&mut fixture, &heartbeat(2, epoch, 99));
    assert_eq!(
        state(&fixture).0,
        -1,
        "broker 2 may miss what broker 1 acknowledged"
    );
}

#[test]
fn unclean_election_happens_only_where_a_topic_allows_it() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    fixture.set(2, "t", "unclean.leader.election.enable", "true");
    fixture.fence(2);
    fixture.fence(1);
    let _ = beat(&mut fixture, &heartbeat(2, 20, 99));
    assert_eq!(state(&fixture), (2, vec![2], vec![], 2));
    assert!(partition(&fixture).leader_recovering);
}

#[test]
fn broker_stops_once_it_leads_nothing() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    let stop = heartbeat(1, 10, 99).with_want_shut_down(true);
    let first = beat(&mut fixture, &stop);
    assert!(!first.should_shut_down && !first.is_fenced);
    assert_eq!(state(&fixture), (2, vec![2], vec![], 1));
    let second = beat(&mut fixture, &stop);
    assert!(second.should_shut_down);
    assert!(fixture.image.broker(NodeId(1)).unwrap().fenced);
}

#[test]
fn running_broker_of_a_release_before_the_previous_one_is_fenced_and_stays_so() {
    let session = BrokerSession {
        is_valid: true,
        shutdown_seen: true,
    };
    for (max, is_fenced) in [(7, true), (8, false)] {
        let mut fixture = Fixture::with_brokers(&[]);
        let name = METADATA_VERSION.to_owned();
        fixture.replay(&[Record::from(RegisterBrokerV1 {
            broker_id: NodeId(1),
            broker_epoch: 10,
            incarnation_id: Uuid([1; 16]),
            endpoints: vec![],
            rack: None,
            log_dirs: vec![directory(1)],
            features: vec![FeatureRangeV1 { name, min: 1, max }],
            fenced: false,
            in_controlled_shutdown: false,
        })]);
        for _ in 0..2 {
            let beat = broker_heartbeat(&fixture.image, &heartbeat(1, 10, 99), session).unwrap();
            fixture.replay(&beat.decision.records);
            assert_eq!(fixture.image.broker(NodeId(1)).unwrap().fenced, is_fenced);
        }
    }
}

#[test]
fn heartbeat_of_another_epoch_is_stale() {
    let fixture = Fixture::alone();
    let session = BrokerSession {
        is_valid: true,
        shutdown_seen: true,
    };
    for request in [heartbeat(1, 9, 99), heartbeat(5, 9, 99)] {
        let error = broker_heartbeat(&fixture.image, &request, session).unwrap_err();
        assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
    }
}

#[test]
fn broker_that_is_eligible_and_no_more_in_sync_loses_that_too_by_an_unclean_restart() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None)]);
    add_topic(&mut fixture, &[1, 2, 3]);
    fixture.set(2, "t", "min.insync.replicas", "3");
    fixture.fence(3);
    fixture.fence(2);
    assert_eq!(state(&fixture), (1, vec![1], vec![2, 3], 0));
    let _ = register(&mut fixture, &registration(3, 8, 30), 50, None).unwrap();
    assert_eq!(state(&fixture).2, [2, 3], "it stopped cleanly");
    let epoch = fixture.image.broker(NodeId(3)).unwrap().epoch;
    let _ = register(&mut fixture, &registration(3, 9, epoch - 1), 60, None).unwrap();
    assert_eq!(state(&fixture).2, [2]);
}

#[test]
fn broker_without_a_registration_counts_as_restarted_uncleanly() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    fixture.set(2, "t", "min.insync.replicas", "2");
    fixture.fence(2);
    let gone = UnregisterBrokerV1 {
        broker_id: NodeId(2),
        broker_epoch: 20,
    };
    fixture.replay(&[gone.into()]);
    assert_eq!(state(&fixture).2, [2]);
    let _ = register(&mut fixture, &registration(2, 8, 20), 50, None).unwrap();
    assert_eq!(state(&fixture), (1, vec![1], vec![], 0));
}

#[test]
fn registration_clears_up_after_the_incarnation_before_it_in_bounded_steps() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    let more: Vec<Record> = (1..2500)
        .map(|number| partition_of(directory(99), number, &[1, 2]).into())
        .collect();
    fixture.replay(&more);
    let request = registration(1, 7, -1);
    let mut steps = vec![];
    let decision = loop {
        match register_broker(&fixture.image, &fixture.context(), &request, 0, None).unwrap() {
            RegistrationStep::Cleanup(records) => {
                steps.push(records.len());
                fixture.replay(&records);
            }
            RegistrationStep::Registered(decision) => break decision,
        }
        let broker = fixture.image.broker(NodeId(1)).unwrap();
        assert!(
            broker.fenced && broker.epoch == 10,
            "the old epoch until the end"
        );
    };
    assert_eq!(steps, [1, 1000, 1000, 500]);
    assert_eq!(decision.records.len(), 1);
}

#[test]
fn broker_must_understand_what_the_cluster_has_agreed_on() {
    let mut fixture = Fixture::with_brokers(&[]);
    let level = FeatureLevelV1 {
        name: "f".into(),
        level: 2,
    };
    fixture.replay(&[level.into()]);
    let mut request = registration(1, 7, -1);
    let error = register(&mut fixture, &request, 1, None).unwrap_err();
    assert_eq!(error.code, ErrorCode::UnsupportedVersion);
    assert_eq!(
        error.message.unwrap(),
        "Unable to register because the broker does not support finalized version 2 of f. The broker wants a version \
         between 0 and 0, inclusive."
    );
    request.features.push(BrokerFeature {
        name: wire_string("f"),
        min_supported_version: 1,
        max_supported_version: 2,
        ..BrokerFeature::default()
    });
    assert_eq!(register(&mut fixture, &request, 1, None), Ok(1));
}

#[test]
fn follower_stops_once_its_leaders_know() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    add_topic(&mut fixture, &[1, 2]);
    let stop = heartbeat(2, 20, 99).with_want_shut_down(true);
    let unseen = BrokerSession {
        is_valid: true,
        shutdown_seen: false,
    };
    assert!(!beat(&mut fixture, &stop).should_shut_down);
    assert_eq!(
        state(&fixture),
        (1, vec![1], vec![], 0),
        "the leader epoch stays"
    );
    let waiting = broker_heartbeat(&fixture.image, &stop, unseen).unwrap();
    assert!(!waiting.decision.reply.should_shut_down && waiting.decision.records.is_empty());
    assert!(beat(&mut fixture, &stop).should_shut_down);
}

#[test]
fn lost_directory_costs_a_broker_only_what_stands_in_it() {
    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    let two = RegisterBrokerV1 {
        log_dirs: vec![directory(1), directory(11)],
        ..broker(1, None, false)
    };
    fixture.replay(&[two.into()]);
    add_topic(&mut fixture, &[1, 2]);
    let elsewhere = PartitionV1 {
        directories: vec![directory(11), directory(2)],
        ..partition_of(directory(99), 1, &[1, 2])
    };
    fixture.replay(&[elsewhere.into()]);
    let failed = BrokerHeartbeatRequestData {
        offline_log_dirs: vec![wire_uuid(directory(11)), wire_uuid(directory(50))],
        ..heartbeat(1, 10, 99)
    };
    assert!(!beat(&mut fixture, &failed).is_fenced);
    assert_eq!(
        fixture.image.broker(NodeId(1)).unwrap().log_dirs,
        [directory(1)]
    );
    let topic = fixture.image.topic("t").unwrap();
    assert_eq!(topic.partition(0).unwrap().leader, NodeId(1));
    let moved = topic.partition(1).unwrap();
    assert_eq!((moved.leader, ids(&moved.isr)), (NodeId(2), vec![2]));
    let again = broker_heartbeat(
        &fixture.image,
        &failed,
        BrokerSession {
            is_valid: true,
            shutdown_seen: false,
        },
    );
    assert!(again.unwrap().decision.records.is_empty(), "once is enough");
}

#[test]
fn record_for_an_earlier_registration_unregisters_nobody() {
    let mut fixture = Fixture::alone();
    let (broker_id, broker_epoch) = (NodeId(1), 9);
    let record = UnregisterBrokerV1 {
        broker_id,
        broker_epoch,
    };
    assert!(fixture.image.replay(&record.into()).is_err());
    assert!(fixture.image.broker(broker_id).is_some());
}

#[test]
fn fenced_broker_is_not_fenced_again() {
    let mut fixture = Fixture::alone();
    fixture.fence(1);
    assert_eq!(fence_broker(&fixture.image, NodeId(1)), None);
}

#[test]
fn session_belongs_to_one_unfenced_registration() {
    use crate::{controller::sessions::Sessions, time::Instant};

    let mut fixture = Fixture::with_brokers(&[(1, None), (2, None)]);
    fixture.fence(2);
    let (id, expires) = (NodeId(1), Instant::ORIGIN.plus_millis(100));
    let mut sessions = Sessions::begin(&fixture.image, expires);
    assert!(
        !sessions
            .of(&fixture.image, NodeId(2), Instant::ORIGIN)
            .is_valid
    );
    sessions.shuts_down(id, 5);
    let session = sessions.of(&fixture.image, id, Instant::ORIGIN);
    assert!(session.is_valid && session.shutdown_seen);

    let broker_epoch = 11;
    fixture.replay(&[RegisterBrokerV1 {
        broker_epoch,
        ..broker(1, None, false)
    }
    .into()]);
    assert!(!sessions.of(&fixture.image, id, Instant::ORIGIN).is_valid);
    sessions.touch(id, broker_epoch, expires, 0);
    let session = sessions.of(&fixture.image, id, Instant::ORIGIN);
    assert!(session.is_valid && !session.shutdown_seen);
}
