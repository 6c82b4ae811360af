//! Frames that take time: large requests arrive in parts, and responses stay in a broker's memory until they have left.

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use bytes::Bytes;
use seedlog_core::{
    admission::SMALL_FRAME_BYTES,
    broker::{Call, Effect},
    capacity::Capacity,
    ids::ConnectionId,
    protocol::{ApiKey, FRAME_PREFIX_BYTES},
};

use super::{Cluster, ClusterEvent};
use crate::{
    client::ClientLink,
    network::{End, LinkId, Packet, Side, Stamp},
    node::FramePart,
    time::SimTime,
};

const NAME: &str = "MemoryBudget";
const BUDGET: &str = "seedlog.memory.budget.bytes";
/// The brokers also read the store in the background, in pieces of up to this size. Only larger downloads count as a reader's.
pub(super) const UNCOUNTED_BYTES: usize = 64 << 10;
const PART_BYTES: usize = 16 << 10;
/// How often a broker learns that a slow client has taken more of a response.
const PROGRESS_MS: u64 = 1_000;

/// What the clients' transfers have cost.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// The memory of the responses that have not left, by node and connection.
    unsent: BTreeMap<(usize, ConnectionId), usize>,
    has_large_response: bool,
    /// The bytes of large blocks that all brokers have downloaded from the object store.
    pub(super) downloaded: Rc<Cell<u64>>,
}

impl Cluster {
    /// Sends a client's frame, which has its length prefix.
    pub(super) fn send_request(&mut self, own: ClientLink, link: LinkId, frame: &Bytes) {
        let (now, to) = (self.now(), own.side().other());
        let previous = self.network.last_arrival(link, to).max(now);
        let body = frame.slice(FRAME_PREFIX_BYTES.min(frame.len())..);
        let is_produce = body.starts_with(&ApiKey::Produce.key().to_be_bytes());
        let packet = Packet::Frame(body, Stamp::default());
        let Some((_, Some((at, arrival)))) = self.network.send(now, link, to, packet) else {
            return;
        };
        let size = frame.len();
        if size <= SMALL_FRAME_BYTES || to == Side::Dialer {
            return self.schedule_arrival(at, arrival);
        }

        // The parts come at an even pace, behind the previous frame.
        let is_stalled = own.0 & ClientLink::STALLED != 0;
        let end = if is_stalled { size / 2 } else { size };
        let nanos = at.as_nanos() - previous.as_nanos();
        for arrived in (PART_BYTES..end).step_by(PART_BYTES) {
            let part = FramePart {
                connection: ConnectionId(link.0),
                is_produce,
                size,
                arrived,
            };
            let at = previous.plus_nanos(nanos / size as u64 * arrived as u64);
            self.engine.schedule(at, ClusterEvent::Part(part));
        }
        if !is_stalled {
            self.schedule_arrival(at, arrival);
        }
    }

    /// A broker that is not reading now learns of these bytes with the next part, or with the whole frame.
    pub(super) fn deliver_part(&mut self, part: FramePart) {
        let (now, link) = (self.now(), LinkId(part.connection.0));
        let Some([_, End::Node(node)]) = self.network.ends(link) else {
            return;
        };
        let host = &mut self.hosts[node];
        let is_reading = self.network.is_reading(link, Side::Acceptor) && !host.is_paused(now);
        if let Some(machine) = host.machine.as_mut().filter(|_| is_reading) {
            machine.on_frame_part(host.clock.read(now), part);
            self.drain(node, false);
        }
    }

    pub(super) fn sent(&mut self, node: usize, incarnation: u64, connection: ConnectionId) {
        self.sent_pending.remove(&(node, connection));
        if self.hosts[node].incarnation != incarnation {
            return;
        }
        let Some((link, side)) = self.link_of(node, connection) else {
            return;
        };
        let (now, until) = (self.now(), self.network.busy_until(link, side.other()));
        let is_taken = self.network.is_open(link, side) && self.is_read(link);
        if until > now {
            let host = &mut self.hosts[node];
            if let Some(machine) = host.machine.as_mut().filter(|_| is_taken) {
                machine.on_send_progress(host.clock.read(now), connection);
            }
            self.expect_sent(node, connection, until);
        } else if is_taken {
            self.feed(node, Call::Sent { connection });
        }
    }

    /// Schedules a notification for when the last byte has been transmitted, or for some progress before that.
    pub(super) fn expect_sent(&mut self, node: usize, connection: ConnectionId, at: SimTime) {
        if self.sent_pending.insert((node, connection)) {
            let incarnation = self.hosts[node].incarnation;
            let sent = ClusterEvent::Sent {
                node,
                incarnation,
                connection,
            };
            let is_client = self.is_client(connection);
            let progress_at = self.now().plus_millis(PROGRESS_MS);
            let at = if is_client { at.min(progress_at) } else { at };
            self.engine.schedule(at, sent);
        }
    }

    fn is_client(&self, connection: ConnectionId) -> bool {
        !connection.is_dialled() && self.links_of_clients.contains_key(&LinkId(connection.0))
    }

    pub(super) fn count_unsent(&mut self, node: usize, effect: &Effect) {
        match effect {
            Effect::Send { connection, frame } if self.is_client(*connection) => {
                let unsent = self.transfers.unsent.entry((node, *connection));
                *unsent.or_default() += frame.memory();
                self.transfers.has_large_response |= frame.memory() >= SMALL_FRAME_BYTES;
            }
            Effect::Close { connection } => self.forget_unsent(node, Some(*connection)),
            _ => {}
        }
    }

    /// Without a connection, forgets all of the node's.
    pub(super) fn forget_unsent(&mut self, node: usize, connection: Option<ConnectionId>) {
        let unsent = &mut self.transfers.unsent;
        match connection {
            Some(connection) => drop(unsent.remove(&(node, connection))),
            None => unsent.retain(|(owner, _), _| *owner != node),
        }
    }

    /// The book promises a quarter of the budget for responses that wait their turn, an eighth for the others, and one
    /// response beyond each. Up to 64 KiB of each connection are outside the budget.
    pub(super) fn check_unsent(&mut self, node: usize) {
        if !std::mem::take(&mut self.transfers.has_large_response) {
            return;
        }
        let own = self
            .transfers
            .unsent
            .iter()
            .filter(|(key, _)| key.0 == node);
        let sizes = own.map(|(_, bytes)| *bytes);
        let large = Vec::from_iter(sizes.filter(|bytes| *bytes >= SMALL_FRAME_BYTES));

        let config = &self.hosts[node].seat.config;
        let budget = (config.properties.get(BUDGET)).and_then(|it| it.parse::<usize>().ok());
        let share = budget.map_or(Capacity::ResponseMemory.default_size(), |bytes| bytes / 4);
        let share = Capacity::ResponseMemory.size_within(config.planted, share);
        let bound = share + share / 2 + 2 * large.iter().max().unwrap_or(&0);
        if large.iter().sum::<usize>() > bound {
            let seen = format!("broker {} holds {large:?} in a share of {share}", node + 1);
            self.fail(NAME, "unsent responses stay within the memory budget", seen);
        }
    }

    /// Waits until no broker holds memory for clients that have left.
    pub(crate) fn check_memory_returns(&mut self, within_ms: u64) {
        let holder = |cluster: &Self| {
            let mut machines = cluster.hosts.iter().map(|host| host.machine.as_ref());
            machines.position(|machine| machine.is_some_and(|it| it.client_memory() > 0))
        };
        self.run(self.now().plus_millis(within_ms), |it| holder(it).is_none());
        if let Some(node) = holder(self).filter(|_| self.checkers.findings().failed.is_empty()) {
            let bytes = self.hosts[node]
                .machine
                .as_ref()
                .map_or(0, |it| it.client_memory());
            let seen = format!("broker {} still holds {bytes} bytes", node + 1);
            self.fail(NAME, "memory returns when the clients have left", seen);
        }
    }
}
