//! The CPU time of the event loop's thread, which limits a node, without and with an I/O thread.

use std::{
    env, fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{broker::FlushPolicy, features::eventually, node::Node, paths};

use crate::{
    Plan,
    batch::{Request, batch},
    client::Client,
    cluster::{Cluster, describe_partitions, produce},
    report::{median, sorted},
    rounds,
};

const BATCH_BYTES: usize = 16 << 10;
/// Of each broker. A request has a batch for each.
const PARTITIONS: usize = 6;
const IN_FLIGHT: usize = 5;
const FETCH_BYTES: usize = 1 << 20;
const SMALL_REQUEST_BYTES: usize = 1 << 10;
const SMALL_ROUND: Duration = Duration::from_secs(2);

/// A binary and its settings.
struct Side {
    name: &'static str,
    binary: PathBuf,
    settings: &'static str,
}

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let dir = scratch.join(format!("loop-{}", std::process::id()));
    let side = |name, binary, settings| Side {
        name,
        binary,
        settings,
    };
    let mut sides = vec![
        side("Defaults", paths::binary(), ""),
        side("2 threads", paths::binary(), "num.network.threads=2"),
    ];
    let baseline = env::var_os("SEEDLOG_BENCH_BASELINE");
    sides.extend(baseline.map(|binary| side("Baseline", binary.into(), "")));
    let names: Vec<&str> = sides.iter().map(|side| side.name).collect();
    let compare = |title: &str, columns: [&str; 3], measure: &dyn Fn(&Side) -> Vec<f64>| {
        rounds::compare(title, plan.rounds, &names, &columns, |side| {
            let sample = measure(&sides[side]);
            fs::remove_dir_all(&dir).unwrap();
            rustix::fs::sync();
            sample
        });
    };
    let per_gb = ["MB/s", "Loop, CPU s/GB", "All threads, CPU s/GB"];
    let per_request = ["p50 µs", "Loop, CPU µs", "All threads, CPU µs"];
    for (name, policy) in [
        ("no fsync", FlushPolicy::Replicated),
        ("fsync", FlushPolicy::Durable),
    ] {
        compare(&format!("Produce, {name}"), per_gb, &|side| {
            produce_flat_out(&start(&dir, side, 1, policy), 1, plan.bytes)
        });
        compare(&format!("Three replicas, {name}"), per_gb, &|side| {
            produce_flat_out(&start(&dir, side, 3, policy), 3, plan.bytes / 3)
        });
        compare(
            &format!("One small request, {name}"),
            per_request,
            &|side| produce_one_at_a_time(&start(&dir, side, 1, policy)),
        );
    }
    compare("Fetch of a backlog", per_gb, &|side| {
        fetch_backlog(start(&dir, side, 1, FlushPolicy::Replicated), plan.bytes)
    });
}

fn start(dir: &Path, side: &Side, brokers: usize, policy: FlushPolicy) -> Cluster {
    let settings = format!("{}{}", policy.setting(), side.settings);
    let mut nodes = Node::voters(dir, brokers, &settings);
    for node in &mut nodes {
        node.site.install(&side.binary);
    }
    Cluster::of(nodes)
}

/// Creates the topic with a replica on each broker. Returns a client for each leader, and its open partitions.
fn create_topic(cluster: &Cluster, brokers: usize, partitions: usize) -> Vec<(Client, Vec<usize>)> {
    cluster.create_topic(brokers * partitions, brokers);
    let client_of = |id| {
        let mut client = cluster.connect_to(id);
        let led = eventually("writable partitions", || {
            let all = describe_partitions(&mut client);
            let led = all.iter().filter(|it| it.leader == Some(id));
            let led: Vec<usize> = led.map(|it| it.partition).collect();
            let written = produce(&mut client, &led, &batch(SMALL_REQUEST_BYTES));
            (written.len() == partitions).then_some(led)
        });
        (client, led)
    };
    (1..=brokers).map(client_of).collect()
}

/// Runs `work`, which returns a byte count. CPU time is summed over the brokers.
fn cost_per_gb(cluster: &Cluster, work: impl FnOnce() -> u64) -> Vec<f64> {
    let (before, begin) = (cluster.usage(), Instant::now());
    let gigabytes = work() as f64 / 1e9;
    let (seconds, after) = (begin.elapsed().as_secs_f64(), cluster.usage());
    vec![
        gigabytes * 1e3 / seconds,
        (after.loop_cpu - before.loop_cpu).as_secs_f64() / gigabytes,
        (after.cpu - before.cpu).as_secs_f64() / gigabytes,
    ]
}

fn produce_flat_out(cluster: &Cluster, brokers: usize, bytes: u64) -> Vec<f64> {
    let mut clients = create_topic(cluster, brokers, PARTITIONS);
    let mut send = |bytes: u64| {
        thread::scope(|scope| {
            for (client, partitions) in &mut clients {
                let requests = [Request::for_partitions(&batch(BATCH_BYTES), partitions, -1)];
                let share = bytes / brokers as u64;
                scope.spawn(move || client.produce(&requests, share, IN_FLIGHT, true));
            }
        });
        bytes
    };
    // The journal grows to its size.
    send(bytes / 8);
    cost_per_gb(cluster, || send(bytes))
}

fn produce_one_at_a_time(cluster: &Cluster) -> Vec<f64> {
    let (mut client, _) = create_topic(cluster, 1, 1).remove(0);
    let requests = [Request::new(SMALL_REQUEST_BYTES, 0, -1)];
    let (before, begin, mut micros) = (cluster.usage(), Instant::now(), Vec::new());
    while begin.elapsed() < SMALL_ROUND {
        let sent = Instant::now();
        client.produce(&requests, 1, 1, true);
        micros.push(sent.elapsed().as_secs_f64() * 1e6);
    }
    let (after, count) = (cluster.usage(), micros.len() as f64);
    vec![
        median(&sorted(micros.into_iter())),
        (after.loop_cpu - before.loop_cpu).as_secs_f64() * 1e6 / count,
        (after.cpu - before.cpu).as_secs_f64() * 1e6 / count,
    ]
}

/// Reads a cached log once. After a restart, the broker verifies every batch before it serves it.
fn fetch_backlog(cluster: Cluster, bytes: u64) -> Vec<f64> {
    let (mut producer, _) = create_topic(&cluster, 1, 1).remove(0);
    let requests = [Request::new(BATCH_BYTES, 0, -1)];
    producer.produce(&requests, bytes, IN_FLIGHT, true);
    let cluster = cluster.restart();
    let mut consumer = cluster.connect();
    let one_more = || produce(&mut consumer, &[0], &batch(BATCH_BYTES)).pop();
    eventually("an open log", one_more);
    cost_per_gb(&cluster, || consumer.fetch(bytes / 10 * 9, FETCH_BYTES).1)
}
