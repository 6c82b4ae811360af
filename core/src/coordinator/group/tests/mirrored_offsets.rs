//! The offsets that a cluster link copies.

use super::{pending_offsets::txn_commit, *};
use crate::{
    controller::{
        features::SHARE_VERSION,
        records::{METADATA_VERSION_MAX, MirrorHoldV1, MirrorPartitionV1, MirrorTopicV1},
    },
    protocol::private::{
        Carrier,
        linking::{Cutover, GroupsOfLink, OffsetConflicts, Phase, Sighting, Sightings, SyncStamp},
    },
};

const LINK: Uuid = Uuid([8; 16]);

fn set_phase(world: &mut World, topic_id: Uuid, phase: Phase) {
    world.apply(&Record::MirrorTopic(MirrorTopicV1 {
        topic_id,
        link_id: LINK,
        source_id: Uuid([9; 16]),
        phase,
        first_epochs: vec![Epoch(0); 4],
        cutover_epochs: Vec::new(),
    }));
}

fn mirroring() -> World {
    let mut world = World::new(&[]);
    world.set_feature(METADATA_VERSION, METADATA_VERSION_MAX);
    set_phase(&mut world, T, Phase::Mirroring);
    world
}

fn unstamped(topic_id: Uuid, partition: i32, offset: i64) -> OffsetCommitRequestData {
    let mut request = commit("", -1, &[(partition, offset)]);
    (request.topics[0].name, request.topics[0].topic_id) = (text(""), topic_id.into());
    request
}

fn stamp(round: i64) -> SyncStamp {
    SyncStamp {
        generation: 1,
        round,
    }
}

/// Returns a link's commit for `t`.
fn copy(round: i64, partition: i32, offset: i64) -> OffsetCommitRequestData {
    unstamped(T, partition, offset).with_payload(&stamp(round))
}

/// Sends a commit with the interval that the link has seen, and returns the interval that is stored.
fn sighted(world: &mut World, request: OffsetCommitRequestData, interval_ms: u32) -> Option<u32> {
    let interval_ms = Some(interval_ms);
    let seen = (
        request.topics[0].topic_id.into(),
        Some(Sighting { interval_ms }),
    );
    let response = world.call(10, &request.with_payload(&Sightings(vec![seen])));
    assert_eq!(error(response.topics[0].partitions[0].error_code), E::None);
    response.payload::<Sightings>()?.0[0].1?.interval_ms
}

#[test]
fn only_a_later_reading_that_differs_replaces_a_copied_offset() {
    let mut world = mirroring();
    for (round, offset, stored, records) in [
        (2, 20, 20, 1),
        (1, 10, 20, 1),
        (2, 30, 20, 1),
        (3, 20, 20, 1),
        (4, 5, 5, 2),
    ] {
        assert_eq!(world.commit_all(10, &copy(round, 0, offset)), [E::None]);
        let expected = (vec![(0, stored)], records);
        assert_eq!(
            (world.offsets(), world.log.len()),
            expected,
            "round {round}"
        );
    }
}

#[test]
fn link_yields_to_a_group_that_is_in_use_here_and_reports_differences() {
    let conflicts_after = |use_group: fn(&mut World)| {
        let mut world = mirroring();
        use_group(&mut world);
        let records = world.log.len();
        let response = world.call(10, &copy(1, 0, 7));
        let code = response.topics[0].partitions[0].error_code;
        assert_eq!((error(code), world.log.len()), (E::NonEmptyGroup, records));
        let OffsetConflicts(conflicts) = response.payload().unwrap();
        Vec::from_iter(conflicts.iter().map(|it| (it.here, it.source)))
    };
    let empty_share_group = |world: &mut World| {
        world.set_feature(SHARE_VERSION, 1);
        for member_epoch in [0, -1] {
            let request = ShareGroupHeartbeatRequestData {
                group_id: text("g"),
                member_id: text("a"),
                member_epoch,
                subscribed_topic_names: Some(vec![text("t")]),
                ..Default::default()
            };
            assert_eq!(world.call(1, &request).error_code, 0);
        }
    };
    assert_eq!(
        conflicts_after(|it| _ = it.commit("", -1, 0, 5)),
        [(Some(5), 7)]
    );
    assert_eq!(conflicts_after(|it| _ = it.commit("", -1, 0, 7)), []);
    assert_eq!(
        conflicts_after(|it| _ = it.first_member(&join(""))),
        [(None, 7)]
    );
    assert_eq!(
        conflicts_after(|it| _ = it.call(5, &txn_commit(1, ("t", 0), 5))),
        [(None, 7)]
    );
    assert_eq!(conflicts_after(empty_share_group), [(None, 7)]);
}

#[test]
fn link_commits_only_with_a_stamp_to_partitions_that_follow_it() {
    let mut world = mirroring();
    let sightings = unstamped(T, 0, 7).with_payload(&Sightings::default());
    assert_eq!(world.commit_all(10, &sightings), [E::InvalidRequest]);
    assert_eq!(world.commit_all(10, &copy(1, 9, 7)), [E::UnknownTopicId]);
    set_phase(&mut world, T, Phase::Promoted);
    assert_eq!(world.commit_all(10, &copy(1, 0, 7)), [E::UnknownTopicId]);
    world.assert_drained();
}

#[test]
fn sighting_changes_only_when_a_new_reading_moves_an_offset() {
    let mut world = mirroring();
    let mut annotated = copy(2, 0, 10);
    annotated.topics[0].partitions[0].committed_metadata = Some(text("note"));
    for (request, seen_ms, stored_ms) in [
        (copy(1, 0, 10), 100, 100),
        (copy(1, 1, 10), 200, 100),
        (annotated, 300, 100),
        (copy(3, 0, 11), 400, 400),
    ] {
        assert_eq!(sighted(&mut world, request, seen_ms), Some(stored_ms));
    }
}

#[test]
fn offsets_of_a_replaced_topic_do_not_hold_its_mirror_back() {
    let (mut world, topic_id) = (mirroring(), Uuid([1; 16]));
    world.commit("", -1, 0, 5);
    sighted(&mut world, copy(9, 1, 6), 100);
    // The coordinator has yet to remove the offsets.
    world.apply(&Record::RemoveTopic(RemoveTopicV1 { topic_id: T }));
    world.create_topic("t", topic_id, 4);
    set_phase(&mut world, topic_id, Phase::Mirroring);
    let request = unstamped(topic_id, 0, 7).with_payload(&stamp(1));
    assert_eq!(sighted(&mut world, request, 200), Some(200));
    world.advance(0);
    assert_eq!(world.offsets(), [(0, 7)]);
}

#[test]
fn link_lists_only_groups_with_its_offsets_in_a_following_partition() {
    let listed = |world: &mut World, link| {
        let request = ListGroupsRequestData::default().with_payload(&GroupsOfLink(link));
        world.call(5, &request).groups.len()
    };
    let mut world = mirroring();
    world.commit("", -1, 0, 5);
    assert_eq!(listed(&mut world, LINK), 0);
    world.commit_all(10, &copy(1, 1, 7));
    assert_eq!(listed(&mut world, LINK), 1);
    assert_eq!(listed(&mut world, Uuid([1; 16])), 0);
    world.apply(&Record::MirrorHold(MirrorHoldV1 {
        topic_id: T,
        is_held: true,
    }));
    assert_eq!(listed(&mut world, LINK), 0);
}

#[test]
fn retention_of_a_copied_offset_starts_at_the_cutover() {
    let mut world = mirroring();
    world.commit_all(10, &copy(1, 0, 7));
    world.advance(20 * MINUTE);
    let cutover = Cutover {
        offset: 7,
        aborted: 0,
        source_end: None,
        time_ms: 1_800_000_000_000 + world.millis as i64,
    };
    world.apply(&Record::MirrorPartition(MirrorPartitionV1 {
        topic_id: T,
        cutover: Some(cutover),
        ..Default::default()
    }));
    world.advance(10 * MINUTE - 1);
    assert_eq!(world.offsets(), [(0, 7)]);
    world.advance(1);
    world.assert_drained();
}
