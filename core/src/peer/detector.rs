//! Detects the death of another node's process without a timeout.
//!
//! The detector keeps one idle connection to each watched node. The kernel closes it when that process dies, and refuses the
//! next one. Neither is evidence alone: live nodes close connections, and a firewall may refuse all of them. Silence is never
//! evidence. A node that only ever refused is reported as absent, which matters after an outage of all nodes.
//!
//! | state | connected | closed | deadline |
//! | --- | --- | --- | --- |
//! | waiting | | | connecting |
//! | connecting | connected | dead if the previous connection was reset, else waiting | connecting, on a new connection |
//! | connected | | waiting | connecting, on a new connection |
//! | dead | | | connecting, if the node is still watched |

use std::collections::{BTreeMap, VecDeque};

use crate::{
    client::Address,
    id_ranges::DETECTOR_CONNECTIONS,
    ids::{ConnectionId, NodeId},
    time::Instant,
};

const CONNECT_TIMEOUT_MS: u64 = 10_000;
/// A connection is replaced before a TLS or SASL listener closes it as unauthenticated.
const RENEW_MS: u64 = 8_000;
/// A connection that lasts this long resets the back-off.
const STABLE_MS: u64 = 1_000;
/// A dying process may still accept a connection, because its sockets close one by one.
const IMMEDIATE_RETRIES: u32 = 3;
const BACKOFF_MS: u64 = 100;
const BACKOFF_MAX_MS: u64 = 10_000;
/// One process is declared dead at most once in this time, which bounds the elections that a flapping connection can cause.
const HOLD_DOWN_MS: u64 = 30_000;

/// The process to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) address: Address,
    /// `None` for a node that is only a controller.
    pub(crate) broker_epoch: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DetectorOutput {
    Dial(ConnectionId, Address),
    Close(ConnectionId),
    /// The node, with this broker epoch, closed its connection.
    Reset(NodeId, Option<i64>),
    /// It also refused the next one.
    Dead(NodeId, Option<i64>),
    /// It refused a connection, and has never accepted one.
    Absent(NodeId, Option<i64>),
}

#[derive(Clone, Copy, Debug)]
enum State {
    Waiting,
    Connecting(ConnectionId),
    Connected(ConnectionId),
    Dead,
}

#[derive(Debug)]
struct Watch {
    target: Target,
    state: State,
    since: Instant,
    until: Instant,
    was_reset: bool,
    /// `None` until a connection is accepted or refused.
    is_absent: Option<bool>,
    failures: u32,
    /// False while the watch remains only for its hold-down.
    is_wanted: bool,
}

impl Watch {
    const fn enter(&mut self, now: Instant, state: State, for_ms: u64) {
        (self.state, self.since, self.until) = (state, now, now.plus_millis(for_ms));
    }

    const fn connection(&self) -> Option<ConnectionId> {
        match self.state {
            State::Connecting(connection) | State::Connected(connection) => Some(connection),
            State::Waiting | State::Dead => None,
        }
    }

    fn back_off(&mut self, now: Instant) {
        let doublings = self.failures.checked_sub(IMMEDIATE_RETRIES);
        let wait = doublings.map_or(0, |count| (BACKOFF_MS << count.min(10)).min(BACKOFF_MAX_MS));
        self.failures = self.failures.saturating_add(1);
        self.enter(now, State::Waiting, wait);
    }
}

#[derive(Debug, Default)]
pub(crate) struct FailureDetector {
    watches: BTreeMap<NodeId, Watch>,
    dialled: u64,
    deadline: Option<Instant>,
    outputs: VecDeque<DetectorOutput>,
}

impl FailureDetector {
    pub(crate) fn owns(&self, connection: ConnectionId) -> bool {
        (ConnectionId::dialled(DETECTOR_CONNECTIONS)
            ..ConnectionId::dialled(DETECTOR_CONNECTIONS + self.dialled))
            .contains(&connection)
    }

    /// Replaces the set of watched nodes.
    pub(crate) fn watch(&mut self, now: Instant, targets: BTreeMap<NodeId, Target>) {
        self.watches.retain(|node, watch| {
            let target = targets.get(node);
            watch.is_wanted = target.is_some();
            let stays = target.map_or(matches!(watch.state, State::Dead), |target| {
                *target == watch.target
            });
            if !stays {
                self.outputs
                    .extend(watch.connection().map(DetectorOutput::Close));
            }
            stays
        });
        for (node, target) in targets {
            self.watches.entry(node).or_insert(Watch {
                target,
                state: State::Waiting,
                since: now,
                until: now,
                was_reset: false,
                is_absent: None,
                failures: 0,
                is_wanted: true,
            });
        }
        self.advance(now);
    }

    /// Like [`Self::watch`], and dials every node again. One in its hold-down may have restarted since, and one that is stopping
    /// keeps its connections but accepts no new one.
    pub(crate) fn watch_afresh(&mut self, now: Instant, targets: BTreeMap<NodeId, Target>) {
        for watch in std::mem::take(&mut self.watches).into_values() {
            (self.outputs).extend(watch.connection().map(DetectorOutput::Close));
        }
        self.watch(now, targets);
    }

    pub(crate) fn on_dialled(&mut self, now: Instant, connection: ConnectionId) {
        if let Some(watch) = self
            .watches
            .values_mut()
            .find(|watch| watch.connection() == Some(connection))
        {
            watch.was_reset = false;
            watch.is_absent = Some(false);
            watch.enter(now, State::Connected(connection), RENEW_MS);
            self.advance(now);
        }
    }

    pub(crate) fn on_closed(&mut self, now: Instant, connection: ConnectionId) {
        let Some((node, watch)) = self
            .watches
            .iter_mut()
            .find(|(_, watch)| watch.connection() == Some(connection))
        else {
            return;
        };
        let epoch = watch.target.broker_epoch;
        if matches!(watch.state, State::Connected(_)) {
            if watch.since.plus_millis(STABLE_MS) <= now {
                watch.failures = 0;
            }
            watch.was_reset = true;
            watch.back_off(now);
            self.outputs.push_back(DetectorOutput::Reset(*node, epoch));
        } else if std::mem::take(&mut watch.was_reset) {
            watch.enter(now, State::Dead, HOLD_DOWN_MS);
            self.outputs.push_back(DetectorOutput::Dead(*node, epoch));
        } else {
            if watch.is_absent.is_none() {
                watch.is_absent = Some(true);
                self.outputs.push_back(DetectorOutput::Absent(*node, epoch));
            }
            watch.back_off(now);
        }
        self.advance(now);
    }

    /// Handles the deadlines that have passed.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.watches
            .retain(|_, watch| watch.is_wanted || now < watch.until);
        for watch in self.watches.values_mut().filter(|watch| watch.until <= now) {
            if let Some(connection) = watch.connection() {
                watch.was_reset = false;
                self.outputs.push_back(DetectorOutput::Close(connection));
            }
            let connection = ConnectionId::dialled(DETECTOR_CONNECTIONS + self.dialled);
            self.dialled += 1;
            watch.enter(now, State::Connecting(connection), CONNECT_TIMEOUT_MS);
            self.outputs.push_back(DetectorOutput::Dial(
                connection,
                watch.target.address.clone(),
            ));
        }
        self.deadline = self.watches.values().map(|watch| watch.until).min();
    }

    /// Lists the nodes that are considered dead, with their broker epoch and the time of the verdict.
    pub(crate) fn dead(&self) -> impl Iterator<Item = (NodeId, Option<i64>, Instant)> {
        let dead = self
            .watches
            .iter()
            .filter(|(_, watch)| matches!(watch.state, State::Dead));
        dead.map(|(node, watch)| (*node, watch.target.broker_epoch, watch.since))
    }

    /// Lists the nodes that have refused every connection, with their broker epoch.
    pub(crate) fn absent(&self) -> impl Iterator<Item = (NodeId, Option<i64>)> {
        let watches = self.watches.iter();
        watches
            .filter(|(_, watch)| watch.is_absent == Some(true))
            .map(|(node, watch)| (*node, watch.target.broker_epoch))
    }

    /// Returns whether a node is dead or absent.
    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        let watch = self.watches.get(&node);
        watch.is_some_and(|watch| {
            matches!(watch.state, State::Dead) || watch.is_absent == Some(true)
        })
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(crate) fn poll_output(&mut self) -> Option<DetectorOutput> {
        self.outputs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ORIGIN.plus_millis(ms)
    }

    fn targets(epoch: i64) -> BTreeMap<NodeId, Target> {
        let target = Target {
            address: Address::new("peer", 9092),
            broker_epoch: Some(epoch),
        };
        [(NodeId(2), target)].into()
    }

    fn dial(detector: &mut FailureDetector) -> Option<ConnectionId> {
        std::iter::from_fn(|| detector.poll_output()).find_map(|output| match output {
            DetectorOutput::Dial(connection, _) => Some(connection),
            _ => None,
        })
    }

    /// Plays one letter per dial: accepted and then reset, refused, or silent.
    fn play(script: &str) -> (FailureDetector, Instant) {
        let (mut detector, mut now) = (FailureDetector::default(), at(0));
        detector.watch(now, targets(1));
        for step in script.chars() {
            let connection = dial(&mut detector).unwrap_or_else(|| {
                now = detector.deadline().unwrap();
                detector.advance(now);
                dial(&mut detector).unwrap()
            });
            assert!(detector.owns(connection));
            if step == 'a' {
                detector.on_dialled(now, connection);
            }
            if step != 's' {
                detector.on_closed(now, connection);
            }
        }
        (detector, now)
    }

    #[test]
    fn only_a_failed_connect_right_after_a_reset_is_evidence() {
        for (script, dead) in [
            ("ar", 1),
            ("aar", 1),
            ("rrar", 1),
            ("rrrrr", 0),
            ("aaaaa", 0),
            ("asss", 0),
            ("asr", 0),
        ] {
            assert_eq!(play(script).0.dead().count(), dead, "{script}");
        }
    }

    #[test]
    fn reconnects_are_immediate_at_first_and_then_back_off() {
        assert_eq!(play("aar").1, at(0));
        assert!(play(&"a".repeat(20)).1 > at(100_000));
    }

    #[test]
    fn hold_down_survives_fencing_but_not_a_restart() {
        let (mut detector, _) = play("ar");
        detector.watch(at(10), BTreeMap::new());
        detector.watch(at(20), targets(1));
        assert_eq!(dial(&mut detector), None);
        assert_eq!(detector.deadline(), Some(at(HOLD_DOWN_MS)));
        detector.watch(at(30), targets(2));
        assert!(dial(&mut detector).is_some());
    }
}
