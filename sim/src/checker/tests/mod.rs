//! Constructed histories for the fault budget, and helpers for the other checkers.

mod convergence;
mod history;
mod moves;
mod raft;
mod replicas;
mod restarts;

use bytes::Bytes;
use seedlog_core::{
    controller::records::{PartitionChangeV1, PartitionV1, Record, RegisterBrokerV1, TopicV1},
    event::{Event, OfflineReason},
    ids::{Epoch, NodeId, Uuid},
    storage::{FaultKind, FileOp, FilePath, LogDirId, StorageFault},
};

use super::{
    Checker, NodeChange, Phase,
    availability::Availability,
    bench::{Bench, OLD_ID, REPLICATED, log, metadata_records, partition, sound},
    commit_durable::CommitDurable,
    convergence::Convergence,
    durability::Durability,
    log_bounds::LogBounds,
    lost_write::LostWrite,
    recovery_oracle::RecoveryOracle,
    replicas::Replicas,
};
use crate::{
    disk::{CorruptionSite, Disk},
    history::{Acks, Note, PartitionRef},
    model::{Guarantee, safe_ends},
    node::{PartitionProbe, Probe},
    time::SimTime,
};

const ALL: &[i32] = &[1, 2, 3];
const FIRST_HALF: &[u64] = &[1, 2, 3, 4, 5];

const fn policy(durable: bool, min_isr: usize) -> Guarantee {
    Guarantee {
        durable,
        min_isr,
        ..REPLICATED
    }
}

fn replica(node: usize, isr: &[i32], end: i64) -> PartitionProbe {
    let isr: Vec<NodeId> = isr.iter().copied().map(NodeId).collect();
    PartitionProbe {
        leads: node == 0,
        maximal_isr: isr.clone(),
        isr,
        end,
        written: end,
        flushed: end,
        high_watermark: end,
        ..sound()
    }
}

/// Three replicas hold offsets 0 to 9 in two batches. Node 0 acknowledged both with this ISR.
fn acknowledged<C: Checker>(checker: C, guarantee: Guarantee, isr: &[i32]) -> Bench<C> {
    let mut bench = Bench::among(checker, guarantee, 3);
    for node in [0, 1, 2, 0] {
        bench.on(node);
        bench.disk = Disk::new(1);
        log(&mut bench.disk, &[(0, 5), (5, 10)]);
        bench.node(NodeChange::Ready);
        bench.probe(replica(node, isr, 10));
    }
    for (write, base) in [(1, 0), (6, 5)] {
        bench.write(write, Acks::All, 5);
        bench.caused_ack(write, base, Some(bench.disk.step()));
    }
    bench
}

/// How a replica loses its second batch.
#[derive(Clone, Copy, Debug)]
enum Cause {
    Power,
    Restore,
    Corruption,
    Broker,
}

fn lose_tail<C: Checker>(bench: &mut Bench<C>, node: usize, cause: Cause) {
    bench.on(node);
    let before = &bench.view();
    bench.disk = Disk::new(1);
    log(&mut bench.disk, &[(0, 5)]);
    let done = CorruptionSite::new("t-0/0.log", 0);
    match cause {
        Cause::Power => bench.lose_power(before),
        Cause::Restore => bench.node(NodeChange::Restored { before }),
        Cause::Corruption => bench.node(NodeChange::Corrupted(&done)),
        Cause::Broker => {}
    }
    bench.show_disks();
}

#[test]
fn record_may_leave_the_log_only_beyond_the_budget() {
    use Cause::{Corruption, Power, Restore};
    let cases: &[(Guarantee, &[i32], &[Cause], bool)] = &[
        (policy(true, 1), ALL, &[Power, Power, Power], false),
        (policy(true, 1), ALL, &[Restore, Power, Power], false),
        (policy(true, 1), ALL, &[Corruption], false),
        (policy(true, 2), ALL, &[Restore, Restore], true),
        (policy(true, 1), &[1], &[Restore], true),
        (policy(false, 1), ALL, &[Power, Power], false),
        (policy(false, 2), ALL, &[Restore, Power], false),
        (policy(false, 2), ALL, &[Power, Power, Power], true),
        (policy(false, 2), &[1, 2], &[Power, Power], true),
        // Below min ISR the leader commits nothing, so the others still hold everything.
        (policy(false, 2), &[1], &[Power], false),
    ];
    for (guarantee, isr, causes, is_allowed) in cases {
        let mut bench = acknowledged(LostWrite, *guarantee, ALL);
        bench.probe(replica(0, isr, 10));
        for (node, cause) in causes.iter().enumerate() {
            lose_tail(&mut bench, node, *cause);
        }
        bench.drain(FIRST_HALF);
        assert_eq!(
            bench.is_ok(),
            *is_allowed,
            "{guarantee:?} {isr:?} {causes:?}"
        );
    }
}

#[test]
fn strict_run_accepts_no_disk_fault_as_the_cause_of_a_loss() {
    let mut bench = acknowledged(LostWrite, policy(true, 2), ALL);
    bench.make_strict();
    (0..3).for_each(|node| lose_tail(&mut bench, node, Cause::Restore));
    bench.drain(FIRST_HALF);
    assert!(bench.rejects("at offset 5"));
}

#[test]
fn loss_beyond_the_budget_covers_only_what_was_destroyed() {
    let mut bench = acknowledged(LostWrite, policy(false, 2), ALL);
    for node in 0..3 {
        lose_tail(&mut bench, node, Cause::Power);
    }
    bench.drain(&[1, 2, 3, 4]);
    assert!(bench.rejects("at offset 4"));
}

#[test]
fn disk_that_has_its_records_again_no_longer_counts() {
    let mut bench = acknowledged(LostWrite, policy(true, 2), ALL);
    lose_tail(&mut bench, 1, Cause::Restore);
    log(&mut bench.disk, &[(5, 10)]);
    bench.probe(replica(1, ALL, 10));
    lose_tail(&mut bench, 2, Cause::Restore);
    bench.drain(FIRST_HALF);
    assert!(bench.rejects("at offset 5"));
}

#[test]
fn leader_that_proposed_to_go_on_alone_is_the_only_holder() {
    let mut bench = acknowledged(LostWrite, policy(true, 1), ALL);
    bench.event(Event::IsrProposed {
        partition: partition(),
        epoch: Epoch(0),
        isr: vec![NodeId(1)],
    });
    lose_tail(&mut bench, 0, Cause::Restore);
    bench.drain(FIRST_HALF);
    assert!(bench.is_ok());
}

#[test]
fn leader_that_confirms_the_removal_of_the_others_is_the_only_holder() {
    let mut bench = acknowledged(LostWrite, policy(true, 1), ALL);
    bench.probe(PartitionProbe {
        partition_epoch: 9,
        is_isr_changing: true,
        ..replica(0, &[1], 10)
    });
    lose_tail(&mut bench, 0, Cause::Restore);
    bench.drain(FIRST_HALF);
    assert!(bench.is_ok());
}

#[test]
fn restored_directory_loses_the_records_that_a_longer_stale_tail_replaces() {
    for (isr, is_allowed) in [(&[1][..], true), (ALL, false)] {
        let mut bench = acknowledged(LostWrite, policy(true, 1), isr);
        bench.disk = Disk::new(1);
        log(&mut bench.disk, &[(0, 5), (5, 12)]);
        bench.node(NodeChange::Corrupted(&CorruptionSite::new("t-0/0.log", 0)));
        bench.drain(FIRST_HALF);
        assert_eq!(!bench.rejects("at offset 5"), is_allowed);
    }
}

#[test]
fn only_a_fault_may_take_the_last_copy() {
    for (last, is_ok) in [(Cause::Broker, false), (Cause::Power, true)] {
        let mut bench = acknowledged(Durability::default(), policy(true, 2), ALL);
        lose_tail(&mut bench, 0, Cause::Restore);
        lose_tail(&mut bench, 1, Cause::Restore);
        assert!(bench.is_ok());
        lose_tail(&mut bench, 2, last);
        assert_eq!(!bench.rejects("offsets 5..=9 of t-0"), is_ok);
    }
}

#[test]
fn last_copy_may_be_set_aside_but_not_removed_from_there() {
    let mut bench = acknowledged(Durability::default(), policy(true, 2), ALL);
    lose_tail(&mut bench, 0, Cause::Restore);
    lose_tail(&mut bench, 1, Cause::Restore);
    bench.on(2);
    let [from, to] = ["t-0", "t-0.aside"].map(|name| FilePath::root(LogDirId(0)).join(name));
    bench
        .disk
        .apply(&FileOp::Rename {
            from,
            to: to.clone(),
        })
        .unwrap();
    bench.show_disks();
    assert!(bench.is_ok());
    bench.disk.apply(&FileOp::RemoveDir { dir: to }).unwrap();
    bench.show_disks();
    assert!(bench.rejects("are on no disk"));
}

#[test]
fn replica_is_erased_when_it_is_renamed_for_deletion() {
    for is_last in [true, false] {
        let mut bench = acknowledged(Durability::default(), policy(true, 2), ALL);
        lose_tail(&mut bench, 0, Cause::Restore);
        if is_last {
            lose_tail(&mut bench, 1, Cause::Restore);
        }
        bench.on(2);
        let [from, dir] = ["t-0", "t-0.1-delete"].map(|it| FilePath::root(LogDirId(0)).join(it));
        let to = dir.clone();
        bench.disk.apply(&FileOp::Rename { from, to }).unwrap();
        bench.show_disks();
        if !is_last {
            lose_tail(&mut bench, 1, Cause::Power);
            bench.on(2);
            bench.disk.apply(&FileOp::RemoveDir { dir }).unwrap();
            bench.show_disks();
        }
        assert_eq!(bench.rejects("are on no disk"), is_last);
    }
}

/// The metadata of three brokers, in which broker 1 has just been elected.
fn election(are_others_fenced: bool) -> Vec<Bytes> {
    let broker = |id: &i32| {
        Record::from(RegisterBrokerV1 {
            broker_id: NodeId(*id),
            broker_epoch: 1,
            incarnation_id: Uuid([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            features: Vec::new(),
            fenced: are_others_fenced && *id != 1,
            in_controlled_shutdown: false,
        })
    };
    let topic = Record::from(TopicV1 {
        name: "t".to_owned(),
        topic_id: OLD_ID,
    });
    let created = Record::from(PartitionV1 {
        topic_id: OLD_ID,
        partition_id: 0,
        replicas: ALL.iter().copied().map(NodeId).collect(),
        directories: vec![Uuid::ZERO; 3],
        isr: vec![NodeId(2)],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: NodeId(2),
        leader_recovering: false,
        leader_epoch: Epoch(0),
        partition_epoch: 0,
    });
    let elected = Record::from(PartitionChangeV1 {
        isr: Some(vec![NodeId(1)]),
        leader: Some(NodeId(1)),
        ..PartitionChangeV1::none(OLD_ID, 0)
    });
    let records = ALL.iter().map(broker).chain([topic, created, elected]);
    records
        .map(|record| record.encode().unwrap().into())
        .collect()
}

#[test]
fn even_an_unclean_election_must_not_pass_over_a_longer_live_log() {
    for are_others_fenced in [false, true] {
        let guarantee = Guarantee {
            unclean: true,
            ..REPLICATED
        };
        let mut bench = acknowledged(Durability::default(), guarantee, ALL);
        lose_tail(&mut bench, 0, Cause::Restore);
        bench.pass_millis(2_000);
        let end = metadata_records(&mut bench.disk, &election(are_others_fenced));
        bench.quorum_of((1, 1), end, end);
        bench.show_disks();
        assert_eq!(
            bench.rejects("without offset 5, which broker 2 has"),
            !are_others_fenced
        );
    }
}

/// Cluster seed 0xb5003.
#[test]
fn restore_to_below_the_log_start_loses_the_offsets_in_between() {
    let mut bench = acknowledged(Replicas::default(), policy(false, 1), &[1]);
    bench.disk = Disk::new(1);
    log(&mut bench.disk, &[(7, 10)]);
    let before = &bench.view();
    bench.disk = Disk::new(1);
    log(&mut bench.disk, &[(0, 5)]);
    bench.node(NodeChange::Restored { before });
    assert_eq!(bench.model().gap(0, PartitionRef(0)), Some(5));
}

/// Cluster seed 0xb7012.
#[test]
fn deposed_leader_may_report_an_end_that_its_successor_lost() {
    for has_lost in [false, true] {
        let mut bench = acknowledged(LogBounds::default(), policy(false, 1), &[1, 3]);
        let successor = |epoch, end| PartitionProbe {
            leads: true,
            leader: Some(NodeId(3)),
            leader_epoch: Epoch(epoch),
            partition_epoch: epoch,
            ..replica(2, &[3], end)
        };
        bench.on(2);
        bench.probe(successor(1, 10));
        if has_lost {
            lose_tail(&mut bench, 2, Cause::Power);
        }
        bench.probe(successor(2, if has_lost { 5 } else { 10 }));
        for (node, end) in [(0, 10), (2, 5)] {
            bench.on(node);
            bench.pass_millis(10);
            let note = Note::Bounds {
                partition_ref: PartitionRef(0),
                start: None,
                end: Some(end),
                requested: bench.now().as_nanos(),
            };
            bench.caused_note(note, Some(bench.disk.step()));
        }
        assert_eq!(bench.is_ok(), has_lost);
    }
}

/// All nodes crash, and those in `lost` never return. Returns whether the others must elect a leader.
fn is_leader_due(guarantee: Guarantee, isr: &[i32], lost: &[usize], has_diverged: bool) -> bool {
    let bench = acknowledged(Availability::default(), guarantee, isr);
    is_leader_due_after(bench, isr, lost, has_diverged)
}

/// Cluster seed 0xb80cb.
#[test]
fn election_may_wait_for_a_leader_that_was_lost_before_it_served() {
    for was_elected in [false, true] {
        let mut bench = acknowledged(Availability::default(), policy(false, 1), &[1]);
        bench.name();
        let mut records = election(false);
        let elected = Record::from(PartitionChangeV1 {
            isr: Some(vec![NodeId(3)]),
            leader: Some(NodeId(3)),
            ..PartitionChangeV1::none(OLD_ID, 0)
        });
        records.extend(was_elected.then(|| Bytes::from(elected.encode().unwrap())));
        let end = metadata_records(&mut bench.disk, &records);
        bench.quorum_of((1, 1), end, end);
        assert_eq!(is_leader_due_after(bench, &[1], &[2], false), !was_elected);
    }
}

/// Cluster seed 0xb11da.
#[test]
fn replica_that_leaves_the_isr_in_the_step_of_a_commit_is_a_holder_if_the_commit_needed_it() {
    for (min_isr, is_due) in [(2, true), (3, false)] {
        let mut bench = acknowledged(Availability::default(), policy(false, min_isr), ALL);
        log(&mut bench.disk, &[(10, 11)]);
        bench.probe(replica(0, &[1, 2], 11));
        assert_eq!(is_leader_due_after(bench, &[1, 2], &[2], false), is_due);
    }
}

fn is_leader_due_after(
    mut bench: Bench<Availability>,
    isr: &[i32],
    lost: &[usize],
    has_diverged: bool,
) -> bool {
    for node in 0..3 {
        bench.on(node);
        bench.node(NodeChange::Crashed);
        if lost.contains(&node) {
            bench.node(NodeChange::LeftBehind);
            continue;
        }
        bench.node(NodeChange::Started);
        bench.node(NodeChange::Ready);
        let mut probe = PartitionProbe {
            leads: false,
            ..replica(node, isr, 10)
        };
        if has_diverged {
            probe.epochs.push((Epoch(i32::try_from(node).unwrap()), 10));
            probe.end = 11;
        }
        bench.probe(probe);
    }
    for millis in [1_000, 20_000] {
        bench.pass_millis(millis);
        bench.show(&Probe::default());
        assert!(bench.is_ok(), "within the bound");
    }
    bench.pass_millis(5_000);
    bench.show(&Probe::default());
    bench.rejects("t-0 has none since")
}

#[test]
fn leader_is_due_after_an_outage_if_the_live_holders_suffice() {
    for min_isr in [1, 2] {
        let (durable, replicated) = (policy(true, min_isr), policy(false, min_isr));
        assert!(is_leader_due(durable, ALL, &[0], false));
        assert!(is_leader_due(durable, ALL, &[], true));
        assert!(is_leader_due(replicated, ALL, &[], false));
        assert!(is_leader_due(replicated, &[1, 2], &[2], false));
        assert!(!is_leader_due(durable, ALL, &[0], true));
        assert!(!is_leader_due(durable, &[1, 2], &[0], false));
        assert!(!is_leader_due(replicated, ALL, &[0], false));
    }
}

fn restart_without_leader<C: Checker>(bench: &mut Bench<C>, node: usize, end: i64) {
    bench.on(node);
    for change in [NodeChange::Crashed, NodeChange::Started, NodeChange::Ready] {
        bench.node(change);
    }
    bench.probe(PartitionProbe {
        leads: false,
        ..replica(node, &[], end)
    });
}

#[test]
fn holder_with_an_io_error_may_be_awaited_but_not_a_corrupt_one() {
    let io_error = OfflineReason::Fault(StorageFault::new(FaultKind::Io));
    for reason in [io_error, OfflineReason::Corrupt] {
        let mut bench = acknowledged(Availability::default(), policy(false, 2), ALL);
        (0..3).for_each(|node| restart_without_leader(&mut bench, node, 10));
        bench.event(Event::PartitionOffline {
            partition: partition(),
            file: FilePath::root(LogDirId(0)).join("t-0"),
            at: None,
            reason,
        });
        let is_due = bench.model().must_have_leader(PartitionRef(0));
        assert_eq!(is_due, reason != io_error);
    }
}

#[test]
fn first_leader_may_be_awaited_although_it_was_never_seen_to_lead() {
    for is_lost in [false, true] {
        let mut bench = Bench::of(Availability::default(), policy(true, 1));
        let end = metadata_records(&mut bench.disk, &election(false));
        bench.quorum_of((1, 1), end, end);
        bench.probe(replica(0, &[1], 0));
        restart_without_leader(&mut bench, 0, 0);
        if is_lost {
            bench.on(1);
            bench.node(NodeChange::LeftBehind);
        }
        assert_eq!(bench.model().must_have_leader(PartitionRef(0)), !is_lost);
    }
}

#[test]
fn unclean_leader_without_records_may_restart_at_offset_zero() {
    for unclean in [false, true] {
        let guarantee = Guarantee {
            unclean,
            ..REPLICATED
        };
        let mut bench = Bench::of(Replicas::default(), guarantee);
        log(&mut bench.disk, &[(0, 5), (5, 10)]);
        bench.probe(replica(0, &[1], 10));
        bench.delete_first_batch();
        bench.probe(PartitionProbe {
            start: 5,
            ..replica(0, &[1], 10)
        });
        bench.on(1);
        bench.probe(PartitionProbe {
            start: 5,
            ..replica(1, &[1], 5)
        });
        bench.elect(2, 4);
        bench.probe(PartitionProbe {
            leader_epoch: Epoch(4),
            ..replica(0, &[2], 0)
        });
        assert_eq!(bench.is_ok(), unclean);
    }
}

#[test]
fn replica_that_appends_after_a_hole_is_not_repaired() {
    for base in [5, 10] {
        let mut bench = acknowledged(Availability::default(), policy(true, 2), ALL);
        lose_tail(&mut bench, 1, Cause::Corruption);
        bench.event(Event::LogOpened {
            partition: partition(),
            start: 0,
            end: base,
            recovered: false,
        });
        assert_eq!(bench.is_repaired_at(base), base == 5);
    }
}

#[test]
fn recovery_may_drop_only_deleted_records() {
    for is_deleted in [false, true] {
        let mut bench = Bench::of(RecoveryOracle::default(), policy(true, 2));
        log(&mut bench.disk, &[(0, 5)]);
        if is_deleted {
            bench.delete_first_batch();
        }
        bench.probe(PartitionProbe {
            start: if is_deleted { 5 } else { 0 },
            ..replica(0, ALL, 5)
        });
        bench.node(NodeChange::Crashed);
        bench.event(Event::LogOpened {
            partition: partition(),
            start: 0,
            end: 0,
            recovered: true,
        });
        bench.probe(replica(0, ALL, 0));
        assert_eq!(bench.is_ok(), is_deleted);
    }
}

/// Commits metadata in which the only replica is on the first node or, if that `is_removed`, on the second.
fn leave_one_replica<C: Checker>(bench: &mut Bench<C>, is_removed: bool) {
    let mut records = election(false);
    let only = NodeId(if is_removed { 2 } else { 1 });
    let moved = Record::from(PartitionChangeV1 {
        replicas: Some(vec![only]),
        directories: Some(vec![Uuid::ZERO]),
        isr: Some(vec![only]),
        leader: Some(only),
        ..PartitionChangeV1::none(OLD_ID, 0)
    });
    records.push(moved.encode().unwrap().into());
    let end = metadata_records(&mut bench.disk, &records);
    bench.quorum_of((1, 1), end, end);
}

/// Cluster seed 0xb20e1.
#[test]
fn torn_base_offset_does_not_hide_the_batches_before_it() {
    let mut disk = Disk::new(1);
    log(&mut disk, &[(0, 5), (5, 10), (0, 3)]);
    assert_eq!(safe_ends(&disk, "t-0").written, 10);
}

#[test]
fn only_a_removed_replica_may_lack_what_its_late_response_acknowledges() {
    for is_removed in [false, true] {
        let mut bench = Bench::of(CommitDurable::default(), policy(true, 1));
        leave_one_replica(&mut bench, is_removed);
        bench.write(1, Acks::All, 5);
        bench.caused_ack(1, 0, Some(bench.disk.step()));
        let findings = bench.findings();
        let is_rejected = findings.iter().any(|it| it.contains("offset 0 of t-0"));
        assert_eq!(is_rejected, !is_removed, "{findings:?}");
    }
}

#[test]
fn replica_may_stay_out_of_the_isr_only_to_keep_records_that_left_the_log() {
    for has_left_log in [false, true] {
        let mut bench = acknowledged(Availability::default(), policy(false, 2), &[1, 2]);
        let end = if has_left_log { 5 } else { 10 };
        for node in [0, 1].into_iter().filter(|_| has_left_log) {
            lose_tail(&mut bench, node, Cause::Power);
        }
        for node in [0, 1] {
            bench.on(node);
            bench.probe(replica(node, &[1, 2], end));
        }

        assert_eq!(bench.model().is_stranded(2, PartitionRef(0)), has_left_log);
        bench.drop_uploaded(20);
        assert_eq!(bench.model().is_stranded(2, PartitionRef(0)), has_left_log);
    }
}

#[test]
fn replica_may_stay_out_of_the_isr_if_its_disk_undid_a_truncation() {
    for (cause, is_excused) in [(Cause::Broker, false), (Cause::Corruption, true)] {
        let mut bench = acknowledged(Availability::default(), policy(true, 2), &[1, 2]);
        lose_tail(&mut bench, 2, cause);
        bench.probe(replica(2, &[1, 2], 5));
        log(&mut bench.disk, &[(5, 6)]);
        bench.probe(replica(2, &[1, 2], 6));
        assert_eq!(bench.model().is_stranded(2, PartitionRef(0)), is_excused);
    }
}

fn ids(brokers: &[i32]) -> Option<Vec<NodeId>> {
    Some(brokers.iter().copied().map(NodeId).collect())
}

/// Every node learns of the [`election`] and a change after it.
fn commit<C: Checker>(
    bench: &mut Bench<C>,
    are_others_fenced: bool,
    change: impl FnOnce(&mut PartitionChangeV1),
) {
    let (mut records, mut record) = (
        election(are_others_fenced),
        PartitionChangeV1::none(OLD_ID, 0),
    );
    change(&mut record);
    records.push(Record::from(record).encode().unwrap().into());
    for node in [2, 1, 0] {
        bench.on(node);
        let end = metadata_records(&mut bench.disk, &records);
        bench.quorum_of((1, 1), end, end);
    }
}
