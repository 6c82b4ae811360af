//! Runs nodes and clients on one event queue.
//!
//! The cluster drives every state machine. It controls the timing of events and does not interpret them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::ids::{ConnectionId, Offset, TopicPartition};

use crate::{
    checker::{Checkers, Moment, Phase, Seen},
    clock::Clock,
    disk::{Device, Latency},
    engine::Engine,
    model::clocks::{DEFAULT_TOLERANCE_MS, TOLERANCE},
    network::{Arrival, LinkId, LinkProfile, Network},
    node::{NodeFactory, Probe, Seat},
    plan::Plan,
    random::{Stream, Streams},
    time::SimTime,
    trace::{Trace, What},
    workload::TopicPlan,
};

mod admin_operations;
mod applications;
mod client_side;
pub(crate) mod clock_budget;
mod completions;
mod control;
mod copy;
mod corruption;
mod devices;
mod disasters;
mod exchanges;
pub(crate) mod fault_budget;
mod fault_targets;
mod forced_quorum;
pub(crate) mod high_offsets;
mod host;
mod inject;
mod lasting_faults;
mod late_requests;
mod lost_objects;
mod memory_replay;
mod naming;
mod node_side;
mod operator_faults;
mod peer_side;
mod permanent_faults;
mod plan_runner;
mod producer_states;
mod ranges;
mod rare;
mod requests;
pub(crate) mod service;
pub(crate) mod source_side;
pub(crate) mod store_side;
mod tally;
mod taps;
mod tiered_recovery;
mod topic_incarnations;
mod transfers;
mod volumes;

pub use client_side::ClientId;
pub use tally::{CONSEQUENCES, FaultTally, Tally};

use applications::Applications;
use client_side::HostedClient;
use host::{ClusterEvent, ConnectionGate, Host, Status};
use plan_runner::PlanRunner;

/// The simulated environment: network latency, disk latency and clock skew.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// Delays of the network.
    pub links: LinkProfile,
    /// Delays of each node's disk.
    pub disks: Latency,
    /// Wall-clock skew of each node, milliseconds; 0 where none is given.
    pub skew_ms: Vec<i64>,
}

/// The simulated nodes, clients and network.
#[derive(Debug)]
pub struct Cluster {
    engine: Engine<ClusterEvent>,
    network: Network,
    hosts: Vec<Host>,
    visitors: Vec<HostedClient>,
    applications: Applications,
    links_of_clients: BTreeMap<LinkId, (usize, crate::client::ClientLink)>,
    /// The dialling node's connection id for each inter-node link.
    links_of_nodes: BTreeMap<LinkId, ConnectionId>,
    checkers: Checkers,
    trace: Trace,
    plan: PlanRunner,
    probe: Probe,
    chance: Stream,
    streams: Streams,
    /// The number of admin operations started.
    orders: usize,
    topics: Vec<TopicPlan>,
    tally: Tally,
    taps: taps::Taps,
    exchanges: exchanges::Exchanges,
    memory_replay: memory_replay::MemoryReplay,
    disasters: disasters::Disasters,
    volumes: volumes::Volumes,
    rare: rare::RareTriggers,
    request_faults: requests::RequestFaults,
    phase: Phase,
    sent_pending: BTreeSet<(usize, ConnectionId)>,
    /// The last node to report leading each partition, and its epoch's start offset.
    led_by: BTreeMap<TopicPartition, (usize, Offset)>,
    writes_under_way: u64,
    /// The event to describe, and its description.
    described: Option<(u64, String)>,
    /// See [`Watch::abandon_at`](crate::run::Watch::abandon_at).
    pub(crate) abandon_at: SimTime,
    /// The longest duration of one follower fetch.
    fetch_round_nanos: u64,
    stores: store_side::Stores,
    transfers: transfers::Transfers,
}

impl Cluster {
    fn new_host(
        index: usize,
        (seat, factory): (Seat, NodeFactory),
        streams: Streams,
        surroundings: &Surroundings,
    ) -> Host {
        let number = u64::try_from(index).unwrap_or(u64::MAX);
        let disk = streams.numbered("disk", number);
        let skew = surroundings.skew_ms.get(index).copied().unwrap_or_default();
        Host {
            fetch_costs: ranges::FetchCosts::default(),
            device: Device::new(seat.config.log_dirs, surroundings.disks.clone(), disk),
            clock: Clock::new(skew),
            stream: streams.numbered("node", number),
            seat,
            factory,
            machine: None,
            status: Status::Down,
            incarnation: 0,
            armed: None,
            paused_until: None,
            starved: None,
            busy_until: SimTime::START,
            backlog: VecDeque::new(),
            completed: Vec::new(),
            refusing: ConnectionGate::default(),
            hanging: ConnectionGate::default(),
            stopping: None,
            returning: false,
            is_absent: true,
            is_double: false,
            is_left_behind: false,
            spins: (SimTime::START, 0),
            last_words: None,
            offline: BTreeSet::new(),
            topic_ids: BTreeMap::new(),
            starts: 0,
            lies_seen: 0,
            dialled: BTreeMap::new(),
        }
    }

    /// Makes a cluster whose nodes start at once.
    #[must_use]
    pub fn new(
        streams: Streams,
        seats: Vec<(Seat, NodeFactory)>,
        surroundings: &Surroundings,
        checkers: Checkers,
        trace: Trace,
    ) -> Self {
        let hosts = (seats.into_iter().enumerate())
            .map(|(index, seat)| Self::new_host(index, seat, streams, surroundings));
        let mut cluster = Self {
            hosts: hosts.collect(),
            engine: Engine::default(),
            network: Network::new(surroundings.links.clone(), streams.stream("network")),
            chance: streams.stream("faults"),
            streams,
            orders: 0,
            topics: Vec::new(),
            visitors: Vec::new(),
            applications: Applications::default(),
            links_of_clients: BTreeMap::new(),
            links_of_nodes: BTreeMap::new(),
            checkers,
            trace,
            plan: PlanRunner::default(),
            probe: Probe::default(),
            tally: Tally::default(),
            taps: taps::Taps::default(),
            exchanges: exchanges::Exchanges::default(),
            memory_replay: memory_replay::MemoryReplay::new(streams.stream("memory-replay")),
            disasters: disasters::Disasters::default(),
            volumes: volumes::Volumes::default(),
            rare: rare::RareTriggers::default(),
            request_faults: requests::RequestFaults::default(),
            phase: Phase::SetUp,
            sent_pending: BTreeSet::new(),
            led_by: BTreeMap::new(),
            writes_under_way: 0,
            described: None,
            abandon_at: SimTime::NEVER,
            fetch_round_nanos: fetch_round_nanos(surroundings),
            stores: store_side::Stores::new(streams),
            transfers: transfers::Transfers::default(),
        };
        cluster.start_nodes();
        cluster
    }

    fn start_nodes(&mut self) {
        for node in 0..self.hosts.len() {
            let health = &mut self.checkers.model_mut().health;
            health.round_nanos = self.fetch_round_nanos;
            health.of_mut(node).properties = self.hosts[node].seat.config.properties.clone();
            health.clocks.tolerance_ms = health
                .longest(TOLERANCE, DEFAULT_TOLERANCE_MS)
                .cast_signed();
            let id = self.hosts[node].seat.id;
            let mut others = self.hosts[..node].iter();
            self.hosts[node].is_double = others.any(|other| other.seat.id == id);
            if !self.hosts[node].seat.is_late {
                self.hosts[node].is_absent = false;
                self.return_after(node, 0);
            }
        }
    }

    /// Records the digest after each event, to compare two runs.
    pub(crate) fn keep_journal(&mut self) {
        self.engine.keep_journal();
    }

    /// Starts a fault plan; its times count from now.
    pub(crate) fn set_plan(&mut self, plan: Plan) {
        let at_times = self.plan.load(plan);
        for (index, at_ms) in at_times {
            let at = self.engine.now().plus_millis(at_ms);
            self.engine.schedule(at, ClusterEvent::Fault { index });
        }
    }

    /// Begins a phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.engine.fold(PHASE_TAG);
        self.trace_line(|| What::Phase(phase));
        let moment = self.moment();
        self.checkers.see(moment, &Seen::Phase(phase));
    }

    /// Runs until `limit`, until `done` returns true, or until a checker fails. Returns whether `done` ended the run.
    pub fn run(&mut self, limit: SimTime, mut done: impl FnMut(&Self) -> bool) -> bool {
        let mut requested = self.engine.steps();
        loop {
            if !self.checkers.findings().failed.is_empty() {
                return false;
            }
            // `done` may scan every node and client, so it is not called after each event.
            if self.engine.steps() >= requested {
                if done(self) {
                    return true;
                }
                if self.now() > self.abandon_at {
                    self.fail("Abandoned", "the run ends in time", String::new());
                }
                requested = self.engine.steps() + POLL_EVERY;
            }
            let Some(happening) = self.engine.next(limit) else {
                if done(self) {
                    return true;
                }
                self.engine.advance(limit);
                return done(self);
            };
            self.happen(happening);
        }
    }

    /// Returns the current simulated time.
    #[must_use]
    pub const fn now(&self) -> SimTime {
        self.engine.now()
    }

    /// Returns how many events happened.
    #[must_use]
    pub const fn steps(&self) -> u64 {
        self.engine.steps()
    }

    /// Returns the run's counters.
    #[must_use]
    pub fn tally(&self) -> Tally {
        let mut tally = self.tally.clone();
        for host in &self.hosts {
            tally.add_disk(host.device.tally());
        }
        tally
    }

    /// Returns how many produces were acknowledged so far.
    #[must_use]
    pub const fn acknowledged(&self) -> u64 {
        self.tally.acknowledged
    }

    /// Returns the checkers.
    #[must_use]
    pub const fn checkers(&self) -> &Checkers {
        &self.checkers
    }

    /// Runs the end-of-run checks.
    pub(crate) fn judge(&mut self) {
        let moment = self.moment();
        self.show_disks();
        self.checkers.judge(moment);
    }

    fn show_disks(&mut self) {
        let disks: Vec<_> = self.hosts.iter().map(|host| &host.device.disk).collect();
        self.checkers.see_disks(self.moment(), &disks);
    }

    /// Returns the trace of recent events.
    #[must_use]
    pub const fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Returns a node's disk.
    #[must_use]
    pub fn disk(&self, node: usize) -> &crate::disk::Disk {
        &self.hosts[node].device.disk
    }

    /// Returns how many nodes report a partition as offline.
    #[must_use]
    pub(crate) fn offline_replicas(&self, partition: &TopicPartition) -> usize {
        let hosts = self.hosts.iter();
        hosts
            .filter(|host| host.offline.contains(partition))
            .count()
    }

    /// Whether all nodes serve clients, except those with a permanent fault or a duplicate node id.
    #[must_use]
    pub fn all_ready(&self) -> bool {
        let hosts = self.hosts.iter();
        let mut hosts =
            hosts.filter(|host| !host.is_left_behind && !host.is_absent && !host.is_double);
        hosts.all(|host| host.status == Status::Ready)
    }

    /// Folds all draws, the length, the end state and the verdict into the digest of the run.
    pub(crate) fn seal(&mut self) -> u64 {
        self.engine.fold(self.network.draws());
        self.engine.fold(self.chance.digest());
        for host in &self.hosts {
            self.engine.fold(host.device.draws());
            self.engine.fold(host.stream.digest());
            let state = host
                .machine
                .as_ref()
                .map_or(0, |machine| machine.state_hash());
            self.engine.fold(state);
            for (path, id) in host.device.disk.files() {
                self.engine.fold_bytes(path.as_bytes());
                if let Some((bytes, _)) = host.device.disk.content(id) {
                    self.engine.fold_bytes(bytes);
                }
            }
        }
        self.engine.fold(self.engine.steps());
        self.engine.digest()
    }

    /// Takes the per-event digests, if they were recorded.
    pub(crate) fn take_journal(&mut self) -> Option<Vec<u64>> {
        self.engine.take_journal()
    }

    /// Requests a description of the event with this sequence number.
    pub(crate) fn describe(&mut self, step: u64) {
        self.described = Some((step, String::new()));
    }

    /// Takes the description, if one was requested.
    pub(crate) fn take_description(&mut self) -> Option<String> {
        self.described.take().map(|(_, words)| words)
    }

    fn happen(&mut self, happening: ClusterEvent) {
        if let Some((step, words)) = &mut self.described
            && *step + 1 == self.engine.steps()
        {
            *words = format!("at {}: {happening:?}", self.engine.now());
        }
        match happening {
            ClusterEvent::NodeTimer { node } => self.node_timer(node),
            ClusterEvent::ClientTimer { client } => self.client_timer(client),
            ClusterEvent::Arrival(arrival) => self.arrive(arrival),
            ClusterEvent::Part(part) => self.deliver_part(part),
            ClusterEvent::Device { node, ticket } => self.device(node, ticket),
            ClusterEvent::Sent {
                node,
                incarnation,
                connection,
            } => self.sent(node, incarnation, connection),
            ClusterEvent::Unreachable {
                node,
                incarnation,
                connection,
            } => self.unreachable(node, incarnation, connection),
            ClusterEvent::Completions { node } => self.feed_completions(node),
            ClusterEvent::Store(event) => self.handle_store_event(*event),
            ClusterEvent::Late(event) => late_requests::happen(self, *event),
            ClusterEvent::Copy => copy::run_slice(self),
            ClusterEvent::Pause(turn) => lasting_faults::pause(self, turn),
            ClusterEvent::NetworkHealed => self.release_blocked_packets(),
            ClusterEvent::Start { node } => self.start(node),
            ClusterEvent::Resume { node } => self.resume(node),
            ClusterEvent::Fault { index } => self.fire(index),
            ClusterEvent::RoomAgain { node } => self.hosts[node].device.limit_room(None),
            ClusterEvent::StopRequested { node, incarnation } => {
                self.stop_requested(node, incarnation)
            }
            ClusterEvent::StopTooLong { node, incarnation } => {
                self.stop_too_long(node, incarnation)
            }
        }
    }

    fn schedule_arrival(&mut self, at: SimTime, arrival: Arrival) {
        self.engine.schedule(at, ClusterEvent::Arrival(arrival));
    }

    const fn moment(&self) -> Moment {
        Moment {
            at: self.engine.now(),
            step: self.engine.steps(),
        }
    }

    fn trace_line(&mut self, what: impl FnOnce() -> What) {
        let (at, step) = (self.engine.now(), self.engine.steps());
        self.trace.push(at, step, what);
    }
}

/// Returns the number of brokers. They precede any dedicated controllers.
fn brokers(cluster: &Cluster) -> usize {
    (cluster.hosts).partition_point(|host| host.seat.config.is_broker())
}

const PHASE_TAG: u64 = 0x7068_6173_6500;
const POLL_EVERY: u64 = 64;

/// Returns the longest fault-free fetch round: request, response, read, write and fsync, with all three completions delayed.
fn fetch_round_nanos(surroundings: &Surroundings) -> u64 {
    let (link, disk) = (&surroundings.links, &surroundings.disks);
    2 * link.delay.1 + 2 * disk.op.1 + 4 * disk.sync.1
}
