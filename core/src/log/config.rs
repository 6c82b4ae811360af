//! The configuration of a log, and the checkpointed state that it is opened with.

use crate::ids::{Offset, Uuid};

/// The configuration of one log. Fields are named after Kafka's topic configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: the size at which a segment is rolled.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment older than this is rolled by the next append.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the maximum per-segment jitter subtracted from `segment.ms`.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: the distance between index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a segment is rolled when one of its indexes would grow past it.
    pub segment_index_bytes: u32,
    /// `retention.ms`; -1 for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; -1 for no limit.
    pub retention_bytes: i64,
    /// `file.delete.delay.ms`: how long a removed segment stays as `.deleted`.
    pub file_delete_delay_ms: u64,
    /// `max.message.bytes`: used to size reads, never to reject a stored batch.
    pub max_message_bytes: u32,
    /// Whether `cleanup.policy` includes `delete`, which enables retention.
    pub delete: bool,
    /// Whether `cleanup.policy` includes `compact`, which allows offset gaps.
    pub compact: bool,
    /// Whether appends fail before the disk is full, reserving space for the operations that free it.
    pub leaves_reserve: bool,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1_073_741_824,
            segment_ms: 604_800_000,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            segment_index_bytes: 10_485_760,
            retention_ms: 604_800_000,
            retention_bytes: -1,
            file_delete_delay_ms: 60_000,
            max_message_bytes: 1_048_588,
            delete: true,
            compact: false,
            leaves_reserve: false,
        }
    }
}

/// The broker's checkpointed state for a log that is about to be opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenHint {
    /// From `log-start-offset-checkpoint`: records below it are deleted, even if their segments still exist.
    pub log_start: Offset,
    /// From `recovery-point-offset-checkpoint`: records below it are durable, with their index and epoch entries.
    /// Recovery scans from here.
    pub recovery_point: Offset,
    /// The flushed offset from `synced-marks`, or 0 if unknown: records below it are durable, but their index entries
    /// may not be. Recovery never truncates corruption below this offset or below the recovery point.
    pub synced: Offset,
    /// The clean shutdown file was found: the log ends at `recovery_point` and needs no scan.
    pub clean: bool,
    /// The topic id with which to create the directory if it does not exist.
    pub fresh: Option<Uuid>,
    /// The directory may belong to an earlier topic of the same name. If it lacks this topic's id, only `synced` can
    /// attribute it to this topic; otherwise the log emits [`LogEvent::Foreign`](super::LogEvent::Foreign) instead of
    /// opening.
    pub shared_name: bool,
}
