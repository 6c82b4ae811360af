//! The topics that the metadata backup lacks.

use super::{PerformAll, RecoverError, replay, store::perform_many};
use crate::{
    config::{tiering::is_set, topic_keys},
    controller::{
        image::{MetadataImage, ResourceKind},
        records::{ConfigV1, PartitionV1, Record, RemoveTopicV1},
    },
    ids::Uuid,
    remote::{StoreOp, keys::Keys},
};

pub(super) const ENABLE: &str = topic_keys::REMOTE_STORAGE_ENABLE.name();

/// Adds what the backup of a manifest knows beyond the image. Returns the name of a topic that was not tiered in it.
pub(super) fn add(
    image: &mut MetadataImage,
    records: &[Record],
) -> Result<Option<String>, RecoverError> {
    let mut added = None;
    for record in records {
        match record {
            Record::FeatureLevel(it) if image.feature_level(&it.name) < it.level => {
                replay(image, record)?
            }
            Record::ClusterId(_) if image.cluster_id().is_none() => replay(image, record)?,
            Record::Topic(topic) => {
                if image.topic_by_id(topic.topic_id).is_none() {
                    if let Some(topic_id) = image.topic(&topic.name).map(|it| it.id()) {
                        replay(image, &RemoveTopicV1 { topic_id }.into())?;
                    }
                    replay(image, record)?;
                }
                added =
                    Some(topic.name.clone()).filter(|it| !is_set(image.topic_configs(it), ENABLE));
            }
            Record::Partition(last) => {
                for partition_id in image
                    .topic_by_id(last.topic_id)
                    .map_or(0, |it| it.partition_count())
                    ..=last.partition_id
                {
                    replay(
                        image,
                        &PartitionV1 {
                            partition_id,
                            ..last.clone()
                        }
                        .into(),
                    )?;
                }
            }
            _ => {}
        }
    }
    // Its retention is unknown, and the default could delete it.
    let configs = [
        (ENABLE, "true"),
        (topic_keys::CLEANUP_POLICY.name(), "delete"),
        (topic_keys::RETENTION_MS.name(), "-1"),
        (topic_keys::RETENTION_BYTES.name(), "-1"),
    ];
    for (topic, (name, value)) in added.iter().cycle().zip(configs) {
        let (resource_type, resource_name) = (ResourceKind::Topic.code(), topic.clone());
        replay(
            image,
            &ConfigV1 {
                resource_type,
                resource_name,
                name: name.to_owned(),
                value: Some(value.to_owned()),
            }
            .into(),
        )?;
    }
    Ok(added)
}

/// Returns the ids of the unknown topics that have objects, with one request per topic.
pub(super) fn unknown(
    keys: &Keys,
    image: &MetadataImage,
    perform: PerformAll<'_>,
) -> Result<Vec<Uuid>, RecoverError> {
    let (mut ids, mut after) = (Vec::new(), String::new());
    loop {
        let op = StoreOp::List {
            prefix: keys.segments(),
            after: after.clone(),
        };
        let page = perform_many(perform, vec![op])?
            .remove(0)
            .unwrap_or_default();
        let mut is_last = true;
        for key in String::from_utf8_lossy(&page).lines() {
            if key > after.as_str() {
                let id = keys.parse(key).map(|it| it.partition.topic_id);
                ids.extend(id.filter(|it| image.topic_by_id(*it).is_none()));
                // It sorts after every partition's number.
                (after, is_last) = (
                    id.map_or_else(|| key.to_owned(), |it| keys.topic(it) + "z"),
                    false,
                );
            }
        }
        if is_last {
            return Ok(ids);
        }
    }
}
