//! Partition counts above the limits on concurrent opens and closes, group commit size and file descriptors.

use std::time::Duration;

use seedlog_test_support::{
    broker::{Process, Site},
    paths::temp_dir,
    preload,
    raw::{Batch, Connection},
};

const PARTITIONS: i32 = 1100;

fn value(partition: i32, offset: i64) -> Vec<u8> {
    format!("{partition}@{offset}").into_bytes()
}

fn append_to_all(broker: &Process, offset: i64) {
    let batch = |partition| (partition, Batch::of(&[value(partition, offset)], -1).bytes);
    let batches: Vec<_> = (0..PARTITIONS).map(batch).collect();
    let produced = Connection::to(broker.address())
        .produce("t", -1, &batches)
        .unwrap();
    assert_eq!(produced.len(), batches.len());
    for partition in produced {
        assert_eq!((partition.error, partition.base_offset), (0, offset));
    }
}

#[test]
fn many_partitions_survive_a_kill_and_a_clean_shutdown() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let start = || site.start_under(&["sh", "-c", "ulimit -n 512 && \"$@\"; exit", "sh"]);
    let broker = start();
    assert_eq!(
        Connection::to(broker.address())
            .create_topic("t", PARTITIONS, &[])
            .unwrap(),
        0
    );
    append_to_all(&broker, 0);
    broker.kill();

    let broker = start();
    append_to_all(&broker, 1);
    assert!(broker.stop().success());

    let broker = start();
    append_to_all(&broker, 2);
    let mut client = Connection::to(broker.address());
    for partition in 0..PARTITIONS {
        let batches = client.read_all("t", partition, 0).unwrap();
        let values: Vec<_> = batches.iter().flat_map(Batch::values).collect();
        assert_eq!(values, [0, 1, 2].map(|offset| value(partition, offset)));
    }
}

#[test]
fn metadata_commits_while_the_fsyncs_of_partitions_occupy_every_disk_thread() {
    let dir = temp_dir();
    let mut site = Site::standalone(dir.path(), "seedlog.disk.stall.timeout.ms=0");
    let disk = preload::install(&mut site);
    let broker = site.start();
    let [mut admin, mut producer] = [0; 2].map(|_| Connection::to(broker.address()));
    assert_eq!(admin.create_topic("t", 50, &[]).unwrap(), 0);

    disk.hang_partitions();
    let batches = Vec::from_iter((0..50).map(|at| (at, Batch::of(&[value(at, 0)], -1).bytes)));
    producer.send_produce("t", -1, &batches).unwrap();
    for round in 1..=10 {
        assert!(!producer.wait(Duration::from_millis(50)).unwrap());
        admin.configure_topic("t", "retention.bytes", &format!("{round}000000"));
    }

    disk.resume();
    producer.receive().unwrap();
}
