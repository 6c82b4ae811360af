//! `AllocateProducerIds`: blocks of ids that no other broker ever gets.

use super::{Decision, brokers::check_broker_epoch};
use crate::{
    controller::{Capability, image::MetadataImage, records::ProducerIdsV1},
    ids::NodeId,
    planted::{Planted, PlantedSet},
    protocol::{
        ErrorCode,
        messages::{AllocateProducerIdsRequestData, AllocateProducerIdsResponseData},
    },
};

/// The number of ids in a block, as in Kafka.
const BLOCK_LEN: i32 = 1000;

/// Allocates the next block to a registered broker.
pub(crate) fn allocate_producer_ids(
    image: &MetadataImage,
    request: &AllocateProducerIdsRequestData,
    planted: PlantedSet,
) -> Decision<AllocateProducerIdsResponseData> {
    let response = AllocateProducerIdsResponseData::default;
    let reject = |error: ErrorCode| Decision::reply_only(response().with_error_code(error.code()));
    if !image.supports(Capability::ProducerIds) {
        return reject(ErrorCode::UnsupportedVersion);
    }
    if let Err(error) = check_broker_epoch(image, NodeId(request.broker_id), request.broker_epoch)
        && !planted.has(Planted::PRODUCER_IDS_FOR_OLD_BROKER)
    {
        return reject(error.code);
    }
    let (first, len) = match planted.small_limit() {
        Some(limit) => (i64::from(i32::MAX - i32::from(limit)), limit.into()),
        None => (0, BLOCK_LEN),
    };
    let start = image.next_producer_id().max(first);
    let Some(next_producer_id) = start.checked_add(len.into()) else {
        return reject(ErrorCode::UnknownServerError);
    };
    Decision {
        records: vec![ProducerIdsV1 { next_producer_id }.into()],
        reply: response()
            .with_producer_id_start(start)
            .with_producer_id_len(len),
    }
}
