//! Tests that a request's records stay within the metadata log's size limits.

use super::{brokers::three, *};
use crate::test_requests::{alter_partition_of, isr_member};
use crate::{
    controller::messages::alter_partition_request as wire_request,
    protocol::messages::{BrokerListener, CreatePartitionsRequestData, CreatePartitionsTopic},
};

/// Sets `count` unknown cluster-wide configs, each with a name and a value of this length.
fn unknown_configs(count: usize, length: usize) -> ControllerRequest {
    let config = |number: usize| AlterableConfig {
        name: wire_string(&format!("{number:05}{}", "n".repeat(length - 5))),
        config_operation: 0,
        value: Some(wire_string(&"v".repeat(length))),
        ..AlterableConfig::default()
    };
    ControllerRequest::AlterConfigs(IncrementalAlterConfigsRequestData {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            configs: (0..count).map(config).collect(),
            ..AlterConfigsResource::default()
        }],
        ..IncrementalAlterConfigsRequestData::default()
    })
}

/// Takes the only reply; returns its code and message.
fn outcome(quorum: &mut Quorum) -> (i16, Option<String>) {
    match quorum.replies.pop() {
        Some((_, ControllerReply::AlterConfigs(reply))) => {
            let response = &reply.responses[0];
            let message = response.error_message.as_ref();
            (
                response.error_code,
                message.map(|text| text.as_str().to_owned()),
            )
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn request_that_exceeds_a_batch_is_rejected() {
    let mut quorum = Quorum::ready();
    let before = (quorum.end(), quorum.controller.committed().state_hash());
    let message = "Unable to perform excessively large batch operation. The limit is 10000 metadata records (one per topic, partition and config) or 8 MiB per request.".to_owned();
    let rejected = (44, Some(message));
    let one_record = set_config("", &"n".repeat(300_000), "v");
    for request in [
        unknown_configs(140, 31_000),
        unknown_configs(10_001, 8),
        one_record,
    ] {
        quorum.submit(10, request);
        assert_eq!(outcome(&mut quorum), rejected);
    }
    let after = (quorum.end(), quorum.controller.committed().state_hash());
    assert_eq!(after, before);
}

#[test]
fn large_request_shares_no_batch_with_what_else_its_turn_decides() {
    let (mut quorum, [_, two, _]) = three(2500);
    let fence = heartbeat_of(2, two, 9999).with_want_fence(true);
    quorum.batches.clear();
    quorum.submit_only(10, ControllerRequest::BrokerHeartbeat(fence));
    // Almost 8 MiB: no room for the next thousand partitions. The harness measures each batch.
    quorum.submit(11, unknown_configs(135, 31_000));
    quorum.commit();
    assert_eq!(quorum.batches, [1001, 135, 1000, 500]);
    assert_eq!(outcome(&mut quorum), (0, None));
}

#[test]
fn leader_of_more_partitions_than_one_batch_holds_may_change_them_all() {
    let mut quorum = Quorum::begun();
    let epochs = [1, 2].map(|id| quorum.join(id, 10 + u8::try_from(id).unwrap()));
    quorum.create_on(&[1, 2], 9_000);
    let added = ControllerRequest::CreatePartitions(CreatePartitionsRequestData {
        topics: vec![CreatePartitionsTopic {
            name: wire_string("t"),
            count: 12_000,
            ..CreatePartitionsTopic::default()
        }],
        timeout_ms: 1000,
        ..CreatePartitionsRequestData::default()
    });
    quorum.submit(10, added);
    quorum.commit();
    quorum.batches.clear();
    let topic = quorum.controller.committed().topic("t").unwrap();
    let led = (0..12_000).filter(|number| topic.partition(*number).unwrap().leader == NodeId(1));
    let alone = led.map(|partition_index| wire_request::PartitionData {
        partition_index,
        new_isr_with_epochs: vec![isr_member(1, epochs[0])],
        ..wire_request::PartitionData::default()
    });
    let request = alter_partition_of(1, epochs[0], wire_uuid(topic.id()), alone.collect());
    let count = request.topics[0].partitions.len();
    assert!(count > 10_000, "{count}");
    quorum.submit(11, ControllerRequest::AlterPartition(request, 3));
    quorum.commit();
    assert_eq!(quorum.batches, [10_000, count - 10_000]);
    assert_eq!(quorum.partition(0).isr, [NodeId(1)]);
}

#[test]
fn oversized_registration_is_rejected_without_side_effects() {
    let mut quorum = Quorum::ready();
    let end = quorum.end();
    let listener = |length: usize| BrokerListener {
        name: wire_string(&"n".repeat(length)),
        host: wire_string(&"h".repeat(length)),
        ..BrokerListener::default()
    };
    let large = BrokerRegistrationRequestData {
        listeners: vec![listener(32_000); 5],
        ..registration_of(2, 7)
    };
    assert_eq!(
        quorum.register(&large).error_code,
        119,
        "invalid registration"
    );
    assert_eq!(quorum.end(), end);
    let many = BrokerRegistrationRequestData {
        listeners: vec![listener(0); 13_000],
        ..registration_of(2, 7)
    };
    assert_eq!(quorum.register(&many).error_code, 0);
    let bytes = quorum.log.last().unwrap().encode().unwrap();
    assert_eq!(
        Record::decode(&bytes).as_ref(),
        Ok(quorum.log.last().unwrap())
    );
}

#[test]
fn min_isr_change_over_more_than_a_batch_of_partitions_keeps_the_elr_of_other_topics() {
    const MIN_ISR: &str = "min.insync.replicas";
    let (mut quorum, [_, two, _]) = three(1);
    for name in ["a", "b"] {
        let topic = CreatableTopic::default()
            .with_name(wire_string(name))
            .with_num_partitions(5_001)
            .with_replication_factor(3);
        let request = CreateTopicsRequestData::default().with_topics(vec![topic]);
        quorum.submit(10, ControllerRequest::CreateTopics(request));
    }
    quorum.submit(11, set_config("t", MIN_ISR, "3"));
    quorum.submit(12, set_config("", MIN_ISR, "3"));
    quorum.beat(&heartbeat_of(2, two, quorum.end()).with_want_fence(true));
    let eligible = |quorum: &Quorum| {
        let image = quorum.controller.committed();
        image.partitions_eligible_for(NodeId(2)).count()
    };
    assert_eq!(eligible(&quorum), 10_003);

    quorum.submit(13, set_config("", MIN_ISR, "2"));
    quorum.commit();
    assert_eq!(outcome(&mut quorum), (0, None));
    assert!(matches!(quorum.log.last(), Some(Record::Config(_))));
    assert_eq!(eligible(&quorum), 1);
    assert_eq!(quorum.partition(0).elr, [NodeId(2)]);
}
