//! Fills a broker's disk. Acknowledged records stay readable, also after `kill -9`, and writes resume without intervention once
//! data is deleted.
//!
//! Run it with `cargo test --test full_disk`. It re-executes itself in a user namespace to mount a small file system, and fails if
//! user namespaces are unavailable.

use std::{
    fs,
    io::Write as _,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::fs::{FallocateFlags, fallocate};
use seedlog_test_support::{
    broker::{Process, Site},
    data::now_ms,
    paths,
    raw::{Batch, Connection},
    shell,
    status::{HTTP, Status, assert_ready, has_condition},
    trio::{PARTITIONS, TOPIC, Trio},
};

/// The environment variable that holds the mount point.
const MOUNTED: &str = "SEEDLOG_SMALL_DISK";
const DISK: &str = "size=64m";
const BATCH_BYTES: usize = 256 << 10;
const STORAGE_ERROR: i16 = 56;
const TIMEOUT: Duration = Duration::from_secs(60);

fn main() {
    if let Some(root) = std::env::var_os(MOUNTED) {
        relieve(Path::new(&root));
        name_the_follower(Path::new(&root));
        hand_over(Path::new(&root));
        drain(Path::new(&root));
        fill(Path::new(&root));
        return;
    }
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("full-disk");
    fs::create_dir_all(&dir).expect("a directory below target/ can be created");
    let mount = |rest: &str| {
        let script = format!("mount -t tmpfs -o {DISK} seedlog \"$0\" && {rest}");
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c", &script]);
        command.arg(&dir);
        command
    };
    let may_mount = mount("true")
        .output()
        .is_ok_and(|tried| tried.status.success());
    assert!(
        may_mount,
        "cannot mount a tmpfs: this test needs unshare and user namespaces"
    );
    let own = std::env::current_exe().expect("this program has a path");
    let status = mount("exec \"$1\"")
        .arg(own)
        .env(MOUNTED, &dir)
        .status()
        .expect("it could be started a moment ago");
    assert!(status.success(), "{status}");
}

/// Only node 1 has the small disk, and its share of the records would not fit.
fn relieve(root: &Path) {
    const RECORDS: usize = 104_000;
    let (dir, small) = (paths::temp_dir(), root.join("relieved"));
    let mut trio = Trio::with(dir.path(), 9_000, None, HTTP);
    (trio.site(1)).configure(&format!("log.dirs={}\n", small.display()));
    trio.start(&[1, 2, 3]);
    let address = trio.addresses()[1].to_string();
    let created = shell::run(
        &address,
        "topic create t --partitions 12 --replication-factor 2",
        b"",
    );
    assert!(created.status.success(), "{created:?}");

    let mut producer = shell::command(&address, "produce -t t --key-separator :");
    let mut producer = producer
        .stdin(Stdio::piped())
        .spawn()
        .expect("the binary exists");
    let mut input = producer.stdin.take().expect("it is piped");
    let mut least_free = u64::MAX;
    for number in 0..RECORDS {
        let line = format!("{number}:{:0985}\n", 0);
        input.write_all(line.as_bytes()).expect("the producer runs");
        // A removed replica's files stay for a minute, so the last part of the disk must take longer than that to fill.
        if number > RECORDS / 2 && number % 250 == 0 {
            thread::sleep(Duration::from_secs(1));
            let volume = rustix::fs::statvfs(root).expect("it is mounted");
            least_free = least_free.min(volume.f_bavail * volume.f_frsize);
            assert!(
                !has_condition(trio.site(1), "disk_full"),
                "after {number} records"
            );
        }
    }
    drop(input);
    assert!(producer.wait().expect("it was started").success());

    let consumed = shell::run(&address, "consume -t t --from-beginning -e", b"");
    assert_eq!(consumed.stdout.len(), RECORDS * 986);
    println!(
        "the balancer relieves a filling disk, of which at least {least_free} bytes stay free"
    );
    drop(trio);
    fs::remove_dir_all(small).expect("the node has stopped");
}

/// Only node 1 has the small disk, and only a partition that it follows is written to.
fn name_the_follower(root: &Path) {
    let (dir, small) = (paths::temp_dir(), root.join("follower"));
    let mut trio = Trio::with(dir.path(), 9_000, None, HTTP);
    (trio.site(1)).configure(&format!("log.dirs={}\n", small.display()));
    trio.begin();
    let partition = (0..PARTITIONS).find(|index| trio.leader(*index) == 2);
    let partition = partition.expect("each node leads one partition");
    let leader = trio.addresses()[1];
    let mut client = Connection::to(leader);
    let mut write = || {
        let batch = Batch::of(&[value(0)], now_ms());
        let produced = client.produce(TOPIC, -1, &[(partition, batch.bytes)]);
        assert_eq!(produced.expect("a response")[0].error, 0);
    };
    // The filler takes the reserve too. Whether the node survived would depend on the room in its metadata log's last page.
    let metadata = small.join(format!("__cluster_metadata-0/{:020}.log", 0));
    let metadata = fs::File::options().write(true).open(metadata);
    let metadata = metadata.expect("the node has a metadata log");
    fallocate(metadata, FallocateFlags::KEEP_SIZE, 0, 1 << 20).expect("the disk has room");
    let filler = root.join("filler");
    fs::write(&filler, vec![0; 64 << 20]).expect_err("the disk is smaller");

    let status = Status::poll("a smaller ISR and its cause", leader, &[], |status| {
        write();
        let is_named = status.has_line(&["Warning:", "disk", "broker 1", "full"]);
        (is_named && status.has_line(&["isr 2,3", "under-replicated"])).then_some(status)
    });
    assert!(
        !status.passed && !status.has_line(&["slowly"]),
        "{}",
        status.text
    );
    assert!(has_condition(trio.site(1), "disk_full"));
    assert!(!has_condition(trio.site(2), "slow_follower"));
    // A broker with a full disk still serves reads and deletions.
    assert_ready(trio.running());

    fs::remove_file(filler).expect("it was written in part");
    Status::await_passed(leader, &[]);
    assert!(!has_condition(trio.site(1), "disk_full"));
    println!("status names a follower's full disk, until there is room again");
    drop(trio);
    fs::remove_dir_all(small).expect("the node has stopped");
}

/// Only node 1 has the small disk. It runs out of bytes, and then out of inodes.
fn hand_over(root: &Path) {
    let remount = |options: &str| {
        let options = format!("remount,{options}");
        let status = Command::new("mount")
            .args(["-o", &options])
            .arg(root)
            .status();
        assert!(status.expect("mount has run before").success());
    };
    for lacks_inodes in [false, true] {
        let (dir, small) = (paths::temp_dir(), root.join("node"));
        let mut trio = Trio::with(dir.path(), 9_000, None, "");
        (trio.site(1)).configure(&format!("log.dirs={}\n", small.display()));
        trio.begin();
        let partition = (0..PARTITIONS).find(|it| trio.leader(*it) == 1);
        let partition = partition.expect("each node leads one partition");
        if lacks_inodes {
            remount("nr_inodes=200");
            let _ =
                (0..).try_for_each(|number| fs::write(small.join(format!("filler-{number}")), ""));
        }
        let batch = [(
            partition,
            Batch::of(&[vec![7; BATCH_BYTES]], now_ms()).bytes,
        )];
        let (mut acknowledged, mut on_others, deadline) = (0, 0, Instant::now() + TIMEOUT);
        while on_others < 20 {
            assert!(Instant::now() < deadline, "{:?}", trio.metadata());
            let leader = trio.leader(partition);
            let produced = Connection::to(trio.addresses()[leader - 1]).produce(TOPIC, -1, &batch);
            let produced = produced.expect("a response")[0];
            if produced.error == 0 {
                assert!(produced.base_offset >= acknowledged, "a record was lost");
                acknowledged = produced.base_offset + 1;
                on_others += usize::from(leader != 1);
            }
        }
        println!("another replica leads, with {acknowledged} batches");
        drop(trio);
        fs::remove_dir_all(small).expect("the node has stopped");
    }
    remount("nr_inodes=100000");
}

fn fill(dir: &Path) {
    let quick = "log.retention.check.interval.ms=500\n";
    let site = Site::new(&dir.join("broker"), None, quick);
    let process = site.start();
    let mut client = connect(&site);
    let delay = ("file.delete.delay.ms", "100");
    let bulk = [("segment.bytes", "4194304"), delay];
    let kept = [
        ("segment.bytes", "1048576"),
        ("retention.bytes", "4194304"),
        delay,
    ];
    for (topic, configs) in [("bulk", &bulk[..]), ("kept", &kept[..])] {
        let error = client.create_topic(topic, 1, configs).expect("a response");
        assert_eq!(error, 0, "creating {topic}");
    }

    // Each takes a block of the journal, 8 MiB in all.
    for _ in 0..2048 {
        client.append("kept", b"small").expect("a response");
    }
    let journal = fs::metadata(site.log_dir().join("journal")).expect("the journal is in use");
    assert!(
        journal.len() <= 2 << 20,
        "the journal takes {} bytes",
        journal.len()
    );

    let mut written = Vec::new();
    fill_up(&mut client, &mut written);
    println!("full after {} batches of 256 KiB", written.len());
    let log = site.read_log();
    assert!(log.contains("no space left"), "{log}");
    check(&mut client, &written, 0);
    process.kill();
    let mut process = site.start();
    let mut client = connect(&site);
    check(&mut client, &written, 0);
    println!("all of it is there, after a kill -9 too");

    let middle = written[written.len() / 2];
    let moved = client
        .delete_records("bulk", 0, middle)
        .expect("a response");
    assert_eq!(moved, (middle, 0), "records can be deleted on a full disk");
    await_room(&mut client, &mut process, "bulk", &mut written);
    fill_up(&mut client, &mut written);
    check(&mut client, &written, middle);
    println!("deleted records made room, and it is full again");

    let error = client.delete_topic("bulk").expect("a response");
    assert_eq!(error, 0, "a topic can be deleted on a full disk");
    await_room(&mut client, &mut process, "kept", &mut Vec::new());
    let mut rejected = 0;
    for number in 0..400 {
        while !produce(&mut client, "kept", number).1 {
            rejected += 1;
            assert!(rejected < 10_000, "retention makes no room");
            thread::sleep(Duration::from_millis(10));
        }
    }
    println!("a deleted topic made room; retention kept it while 100 MiB went through 64");
    assert!(process.alive());
    assert!(process.stop().success());
    println!("7 passed, 0 failed");
}

/// New groups read a full disk, and compaction frees it.
fn drain(root: &Path) {
    let site = Site::new(
        &root.join("broker"),
        None,
        "log.cleaner.backoff.ms=100\nlog.segment.delete.delay.ms=100\n",
    );
    let mut process = site.start();
    let seedlog = |line: &str, input: &str| {
        let script = format!(
            "{input} | \"$0\" {line} -b {} --timeout-ms 30000",
            site.address()
        );
        let output = Command::new("sh")
            .args(["-c", &script])
            .arg(paths::binary())
            .output()
            .expect("sh starts");
        assert!(output.status.success(), "{line}: {output:?}");
        output.stdout.len()
    };
    seedlog(
        "topic create table bulk small --config segment.bytes=4194304",
        ":",
    );
    seedlog(
        "produce table --key-separator :",
        "seq -f key:%01000g 20000",
    );
    let mut client = connect(&site);
    fill_up(&mut client, &mut Vec::new());
    let small = [(0, Batch::of(&[vec![0; 100]], 1).bytes)];
    while client.produce("small", 1, &small).expect("a response")[0].error == 0 {}

    assert_eq!(
        seedlog("consume table -g drain --from-beginning -e", ":"),
        20_000 * 1_001
    );
    assert_eq!(
        seedlog("consume table -g drain --from-beginning -e", ":"),
        0
    );
    seedlog(
        "group reset-offsets jobs --share -t table --to-earliest --execute",
        ":",
    );
    assert_eq!(
        seedlog("consume table --share-group jobs -n 10", ":"),
        10 * 1_001
    );
    println!("new groups read and commit on a full disk");

    assert!(!produce(&mut client, "bulk", 0).1);
    seedlog("topic alter table --config cleanup.policy=compact", ":");
    await_room(&mut client, &mut process, "bulk", &mut Vec::new());
    println!("compaction made room");
}

fn connect(site: &Site) -> Connection {
    Connection::open(site.address()).expect("a ready broker accepts connections")
}

fn value(number: usize) -> Vec<u8> {
    let mut value = number.to_string().into_bytes();
    value.resize(BATCH_BYTES, b'.');
    value
}

/// Sends one batch; returns its offset and whether it was accepted.
fn produce(client: &mut Connection, topic: &str, number: usize) -> (i64, bool) {
    let batch = Batch::of(&[value(number)], now_ms());
    let responses = client
        .produce(topic, -1, &[(0, batch.bytes)])
        .expect("a response");
    assert!(
        [0, STORAGE_ERROR].contains(&responses[0].error),
        "{responses:?}"
    );
    (responses[0].base_offset, responses[0].error == 0)
}

/// Produces until the disk is full, and records the acknowledged offsets.
fn fill_up(client: &mut Connection, written: &mut Vec<i64>) {
    loop {
        let (offset, is_taken) = produce(client, "bulk", written.len());
        if !is_taken {
            return;
        }
        written.push(offset);
        assert!(written.len() < 1_000, "the disk is small");
    }
}

/// Checks that the log from an offset on holds exactly the acknowledged records.
fn check(client: &mut Connection, written: &[i64], from: i64) {
    let found = client
        .read_after_start("bulk", 0, from)
        .expect("a response");
    let acked = written.iter().enumerate();
    let acked: Vec<_> = acked.filter(|(_, offset)| **offset >= from).collect();
    assert_eq!(found.len(), acked.len());
    for (batch, (number, offset)) in found.iter().zip(acked) {
        assert_eq!(batch.base_offset(), *offset);
        assert!(
            batch.values() == [value(number)],
            "offset {offset} was changed"
        );
    }
}

/// Waits until a topic accepts writes again.
fn await_room(client: &mut Connection, process: &mut Process, topic: &str, written: &mut Vec<i64>) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        assert!(process.alive(), "a full disk ends no broker");
        let (offset, is_taken) = produce(client, topic, written.len());
        if is_taken {
            return written.push(offset);
        }
        assert!(
            Instant::now() < deadline,
            "no room for {topic} within a minute"
        );
        thread::sleep(Duration::from_millis(50));
    }
}
