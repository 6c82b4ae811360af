//! Simulates TCP connections: latency, bandwidth, resets, refused, hanging, half-open and stalled connections, one-way partitions
//! and congestion.
//!
//! Each connection preserves order. A stalled one can deliver arbitrarily late, after its sender has reconnected and retried, or
//! restarted.
//!
//! Frames arrive unmodified. The cluster, not the network, divides large ones into parts, and tracks which processes are alive.

use std::collections::{BTreeMap, VecDeque};

use crate::{random::Stream, time::SimTime};

mod packet;
mod partitions;
mod timing;

pub(crate) use packet::{Arrival, LinkId, Side};
pub use packet::{End, LinkProfile, Packet, Stamp};
pub use partitions::{Ends, Jam, NetworkPath};

use partitions::PathFaults;

#[derive(Clone, Debug, Default)]
struct Lane {
    free_at: SimTime,
    last_arrival: SimTime,
    /// Packets are dropped silently.
    muted: bool,
    /// The receiver is not reading, so packets queue.
    paused: bool,
    held: VecDeque<Packet>,
    /// Packets sent during a network partition, which TCP keeps retransmitting.
    blocked: VecDeque<Packet>,
    blocked_since: SimTime,
    /// All packets and retransmissions are lost until then.
    stalled_until: SimTime,
}

#[derive(Clone, Debug)]
struct TcpConnection {
    ends: [End; 2],
    /// Which of the acceptor's listeners it came to.
    listener: u16,
    /// By the side that a lane leads to.
    lanes: [Lane; 2],
    /// An end closed it, or its process or machine is gone.
    gone: [bool; 2],
    /// The connection was reset; only the reset is still delivered.
    broken: bool,
    /// Bytes per millisecond, if it is slower than the others.
    bandwidth: Option<u64>,
}

/// All connections of a run.
#[derive(Debug)]
pub(crate) struct Network {
    profile: LinkProfile,
    stream: Stream,
    links: BTreeMap<LinkId, TcpConnection>,
    next: u64,
    slow_until: BTreeMap<End, (SimTime, u64)>,
    partitions: PathFaults<()>,
    jams: PathFaults<Jam>,
}

/// The result of a packet's arrival.
#[derive(Debug)]
pub enum Outcome {
    /// Hand it to this end.
    Deliver(End, Packet),
    /// It is queued until the receiver resumes, or dropped because there is no receiver.
    Nothing,
    /// The receiving process is gone. Its host, if it is up, responds with a reset.
    NobodyThere(End),
}

impl Network {
    /// Makes a network without connections.
    #[must_use]
    pub(crate) const fn new(profile: LinkProfile, stream: Stream) -> Self {
        Self {
            profile,
            stream,
            links: BTreeMap::new(),
            next: 0,
            slow_until: BTreeMap::new(),
            partitions: PathFaults::new(),
            jams: PathFaults::new(),
        }
    }

    /// Opens a connection to a listener and sends the SYN, unless the path is blocked.
    pub(crate) fn dial(
        &mut self,
        now: SimTime,
        from: End,
        to: End,
        listener: u16,
    ) -> (LinkId, Option<(SimTime, Arrival)>) {
        self.next += 1;
        let link = LinkId(self.next);
        self.links.insert(
            link,
            TcpConnection {
                ends: [from, to],
                listener,
                lanes: [Lane::default(), Lane::default()],
                gone: [false, false],
                broken: false,
                bandwidth: None,
            },
        );
        let sent = self.send(now, link, Side::Acceptor, Packet::Knock(listener));
        (link, sent.and_then(|(_, arrival)| arrival))
    }

    /// Sends a packet; returns when its last byte leaves and, unless it is dropped, when it arrives.
    pub(crate) fn send(
        &mut self,
        now: SimTime,
        link: LinkId,
        to: Side,
        what: Packet,
    ) -> Option<(SimTime, Option<(SimTime, Arrival)>)> {
        if self.links.get(&link)?.gone[to.other().index()] {
            return None;
        }
        if self.is_blocked(now, link, to) {
            self.block(now, link, to, what);
            return Some((now, None));
        }
        self.send_on(now, link, to, what)
    }

    fn send_on(
        &mut self,
        now: SimTime,
        link: LinkId,
        to: Side,
        what: Packet,
    ) -> Option<(SimTime, Option<(SimTime, Arrival)>)> {
        let muted = self.links.get(&link)?.lanes[to.index()].muted;
        let size = match &what {
            Packet::Frame(bytes, _) => bytes.len(),
            Packet::Knock(_) | Packet::Opened | Packet::Closed => 0,
        };
        let at = self.travel(now, link, to, size);
        let left = self.links.get(&link)?.lanes[to.index()].free_at.max(now);
        let arrival = (!muted).then_some((at, Arrival { link, to, what }));
        Some((left, arrival))
    }

    /// Handles a packet's arrival.
    pub(crate) fn arrive(&mut self, arrival: Arrival) -> Outcome {
        let Arrival { link, to, what } = arrival;
        let Some(known) = self.links.get_mut(&link) else {
            return Outcome::Nothing;
        };
        let end = known.ends[to.index()];
        if known.broken && !matches!(what, Packet::Closed) {
            return Outcome::Nothing;
        }
        if known.gone[to.index()] {
            return match what {
                Packet::Closed => Outcome::Nothing,
                Packet::Knock(_) | Packet::Opened | Packet::Frame(..) => Outcome::NobodyThere(end),
            };
        }
        let lane = &mut known.lanes[to.index()];
        if lane.paused {
            lane.held.push_back(what);
            return Outcome::Nothing;
        }
        if matches!(what, Packet::Closed) {
            self.forget(link, to);
        }
        Outcome::Deliver(end, what)
    }

    /// The receiver stops reading a connection.
    pub(crate) fn pause(&mut self, link: LinkId, receiver: Side) {
        if let Some(link) = self.links.get_mut(&link) {
            link.lanes[receiver.index()].paused = true;
        }
    }

    /// Resumes reading; returns the queued packets for immediate delivery.
    pub(crate) fn resume(&mut self, link: LinkId, receiver: Side) -> Vec<Arrival> {
        let Some(known) = self.links.get_mut(&link) else {
            return Vec::new();
        };
        let lane = &mut known.lanes[receiver.index()];
        lane.paused = false;
        let held = std::mem::take(&mut lane.held);
        held.into_iter()
            .map(|what| Arrival::new(link, receiver, what))
            .collect()
    }

    /// Closes one end of a connection; returns the notification for the peer.
    pub(crate) fn close(
        &mut self,
        now: SimTime,
        link: LinkId,
        by: Side,
    ) -> Option<(SimTime, Arrival)> {
        let sent = self.send(now, link, by.other(), Packet::Closed);
        self.forget(link, by);
        sent.and_then(|(_, arrival)| arrival)
    }

    /// Drops all connections of a dead process or host; returns the notifications for its peers.
    ///
    /// Peers notice a dead process at once, by a reset that may overtake its data. They notice a dead host much later, or when it
    /// returns and responds with a reset.
    pub(crate) fn lose(
        &mut self,
        now: SimTime,
        end: End,
        machine: bool,
    ) -> Vec<(SimTime, Arrival)> {
        let mut notifications = Vec::new();
        for (link, side) in self.sides_of(end) {
            let delay = if machine {
                self.stream.magnitude(1_000_000_000..=60_000_000_000)
            } else {
                self.stream.magnitude(50_000..=20_000_000)
            };
            let to = side.other();
            self.forget(link, side);
            let arrival = Arrival::new(link, to, Packet::Closed);
            if self.is_blocked(now, link, to) {
                self.block(now, link, to, arrival.what);
            } else {
                notifications.push((now.plus_nanos(delay), arrival));
            }
        }
        notifications
    }

    /// Resets all connections of an endpoint. Both sides are notified soon, and in-flight data is lost.
    pub(crate) fn reset(&mut self, now: SimTime, end: End) -> Vec<(SimTime, Arrival)> {
        let mut notifications = Vec::new();
        for id in self.links_of(end) {
            let Some(link) = self.links.get_mut(&id) else {
                continue;
            };
            link.broken = true;
            for (side, gone) in [Side::Dialer, Side::Acceptor].into_iter().zip(link.gone) {
                if gone {
                    continue;
                }
                link.lanes[side.index()].held.clear();
                let delay = self.stream.magnitude(1_000..=5_000_000);
                let arrival = Arrival::new(id, side, Packet::Closed);
                notifications.push((now.plus_nanos(delay), arrival));
            }
        }
        notifications
    }

    /// Silently drops an endpoint's future output on its open connections. Returns their number.
    pub(crate) fn mute(&mut self, end: End) -> usize {
        let links = self.sides_of(end);
        for (id, side) in &links {
            if let Some(link) = self.links.get_mut(id) {
                link.lanes[side.other().index()].muted = true;
            }
        }
        links.len()
    }

    /// Everything to and from an end takes longer for a while.
    pub(crate) fn slow(&mut self, end: End, until: SimTime, by_nanos: u64) {
        self.slow_until.insert(end, (until, by_nanos));
    }

    /// Partitions the network until `until`.
    pub(crate) fn partition(&mut self, path: NetworkPath, until: SimTime) {
        self.partitions.add(path, until, ());
    }

    /// Throttles and delays a path until `until`.
    pub(crate) fn jam(&mut self, now: SimTime, path: NetworkPath, until: SimTime, jam: Jam) {
        self.jams.expire(now);
        self.jams.add(path, until, jam);
    }

    /// Holds the traffic on an endpoint's open connections until `until`, and returns their number. New ones are unaffected.
    pub(crate) fn stall(&mut self, end: End, until: SimTime) -> usize {
        let links = self.links_of(end);
        for id in &links {
            self.stall_link(*id, until);
        }
        links.len()
    }

    pub(crate) fn stall_link(&mut self, id: LinkId, until: SimTime) {
        for lane in self
            .links
            .get_mut(&id)
            .into_iter()
            .flat_map(|it| &mut it.lanes)
        {
            lane.stalled_until = lane.stalled_until.max(until);
        }
    }

    /// Retransmits the packets held by partitions and stalls that have ended.
    ///
    /// As with TCP's backoff, the retransmission may be delayed by up to the duration of the fault.
    pub(crate) fn release(&mut self, now: SimTime) -> Vec<(SimTime, Arrival)> {
        self.partitions.expire(now);
        let sides = [Side::Dialer, Side::Acceptor];
        let ids: Vec<LinkId> = self.links.keys().copied().collect();
        let mut arrivals = Vec::new();
        for (link, to) in ids.into_iter().flat_map(|id| sides.map(|to| (id, to))) {
            if self.is_stopped(now, link, to) {
                continue;
            }
            let Some(lane) = self.lane(link, to) else {
                continue;
            };
            if lane.blocked.is_empty() {
                continue;
            }
            let blocked = std::mem::take(&mut lane.blocked);
            let since = lane.blocked_since.as_nanos();
            let lasted = now.as_nanos().saturating_sub(since);
            let wait = self.stream.magnitude(1..=lasted.clamp(1, RETRY_NANOS_MAX));
            if let Some(lane) = self.lane(link, to) {
                lane.free_at = lane.free_at.max(now.plus_nanos(wait));
            }
            for what in blocked {
                if let Some((_, Some(arrival))) = self.send_on(now, link, to, what) {
                    arrivals.push(arrival);
                }
            }
        }
        arrivals
    }

    /// Returns whether a network partition blocks traffic to one side of a connection.
    #[must_use]
    pub(crate) fn is_partitioned(&self, now: SimTime, link: LinkId, to: Side) -> bool {
        self.links.get(&link).is_some_and(|link| {
            let (from, to) = (link.ends[to.other().index()], link.ends[to.index()]);
            let mut partitions = self.partitions.on_way(now, (from, to), link.listener);
            partitions.next().is_some()
        })
    }

    /// Whether any fault blocks traffic to one side of a connection.
    fn is_stopped(&self, now: SimTime, link: LinkId, to: Side) -> bool {
        let is_stalled = |link: &TcpConnection| link.lanes[to.index()].stalled_until > now;
        self.links.get(&link).is_some_and(is_stalled) || self.is_partitioned(now, link, to)
    }

    fn is_blocked(&self, now: SimTime, link: LinkId, to: Side) -> bool {
        let waits = |link: &TcpConnection| !link.lanes[to.index()].blocked.is_empty();
        self.links.get(&link).is_some_and(waits) || self.is_stopped(now, link, to)
    }

    fn block(&mut self, now: SimTime, link: LinkId, to: Side, what: Packet) {
        if let Some(lane) = self.lane(link, to) {
            if lane.blocked.is_empty() {
                lane.blocked_since = now;
            }
            lane.blocked.push_back(what);
        }
    }

    fn lane(&mut self, link: LinkId, to: Side) -> Option<&mut Lane> {
        Some(&mut self.links.get_mut(&link)?.lanes[to.index()])
    }

    /// Ends all temporary faults and random slow packets.
    pub(crate) fn heal(&mut self) {
        self.slow_until.clear();
        self.partitions.clear();
        self.jams.clear();
        for lane in self.links.values_mut().flat_map(|link| &mut link.lanes) {
            lane.stalled_until = SimTime::START;
        }
        self.profile.slow_permille = 0;
    }

    /// Returns both ends of a connection.
    #[must_use]
    pub(crate) fn ends(&self, link: LinkId) -> Option<[End; 2]> {
        self.links.get(&link).map(|link| link.ends)
    }

    /// Returns who dialled an open connection, and to which listener.
    pub(crate) fn origin(&self, link: LinkId) -> (End, u16) {
        let link = &self.links[&link];
        (link.ends[Side::Dialer.index()], link.listener)
    }

    /// Returns whether an end of a connection is still there.
    #[must_use]
    pub(crate) fn is_open(&self, link: LinkId, side: Side) -> bool {
        self.links
            .get(&link)
            .is_some_and(|link| !link.gone[side.index()])
    }

    /// Returns a digest of all draws.
    #[must_use]
    pub(crate) fn draws(&self) -> u64 {
        self.stream.digest()
    }

    fn links_of(&self, end: End) -> Vec<LinkId> {
        self.links
            .iter()
            .filter(|(_, link)| link.ends.contains(&end))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the connections of an end, each with its side of it; one to itself counts twice.
    fn sides_of(&self, end: End) -> Vec<(LinkId, Side)> {
        let sides = |(id, link): (&LinkId, &TcpConnection)| {
            let (id, ends) = (*id, link.ends);
            let sides = [Side::Dialer, Side::Acceptor].into_iter();
            sides
                .filter(move |side| ends[side.index()] == end)
                .map(move |side| (id, side))
        };
        self.links.iter().flat_map(sides).collect()
    }

    fn forget(&mut self, link: LinkId, side: Side) {
        if let Some(known) = self.links.get_mut(&link) {
            known.gone[side.index()] = true;
            known.lanes[side.index()].held.clear();
            known.lanes[side.index()].paused = false;
            known.lanes[side.index()].blocked.clear();
            if known.gone == [true, true] {
                self.links.remove(&link);
            }
        }
    }
}

/// The maximum retransmission backoff.
const RETRY_NANOS_MAX: u64 = 120_000_000_000;

#[cfg(test)]
mod tests;
