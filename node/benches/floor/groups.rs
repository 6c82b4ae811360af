//! Consumer groups on a fresh `seedlog dev`: time to the first record, idle memory, and a rebalance of 100 members.
//!
//! The members speak the classic protocol without back-offs, so the times are the broker's share.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_core::protocol::{
    ErrorCode,
    messages::{
        FindCoordinatorRequestData, HeartbeatRequestData, JoinGroupRequestData,
        OffsetFetchRequestData, SyncGroupRequestData, join_group_request::JoinGroupRequestProtocol,
        sync_group_request::SyncGroupRequestAssignment,
    },
};
use seedlog_test_support::features::text;

use crate::{
    Plan,
    batch::Request,
    client::Client,
    measure::Usage,
    report::{median, sorted},
    subject::{BINARY, await_ready},
};

const MEMBERS: u8 = 100;
/// A member learns of a rebalance from its next heartbeat. At the clients' default of 3 s, that wait is all there is to measure.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Each figure and its target.
const ROWS: [(&str, f64); 3] = [
    ("first record of the first group, ms", 100.0),
    ("idle with all 50 shards loaded, MiB", 16.0),
    ("100 members stable, ms", 1_000.0),
];

/// Returns false if there is a gate and a median misses its target.
pub(crate) fn run(plan: &Plan, scratch: &Path) -> bool {
    println!("\ngroups: {} rounds", plan.rounds);
    let dir = scratch.join(format!("groups-{}", std::process::id()));
    let rounds: Vec<[f64; 3]> = (0..plan.rounds).map(|_| round(&dir)).collect();
    let mut passed = true;
    for (at, (name, target)) in ROWS.into_iter().enumerate() {
        let value = median(&sorted(rounds.iter().map(|round| round[at])));
        println!("{name:<38} {value:>7.1} (target {target})");
        passed &= value <= target;
    }
    plan.gate.is_none() || passed
}

fn round(dir: &Path) -> [f64; 3] {
    let mut command = Command::new(BINARY);
    command
        .args(["dev", "--listen", "127.0.0.1:0", "--data"])
        .arg(dir)
        .env("SEEDLOG_LOG", "error");
    let (mut child, address) = await_ready(command);
    let mut client = Client::connect(address);
    client.await_topic();
    client.produce(&[Request::new(1024, 0, 1)], 1, 1, true);

    let first = millis(|| {
        let mut member = join(address, "first", 1);
        let offsets = OffsetFetchRequestData::default().with_group_id(text("first"));
        assert_eq!(member.call(7, &offsets).error_code, 0);
        member.fetch(1, 1 << 20);
    });
    // Consecutive characters hash to consecutive partitions.
    for name in ('A'..).take(50) {
        join(address, &name.to_string(), 1);
    }
    let idle = Usage::of(child.id()).rss_kib as f64 / 1024.0;
    let stable = millis(|| {
        thread::scope(|scope| {
            for _ in 0..MEMBERS {
                scope.spawn(|| join(address, "large", MEMBERS));
            }
        });
    });
    child.kill().unwrap();
    child.wait().unwrap();
    fs::remove_dir_all(dir).unwrap();
    [first, idle, stable]
}

/// Joins, and returns once this member has its assignment in a generation of `size` members.
fn join(address: SocketAddr, group: &str, size: u8) -> Client {
    let rebalancing = ErrorCode::RebalanceInProgress.code();
    let mut client = Client::connect(address);
    let find = FindCoordinatorRequestData::default().with_key(text(group));
    assert_eq!(client.call(3, &find).error_code, 0);
    let mut join = JoinGroupRequestData {
        group_id: text(group),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 300_000,
        protocol_type: text("bench"),
        protocols: vec![JoinGroupRequestProtocol::default().with_name(text("count"))],
        ..Default::default()
    };
    join.member_id = client.call(5, &join).member_id;
    loop {
        let joined = client.call(5, &join);
        assert_eq!(joined.error_code, 0);
        // The leader assigns every member the size of the generation.
        let count = Bytes::from(vec![u8::try_from(joined.members.len()).unwrap()]);
        let assignments = joined.members.into_iter().map(|member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id)
                .with_assignment(count.clone())
        });
        let sync = SyncGroupRequestData::default()
            .with_group_id(text(group))
            .with_generation_id(joined.generation_id)
            .with_member_id(join.member_id.clone())
            .with_assignments(assignments.collect());
        let synced = client.call(3, &sync);
        if synced.assignment[..] == [size] {
            return client;
        }
        let heartbeat = HeartbeatRequestData::default()
            .with_group_id(sync.group_id)
            .with_generation_id(sync.generation_id)
            .with_member_id(sync.member_id);
        let mut error = synced.error_code;
        while error == 0 {
            thread::sleep(HEARTBEAT_INTERVAL);
            error = client.call(3, &heartbeat).error_code;
        }
        assert_eq!(error, rebalancing);
    }
}

fn millis(work: impl FnOnce()) -> f64 {
    let begin = Instant::now();
    work();
    begin.elapsed().as_secs_f64() * 1e3
}
