//! A copy of the cluster, started from a backup of its disks. It is a [`Cluster`] of its own, without a model of the
//! partitions, which runs in slices of time and borrows the original's objects for each.

use bytes::Bytes;
use seedlog_core::{
    logdir::files::{META_PROPERTIES, MetaProperties},
    recover::{FileChange, StoppedNode},
    storage::{FileId, FileOp, FilePath, OpResult, WriteData},
    time::Now,
};

use super::{
    Cluster, ClusterEvent, Surroundings,
    inject::{Effect, millis},
};
use crate::{
    checker::{Checkers, no_panic::NoPanic, remote_log},
    disk::Disk,
    history::PartitionTable,
    model::ReferenceModel,
    random::Streams,
    time::SimTime,
    trace::Trace,
};

const SLICE_MS: u64 = 50;

#[derive(Debug, Default)]
pub(super) struct ClusterCopy {
    backup: Vec<Disk>,
    /// The highest claim in the store at that time. The backup may know the next one too.
    claim: u64,
    /// The copy, and the end of its run on its own time.
    running: Option<(Box<Cluster>, SimTime)>,
}

pub(super) fn snapshots(cluster: &Cluster) -> Option<Vec<Disk>> {
    let stream = &mut cluster.streams.stream("backup");
    let hosts = cluster.hosts.iter();
    hosts.map(|it| it.device.disk.snapshot(stream)).collect()
}

pub(super) fn back_up(cluster: &mut Cluster) -> Effect {
    let Some(backup) = snapshots(cluster) else {
        return Effect::None;
    };
    cluster.disasters.mistakes.copy.claim = highest_claim(cluster);
    cluster.disasters.mistakes.copy.backup = backup;
    Effect::Now
}

fn highest_claim(cluster: &Cluster) -> u64 {
    let number = |key: &String| key.split_once("/claim-")?.1.split('-').next()?.parse().ok();
    let keys = cluster.stores.right.objects.keys();
    keys.filter_map(number).max().unwrap_or(0)
}

pub(super) fn start(cluster: &mut Cluster, forced: Option<usize>, for_ms: u64) -> Effect {
    let state = &cluster.disasters.mistakes.copy;
    // A copy cannot be told from a restart if the original has not reached the store since, and faults may keep it from that.
    let is_detectable = forced.is_some() || highest_claim(cluster) > state.claim + 1;
    if state.backup.is_empty()
        || state.running.is_some()
        || cluster.checkers.model().is_strict() && !is_detectable
    {
        return Effect::None;
    }
    let Some(copy) = of(cluster, state.backup.clone(), forced) else {
        return Effect::None;
    };
    cluster.disasters.mistakes.copy.running = Some((Box::new(copy), SimTime::from_millis(for_ms)));
    cluster
        .engine
        .schedule_in(millis(SLICE_MS), ClusterEvent::Copy);
    Effect::Now
}

/// Makes a copy on these disks. With a quorum forced on one node, the others wait for [`Fault::Join`](crate::plan::Fault::Join).
pub(super) fn of(
    cluster: &Cluster,
    mut disks: Vec<Disk>,
    forced: Option<usize>,
) -> Option<Cluster> {
    let now = cluster.now();
    if let Some(node) = forced {
        force_quorum(disks.get_mut(node)?, crate::clock::Clock::new(0).read(now))?;
        disks[node] = disks[node].snapshot(&mut cluster.streams.stream("backup"))?;
    }
    let is_late = |node: usize| forced.map_or(cluster.hosts[node].is_absent, |only| only != node);
    Some(on_disks(cluster, disks, is_late))
}

pub(super) fn on_disks(
    cluster: &Cluster,
    disks: Vec<Disk>,
    is_late: impl Fn(usize) -> bool,
) -> Cluster {
    let now = cluster.now();
    let seats = cluster.hosts.iter().enumerate().map(|(node, host)| {
        let mut seat = host.seat.clone();
        seat.is_late = is_late(node);
        (seat, host.factory.clone())
    });
    let ids = cluster.hosts.iter().map(|it| it.seat.id).collect();
    let voters = (0..disks.len()).filter(|it| cluster.checkers.model().is_voter(*it));
    let model =
        ReferenceModel::new(PartitionTable::new(Vec::new()), &[]).of_nodes(ids, voters.count());
    let surroundings = Surroundings {
        skew_ms: vec![now.as_millis().cast_signed(); disks.len()],
        ..Surroundings::default()
    };
    let mut copy = Cluster::new(
        Streams::new(cluster.streams.stream("copy").word()),
        seats.collect(),
        &surroundings,
        Checkers::new(model, vec![Box::new(NoPanic)]),
        Trace::new(0),
    );
    for (host, disk) in copy.hosts.iter_mut().zip(disks) {
        host.device.disk = disk;
    }
    copy
}

pub(super) fn identity(disk: &Disk) -> Option<MetaProperties> {
    MetaProperties::parse(disk.read_file(META_PROPERTIES)?).ok()
}

/// Lets the copy catch up with the original's time.
pub(super) fn run_slice(cluster: &mut Cluster) {
    let Some((mut copy, end)) = cluster.disasters.mistakes.copy.running.take() else {
        return;
    };
    // A write fails the run, so the original's model need not learn of it.
    std::mem::swap(
        &mut copy.stores.right.objects,
        &mut cluster.stores.right.objects,
    );
    copy.run(copy.now().plus_millis(SLICE_MS), |_| false);
    std::mem::swap(
        &mut copy.stores.right.objects,
        &mut cluster.stores.right.objects,
    );
    cluster.engine.fold(copy.engine.digest());
    if let Some((name, key)) = &copy.stores.first_write {
        let guarantee = "a copy of the cluster neither writes to its store nor deletes from it";
        cluster.fail(
            remote_log::NAME,
            guarantee,
            format!("the copy sent {name} {key}"),
        );
    } else if let Some(finding) = copy.checkers.findings().failed.first() {
        cluster.fail(
            "NoPanic",
            "a copy of the cluster does not panic",
            finding.to_string(),
        );
    } else if copy.now() < end {
        cluster.disasters.mistakes.copy.running = Some((copy, end));
        cluster
            .engine
            .schedule_in(millis(SLICE_MS), ClusterEvent::Copy);
    } else if copy.tally.events.contains_key("ready") {
        *cluster.tally.events.entry("copy-served").or_default() += 1;
    }
}

/// Does what `seedlog recover` does to make a node the only voter. Returns `None` if the command rejects the disk.
fn force_quorum(disk: &mut Disk, now: Now) -> Option<()> {
    let meta = identity(disk)?;
    let mut scratch = disk.clone();
    let mut read_only = |op| match op {
        FileOp::List { .. } | FileOp::Open { .. } | FileOp::Read { .. } => scratch.apply(&op),
        _ => Ok(OpResult::Done),
    };
    let node = StoppedNode::read(meta, now, &mut read_only).ok()?;
    for change in node.force_quorum(Some(&[])).ok()?.changes().iter().cloned() {
        match change {
            FileChange::Remove(path) => drop(disk.apply(&FileOp::Remove { path }).ok()?),
            FileChange::Replace(path, content) => replace_file(disk, path, content)?,
        }
    }
    Some(())
}

pub(super) fn replace_file(disk: &mut Disk, path: FilePath, content: Bytes) -> Option<()> {
    let (file, len, data) = (
        FileId(0),
        content.len() as u64,
        WriteData::from_body(content),
    );
    let ops = [
        FileOp::Open {
            file,
            path,
            create: true,
        },
        FileOp::Write { file, at: 0, data },
        FileOp::Truncate { file, len },
        FileOp::Close { file },
    ];
    ops.iter().try_for_each(|op| disk.apply(op).ok().map(drop))
}
