//! The KIP-848 protocol.

use super::*;
use crate::controller::records::GroupConfigV1;

/// `a` is revoking partitions 2 and 3 in epoch 2, and `b` waits for them in epoch 3.
fn revoking() -> World {
    let mut world = World::new(&[]);
    assert_eq!(world.beat(&beat("a", 0, &[])), Ok((2, vec![0, 1, 2, 3])));
    assert_eq!(world.beat(&beat("b", 0, &[])), Ok((3, vec![])));
    assert_eq!(
        world.beat(&beat("a", 2, &[0, 1, 2, 3])),
        Ok((2, vec![0, 1]))
    );
    world
}

#[test]
fn partition_moves_only_after_its_owner_has_revoked_it() {
    let mut world = revoking();
    world.fail_over();
    world
        .beat(&Beat {
            topic_partitions: None,
            ..beat("a", 2, &[])
        })
        .unwrap();
    assert_eq!(world.beat(&beat("b", 3, &[])), Ok((3, vec![])));
    assert_eq!(world.state(), "consumer Reconciling");
    assert_eq!(world.commit("a", 2, 3, 7), E::None);
    assert_eq!(world.beat(&beat("a", 2, &[0, 1])), Ok((3, vec![0, 1])));
    assert_eq!(world.beat(&beat("b", 3, &[])), Ok((3, vec![2, 3])));
    assert_eq!(world.state(), "consumer Stable");
}

#[test]
fn old_epoch_is_accepted_only_for_partitions_that_the_member_kept() {
    let mut world = revoking();
    for _lost_response in 0..2 {
        assert_eq!(world.beat(&beat("a", 2, &[0, 1])), Ok((3, vec![0, 1])));
    }
    for (epoch, partition) in [(2, 2), (1, 0), (4, 0)] {
        assert_eq!(
            world.beat(&beat("a", epoch, &[partition])),
            Err(E::FencedMemberEpoch)
        );
        assert_eq!(world.commit("a", epoch, partition, 9), E::StaleMemberEpoch);
    }
    assert_eq!(world.beat(&beat("x", 3, &[])), Err(E::UnknownMemberId));
    assert_eq!(world.commit("x", 3, 0, 9), E::UnknownMemberId);
    assert_eq!(
        world.commit_all(8, &commit("a", 3, &[(0, 9)])),
        [E::UnsupportedVersion]
    );
    assert_eq!(world.commit("a", 2, 1, 5), E::None);
    assert_eq!(world.offsets(), [(1, 5)]);
    let mut request = fetch(9, &[1]);
    (request.groups[0].member_id, request.groups[0].member_epoch) = (Some(text("a")), 2);
    assert_eq!(
        error(world.call(9, &request).groups[0].error_code),
        E::StaleMemberEpoch
    );
}

/// Found by seed 0xc101c05 of the single-broker swarm.
#[test]
fn revoked_partition_moves_only_with_an_epoch_that_fences_its_late_commit() {
    let mut world = revoking();
    for member in ["c", "d"] {
        assert!(world.beat(&beat(member, 0, &[])).unwrap().1.is_empty());
    }
    // The new target takes a further partition from `a`, which therefore stays in its epoch.
    let (epoch, kept) = world.beat(&beat("a", 2, &[0, 1])).unwrap();
    assert_eq!((epoch, kept.len()), (2, 1));
    assert_eq!(world.beat(&beat("b", 3, &[])), Ok((5, vec![])));
    assert_eq!(world.beat(&beat("c", 4, &[])), Ok((5, vec![])));
    assert_eq!(world.beat(&beat("d", 5, &[])), Ok((5, vec![])));
    assert_eq!(world.beat(&beat("a", 2, &kept)), Ok((5, kept)));
    assert_eq!(world.beat(&beat("b", 5, &[])).unwrap().1.len(), 1);
    assert_eq!(world.commit("a", 2, 3, 9), E::StaleMemberEpoch);
}

#[test]
fn late_join_that_releases_partitions_fences_earlier_epochs() {
    let mut world = revoking();
    assert_eq!(world.beat(&beat("a", 0, &[])), Ok((3, vec![0, 1])));
    world.fail_over();
    assert_eq!(
        world.beat(&beat("a", 2, &[0, 1])),
        Err(E::FencedMemberEpoch)
    );
    assert_eq!(world.commit("a", 2, 0, 9), E::StaleMemberEpoch);
    assert_eq!(world.commit("a", 3, 0, 9), E::None);
}

/// Found by seed 0x95 of the single-broker swarm.
#[test]
fn assignment_that_answered_a_late_request_is_sent_again() {
    let minimal = Beat {
        rebalance_timeout_ms: -1,
        subscribed_topic_names: None,
        topic_partitions: None,
        ..beat("b", 3, &[])
    };
    for late in [beat("b", 0, &[]), minimal.clone()] {
        let mut world = revoking();
        assert_eq!(world.beat(&beat("a", 2, &[0, 1])), Ok((3, vec![0, 1])));
        world.connection = ConnectionId(1);
        assert_eq!(world.beat(&late), Ok((3, vec![2, 3])));
        world.connection = ConnectionId(0);
        assert_eq!(world.beat(&minimal), Ok((3, vec![2, 3])));
        assert!(world.call(1, &minimal).assignment.is_none());
        world.fail_over();
        assert_eq!(world.beat(&minimal), Ok((3, vec![2, 3])));
    }
}

#[test]
fn member_that_heartbeats_but_never_revokes_is_removed() {
    let mut world = revoking();
    world.advance(REBALANCE - 1);
    assert!(world.beat(&beat("a", 2, &[0, 1, 2, 3])).is_ok());
    world.advance(1);
    assert_eq!(world.beat(&beat("b", 3, &[])), Ok((4, vec![0, 1, 2, 3])));
}

#[test]
fn static_member_takes_over_only_after_its_predecessor_has_left() {
    let mut world = World::new(&[("group.consumer.max.size", "1")]);
    for _lost_response in 0..2 {
        assert_eq!(world.beat(&static_beat("a", 0)), Ok((2, vec![0, 1, 2, 3])));
    }
    assert_eq!(
        world.beat(&static_beat("b", 0)),
        Err(E::UnreleasedInstanceId)
    );
    assert_eq!(world.beat(&static_beat("a", -2)), Ok((-2, vec![])));
    world.fail_over();
    assert_eq!(world.beat(&beat("c", 0, &[])), Err(E::GroupMaxSizeReached));
    assert_eq!(world.beat(&static_beat("b", 0)), Ok((2, vec![0, 1, 2, 3])));
    assert_eq!(world.beat(&static_beat("a", 2)), Err(E::FencedInstanceId));
}

#[test]
fn assignment_follows_topics_that_appear_grow_and_disappear() {
    let mut world = World::new(&[]);
    let heartbeat = |epoch| regex_beat("a", epoch, "log-.*");
    assert_eq!(world.beat(&heartbeat(0)), Ok((2, vec![])));
    world.create_topic("log-1", Uuid([1; 16]), 1);
    assert_eq!(world.beat(&heartbeat(2)), Ok((3, vec![0])));
    world.create_topic("backlog-1", Uuid([2; 16]), 1);
    world.fail_over();
    assert_eq!(world.beat(&heartbeat(3)), Ok((3, vec![0])));
    world.add_partition(Uuid([1; 16]));
    world.fail_over();
    assert_eq!(world.beat(&heartbeat(3)), Ok((4, vec![0, 1])));
    world.delete_topic(Uuid([1; 16]));
    assert_eq!(world.beat(&heartbeat(4)), Ok((5, vec![])));
}

#[test]
fn regex_has_re2_syntax_and_must_match_the_whole_name() {
    let names: Vec<_> = (0..500)
        .map(|n| format!("team-{n}.orders.created"))
        .collect();
    let patterns: Vec<_> = (0..50).map(|n| format!(r"(^.*\.orders-{n}.*)")).collect();
    for (regex, matches) in [
        ("eu", false),
        (r"[a-z\x{4e00}-\x{9fff}]+\056[\w-]+[+--]1", true),
        (&patterns.join("|"), true),
        (".*a.{40}", false),
        (r"\p{Greek}*[eé]u\PL[^[&&]+|a{,3}|\<", true),
        (r"\x{65}[[:alpha:]]{1,2}[].]\p{^N}+\d", true),
        ("orders-1", false),
        ("eu|eu.orders-1", true),
        ("eu.*?", true),
        (
            ".*orders.*|.*payments.*|.*audit.*|.*billing.*|.*users.*",
            true,
        ),
        (r"(^x.*)|(^eu\..*$)", true),
        (r"(?i)EU\.\w+\-\d", true),
        (r"[\w-.]+", true),
        (r"\Qeu.\E\pL+[^a]\p{Nd}", true),
        (r"\Qeu.*", false),
        (r".*\borders\b.*", true),
        (&format!("{}|eu.+", names.join("|")), true),
    ] {
        let mut world = World::new(&[]);
        world.create_topic("eu.orders-1", Uuid([1; 16]), 1);
        world.delete_topic(T);
        let assigned = world
            .beat(&regex_beat("a", 0, regex))
            .map(|(_, partitions)| partitions == [0]);
        assert_eq!(assigned, Ok(matches), "{regex}");
    }
}

#[test]
fn rejected_join_creates_no_group() {
    let mut world = World::new(&[("group.consumer.assignors", "range")]);
    for (request, expected) in [
        (beat("", 0, &[]), E::InvalidRequest),
        (beat("a", 0, &[1]), E::InvalidRequest),
        (beat("a", -2, &[]), E::InvalidRequest),
        (beat("a", 1, &[]), E::GroupIdNotFound),
        (
            Beat {
                server_assignor: Some(text("uniform")),
                ..beat("a", 0, &[])
            },
            E::UnsupportedAssignor,
        ),
    ] {
        assert_eq!(world.beat(&request), Err(expected));
    }
    for regex in [
        "[",
        "\\",
        "\\é",
        "(?!a)b",
        r"\p{Alpha}",
        "((a{999}){999}){999}",
        r"(?u)\ba",
        &"(".repeat(32_767),
    ] {
        assert_eq!(
            world.beat(&regex_beat("a", 0, regex)),
            Err(E::InvalidRegularExpression)
        );
    }
    world.set_feature(GROUP_VERSION, 0);
    assert_eq!(world.beat(&beat("a", 0, &[])), Err(E::UnsupportedVersion));
    world.assert_drained();
}

#[test]
fn group_configs_override_the_brokers_timing() {
    let mut world = World::new(&[]);
    assert_eq!(
        world.call(1, &beat("a", 0, &[])).heartbeat_interval_ms,
        5_000
    );
    for (name, value) in [
        ("heartbeat.interval", "7000"),
        ("session.timeout", "50000"),
        ("assignment.interval", "2000"),
    ] {
        let (name, value) = (format!("consumer.{name}.ms"), Some(value.into()));
        world.apply(&Record::GroupConfig(GroupConfigV1 {
            group_id: "g".into(),
            name,
            value,
        }));
    }
    assert_eq!(
        world.call(1, &beat("b", 0, &[])).heartbeat_interval_ms,
        7_000
    );
    assert_eq!(world.state(), "consumer Assigning");
    world.advance(2_000);
    assert_eq!(world.beat(&beat("b", 2, &[])), Ok((3, vec![])));
    world.advance(49_999);
    assert_eq!(world.describe_consumer().members.len(), 1);
    world.advance(1);
    assert_eq!(world.state(), "consumer Empty");
}

#[test]
fn range_assignor_keeps_co_partitioned_topics_together() {
    let mut world = World::new(&[]);
    world.create_topic("u", Uuid([1; 16]), 4);
    for member in ["c", "a", "b"] {
        let request = Beat {
            server_assignor: Some(text("range")),
            subscribed_topic_names: Some(vec![text("t"), text("u")]),
            ..beat(member, 0, &[])
        };
        world.beat(&request).unwrap();
    }
    let topics = world
        .describe_consumer()
        .members
        .into_iter()
        .flat_map(|member| member.target_assignment.topic_partitions);
    let targets: Vec<_> = topics.map(|topic| topic.partitions).collect();
    assert_eq!(targets, [&[0, 1][..], &[0, 1], &[2], &[2], &[3], &[3]]);
}

#[test]
fn group_recovers_from_the_loss_of_any_one_record() {
    let mut world = revoking();
    world.fail_over();
    for lost in 0..world.log.len() {
        let mut log = world.log.clone();
        log.remove(lost);
        let mut world = world.load(&log);
        world.leave("a");
        assert_eq!(world.beat(&beat("b", 0, &[])).unwrap().1, [0, 1, 2, 3]);
        world.advance(2 * MINUTE);
        world.assert_drained();
    }
}

#[test]
fn costly_regex_is_matched_over_several_heartbeats() {
    let mut world = World::new(&[]);
    world.delete_topic(T);
    for n in 100..130_u8 {
        let bits = u128::from(n).wrapping_pow(77) ^ u128::from(n | 1).wrapping_pow(91);
        world.create_topic(&format!("{bits:0128b}"), Uuid([n; 16]), 1);
    }
    let regex = "(.?){1000}|.*1.{40}x";
    let (mut epoch, mut partitions) = world.beat(&regex_beat("a", 0, regex)).unwrap();
    assert!(partitions.is_empty());
    for _ in 0..30 {
        world.advance(1_000);
        (epoch, partitions) = world.beat(&regex_beat("a", epoch, regex)).unwrap();
        if !partitions.is_empty() {
            break;
        }
    }
    assert_eq!(partitions.len(), 30);
}
