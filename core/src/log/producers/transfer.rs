//! Gives a replica that starts at the leader's local start the producer state of the records below.

use bytes::Bytes;

use super::snapshot;
use crate::{
    ids::Offset,
    log::{Log, LogContext},
};

pub(crate) fn export(log: &Log) -> Bytes {
    snapshot::encode(log.producers(), &[])
}

/// Returns whether a log has neither records nor producers, although records precede it.
pub(crate) fn is_needed(log: &Log) -> bool {
    log.start() > 0 && log.start() == log.end() && log.producers().iter().len() == 0
}

pub(crate) fn is_saved(log: &Log) -> bool {
    log.producer_state().store.is_idle()
}

/// Takes the leader's state of the batches below this log's start. The later ones will be fetched, and a batch that they have
/// pushed out of the window is not retried any more. The transactions of remote records have ended.
pub(crate) fn import(log: &mut Log, cx: &mut LogContext<'_>, exported: &[u8]) {
    let Some((table, _)) = snapshot::decode(exported, Offset::MAX).filter(|_| is_needed(log))
    else {
        return;
    };
    let (start, producers) = (log.start(), log.side_files(cx).producers);
    for (id, entry) in table.iter().filter(|(_, it)| {
        it.batches()
            .last()
            .is_none_or(|oldest| oldest.last_offset < start)
    }) {
        producers
            .table
            .touch(id, entry.epoch, entry.appended_ms)
            .coordinator_epoch = entry.coordinator_epoch;
        for batch in entry
            .batches()
            .iter()
            .rev()
            .filter(|it| it.last_offset < start)
        {
            producers
                .table
                .push(id, entry.epoch, *batch, entry.appended_ms);
        }
    }
    if producers.table.iter().len() > 0 {
        producers.store.note_batch(start);
        producers.queue_snapshot(start);
        log.poll_producers(cx);
    }
}
