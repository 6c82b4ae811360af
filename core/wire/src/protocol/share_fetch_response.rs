//! Encodes ShareFetch responses, versions 1 and 2, with gaps for their records.

use kacrab_protocol::KafkaUuid;

use super::{
    ApiKey, EncodeError, FetchFrame, FetchRecords,
    messages::{ShareFetchResponseData, share_fetch_response::PartitionData},
    sink::{HotMessage, Sink},
};

/// Encodes a ShareFetch response. `records` gives each partition's gap, in place of its field `records`.
///
/// # Errors
///
/// Returns an [`EncodeError`] for an unknown version or a response above 2 GiB.
pub fn encode_share_fetch_response(
    version: i16,
    correlation_id: i32,
    response: &ShareFetchResponseData,
    records: &dyn Fn(KafkaUuid, i32) -> FetchRecords,
) -> Result<FetchFrame, EncodeError> {
    WithGaps { response, records }
        .frame(version, correlation_id)
        .map(FetchFrame::split)
}

struct WithGaps<'a> {
    response: &'a ShareFetchResponseData,
    records: &'a dyn Fn(KafkaUuid, i32) -> FetchRecords,
}

impl HotMessage for WithGaps<'_> {
    const API: ApiKey = ApiKey::ShareFetch;

    fn write<S: Sink>(&self, sink: &mut S, _version: i16) -> Result<(), EncodeError> {
        let response = self.response;
        sink.i32(response.throttle_time_ms);
        sink.i16(response.error_code);
        sink.nullable_string("ErrorMessage", response.error_message.as_ref())?;
        sink.i32(response.acquisition_lock_timeout_ms);

        sink.length("Responses", Some(response.responses.len()))?;
        for topic in &response.responses {
            sink.uuid(topic.topic_id);
            sink.length("Partitions", Some(topic.partitions.len()))?;
            for partition in &topic.partitions {
                let records = (self.records)(topic.topic_id, partition.partition_index);
                write_partition(sink, partition, records)?;
            }
            sink.no_tags();
        }

        sink.length("NodeEndpoints", Some(response.node_endpoints.len()))?;
        for node in &response.node_endpoints {
            sink.i32(node.node_id);
            sink.string("Host", &node.host)?;
            sink.i32(node.port);
            sink.nullable_string("Rack", node.rack.as_ref())?;
            sink.no_tags();
        }
        sink.no_tags();
        Ok(())
    }
}

fn write_partition(
    sink: &mut impl Sink,
    partition: &PartitionData,
    records: FetchRecords,
) -> Result<(), EncodeError> {
    sink.i32(partition.partition_index);
    sink.i16(partition.error_code);
    sink.nullable_string("ErrorMessage", partition.error_message.as_ref())?;
    sink.i16(partition.acknowledge_error_code);
    let message = partition.acknowledge_error_message.as_ref();
    sink.nullable_string("AcknowledgeErrorMessage", message)?;
    sink.i32(partition.current_leader.leader_id);
    sink.i32(partition.current_leader.leader_epoch);
    sink.no_tags();

    sink.length("Records", Some(records.len))?;
    if records.len > 0 {
        sink.gap(records);
    }

    sink.length("AcquiredRecords", Some(partition.acquired_records.len()))?;
    for acquired in &partition.acquired_records {
        sink.i64(acquired.first_offset);
        sink.i64(acquired.last_offset);
        sink.i16(acquired.delivery_count);
        sink.no_tags();
    }
    sink.no_tags();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{
        FramePart, KafkaString, encode_response,
        messages::share_fetch_response::{
            AcquiredRecords, NodeEndpoint, ShareFetchableTopicResponse,
        },
    };

    #[test]
    fn every_version_has_the_bytes_of_the_generated_codec() {
        let text = |text| Some(KafkaString::from_static(text));
        let mut partition = PartitionData {
            partition_index: 300,
            error_code: 2,
            error_message: text("a"),
            acknowledge_error_code: 3,
            acknowledge_error_message: text("bc"),
            records: Some(vec![9; 300].into()),
            acquired_records: vec![AcquiredRecords {
                first_offset: 4,
                last_offset: 5,
                delivery_count: 6,
                ..Default::default()
            }],
            ..Default::default()
        };
        (
            partition.current_leader.leader_id,
            partition.current_leader.leader_epoch,
        ) = (7, 8);
        let idle = PartitionData::default().with_records(Some(Vec::new().into()));
        let response = ShareFetchResponseData {
            throttle_time_ms: 10,
            error_code: 11,
            error_message: text("d"),
            acquisition_lock_timeout_ms: 12,
            responses: vec![
                ShareFetchableTopicResponse::default().with_partitions(vec![partition, idle]),
            ],
            node_endpoints: vec![NodeEndpoint {
                node_id: 13,
                host: KafkaString::from_static("e"),
                port: 14,
                rack: text("f"),
                ..Default::default()
            }],
            ..Default::default()
        };

        let records = |_, index| FetchRecords {
            slot: 0,
            len: index as usize,
        };
        let versions = Vec::from_iter((0..20).filter(|it| ApiKey::ShareFetch.serves(*it)));
        assert_eq!(versions, [1, 2]);
        for version in versions {
            let frame = encode_share_fetch_response(version, 1, &response, &records).unwrap();
            let bytes = frame.parts.into_iter().flat_map(|part| match part {
                FramePart::Head(bytes) => bytes.to_vec(),
                FramePart::Records(records) => vec![9; records.len],
            });
            let generated = encode_response(version, 1, response.clone().into()).unwrap();
            assert_eq!(Vec::from_iter(bytes), generated);
        }
    }
}
