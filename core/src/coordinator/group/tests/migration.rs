//! Conversion between the two protocols.

use super::*;

#[test]
fn group_converts_in_both_directions_while_a_classic_member_keeps_consuming() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    assert_eq!(world.commit(&a, 1, 0, 5), E::None);
    assert_eq!(world.beat(&beat("b", 0, &[])), Ok((2, vec![])));
    world.fail_over();
    assert_eq!(world.heartbeat(&a, 1), E::RebalanceInProgress);
    for (owned, generation, released) in [(&[0, 1, 2, 3][..], 1, vec![]), (&[0, 1], 2, vec![2, 3])]
    {
        assert_eq!(
            world.join(&join_with(&a, &["range"], owned)),
            Ok(generation)
        );
        assert_eq!(world.sync(&sync(&a, generation, &[])), Ok(vec![0, 1]));
        assert_eq!(world.beat(&beat("b", 2, &[])), Ok((2, released)));
    }
    assert_eq!(world.state(), "consumer Stable");

    world.beat(&beat("b", -1, &[])).unwrap();
    // The next coordinator must know that b's partitions have no owner.
    world.fail_over();
    assert_eq!(world.state(), "classic PreparingRebalance");
    assert_eq!(world.commit(&a, 2, 1, 6), E::None);
    assert_eq!(world.join(&join(&a)), Ok(3));
    assert_eq!(world.offsets(), [(0, 5), (1, 6)]);
}

#[test]
fn upgrade_between_cooperative_rounds_waits_for_the_revocation() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    world
        .join(&join_with(&a, &["range"], &[0, 1, 2, 3]))
        .unwrap();
    world.sync(&sync(&a, 2, &[(&a, vec![0, 1])])).unwrap();
    assert_eq!(world.beat(&beat("b", 0, &[])), Ok((3, vec![])));
    world.join(&join_with(&a, &["range"], &[0, 1])).unwrap();
    assert_eq!(world.beat(&beat("b", 3, &[])), Ok((3, vec![2, 3])));
}

#[test]
fn static_member_changes_protocol_without_a_rebalance() {
    let mut world = World::new(&[]);
    world.first_member(&static_join(""));
    assert_eq!(world.beat(&static_beat("b", 0)), Ok((1, vec![0, 1, 2, 3])));
    let id = world.call(9, &static_join("")).member_id;
    assert_eq!(world.state(), "classic Stable");
    assert_eq!(world.sync(&sync(id.as_str(), 1, &[])), Ok(vec![0, 1, 2, 3]));
}

#[test]
fn rejected_upgrade_leaves_the_group_alone() {
    for (policy, protocol_type, regex, expected) in [
        ("downgrade", "consumer", "t", E::GroupIdNotFound),
        ("upgrade", "connect", "t", E::GroupIdNotFound),
        ("upgrade", "consumer", "[", E::InvalidRegularExpression),
    ] {
        let mut world = World::new(&[("group.consumer.migration.policy", policy)]);
        world.first_member(&Join {
            protocol_type: text(protocol_type),
            ..join("")
        });
        let log = world.log.clone();
        assert_eq!(world.beat(&regex_beat("b", 0, regex)), Err(expected));
        assert_eq!(world.state(), "classic Stable");
        assert_eq!(world.log, log);
    }
}

#[test]
fn empty_group_changes_protocol_whatever_the_policy() {
    let mut world = World::new(&[("group.consumer.migration.policy", "disabled")]);
    world.commit("", -1, 0, 5);
    world.beat(&beat("b", 0, &[])).unwrap();
    assert_eq!(world.join(&join("")), Err(E::InconsistentGroupProtocol));
    world.beat(&beat("b", -1, &[])).unwrap();
    world.first_member(&join(""));
    assert_eq!(world.offsets(), [(0, 5)]);
}

/// Cluster seed 0xc102b13.
#[test]
fn late_commit_stays_fenced_after_an_empty_group_changed_its_protocol() {
    let mut world = World::new(&[]);
    let (old, _) = world.beat(&beat("b", 0, &[])).unwrap();
    assert_eq!(world.commit("b", old, 0, 9), E::None);
    world.beat(&beat("b", -1, &[])).unwrap();
    assert_eq!(world.join(&join("")), Err(E::MemberIdRequired));
    world.fail_over();
    world.beat(&beat("b", 0, &[])).unwrap();
    assert_eq!(world.commit("b", old, 0, 5), E::StaleMemberEpoch);
    assert_eq!(world.offsets(), [(0, 9)]);
}

/// Single seed 0x83005c.
#[test]
fn classic_member_learns_that_its_delayed_join_released_partitions() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    world.beat(&beat("b", 0, &[])).unwrap();
    world.join(&join_with(&a, &["range"], &[])).unwrap();
    assert_eq!(
        world.join(&join_with(&a, &["range"], &[0, 1, 2, 3])),
        Err(E::UnknownMemberId)
    );
}

#[test]
fn removed_classic_member_learns_that_it_lost_its_partitions() {
    let mut world = World::new(&[]);
    let a = world.first_member(&join(""));
    world.beat(&beat("b", 0, &[])).unwrap();
    world.advance(SESSION);
    assert_eq!(
        world.join(&join_with(&a, &["range"], &[0])),
        Err(E::UnknownMemberId)
    );
    // A sticky client may repeat its claim under a new id.
    let a = world.member_id();
    assert_eq!(world.join(&join_with(&a, &["range"], &[0])), Ok(4));
}
