//! How far the records of a partition have been reconciled with the source's since the cutover.
//!
//! A metadata record contains [`CopyState`] and [`OffsetPair`]: their fields are frozen, and variants go last.

use serde::{Deserialize, Serialize};

use crate::ids::{Offset, Uuid};

/// The same position in a partition here and at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetPair {
    pub here: Offset,
    pub source: Offset,
}

/// What the source's records above the last [`OffsetPair`] mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// Nobody should write there, so they are late records.
    Idle,
    /// A `copy-back` runs or was interrupted, so they may be its own.
    Copying,
    /// The clients have gone back, and write there.
    Returned,
}

/// The progress of `copy-back` and `late-records` in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub topic_id: Uuid,
    pub partition: i32,
    pub state: CopyState,
    /// Ascending on both sides. All records below the last pair are dealt with; the others help to translate group offsets.
    pub pairs: Vec<OffsetPair>,
}

impl Checkpoint {
    pub const PAIRS_MAX: usize = 32;
}

/// A message from the command that copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointUpdate {
    /// A random number that identifies the command.
    pub owner: u64,
    pub checkpoints: Vec<Checkpoint>,
    /// Whether the command ends, and gives its lease up.
    pub is_last: bool,
}

impl CheckpointUpdate {
    /// For this long after an update, the controller rejects those of other owners.
    pub const LEASE_MS: u64 = 15_000;
}
