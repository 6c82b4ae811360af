//! Appends that fail or do not fit.

use super::*;
use crate::protocol::messages::DeleteGroupsRequestData;

#[test]
fn failed_write_leaves_no_state_behind() {
    let mut host = coordinator();
    assert_eq!(host.commit("g", 5), 0);
    host.fail_a_commit();
    assert_eq!(failures(&host.events), ["a write failed: the disk is full"]);
    assert_eq!(host.commit("g", 7), NOT_AVAILABLE);
    assert_eq!(host.commit("another shard", 1), 0);
    host.wait(1_000);
    assert_eq!(host.committed("g"), Ok(5));
    assert_eq!(host.commit("g", 8), 0);
    assert_eq!(start(host.kill(), 2).committed("g"), Ok(8));
}

#[test]
fn step_larger_than_a_batch_is_split_and_an_oversized_record_is_rejected() {
    let mut host = start(Disk::default(), 1);
    host.create("orders");
    host.create_with(OFFSETS, &[("max.message.bytes", "1000")]);
    assert_eq!(
        commit_error(&host.round_trip(7, &commit("g", 6, 2_000))),
        28
    );
    let groups = ["a", "b", "c", "d"].map(|name| name.repeat(400));
    for group in &groups {
        assert_eq!(host.commit(group, 5), 0);
    }
    let request = DeleteGroupsRequestData::default()
        .with_groups_names(groups.map(KafkaString::from).to_vec());
    assert!(
        host.round_trip(2, &request)
            .results
            .iter()
            .all(|it| it.error_code == 0)
    );
    assert!(failures(&host.events).is_empty());
    let listed = start(host.kill(), 2).round_trip(4, &ListGroupsRequestData::default());
    assert_eq!((listed.error_code, listed.groups.len()), (0, 0));
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut host = coordinator();
    assert_eq!(host.commit("g", 5), 0);
    host.delete_topic("orders");
    host.create("orders");
    assert_eq!(host.committed("g"), Ok(-1));
    assert_eq!(start(host.kill(), 2).committed("g"), Ok(-1));
}

#[test]
fn retention_spares_an_offsets_topic_with_the_default_policy() {
    let mut host = start(Disk::default(), 1);
    host.create("orders");
    host.create_with(OFFSETS, &[("retention.ms", "1")]);
    assert_eq!(host.commit("g", 5), 0);
    host.now.wall = crate::time::Timestamp::from_millis(host.now.wall.as_millis() + 600_000);
    host.wait(600_000);
    assert_eq!(start(host.stop(), 2).committed("g"), Ok(5));
}
