//! Small requests that could cause much work or a large response.

use super::single::{Disk, Host, produce_request};
use crate::{
    batch::REJECTED_RECORDS_MAX,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            AlterConfigsResource, IncrementalAlterConfigsRequestData, ListOffsetsPartition,
            ListOffsetsRequestData, ListOffsetsTopic,
        },
    },
};

fn host() -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    host
}

#[test]
fn duplicate_partition_in_a_request_is_not_looked_up() {
    let mut host = host();
    let topic = ListOffsetsTopic {
        name: KafkaString::from("orders".to_owned()),
        partitions: vec![ListOffsetsPartition {
            timestamp: 5,
            ..ListOffsetsPartition::default()
        }],
        ..ListOffsetsTopic::default()
    };
    let request = ListOffsetsRequestData {
        replica_id: -1,
        topics: vec![topic.clone(), topic],
        ..ListOffsetsRequestData::default()
    };
    let response = host.round_trip(5, &request);
    for topic in &response.topics {
        let code = topic.partitions[0].error_code;
        assert_eq!(code, ErrorCode::InvalidRequest.code());
    }
}

#[test]
fn one_request_alters_only_so_many_resources() {
    let mut host = host();
    let request = IncrementalAlterConfigsRequestData {
        resources: vec![AlterConfigsResource::default(); 10_001],
        ..IncrementalAlterConfigsRequestData::default()
    };
    let response = host.round_trip(1, &request);
    let rejected = ErrorCode::PolicyViolation.code();
    assert_eq!(response.responses.len(), 10_001);
    assert!(
        response
            .responses
            .iter()
            .all(|response| response.error_code == rejected)
    );
}

#[test]
fn one_request_brings_only_so_many_batches() {
    let mut host = host();
    let mut request = produce_request("orders", -1, &["a"]);
    let partitions = &mut request.topic_data[0].partition_data;
    partitions[0].index = 9;
    partitions[0].records = None;
    *partitions = vec![partitions[0].clone(); 50_001];
    let response = host.round_trip(9, &request);
    let responses = &response.responses[0].partition_responses;
    let code = |at: usize| responses[at].error_code;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!((code(0), code(49_999)), (unknown, unknown));
    assert_eq!(code(50_000), ErrorCode::InvalidRequest.code());
}

#[test]
fn record_errors_per_response_are_limited() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create_with("orders", &[("message.timestamp.before.max.ms", "1")]);
    host.now.wall = crate::time::Timestamp::from_millis(1_700_000_001_000);
    let mut request = produce_request("orders", -1, &["late"; 600]);
    let partitions = &mut request.topic_data[0].partition_data;
    *partitions = vec![partitions[0].clone(); 3];
    let response = host.round_trip(9, &request);
    let responses = &response.responses[0].partition_responses;
    let invalid = ErrorCode::InvalidTimestamp.code();
    assert!(
        responses
            .iter()
            .all(|response| response.error_code == invalid)
    );
    let named: Vec<_> = responses
        .iter()
        .map(|response| response.record_errors.len())
        .collect();
    assert_eq!(named, [600, REJECTED_RECORDS_MAX - 600, 0]);
}
