//! A partition that is or was a mirror: only its link appends, until the cutover.

use super::Partition;
use crate::{
    batch::Batch,
    log::{
        LogContext,
        mirroring::{self, MirrorHistory},
    },
    replication::Effects,
};

pub(crate) fn set_history(
    partition: &mut Partition,
    log: &mut LogContext<'_>,
    history: MirrorHistory,
) {
    mirroring::set_history(&mut partition.log, log, history);
}

/// Returns whether the current leader epoch precedes a cutover.
pub(crate) fn is_mirror(partition: &Partition) -> bool {
    mirroring::history(&partition.log)
        .is_some_and(|it| partition.assignment.epoch < it.cutover_epoch)
}

pub(crate) fn is_read_only(partition: &Partition) -> bool {
    is_mirror(partition) || partition.log.producers().is_mirrored
}

/// Returns whether the link may append now.
pub(crate) fn is_appendable(partition: &Partition) -> bool {
    let min_isr = partition.settings.min_insync_replicas;
    is_mirror(partition)
        && !partition.is_sealed()
        && partition.log.is_appendable()
        && partition
            .leadership()
            .is_some_and(|it| it.has_min_isr(min_isr))
}

/// Returns whether no replica that could be elected still has mirrored records beyond this leader's.
pub(crate) fn has_final_end(partition: &Partition) -> bool {
    let min_isr = partition.settings.min_insync_replicas;
    partition
        .leadership()
        .is_some_and(|leadership| leadership.has_min_isr(min_isr) && leadership.is_followed())
}

/// Appends batches that continue the log without a gap, in this leader's epoch. Returns whether it took all.
pub(crate) fn append(
    partition: &mut Partition,
    log: &mut LogContext<'_>,
    batches: Vec<Batch>,
    effects: &mut Effects,
) -> bool {
    let (has_gaps, epoch) = (
        batches.iter().any(|it| it.header().count() == 0),
        partition.assignment.epoch,
    );
    let is_taken = is_appendable(partition)
        && (!has_gaps || partition.log.allow_gaps(log))
        && batches.into_iter().all(|batch| {
            assert_eq!(
                batch.header().base_offset(),
                partition.log.end(),
                "a mirrored batch keeps its offset"
            );
            partition.log.append(log, batch.into(), epoch).is_ok()
        });
    partition.settle(log, effects);
    is_taken
}

/// Repeats a new leader's part of the cutover, in case its log took no appends then.
pub(crate) fn finish_cutover(
    partition: &mut Partition,
    log: &mut LogContext<'_>,
    effects: &mut Effects,
) {
    if let Some(epoch) = partition.leader_epoch().filter(|_| !partition.is_sealed()) {
        mirroring::end_source_producers(&mut partition.log, log, epoch);
        partition.settle(log, effects);
    }
}
