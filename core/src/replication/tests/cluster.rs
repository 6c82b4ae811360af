//! A seeded three-broker cluster with network faults, crashes and power losses, checked after every step.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    ids::{NodeId, Offset},
    log::tests::disk::{Disk, Draw, Keep},
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        Acks, AlterPartitionCall, FlushPolicy, LeaderOffsetRequest, PartitionAltered,
        PartitionState, ReplicaFetchRequest, ReplicaFetchResponse,
    },
    time::Instant,
};

use super::{
    check::Checks,
    model::Controller,
    node::{self, Broker, Checkpoints, Out, Peer, Startup},
};

pub(super) const REPLICAS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
pub(super) const MIN_ISR: usize = 2;
const FAULTS_MS: u64 = 6_000;
/// The time allowed for convergence after the faults.
const REST_MS: u64 = 9_000;
const TIMEOUT_MS: u64 = 900;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) seed: u64,
    pub(super) flush_policy: FlushPolicy,
    pub(super) planted: PlantedSet,
    /// Leadership moves all the time, and little else happens.
    pub(super) moves_leaders: bool,
}

pub(super) struct Node {
    pub(super) disk: Disk,
    pub(super) checkpoints: Checkpoints,
    pub(super) broker: Option<Broker>,
    incarnation: u64,
    wake: Option<Instant>,
}

#[derive(Clone, Debug)]
enum Message {
    Fetch(Peer, ReplicaFetchRequest),
    Fetched(NodeId, u64, ReplicaFetchResponse),
    Offset(Peer, LeaderOffsetRequest),
    LeaderOffset(NodeId, u64, Result<Offset, ErrorCode>),
    Alter(Peer, AlterPartitionCall),
    Altered(u64, Result<Vec<PartitionAltered>, ErrorCode>),
}

#[derive(Clone, Debug)]
enum Event {
    /// Delivers to one incarnation of a node, or to any.
    Deliver(NodeId, Option<u64>, Box<Message>),
    ToController(Box<Message>),
    Storage(NodeId, u64),
    Wake(NodeId, u64),
    Metadata(NodeId, u64),
    FetchTimeout(NodeId, u64, NodeId, u64),
    AlterTimeout(NodeId, u64, u64),
    Truncate(NodeId, u64),
    Started(NodeId, u64),
    WatermarkWritten(NodeId, u64),
    Boot(NodeId),
    Tick,
    Produce,
    Fault,
}

pub(super) struct Cluster {
    pub(super) setup: Setup,
    pub(super) now: u64,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) controller: Controller,
    pub(super) checks: Checks,
    pub(super) acknowledged: u64,
    pub(super) counts: BTreeMap<&'static str, u64>,
    draw: Draw,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    blocked_links: BTreeSet<(NodeId, NodeId)>,
    request: u64,
}

impl Cluster {
    pub(super) fn new(setup: Setup) -> Self {
        let nodes = REPLICAS.into_iter().map(|id| {
            let node = Node {
                disk: Disk::new(),
                checkpoints: Checkpoints::default(),
                broker: None,
                incarnation: 0,
                wake: None,
            };
            (id, node)
        });
        let mut cluster = Self {
            setup,
            now: 1,
            nodes: nodes.collect(),
            controller: Controller::new(&REPLICAS, MIN_ISR),
            checks: Checks::new(setup.flush_policy),
            acknowledged: 0,
            counts: BTreeMap::new(),
            draw: Draw((setup.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5bd1) | 1),
            events: BTreeMap::new(),
            sequence: 0,
            blocked_links: BTreeSet::new(),
            request: 0,
        };
        for id in REPLICAS {
            cluster.boot(id);
        }
        cluster.at(100, Event::Tick);
        cluster.at(200, Event::Produce);
        cluster.at(500, Event::Fault);
        cluster
    }

    /// Runs the fault phase and the recovery phase, and returns any violation.
    pub(super) fn run(&mut self) -> Result<(), String> {
        while let Some(((at, _), event)) = self.events.pop_first() {
            if at > FAULTS_MS + REST_MS {
                break;
            }
            if self.now < FAULTS_MS && at >= FAULTS_MS {
                self.heal();
            }
            self.now = at;
            self.handle(event);
            if let Err(what) = Checks::check(self) {
                let (seed, now) = (self.setup.seed, self.now);
                return Err(format!(
                    "{seed} at {now} ms: {what}
{}",
                    self.trail()
                ));
            }
        }
        Checks::at_rest(self).map_err(|what| {
            format!(
                "{} at rest: {what}
{}",
                self.setup.seed,
                self.trail()
            )
        })
    }

    fn trail(&self) -> String {
        let brokers = self.nodes.values().filter_map(|node| node.broker.as_ref());
        let lines: Vec<&str> = brokers
            .flat_map(|broker| broker.trail.iter().map(String::as_str))
            .collect();
        lines.join("\n")
    }

    const fn has_faults(&self) -> bool {
        self.now < FAULTS_MS
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn at(&mut self, delay: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + delay, self.sequence), event);
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.draw.below(100) < percent
    }

    fn heal(&mut self) {
        self.blocked_links.clear();
        for id in REPLICAS {
            if self.nodes[&id].broker.is_none() {
                self.at(50, Event::Boot(id));
            }
        }
    }

    fn boot(&mut self, id: NodeId) {
        if self.nodes[&id].broker.is_some() {
            return;
        }
        let (epoch, applied) = self.controller.register(id, self.now);
        let node = self.nodes.get_mut(&id).unwrap();
        node.incarnation += 1;
        node.wake = None;
        let startup = Startup {
            id,
            incarnation: node.incarnation,
            epoch,
            applied,
            flush_policy: self.setup.flush_policy,
            planted: self.setup.planted,
            checkpoints: node.checkpoints,
        };
        let mut broker = Broker::new(&startup, &self.controller.log, self.controller.replicas());
        broker.open(self.now, &node.disk, node.checkpoints.high_watermark);
        let incarnation = node.incarnation;
        node.broker = Some(broker);
        self.settle(id);
        self.at(5, Event::Metadata(id, incarnation));
    }

    /// Runs a step of a live broker and sends its messages.
    fn with(
        &mut self,
        id: NodeId,
        incarnation: Option<u64>,
        step: impl FnOnce(&mut Broker, &mut Disk, u64),
    ) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        if let Some(broker) = &mut node.broker
            && incarnation.is_none_or(|incarnation| incarnation == broker.incarnation)
        {
            step(broker, &mut node.disk, now);
            self.settle(id);
        }
    }

    fn settle(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(broker) = &mut node.broker else {
            return;
        };
        let out = std::mem::take(&mut broker.out);
        let peer = Peer {
            node: id,
            incarnation: broker.incarnation,
            broker_epoch: broker.epoch,
        };
        let deadline = broker.deadline();
        let partition = broker.partition();
        if partition.state() == PartitionState::Open && partition.log().is_open() {
            // The log start is checkpointed before a deletion, but after a full truncation.
            if !broker.keeps_start {
                node.checkpoints.log_start = partition.log_start_mark();
            }
            node.checkpoints.synced = partition.synced_mark();
        }
        if let Some(deadline) = deadline
            && node
                .wake
                .is_none_or(|wake| deadline < wake || wake <= node::now(self.now).instant)
        {
            node.wake = Some(deadline);
            let ms = (deadline.as_nanos().div_ceil(1_000_000)).max(self.now + 1);
            self.at(ms - self.now, Event::Wake(id, peer.incarnation));
        }
        for out in out {
            self.emit(peer, out);
        }
    }

    fn emit(&mut self, peer: Peer, out: Out) {
        let (id, incarnation) = (peer.node, peer.incarnation);
        match out {
            Out::Fetch(leader, request) => {
                let timeout = Event::FetchTimeout(id, incarnation, leader, request.number);
                self.at(TIMEOUT_MS, timeout);
                self.send(id, leader, None, Message::Fetch(peer, request));
            }
            Out::Offset(leader, request) => {
                let lost = Err(ErrorCode::RequestTimedOut);
                let timeout = Box::new(Message::LeaderOffset(leader, request.number, lost));
                self.at(TIMEOUT_MS, Event::Deliver(id, Some(incarnation), timeout));
                self.send(id, leader, None, Message::Offset(peer, request));
            }
            Out::Fetched(to, number, response) => {
                let message = Message::Fetched(id, number, response);
                self.send(id, to.node, Some(to.incarnation), message);
            }
            Out::Alter(request) => {
                self.count("alter");
                self.at(
                    TIMEOUT_MS,
                    Event::AlterTimeout(id, incarnation, request.number),
                );
                let delay = self.delay();
                if !self.is_lost() {
                    self.at(
                        delay,
                        Event::ToController(Box::new(Message::Alter(peer, request))),
                    );
                }
            }
            Out::Lower => {
                self.count("cut");
                self.at(3, Event::Truncate(id, incarnation));
            }
            Out::KeepStart => self.at(4, Event::Started(id, incarnation)),
            Out::KeepWatermark => self.at(4, Event::WatermarkWritten(id, incarnation)),
            Out::Acknowledged(token, result) => {
                if result.is_ok() {
                    self.acknowledged += 1;
                }
                self.checks.acknowledged(id, token.request, result.ok());
            }
            Out::Moved => self.checks.touch(),
            Out::Storage { is_sync } => {
                let delay = self.draw.below(if is_sync { 9 } else { 2 });
                self.at(delay, Event::Storage(id, incarnation));
            }
        }
    }

    fn is_lost(&mut self) -> bool {
        self.has_faults() && self.chance(4)
    }

    fn delay(&mut self) -> u64 {
        if self.has_faults() && self.chance(3) {
            return 50 + self.draw.below(1_500);
        }
        1 + self.draw.below(8)
    }

    fn send(&mut self, from: NodeId, to: NodeId, incarnation: Option<u64>, message: Message) {
        if self.blocked_links.contains(&(from, to)) || self.is_lost() {
            return;
        }
        let deliveries = if self.has_faults() && self.chance(4) {
            2
        } else {
            1
        };
        for _ in 0..deliveries {
            let delay = self.delay();
            self.at(
                delay,
                Event::Deliver(to, incarnation, Box::new(message.clone())),
            );
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Deliver(to, incarnation, message) => self.deliver(to, incarnation, *message),
            Event::ToController(message) => {
                if let Message::Alter(peer, request) = *message {
                    self.checks.touch();
                    let response = self
                        .controller
                        .alter(peer.node, peer.broker_epoch, &request);
                    let message = Message::Altered(request.number, response);
                    let delay = self.delay();
                    if !self.is_lost() {
                        let to = Some(peer.incarnation);
                        self.at(delay, Event::Deliver(peer.node, to, Box::new(message)));
                    }
                }
            }
            Event::Storage(id, incarnation) => {
                let choice = self.draw.next();
                self.with(id, Some(incarnation), |broker, disk, now| {
                    broker.storage_step(now, disk, choice);
                });
            }
            Event::Wake(id, incarnation) => {
                let node = self.nodes.get_mut(&id).unwrap();
                if node.incarnation == incarnation {
                    node.wake = None;
                }
                self.with(id, Some(incarnation), |broker, disk, now| {
                    broker.on_timeout(now, disk);
                });
            }
            Event::Metadata(id, incarnation) => self.metadata(id, incarnation),
            Event::FetchTimeout(id, incarnation, leader, number) => {
                self.with(id, Some(incarnation), |broker, disk, now| {
                    broker.on_fetch_failed(now, disk, leader, number);
                });
            }
            Event::AlterTimeout(id, incarnation, number) => {
                self.with(id, Some(incarnation), |broker, disk, now| {
                    broker.on_alter_failed(now, disk, number);
                });
            }
            Event::Truncate(id, incarnation) => {
                let node = self.nodes.get_mut(&id).unwrap();
                if let Some(broker) = &node.broker
                    && broker.incarnation == incarnation
                {
                    let point = broker.partition().recovery_point();
                    node.checkpoints.recovery_point = node.checkpoints.recovery_point.min(point);
                    node.checkpoints.synced = broker.partition().synced_mark();
                }
                self.with(id, Some(incarnation), |broker, disk, now| {
                    broker.truncate(now, disk)
                });
            }
            Event::Started(id, incarnation) => self.keep_start(id, incarnation),
            Event::WatermarkWritten(id, incarnation) => self.keep_watermark(id, incarnation),
            Event::Boot(id) => self.boot(id),
            Event::Tick => self.tick(),
            Event::Produce => self.produce(),
            Event::Fault => self.fault(),
        }
    }

    fn keep_start(&mut self, id: NodeId, incarnation: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        if let Some(broker) = &node.broker
            && broker.incarnation == incarnation
        {
            node.checkpoints.log_start = broker.partition().log_start_mark();
        }
        self.with(id, Some(incarnation), |broker, disk, now| {
            broker.start_is_durable(now, disk);
        });
    }

    fn keep_watermark(&mut self, id: NodeId, incarnation: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        if let Some(broker) = &node.broker
            && broker.incarnation == incarnation
        {
            node.checkpoints.high_watermark = broker.partition().high_watermark_mark();
        }
        self.with(id, Some(incarnation), |broker, disk, now| {
            broker.high_watermark_is_durable(now, disk);
        });
    }

    fn deliver(&mut self, to: NodeId, incarnation: Option<u64>, message: Message) {
        if let Message::Offset(peer, request) = &message {
            let Some(broker) = &self.nodes[&to].broker else {
                return;
            };
            let response = broker.on_offset(request);
            let reply = Message::LeaderOffset(to, request.number, response);
            let delay = self.delay();
            let to = Some(peer.incarnation);
            return self.at(delay, Event::Deliver(peer.node, to, Box::new(reply)));
        }
        self.with(to, incarnation, |broker, disk, now| match message {
            Message::Fetch(peer, request) => broker.on_fetch(now, disk, peer, &request),
            Message::Fetched(leader, number, response) => {
                broker.on_fetched(now, disk, leader, number, response);
            }
            Message::LeaderOffset(leader, number, response) => {
                broker.on_leader_offset(now, disk, leader, number, response);
            }
            Message::Altered(number, response) => {
                broker.on_altered(now, disk, number, response.as_deref().map_err(|code| *code));
            }
            Message::Alter(..) | Message::Offset(..) => {}
        });
    }

    fn metadata(&mut self, id: NodeId, incarnation: u64) {
        let log = &self.controller.log;
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(broker) = &mut node.broker else {
            return;
        };
        if broker.incarnation != incarnation {
            return;
        }
        if let Some(record) = log.get(broker.applied).cloned() {
            self.checks.touch();
            let now = self.now;
            broker.apply(now, &node.disk, &record);
            self.settle(id);
        }
        let delay = if self.has_faults() && self.chance(4) {
            100 + self.draw.below(600)
        } else {
            2 + self.draw.below(15)
        };
        self.at(delay, Event::Metadata(id, incarnation));
    }

    /// Heartbeats, sessions, checkpoints.
    fn tick(&mut self) {
        for id in REPLICAS {
            let is_partitioned = self.blocked_links.contains(&(id, NodeId(0)));
            let checkpoints = self.chance(30);
            let node = self.nodes.get_mut(&id).unwrap();
            let Some(broker) = &node.broker else { continue };
            if !is_partitioned {
                self.controller
                    .heartbeat(id, broker.epoch, broker.applied, self.now);
            }
            let partition = broker.partition();
            if checkpoints && partition.state() == PartitionState::Open && partition.log().is_open()
            {
                node.checkpoints.recovery_point = partition.recovery_point();
                node.checkpoints.high_watermark = partition.high_watermark_mark();
            }
        }
        self.controller.check_sessions(self.now);
        self.checks.touch();
        self.at(100, Event::Tick);
    }

    fn produce(&mut self) {
        if self.now < FAULTS_MS + REST_MS / 2 {
            let at = self.draw.below(3);
            let id = REPLICAS[usize::try_from(at).unwrap()];
            let acks = if self.chance(80) {
                Acks::All
            } else {
                Acks::Leader
            };
            self.request += 1;
            let request = self.request;
            self.checks.sent(request, acks);
            self.with(id, None, |broker, disk, now| {
                broker.produce(now, disk, acks, request);
            });
            let delay = 2 + self.draw.below(if self.has_faults() { 40 } else { 150 });
            self.at(delay, Event::Produce);
        }
    }

    fn fault(&mut self) {
        if !self.has_faults() {
            return;
        }
        if self.setup.moves_leaders && self.chance(90) {
            let choice = self.draw.below(8);
            self.controller.transfer(choice);
            let delay = 10 + self.draw.below(120);
            return self.at(delay, Event::Fault);
        }
        let id = REPLICAS[usize::try_from(self.draw.below(3)).unwrap()];
        let other = REPLICAS[usize::try_from(self.draw.below(3)).unwrap()];
        match self.draw.below(10) {
            0 | 1 => self.crash(id),
            2 => {
                self.crash(id);
                self.crash(other);
            }
            3 => {
                let choice = self.draw.below(8);
                self.controller.transfer(choice);
                self.count("transfer");
            }
            4 | 5 => {
                self.blocked_links.insert((id, other));
                if self.chance(50) {
                    self.blocked_links.insert((other, id));
                }
                self.count("partition");
            }
            6 => {
                self.blocked_links.insert((id, NodeId(0)));
                self.count("control cut");
            }
            7 => self.delete_records(id),
            _ => self.blocked_links.clear(),
        }
        let delay = 60 + self.draw.below(700);
        self.at(delay, Event::Fault);
    }

    fn delete_records(&mut self, id: NodeId) {
        let Some(broker) = &self.nodes[&id].broker else {
            return;
        };
        let partition = broker.partition();
        let (start, end) = (partition.log().start(), partition.high_watermark());
        if partition.leadership().is_none() || end <= start {
            return;
        }
        let span = u64::try_from(end - start).unwrap();
        let offset = start + i64::try_from(self.draw.below(span + 1)).unwrap();
        self.count("delete records");
        self.checks.deleted_before(offset);
        self.with(id, None, |broker, disk, now| {
            broker.delete_before(now, disk, offset)
        });
    }

    fn crash(&mut self, id: NodeId) {
        let loses_power = self.setup.flush_policy == FlushPolicy::Durable && self.chance(60);
        let seed = self.draw.next();
        let keep = match (loses_power, self.chance(50)) {
            (false, _) => Keep::All,
            (true, true) => Keep::None,
            (true, false) => Keep::Some(seed),
        };
        let node = self.nodes.get_mut(&id).unwrap();
        if node.broker.take().is_none() {
            return;
        }
        node.disk.crash(keep);
        self.checks.touch();
        self.count(if loses_power { "power loss" } else { "kill" });
        let delay = 20 + self.draw.below(1_500);
        self.at(delay, Event::Boot(id));
    }
}
