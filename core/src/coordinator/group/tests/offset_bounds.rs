//! What limits the offsets of a group: validation, memory, deletion, expiry and the range of a restored log.

use super::*;
use crate::{
    controller::records::RemoteLogV1,
    coordinator::group::offsets::backup::{RestoredOffset, export},
    remote::tests::index,
};

pub(super) fn commit_to(topic: &str, partition: i32, offset: i64) -> OffsetCommitRequestData {
    let mut request = commit("", -1, &[(partition, offset)]);
    request.topics[0].name = text(topic);
    request
}

pub(super) fn delete_offset(topic: &str, partition: i32) -> OffsetDeleteRequestData {
    let partition = offset_delete_request::OffsetDeleteRequestPartition::default()
        .with_partition_index(partition);
    let topic = offset_delete_request::OffsetDeleteRequestTopic::default()
        .with_name(text(topic))
        .with_partitions(vec![partition]);
    OffsetDeleteRequestData::default()
        .with_group_id(text("g"))
        .with_topics(vec![topic])
}

#[test]
fn commit_that_stores_nothing_creates_no_group() {
    let mut world = World::new(&[("offset.metadata.max.bytes", "2")]);
    let (mut by_id, mut too_large) = (commit_to("", 0, 5), commit_to("t", 0, 5));
    by_id.topics[0].topic_id = Uuid([1; 16]).into();
    too_large.topics[0].partitions[0].committed_metadata = Some(text("abc"));
    for (version, request, expected) in [
        (9, commit_to("unknown", 0, 5), E::UnknownTopicOrPartition),
        (10, by_id, E::UnknownTopicId),
        (9, too_large, E::OffsetMetadataTooLarge),
    ] {
        assert_eq!(world.commit_all(version, &request), [expected]);
        world.assert_drained();
    }
}

#[test]
fn new_offset_is_stored_only_if_it_fits_the_limit() {
    let mut world = World::new(&[]);
    let [one, two] = [0, 1].map(|partition| {
        world.commit("", -1, partition, 5);
        world.shard.bytes
    });
    let three = two + (two - one);
    for (limit, expected) in [(three - 1, E::InvalidCommitOffsetSize), (three, E::None)] {
        world.shard.settings.max_state_bytes = limit;
        assert_eq!(world.commit("", -1, 2, 5), expected);
    }
}

#[test]
fn repeated_group_cannot_multiply_a_fetch_of_all_offsets() {
    let mut world = World::new(&[]);
    let mut request = commit_to("t", 0, 5);
    request.topics[0].partitions[0].committed_metadata = Some(text(&"x".repeat(4_096)));
    world.commit_all(9, &request);
    let mut request = fetch(8, &[]);
    request.groups = vec![request.groups[0].clone().with_topics(None); 300];
    let groups = world.call(8, &request).groups;
    let errors = [1, 299].map(|at| error(groups[at].error_code));
    assert_eq!(errors, [E::None, E::InvalidRequest]);
}

#[test]
fn deletion_that_finds_no_offset_writes_no_tombstone() {
    let mut world = World::new(&[]);
    world.commit("", -1, 0, 5);
    let records = world.log.len();
    for (partition, expected) in [(1, E::None), (9, E::UnknownTopicOrPartition)] {
        let response = world.call(0, &delete_offset("t", partition));
        assert_eq!(error(response.topics[0].partitions[0].error_code), expected);
    }
    let unnamed = delete_offset("t", 0).with_group_id(text(""));
    assert_eq!(error(world.call(0, &unnamed).error_code), E::InvalidGroupId);
    assert_eq!((world.log.len(), world.offsets()), (records, vec![(0, 5)]));
}

#[test]
fn offsets_of_a_running_group_of_another_protocol_cannot_be_deleted() {
    let mut world = World::new(&[]);
    world.first_member(&join("").with_protocol_type(text("connect")));
    let response = world.call(0, &delete_offset("t", 0));
    assert_eq!(error(response.error_code), E::NonEmptyGroup);
}

#[test]
fn unsubscribed_offset_expires_on_time_unless_a_member_is_joining() {
    let expired_after = |join_group: fn(&mut World)| {
        let mut world = World::new(&[]);
        world.create_topic("u", Uuid([1; 16]), 2);
        world.commit("", -1, 0, 5);
        world.commit_all(9, &commit_to("u", 1, 6));
        world.advance(10 * MINUTE - 1_000);
        join_group(&mut world);
        world.advance(1_000);
        let expired = world.events.iter().find_map(|event| match event {
            Event::GroupOffsetsExpired { offsets, .. } => Some(*offsets),
            _ => None,
        });
        (expired, world.offsets())
    };
    let (kept, expired) = ((None, vec![(0, 5), (1, 6)]), (Some(1), vec![(0, 5)]));
    assert_eq!(expired_after(|it| _ = it.member_id()), kept);
    assert_eq!(expired_after(|it| _ = it.call(3, &join(""))), kept);
    assert_eq!(expired_after(|it| _ = it.first_member(&join(""))), expired);
    assert_eq!(expired_after(|it| _ = it.beat(&beat("a", 0, &[]))), expired);
}

#[test]
fn group_with_members_outlives_a_sweep_without_any_offset() {
    let mut world = World::new(&[("offsets.retention.check.interval.ms", "1000")]);
    let a = world.first_member(&join(""));
    world.advance(1_000);
    assert_eq!(world.heartbeat(&a, 1), E::None);
}

/// Exports four offsets, and restores them where `t` has the offsets 10 to 20. Returns them, and which were clamped.
fn restored(topic_id: Uuid, partitions: i32) -> (Vec<(i32, i64)>, Vec<bool>) {
    let mut world = World::new(&[]);
    world.commit_all(9, &commit("", -1, &[(0, -1), (1, 0), (2, 15), (3, 99)]));
    let fields = export(&world.shard);
    world.set_feature(METADATA_VERSION, 5);
    world.delete_topic(T);
    world.create_topic("t", topic_id, partitions);
    for partition_id in 0..partitions {
        world.apply(&Record::RemoteLog(RemoteLogV1 {
            topic_id,
            partition_id,
            start: 10,
            ..index(10..20, 1, 1).record()
        }));
    }
    let pairs = fields.as_chunks::<2>().0.iter();
    let offsets = pairs.filter_map(|pair| RestoredOffset::new(pair, &world.image, 0));
    let (log, clamped): (Vec<_>, _) = offsets
        .map(|it| {
            let (key, value) = (it.key, Some(it.value));
            (ShardRecord { key, value }, it.is_clamped)
        })
        .unzip();
    (world.load(&log).offsets(), clamped)
}

#[test]
fn restored_offsets_are_clamped_to_the_restored_log() {
    let offsets = vec![(0, -1), (1, 10), (2, 15), (3, 20)];
    assert_eq!(restored(T, 4), (offsets, vec![false, true, false, true]));
}

#[test]
fn offsets_of_partitions_that_are_not_restored_are_left_out() {
    assert_eq!(restored(T, 1), (vec![(0, -1)], vec![false]));
    assert_eq!(restored(Uuid([1; 16]), 4), (vec![], vec![]));
}
