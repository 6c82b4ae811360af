//! The checkpointed state that a log is opened with.

use crate::ids::{Offset, Uuid};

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
