//! Measures metadata commits while thousands of new partitions get their first records on slow disks, and through a failover.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use seedlog_core::protocol::{
    messages::{
        AlterClientQuotasRequestData,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
    },
    text,
};
use seedlog_test_support::{node::Node, preload};

use crate::{
    Plan,
    batch::batch,
    client::Client,
    cluster::{Cluster, binaries},
    failover::{await_acknowledged, await_all_in_sync},
    probe, rounds,
};

const PARTITIONS: usize = 4_000;
const FSYNC_MS: u32 = 5;
const COMMIT_INTERVAL: Duration = Duration::from_millis(200);
const COMMIT_MS_MAX: f64 = 1_000.0;

const COLUMNS: [&str; 5] = [
    "Slowest commit, ms",
    "In the failover, ms",
    "Elections",
    "First records, s",
    "Failover, s",
];

/// Returns whether this build kept its quorum leader, and committed within [`COMMIT_MS_MAX`].
pub(crate) fn run(plan: &Plan, scratch: &Path) -> bool {
    let dir = scratch.join(format!("quorum-{}", std::process::id()));
    let (names, binaries) = binaries();
    let title = format!("{PARTITIONS} partitions, {FSYNC_MS} ms per fsync");
    let mut runs = 0;
    let samples = rounds::compare(&title, plan.rounds, &names, &COLUMNS, |side| {
        runs += 1;
        measure(&binaries[side], &dir.join(runs.to_string()))
    });
    fs::remove_dir_all(&dir).unwrap();

    let holds = |it: &Vec<f64>| it[0].max(it[1]) <= COMMIT_MS_MAX && it[2] == 0.0;
    samples[0].iter().all(holds)
}

fn measure(binary: &Path, dir: &Path) -> Vec<f64> {
    let mut nodes = Node::voters(
        dir,
        3,
        "default.replication.factor=3\nmin.insync.replicas=2",
    );
    for node in &mut nodes {
        node.site.install(binary);
        preload::slow_down_fsyncs(&mut node.site, FSYNC_MS);
    }
    let mut cluster = Cluster::of(nodes);
    let (controller, epoch) = cluster.quorum_leader();
    let probed = (cluster.address(controller), COMMIT_INTERVAL);
    let (all, batch) = (Vec::from_iter(0..PARTITIONS), batch(1024));
    let write_all = |cluster: &Cluster| {
        let times = await_acknowledged(cluster, &all, &batch, Instant::now());
        times[times.len() - 1]
    };

    let mut first_seconds = 0.0;
    let first = probe::slowest_ms(probed, quota_changes(), || {
        cluster.create_topic(PARTITIONS, 3);
        first_seconds = write_all(&cluster);
        await_all_in_sync(&cluster, PARTITIONS);
    });

    let mut failover_seconds = 0.0;
    let failover = probe::slowest_ms(probed, quota_changes(), || {
        cluster.kill(controller % 3 + 1);
        failover_seconds = write_all(&cluster);
    });

    let elections = cluster.quorum_leader().1 - epoch;
    vec![
        first,
        failover,
        elections.into(),
        first_seconds,
        failover_seconds,
    ]
}

/// Each call commits one metadata record.
fn quota_changes() -> impl FnMut(&mut Client) + Send {
    let mut rate = 1e6;
    move |client| {
        rate += 1.0;
        let entity = EntityData::default()
            .with_entity_type(text("client-id"))
            .with_entity_name(Some(text("other")));
        let change = OpData::default()
            .with_key(text("producer_byte_rate"))
            .with_value(rate);
        let entry = EntryData::default()
            .with_entity(vec![entity])
            .with_ops(vec![change]);
        let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
        assert_eq!(client.call(1, &request).entries[0].error_code, 0);
    }
}
