//! Shuts a file system down under load, without a flush. No acknowledged batch may be lost or changed.
//!
//! That drops the page cache and the file system's uncommitted metadata. What has reached the device stays, so a missing flush of
//! the device's own cache is left to `sync_trace` and the simulator.
//!
//! Run it with `cargo test --test forced_shutdown`. It needs root for the loop devices, and `xfs_io`, whose `shutdown` works on ext4 too.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    broker::Site,
    data::{Rng, now_ms},
    paths,
    raw::{self, Batch, Connection},
};

const IMAGE_BYTES: u64 = 3 << 30;
const ROUNDS: u64 = 6;
const PRODUCERS: u64 = 4;
const IN_FLIGHT: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a round writes. Each request has one batch for every partition.
#[derive(Clone, Copy, Debug)]
struct Load {
    partitions: i32,
    batch_bytes: u64,
    /// The shutdown comes after between this many acknowledged bytes and twice as many.
    bytes_min: u64,
}

/// The first stays in the journal. The others go through it and in place, with direct writes if the machine reaches 200 MB/s.
const LOADS: [Load; 3] = [
    Load {
        partitions: 3,
        batch_bytes: 300,
        bytes_min: 1 << 20,
    },
    Load {
        partitions: 60,
        batch_bytes: 12_000,
        bytes_min: 200 << 20,
    },
    Load {
        partitions: 3,
        batch_bytes: 250_000,
        bytes_min: 200 << 20,
    },
];

/// The index of each acknowledged batch among the round's batches, by partition and offset.
type Acknowledged = BTreeMap<(i32, i64), usize>;

fn main() {
    let mut rng = Rng(now_ms().cast_unsigned());
    for mkfs in ["mkfs.ext4", "mkfs.xfs"] {
        let dir = paths::temp_dir();
        let disk = Disk::format(mkfs, dir.path());
        let site = Site::new(&dir.path().join("node"), None, "");
        site.configure(&format!("log.dirs={}/data\n", disk.root.display()));

        for (round, load) in (0..ROUNDS).zip(LOADS.iter().cycle()) {
            let topic = format!("round-{round}");
            let count = lose_power(&site, &disk, &topic, *load, &mut rng);
            println!("{mkfs}: all {count} acknowledged batches survive {load:?}");
        }
    }
    println!("{} passed, 0 failed", 2 * ROUNDS);
}

/// Returns the number of acknowledged batches.
fn lose_power(site: &Site, disk: &Disk, topic: &str, load: Load, rng: &mut Rng) -> usize {
    let process = site.start();
    let mut connection = Connection::to(site.address());
    let created = connection.create_topic(topic, load.partitions, &[("segment.bytes", "30000000")]);
    assert_eq!(created.expect("a response"), 0);

    // Their sizes differ, so that writes end anywhere in a block.
    let batches = Vec::from_iter((0..31).map(|_| {
        let len = load.batch_bytes + rng.roll() % 4096 % load.batch_bytes;
        let value = Vec::from_iter((0..len).map(|_| rng.roll().to_le_bytes()[0]));
        Batch::of(&[value], now_ms())
    }));
    let goal = load.bytes_min + rng.roll() % load.bytes_min;
    let (bytes, deadline) = (AtomicU64::new(0), Instant::now() + TIMEOUT);
    let acknowledged: Acknowledged = thread::scope(|scope| {
        let producers = Vec::from_iter((0..PRODUCERS).map(|_| {
            let (rng, batches, bytes) = (Rng(rng.roll()), &batches, &bytes);
            scope.spawn(move || produce(site.address(), (topic, load), batches, rng, bytes))
        }));
        while bytes.load(Ordering::Relaxed) < goal && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(1));
        }
        disk.shut_down();
        process.kill();
        let results = producers.into_iter().map(|producer| producer.join());
        results.flat_map(|it| it.expect("no panic")).collect()
    });
    assert!(bytes.into_inner() >= goal, "{}", site.read_log());

    disk.remount();
    let process = site.start();
    let mut connection = Connection::to(site.address());
    for partition in 0..load.partitions {
        let read = connection.read_after_start(topic, partition, 0);
        let read = read.unwrap_or_else(|error| panic!("{error}\n{}", site.read_log()));
        for (&(_, offset), &index) in acknowledged.range((partition, 0)..(partition + 1, 0)) {
            let found = read.get(usize::try_from(offset).expect("an offset"));
            let is_same =
                found.map(Batch::immutable_bytes) == Some(batches[index].immutable_bytes());
            assert!(is_same, "{topic}-{partition} has lost offset {offset}");
        }
    }
    assert_eq!(connection.delete_topic(topic).expect("a response"), 0);
    assert!(process.stop().success());
    acknowledged.len()
}

/// Keeps requests in flight until the broker is gone, and counts the acknowledged bytes.
fn produce(
    address: SocketAddr,
    (topic, load): (&str, Load),
    batches: &[Batch],
    mut rng: Rng,
    bytes: &AtomicU64,
) -> Acknowledged {
    let (mut acknowledged, mut pending) = (Acknowledged::new(), VecDeque::new());
    let mut connection = Connection::to(address);
    loop {
        while pending.len() < IN_FLIGHT {
            let index = usize::from(rng.roll().to_le_bytes()[0]) % batches.len();
            let request = (0..load.partitions).map(|it| (it, batches[index].bytes.clone()));
            // The next read fails too.
            let _ = connection.send_produce(topic, -1, &Vec::from_iter(request));
            pending.push_back(index);
        }

        let Ok((_, body)) = connection.receive() else {
            return acknowledged;
        };
        let index = pending.pop_front().expect("requests are in flight");
        for ack in raw::produced(&body).iter().filter(|ack| ack.error == 0) {
            acknowledged.insert((ack.partition, ack.base_offset), index);
            bytes.fetch_add(load.batch_bytes, Ordering::Relaxed);
        }
    }
}

/// A file system in an image file, which is unmounted on drop.
#[derive(Debug)]
struct Disk {
    image: PathBuf,
    root: PathBuf,
}

impl Disk {
    fn format(mkfs: &str, dir: &Path) -> Self {
        let (image, root) = (dir.join("image"), dir.join("disk"));
        let file = File::create(&image).expect("a temporary file");
        file.set_len(IMAGE_BYTES).expect("a sparse file");
        std::fs::create_dir(&root).expect("a temporary directory");
        run(Command::new(mkfs).arg("-q").arg(&image));

        let disk = Self { image, root };
        disk.mount();
        disk
    }

    /// Fails all further I/O, and drops what is not on the device yet, the file system's own log too.
    fn shut_down(&self) {
        run((Command::new("xfs_io").args(["-x", "-c", "shutdown"])).arg(&self.root));
    }

    fn remount(&self) {
        run(Command::new("umount").arg(&self.root));
        self.mount();
    }

    fn mount(&self) {
        run((Command::new("mount").args(["-o", "loop"])).args([&self.image, &self.root]));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.root).status();
    }
}

fn run(command: &mut Command) {
    let output = command.output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
}
