//! The log lines of compaction, the scrub, the journal, tiered storage, conditions and corrupt files.

use seedlog_core::event::Event;

pub(super) fn log(event: &Event) {
    match event {
        Event::LogCompacted {
            partition,
            end,
            bytes_before,
            bytes_after,
        } => tracing::info!(%partition, end, bytes_before, bytes_after, "compacted log"),
        Event::CompactionFailed { partition, reason } => {
            tracing::warn!(%partition, reason, "compaction failed and will be retried")
        }
        Event::StaleReplicaReplaced {
            partition,
            end,
            removal_offset,
            directory,
        } => tracing::warn!(
            %partition, end, removal_offset, %directory,
            "replica missed tombstones or markers that the leader has removed; fetching it again from empty"
        ),
        Event::ScrubFailed {
            partition,
            file,
            at,
            reason,
            goes_offline: true,
        } => {
            tracing::error!(%partition, %file, at, %reason, "scrub found a bad segment")
        }
        Event::ScrubFailed {
            partition,
            file,
            at,
            reason,
            ..
        } => tracing::error!(
            %partition, %file, at, %reason,
            "scrub found a bad segment that cannot be repaired now; the replica stays in service"
        ),
        Event::ScrubCompleted { bytes, failures } => {
            tracing::info!(bytes, failures, "scrub completed")
        }
        Event::JournalReplayed {
            bytes,
            is_corrupt: true,
        } => tracing::error!(
            bytes,
            "the journal is corrupt; a partition that lacks fsynced records will go offline"
        ),
        Event::JournalReplayed { bytes, .. } => tracing::info!(bytes, "replayed the journal"),
        Event::FileCorrupt { file, remedy } => {
            tracing::warn!(%file, remedy, "a file is corrupt or missing")
        }
        Event::RemoteStorageFailed { message } => {
            tracing::warn!(reason = message, "tiered storage failed")
        }
        Event::RemoteStorageRecovered => tracing::info!("tiered storage recovered"),
        Event::RemoteSegmentRepaired(partition, offsets) => tracing::warn!(
            %partition, first = offsets.start, last = offsets.end - 1,
            "uploaded records again that were missing or corrupt in the object store"
        ),
        Event::ConditionBegan(it) => {
            tracing::warn!(
                kind = it.kind.name(),
                reason = it.message,
                "a condition needs attention"
            )
        }
        Event::ConditionEnded(kind) => tracing::info!(kind = kind.name(), "a condition has ended"),
        other => unreachable!("not a maintenance event: {other:?}"),
    }
}
