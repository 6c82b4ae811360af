//! The offsets of a deleted topic.

use super::*;

#[test]
fn offsets_of_a_deleted_topic_are_hidden_at_once_and_all_shards_share_each_turn_of_their_removal() {
    const GROUPS: usize = 2_000;
    let mut host = coordinator();
    for group in 0..GROUPS {
        assert_eq!(host.commit(&format!("g{group}"), 1), 0);
    }
    let tombstones = |host: &Host| {
        let logs = host.broker.replicas.partitions().of_topic(OFFSETS);
        let records: i64 = logs.map(|(_, partition)| partition.log().end()).sum();
        records as usize - GROUPS
    };

    host.delete_topic("orders");
    host.create("orders");
    assert!((0..GROUPS).all(|group| host.committed(&format!("g{group}")) == Ok(-1)));
    assert_eq!(host.commit("g999", 7), 0);

    let mut counts = vec![0, tombstones(&host)];
    for _ in 0..20 {
        host.wait(1);
        counts.push(tombstones(&host));
    }
    assert!(
        counts.windows(2).all(|it| it[1] - it[0] <= 310),
        "{counts:?}"
    );
    assert!(tombstones(&host) >= GROUPS, "{counts:?}");
    assert_eq!(host.committed("g999"), Ok(7));
}
