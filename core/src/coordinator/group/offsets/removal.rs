//! OffsetDelete and expiry.

use std::cell::LazyCell;

use crate::{
    config::broker_keys,
    coordinator::{
        group::{Group, membership::Membership, records::Key, step::Step},
        shard::ShardContext,
    },
    event::Event,
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{
            OffsetDeleteRequestData, OffsetDeleteResponseData,
            offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
        },
    },
    time::Timestamp,
};

pub(in crate::coordinator::group) fn delete(
    group: &mut Group,
    step: &mut Step<'_>,
    request: &OffsetDeleteRequestData,
) -> Result<OffsetDeleteResponseData, ErrorCode> {
    step.require_group_id()?;
    match &group.membership {
        Membership::Absent | Membership::Share(_) => return Err(ErrorCode::GroupIdNotFound),
        Membership::Classic(group) if !group.is_empty() && !group.has_consumers() => {
            return Err(ErrorCode::NonEmptyGroup);
        }
        _ => {}
    }
    let subscribed = group.membership.subscribed_topics();
    let topics = request.topics.iter().map(|topic| {
        let name = topic.name.as_str();
        let known = step.image.topic(name);
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let error = if known.and_then(|topic| topic.partition(index)).is_none() {
                ErrorCode::UnknownTopicOrPartition
            } else if subscribed
                .as_ref()
                .is_none_or(|topics| topics.contains(name))
            {
                ErrorCode::GroupSubscribedToTopic
            } else {
                if group.offsets.remove(name, index).is_some() {
                    step.tombstone(Key::Offset(name, index));
                }
                ErrorCode::None
            };
            OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: error.code(),
                ..Default::default()
            }
        });
        OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    Ok(OffsetDeleteResponseData {
        topics: topics.collect(),
        ..Default::default()
    })
}

/// Returns [`expire`] for the time and the retention that the cluster agrees on.
pub(in crate::coordinator::group) fn expiry(
    context: &ShardContext<'_>,
) -> impl Fn(&mut Group, &mut Step<'_>) + use<> {
    let minutes = context.layers.get(broker_keys::OFFSETS_RETENTION_MINUTES);
    let (now, retention_ms) = (
        context.expiry_time,
        minutes.expect("it has a default") * 60_000,
    );
    move |group, step| expire(group, step, now, retention_ms)
}

/// Removes expired offsets, and the group if it has neither members nor offsets (KIP-211).
///
/// Offsets of subscribed topics never expire. For the others, retention counts from the commit or
/// from the time the group became empty, whichever is later.
fn expire(group: &mut Group, step: &mut Step<'_>, now: Timestamp, retention_ms: i64) {
    let ignore_members = step.planted.has(Planted::LIVE_OFFSETS_EXPIRE);
    let empty_since = match &group.membership {
        // As in Kafka, share groups never expire.
        Membership::Share(_) => return,
        _ if ignore_members => i64::MIN,
        Membership::Classic(group) if group.has_pending_members() => return,
        Membership::Classic(group) if group.is_empty() => group.metadata().state_timestamp,
        // Subscriptions are in flux during a rebalance.
        Membership::Classic(group) if !group.is_stable() => return,
        Membership::Consumer(group) if group.is_empty() => group.empty_since(),
        _ => i64::MIN,
    };
    let subscribed = LazyCell::new(|| group.membership.subscribed_topics());
    let in_use = |topic: &str| {
        !ignore_members
            && subscribed
                .as_ref()
                .is_none_or(|topics| topics.contains(topic))
    };
    let (now, image) = (now.as_millis(), step.image);
    // Those of deleted topics have not expired, so the event leaves them out.
    group
        .offsets
        .remove_if(step, |topic, offset| offset.is_orphaned(image, topic));
    let before = group.offsets.len();
    group.offsets.remove_if(step, |topic, offset| {
        let expiry = match offset.expire_timestamp {
            -1 => super::mirrored::retained_since(image, offset)
                .max(empty_since)
                .saturating_add(retention_ms),
            explicit => explicit,
        };
        now >= expiry && !in_use(topic)
    });
    if group.offsets.len() < before {
        step.effects.events.push(Event::GroupOffsetsExpired {
            group: step.group.to_string(),
            offsets: before - group.offsets.len(),
        });
    }
    if group.offsets.len() == 0 && group.membership.is_empty() {
        group.delete(step);
    }
}
