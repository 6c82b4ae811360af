//! RemoteLog: the object store has every record that has left the disks, and the log start obeys retention and DeleteRecords.

use super::{Check, Checker, Seen, Verdict};
use crate::{
    disk::Disk,
    history::{Note, PartitionRef},
    model::{ReferenceModel, uploads::Uploads},
    node::PartitionProbe,
};

pub(crate) const NAME: &str = "RemoteLog";

#[derive(Debug)]
pub(super) struct RemoteLog;

impl Checker for RemoteLog {
    fn name(&self) -> &'static str {
        NAME
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Note {
            note:
                &Note::Bounds {
                    partition_ref,
                    start: Some(start),
                    ..
                },
            ..
        } = *seen
            && Uploads::of(model, partition_ref).committed_end() > 0
        {
            verdict.check(check_start(model, partition_ref, start));
        }
        if let Seen::Probe { probe, .. } = seen {
            let mut leaders = probe.partitions.iter().filter(|it| it.leads && !it.offline);
            verdict.check(leaders.try_for_each(|it| check_overlap(model, it)));
        }
    }

    fn see_disks(&mut self, model: &ReferenceModel, _disks: &[&Disk], verdict: &mut Verdict<'_>) {
        verdict.check(
            model
                .partition_table()
                .all()
                .try_for_each(|partition_ref| check(model, partition_ref)),
        );
    }
}

/// Two logs that have the same leader epoch at an offset are equal up to it, so the last common offset decides.
fn check_overlap(model: &ReferenceModel, leader: &PartitionProbe) -> Check {
    let Some(remote) = leader
        .partition_ref
        .and_then(|it| Uploads::of(model, it).segments().next_back())
    else {
        return Ok(());
    };
    let offset = remote.end - 1;
    if remote.upload_epoch < leader.leader_epoch
        && (leader.start..leader.end).contains(&offset)
        && let Some((local, _)) = leader.epochs.iter().rfind(|(_, start)| *start <= offset)
    {
        ensure!(*local == remote.epoch, at offset, NAME: "an offset has the same record in both tiers",
            "offset {offset} of {} is from epoch {} in the store, and from {local} on its leader", leader.partition, remote.epoch);
    }
    Ok(())
}

fn check_start(model: &ReferenceModel, partition_ref: PartitionRef, start: i64) -> Check {
    ensure!(start <= model.deletable(partition_ref) || model.is_beyond_any(), at model.deletable(partition_ref), NAME: "records are deleted only by retention or DeleteRecords",
        "{} starts at {start}, but only offsets below {} may be deleted", model.partition_table().partition(partition_ref), model.deletable(partition_ref));
    Ok(())
}

pub(crate) fn check(model: &ReferenceModel, partition_ref: PartitionRef) -> Check {
    if model.partition_table().is_gone(partition_ref) || model.is_beyond_any() {
        return Ok(());
    }
    let uploads = Uploads::of(model, partition_ref);
    let (start, end) = (
        uploads.committed_start,
        uploads.committed_end().max(uploads.local_start),
    );
    // A fault may take an object whose records are still on the disks.
    let missing = match uploads.first_missing(start) {
        it if it < uploads.local_start || it >= end => it,
        _ => uploads.first_unwritten(start),
    };
    ensure!(missing >= end, at missing, NAME: "the object store has every record of the remote log",
        "no object has offset {missing} of {}, whose remote log is {start}..{end}", model.partition_table().partition(partition_ref));
    check_start(model, partition_ref, start)
}
