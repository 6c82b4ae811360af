//! A node with the budget for a container of 128 MiB is killed, and must start in such a container and serve all its records.
//!
//! Run it with `cargo test --test small_container`. It creates a memory cgroup (v1 or v2) for the node, and fails without the right
//! to do so.

use std::{
    fs,
    path::{Path, PathBuf},
};

use seedlog_test_support::{
    broker::Site,
    data::now_ms,
    paths,
    raw::{Batch, Connection},
};

const CONTAINER_BYTES: u64 = 128 << 20;
const SETTINGS: &str = "seedlog.memory.budget.bytes=33554432\nmessage.max.bytes=9000000\n";
const TOPIC: &str = "load";

/// Batches of one record each.
#[derive(Clone, Copy, Debug)]
struct DataSet {
    partitions: i32,
    batches: i64,
    record_bytes: usize,
}

fn main() {
    // The small batches fill the journal's ring, and give each partition more than one read of a recovery.
    let sets = [
        (20, 250, 16_000),
        (200, 70, 16_000),
        (200, 2, 900_000),
        (150, 1, 8_000_000),
    ];
    for (partitions, batches, record_bytes) in sets {
        restart_in_container(DataSet {
            partitions,
            batches,
            record_bytes,
        });
    }
    println!("{} passed, 0 failed", sets.len());
}

fn restart_in_container(set: DataSet) {
    // Declared first, so that it is removed after the node has ended.
    let container = Cgroup::create();
    let dir = paths::temp_dir();
    let mut site = Site::new(&dir.path().join("node"), None, SETTINGS);
    let process = site.start();
    write(&mut Connection::to(site.address()), set);
    let in_service = process.memory_mib("VmHWM");
    process.kill();

    site.join_cgroup(&container.dir);
    let process = site.start();
    assert!(container.has(process.pid()), "the node runs in the cgroup");
    let mut connection = Connection::to(site.address());
    for partition in 0..set.partitions {
        let batches = connection.read_after_start(TOPIC, partition, 0);
        let batches =
            batches.unwrap_or_else(|error| panic!("{set:?}: {error}\n{}", site.read_log()));
        let written = (0..set.batches).map(|offset| value(set, partition, offset));
        let is_same = batches.iter().flat_map(Batch::values).eq(written);
        assert!(is_same, "{set:?}: partition {partition} differs");
    }
    let after_start = process.memory_mib("VmHWM");
    println!("{set:?}: at most {in_service} MiB while writing, {after_start} MiB since the start");
}

fn write(connection: &mut Connection, set: DataSet) {
    let created = connection.create_topic(TOPIC, set.partitions, &[]);
    assert_eq!(created.expect("a response"), 0);
    connection.await_topic(TOPIC);

    // Requests of about 1 MB, as a producer sends them.
    let partitions = Vec::from_iter(0..set.partitions);
    for offset in 0..set.batches {
        for partitions in partitions.chunks((1_000_000 / set.record_bytes).max(1)) {
            let batch = |at: &i32| (*at, Batch::of(&[value(set, *at, offset)], now_ms()).bytes);
            let batches = Vec::from_iter(partitions.iter().map(batch));
            for produced in connection.produce(TOPIC, -1, &batches).expect("a response") {
                assert_eq!((produced.error, produced.base_offset), (0, offset));
            }
        }
    }
}

fn value(set: DataSet, partition: i32, offset: i64) -> Vec<u8> {
    let name = format!("{partition:04}{offset:04}");
    name.as_bytes().repeat(set.record_bytes / name.len())
}

/// A memory cgroup of [`CONTAINER_BYTES`] without swap, removed when dropped.
struct Cgroup {
    dir: PathBuf,
}

impl Cgroup {
    fn create() -> Self {
        let (parent, is_v2) = Self::parent();
        let dir = parent.join(format!("seedlog-test-{}", std::process::id()));
        if let Err(error) = fs::create_dir(&dir) {
            panic!(
                "cannot create {}: {error}; this test needs root",
                dir.display()
            );
        }
        let cgroup = Self { dir };

        let (memory, swap, swap_bytes) = match is_v2 {
            true => ("memory.max", "memory.swap.max", 0),
            false => (
                "memory.limit_in_bytes",
                "memory.memsw.limit_in_bytes",
                CONTAINER_BYTES,
            ),
        };
        cgroup.set(memory, CONTAINER_BYTES);
        if cgroup.dir.join(swap).exists() {
            cgroup.set(swap, swap_bytes);
        } else {
            let swaps = fs::read_to_string("/proc/swaps").unwrap_or_default();
            assert!(
                swaps.lines().count() <= 1,
                "the machine has swap that no cgroup can limit"
            );
        }
        cgroup
    }

    /// Returns this process's group, so that its limits still apply, and whether that is of v2.
    fn parent() -> (PathBuf, bool) {
        let groups = fs::read_to_string("/proc/self/cgroup").expect("this test needs cgroups");
        let own = |marker| {
            groups
                .lines()
                .find_map(|line| Some(line.split_once(marker)?.1))
        };
        if let Some(group) = own(":memory:/") {
            // A container may see only its own group, at the mount point.
            let root = Path::new("/sys/fs/cgroup/memory");
            let dir = Some(root.join(group)).filter(|dir| dir.exists());
            return (dir.unwrap_or_else(|| root.to_owned()), false);
        }

        // Under v2, a group with processes cannot limit its children, so this is the nearest one above that does.
        let dir = Path::new("/sys/fs/cgroup").join(own("0::/").expect("a cgroup of v1 or v2"));
        let limits_children = |dir: &&Path| {
            let controllers = fs::read_to_string(dir.join("cgroup.subtree_control"));
            controllers.is_ok_and(|it| it.split_whitespace().any(|name| name == "memory"))
        };
        let parent = dir.ancestors().find(limits_children);
        (
            parent
                .expect("a cgroup with the memory controller")
                .to_owned(),
            true,
        )
    }

    fn set(&self, file: &str, bytes: u64) {
        let result = fs::write(self.dir.join(file), bytes.to_string());
        result.unwrap_or_else(|error| panic!("cannot set {file}: {error}"));
    }

    fn has(&self, pid: u32) -> bool {
        let members = fs::read_to_string(self.dir.join("cgroup.procs"));
        let members = members.expect("a cgroup lists its processes");
        members.lines().any(|line| line.parse() == Ok(pid))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let removed = fs::remove_dir(&self.dir);
        assert!(removed.is_ok() || std::thread::panicking(), "{removed:?}");
    }
}
