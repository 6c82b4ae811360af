//! The scenario list, and the basic scenarios: kills, restarts, pauses and network partitions.

use std::{
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use crate::{
    elastic, java,
    links::Links,
    load::{Acknowledged, Load, Outcome, Rng},
    streams,
    trio::{PARTITIONS, Trio},
    verify,
};

/// Where and how a scenario runs.
pub(crate) struct Setting {
    pub(crate) dir: PathBuf,
    pub(crate) session_timeout_ms: u64,
    pub(crate) seed: u64,
}

impl Setting {
    pub(crate) fn directory(&self, id: usize) -> PathBuf {
        self.dir.join(format!("node-{id}"))
    }
}

/// Panics on failure; otherwise returns a summary.
pub(crate) type Scenario = fn(&Setting) -> String;

pub(crate) const ALL: [(&str, Scenario); 47] = [
    ("host with slow lookups", crate::hosts::slow_lookups),
    ("host with late names", crate::hosts::late_names),
    (
        "host with a silent first address",
        crate::hosts::silent_first_address,
    ),
    ("host with a canonical name", crate::hosts::canonical_name),
    ("host without sendfile", crate::hosts::missing_system_calls),
    ("rolling restart", rolling_restart),
    ("leader killed ten times", leader_killed),
    ("two brokers killed at once three times", two_killed),
    ("all brokers killed at once", all_killed),
    (
        "outage and a node stays dead",
        crate::outages::node_stays_dead,
    ),
    (
        "outage and a node is rolled back",
        crate::outages::node_restored_from_snapshot,
    ),
    (
        "outage beyond the fault budget",
        crate::outages::followers_keep_committed_records,
    ),
    ("broker frozen for longer than every timeout", frozen),
    (
        "tools manage acls and quotas",
        crate::acls::tools_manage_acls_and_quotas,
    ),
    ("links cut one way", one_way_partitions),
    (
        "start beside foreign directories",
        crate::starts::foreign_directories,
    ),
    ("start rejected", crate::starts::rejected),
    (
        "start without any metadata log",
        crate::starts::all_metadata_logs_missing,
    ),
    (
        "start behind a headless service",
        crate::starts::headless_service,
    ),
    (
        "disk stalled in a cluster",
        crate::stalled_disk::in_a_cluster,
    ),
    (
        "disk stalled on a single node",
        crate::stalled_disk::on_a_single_node,
    ),
    ("growth from one node", crate::growth::from_one_node),
    (
        "lone survivor names no leader",
        crate::lone_survivor::names_no_leader,
    ),
    (
        "quorum changed with kafka-metadata-quorum",
        crate::quorum::kafka_tool,
    ),
    (
        "quorum heals with a voter list",
        crate::quorum::with_voter_list,
    ),
    (
        "quorum heals with bootstrap servers",
        crate::quorum::with_bootstrap_servers,
    ),
    ("quorum of one controller", crate::quorum::lone_controller),
    (
        "recover from two lost disks",
        crate::recovery::two_disks_lost,
    ),
    (
        "recover and old disks return",
        crate::recovery::old_disks_return,
    ),
    ("recover a restored node", crate::recovery::node_restored),
    (
        "recover a restored cluster",
        crate::recovery::cluster_restored,
    ),
    ("recover the only node", crate::recovery::only_node_restored),
    (
        "java clients lose leader and coordinator",
        java::leader_and_coordinator_killed,
    ),
    (
        "share consumers lose members and brokers",
        crate::share_groups::consumers_leaders_and_coordinators_killed,
    ),
    (
        "dead letters arrive through kills",
        crate::share_dead_letters::rejected_records_arrive,
    ),
    (
        "brokers added and removed and disks replaced",
        elastic::grow_shrink_and_replace_disks,
    ),
    (
        "compacted replica loses a segment",
        crate::compacted::missing_segments,
    ),
    (
        "compacted replica restored from a copy",
        crate::compacted::restored,
    ),
    (
        "compacted replica reassigned away and back",
        crate::compacted::reassigned,
    ),
    ("compacted replica truncated", crate::compacted::truncated),
    (
        "share delivery over slow links",
        crate::share_delivery::slow_links,
    ),
    (
        "share delivery beside a poison record",
        crate::share_delivery::poison_record,
    ),
    (
        "share delivery from an added partition",
        crate::share_delivery::added_partition,
    ),
    (
        "no early end after an outage",
        crate::recovery::end_after_outage,
    ),
    (
        "no early end after a forced quorum",
        crate::recovery::end_after_forced_quorum,
    ),
    ("reassignment tool", elastic::reassignment_tool),
    ("streams word count", streams::word_count),
];

/// Three nodes under load, and the records that they have acknowledged.
pub(crate) struct Run {
    pub(crate) trio: Trio,
    acknowledged: Acknowledged,
    round: u64,
    gaps: Vec<Duration>,
    records: usize,
}

impl Run {
    fn begin(setting: &Setting, links: Option<&Links>) -> Self {
        Self::on(
            setting,
            Trio::new(&setting.dir, setting.session_timeout_ms, links),
        )
    }

    pub(crate) fn on(setting: &Setting, mut trio: Trio) -> Self {
        trio.begin();
        Self {
            trio,
            acknowledged: Acknowledged::new(),
            round: setting.seed << 16,
            gaps: Vec::new(),
            records: 0,
        }
    }

    /// Runs `act` under load, and verifies the records once the ISR is full again.
    pub(crate) fn round(&mut self, what: &str, act: impl FnOnce(&mut Trio, &Load)) {
        self.round += 1;
        let load = Load::begin(&self.trio.addresses(), self.round);
        load.await_acks(50);
        act(&mut self.trio, &load);
        load.await_acks(50);
        let outcome = load.end(&mut self.acknowledged);
        let from = Instant::now();
        self.trio.await_in_sync();
        let healed = from.elapsed();
        self.records = verify::contents(&self.trio, &self.acknowledged);
        self.gaps.push(outcome.gap);
        let Outcome {
            batches,
            gap,
            rejected,
            lost,
        } = outcome;
        println!(
            "  {what}: {batches} batches acknowledged, {lost} unanswered, refused {rejected:?}; longest gap {} ms; all in sync \
             {} ms after the load; {} records checked",
            gap.as_millis(),
            healed.as_millis(),
            self.records
        );
    }

    pub(crate) fn end(mut self) -> String {
        verify::replicas(&mut self.trio);
        let acked: usize = self
            .acknowledged
            .values()
            .flat_map(|partition| partition.values())
            .map(Vec::len)
            .sum();
        let longest = self.gaps.iter().max().copied().unwrap_or_default();
        format!(
            "{acked} acknowledged records are all there, of {}, on three copies alike; longest gap {} ms",
            self.records,
            longest.as_millis()
        )
    }
}

/// Restarts each node cleanly, with no pause between nodes.
fn rolling_restart(setting: &Setting) -> String {
    let mut run = Run::begin(setting, None);
    for round in 1..=2 {
        run.round(&format!("restart {round} of all"), |trio, load| {
            for id in 1..=3 {
                let from = Instant::now();
                let status = trio.stop(id);
                assert!(status.success(), "SIGTERM ended node {id} with {status}");
                let stopped = from.elapsed();
                trio.start(&[id]);
                println!(
                    "  node {id} stopped within {} ms, was ready after {} ms",
                    stopped.as_millis(),
                    (from.elapsed() - stopped).as_millis()
                );
                trio.await_in_sync();
                load.await_acks(20);
            }
        });
    }
    run.end()
}

fn leader_killed(setting: &Setting) -> String {
    let mut run = Run::begin(setting, None);
    for round in 0..10 {
        run.round(&format!("kill {}", round + 1), |trio, load| {
            let leader = trio.leader(round % PARTITIONS);
            trio.kill(&[leader]);
            load.await_acks(20);
            trio.start(&[leader]);
        });
    }
    run.end()
}

fn two_killed(setting: &Setting) -> String {
    let mut run = Run::begin(setting, None);
    for round in 0..3 {
        run.round(&format!("kill {} of two", round + 1), |trio, _| {
            let leader = trio.leader(round % PARTITIONS);
            let other = leader % 3 + 1;
            trio.kill(&[leader, other]);
            thread::sleep(Duration::from_secs(1));
            trio.start(&[leader, other]);
        });
    }
    run.end()
}

fn all_killed(setting: &Setting) -> String {
    let mut run = Run::begin(setting, None);
    run.round("kill of all", |trio, _| {
        trio.kill(&[1, 2, 3]);
        thread::sleep(Duration::from_millis(500));
        trio.start(&[1, 2, 3]);
    });
    run.end()
}

/// Pauses a leader for longer than its session, the replica lag limit and every request timeout.
fn frozen(setting: &Setting) -> String {
    let mut run = Run::begin(setting, None);
    run.round("a leader frozen for 40 s", |trio, load| {
        let leader = trio.leader(0);
        trio.pause(leader);
        thread::sleep(Duration::from_secs(40));
        load.await_acks(20);
        trio.resume(leader);
        // The resumed node acts as leader until it learns of the new one.
        load.await_acks(50);
    });
    run.end()
}

/// Blocks each direction of each link in turn, in seeded order, for longer than a session.
fn one_way_partitions(setting: &Setting) -> String {
    let links = Links::default();
    let mut run = Run::begin(setting, Some(&links));
    let mut ways: Vec<(usize, usize)> = (1..=3)
        .flat_map(|from| (1..=3).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
        .collect();
    let mut rng = Rng(setting.seed);
    ways.sort_by_cached_key(|_| rng.roll());
    let length = Duration::from_millis(setting.session_timeout_ms + 3_000);
    for way in ways {
        run.round(
            &format!("nothing from {} to {}", way.0, way.1),
            |_, load| {
                links.block(way);
                thread::sleep(length);
                links.heal();
                load.await_acks(20);
            },
        );
    }
    run.end()
}
