//! Counts the user-space instructions that a Produce request costs, and fails if they have grown.
//!
//! A busy machine changes the count little: only the work of timers grows. Run it with `.ci/long instructions`; it needs valgrind,
//! and the limits hold for the `release` profile on x86-64.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use seedlog_test_support::{
    broker::Process,
    data::now_ms,
    paths::{binary, temp_dir},
    raw::{Batch, Connection},
};

const PARTITIONS: i32 = 100;

/// One connection sends one request at a time, with one record of 100 bytes for each partition.
struct Workload {
    topic: &'static str,
    partitions: i32,
    requests: u64,
    instructions_max: u64,
}

const WORKLOADS: [Workload; 4] = [
    Workload {
        topic: "fsync",
        partitions: 1,
        requests: 1_000,
        instructions_max: 52_200,
    },
    Workload {
        topic: "fsync",
        partitions: PARTITIONS,
        requests: 40,
        instructions_max: 1_714_000,
    },
    Workload {
        topic: "no-fsync",
        partitions: 1,
        requests: 1_000,
        instructions_max: 30_000,
    },
    Workload {
        topic: "no-fsync",
        partitions: PARTITIONS,
        requests: 40,
        instructions_max: 1_142_000,
    },
];

fn main() {
    let dir = temp_dir();
    let mut broker = start(dir.path());
    assert!(broker.ready(Duration::from_secs(120)), "no ready line");
    let mut connection = Connection::to(broker.address());
    let never = [("flush.messages", "9223372036854775807")];
    for (topic, configs) in [("fsync", &[][..]), ("no-fsync", &never)] {
        let created = connection.create_topic(topic, PARTITIONS, configs);
        assert_eq!(created.expect("a response"), 0, "creating {topic}");
        connection.await_topic(topic);
        produce(&mut connection, topic, PARTITIONS, 5);
    }
    control(&broker, "--instr=on");
    let mut failed = 0;
    for (number, workload) in (1..).zip(&WORKLOADS) {
        let Workload {
            topic,
            partitions,
            requests,
            instructions_max,
        } = *workload;
        produce(&mut connection, topic, partitions, 5);
        control(&broker, "--zero");
        produce(&mut connection, topic, partitions, requests);
        control(&broker, "--dump");
        let count = instructions(&dir.path().join(format!("dump.{number}"))) / requests;
        println!(
            "{topic}, {partitions} partitions: {count} instructions per request, at most {instructions_max}"
        );
        failed += usize::from(count > instructions_max);
    }
    println!("{} passed, {failed} failed", WORKLOADS.len() - failed);
    assert_eq!(failed, 0, "a Produce request has become more expensive");
}

fn start(dir: &Path) -> Process {
    let log = File::create(dir.join("log")).expect("a new file");
    let mut command = Command::new("valgrind");
    command
        .args(["--quiet", "--tool=callgrind", "--instr-atstart=no"])
        .arg(format!("--callgrind-out-file={}/dump", dir.display()))
        .arg(binary())
        .args(["dev", "--listen", "127.0.0.1:0", "--data"])
        .arg(dir.join("data"));
    Process::spawn(command.stdout(Stdio::piped()).stderr(log))
}

fn produce(connection: &mut Connection, topic: &str, partitions: i32, requests: u64) {
    let batch = Batch::of(&[vec![b'x'; 100]], now_ms()).bytes;
    let batches = Vec::from_iter((0..partitions).map(|partition| (partition, batch.clone())));
    for _ in 0..requests {
        let results = connection.produce(topic, -1, &batches).expect("a response");
        assert!(results.iter().all(|it| it.error == 0), "{results:?}");
    }
}

fn control(broker: &Process, flag: &str) {
    let output = Command::new("callgrind_control")
        .args([flag, &broker.pid().to_string()])
        .output()
        .expect("valgrind is installed");
    assert!(output.status.success(), "{output:?}");
}

/// Sums all threads, except inside memset: callgrind counts each byte of a repeated store as an instruction.
fn instructions(dump: &Path) -> u64 {
    assert!(fs::exists(dump).expect("a readable directory"), "no dump");
    let output = Command::new("callgrind_annotate")
        .args(["--threshold=100", "--auto=no"])
        .arg(dump)
        .output()
        .expect("valgrind is installed");
    let report = String::from_utf8_lossy(&output.stdout);
    let sum = |name: &str| -> u64 {
        let rows = report.lines().filter(|row| row.contains(name));
        let counts = rows.filter_map(|row| row.split_whitespace().next());
        counts
            .filter_map(|count| count.replace(',', "").parse::<u64>().ok())
            .sum()
    };
    let total = sum("PROGRAM TOTALS");
    assert!(total > 0, "{report}");
    total - sum("memset")
}
