//! Constructed end states of a healed cluster.

use super::*;

#[test]
fn each_kind_of_remaining_work_has_its_name() {
    type Case = (
        fn(&mut PartitionChangeV1),
        fn(&mut PartitionProbe),
        Option<&'static str>,
    );
    let cases: [Case; 8] = [
        (|_| {}, |_| {}, None),
        (
            |it| it.leader = Some(NodeId(-1)),
            |_| {},
            Some("Availability"),
        ),
        (|it| it.isr = ids(&[1, 2]), |_| {}, Some("IsrRegrow")),
        (
            |it| it.adding_replicas = ids(&[3]),
            |_| {},
            Some("ReplicaMoves"),
        ),
        (
            |_| {},
            |it| it.partition_epoch = 1,
            Some("MetadataConverges"),
        ),
        (|_| {}, |it| it.leads = false, Some("LeaderElected")),
        (
            |_| {},
            |it| it.is_isr_changing = true,
            Some("AlterPartitionClears"),
        ),
        (|_| {}, |it| it.high_watermark = 5, Some("HWProgress")),
    ];
    for (change, show, expected) in cases {
        let mut bench = acknowledged(Convergence::default(), REPLICATED, ALL);
        commit(&mut bench, false, |it| {
            it.isr = ids(ALL);
            change(it);
        });
        for node in 0..3 {
            let mut probe = replica(node, ALL, 10);
            probe.partition_epoch = 2;
            show(&mut probe);
            bench.on(node);
            bench.probe(probe);
        }
        bench.judge();
        assert_eq!(bench.failed_checker(), expected);
    }
}

#[test]
fn only_a_healed_cluster_must_stop_electing() {
    let mut bench = Bench::of(Convergence::default(), REPLICATED);
    for (phase, elections, is_ok) in [
        (Phase::Safety, 99, true),
        (Phase::Settle, 12, true),
        (Phase::Drain, 1, false),
    ] {
        bench.phase(phase);
        for epoch in (0..elections).map(Epoch) {
            let (partition, start) = (partition(), 0);
            bench.event(Event::BecameLeader {
                partition,
                epoch,
                start,
            });
        }
        assert_eq!(bench.is_ok(), is_ok);
    }
}
