//! The state of one share group on one partition (KIP-932).
//!
//! | module | job |
//! | --- | --- |
//! | `window`, `span` | the records in flight on the partition's leader, with their locks |
//! | `acknowledgement` | a member's verdicts on its records |
//! | `claim` | the records that one fetch may take from the window |
//! | `progress` | the part of the window which the share coordinator stores |
//! | `settings` | the group configs that a leader applies |

mod acknowledgement;
mod claim;
mod progress;
mod settings;
mod span;
#[cfg(test)]
mod tests;
mod totals;
mod window;

use std::sync::Arc;

pub use self::totals::ShareTotals;
pub(crate) use self::{
    acknowledgement::Acknowledgement,
    claim::{Acquired, Claim, Isolation},
    progress::{DeliveryState, Progress, StateBatch, UNSET},
    settings::{ShareDefaults, ShareSettings},
    window::{Undeliverable, Window},
};
use crate::{
    ids::{Epoch, Offset, TopicIdPartition, Uuid},
    protocol::private::{JobPosition, ShareStateReset},
};

/// The start offset with which [`StateOp::Initialize`] replaces a state by one without a start offset.
pub(crate) const RESET: Offset = ShareStateReset::START_OFFSET;

/// Kafka counts UTF-16 units.
pub(crate) fn is_valid_member_id(id: &str) -> bool {
    (1..=36).contains(&id.encode_utf16().take(37).count())
}

/// A share partition: a group's view of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub(crate) group: Arc<str>,
    pub(crate) partition: TopicIdPartition,
}

impl ShareKey {
    /// Returns the key that selects the share coordinator, as Kafka spells it.
    pub(crate) fn coordinator_key(&self) -> String {
        format!(
            "{}:{}:{}",
            self.group, self.partition.topic_id, self.partition.partition
        )
    }

    /// Whether `text` has the form of [`Self::coordinator_key`]. The group id may contain colons.
    pub(crate) fn is_coordinator_key(text: &str) -> bool {
        let mut fields = text.rsplitn(3, ':');
        fields
            .next()
            .is_some_and(|index| index.parse::<i32>().is_ok())
            && fields.next().and_then(Uuid::from_base64).is_some()
            && fields.next().is_some_and(|group| !group.trim().is_empty())
    }
}

/// A request about one share partition.
#[derive(Clone, Debug)]
pub(crate) enum StateOp {
    /// Creates the state. A start offset other than [`UNSET`] replaces that of an earlier state epoch.
    Initialize {
        state_epoch: i32,
        start: Offset,
        position: Option<JobPosition>,
    },
    /// Reads the state and fences earlier leaders. `epochs` is the tail of the leader's epoch cache.
    Read {
        leader_epoch: Epoch,
        epochs: Vec<(Epoch, Offset)>,
    },
    /// Merges `progress` into the state.
    Write {
        state_epoch: i32,
        leader_epoch: Epoch,
        progress: Progress,
    },
    Delete(Option<JobPosition>),
    Summarize,
    /// Goes to the partition's leader, and returns its high watermark as the start offset.
    ListEnd,
}

impl StateOp {
    /// Returns the field that orders this operation, if it creates or deletes the state.
    pub(crate) const fn position_mut(&mut self) -> Option<&mut Option<JobPosition>> {
        match self {
            Self::Initialize { position, .. } | Self::Delete(position) => Some(position),
            _ => None,
        }
    }
}

/// The result of a [`StateOp`]. The fields that its response lacks have their defaults.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateResult {
    pub(crate) state_epoch: i32,
    pub(crate) leader_epoch: i32,
    pub(crate) complete_count: i32,
    pub(crate) progress: Progress,
}
