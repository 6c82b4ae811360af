//! The classic protocol.

use super::*;

#[test]
fn rebalance_holds_requests_until_all_members_and_the_assignment_arrive() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    let b = world.member_id();
    let held = world.send(9, &join(&b));
    assert_eq!(world.take::<Join>(held), None);
    assert_eq!(world.heartbeat(&a, 1), E::RebalanceInProgress);
    assert_eq!(world.commit(&a, 1, 0, 5), E::None);
    let leader = world.call(9, &join(&a));
    assert_eq!((leader.generation_id, leader.members.len()), (2, 2));
    let follower = world.take::<Join>(held).unwrap();
    assert_eq!((follower.leader.as_str(), follower.members.len()), (&*a, 0));
    let held = world.send(5, &sync(&b, 2, &[]));
    assert_eq!(world.commit(&a, 2, 0, 6), E::RebalanceInProgress);
    assert_eq!(
        world.sync(&sync(&a, 2, &[(&a, vec![0, 1]), (&b, vec![2, 3])])),
        Ok(vec![0, 1])
    );
    assert_eq!(synced(&world.take::<Sync>(held).unwrap()), Ok(vec![2, 3]));
    assert!(world.events.ends_with(&[
        Event::GroupRebalanceStarted {
            group: "g".into(),
            epoch: 2,
            reason: "member joined",
            member: Some(b.clone()),
            client: None,
        },
        Event::GroupAssigned {
            group: "g".into(),
            epoch: 2,
            members: 2,
            assignor: "range".into()
        },
    ]));

    world.fail_over();
    assert_eq!(world.join(&join(&b)), Ok(2));
    assert_eq!(world.sync(&sync(&b, 2, &[])), Ok(vec![2, 3]));
    // A cooperative follower starts the second round by changing its owned partitions.
    world.send(9, &join_with(&b, &["range"], &[2]));
    assert_eq!(world.state(), "classic PreparingRebalance");
    let member = world.describe(6).members.remove(0);
    assert!(member.member_metadata.is_empty() && !member.member_assignment.is_empty());
}

#[test]
fn stale_generations_and_unknown_members_change_nothing() {
    let mut world = World::new(&[]);
    assert_eq!(world.join(&join("x")), Err(E::UnknownMemberId));
    assert_eq!(world.heartbeat("x", 1), E::UnknownMemberId);
    assert_eq!(
        world.join(&Join {
            group_id: text(""),
            ..join("")
        }),
        Err(E::InvalidGroupId)
    );
    assert_eq!(
        world.join(&Join {
            session_timeout_ms: 5_999,
            ..join("")
        }),
        Err(E::InvalidSessionTimeout)
    );
    world.assert_drained();
    let a = world.first_member(&join(""));
    let log = world.log.clone();
    for (member, generation, expected) in [
        (&*a, 0, E::IllegalGeneration),
        (&a, 2, E::IllegalGeneration),
        ("x", 1, E::UnknownMemberId),
    ] {
        assert_eq!(world.heartbeat(member, generation), expected);
        assert_eq!(world.sync(&sync(member, generation, &[])), Err(expected));
        assert_eq!(world.commit(member, generation, 0, 9), expected);
    }
    for protocol_name in [None, Some(text("sticky"))] {
        assert_eq!(
            world.sync(&Sync {
                protocol_name,
                ..sync(&a, 1, &[])
            }),
            Err(E::InconsistentGroupProtocol)
        );
    }
    assert_eq!(world.leave("x"), E::UnknownMemberId);
    assert_eq!(world.state(), "classic Stable");
    assert_eq!(world.log, log);
}

#[test]
fn initial_delay_is_extended_while_members_arrive() {
    let mut world = World::new(&[("group.initial.rebalance.delay.ms", "3000")]);
    let first = world.send(3, &join(""));
    world.advance(2_000);
    world.send(3, &join(""));
    world.advance(3_999);
    assert_eq!(world.take::<Join>(first), None);
    world.advance(1);
    assert_eq!(world.take::<Join>(first).unwrap().members.len(), 2);
}

#[test]
fn group_empties_when_its_last_member_expires_beside_an_unused_member_id() {
    let mut world = World::new(&[]);
    world.first_member(&join(""));
    world.advance(SESSION - 1);
    let unused = world.member_id();
    world.advance(1);
    assert_eq!(world.state(), "classic Empty");
    assert_eq!(world.call(3, &join("")).generation_id, 3);
    world.advance(SESSION);
    assert_eq!(world.join(&join(&unused)), Err(E::UnknownMemberId));
}

#[test]
fn join_phase_completes_when_the_missing_member_leaves_or_its_id_expires() {
    for pending in [false, true] {
        let mut world = World::new(&[]);
        let a = world.first_member(&join(""));
        let held = world.send(3, &join(""));
        if pending {
            world.member_id();
        }
        assert_eq!(world.leave(&a), E::None);
        if pending {
            assert_eq!(world.take::<Join>(held), None);
            world.advance(SESSION);
        }
        assert_eq!(world.take::<Join>(held).unwrap().members.len(), 1);
    }
}

#[test]
fn heartbeats_do_not_extend_a_phase() {
    for syncing in [false, true] {
        let mut world = World::new(&[]);
        let a = world.first_member(&join(""));
        let b = world.member_id();
        world.send(9, &join(&b));
        let generation = if syncing {
            world.join(&join(&a)).unwrap()
        } else {
            1
        };
        world.send(5, &sync(&b, 2, &[]));
        for _ in 0..6 {
            assert_ne!(world.heartbeat(&a, generation), E::UnknownMemberId);
            world.advance(REBALANCE / 6);
        }
        assert_eq!(world.heartbeat(&a, generation), E::UnknownMemberId);
        assert!(world.held.is_empty());
        assert_eq!(world.join(&join(&b)), Ok(generation + 1));
    }
}

#[test]
fn member_without_a_common_protocol_does_not_disturb_the_group() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join_with("", &["range", "sticky"], &[]));
    for request in [
        join_with("", &["Other"], &[]),
        join_with("", &[], &[]),
        Join {
            protocol_type: text("connect"),
            ..join("")
        },
    ] {
        assert_eq!(world.join(&request), Err(E::InconsistentGroupProtocol));
    }
    assert!(
        world
            .warned(r#"["Other"], but the members share "consumer" protocols ["range", "sticky"]"#)
    );
    assert_eq!(world.heartbeat(&a, 1), E::None);
    for _ in 0..2 {
        world.send(
            3,
            &join_with("", &["Other", "sticky", "sticky", "range"], &[]),
        );
    }
    let response = world.call(9, &join_with(&a, &["range", "sticky"], &[]));
    assert_eq!(response.protocol_name, Some(text("sticky")));
}

#[test]
fn restarted_static_member_keeps_its_assignment_and_fences_its_predecessor() {
    for version in [5, 9] {
        let mut world = World::new(&[("group.max.size", "1")]);
        let old = world.first_member(&static_join(""));
        let response = world.call(version, &static_join(""));
        assert_eq!(
            (response.generation_id, response.skip_assignment),
            (1, version == 9)
        );
        assert_eq!(response.leader == response.member_id, version == 9);
        assert_eq!(world.join(&join("")), Err(E::GroupMaxSizeReached));
        world.fail_over();
        assert_eq!(
            world.sync(&sync(response.member_id.as_str(), 1, &[])),
            Ok(vec![0, 1, 2, 3])
        );
        let zombie = Sync {
            group_instance_id: Some(text("i")),
            ..sync(&old, 1, &[])
        };
        assert_eq!(world.sync(&zombie), Err(E::FencedInstanceId));
        let instance = leave_group_request::MemberIdentity {
            group_instance_id: Some(text("i")),
            ..Default::default()
        };
        world.call(
            5,
            &LeaveGroupRequestData {
                group_id: text("g"),
                members: vec![instance],
                ..Default::default()
            },
        );
        assert_eq!(world.state(), "classic Empty");
    }
}

#[test]
fn any_protocol_type_is_described_and_listed_in_every_version() {
    let mut world = World::new(&[]);
    assert_eq!(
        (world.describe(5).error_code, world.describe(5).group_state),
        (0, text("Dead"))
    );
    assert_eq!(error(world.describe(6).error_code), E::GroupIdNotFound);
    let mut request = Join {
        protocol_type: text("connect"),
        ..static_join("")
    };
    request.protocols[0].metadata = Bytes::from_static(b"opaque");
    world.first_member(&request);
    for version in 0..=6 {
        assert_eq!(world.describe(version).members[0].member_metadata, "opaque");
    }
    for version in 0..=5 {
        assert_eq!(
            world
                .call(version, &ListGroupsRequestData::default())
                .groups[0]
                .protocol_type,
            text("connect")
        );
    }
    for (state, kind, count) in [
        (" STABLE", "Classic", 1),
        ("Empty", "classic", 0),
        ("Stable", "consumer", 0),
    ] {
        let request = ListGroupsRequestData {
            states_filter: vec![text(state)],
            types_filter: vec![text(kind)],
            ..Default::default()
        };
        assert_eq!(world.call(5, &request).groups.len(), count);
    }
}
