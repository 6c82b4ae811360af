//! Paces a repeatable request that any broker can serve: retries rotate between brokers, and a slow broker is not waited for.

use std::collections::BTreeSet;

use super::network::{Network, Peer};
use crate::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Hedge {
    tried: BTreeSet<Peer>,
    in_flight: BTreeSet<Peer>,
    not_before: Option<Instant>,
    failures: u32,
}

impl Hedge {
    /// Returns the broker for the next attempt, if one is due. The caller must report its end with [`Self::complete`].
    pub(super) fn next<T>(&mut self, now: Instant, network: &mut Network<T>) -> Option<Peer> {
        if self.deadline(now).is_some() {
            return None;
        }
        let peer = network.any_peer(now, &self.tried)?;
        if !self.tried.insert(peer) {
            self.tried = [peer].into();
        }
        self.not_before = Some(now.plus_millis(network.config.broker_patience_ms.max(1)));
        self.in_flight.insert(peer).then_some(peer)
    }

    /// Ends an attempt, and delays the next by a backoff that grows until [`Self::reset_backoff`].
    pub(super) fn complete<T>(&mut self, now: Instant, peer: Peer, network: &mut Network<T>) {
        self.in_flight.remove(&peer);
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(now.plus_millis(network.quick_backoff_ms(self.failures)));
    }

    pub(super) const fn reset_backoff(&mut self) {
        self.failures = 0;
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.not_before.filter(|at| *at > now)
    }
}
