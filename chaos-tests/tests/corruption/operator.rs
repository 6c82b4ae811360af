//! Simulates the operator of a single node, who reads the message about an offline partition or an exit and runs `seedlog
//! recover`.

use seedlog_core::{
    event::Event,
    logdir::files::{META_PROPERTIES, MetaProperties},
    recover::{FileChange, Plan, RecoverError, ReplicaPlan, salvage_metadata},
    storage::{FileOp, OpResult, StorageFault},
    time::{Instant, Now, Timestamp},
};
use seedlog_sim::disk::Disk;

use crate::{
    edits::{self, Edit},
    history::History,
    world::{Failure, Step, World, equal},
};

pub(crate) fn recover(world: &mut World, history: &mut History, path: &str, edit: Edit) -> Step {
    // Other partitions may still be opening.
    world.sleep(200);
    let mut alarms = world.take_alarms();
    let now = Now {
        instant: Instant::ORIGIN,
        wall: Timestamp::from_millis(world.wall_ms()),
    };
    let disk = world.cluster.disk(0).clone();
    let check_name = |message: &str| {
        if matches!(edit, Edit::RemoveSegment) {
            return equal(
                names_gap(&disk, path, message),
                true,
                &format!("{message:?} names the gap"),
            );
        }
        // A journal that is short or missing shows only in the segments that lack its records.
        let names_file =
            message.contains(path) || message.contains(&edit.new_path(path)) || path == "journal";
        equal(names_file, true, &format!("{message:?} names the file"))
    };
    if let Some(Event::Fatal { message }) =
        alarms.iter().find(|it| matches!(it, Event::Fatal { .. }))
    {
        check_name(message)?;
        equal(message.contains("--salvage-metadata"), true, message)?;
        world.kill(0);
        let disk = world.cluster.disk_mut(0);
        let meta = MetaProperties::parse(disk.read_file(META_PROPERTIES).unwrap_or_default())
            .expect("only one file is corrupt");
        let plan = salvage_metadata(meta, now, &mut read_only(disk)).map_err(rejected)?;
        apply(disk, &plan);
        alarms.clear();
    } else {
        world.stop(0);
    }
    for alarm in alarms {
        let Event::PartitionOffline {
            partition, file, ..
        } = alarm
        else {
            unreachable!("the node has not exited");
        };
        check_name(file.relative())?;
        let disk = world.cluster.disk_mut(0);
        let replica = ReplicaPlan::read(&partition, now, &mut read_only(disk)).map_err(rejected)?;
        if let Some((segment, len)) = replica.truncation() {
            Edit::Shorten { to: *len as usize }.apply(disk, segment.relative());
        }
        apply(disk, replica.plan());
        equal(
            path.ends_with(".log") || path == "journal",
            true,
            "only a file with records takes a partition offline",
        )?;
        let valid = replica.plan().report()[0]
            .split(' ')
            .filter_map(|word| word.parse().ok());
        let valid = match valid.collect::<Vec<i64>>()[..] {
            [first, last] => first..last + 1,
            _ => 0..0,
        };
        history.accept_loss(partition.topic.as_str(), valid);
    }
    world.start();
    Ok(())
}

fn read_only(disk: &Disk) -> impl FnMut(FileOp) -> Result<OpResult, StorageFault> + use<> {
    let mut copy = disk.clone();
    move |op| match op {
        FileOp::List { .. } | FileOp::Open { .. } | FileOp::Read { .. } => copy.apply(&op),
        _ => Ok(OpResult::Done),
    }
}

fn apply(disk: &mut Disk, plan: &Plan) {
    for change in plan.changes().iter().cloned() {
        match change {
            FileChange::Replace(path, content) => edits::write(disk, path, content),
            FileChange::Remove(path) => edits::remove(disk, path),
        }
    }
}

fn rejected(error: RecoverError) -> Failure {
    Failure::Wrong(format!("seedlog recover: {error}"))
}

/// A segment that is gone with its indexes leaves no name behind. The message must then begin with the segment that ends at the
/// gap, or with a missing one inside it.
fn names_gap(disk: &Disk, removed: &str, message: &str) -> bool {
    let named = message.split([':', ' ']).next().unwrap_or_default();
    let (low, high) = (named.min(removed), named.max(removed));
    let is_between = |path: &str| path.ends_with(".log") && low < path && path <= high;
    named.ends_with(".log")
        && named.split('/').next() == removed.split('/').next()
        && !disk.files().iter().any(|(path, _)| is_between(path))
}
