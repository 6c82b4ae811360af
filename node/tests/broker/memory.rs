//! The resident memory of a broker whose clients do not read, or all write at once.

use std::{fs, thread, time::Duration};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use seedlog_core::protocol::{
    encode_request,
    messages::{
        FetchRequestData,
        wire::fetch_request::{FetchPartition, FetchTopic},
    },
};
use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    paths::temp_dir,
    raw::{Batch, Connection, produced},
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

#[test]
fn burst_of_producers_on_io_threads_stays_within_the_budget_and_returns_its_memory() {
    for bytes in [100_000, 60_000] {
        burst(1_500, bytes);
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn burst_of_5000_producers_stays_within_the_budget_and_returns_its_memory() {
    for bytes in [100_000, 60_000] {
        burst(5_000, bytes);
    }
}

/// Each producer sends two requests at once, and leaves. Four I/O threads serve them within a budget of 32 MiB.
fn burst(producers: usize, bytes: usize) {
    let files = getrlimit(Resource::Nofile);
    let current = files.maximum;
    setrlimit(Resource::Nofile, Rlimit { current, ..files }).unwrap();
    let dir = temp_dir();
    let mut site = Site::standalone(dir.path(), "seedlog.memory.budget.bytes=33554432\n");
    site.pretend_cores(4);
    let broker = site.start();
    let connect = |_| {
        let mut client = Connection::to(broker.address());
        client.await_topic(TOPIC);
        client
    };
    let mut clients: Vec<Connection> = (0..producers).map(connect).collect();
    let (idle, batch) = (broker.memory_mib("VmRSS"), Batch::of(&[vec![7; bytes]], 1));
    let request = [(0, batch.bytes)];
    thread::scope(|scope| {
        for some in clients.chunks_mut(50) {
            scope.spawn(|| {
                for client in &mut *some {
                    client.send_produce(TOPIC, -1, &request).unwrap();
                    client.send_produce(TOPIC, -1, &request).unwrap();
                }
                for client in some {
                    let errors = [(); 2].map(|()| produced(&client.receive().unwrap().1)[0].error);
                    assert_eq!(errors, [0, 0]);
                }
            });
        }
    });
    drop(clients);
    let rise = |field| broker.memory_mib(field).saturating_sub(idle);
    println!("peak {} MiB, then {} MiB", rise("VmHWM"), rise("VmRSS"));
    assert!(
        rise("VmHWM") <= 32 + (producers as u64 * 8).div_ceil(1024),
        "8 KiB per connection"
    );
    wait_until("the memory to return", || rise("VmRSS") <= 32);
}
