//! Finds the deliveries and acknowledgements of one record in the requests of share groups.

use bytes::Bytes;
use seedlog_core::{
    ids::Offset,
    protocol::{
        KafkaUuid, Request, RequestBody, decode_response,
        messages::{ShareAcknowledgeRequestData, ShareFetchRequestData},
    },
};

/// The two APIs have separate types with the same fields.
macro_rules! partition {
    ($topics:expr, $is_followed:expr) => {
        $topics.iter().find_map(|topic| {
            let mut partitions = topic.partitions.iter();
            partitions.find(|it| $is_followed(topic.topic_id, it.partition_index))
        })
    };
}

/// Describes what one request and its response did with the record.
pub(super) fn steps(
    request: &Request,
    frame: &Bytes,
    is_followed: impl Fn(KafkaUuid, i32) -> bool,
    offset: Offset,
) -> Option<String> {
    let version = request.header.version;
    let acknowledged = |first: Offset, last: Offset, types: &[i8]| {
        let index = usize::try_from(offset.checked_sub(first)?)
            .ok()
            .filter(|_| offset <= last)?;
        let kind = usize::try_from(*types.get(if types.len() == 1 { 0 } else { index })?).ok()?;
        let verb = ["skipped", "accepted", "released", "rejected", "renewed"].get(kind)?;
        Some(format!("{verb} it"))
    };
    let mut steps = Vec::new();
    let group = match &request.body {
        RequestBody::ShareFetch(body) => {
            let (_, response) = decode_response::<ShareFetchRequestData>(version, frame).ok()?;
            let result = partition!(response.responses, is_followed)?;
            let sent =
                partition!(body.topics, is_followed).filter(|_| result.acknowledge_error_code == 0);
            let mut batches = sent.iter().flat_map(|it| &it.acknowledgement_batches);
            steps.extend(batches.find_map(|it| {
                acknowledged(it.first_offset, it.last_offset, &it.acknowledge_types)
            }));
            let acquired = result
                .acquired_records
                .iter()
                .find(|it| (it.first_offset..=it.last_offset).contains(&offset));
            steps
                .extend(acquired.map(|it| format!("acquired it (delivery {})", it.delivery_count)));
            body.group_id.as_ref()?
        }
        RequestBody::ShareAcknowledge(body) => {
            let (_, response) =
                decode_response::<ShareAcknowledgeRequestData>(version, frame).ok()?;
            partition!(response.responses, is_followed).filter(|it| it.error_code == 0)?;
            let mut batches = partition!(body.topics, is_followed)?
                .acknowledgement_batches
                .iter();
            steps.extend(batches.find_map(|it| {
                acknowledged(it.first_offset, it.last_offset, &it.acknowledge_types)
            }));
            body.group_id.as_ref()?
        }
        _ => return None,
    };
    (!steps.is_empty()).then(|| format!("share group {:?} {}", group.as_str(), steps.join(" and ")))
}
