//! Starts and stops brokers, feeds them inputs and executes their outputs.

use std::net::{Ipv4Addr, SocketAddr};

use seedlog_core::{
    broker::{Call, Effect, Identity},
    event::Event,
    ids::{ConnectionId, Uuid},
    storage::{Frame, StorageOp},
};

use super::{
    Cluster, ClusterEvent, Status,
    naming::{decisive_of, fold_input, fold_op, name_of},
    plan_runner::Strike,
    ranges::FetchCosts,
};
use crate::{
    checker::{NodeChange, Seen},
    disk::DeviceEvent,
    guard::guard,
    model,
    network::{Arrival, End, LinkId, Outcome, Packet, Side, Stamp},
    plan::{Decisive, Moment},
    trace::What,
};

impl Cluster {
    pub(super) fn start(&mut self, node: usize) {
        let now = self.engine.now();
        self.hosts[node].returning = false;
        if self.hosts[node].is_running() || self.must_stay_down(node) {
            return;
        }
        super::clock_budget::before_start(self, node);
        let host = &mut self.hosts[node];
        host.incarnation += 1;
        host.fetch_costs = FetchCosts::default();
        host.starts += 1;
        host.clock.restart(now, host.stream.magnitude(1..=1 << 50));
        let identity = Identity {
            incarnation: Uuid::from_random(host.stream.fill()),
            seed: host.stream.fill(),
        };
        let local = host.clock.read(now);
        let (factory, seat) = (host.factory.clone(), host.seat.clone());
        host.status = Status::Starting;
        host.last_words = None;
        host.offline.clear();
        self.tally.starts += 1;
        self.tap_start(node);
        self.node_changed(node, NodeChange::Started);
        match guard(|| factory.start(&seat, identity, local)) {
            Ok(machine) => {
                self.hosts[node].machine = Some(machine);
                self.drain(node, true);
            }
            Err(message) => self.panicked(node, &message),
        }
    }

    /// Feeds an input, or queues it while the node is paused.
    pub(super) fn feed(&mut self, node: usize, call: Call) {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        if host.is_paused(now) {
            host.backlog.push_back(call);
            return;
        }
        self.tap_input(node, &call);
        let host = &mut self.hosts[node];
        let effort = host.effort(now);
        let Some(machine) = host.machine.as_mut() else {
            return;
        };
        let local = host.clock.read(now);
        if let Some(nanos) = effort {
            host.busy_until = now.plus_nanos(nanos);
            self.engine
                .schedule_in(nanos, ClusterEvent::Resume { node });
        }
        self.tally.inputs += 1;
        fold_input(&mut self.engine, node, &call);
        let may_change_logs = !matches!(call, Call::Sent { .. });
        match guard(|| machine.call(local, call)) {
            Ok(()) => self.drain(node, may_change_logs),
            Err(message) => self.panicked(node, &message),
        }
    }

    pub(super) fn node_timer(&mut self, node: usize) {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        if host.armed != Some(now) {
            return;
        }
        host.armed = None;
        if host.is_paused(now) {
            return;
        }
        if !host.is_due(now) {
            self.arm(node);
            return;
        }
        if host.spins.0 == now {
            host.spins.1 += 1;
            if host.spins.1 > SPINS_MAX {
                self.panicked(
                    node,
                    "the deadline does not move though time-outs are handled",
                );
                return;
            }
        } else {
            host.spins = (now, 0);
        }
        self.report_volumes();
        self.feed(node, Call::Timeout);
    }

    pub(super) fn device(&mut self, node: usize, ticket: u64) {
        let now = self.engine.now();
        let mut strike = self.plan.take_strike(node, ticket);
        if let Some(skipped) = strike.take_if(|strike| !self.will_fire(strike.index)) {
            // The process lives on, so the operation ends as any other.
            self.fire(skipped.index);
        }
        if let Some(Strike { index, moment }) = strike
            && let Moment::Within(permille) = moment
        {
            self.hosts[node].device.tear(ticket, permille);
            self.fire(index);
            return;
        }
        let device = &self.hosts[node].device;
        let failed = device.tally().failed_syncs;
        let before =
            (device.is_sync(ticket) && device.may_drop_dirty()).then(|| self.log_view(node));
        let event = self.hosts[node].device.go_on(now, ticket);
        if let Some(before) = before
            && self.hosts[node].device.tally().failed_syncs > failed
        {
            let before = &before;
            self.node_changed(node, NodeChange::LostDirty { before });
        }
        if let Some(Strike { index, .. }) = strike {
            self.fire(index);
            return;
        }
        self.notice_lies(node);
        match event {
            DeviceEvent::Complete(completion) => self.complete(node, completion),
            DeviceEvent::Later(at) => self
                .engine
                .schedule(at, ClusterEvent::Device { node, ticket }),
            DeviceEvent::Gone => {}
        }
    }

    pub(super) fn arrive(&mut self, arrival: Arrival) {
        let (link, to) = (arrival.link, arrival.to);
        match self.network.arrive(arrival) {
            Outcome::Deliver(End::Node(node), packet) => self.deliver(node, link, to, packet),
            Outcome::Deliver(End::Client(client), packet) => self.visit(client, link, packet),
            Outcome::Nothing => {}
            Outcome::NobodyThere(End::Node(node)) => {
                if self.hosts[node].status != Status::Off {
                    self.send_reset(link, to);
                }
            }
            Outcome::NobodyThere(End::Client(_)) => self.send_reset(link, to),
        }
    }

    /// Ends the process; `machine` is true if the whole host goes down.
    pub(super) fn lose_process(&mut self, node: usize, machine: bool) {
        self.see_process_end(node);
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        host.machine = None;
        host.status = if machine { Status::Off } else { Status::Down };
        host.armed = None;
        host.paused_until = None;
        host.busy_until = now;
        host.backlog.clear();
        host.completed.clear();
        host.stopping = None;
        self.plan.forget_strikes(node);
        self.forget_unsent(node, None);
        self.forget_dialled(node);
        for (at, arrival) in self.network.lose(now, End::Node(node), machine) {
            self.schedule_arrival(at, arrival);
        }
    }

    pub(super) fn return_after(&mut self, node: usize, nanos: u64) {
        if !self.hosts[node].returning {
            self.hosts[node].returning = true;
            self.engine.schedule_in(nanos, ClusterEvent::Start { node });
        }
    }

    pub(super) fn node_changed(&mut self, node: usize, change: NodeChange<'_>) {
        self.trace.push_change(self.moment(), node, &change);
        let moment = self.moment();
        let disk = &self.hosts[node].device.disk;
        self.checkers
            .see(moment, &Seen::Node { node, change, disk });
        self.show_disks();
    }

    /// Feeds a paused or busy node its queued inputs, until one makes it busy again.
    pub(super) fn resume(&mut self, node: usize) {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        if host.is_paused(now) {
            return;
        }
        host.paused_until = None;
        let incarnation = host.incarnation;
        let mut backlog = std::mem::take(&mut host.backlog);
        while let Some(call) = backlog.pop_front() {
            let host = &mut self.hosts[node];
            if host.incarnation != incarnation || !host.is_running() {
                return;
            }
            if host.is_paused(now) {
                // The backlog precedes the inputs that the node has generated meanwhile.
                backlog.push_front(call);
                backlog.append(&mut host.backlog);
                host.backlog = backlog;
                return;
            }
            self.feed(node, call);
        }
        self.arm(node);
    }

    pub(super) fn stop_too_long(&mut self, node: usize, incarnation: u64) {
        let host = &self.hosts[node];
        if host.incarnation != incarnation || host.status != Status::Stopping {
            return;
        }
        // The shutdown timed out, so the supervisor kills the process.
        let back = host.stopping.clone();
        self.end_operations(node);
        self.lose_process(node, false);
        self.node_changed(node, NodeChange::StopOverdue);
        self.come_back(node, back);
    }

    fn deliver(&mut self, node: usize, link: LinkId, side: Side, packet: Packet) {
        let now = self.engine.now();
        if side == Side::Dialer {
            self.deliver_dialled(node, link, packet);
        } else {
            let connection = ConnectionId(link.0);
            match packet {
                Packet::Knock(listener) => self.knock(node, link, listener),
                Packet::Frame(bytes, _)
                    if !super::late_requests::admit(self, node, link, &bytes) => {}
                Packet::Frame(bytes, _) => {
                    self.tap_request(node, link, &bytes);
                    self.feed(node, Call::Frame { connection, bytes });
                }
                Packet::Closed => self.feed(node, Call::Closed { connection }),
                Packet::Opened => {}
            }
        }
        debug_assert!(self.engine.now() == now, "handling takes no simulated time");
    }

    fn knock(&mut self, node: usize, link: LinkId, listener: u16) {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        if host.status == Status::Off {
            return;
        }
        if let Some(first) = host.hanging.knock(now) {
            self.tally.fault("link-hang").effective += u64::from(first);
            return;
        }
        if !host.is_running() {
            self.send_reset(link, Side::Acceptor);
            return;
        }
        if let Some(first) = host.refusing.knock(now) {
            self.tally.fault("link-refused").effective += u64::from(first);
            self.send_reset(link, Side::Acceptor);
            return;
        }
        if let Some((_, Some((at, arrival)))) =
            self.network.send(now, link, Side::Dialer, Packet::Opened)
        {
            self.schedule_arrival(at, arrival);
        }
        let last = link.0.to_be_bytes();
        let peer = SocketAddr::from((Ipv4Addr::new(10, last[5], last[6], last[7]), 40_000));
        self.feed(
            node,
            Call::Connected {
                connection: ConnectionId(link.0),
                peer,
                listener: listener - super::peer_side::first_listener(&self.hosts[node].seat),
            },
        );
    }

    /// Sends a reset to the peer, because no process is receiving at `at`.
    fn send_reset(&mut self, link: LinkId, at: Side) {
        let now = self.engine.now();
        if let Some((at, arrival)) = self.network.close(now, link, at) {
            self.schedule_arrival(at, arrival);
        } else if !self.network.is_partitioned(now, link, at.other()) {
            let delay = self.chance.magnitude(50_000..=2_000_000);
            let arrival = Arrival::new(link, at.other(), Packet::Closed);
            self.schedule_arrival(now.plus_nanos(delay), arrival);
        }
    }

    /// Executes all pending outputs of a broker.
    pub(super) fn drain(&mut self, node: usize, mut needs_check: bool) {
        let incarnation = self.hosts[node].incarnation;
        let mut store_requests = Vec::new();
        loop {
            let Some(machine) = self.hosts[node].machine.as_mut() else {
                return;
            };
            let effect = match guard(|| machine.poll_effect()) {
                Ok(Some(Effect::Store(request))) => {
                    store_requests.push(request);
                    continue;
                }
                Ok(Some(effect)) => effect,
                Ok(None) => break,
                Err(message) => {
                    self.panicked(node, &message);
                    return;
                }
            };
            self.count_unsent(node, &effect);
            self.perform(node, effect);
            needs_check = true;
            // A fault may strike in the middle: the rest of the outputs dies with the process.
            if self.hosts[node].incarnation != incarnation {
                return;
            }
        }

        if needs_check {
            self.look(node);
        }
        self.check_unsent(node);
        self.submit_store_requests(node, store_requests);
        self.arm(node);

        self.check_metadata_claims();
        self.compare_with_replay(node);
        self.deliver_twins(node);
    }

    /// Shows white-box checkers the state after a step.
    fn look(&mut self, node: usize) {
        let Some(machine) = self.hosts[node].machine.as_ref() else {
            return;
        };
        machine.probe(&mut self.probe);
        self.attribute_probe(node);
        self.trace.sample(self.moment(), node, &self.probe);
        let moment = self.moment();
        self.checkers
            .see_step(moment, node, &self.probe, &self.hosts[node].device.disk);
        if self.checkers.wants_disks(moment.at) {
            self.show_disks();
        }
    }

    pub(super) fn arm(&mut self, node: usize) {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        let Some(at) = host.deadline().map(|at| at.max(now)) else {
            return;
        };
        if host.armed.is_none_or(|armed| at < armed) {
            host.armed = Some(at);
            self.engine.schedule(at, ClusterEvent::NodeTimer { node });
        }
    }

    fn perform(&mut self, node: usize, effect: Effect) {
        let now = self.engine.now();
        match effect {
            Effect::Send { connection, frame } => self.send(node, connection, frame),
            Effect::Dial {
                connection,
                host,
                port,
                frame_bytes_max,
            } => self.dial(node, connection, (&host, port), frame_bytes_max),
            Effect::Close { connection } => self.hang_up(node, connection),
            Effect::PauseReading { connection } => {
                if let Some((link, side)) = self.link_of(node, connection) {
                    self.network.pause(link, side);
                }
            }
            Effect::ResumeReading { connection } => {
                if let Some((link, side)) = self.link_of(node, connection) {
                    for arrival in self.network.resume(link, side) {
                        self.schedule_arrival(now, arrival);
                    }
                }
            }
            // A simulation has too few clients to reach the limit.
            Effect::LimitConnections { .. } => {}
            Effect::Storage(op) => self.submit(node, op),
            Effect::Event(event) => self.event(node, event),
            Effect::Stopped => self.stopped(node),
            _ => unreachable!("a simulated node has no other effect"),
        }
    }

    fn send(&mut self, node: usize, connection: ConnectionId, frame: Frame) {
        if self.see_twin_response(node, connection, &frame) {
            return;
        }
        self.count_delivery(node, &frame);
        let now = self.engine.now();
        let Some((link, side)) = self.link_of(node, connection) else {
            return;
        };
        if !self.network.is_open(link, side) {
            return;
        }
        let bytes = match self.assemble(node, frame) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.feed(node, Call::RangeUnreadable { connection, error });
                self.hang_up(node, connection);
                return;
            }
        };
        self.see_frame_leave(node, link, side, &bytes);
        let sent = match side {
            Side::Dialer => self.intercept_request(node, link, bytes),
            Side::Acceptor => Some(bytes),
        };
        let Some(bytes) = sent else {
            return self.break_connection(node, connection);
        };
        self.tally.frames += 1;
        self.engine.fold(link.0);
        self.engine.fold_bytes(&bytes);
        let step = self.hosts[node].device.disk.step();
        let packet = Packet::Frame(
            bytes.slice(PREFIX.min(bytes.len())..),
            Stamp { at: now, step },
        );
        let Some((left, arrival)) = self.network.send(now, link, side.other(), packet) else {
            return;
        };
        if let Some((at, arrival)) = arrival {
            self.schedule_arrival(at, arrival);
        }
        self.expect_sent(node, connection, left);
        if side == Side::Acceptor {
            self.decisive(node, Decisive::Responded);
        }
    }

    fn submit(&mut self, node: usize, op: StorageOp) {
        let now = self.engine.now();
        self.tally.storage_ops += 1;
        self.tap_storage(node, &op.op);
        fold_op(&mut self.engine, node, &op);
        let strike = if self.plan.watches_storage(node) {
            let (kind, path) = self.hosts[node].device.describe(&op.op);
            self.plan.storage(node, kind, &path)
        } else {
            None
        };
        if let Some(strike) = strike
            && strike.moment == Moment::Before
        {
            self.fire(strike.index);
            if !self.hosts[node].is_running() {
                return;
            }
        }
        let (ticket, at) = self.hosts[node].device.submit(now, op);
        let health = self.checkers.model_mut().health.of_mut(node);
        health.disk.see_operation(now, at);
        if let Some(strike) = strike
            && strike.moment != Moment::Before
        {
            self.plan.expect(node, ticket, strike);
        }
        self.engine
            .schedule(at, ClusterEvent::Device { node, ticket });
    }

    fn event(&mut self, node: usize, event: Event) {
        self.tap_event(&event);
        self.tap_unwritten(node, &event);
        self.exchanges.on_event(node, &event);
        self.count_on(node, name_of(&event));
        let host = &mut self.hosts[node];
        match &event {
            Event::Fatal { message } => host.last_words = Some(message.clone()),
            Event::PartitionOffline { partition, .. } => {
                host.offline.insert(partition.clone());
            }
            Event::LogOpened { partition, .. } => {
                host.offline.remove(partition);
            }
            Event::BecameLeader {
                partition, start, ..
            } => {
                let before = self.led_by.insert(partition.clone(), (node, *start));
                if let Some((_, began)) = before.filter(|(before, _)| *before != node) {
                    self.tally.leader_changes += u64::from(self.writes_under_way > 0);
                    self.tally.unwritten_epochs += u64::from(began == *start);
                }
            }
            _ => {}
        }
        self.trace_line(|| What::Event(node, event.clone()));
        self.emit_event(node, &event);
        if matches!(event, Event::Ready) {
            self.hosts[node].status = Status::Ready;
            self.hosts[node].starts = 0;
            self.node_changed(node, NodeChange::Ready);
        }
        if let Some(decisive) = decisive_of(&event) {
            self.decisive(node, decisive);
        }
    }

    fn stopped(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        let back = host.stopping.take();
        let requested = host.status == Status::Stopping;
        let words = host.last_words.clone();
        if !requested {
            // Its last step may explain the fatal error.
            self.look(node);
        }
        self.end_operations(node);
        self.lose_process(node, false);
        if requested {
            self.node_changed(node, NodeChange::Stopped);
        } else {
            let words = words.unwrap_or_default();
            self.node_changed(node, NodeChange::GaveUp(&words));
            self.tally.last_words.insert(node, words);
        }
        self.come_back(node, back);
    }

    /// Resolves a dead process's in-flight operations. Each may take effect, and an fsync may still fail and drop dirty pages.
    pub(super) fn end_operations(&mut self, node: usize) {
        let now = self.engine.now();
        let device = &self.hosts[node].device;
        let failed = device.tally().failed_syncs;
        let before = device.may_drop_dirty().then(|| self.log_view(node));
        self.hosts[node].device.crash(now);
        if let Some(before) = before
            && self.hosts[node].device.tally().failed_syncs > failed
        {
            let before = &before;
            self.node_changed(node, NodeChange::LostDirty { before });
        }
    }

    pub(super) fn panicked(&mut self, node: usize, message: &str) {
        self.end_operations(node);
        self.lose_process(node, false);
        self.node_changed(node, NodeChange::Panicked(message));
        self.come_back(node, None);
    }

    fn come_back(&mut self, node: usize, back: Option<super::host::PendingRestart>) {
        let nanos = match back {
            Some(back) => {
                if let Some((corruption, file)) = back.corruption
                    && self.corrupt_file(node, corruption, &file)
                {
                    self.tally.fault(corruption.kind()).effective += 1;
                }
                back.down_nanos
            }
            // A supervisor restarts it with exponential backoff.
            None => {
                let backoff = u64::from(self.hosts[node].starts.min(BACKOFF_DOUBLINGS_MAX));
                self.chance.within(50_000_000..=500_000_000) << backoff
            }
        };
        self.return_after(node, nanos);
    }

    pub(super) fn log_view(&self, node: usize) -> model::LogView {
        let disk = &self.hosts[node].device.disk;
        model::view(self.checkers.model().partition_table(), disk)
    }
}

/// Bytes of a frame's length prefix.
const PREFIX: usize = 4;
/// How often the pause before a restart doubles.
const BACKOFF_DOUBLINGS_MAX: u32 = 3;
const SPINS_MAX: u32 = 10_000;
