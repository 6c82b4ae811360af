//! The WriteTxnMarkers response, which the frontend and the group coordinator both build.

use crate::protocol::{
    ErrorCode,
    messages::{
        WriteTxnMarkersRequestData, WriteTxnMarkersResponseData,
        write_txn_markers_response::{
            WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
        },
    },
};

/// Gives every partition of `request` the same result.
pub(crate) fn markers_response(
    request: &WriteTxnMarkersRequestData,
    error: ErrorCode,
) -> WriteTxnMarkersResponseData {
    let partition = |index: &i32| {
        WritableTxnMarkerPartitionResult::default()
            .with_partition_index(*index)
            .with_error_code(error.code())
    };
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(topic.partition_indexes.iter().map(partition).collect())
        });
        WritableTxnMarkerResult::default()
            .with_producer_id(marker.producer_id)
            .with_topics(topics.collect())
    });
    WriteTxnMarkersResponseData::default().with_markers(markers.collect())
}
