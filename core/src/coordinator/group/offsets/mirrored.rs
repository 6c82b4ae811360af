//! The offsets that a cluster link copies from its source. They yield to anything that the group does here.

use super::{
    CommittedOffset,
    commit::{Entry, commit_error, metadata, store},
};
use crate::{
    controller::image::MetadataImage,
    coordinator::group::{Group, Membership, Step},
    planted::Planted,
    protocol::{
        ErrorCode,
        linking::SyncStamp,
        messages::{OffsetCommitRequestData, OffsetCommitResponseData},
    },
};

/// Responds with NON_EMPTY_GROUP if an offset was left out because the group is in use here.
pub(super) fn commit(
    group: &mut Group,
    step: &mut Step<'_>,
    stamp: SyncStamp,
    request: &OffsetCommitRequestData,
) -> OffsetCommitResponseData {
    let (image, yields) = (
        step.image,
        !step.planted.has(Planted::LINK_REWINDS_MOVED_GROUP),
    );
    if matches!(group.membership, Membership::Share(_)) || !group.membership.is_empty() && yields {
        return commit_error(request, ErrorCode::NonEmptyGroup);
    }
    let (mut entries, mut code) = (Vec::<Entry<'_>>::new(), ErrorCode::None);
    for (id, row) in request
        .topics
        .iter()
        .flat_map(|it| it.partitions.iter().map(|row| (it.topic_id.into(), row)))
    {
        let index = row.partition_index;
        let Some(topic) = image
            .topic_by_id(id)
            .filter(|it| it.partition(index).is_some() && image.links.is_following((id, index)))
        else {
            return commit_error(request, ErrorCode::UnknownTopicId);
        };
        let name = topic.name().as_str();
        let old = group
            .offsets
            .get(name, index)
            .filter(|it| !it.is_orphaned(image, name));
        if (old.is_some_and(|it| it.mirrored.is_none()) || group.offsets.is_pending(name, index))
            && yields
        {
            code = ErrorCode::NonEmptyGroup;
        } else if old.is_none_or(|it| {
            it.mirrored.as_deref() < Some(&stamp)
                && (it.offset, &*it.metadata) != (row.committed_offset, metadata(row))
        }) {
            entries.push((topic, row));
        }
    }
    commit_error(
        request,
        store(group, step, (-1, Some(stamp)), &entries)
            .err()
            .unwrap_or(code),
    )
}

/// Returns the time from which an offset's retention counts. For a mirrored one, that is the cutover.
pub(super) fn retained_since(image: &MetadataImage, offset: &CommittedOffset) -> i64 {
    if offset.mirrored.is_none() {
        return offset.commit_timestamp;
    }
    image
        .links
        .partition((offset.topic_id, 0))
        .cutover
        .map_or(i64::MAX, |it| it.time_ms.max(offset.commit_timestamp))
}
