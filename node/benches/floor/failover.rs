//! Measures creation time, idle CPU and failover time of many replicated partitions on three brokers.
//!
//! Inode allocation is slow on ext4 after many deletions. Nothing is therefore deleted until the end, and a run within minutes of
//! another is slower.

use std::{
    collections::BTreeSet,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::{
    Plan,
    batch::batch,
    client::Client,
    cluster::{Cluster, describe_partitions, produce},
    report::{median, sorted},
};

/// Measures with default timeouts. Returns whether writes always resumed within [`LIMIT_SECONDS`].
pub(crate) fn run(plan: &Plan, scratch: &Path) -> bool {
    let dir = scratch.join(format!("failover-{}", std::process::id()));
    let mut slowest: f64 = 0.0;
    for partitions in BTreeSet::from([3, plan.failover.max(3)]) {
        for (victim, is_controller) in [("a broker", false), ("the active controller", true)] {
            println!(
                "\nthree brokers, {partitions} partitions of three replicas; {victim} is killed"
            );
            let dir = dir.join(format!("{partitions}-{is_controller}"));
            slowest = slowest.max(measure(is_controller, partitions, &dir));
        }
    }
    std::fs::remove_dir_all(&dir).unwrap();
    println!("slowest failover: {slowest:.2} s; limit {LIMIT_SECONDS} s");
    slowest <= LIMIT_SECONDS
}

/// Returns the seconds from the kill until every partition that the victim led has acknowledged a batch.
fn measure(is_controller: bool, partitions: usize, dir: &Path) -> f64 {
    let begin = Instant::now();
    let mut cluster = Cluster::start(dir);
    println!(
        "  started on empty folders within {:.2} s",
        begin.elapsed().as_secs_f64()
    );

    let batch = batch(1024);
    let begin = Instant::now();
    let before = cluster.usage();
    cluster.create_topic(partitions, 3);
    let created = begin.elapsed();
    let all: Vec<usize> = (0..partitions).collect();
    let first = await_acknowledged(&cluster, &all, &batch, begin);
    let cpu = cluster.usage().cpu.saturating_sub(before.cpu);
    println!(
        "  created within {:.2} s; each had acknowledged a batch after {:.2} s; {:.2} CPU-s",
        created.as_secs_f64(),
        first.last().copied().unwrap_or_default(),
        cpu.as_secs_f64()
    );
    await_all_in_sync(&cluster, partitions);
    if !is_controller {
        println!("  idle: {}", idle(&cluster));
    }

    let lost = describe_partitions(&mut cluster.connect());
    let (controller, _) = cluster.quorum_leader();
    let victim = if is_controller {
        controller
    } else {
        controller % 3 + 1
    };
    let led: Vec<usize> = lost
        .iter()
        .filter(|info| info.leader == Some(victim))
        .map(|info| info.partition)
        .collect();
    let healthy = await_acknowledged(&cluster, &led, &batch, Instant::now());
    println!(
        "  without a failure, its partitions acknowledge a batch each in {:.2} s",
        healthy[healthy.len() - 1]
    );
    let begin = Instant::now();
    cluster.kill(victim);
    let before = cluster.usage();
    let again = await_acknowledged(&cluster, &led, &batch, begin);
    let cpu = cluster.usage().cpu.saturating_sub(before.cpu);
    println!(
        "  after kill -9 of the leader of {}: the first acknowledged again after {:.2} s, half after {:.2} s, all after {:.2} s; {:.2} CPU-s",
        led.len(),
        again[0],
        median(&again),
        again[again.len() - 1],
        cpu.as_secs_f64()
    );
    again[again.len() - 1]
}

/// Measures the CPU time of all brokers without client requests.
fn idle(cluster: &Cluster) -> String {
    thread::sleep(Duration::from_secs(2));
    let before = cluster.usage();
    let begin = Instant::now();
    thread::sleep(IDLE);
    let elapsed = begin.elapsed().as_secs_f64();
    let after = cluster.usage();
    let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64();
    let sleeps = after.sleeps.saturating_sub(before.sleeps);
    format!(
        "{:.2} % of a core for all brokers, {:.0} wake-ups a second, {:.1} MiB",
        cpu / elapsed * 100.0,
        sleeps as f64 / elapsed,
        after.rss_kib as f64 / 1024.0
    )
}

/// Produces until each partition has acknowledged a batch. Returns the sorted times in seconds.
pub(crate) fn await_acknowledged(
    cluster: &Cluster,
    wanted: &[usize],
    batch: &Bytes,
    since: Instant,
) -> Vec<f64> {
    let mut waiting = wanted.to_vec();
    let mut times = Vec::new();
    let mut clients: Vec<Option<Client>> = (0..3).map(|_| None).collect();
    while !waiting.is_empty() {
        assert!(
            since.elapsed() < TIMEOUT,
            "{} partitions acknowledge nothing",
            waiting.len()
        );
        let leaders = describe_partitions(&mut cluster.connect());
        for id in (1..=3).filter(|id| cluster.runs(*id)) {
            let led: Vec<usize> = leaders
                .iter()
                .filter(|info| info.leader == Some(id) && waiting.contains(&info.partition))
                .map(|info| info.partition)
                .collect();
            if led.is_empty() {
                continue;
            }
            let client = clients[id - 1].get_or_insert_with(|| cluster.connect_to(id));
            let acknowledged = produce(client, &led, batch);
            let time = since.elapsed().as_secs_f64();
            times.extend(acknowledged.iter().map(|_| time));
            waiting.retain(|partition| !acknowledged.contains(partition));
        }
        thread::sleep(Duration::from_millis(BACKOFF_MS));
    }
    sorted(times.into_iter())
}

pub(crate) fn await_all_in_sync(cluster: &Cluster, partitions: usize) {
    let begin = Instant::now();
    loop {
        let describe_partitions = describe_partitions(&mut cluster.connect());
        if describe_partitions.len() == partitions
            && describe_partitions.iter().all(|info| info.in_sync == 3)
        {
            return;
        }
        assert!(begin.elapsed() < TIMEOUT, "replicas stay behind");
        thread::sleep(Duration::from_millis(20));
    }
}

const IDLE: Duration = Duration::from_secs(10);

const TIMEOUT: Duration = Duration::from_secs(120);

const BACKOFF_MS: u64 = 50;
const LIMIT_SECONDS: f64 = 1.5;
