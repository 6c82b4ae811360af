//! Collects the output of one partition step for the partition table.

use super::{AckToken, Acknowledged, AppendFailure, PartitionAction, TopicIdPartition};
use crate::{
    event::Event,
    ids::{Offset, TopicPartition, Uuid},
    log::{FetchSlice, FoundOffset, ReadError, ReadId},
    storage::{FilePath, StorageFault},
};

/// The results, events and actions that one step of a partition produced.
#[derive(Debug, Default)]
pub struct Effects {
    pub(super) acknowledged: Vec<(AckToken, Result<Acknowledged, AppendFailure>)>,
    pub(super) reads: Vec<(ReadId, Result<FetchSlice, ReadError>)>,
    pub(super) lookups: Vec<(ReadId, Result<Option<FoundOffset>, ReadError>)>,
    pub(super) events: Vec<Event>,
    pub(super) actions: Vec<PartitionAction>,
    pub(super) opened: bool,
    pub(super) moved: bool,
    pub(super) changed: bool,
    pub(super) dirty: bool,
    pub(super) synced: bool,
    pub(super) gone: bool,
    pub(super) closed: bool,
    pub(super) unlinked: bool,
    /// The directory belongs to another topic, so the partition is dropped.
    pub(super) foreign: Option<ForeignDirectory>,
    pub(super) retention: Option<Offset>,
    pub(super) sync_failed: Option<(FilePath, StorageFault)>,
}

/// A partition directory whose topic id is wrong or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignDirectory {
    /// The name of the partition and its directory.
    pub name: TopicPartition,
    /// The partition that wants the name.
    pub wanted_by: TopicIdPartition,
    /// The topic id found in the directory, if any.
    pub owner: Option<Uuid>,
    /// Whether it holds no record at all.
    pub is_empty: bool,
}
