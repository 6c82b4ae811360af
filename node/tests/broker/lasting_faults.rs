//! Small faults that never end harm nobody: every node pauses for 0.4 s every 9 s, and some requests to the store fail.

use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Mutex,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use seedlog::client::ClientSecurity;
use seedlog_test_support::{
    features::eventually,
    node::Node,
    paths::temp_dir,
    raw::{Connection, PartitionMetadata},
    s3::{MockS3, SlowDowns},
    status::{HTTP, Status, assert_ready},
    trio::metadata_of,
};

use crate::writer::{RECORD_BYTES, Target, Writer};

const TOPIC: &str = "orders";
const SHORT_PAUSE: Duration = Duration::from_millis(400);
const PAUSE_PERIOD: Duration = Duration::from_secs(9);

/// Three nodes with the default timeouts. A node is not paused while the test holds its lock.
struct Cluster {
    nodes: Vec<Mutex<Node>>,
    addresses: Vec<SocketAddr>,
    log_dirs: Vec<PathBuf>,
}

impl Cluster {
    fn start(dir: &Path, configure: impl Fn(&mut Node)) -> Self {
        let settings = format!("{HTTP}default.replication.factor=3\nmin.insync.replicas=2\n");
        let mut nodes = Node::voters(dir, 3, &settings);
        nodes.iter_mut().for_each(configure);
        Node::start_together(&mut nodes);
        Self {
            addresses: nodes.iter().map(|node| node.site.address()).collect(),
            log_dirs: nodes.iter().map(|node| node.site.log_dir()).collect(),
            nodes: nodes.into_iter().map(Mutex::new).collect(),
        }
    }

    fn create(&self, partitions: i32, configs: &[(&str, &str)]) -> Target {
        let mut client = Connection::to(self.addresses[0]);
        let created = client.create_replicated(TOPIC, (partitions, 3), configs);
        assert_eq!(created.unwrap(), 0);
        self.await_healthy();
        let addresses: Vec<_> = self.addresses.iter().map(ToString::to_string).collect();
        Target {
            bootstrap: addresses.join(","),
            security: ClientSecurity::default(),
            topic: TOPIC,
            partitions,
        }
    }

    /// Pauses the nodes in turn for as long as `body` runs.
    fn with_pauses<T>(&self, body: impl FnOnce() -> T) -> T {
        let (running, stopped) = mpsc::channel::<()>();
        thread::scope(|scope| {
            scope.spawn(move || {
                for node in self.nodes.iter().cycle() {
                    let rest = PAUSE_PERIOD / 3 - SHORT_PAUSE;
                    if stopped.recv_timeout(rest) != Err(RecvTimeoutError::Timeout) {
                        return;
                    }
                    if let Ok(node) = node.try_lock() {
                        node.process().pause();
                        thread::sleep(SHORT_PAUSE);
                        node.process().resume();
                    }
                }
            });
            let _running = running;
            body()
        })
    }

    /// Follows the book, and returns how long that took.
    fn restart_in_turn(&self) -> Duration {
        let began = Instant::now();
        for node in &self.nodes {
            let mut node = node.lock().unwrap();
            assert!(node.stop().success());
            node.start();
            drop(node);
            self.await_healthy();
        }
        began.elapsed()
    }

    /// The check passes only with whole ISRs.
    fn await_healthy(&self) {
        Status::await_passed(self.addresses[0], &[]);
        for node in &self.nodes {
            assert_ready([&node.lock().unwrap().site]);
        }
    }

    fn first_partition(&self, at: SocketAddr) -> PartitionMetadata {
        eventually("metadata", || {
            metadata_of(TOPIC, at).ok()?.partitions.remove(&0)
        })
    }

    fn largest_replica_bytes(&self, partitions: i32) -> u64 {
        let replicas = self.log_dirs.iter().flat_map(|log_dir| {
            (0..partitions).map(move |index| log_dir.join(format!("{TOPIC}-{index}")))
        });
        replicas.map(|replica| bytes_below(&replica)).max().unwrap()
    }
}

fn bytes_below(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| bytes_below(&entry.path()))
            .sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn follower_returns_after_one_long_pause_although_short_ones_go_on() {
    let dir = temp_dir();
    let cluster = Cluster::start(dir.path(), |_| {});
    let target = cluster.create(1, &[]);
    let leader = cluster
        .first_partition(cluster.addresses[0])
        .leader
        .unwrap();
    let follower = leader % 3 + 1;
    let index = |id: i32| usize::try_from(id - 1).unwrap();
    let at_leader = cluster.addresses[index(leader)];
    let is_in_sync = || {
        cluster
            .first_partition(at_leader)
            .in_sync
            .contains(&follower)
    };
    let writer = Writer::start(&target);

    cluster.with_pauses(|| {
        thread::sleep(PAUSE_PERIOD / 3);
        let node = cluster.nodes[index(follower)].lock().unwrap();
        node.process().pause();
        eventually("a smaller ISR", || (!is_in_sync()).then_some(()));
        node.process().resume();
        drop(node);
        let slow = format!("broker {follower} fetches much more slowly");
        Status::await_failed(at_leader, &[], &[&slow]);

        eventually("the follower to return", || is_in_sync().then_some(()));
        cluster.await_healthy();
    });
    target.assert_holds(&writer.finish());
}

/// `SEEDLOG_SECONDS` sets another duration.
#[test]
#[ignore = "ten minutes: .ci/long lasting-faults"]
fn cluster_endures_pauses_store_errors_and_rolling_restarts() {
    const PARTITIONS: i32 = 3;
    const SEGMENT_BYTES: u64 = 128 << 10;
    /// The local retention, the active segment, and the segments that await their upload, proof or deletion.
    const REPLICA_BYTES_MAX: u64 = 6 * SEGMENT_BYTES;
    /// Also the writes of about a minute, for a restarted node.
    const REPLICA_PEAK_BYTES_MAX: u64 = REPLICA_BYTES_MAX + (2 << 20);

    let seconds = env::var("SEEDLOG_SECONDS").map_or(600, |text| text.parse().unwrap());
    let (dir, s3) = (temp_dir(), MockS3::start());
    s3.state().slow_downs = SlowDowns::Percent(3);
    let cluster = Cluster::start(dir.path(), |node| {
        s3.store().attach(&mut node.site);
        node.site.configure(
            "remote.log.manager.task.interval.ms=1000\nlog.retention.check.interval.ms=1000\n\
             log.segment.delete.delay.ms=1000\nseedlog.remote.upload.max.wait.ms=10000\n\
             seedlog.remote.sweep.interval.ms=30000",
        );
    });
    let configs = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", &SEGMENT_BYTES.to_string()),
        ("local.retention.bytes", &(2 * SEGMENT_BYTES).to_string()),
    ];
    let target = cluster.create(PARTITIONS, &configs);
    let (writer, began) = (Writer::start(&target), Instant::now());

    cluster.with_pauses(|| {
        let mut peak = 0;
        for third in 1..=3 {
            while began.elapsed().as_secs() < seconds * third / 3 {
                peak = peak.max(cluster.largest_replica_bytes(PARTITIONS));
                assert!(peak <= REPLICA_PEAK_BYTES_MAX, "a replica has {peak} bytes");
                thread::sleep(Duration::from_millis(500));
            }
            if third < 3 {
                println!("rolling restart: {:.1?}", cluster.restart_in_turn());
            }
        }
        // The writes and the faults go on.
        cluster.await_healthy();
        let last = eventually("bounded disks", || {
            Some(cluster.largest_replica_bytes(PARTITIONS))
                .filter(|bytes| *bytes <= REPLICA_BYTES_MAX)
        });
        let written = writer.finish();
        let bytes = u64::try_from(written.rounds * RECORD_BYTES).unwrap();
        println!(
            "{written:?} in {:.0?}: {bytes} bytes per partition",
            began.elapsed()
        );
        println!("largest replica: {last} bytes at the end, {peak} at most");
        assert!(
            bytes > REPLICA_BYTES_MAX,
            "too few writes to test the bound"
        );
        target.assert_holds(&written);
        cluster.await_healthy();
    });
    let log_dirs: Vec<_> = cluster
        .log_dirs
        .iter()
        .map(|dir| bytes_below(dir))
        .collect();
    let store = s3.state();
    println!("log directories: {log_dirs:?} bytes");
    println!(
        "store: {} of {} requests failed",
        store.rejected, store.requests
    );
    assert!(store.rejected > 0);
}
