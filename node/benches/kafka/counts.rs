//! Counts what the brokers do per byte and per request. It traces unmodified binaries, so it needs bpftrace, root and glibc.

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead, BufReader, Lines},
    path::{Path, PathBuf},
    process::{self, Child, ChildStdout, Command, Stdio},
};

use seedlog_test_support::paths;

use crate::{
    cluster::{Cluster, Product},
    load, seconds,
    workloads::{BASE, Flush, ONE_CONSUMER, THREE_CONSUMERS, Workload},
};

const WORKLOADS: [Workload; 7] = [
    produce("Produce, 100 partitions", 1, 100),
    produce("Produce, 6 partitions", 1, 6),
    ONE_CONSUMER,
    THREE_CONSUMERS,
    produce("Three replicas, 100 partitions", 3, 100),
    produce("Three replicas, 6 partitions", 3, 6),
    produce("Three replicas, 1 partition", 3, 1),
];

/// The system calls that copy their bytes. `sendfile` does not, and the brokers use `pwrite64` only with `O_DIRECT`.
const COPYING_CALLS: [&str; 9] = [
    "read", "pread64", "preadv2", "recvfrom", "write", "writev", "pwritev", "sendto", "sendmsg",
];

const fn produce(name: &'static str, brokers: i16, partitions: i32) -> Workload {
    Workload {
        name,
        brokers,
        partitions,
        ..BASE
    }
}

pub(crate) fn run(products: &[&Product], dir: &Path) {
    let library = build_library(dir);
    for product in products {
        println!(
            "\n| {} | User copies | Kernel copies | CRC passes | Device writes | `write_bytes` | Request KB | System calls | Wake-ups |",
            product.name()
        );
        println!("| --- |{}", " ---: |".repeat(8));
        for workloads in WORKLOADS.chunk_by(|a, b| a.brokers == b.brokers) {
            let environment = [("LD_PRELOAD", library.clone())];
            let cluster = Cluster::start_with(product, workloads[0].brokers, dir, "", &environment);
            // The journal grows to its full size.
            load::measure(&cluster, &workloads[0], Flush::Always, seconds());
            for workload in workloads {
                cluster.with_topic(workload.partitions, Flush::Always, |topic| {
                    print_row(&cluster, workload, topic, &library);
                });
            }
        }
    }
}

fn print_row(cluster: &Cluster, workload: &Workload, topic: &str, library: &Path) {
    let tracer = Tracer::attach(&cluster.pids(), library);
    let totals = || {
        [
            device_bytes(&cluster.log_dir(1)),
            cluster.write_bytes(),
            cluster.wake_ups(),
        ]
    };
    let mut before = [0.0; 3];
    let sample = load::run(cluster, workload, topic, seconds(), || {
        Tracer::toggle();
        before = totals();
    });
    let traced = tracer.finish();
    if workload.flags.is_empty() {
        // The segments of the last journaled records.
        rustix::fs::sync();
    }
    let after = totals();
    let [device, charged, wake_ups] = [0, 1, 2].map(|at| after[at] - before[at]);
    // A counter that never fired is not printed. Of these, only large copies may be absent.
    let user = traced.get("user").copied().unwrap_or(0.0);
    let per_byte = [user, traced["kernel"], traced["crc"], device, charged]
        .map(|it| format!("{:.2}", it / sample.bytes));
    let per_request = [sample.bytes / 1e3, traced["calls"], wake_ups]
        .map(|it| format!("{:.1}", it / sample.requests));
    println!(
        "| {} | {} | {} |",
        workload.name,
        per_byte.join(" | "),
        per_request.join(" | ")
    );
}

fn build_library(dir: &Path) -> PathBuf {
    let library = dir.join("copies.so");
    let status = Command::new("cc")
        .args(["-O2", "-shared", "-fPIC", "-fno-builtin", "-o"])
        .arg(&library)
        .arg(paths::workspace().join("node/benches/kafka/copies.c"))
        .status();
    assert!(status.unwrap().success());
    library
}

/// Returns the bytes that anybody has written to the block device of `dir`.
fn device_bytes(dir: &Path) -> f64 {
    let device = rustix::fs::stat(dir).unwrap().st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let text = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"))
        .expect("target/ is on a block device");
    512.0
        * text
            .split_whitespace()
            .nth(6)
            .unwrap()
            .parse::<f64>()
            .unwrap()
}

struct Tracer {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Tracer {
    fn attach(pids: &[u32], library: &Path) -> Self {
        let binary = fs::read_link(format!("/proc/{}/exe", pids[0])).unwrap();
        let brokers: Vec<String> = pids.iter().map(|pid| format!("pid == {pid}")).collect();
        let counts = format!("({}) && @is_on", brokers.join(" || "));
        let copying = COPYING_CALLS
            .map(|it| format!("tracepoint:syscalls:sys_exit_{it}"))
            .join(",");
        let script = format!(
            r#"tracepoint:syscalls:sys_enter_getppid /pid == {own}/ {{ if (@is_on) {{ exit(); }} @is_on = 1; }}
            tracepoint:raw_syscalls:sys_enter /{counts}/ {{ @calls = count(); }}
            {copying} /{counts} && args->ret > 0/ {{ @kernel = sum(args->ret); }}
            uprobe:{library}:large_copy /{counts}/ {{ @user = sum(arg0); }}
            uprobe:{binary}:*crc32c*hw_*6crc32c* /{counts}/ {{ @crc = sum(arg2); }}
            interval:ms:100 /!@is_on/ {{ printf("attached\n"); }}"#,
            own = process::id(),
            library = library.display(),
            binary = binary.display(),
        );
        let mut child = Command::new("bpftrace")
            .args(["-B", "line", "-e", &script])
            .stdout(Stdio::piped())
            .spawn()
            .expect("bpftrace is installed");
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(
            lines.any(|line| line.unwrap() == "attached"),
            "bpftrace failed"
        );
        Self { child, lines }
    }

    /// Starts or ends the counting, by a system call that this process makes for no other reason.
    fn toggle() {
        std::hint::black_box(std::os::unix::process::parent_id());
    }

    fn finish(mut self) -> BTreeMap<String, f64> {
        Self::toggle();
        let parse = |line: String| {
            let (name, value) = line.strip_prefix('@')?.split_once(": ")?;
            Some((name.to_owned(), value.parse().unwrap()))
        };
        let counters = self.lines.map(Result::unwrap).filter_map(parse).collect();
        assert!(self.child.wait().unwrap().success());
        counters
    }
}
