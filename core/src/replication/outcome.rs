//! The results that the partition table hands to its owner.

use super::{AckToken, Acknowledged, AppendFailure, ForeignDirectory, SlotId};
use crate::{
    event::Event,
    ids::{Offset, TopicPartition},
    log::{FetchSlice, FoundOffset, ReadError, ReadId},
    storage::{FilePath, StorageFault},
};

/// A result or state change that a request may be waiting for.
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
    /// The leader changed or the log is gone, so delayed requests must be rechecked.
    Changed(SlotId),
    /// A log has written everything that a clean shutdown needs.
    Closed(SlotId),
    /// The records below an offset are past retention.
    RetentionDue(SlotId, Offset),
    /// A deleted log's directory name is durably free.
    Unlinked(TopicPartition),
    /// A partition was dropped because its directory belongs to another topic.
    Foreign(SlotId, ForeignDirectory),
    /// An fsync failed, which is fatal for the log directory.
    SyncFailed(FilePath, StorageFault),
    /// An event for the broker to emit.
    Told(Event),
}
