//! Forced quorums, restored disks and replaced disks, on whole brokers.

use super::{
    cluster::Net,
    single::{Disk, Host},
};
use crate::{
    event::Event,
    ids::{Epoch, NodeId, Uuid},
    logdir::files::{META_PROPERTIES, MetaProperties},
    protocol::{
        KafkaString,
        messages::{
            AlterPartitionReassignmentsRequestData, CreatableReplicaAssignment, CreatableTopic,
            CreateTopicsRequestData, RemoveRaftVoterRequestData,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        },
    },
    raft::{EndQuorumEpochRequest, wire},
    recover::{FileChange, Plan, RecoverError, StoppedNode, salvage_metadata},
    storage::{FileOp, FilePath, LogDirId},
};

const ALL: [usize; 3] = [0, 1, 2];

/// Three nodes with one record in `orders`.
fn cluster() -> Net {
    let mut net = Net::new(3);
    net.await_ready();
    net.create(0, "orders");
    net.run(1_000, |_| false);
    assert_eq!(net.produce(0, "orders", "one"), 0);
    net
}

fn read(net: &Net, at: usize) -> StoppedNode {
    let mut scratch = net.nodes[at].disk.clone();
    scratch.kill();
    let meta = MetaProperties::parse(scratch.content(META_PROPERTIES).unwrap()).unwrap();
    StoppedNode::read(meta, net.now, &mut |op| scratch.run(op)).unwrap()
}

fn apply(net: &mut Net, at: usize, changes: &[FileChange]) {
    let disk = &mut net.nodes[at].disk;
    for change in changes {
        match change {
            FileChange::Replace(path, content) => disk.put(path.relative(), content),
            FileChange::Remove(path) => disk.remove(path.relative()),
        }
    }
}

fn force(net: &mut Net, at: usize, survivors: Option<&[NodeId]>) -> Plan {
    let plan = read(net, at).force_quorum(survivors).unwrap();
    apply(net, at, plan.changes());
    plan
}

fn outage(net: &mut Net) {
    ALL.into_iter().for_each(|at| net.power_off(at));
}

fn start(net: &mut Net, nodes: &[usize]) {
    for at in nodes {
        net.nodes[*at].events.clear();
        net.start(*at);
    }
}

fn has_led(net: &Net, at: usize) -> bool {
    let mut events = net.nodes[at].events.iter();
    events.any(|event| matches!(event, Event::BecameController { .. }))
}

fn voters(net: &Net, at: usize) -> Vec<(NodeId, Uuid)> {
    let mut events = net.nodes[at].events.iter().rev();
    let latest = events.find_map(|event| match event {
        Event::VotersChanged { voters } => Some(voters.clone()),
        _ => None,
    });
    latest.unwrap_or_default()
}

/// Checks that all nodes vote and are in sync, and that `orders` continues at `end`.
fn assert_whole(net: &mut Net, end: i64) {
    net.await_ready();
    net.run(20_000, |_| false);
    let identities = ALL.map(|at| {
        MetaProperties::parse(net.nodes[at].disk.content(META_PROPERTIES).unwrap()).unwrap()
    });
    for at in ALL {
        assert_eq!(
            voters(net, at),
            identities
                .each_ref()
                .map(|meta| (meta.node_id, meta.directory_id))
        );
        assert_eq!(
            net.describe(at, "orders").topics[0].partitions[0]
                .isr_nodes
                .len(),
            3
        );
    }
    assert_eq!(net.produce(0, "orders", "next"), end);
}

/// Node 2 is forced, and nodes 0 and 1 have a record and a topic that it lacks.
fn forced_onto_a_stale_node() -> Net {
    let mut net = cluster();
    net.kill(2);
    assert!(net.produce(0, "orders", "lost") > 0);
    create_on(&mut net, "lost", 0);
    net.produce(0, "lost", "one");
    outage(&mut net);
    force(&mut net, 2, None);
    net
}

fn create_on(net: &mut Net, topic: &str, at: usize) {
    let replica =
        CreatableReplicaAssignment::default().with_broker_ids(vec![i32::try_from(at).unwrap() + 1]);
    let topic = CreatableTopic {
        name: KafkaString::from(topic.to_owned()),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![replica],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequestData::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    assert_eq!(net.round_trip(at, 7, &request).topics[0].error_code, 0);
    net.run(1_000, |_| false);
}

#[test]
fn any_survivor_can_be_forced_and_the_empty_disks_rejoin() {
    for survivor in ALL {
        let mut net = cluster();
        outage(&mut net);
        for at in ALL.into_iter().filter(|at| *at != survivor) {
            net.nodes[at].disk = Disk::default();
        }
        start(&mut net, &ALL);
        assert!(!net.run(10_000, |net| ALL.iter().any(|at| has_led(net, *at))));
        net.kill(survivor);
        for _ in 0..=survivor {
            assert!(force(&mut net, survivor, None).loses_data());
        }
        start(&mut net, &[survivor]);
        assert_whole(&mut net, 1);
    }
}

#[test]
fn forced_quorum_waits_for_the_logs_of_all_survivors_whatever_its_isr_says() {
    let mut net = cluster();
    net.run(1_000, |_| false);
    let backups = [0, 1].map(|at| net.nodes[at].disk.clone());
    assert_eq!(net.produce(0, "orders", "two"), 1);
    net.run(1_000, |_| false);
    outage(&mut net);
    for (node, backup) in net.nodes.iter_mut().zip(backups) {
        node.disk = backup;
    }
    force(&mut net, 0, Some(&[NodeId(2), NodeId(3)]));
    start(&mut net, &[0, 1]);
    net.run(20_000, |_| false);
    assert_eq!(net.leader(0, "orders"), None);
    start(&mut net, &[2]);
    assert_whole(&mut net, 2);
}

#[test]
fn report_names_the_partitions_that_lose_records() {
    let mut net = cluster();
    create_on(&mut net, "single", 0);
    net.kill(2);
    net.produce(0, "orders", "two");
    outage(&mut net);
    let report = |at, survivors| {
        read(&net, at)
            .force_quorum(survivors)
            .map(|plan| plan.report().join("\n"))
    };
    let alone = report(1, None).unwrap();
    assert!(
        alone.contains("lost: 1, 3.") && alone.ends_with("empties them:\n  single: 0"),
        "{alone}"
    );
    assert!(
        report(1, Some(&[NodeId(1)]))
            .unwrap()
            .ends_with("its records: 2.")
    );
    assert!(
        report(1, Some(&[NodeId(9)]))
            .unwrap_err()
            .to_string()
            .contains("node 9")
    );
}

#[test]
fn two_old_disks_that_return_elect_no_leader_and_join_the_forced_quorum() {
    let mut net = forced_onto_a_stale_node();
    start(&mut net, &[2]);
    net.run(3_000, |_| false);
    start(&mut net, &[0, 1]);
    assert_whole(&mut net, 1);
    assert!(!has_led(&net, 0) && !has_led(&net, 1));
    let mut paths = net.nodes[0].disk.paths().into_iter();
    assert!(paths.any(|path| path.starts_with("lost-0.") && path.contains("-stray/")));
}

#[test]
fn old_disk_that_saw_the_forced_quorum_never_votes_for_the_old_one() {
    let mut net = forced_onto_a_stale_node();
    start(&mut net, &[0, 2]);
    let epoch = |net: &Net| {
        net.nodes[0]
            .broker
            .as_ref()
            .unwrap()
            .cluster
            .as_ref()
            .unwrap()
            .raft()
            .epoch()
    };
    assert!(net.run(10_000, |net| epoch(net) > Epoch(1 << 20)));
    outage(&mut net);
    start(&mut net, &[0, 1]);
    assert!(!net.run(30_000, |net| has_led(net, 0) || has_led(net, 1)));
}

#[test]
fn old_quorum_that_formed_without_the_forced_node_ends_when_that_starts() {
    let mut net = forced_onto_a_stale_node();
    start(&mut net, &[0, 1]);
    net.run(15_000, |_| false);
    assert!(has_led(&net, 0) || has_led(&net, 1));
    start(&mut net, &[2]);
    assert!(net.run(10_000, |net| {
        net.nodes[..2].iter().all(|node| node.broker.is_none())
    }));
    for at in [0, 1] {
        let last = net.nodes[at].events.last();
        assert!(
            matches!(last, Some(Event::Fatal { message }) if message.contains("restart it")),
            "{last:?}"
        );
        net.kill(at);
    }
    net.run(3_000, |_| false);
    start(&mut net, &[0, 1]);
    assert_whole(&mut net, 1);
}

#[test]
fn old_disk_keeps_a_replica_that_only_the_lost_metadata_assigned_to_it() {
    let mut net = cluster();
    create_on(&mut net, "moved", 1);
    net.produce(0, "moved", "one");
    net.kill(2);
    net.run(5_000, |_| false);
    let partition = ReassignablePartition::default().with_replicas(Some(vec![1]));
    let topic = ReassignableTopic::default()
        .with_name("moved".to_owned().into())
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    assert_eq!(net.round_trip(0, 0, &request).error_code, 0);
    net.run(20_000, |_| false);
    assert_eq!(net.leader(0, "moved"), Some(0));
    outage(&mut net);
    force(&mut net, 2, None);
    start(&mut net, &ALL);
    assert_whole(&mut net, 1);
    let mut paths = net.nodes[0].disk.paths().into_iter();
    assert!(
        paths.any(|path| path.starts_with("moved-0.")
            && path.ends_with("-stray/00000000000000000000.log"))
    );
}

/// Cluster seed 0xb41b1.
#[test]
fn directory_without_a_topic_id_is_a_stray_only_if_a_partition_has_its_name() {
    let mut net = cluster();
    create_on(&mut net, "moved", 1);
    net.kill(0);
    for name in ["moved-0", "moved-1"] {
        let (disk, dir) = (
            &mut net.nodes[0].disk,
            FilePath::root(LogDirId(0)).join(name),
        );
        disk.run(FileOp::CreateDir { dir }).unwrap();
        disk.put(&format!("{name}/0.log"), b"");
    }
    start(&mut net, &[0]);
    net.run(15_000, |_| false);
    let paths = net.nodes[0].disk.paths().into_iter();
    let paths: Vec<_> = paths.filter(|it| it.starts_with("moved-")).collect();
    assert!(paths[0].starts_with("moved-0.") && paths[0].ends_with("-stray/0.log"));
    assert_eq!(paths[1..], ["moved-1/0.log"]);
}

#[test]
fn request_cannot_make_voters_take_themselves_for_superseded() {
    let mut net = cluster();
    for epoch in [1 << 20, 1 << 22, i32::MAX] {
        let request = wire::end_request(&EndQuorumEpochRequest {
            cluster_id: None,
            leader: NodeId(1),
            epoch: Epoch(epoch),
            preferred: Vec::new(),
            endpoints: Vec::new(),
        });
        for at in ALL {
            net.round_trip_on(
                super::cluster::REPLICA,
                at,
                wire::END_QUORUM_EPOCH,
                &request,
            );
        }
    }
    assert_whole(&mut net, 1);
}

#[test]
fn restored_disk_rejoins_after_an_admission_that_was_interrupted_anywhere() {
    for (at, done) in ALL.into_iter().zip(1..) {
        let mut net = cluster();
        let backup = net.nodes[at].disk.clone();
        assert_eq!(net.produce(0, "orders", "two"), 1);
        outage(&mut net);
        net.nodes[at].disk = backup;
        let interrupted = read(&net, at).admit_restored([1; 16]).unwrap();
        apply(&mut net, at, &interrupted.changes()[..done]);
        let plan = read(&net, at).admit_restored([2; 16]).unwrap();
        assert!(!plan.loses_data());
        apply(&mut net, at, plan.changes());
        let other = (at + 1) % 3;
        start(&mut net, &[at, other]);
        assert!(
            !net.run(10_000, |net| has_led(net, at) || has_led(net, other)),
            "a restored disk voted"
        );
        start(&mut net, &[(at + 2) % 3]);
        assert_whole(&mut net, 2);
    }
}

#[test]
fn restored_disk_serves_the_partitions_that_have_no_other_replica() {
    let mut net = cluster();
    create_on(&mut net, "single", 2);
    assert_eq!(net.produce(0, "single", "kept"), 0);
    let backup = net.nodes[2].disk.clone();
    assert_eq!(net.produce(0, "single", "lost"), 1);
    net.kill(2);
    net.nodes[2].disk = Disk::default();
    start(&mut net, &[2]);
    assert_whole(&mut net, 1);
    assert_eq!(net.leader(0, "single"), None, "an empty disk was elected");
    net.kill(2);
    net.nodes[2].disk = backup;
    let plan = read(&net, 2).admit_restored([1; 16]).unwrap();
    assert!(plan.loses_data() && plan.report().contains(&"  single: 0".to_owned()));
    apply(&mut net, 2, plan.changes());
    start(&mut net, &[2]);
    assert_whole(&mut net, 2);
    assert_eq!(net.produce(0, "single", "next"), 1);
}

#[test]
fn controller_lost_between_the_steps_of_its_disk_replacement_can_be_removed() {
    let mut net = cluster();
    net.kill(2);
    net.nodes[2].disk = Disk::default();
    start(&mut net, &[2]);
    assert!(net.run(60_000, |net| voters(net, 0).len() == 2
        || voters(net, 1).len() == 2));
    net.kill(2);
    net.run(15_000, |_| false);
    assert_eq!(voters(&net, 0).len(), 2);
    let is_warning = |event: &Event| matches!(event, Event::QuorumWarning { message } if message.contains("controller 3 is out"));
    assert!(net.nodes[0].events.iter().any(is_warning));
    let request = RemoveRaftVoterRequestData::default()
        .with_cluster_id(None)
        .with_voter_id(3)
        .with_voter_directory_id(Uuid([9; 16]).into());
    assert_eq!(net.round_trip(0, 0, &request).error_code, 0);
    start(&mut net, &[2]);
    net.await_ready();
    net.run(15_000, |_| false);
    assert_eq!(
        voters(&net, 0).len(),
        2,
        "a removed controller added itself"
    );
}

#[test]
fn first_identity_and_vote_are_written_again_after_their_fsync_failed() {
    for name in [META_PROPERTIES, "__cluster_metadata-0/quorum-state"] {
        // The page cache after the first start. A harmless edit tags content that never reaches the disk.
        let mut disk = Host::start(Disk::default(), 1, &[]).disk;
        for path in disk.paths() {
            if path != META_PROPERTIES && (!path.contains('/') || path.ends_with("synced-mark")) {
                disk.remove(&path);
            }
        }
        if name == META_PROPERTIES {
            // Another comment character: a start knows its own file from Kafka's by the length.
            disk.tamper(name, |file| file[0] = b'!');
        } else {
            disk.tamper(name, |file| file.push(b'\n'));
        }
        let tagged = disk.content(name).unwrap().to_vec();
        let mut host = Host::start(disk, 2, &[]);
        host.create("orders");
        assert_eq!(host.produce("orders", -1, &["one"]), (0, 0));
        let mut disk = host.disk;
        if disk.content(name).unwrap() == tagged {
            disk.put(name, b"");
        }
        let mut host = Host::start(disk, 3, &[]);
        assert!(
            host.events.contains(&Event::Ready),
            "{name}: {:?}",
            host.events
        );
        assert_eq!(host.end_offset("orders"), 1);
    }
}

fn salvage(net: &Net, at: usize) -> Result<Plan, RecoverError> {
    let mut scratch = net.nodes[at].disk.clone();
    scratch.kill();
    let meta = MetaProperties::parse(scratch.content(META_PROPERTIES).unwrap()).unwrap();
    salvage_metadata(meta, net.now, &mut |op| scratch.run(op))
}

#[test]
fn node_that_set_its_metadata_log_aside_bootstraps_no_cluster() {
    let mut net = cluster();
    outage(&mut net);
    net.nodes[0]
        .disk
        .tamper("__cluster_metadata-0/quorum-state", |bytes| bytes[20] ^= 1);
    for at in [1, 2] {
        net.nodes[at].disk = Disk::default();
    }
    start(&mut net, &ALL);
    net.run(30_000, |_| false);
    assert!(!ALL.into_iter().any(|at| has_led(&net, at)));
    outage(&mut net);
    let error = salvage(&net, 0).unwrap_err().to_string();
    assert!(error.contains("set aside"), "{error}");
}

#[test]
fn salvage_keeps_every_replica_of_a_lost_topic_and_suspends_retention() {
    let mut net = cluster();
    net.create(0, "other");
    net.run(1_000, |_| false);
    outage(&mut net);
    let path = "__cluster_metadata-0/00000000000000000000.log";
    net.nodes[0].disk.tamper(path, |log| {
        let at = log.windows(6).position(|it| it == b"orders").unwrap();
        log[at] ^= 1;
    });
    let plan = salvage(&net, 0).unwrap();
    apply(&mut net, 0, plan.changes());
    start(&mut net, &ALL);
    assert_whole(&mut net, 1);
    let cluster = net.nodes[0]
        .broker
        .as_ref()
        .unwrap()
        .cluster
        .as_ref()
        .unwrap();
    for topic in ["orders", "other"] {
        assert_eq!(cluster.topic_config(topic).retention_ms, None);
    }
}
