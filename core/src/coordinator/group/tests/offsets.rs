//! Committed offsets.

use super::*;

#[test]
fn commit_without_membership_needs_an_empty_group() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.commit_all(8, &commit("a", 1, &[(0, 1)])),
        [E::IllegalGeneration]
    );
    assert_eq!(world.commit("a", 1, 0, 1), E::GroupIdNotFound);
    assert_eq!(world.commit("", -1, 0, 2), E::None);
    world.fail_over();
    assert_eq!(world.state(), "classic Empty");
    let a = world.first_member(&join(""));
    assert_eq!(world.commit("", -1, 0, 3), E::UnknownMemberId);
    world.leave(&a);
    assert_eq!(world.commit("", -1, 1, 4), E::None);
    assert_eq!(world.offsets(), [(0, 2), (1, 4)]);
}

#[test]
fn every_version_reports_each_requested_partition() {
    for version in 1..=10 {
        let mut world = World::new(&[("offset.metadata.max.bytes", "2")]);
        let mut request = commit("", -1, &[(0, 5), (1, 6), (9, 7)]);
        let topic = &mut request.topics[0];
        topic.partitions[0].committed_metadata = Some(text("éé"));
        topic.partitions[1].committed_metadata = Some(text("abc"));
        if version == 10 {
            (topic.name, topic.topic_id) = (text(""), T.into());
        }
        assert_eq!(
            world.commit_all(version.max(2), &request),
            [
                E::None,
                E::OffsetMetadataTooLarge,
                E::UnknownTopicOrPartition
            ]
        );
        let response = world.call(version, &fetch(version, &[0, 1, 9]));
        let rows: Vec<_> = if version < 8 {
            response.topics[0]
                .partitions
                .iter()
                .map(|row| (row.committed_offset, row.metadata.clone(), row.error_code))
                .collect()
        } else {
            response.groups[0].topics[0]
                .partitions
                .iter()
                .map(|row| (row.committed_offset, row.metadata.clone(), row.error_code))
                .collect()
        };
        assert_eq!(
            rows,
            [
                (5, Some(text("éé")), 0),
                (-1, Some(text("")), 0),
                (-1, Some(text("")), 0)
            ]
        );
    }
}

#[test]
fn coordinator_error_never_looks_like_a_missing_offset() {
    for version in 1..=10 {
        let body = GroupShard::error_response(
            &decoded(version, &fetch(version, &[0, 1])),
            version,
            E::NotCoordinator,
        );
        let (_, response) =
            decode_response::<OffsetFetchRequestData>(version, &encoded(version, body)).unwrap();
        let code = match version {
            1 => response.topics[0].partitions[1].error_code,
            2..8 => response.error_code,
            _ => response.groups[0].error_code,
        };
        assert_eq!(error(code), E::NotCoordinator);
    }
}

#[test]
fn retention_starts_when_the_group_becomes_empty() {
    for classic in [true, false] {
        let mut world = World::new(&[]);
        world.create_topic("unsubscribed", Uuid([1; 16]), 2);
        let mut request = commit("", -1, &[(1, 9)]);
        request.topics[0].name = text("unsubscribed");
        world.commit_all(9, &request);
        world.commit("", -1, 0, 5);
        assert_eq!(world.offsets(), [(0, 5), (1, 9)]);
        let member = if classic {
            world.first_member(&join(""))
        } else {
            "a".into()
        };
        for _ in 0..30 * 12 {
            if classic {
                assert_eq!(world.heartbeat(&member, 1), E::None);
            } else {
                world.beat(&beat(&member, 0, &[])).unwrap();
            }
            world.advance(MINUTE / 12);
        }
        assert_eq!(world.leave(&member), E::None);
        world.advance(5 * MINUTE);
        world.fail_over();
        world.advance(5 * MINUTE - 1);
        assert_eq!(world.offsets(), [(0, 5)]);
        world.advance(1);
        world.assert_drained();
    }
}

#[test]
fn commit_to_an_empty_group_gets_its_own_retention() {
    let mut world = World::new(&[]);
    world.first_member(&join(""));
    world.advance(SESSION);
    world.commit("", -1, 0, 5);
    let retention_time_ms = 30 * MINUTE as i64;
    world.commit_all(
        4,
        &OffsetCommitRequestData {
            retention_time_ms,
            ..commit("", -1, &[(2, 7)])
        },
    );
    world.advance(9 * MINUTE);
    world.commit("", -1, 1, 6);
    world.fail_over();
    for expected in [&[(1, 6), (2, 7)][..], &[(2, 7)], &[]] {
        world.advance(9 * MINUTE);
        assert_eq!(world.offsets(), expected);
    }
}

#[test]
fn recreated_topic_does_not_inherit_offsets() {
    let mut world = World::new(&[]);
    world.commit("", -1, 0, 5);
    let before_deletion = world.log.clone();
    world.delete_topic(T);
    assert_eq!(world.compacted(world.log.len()), []);
    world.create_topic("t", Uuid([1; 16]), 1);
    let mut missed = world.load(&before_deletion);
    assert_eq!(missed.offsets(), []);
    assert_eq!(
        missed.call(7, &fetch(7, &[0])).topics[0].partitions[0].committed_offset,
        -1
    );
    missed.advance(MINUTE);
    missed.assert_drained();
    let is_expiry = |it: &Event| matches!(it, Event::GroupOffsetsExpired { .. });
    assert!(!missed.events.iter().any(is_expiry));
}

#[test]
fn offsets_and_groups_in_use_cannot_be_deleted() {
    let topic = offset_delete_request::OffsetDeleteRequestTopic {
        name: text("t"),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let request = OffsetDeleteRequestData {
        group_id: text("g"),
        topics: vec![topic],
        ..Default::default()
    };
    let mut world = World::new(&[]);
    assert_eq!(
        error(world.call(0, &request).error_code),
        E::GroupIdNotFound
    );
    assert_eq!(world.delete_group(), E::GroupIdNotFound);
    let a = world.first_member(&join(""));
    world.commit_all(9, &commit(&a, 1, &[(0, 5), (1, 6)]));
    assert_eq!(
        error(world.call(0, &request).topics[0].partitions[0].error_code),
        E::GroupSubscribedToTopic
    );
    assert_eq!(world.delete_group(), E::NonEmptyGroup);
    world.leave(&a);
    world.call(0, &request);
    world.fail_over();
    assert_eq!(world.offsets(), [(1, 6)]);
    world.member_id();
    assert_eq!(world.delete_group(), E::None);
    world.assert_drained();
}
