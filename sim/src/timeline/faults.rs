//! Injected faults, and their effects on a node, in words.

use std::time::Duration;

use super::{
    entry::{Entry, Kind},
    names::Names,
};
use crate::{
    checker::NodeChange,
    disk::Corruption,
    group::MemberFault,
    network::{Ends, NetworkPath},
    plan::{ClockFault, Fault, LinkFault, OperatorFault, Order, PlannedDiskFault, node_index},
    scenario::DATA_PLANE,
    time::SimTime,
    trace::Injected,
};

/// A description, and a duration in milliseconds if the fault has one.
type Wording = (String, Option<u64>);

pub(super) fn entry(injected: &Injected, at: SimTime, names: &Names) -> Entry {
    let fault = &injected.fault;
    let (text, millis) = wording(fault, names);
    let (text, until) = match millis {
        _ if injected.is_permanent => (format!("{text}, until the run ends"), Some(SimTime::NEVER)),
        Some(millis) => (
            format!("{text} for {:?}", Duration::from_millis(millis)),
            Some(at.plus_millis(millis)),
        ),
        None => (text, None),
    };
    let mut entry = match fault {
        _ if injected.is_skipped => Entry::new(Kind::Detail, format!("skipped fault: {text}")),
        Fault::Aimed { .. }
        | Fault::AtStep(..)
        | Fault::AtAcknowledgement(..)
        | Fault::AtRare { .. }
        | Fault::After(..)
        | Fault::AfterSending(..)
        | Fault::Together(_)
        | Fault::DedicatedControllers
        | Fault::SmallCapacity { .. }
        | Fault::BatchCompletions { .. }
        | Fault::Audit { .. } => Entry::new(Kind::Detail, text),
        _ => Entry {
            until,
            ..Entry::new(Kind::Fault, text)
        },
    };
    if let Some(node) = fault.node() {
        return entry.by_broker(node, names);
    }
    let actor = match fault {
        Fault::NetworkPartition { blocked, .. } | Fault::Jam { path: blocked, .. } => {
            for end in [blocked.from, blocked.to] {
                if let Ends::Node(node) = end {
                    entry.nodes.push(node_index(node));
                }
            }
            "network"
        }
        Fault::PowerLossAll { .. } | Fault::LoseMajority { .. } | Fault::Lasting(_) => {
            entry.nodes.extend(0..names.brokers.len());
            "cluster"
        }
        Fault::Ordered { order } => {
            entry.partition = Some(names.partition(order.partition_ref()));
            "operator"
        }
        Fault::Recreate { .. } | Fault::Operator(_) => "operator",
        Fault::Source(_) => "source",
        _ => "clients",
    };
    Entry {
        actor: actor.to_owned(),
        ..entry
    }
}

fn lasting(text: impl Into<String>, millis: &u64) -> Wording {
    (text.into(), Some(*millis))
}

#[expect(clippy::too_many_lines, reason = "one arm per fault")]
fn wording(fault: &Fault, names: &Names) -> Wording {
    match fault {
        Fault::Crash { down_ms, .. } => lasting("crash, down", down_ms),
        Fault::PowerLoss { down_ms, .. } | Fault::PowerLossAll { down_ms, .. } => {
            lasting("power loss, down", down_ms)
        }
        Fault::CleanStop { down_ms, .. } => lasting("clean shutdown, down", down_ms),
        Fault::Wipe { down_ms, .. } => lasting("disk wiped, down", down_ms),
        Fault::Pause { for_ms, .. } => lasting("process paused", for_ms),
        Fault::Starve { by_us, for_ms, .. } => {
            lasting(format!("slow CPU ({by_us}us per input)"), for_ms)
        }
        Fault::Snapshot { .. } => ("disk snapshot taken".to_owned(), None),
        Fault::Restore {
            directory: None,
            down_ms,
            ..
        } => lasting("disk restored, down", down_ms),
        Fault::Restore { down_ms, .. } => lasting("partition directory restored, down", down_ms),
        Fault::NeverReturn { .. } => ("crash, never returns".to_owned(), None),
        Fault::LoseMajority { .. } => {
            ("outage; a majority of the voters is wiped".to_owned(), None)
        }
        Fault::Join { .. } => ("joins the cluster".to_owned(), None),
        Fault::CorruptOffline {
            corruption,
            file,
            down_ms,
            ..
        } => lasting(
            format!("{} {file}, down", describe_corruption(*corruption)),
            down_ms,
        ),
        Fault::Corrupt {
            corruption, file, ..
        } => (format!("{} {file}", describe_corruption(*corruption)), None),
        Fault::Disk { fault, .. } => disk(fault),
        Fault::Clock { fault, .. } => clock(fault),
        Fault::Link { fault, .. } => link(fault),
        Fault::Member { fault, .. } => member(fault),
        Fault::NetworkPartition { blocked, for_ms } => {
            lasting(format!("partition {}", route(blocked, names)), for_ms)
        }
        Fault::Jam { path, for_ms, .. } => {
            lasting(format!("congestion {}", route(path, names)), for_ms)
        }
        Fault::Ordered { order } => match order {
            Order::ElectPreferred { .. } => ("preferred leader election".to_owned(), None),
            Order::ElectUncleanly { .. } => ("unclean leader election".to_owned(), None),
            Order::Configure { name, value, .. } => (format!("sets {name}={value}"), None),
        },
        Fault::Recreate {
            partition_ref,
            pause_ms,
        } => lasting(
            format!(
                "recreates the topic of {}, absent",
                names.partition(*partition_ref)
            ),
            pause_ms,
        ),
        Fault::FailRequests { for_ms, .. } => lasting("some requests fail", for_ms),
        Fault::LateRequests { for_ms } => lasting("requests arrive late", for_ms),
        Fault::Tiered(step) => (format!("tiered storage: {}", step.kind()), None),
        Fault::ForceQuorum { .. } => ("forced to be the only voter".to_owned(), None),
        Fault::Source(fault) => (format!("{fault:?}"), None),
        Fault::Store(fault, for_ms) => lasting(format!("object store: {fault:?}"), for_ms),
        Fault::Lasting(fault) => (
            format!("{}, until the run ends", names.describe(fault)),
            None,
        ),
        Fault::Operator(fault) => operator(fault),
        Fault::Lull { for_ms } => lasting("producers idle", for_ms),
        Fault::Aimed { at, fault } => (
            format!("{} aimed at {}", fault.kind(), names.describe(at)),
            None,
        ),
        _ => (names.describe(fault), None),
    }
}

fn route(blocked: &NetworkPath, names: &Names) -> String {
    let name = |ends| match ends {
        Ends::Node(node) => format!("broker {}", names.broker(node_index(node))),
        Ends::After(_) => "another broker".to_owned(),
        Ends::Nodes => "brokers".to_owned(),
        Ends::Clients => "clients".to_owned(),
        Ends::All => "all".to_owned(),
    };
    let listener = match blocked.listener {
        None => "",
        Some(DATA_PLANE) => " (broker listener)",
        Some(_) => " (controller listener)",
    };
    format!("{} -> {}{listener}", name(blocked.from), name(blocked.to))
}

const fn describe_corruption(corruption: Corruption) -> &'static str {
    match corruption {
        Corruption::FlipBit | Corruption::FlipField => "bit flip in",
        Corruption::Truncate => "truncation of",
        Corruption::Zero => "zeroed bytes in",
        Corruption::Remove => "removal of",
        Corruption::RemoveDirectory => "removal of the directory of",
    }
}

fn disk(fault: &PlannedDiskFault) -> Wording {
    let failing = |call, file, times| (format!("next {call} of {file} fails ({times}x)"), None);
    match fault {
        PlannedDiskFault::FailSync { file, times } => failing("fsync", file, times),
        PlannedDiskFault::FailWrite { file, times, .. } => failing("write", file, times),
        PlannedDiskFault::FailRead { file, times } => failing("read", file, times),
        PlannedDiskFault::LoseWrite { file } => (format!("next write of {file} is lost"), None),
        PlannedDiskFault::Lie { for_ms } => lasting("fsync has no effect", for_ms),
        PlannedDiskFault::LieAboutLogs { for_ms } => {
            lasting("fsync of partition logs has no effect", for_ms)
        }
        PlannedDiskFault::Stall {
            for_ms,
            syncs_only: true,
        } => lasting("fsync stalls", for_ms),
        PlannedDiskFault::Stall { for_ms, .. } => lasting("disk stalls", for_ms),
        PlannedDiskFault::Hang { syncs_only: true } => ("fsync hangs for good".to_owned(), None),
        PlannedDiskFault::Hang { .. } => ("disk hangs for good".to_owned(), None),
        PlannedDiskFault::ReadOnly { for_ms } => lasting("disk is read-only", for_ms),
        PlannedDiskFault::NoInodes { for_ms } => lasting("disk has no free inode", for_ms),
        PlannedDiskFault::Full { room, for_ms } => {
            lasting(format!("disk has {room} bytes free"), for_ms)
        }
    }
}

fn operator(fault: &OperatorFault) -> Wording {
    let text = match fault {
        OperatorFault::Misconfigure { properties, .. } => {
            let pairs = properties
                .iter()
                .map(|(name, value)| format!(" {name}={value}"));
            format!("restarts with{}", pairs.collect::<String>())
        }
        OperatorFault::SetClock { off_ms, .. } => format!("wall clock is set {off_ms}ms ahead"),
        OperatorFault::UseStore { store, .. } => format!("restarts with object store: {store:?}"),
        OperatorFault::MisrouteStore(for_ms) => return lasting("object store: WebServer", for_ms),
        OperatorFault::LoseObjects(objects) => format!("object store loses: {objects:?}"),
        OperatorFault::BackUp => "backup of all disks taken".to_owned(),
        OperatorFault::StartCopy { forced, for_ms } => {
            let quorum = forced.map_or("", |_| " with a forced quorum");
            return lasting(format!("a copy of the cluster runs{quorum}"), for_ms);
        }
    };
    (text, None)
}

fn clock(fault: &ClockFault) -> Wording {
    match fault {
        ClockFault::Jump { by_ms } => (format!("wall clock jumps by {by_ms}ms"), None),
        ClockFault::Drift { ppm } => (format!("clocks drift by {ppm} ppm"), None),
        ClockFault::Strobe { by_ms, for_ms, .. } => {
            lasting(format!("wall clock flips by {by_ms}ms"), for_ms)
        }
        ClockFault::Stall { for_ms } => lasting("monotonic clock stalls", for_ms),
    }
}

fn link(fault: &LinkFault) -> Wording {
    match fault {
        LinkFault::Reset => ("connections reset".to_owned(), None),
        LinkFault::HalfOpen => ("connections half-open".to_owned(), None),
        LinkFault::Refuse { for_ms } => lasting("new connections refused", for_ms),
        LinkFault::Hang { for_ms } => lasting("new connections hang", for_ms),
        LinkFault::Stall { for_ms } => lasting("connections stall", for_ms),
        LinkFault::Slow { by_ms, for_ms } => lasting(format!("latency +{by_ms}ms"), for_ms),
    }
}

fn member(fault: &MemberFault) -> Wording {
    match fault {
        MemberFault::Leave { for_ms } => lasting("group member leaves", for_ms),
        MemberFault::Crash { for_ms } => lasting("group member crashes, down", for_ms),
        MemberFault::CrashWhileJoining => ("group member crashes while joining".to_owned(), None),
        MemberFault::Stall { for_ms } => lasting("group member stalls", for_ms),
        MemberFault::Zombie { for_ms } => lasting("group member is a zombie", for_ms),
    }
}

pub(crate) fn describe_change(change: &NodeChange<'_>) -> String {
    match change {
        NodeChange::Started => "started".to_owned(),
        NodeChange::Ready => "ready".to_owned(),
        NodeChange::Crashed => "crashed".to_owned(),
        NodeChange::LostPower { loss, .. } => format!(
            "lost power; unsynced changes lost: {} files, {} directory entries",
            loss.files, loss.entries
        ),
        NodeChange::StopRequested => "shutting down".to_owned(),
        NodeChange::LostDirty { .. } => "a failed fsync dropped dirty pages".to_owned(),
        NodeChange::Stopped => "stopped".to_owned(),
        NodeChange::StopOverdue => "killed: shutdown timed out".to_owned(),
        NodeChange::GaveUp(message) => format!("exited: {message}"),
        NodeChange::Panicked(message) => format!("panicked: {message}"),
        NodeChange::Corrupted(done) => format!("{} corrupted at byte {}", done.path, done.at),
        NodeChange::Wiped => "disk replaced by an empty one".to_owned(),
        NodeChange::Lied => "the disk acknowledged an operation that it dropped".to_owned(),
        NodeChange::Restored { .. } => "disk restored from a snapshot".to_owned(),
        NodeChange::LeftBehind => "stays faulty until the run ends".to_owned(),
    }
}
