//! Tests which stragglers the partition table removes from an ISR, and when they return.

use std::time::Duration;

use super::table::{Table, at, batch, leading, new_partition};
use crate::{ids::NodeId, planted::PlantedSet, replication::SlotId};

/// Follower 3 stops at the first record, and sends nothing after time 0. The timeout is one second.
fn with_straggler(isr: &[i32]) -> (Table, SlotId) {
    let mut table = Table::new(PlantedSet::NONE);
    let timeout = Duration::from_secs(1);
    (table.partitions.stragglers()).configure(timeout, at(0), PlantedSet::NONE);
    for node in isr {
        table.register(*node, 1, true);
        park(&mut table, *node);
    }
    table.partitions.stragglers().on_response(NodeId(3), at(0));
    let slot = add_straggling(&mut table, 0, isr);
    (table, slot)
}

fn add_straggling(table: &mut Table, index: i32, isr: &[i32]) -> SlotId {
    let slot = table.add_open(new_partition(index, leading(isr, isr)));
    table.produce(slot, batch(1, 0));
    for node in &isr[1..] {
        table.fetch(slot, *node, i64::from(*node != 3));
    }
    slot
}

/// The follower makes some quick fetches, and its last one waits in the leader.
fn park(table: &mut Table, node: i32) {
    for _ in 0..5 {
        (table.partitions.stragglers()).on_request(NodeId(node), at(table.ms), at(1_000_000));
    }
}

/// Expects one proposal at this time and none before, and commits it.
#[track_caller]
fn commit_at(table: &mut Table, slot: SlotId, ms: u64, isr: &[i32]) {
    table.run_until(ms - 1);
    assert_eq!(table.take_proposals().len(), 0);
    table.run_until(ms);
    assert_eq!(table.take_proposals(), [isr]);
    table.reassign(slot, |it| {
        it.isr = isr.iter().copied().map(NodeId).collect()
    });
}

/// Follower 3 is out until 11 s, although it has caught up.
fn on_probation() -> (Table, SlotId) {
    let (mut table, slot) = with_straggler(&[1, 2, 3]);
    commit_at(&mut table, slot, 1_000, &[1, 2]);
    park(&mut table, 3);
    table.fetch(slot, 3, 1);
    (table, slot)
}

#[test]
fn silent_follower_leaves_after_the_timeout_and_returns_after_its_probation() {
    let (mut table, slot) = on_probation();
    assert_eq!(table.get(slot).high_watermark(), 1);
    assert_eq!(table.partitions.slow_followers(), [NodeId(3)]);
    commit_at(&mut table, slot, 11_000, &[1, 2, 3]);
    assert_eq!(table.partitions.slow_followers(), []);
}

#[test]
fn follower_on_probation_leaves_further_isrs_after_a_short_silence() {
    let (mut table, _) = on_probation();
    let slot = add_straggling(&mut table, 1, &[1, 2, 3]);
    commit_at(&mut table, slot, 1_040, &[1, 2]);
    table.fetch(slot, 3, 1);
    assert_eq!(table.take_proposals().len(), 0);
    table.run_until(11_000);
    assert_eq!(table.take_proposals(), [[1, 2, 3], [1, 2, 3]]);
}

#[test]
fn only_a_new_incarnation_ends_a_probation_early() {
    for (epoch, slow) in [(1, 1), (2, 0)] {
        let (mut table, _) = on_probation();
        table.register(3, epoch, true);
        table.run_until(1_001);
        assert_eq!(table.partitions.slow_followers().len(), slow);
    }
}

#[test]
fn follower_with_a_full_disk_is_not_named_as_slow() {
    let (mut table, _) = on_probation();
    (table.partitions.stragglers()).set_disk_full(NodeId(3), true, at(1_000));
    assert_eq!(table.partitions.slow_followers(), []);
}

#[test]
fn straggler_stays_if_the_isr_would_be_left_in_one_rack() {
    for (racks, leaves) in [("aaa", true), ("aab", false), ("abb", true), ("abc", true)] {
        let (mut table, _) = with_straggler(&[1, 2, 3]);
        for (node, rack) in (1..).zip(racks.chars()) {
            table
                .partitions
                .set_rack(NodeId(node), Some(rack.to_string()));
        }
        table.run_until(5_000);
        assert_eq!(table.take_proposals().len(), usize::from(leaves), "{racks}");
    }
}

#[test]
fn straggler_stays_for_as_long_as_its_partition_is_throttled() {
    let (mut table, slot) = with_straggler(&[1, 2, 3]);
    table.partitions.stragglers().set_throttled(slot, true);
    table.run_until(1_000);
    table.partitions.stragglers().set_throttled(slot, false);
    commit_at(&mut table, slot, 1_200, &[1, 2]);
}

#[test]
fn follower_that_skips_one_partition_leaves_only_until_it_has_the_backlog() {
    for is_throttled in [false, true] {
        let (mut table, slot) = with_straggler(&[1, 2, 3]);
        table
            .partitions
            .stragglers()
            .set_throttled(slot, is_throttled);
        park(&mut table, 3);
        table.run_until(2_000);
        table
            .partitions
            .stragglers()
            .on_parked(NodeId(3), at(2_000));
        if is_throttled {
            table.run_until(5_000);
            assert_eq!(table.take_proposals().len(), 0);
        } else {
            commit_at(&mut table, slot, 3_000, &[1, 2]);
            table.fetch(slot, 3, 1);
            assert_eq!(table.take_proposals(), [[1, 2, 3]]);
        }
    }
}

#[test]
fn follower_on_probation_replaces_a_silent_one_that_the_isr_cannot_spare() {
    let (mut table, slot) = on_probation();
    table
        .partitions
        .stragglers()
        .on_response(NodeId(2), at(1_000));
    table.produce(slot, batch(1, 0));
    table.fetch(slot, 3, 2);
    commit_at(&mut table, slot, 2_000, &[1, 2, 3]);
    table.run_until(2_000);
    assert_eq!(table.take_proposals(), [[1, 3]]);
}
