//! Keeps the last delivery of a [quarantined](Isolation::Quarantined) record apart from all others.
//!
//! A member that crashes or hangs fails every record that it holds, from all partitions and leaders. These records then reach their
//! last delivery together with the one that is the cause, and would be archived with it.

use super::table::Table;
use crate::{
    frontend::Services,
    ids::NodeId,
    share::{Isolation, ShareKey, ShareSettings},
};

/// The longest wait of a fetch while its group has quarantined records. The acknowledgement that lets the member have the next
/// record may be queued behind it, and no event marks the start of a turn.
pub(super) const WAIT_MS: u64 = 50;
/// The length of a broker's turn, and of the pause after it in which members finish its records.
const TURN_MS: i64 = 1_000;
/// Bounds the wait for a turn. In a larger cluster, brokers share turns.
const TURNS_MAX: usize = 8;

/// The records that one round of a fetch may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Any that are not quarantined.
    Regular,
    /// The next one of this share partition, which is quarantined.
    Only(u64),
    /// The member must first acknowledge the records that it holds.
    Nothing,
}

impl Access {
    /// Decides for a member that fetches from `keys`.
    pub(super) fn of<'a>(
        services: &Services<'_>,
        table: &Table,
        settings: &ShareSettings,
        member: &str,
        keys: impl Iterator<Item = &'a ShareKey>,
    ) -> Self {
        let (mut held, mut due) = (None, None);
        for (id, partition) in keys.filter_map(|key| table.loaded(key)) {
            let Some((window, replica)) = partition
                .window()
                .zip(services.partitions.get(partition.slot))
            else {
                continue;
            };
            held = held.max(window.held_by(member, settings));
            if due.is_none()
                && let Some((next, _)) = partition.readable(replica, 0, settings)
                && window.isolation_at(next, settings) == Isolation::Quarantined
            {
                due = Some((id, replica.assignment().local));
            }
        }
        match (held, due.filter(|(_, local)| has_turn(services, *local))) {
            // A member that prefetches would otherwise never be without records.
            (Some(Isolation::Quarantined), _) | (Some(_), Some(_)) => Self::Nothing,
            (None, Some((id, _))) => Self::Only(id),
            (_, None) => Self::Regular,
        }
    }

    /// Returns the isolation that the fetch provides in a share partition; `None` if it must skip that.
    pub(super) fn isolation(
        self,
        table: &Table,
        key: &ShareKey,
        has_records: bool,
    ) -> Option<Isolation> {
        match self {
            Self::Regular if has_records => Some(Isolation::None),
            Self::Regular => Some(Isolation::Suspect),
            Self::Only(only) if table.get(only)?.key == *key => Some(Isolation::Quarantined),
            Self::Only(_) | Self::Nothing => None,
        }
    }
}

/// A leader cannot see what a member holds from other leaders, so brokers deliver quarantined records in turns, by the wall clock.
fn has_turn(services: &Services<'_>, local: NodeId) -> bool {
    let brokers = services.cluster.image().brokers().values();
    let others = brokers.filter(|broker| !broker.fenced && broker.id != local);
    let turns = (others.clone().count() + 1).min(TURNS_MAX);
    let own = others.filter(|broker| broker.id < local).count() % turns;
    let period = (services.now.wall.as_millis() / TURN_MS).unsigned_abs();
    turns == 1 || period % (2 * turns as u64) == 2 * own as u64
}
