//! Commits the changes of remote logs that partition leaders propose, and the claims to the store.
//!
//! A leader learns the result from the metadata log.

use std::collections::BTreeSet;

use super::{ApiError, is_internal_topic};
use crate::{
    config::{
        OverrideMap,
        skips::{self, SKIP},
        tiering::is_set,
        topic_keys,
    },
    controller::{
        Capability,
        image::{Manifest, MetadataImage},
        records::{Record, RemoteLogV1},
    },
    ids::{Epoch, NodeId, TopicIdPartition},
    protocol::{
        ErrorCode,
        messages::AssignReplicasToDirsRequestData,
        private::{Carrier, RemoteLogChange, RemoteLogChanges},
    },
};

const ENABLE: &str = topic_keys::REMOTE_STORAGE_ENABLE.name();
const SEQUENCE_MAX: u64 = u64::MAX - 2;

pub(crate) fn commit_request(
    broker: NodeId,
    broker_epoch: i64,
    changes: &[(Epoch, Record)],
) -> AssignReplicasToDirsRequestData {
    let mut payload = RemoteLogChanges::default();
    for (epoch, change) in changes {
        let record = change.encode().expect("the record is small");
        payload.push(RemoteLogChange {
            leader_epoch: *epoch,
            record: &record,
        });
    }
    AssignReplicasToDirsRequestData {
        broker_id: broker.0,
        broker_epoch,
        ..Default::default()
    }
    .with_payload(&payload)
}

/// Returns the records of the valid changes. The caller has checked the broker epoch.
pub(super) fn commit(
    image: &MetadataImage,
    request: &AssignReplicasToDirsRequestData,
) -> Vec<Record> {
    let changes = request
        .payload::<RemoteLogChanges>()
        .filter(|_| image.supports(Capability::TieredStorage))
        .unwrap_or_default();
    let (mut seen, mut has_claim) = (BTreeSet::new(), false);
    changes
        .iter()
        .map_while(|change| Some((change.leader_epoch, Record::decode(change.record).ok()?)))
        .filter(|(epoch, record)| match record {
            Record::RemoteLog(change) => {
                is_valid(image, (NodeId(request.broker_id), *epoch), change)
                    && seen.insert((change.topic_id, change.partition_id))
            }
            Record::StoreClaim(claim) => {
                image.supports(Capability::StoreClaims)
                    && (image.remote.claim().sequence + 1..=SEQUENCE_MAX).contains(&claim.sequence)
                    && !std::mem::replace(&mut has_claim, true)
            }
            _ => false,
        })
        .map(|(_, record)| record)
        .collect()
}

fn is_valid(image: &MetadataImage, leader: (NodeId, Epoch), change: &RemoteLogV1) -> bool {
    let topic = image.topic_by_id(change.topic_id);
    let Some(topic) = topic.filter(|it| {
        it.partition(change.partition_id)
            .is_some_and(|it| (it.leader, it.leader_epoch) == leader)
    }) else {
        return false;
    };
    let configs = image.topic_configs(topic.name().as_str());
    let known = image
        .remote
        .get(TopicIdPartition::new(change.topic_id, change.partition_id));
    let manifest = known.map_or(Manifest::EMPTY, |it| it);
    match (
        change.generation.checked_sub(manifest.generation()),
        &change.segment,
    ) {
        (Some(0), None) => known.is_none() || change.start > manifest.start(),
        (Some(0), Some(segment)) => {
            is_set(configs, ENABLE)
                && !is_set(configs, topic_keys::REMOTE_LOG_COPY_DISABLE.name())
                && manifest.accepts(segment)
                && u32::try_from(segment.bytes).is_ok()
        }
        (Some(1), None) => !is_set(configs, ENABLE),
        _ => false,
    }
}

/// Ends the remote logs without segments when new configs turn tiering off, so that their uncommitted uploads become garbage.
/// The others are ended by their leaders, which know the new log start.
pub(super) fn end_empty_logs(
    image: &MetadataImage,
    topic: &str,
    configs: &OverrideMap,
) -> Vec<Record> {
    let is_turned_off = is_set(image.topic_configs(topic), ENABLE) && !is_set(configs, ENABLE);
    let topic = image.topic(topic).filter(|_| is_turned_off);
    let keys = topic.iter().flat_map(|it| {
        (0..it.partition_count()).map(|index| TopicIdPartition::new(it.id(), index))
    });
    keys.filter_map(|key| {
        let mut header = image
            .remote
            .get(key)
            .filter(|it| it.len() == 0)?
            .header(key);
        header.generation += 1;
        Some(header.into())
    })
    .collect()
}

/// Checks a topic's new configs against its current ones.
pub(super) fn check_configs(
    image: &MetadataImage,
    topic: &str,
    configs: &OverrideMap,
) -> Result<(), ApiError> {
    match skips::parse(configs).as_deref() {
        None => Err(format!(
            "{SKIP} must be a list of PARTITION:FIRST-LAST, such as 0:100-199,2:50-59."
        )),
        Some([]) => Ok(()),
        Some(_) => image.require(Capability::SkippedOffsets),
    }
    .map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))?;
    match (is_set(image.topic_configs(topic), ENABLE), is_set(configs, ENABLE)) {
        (_, true) if is_internal_topic(topic) => Err("An internal topic cannot use tiered storage.".to_owned()),
        (_, true) => image.require(Capability::TieredStorage),
        (true, false) if !is_set(configs, topic_keys::REMOTE_LOG_DELETE_ON_DISABLE.name()) => Err(
            "It is invalid to disable remote storage without deleting remote data. Set remote.log.copy.disable=true to stop the \
             uploads, or remote.log.delete.on.disable=true to delete the remote records.".to_owned()),
        (_, false) => Ok(()),
    }.map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))
}
