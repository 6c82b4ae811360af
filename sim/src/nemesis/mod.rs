//! The nemesis: draws from a seed which features, sizes and faults a run has at all, and the fault plan itself.
//!
//! Swarm testing: a run in which every kind of fault happens is one in which few of them happen at a bad moment. Each seed
//! leaves most kinds out, and draws the moments of the rest at decisive events as often as at random times.

use crate::{
    cluster::Surroundings,
    disk::{Corruption, Latency, Survival},
    history::Acks,
    network::LinkProfile,
    plan::{
        ClockFault, Decisive, Fault, Glob, LinkFault, Moment, OpKind, Plan, PlannedDiskFault,
        PlannedFault, Trigger, node_id,
    },
    random::{Stream, Streams},
    scenario::{FlushPolicy, Producers, Scenario},
};

mod ambush;
mod applications;
mod audits;
mod capacities;
mod cluster;
mod compaction;
mod disasters;
mod extra_faults;
mod failed_disks;
mod flush_intervals;
mod follow_ups;
mod growth;
mod journal;
mod lasting;
mod linking;
mod meetings;
mod moves;
mod operator_faults;
mod quorum;
mod rare_paths;
mod recreation;
mod schemas;
mod second_faults;
mod segments;
mod settings;
mod share;
mod tiering;
mod transactions;

pub(crate) use crate::kind::Kind;
pub use crate::kind::{CLUSTER_KINDS, KINDS};
pub use applications::with_applications;
pub use audits::with_audits;
pub use capacities::with_small_capacities;
pub use cluster::cluster_swarm;
pub use disasters::with_disasters;
pub use failed_disks::with_failed_disk;
pub use follow_ups::{dense, with_follow_ups};
pub use growth::with_growth;
pub use journal::with_journal;
pub use lasting::with_lasting_faults;
pub use linking::{add_link, has_source_faults, with_changes_in_outages, with_link};
pub use meetings::with_meetings;
pub use operator_faults::{has_operator_faults, with_operator_faults};
pub use rare_paths::with_rare_paths;
pub use schemas::{has_schema_faults, with_schemas};
pub use second_faults::{with_handovers, with_second_faults, with_unclean_elections};
pub use segments::with_bad_segments;
pub use settings::with_setting_changes;
pub use share::with_share_group;
pub use tiering::with_tiering;
pub use transactions::with_transactions;

/// Draws fault plans.
#[derive(Clone, Debug)]
pub(crate) struct Nemesis {
    /// How many nodes there are.
    pub(crate) nodes: usize,
    /// How long faults may happen, milliseconds.
    pub(crate) lasting_ms: u64,
    /// The minimum and maximum number of faults.
    pub(crate) faults: (u64, u64),
    /// The kinds to draw from.
    pub(crate) kinds: Vec<Kind>,
}

impl Nemesis {
    /// Draws a plan.
    pub(crate) fn draw(&self, stream: &mut Stream) -> Plan {
        let mut plan = Plan::default();
        let (low, high) = self.faults;
        let count = stream.within(low..=high);
        if self.kinds.is_empty() {
            return plan;
        }
        while plan.faults.len() < usize::try_from(count).unwrap_or(usize::MAX) {
            let kind = *stream.pick(&self.kinds);
            let at = stream.within(1..=self.lasting_ms.max(1));
            let node = stream.index(self.nodes);
            self.add(kind, node, at, stream, &mut plan);
        }
        plan
    }

    /// Adds timed faults throughout the run, because event triggers may never fire.
    fn add_sure(&self, stream: &mut Stream, plan: &mut Plan) {
        let kinds = self.kinds.iter().copied().filter(|kind| kind.is_sure());
        let kinds: Vec<Kind> = kinds.collect();
        if kinds.is_empty() {
            return;
        }
        let part = self.lasting_ms / SURE_FAULTS;
        for number in 0..SURE_FAULTS {
            let kind = *stream.pick(&kinds);
            let what = fault(kind, stream.index(self.nodes), stream);
            let at = number * part + stream.within(1..=part.max(1));
            let when = Trigger::At(at);
            plan.faults.push(PlannedFault { when, what });
        }
    }

    fn add(&self, kind: Kind, node: usize, at: u64, stream: &mut Stream, plan: &mut Plan) {
        let mut push = |when, what| plan.faults.push(PlannedFault { when, what });
        match kind {
            Kind::CrashThenPowerLoss => {
                let crash = crash(node, stream);
                push(Trigger::At(at), crash);
                let later = at + stream.magnitude(1..=3_000);
                let loss = power_loss(node, stream);
                push(Trigger::At(later), loss);
            }
            Kind::RestartStorm => {
                let mut at = at;
                for _ in 0..stream.within(3..=8) {
                    let down_ms = stream.magnitude(1..=50);
                    push(
                        Trigger::At(at),
                        Fault::Crash {
                            node: node_id(node),
                            down_ms,
                        },
                    );
                    at += stream.magnitude(1..=400);
                }
            }
            Kind::Crash
            | Kind::PowerLoss
            | Kind::Pause
            | Kind::CleanStop
            | Kind::SyncError
            | Kind::WriteError
            | Kind::ReadError
            | Kind::DiskStall
            | Kind::DiskFull
            | Kind::IndexCorruption
            | Kind::Clock
            | Kind::Link => {
                let what = fault(kind, node, stream);
                push(trigger(kind, node, at, stream), what);
            }
        }
    }
}

/// The number of such timed faults per plan.
const SURE_FAULTS: u64 = 15;

/// Draws a whole swarm scenario: topics, sizes, clients, surroundings and plan.
#[must_use]
pub fn swarm(file: &str, name: &str, seed: u64) -> Scenario {
    let mut stream = Streams::new(seed).stream("nemesis");
    let stream = &mut stream;
    let lasting_ms = stream.within(60_000..=75_000);
    let clients = clients(stream);
    let mut scenario = Scenario::new(file, name)
        .lasting_ms(lasting_ms)
        .at_least_acknowledged(600, 240_000)
        .surroundings(surroundings(stream));
    let batch = largest_batch(&clients);
    let durable = stream.below(3);
    for topic in 0..stream.within(1..=3) {
        let policy = match durable {
            0 => FlushPolicy::Durable,
            1 => FlushPolicy::Replicated,
            _ if topic % 2 == 0 => FlushPolicy::Durable,
            _ => FlushPolicy::Replicated,
        };
        scenario = with_topic(scenario, &format!("t{topic}"), policy, batch, stream);
    }
    for producers in clients {
        scenario = scenario.producers(producers);
    }
    scenario = scenario.readers(usize::try_from(stream.within(1..=3)).unwrap_or(1));
    let kinds: Vec<Kind> = Kind::ALL
        .iter()
        .copied()
        .filter(|_| stream.permille(350))
        .collect();
    let mut nemesis = Nemesis {
        nodes: 1,
        lasting_ms,
        faults: (20, 50),
        kinds,
    };
    if !nemesis.kinds.iter().any(|kind| kind.is_sure()) {
        nemesis.kinds.extend([Kind::PowerLoss, Kind::Crash]);
    }
    let mut plan = nemesis.draw(stream);
    nemesis.add_sure(stream, &mut plan);
    scenario.plan(plan)
}

fn with_topic(
    scenario: Scenario,
    name: &str,
    policy: FlushPolicy,
    batch: u64,
    stream: &mut Stream,
) -> Scenario {
    let partitions = i32::try_from(stream.within(1..=3)).unwrap_or(1);
    let mut scenario = scenario.topic(name, partitions, policy);
    if !stream.one_in(8) || name == "t0" {
        // Clocks jump by days. The first topic accepts any timestamp, so that not all writes are rejected.
        let name = "message.timestamp.after.max.ms";
        scenario = scenario.config(name, &i64::MAX.to_string());
    }
    if stream.permille(800) {
        // A batch larger than a segment is always rejected.
        let bytes = batch + stream.magnitude(64..=65_536);
        scenario = scenario.config("internal.segment.bytes", &bytes.to_string());
    }
    if stream.permille(700) {
        let bytes = stream.magnitude(1..=4_096);
        scenario = scenario.config("index.interval.bytes", &bytes.to_string());
    }
    if stream.permille(150) {
        let bytes = stream.magnitude(4_096..=262_144);
        scenario = scenario.config("retention.bytes", &bytes.to_string());
    }
    if stream.permille(200) {
        scenario = scenario.config("message.timestamp.type", "LogAppendTime");
    }
    scenario
}

fn clients(stream: &mut Stream) -> Vec<Producers> {
    let count = stream.within(1..=4);
    let one = |number| {
        let acks = match stream.below(8) {
            _ if number == 0 => Acks::All,
            0 => Acks::None,
            1..=3 => Acks::Leader,
            _ => Acks::All,
        };
        let most = stream.magnitude(1..=40);
        Producers {
            count: 1,
            acks,
            records: (1, most),
            padding: (1, stream.magnitude(1..=400)),
            pause_ms: (1, stream.magnitude(60..=250)),
            in_flight: usize::try_from(stream.within(1..=5)).unwrap_or(1),
            retries: stream.permille(800),
        }
    };
    (0..count).map(one).collect()
}

fn largest_batch(clients: &[Producers]) -> u64 {
    let sizes = clients.iter().map(|producers| {
        let record = 30 + producers.padding.1;
        100 + producers.records.1 * record
    });
    sizes.max().unwrap_or_default()
}

fn surroundings(stream: &mut Stream) -> Surroundings {
    let mut disks = Latency::default();
    if stream.one_in(4) {
        disks.op = (20_000, 2_000_000);
        disks.sync = (1_000_000, 60_000_000);
    }
    disks.reverts = stream.one_in(2);
    disks.late_permille = u32::try_from(stream.within(0..=500)).unwrap_or(0);
    disks.slow_permille = u32::try_from(stream.within(0..=20)).unwrap_or(0);
    let mut links = LinkProfile::default();
    if stream.one_in(4) {
        links.delay = (500_000, 40_000_000);
    }
    links.slow_permille = u32::try_from(stream.within(0..=30)).unwrap_or(0);
    let skew = i64::try_from(stream.magnitude(1..=10_000_000)).unwrap_or(0);
    let skew = if stream.one_in(2) { skew } else { -skew };
    Surroundings {
        links,
        disks,
        skew_ms: vec![if stream.one_in(3) { skew } else { 0 }],
    }
}

/// Draws a clock skew for each node of a multi-node cluster.
fn skew_nodes(surroundings: &mut Surroundings, nodes: usize, stream: &mut Stream) {
    if stream.one_in(3) {
        let skew = |_| i64::try_from(stream.magnitude(1..=100_000)).unwrap_or(0) - 50_000;
        surroundings.skew_ms = (0..nodes).map(skew).collect();
    }
}

/// Half of the faults wait for an event or a storage operation.
fn trigger(kind: Kind, node: usize, at: u64, stream: &mut Stream) -> Trigger {
    if stream.one_in(2) {
        return Trigger::At(at);
    }
    let ends_process = matches!(kind, Kind::Crash | Kind::PowerLoss | Kind::CleanStop);
    if stream.one_in(4) {
        let event = *stream.pick(&[
            Decisive::Ready,
            Decisive::LogOpened,
            Decisive::TailTruncated,
            Decisive::SegmentRolled,
            Decisive::HighWatermark,
            Decisive::LogStartMoved,
            Decisive::Responded,
        ]);
        return Trigger::Event {
            node: node_id(node),
            event,
            nth: stream.magnitude(1..=200),
            after_ms: 0,
        };
    }
    let kind = *stream.pick(&[
        OpKind::Any,
        OpKind::Write,
        OpKind::Write,
        OpKind::Sync,
        OpKind::Sync,
        OpKind::Open,
        OpKind::CreateDir,
        OpKind::Rename,
        OpKind::Truncate,
        OpKind::Remove,
    ]);
    let file = file(stream);
    let nth = match kind {
        OpKind::Any | OpKind::Write | OpKind::Sync => stream.magnitude(1..=2_000),
        _ => stream.magnitude(1..=30),
    };
    let moment = match stream.below(3) {
        _ if !ends_process => Moment::Before,
        0 => Moment::Before,
        1 => Moment::Within(u32::try_from(stream.within(0..=1_000)).unwrap_or(0)),
        _ => Moment::After,
    };
    Trigger::Storage {
        node: node_id(node),
        kind,
        file,
        nth,
        moment,
    }
}

fn fault(kind: Kind, node: usize, stream: &mut Stream) -> Fault {
    let disk = |fault| Fault::Disk {
        node: node_id(node),
        fault,
    };
    match kind {
        Kind::Crash | Kind::RestartStorm | Kind::CrashThenPowerLoss => crash(node, stream),
        Kind::PowerLoss => power_loss(node, stream),
        Kind::Pause => Fault::Pause {
            node: node_id(node),
            for_ms: stream.magnitude(10..=15_000),
        },
        Kind::CleanStop => Fault::CleanStop {
            node: node_id(node),
            down_ms: stream.magnitude(1..=2_000),
        },
        Kind::SyncError => disk(PlannedDiskFault::FailSync {
            file: file(stream),
            times: u32::try_from(stream.within(1..=2)).unwrap_or(1),
        }),
        Kind::WriteError => disk(PlannedDiskFault::FailWrite {
            file: file(stream),
            times: 1,
            no_space: stream.one_in(2),
            short: stream.one_in(2),
        }),
        Kind::ReadError => disk(PlannedDiskFault::FailRead {
            file: file(stream),
            times: 1,
        }),
        Kind::DiskStall => disk(PlannedDiskFault::Stall {
            for_ms: stream.magnitude(20..=8_000),
            syncs_only: stream.one_in(2),
        }),
        Kind::DiskFull => disk(PlannedDiskFault::Full {
            room: stream.magnitude(1..=20_000),
            for_ms: stream.magnitude(100..=10_000),
        }),
        Kind::IndexCorruption => Fault::CorruptOffline {
            node: node_id(node),
            corruption: *stream.pick(&[
                Corruption::FlipBit,
                Corruption::Truncate,
                Corruption::Zero,
                Corruption::Remove,
            ]),
            file: Glob::new(stream.pick::<&str>(&["*.index", "*.timeindex"])),
            down_ms: stream.magnitude(1..=500),
            clean: stream.one_in(2),
        },
        Kind::Clock => Fault::Clock {
            node: node_id(node),
            fault: clock(stream),
        },
        Kind::Link => Fault::Link {
            node: node_id(node),
            fault: link(stream),
        },
    }
}

fn crash(node: usize, stream: &mut Stream) -> Fault {
    Fault::crash(node, stream.magnitude(1..=2_000))
}

fn power_loss(node: usize, stream: &mut Stream) -> Fault {
    Fault::PowerLoss {
        node: node_id(node),
        down_ms: stream.magnitude(1..=4_000),
        survival: *stream.pick(&[
            Survival::Mixed,
            Survival::Mixed,
            Survival::Nothing,
            Survival::Scattered,
            Survival::Prefix,
            Survival::Everything,
        ]),
    }
}

fn file(stream: &mut Stream) -> Glob {
    Glob::new(stream.pick::<&str>(&[
        "*",
        "*",
        "*.log",
        "*.log",
        "*index",
        "*checkpoint*",
        "*__cluster_metadata*",
        "*partition.metadata*",
        "*quorum-state*",
    ]))
}

fn clock(stream: &mut Stream) -> ClockFault {
    let far = i64::try_from(stream.magnitude(1..=100_000_000)).unwrap_or(0);
    let by_ms = if stream.one_in(2) { far } else { -far };
    match stream.below(4) {
        0 => ClockFault::Drift {
            ppm: i64::try_from(stream.magnitude(1..=100_000)).unwrap_or(0) * by_ms.signum(),
        },
        1 => ClockFault::Strobe {
            by_ms,
            period_ms: stream.magnitude(1..=1_000),
            for_ms: stream.magnitude(10..=10_000),
        },
        2 => ClockFault::Stall {
            for_ms: stream.magnitude(10..=5_000),
        },
        _ => ClockFault::Jump { by_ms },
    }
}

fn link(stream: &mut Stream) -> LinkFault {
    let for_ms = stream.magnitude(10..=5_000);
    match stream.below(5) {
        0 | 1 => LinkFault::Reset,
        2 => LinkFault::HalfOpen,
        3 if stream.one_in(2) => LinkFault::Refuse { for_ms },
        3 => LinkFault::Hang { for_ms },
        _ => LinkFault::Slow {
            by_ms: stream.magnitude(1..=400),
            for_ms,
        },
    }
}

#[cfg(test)]
mod tests;
