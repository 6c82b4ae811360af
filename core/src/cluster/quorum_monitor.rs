//! Warns when the controller quorum has no leader, since the node would otherwise wait silently.

use super::{Cluster, ClusterEvent};
use crate::{
    event::Event,
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
    time::Instant,
};

/// The time without a leader before the first warning.
const FIRST_MS: u64 = 5_000;
/// The interval between warnings.
const AGAIN_MS: u64 = 30_000;
/// How long a leader must last to reset the timer: a voter that cannot win briefly follows the last leader again, even a dead one.
const STEADY_MS: u64 = 6_000;

#[derive(Debug, Default)]
pub(super) struct QuorumMonitor {
    leaderless_since: Option<Instant>,
    led_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl QuorumMonitor {
    /// Returns the seconds without a leader, if a warning is due.
    fn due_warning(&mut self, now: Instant, has_leader: bool) -> Option<u64> {
        if has_leader {
            let led = *self.led_since.get_or_insert(now);
            if led.plus_millis(STEADY_MS) <= now {
                (self.leaderless_since, self.warned_at) = (None, None);
            }
            return None;
        }
        self.led_since = None;
        let since = *self.leaderless_since.get_or_insert(now);
        let due = match self.warned_at {
            None => since.plus_millis(FIRST_MS),
            Some(warned_at) => warned_at.plus_millis(AGAIN_MS),
        };
        if due > now {
            return None;
        }
        self.warned_at = Some(now);
        Some(now.since(since).as_secs())
    }

    /// Returns the condition of a node without a live leader, from the first warning on.
    pub(super) fn condition(&self, node: NodeId) -> Option<Condition> {
        self.warned_at?;
        let message = format!(
            "node {node} has no contact with a quorum leader, so it goes by the metadata that it last knew, credentials and ACLs \
             included; start or reconnect a majority of the voters"
        );
        Some(Condition::new(ConditionKind::QuorumLost, message))
    }
}

impl Cluster {
    /// Emits a warning if one is due. Elections and fetches wake this node often enough.
    pub(super) fn watch_quorum(&mut self, now: Instant) {
        if let Some(seconds) = self.watch.due_warning(now, self.is_led()) {
            let addresses = self.raft.voters().iter().map(|voter| {
                let place = voter.endpoints.first();
                let place =
                    place.map_or_else(String::new, |at| format!(" ({}:{})", at.host, at.port));
                format!("{}{place}", voter.id)
            });
            let needed = match self.raft.is_founded() {
                true => "a majority",
                // Bootstrap needs the directory id of every voter.
                false => "for the first start, all of them",
            };
            let mut message = format!("the controller quorum has had no leader for {seconds} s");
            let voters = addresses.collect::<Vec<_>>().join(", ");
            if !voters.is_empty() {
                message = format!(
                    "{message}; its voters are {voters}: {needed} must run and reach one another"
                );
            }
            let servers: Vec<String> = self
                .addresses
                .bootstrap_servers()
                .map(|(_, address)| address.to_string())
                .collect();
            if !servers.is_empty() && !self.raft.is_founded() {
                message = format!(
                    "{message}; the bootstrap servers are {}: a new cluster needs all of them",
                    servers.join(", ")
                );
            }
            if let Some(denial) = self.raft.bootstrap_denial() {
                message = format!("{message}; {denial}");
            }
            self.warn(message);
        }
    }

    /// Returns since when the quorum has had no stable leader.
    pub(crate) const fn leaderless_since(&self) -> Option<Instant> {
        self.watch.leaderless_since
    }

    /// Returns whether the quorum has a leader that was recently in contact.
    pub(crate) const fn is_led(&self) -> bool {
        self.raft.is_led()
    }

    pub(super) fn warn(&mut self, message: String) {
        let warning = Event::QuorumWarning { message };
        self.events.push_back(ClusterEvent::Emit(warning));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_leader_is_reported_after_a_delay_and_periodically() {
        let mut watch = QuorumMonitor::default();
        let at = |ms| Instant::ORIGIN.plus_millis(ms);
        let warned_at: Vec<(u64, u64)> = (0..100)
            .map(|second| second * 1_000)
            .filter_map(|ms| Some((ms, watch.due_warning(at(ms), false)?)))
            .collect();
        assert_eq!(
            warned_at,
            [(5_000, 5), (35_000, 35), (65_000, 65), (95_000, 95)]
        );
        assert_eq!(watch.due_warning(at(120_000), true), None);
        assert_eq!(
            watch.due_warning(at(125_000), false),
            Some(125),
            "a brief leader does not reset the timer"
        );
        for ms in [130_000, 136_000] {
            assert_eq!(watch.due_warning(at(ms), true), None);
        }
        assert_eq!(
            watch.due_warning(at(160_000), false),
            None,
            "the timer restarts"
        );
    }
}
