//! The resident memory of a broker whose clients do not read.

use std::{fs, time::Duration};

use seedlog_core::protocol::{
    encode_request,
    messages::{
        FetchRequestData,
        wire::fetch_request::{FetchPartition, FetchTopic},
    },
};
use seedlog_test_support::{
    broker::Site,
    paths::temp_dir,
    raw::{Batch, Connection},
};

const TOPIC: &str = "cold";
const PARTITIONS: i32 = 50;

pub(crate) fn peak_rss_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    rest.split_whitespace()
        .next()
        .unwrap()
        .parse::<u64>()
        .unwrap()
        / 1024
}

#[test]
fn hundred_stalled_fetches_of_50_mb_stay_within_the_memory_budget() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "log.retention.ms=-1");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    assert_eq!(client.create_topic(TOPIC, PARTITIONS, &[]).unwrap(), 0);
    let batch = Batch::of(&[vec![7; 200_000]], 1).bytes;
    let batches: Vec<_> = (0..PARTITIONS)
        .map(|index| (index, batch.clone()))
        .collect();
    for _ in 0..7 {
        client.produce(TOPIC, 1, &batches).unwrap();
    }
    assert!(broker.stop().success());

    let broker = site.start();
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_partition_max_bytes(1 << 20)
    };
    let topic = FetchTopic::default()
        .with_topic(TOPIC.to_owned().into())
        .with_partitions((0..PARTITIONS).map(partition).collect());
    let request = encode_request(
        11,
        1,
        "stalled",
        &FetchRequestData::default().with_topics(vec![topic]),
    )
    .unwrap();
    let mut stalled = [(); 100].map(|()| Connection::to(broker.address()));
    for client in &mut stalled {
        client.send_bytes(&request).unwrap();
    }
    for client in &stalled {
        assert!(client.wait(Duration::from_secs(120)).unwrap());
    }
    assert_eq!(Connection::to(broker.address()).values(TOPIC).len(), 7);
    assert!(stalled[0].receive().unwrap().1.len() > 50_000_000);
    let peak = peak_rss_mib(broker.pid());
    println!("peak RSS {peak} MiB");
    assert!(peak <= 256);
}
