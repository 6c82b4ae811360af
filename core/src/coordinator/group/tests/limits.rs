//! Large groups, oversized input and memory.

use super::*;
use crate::capacity::Capacity;

const WORK_PER_STEP: usize = Capacity::GroupWork.default_size();

#[test]
fn two_thousand_classic_members_form_one_generation_and_expire_in_bounded_steps() {
    let mut world = World::new(&[
        ("group.initial.rebalance.delay.ms", "3000"),
        ("group.max.size", "2000"),
    ]);
    let tokens: Vec<_> = (0..2_000).map(|_| world.send(3, &join(""))).collect();
    assert_eq!(world.join(&join("")), Err(E::GroupMaxSizeReached));
    world.advance(6_000);
    let joined: Vec<_> = tokens
        .iter()
        .map(|token| world.take::<Join>(*token).unwrap())
        .collect();
    assert_eq!(
        joined
            .iter()
            .map(|response| response.members.len())
            .sum::<usize>(),
        2_000
    );
    let plan: Vec<_> = joined
        .iter()
        .zip(0..)
        .map(|(response, index)| (response.member_id.as_str(), vec![index]))
        .collect();
    world.sync(&sync(plan[0].0, 1, &plan)).unwrap();
    for (member, partitions) in plan {
        assert_eq!(world.sync(&sync(member, 1, &[])), Ok(partitions));
        assert_eq!(world.heartbeat(member, 1), E::None);
    }
    world.millis += SESSION;
    world.step(GroupShard::on_timeout);
    assert_eq!(world.describe(6).members.len(), 2_000 - WORK_PER_STEP);
    world.advance(0);
    assert_eq!(
        (world.state(), world.log.len()),
        ("classic Empty".into(), 3)
    );
}

#[test]
fn two_thousand_consumer_members_need_two_assignments_and_then_no_writes() {
    let mut world = World::new(&[("group.consumer.assignment.interval.ms", "1000")]);
    (4..2_000).for_each(|_| world.add_partition(T));
    let mut members = vec![(0, Vec::new()); 2_000];
    let mut written = 0;
    for _ in 0..4 {
        written = world.log.len();
        for (id, member) in members.iter_mut().enumerate() {
            *member = world
                .beat(&beat(&id.to_string(), member.0, &member.1))
                .unwrap();
        }
        world.advance(5_000);
    }
    assert!(members.iter().all(|(_, partitions)| partitions.len() == 1));
    assert_eq!(world.log.len(), written);
    assert_eq!(
        world
            .events
            .iter()
            .filter(|event| matches!(event, Event::GroupAssigned { .. }))
            .count(),
        2
    );
    world.advance(2 * MINUTE);
    world.assert_drained();
}

#[test]
fn oversized_write_is_rejected_before_it_changes_anything() {
    let mut world = World::new(&[]);
    world.max_record_bytes = 1_000;
    let long = text(&"x".repeat(32_767));
    assert_eq!(
        world.commit_all(9, &commit("", -1, &[(0, 5); 20])),
        [E::InvalidCommitOffsetSize; 20]
    );
    assert_eq!(
        world.join(&Join {
            group_id: long.clone(),
            ..join("")
        }),
        Err(E::UnknownServerError)
    );
    assert_eq!(
        world.beat(&Beat {
            rack_id: Some(long),
            ..beat("a", 0, &[])
        }),
        Err(E::UnknownServerError)
    );
    world.assert_drained();
    let a = world.call(3, &join("")).member_id.to_string();
    assert_eq!(
        world.sync(&sync(&a, 1, &[(&a, vec![0; 300])])),
        Err(E::UnknownServerError)
    );
    assert!(world.warned("max.message.bytes"));
    assert_eq!(world.join(&join(&a)), Ok(2));
    assert_eq!(world.sync(&sync(&a, 2, &[(&a, vec![0])])), Ok(vec![0]));
}

#[test]
fn group_too_large_for_a_classic_record_keeps_serving_its_classic_members() {
    let mut world = World::new(&[]);
    world.max_record_bytes = 1_000;
    world.beat(&beat("b", 0, &[])).unwrap();
    let members: Vec<_> = (0..12)
        .map(|_| world.call(3, &join("")).member_id.to_string())
        .collect();
    world.leave("b");
    assert_eq!(world.join(&join(&members[0])), Ok(15));
    for member in &members[1..] {
        world.leave(member);
    }
    assert_eq!(world.state(), "classic PreparingRebalance");
    assert_eq!(
        world
            .events
            .iter()
            .filter(|event| matches!(event, Event::GroupWarning { .. }))
            .count(),
        1
    );
}

#[test]
fn longest_instance_id_yields_a_member_id_that_can_be_stored() {
    let mut world = World::new(&[]);
    let id = world.first_member(&Join {
        group_instance_id: Some(text(&"€".repeat(10_922))),
        ..join("")
    });
    world.fail_over();
    assert_eq!(world.heartbeat(&id, 1), E::None);
}

#[test]
fn full_shard_serves_existing_members_and_recovers_through_expiry() {
    let mut world = World::new(&[]);
    world.shard.settings.max_state_bytes = 1 << 20;
    let a = world.first_member(&join(""));
    world.commit(&a, 1, 0, 5);
    let rejected = (0..10_000).find(|group: &usize| {
        let request = OffsetCommitRequestData {
            group_id: text(&group.to_string()),
            ..commit("", -1, &[(0, 1)])
        };
        world.commit_all(9, &request) == [E::InvalidCommitOffsetSize]
    });
    assert!(rejected > Some(WORK_PER_STEP) && world.warned("limit of 1 MiB"));
    assert_eq!(world.join(&join("")), Err(E::GroupMaxSizeReached));
    assert_eq!(world.beat(&beat("b", 0, &[])), Err(E::GroupMaxSizeReached));
    assert_eq!(world.commit(&a, 1, 0, 6), E::None);
    assert_eq!(world.join(&join(&a)), Ok(2));
    world.advance(11 * MINUTE);
    world.assert_drained();
}

#[test]
fn repeated_names_cannot_multiply_a_response() {
    let mut world = World::new(&[]);
    let mut request = commit("", -1, &[(0, 5)]);
    request.topics[0].partitions[0].committed_metadata = Some(text(&"x".repeat(4_096)));
    world.commit_all(9, &request);
    assert_eq!(
        world.call(7, &fetch(7, &[0; 2])).topics[0].partitions.len(),
        2
    );
    assert_eq!(
        error(world.call(7, &fetch(7, &[0; 1_000])).error_code),
        E::InvalidRequest
    );
    let groups = world
        .call(
            5,
            &DescribeGroupsRequestData {
                groups: vec![text("g"); 1_000],
                ..Default::default()
            },
        )
        .groups;
    assert_eq!(
        [1, 999].map(|at| error(groups[at].error_code)),
        [E::None, E::InvalidRequest]
    );
}

#[test]
fn full_broker_reassigns_the_partitions_of_a_member_that_left() {
    let mut world = World::new(&[]);
    world.beat(&beat("a", 0, &[])).unwrap();
    let (epoch, _) = world.beat(&beat("b", 0, &[])).unwrap();
    world.shard.settings.max_state_bytes = 0;
    world.call(1, &beat("a", -1, &[]));
    let (_, partitions) = world.beat(&beat("b", epoch, &[])).unwrap();
    assert_eq!(partitions, [0, 1, 2, 3]);
}
