//! The results that the partition table hands to its owner.

use super::{AckToken, Acknowledged, AppendFailure, ForeignFolder, SlotId};
use crate::{
    event::Event,
    ids::{Offset, TopicPartition},
    log::{FetchSlice, FoundOffset, ReadError, ReadId},
    storage::{FilePath, StorageFault},
};

/// Something that a request waits for.
#[derive(Debug)]
pub enum Outcome {
    /// An append was acknowledged, or failed.
    Acknowledged(AckToken, Result<Acknowledged, AppendFailure>),
    /// A read that had to go to the disk is done.
    Read(ReadId, Result<FetchSlice, ReadError>),
    /// A look-up that had to go to the disk is done.
    Lookup(ReadId, Result<Option<FoundOffset>, ReadError>),
    /// A log is open, or will never be.
    Opened(SlotId),
    /// A high watermark moved.
    Moved(SlotId),
    /// Somebody else leads now, or the log is gone: requests that wait for more of it are to be looked at.
    Changed(SlotId),
    /// A log has written all that a clean stop needs.
    Closed(SlotId),
    /// Retention no longer keeps what lies below an offset.
    RetentionDue(SlotId, Offset),
    /// A deleted log's folder name is durably free.
    Unlinked(TopicPartition),
    /// A partition is gone again: its folder is another's.
    Foreign(SlotId, ForeignFolder),
    /// A sync failed: the log directory must be given up.
    SyncFailed(FilePath, StorageFault),
    /// Something to tell.
    Told(Event),
}
