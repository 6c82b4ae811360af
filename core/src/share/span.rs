//! A range of records in the window that have the same state.

use std::sync::Arc;

use super::{Isolation, ShareSettings, claim::suspect_threshold};
use crate::{
    ids::{ConnectionId, Offset},
    time::Instant,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    /// By the fetch with this id.
    Reserved(u64),
    Acquired {
        member: Arc<str>,
        until: Instant,
        /// Set while the response is queued on this connection.
        unsent: Option<ConnectionId>,
    },
    Acknowledged,
    Archiving {
        /// `None` if an earlier leader decided: the cause is not stored.
        is_rejected: Option<bool>,
        write: Write,
    },
    Archived,
}

/// How far the state "archiving" is stored. Until it is committed, the next leader may deliver the record again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Unsent,
    Sent,
    Committed,
}

impl State {
    pub(super) const fn undeliverable(is_rejected: bool, settings: &ShareSettings) -> Self {
        if !settings.has_dead_letters {
            return Self::Archived;
        }
        Self::Archiving {
            is_rejected: Some(is_rejected),
            write: Write::Unsent,
        }
    }

    pub(super) const fn is_archiving(&self) -> bool {
        matches!(self, Self::Archiving { .. })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) end: Offset,
    pub(super) state: State,
    /// Excludes a delivery that is only reserved.
    pub(super) deliveries: i16,
    /// The last failed delivery ended without an acknowledgement.
    pub(super) was_abandoned: bool,
}

impl Span {
    pub(super) fn release(&mut self, settings: &ShareSettings) {
        self.was_abandoned = false;
        self.state = if self.deliveries >= settings.delivery_limit {
            State::undeliverable(false, settings)
        } else {
            State::Available
        };
    }

    /// Ends a lock without an acknowledgement.
    pub(super) fn abandon(&mut self, settings: &ShareSettings) {
        if matches!(
            self.state,
            State::Acquired {
                unsent: Some(_),
                ..
            }
        ) {
            return self.revoke();
        }
        self.release(settings);
        self.was_abandoned = true;
    }

    /// Ends a lock without counting its delivery.
    pub(super) fn revoke(&mut self) {
        self.state = State::Available;
        self.deliveries -= 1;
    }

    pub(super) fn isolation(&self, settings: &ShareSettings) -> Isolation {
        let failures = match self.state {
            State::Available | State::Reserved(_) => self.deliveries,
            State::Acquired { .. } => self.deliveries - 1,
            State::Acknowledged | State::Archiving { .. } | State::Archived => {
                return Isolation::None;
            }
        };
        if self.was_abandoned && failures >= settings.delivery_limit - 1 {
            Isolation::Quarantined
        } else if failures >= suspect_threshold(settings.delivery_limit) {
            Isolation::Suspect
        } else {
            Isolation::None
        }
    }

    pub(super) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }
}
