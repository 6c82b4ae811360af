//! Caches metadata and routes requests to partition leaders, as Kafka's clients do.
//!
//! With a single node it requests no metadata, unless it needs topic ids.

use std::{collections::VecDeque, fmt};

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    time::{Instant, Now},
};

use super::{
    session::{Session, SessionEvent},
    wire::{Described, PartitionMetadata, Target, Versions},
};
use crate::{
    client::{ClientInput, ClientLink, ClientOutput},
    history::Note,
    random::Stream,
};

#[derive(Debug)]
pub(super) struct Router<T> {
    targets: Vec<Target>,
    versions: Versions,
    /// By node index. Each connects on first use.
    sessions: Vec<Session<Purpose<T>>>,
    home: usize,
    known: Vec<Option<PartitionMetadata>>,
    brokers: usize,
    /// The cached metadata needs a refresh.
    is_stale: bool,
    is_refreshing: bool,
    refresh_at: Instant,
    /// The number of in-flight workload requests.
    working: usize,
    out: VecDeque<ClientOutput>,
    stream: Stream,
}

enum Purpose<T> {
    Metadata,
    Work(T),
}

impl<T: fmt::Debug> fmt::Debug for Purpose<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metadata => f.write_str("Metadata"),
            Self::Work(work) => work.fmt(f),
        }
    }
}

/// The outcome of a workload request.
#[derive(Debug)]
pub(super) enum RouterEvent<T> {
    Response(T, Bytes),
    /// The connection was lost, so the request may or may not have been executed.
    Lost(T),
}

impl<T: fmt::Debug> Router<T> {
    pub(super) fn new(
        nodes: usize,
        home: usize,
        targets: Vec<Target>,
        versions: Versions,
        stream: Stream,
    ) -> Self {
        let alone = (nodes == 1).then_some(PartitionMetadata::ALONE);
        Self {
            known: vec![alone; targets.len()],
            targets,
            versions,
            sessions: (0..nodes).map(Session::new).collect(),
            home: home % nodes.max(1),
            brokers: usize::from(nodes == 1),
            is_stale: nodes > 1,
            is_refreshing: false,
            refresh_at: Instant::ORIGIN,
            working: 0,
            out: VecDeque::new(),
            stream,
        }
    }

    /// Numbers its links apart from those of a client's first router. Each router ignores the inputs of the other.
    pub(super) fn with_second_links(mut self) -> Self {
        for session in &mut self.sessions {
            session.skip_links(1 << (LINKS_BITS - 1));
        }
        self
    }

    /// Requests metadata even from a single node, to learn the topic ids.
    pub(super) fn with_topic_ids(mut self) -> Self {
        self.known.fill(None);
        self.is_stale = true;
        self
    }

    /// Picks a connected node at random.
    pub(super) fn pick_open(&mut self) -> Option<usize> {
        let open: Vec<usize> = (0..self.nodes())
            .filter(|node| self.is_open(*node))
            .collect();
        (!open.is_empty()).then(|| *self.stream.pick(&open))
    }

    /// Replaces the connection to a node and discards its requests.
    pub(super) fn reconnect(&mut self, now: Now, node: usize) {
        if let Some(link) = self.sessions[node].link() {
            self.step(now, node, ClientInput::Closed(link), &mut Vec::new());
        }
    }

    pub(super) const fn stream(&mut self) -> &mut Stream {
        &mut self.stream
    }

    pub(super) fn target(&self, target: usize) -> &Target {
        &self.targets[target]
    }

    /// Returns a target, with its topic id if `by_id`.
    pub(super) fn named(&self, target: usize, by_id: bool) -> Target {
        let topic_id = self.found(target).map(|found| found.topic_id);
        Target {
            topic_id: topic_id.filter(|_| by_id),
            ..self.targets[target].clone()
        }
    }

    pub(super) const fn targets(&self) -> usize {
        self.targets.len()
    }

    pub(super) const fn nodes(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the number of brokers in the last Metadata response.
    pub(super) const fn brokers(&self) -> usize {
        self.brokers
    }

    pub(super) fn found(&self, target: usize) -> Option<PartitionMetadata> {
        self.known[target]
    }

    pub(super) fn leader(&self, target: usize) -> Option<usize> {
        self.known[target]?.leader
    }

    pub(super) const fn working(&self) -> usize {
        self.working
    }

    pub(super) fn in_flight(&self, node: usize) -> usize {
        self.sessions.get(node).map_or(0, Session::in_flight)
    }

    pub(super) fn is_open(&self, node: usize) -> bool {
        self.sessions.get(node).is_some_and(Session::is_open)
    }

    /// Returns a node for a request that any broker can serve.
    pub(super) fn any_node(&self) -> Option<usize> {
        let from_home = (self.home..self.nodes()).chain(0..self.home);
        from_home.into_iter().find(|node| self.is_open(*node))
    }

    /// Whether requests for a target can be sent to its leader.
    pub(super) fn is_ready(&self, target: usize) -> bool {
        self.leader(target).is_some_and(|node| self.is_open(node))
    }

    pub(super) fn note(&mut self, note: Note) {
        self.out.push_back(ClientOutput::Note(note));
    }

    /// Records a history entry, for a specific topic id if one is given.
    pub(super) fn note_on(&mut self, topic_id: Option<Uuid>, note: Note) {
        self.out.push_back(match topic_id {
            Some(topic_id) => ClientOutput::NoteOn(topic_id, note),
            None => ClientOutput::Note(note),
        });
    }

    pub(super) fn poll_output(&mut self) -> Option<ClientOutput> {
        self.out.pop_front()
    }

    /// Schedules a metadata refresh after an error that indicates stale metadata.
    pub(super) fn invalidate_metadata(&mut self, now: Now) {
        if self.nodes() > 1 && !self.is_stale {
            self.is_stale = true;
            let pause = self.stream.within(10..=100);
            self.refresh_at = self.refresh_at.max(now.instant.plus_millis(pause));
        }
    }

    /// Connects to a node on first use.
    pub(super) fn begin(&mut self, now: Now, node: usize) {
        let session = &mut self.sessions[node];
        if !session.has_begun() {
            session.begin(now);
            self.collect(node);
        }
    }

    /// Closes all connections for good.
    pub(super) fn leave(&mut self) {
        self.is_stale = false;
        for node in 0..self.nodes() {
            self.sessions[node].end();
            self.collect(node);
        }
    }

    /// Sends the request that `frame` encodes with a correlation id. `purpose` is `None` if no response is expected.
    pub(super) fn send(
        &mut self,
        now: Now,
        node: usize,
        limit_ms: u64,
        purpose: Option<T>,
        frame: impl FnOnce(i32) -> Bytes,
    ) {
        if !self.is_open(node) {
            return;
        }
        self.working += usize::from(purpose.is_some());
        let purpose = purpose.map(Purpose::Work);
        self.sessions[node].send(now, limit_ms, purpose, frame);
        self.collect(node);
    }

    pub(super) fn handle(&mut self, now: Now, input: ClientInput) -> Vec<RouterEvent<T>> {
        let mut events = Vec::new();
        match &input {
            ClientInput::Start => self.begin(now, self.home),
            ClientInput::Opened(link) | ClientInput::Frame(link, _) | ClientInput::Closed(link) => {
                let node = node_of(*link);
                if node < self.nodes() {
                    self.step(now, node, input, &mut events);
                }
            }
            ClientInput::Timeout => {
                for node in 0..self.nodes() {
                    let due = self.sessions[node].deadline();
                    if due.is_some_and(|due| due <= now.instant) {
                        self.step(now, node, ClientInput::Timeout, &mut events);
                    }
                }
            }
            ClientInput::Rest(_) | ClientInput::WindDown => {}
        }
        self.refresh(now);
        events
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let sessions = self.sessions.iter().filter_map(Session::deadline);
        let send_request = (self.is_stale && !self.is_refreshing && self.any_node().is_some())
            .then_some(self.refresh_at);
        sessions.chain(send_request).min()
    }

    fn step(
        &mut self,
        now: Now,
        node: usize,
        input: ClientInput,
        events: &mut Vec<RouterEvent<T>>,
    ) {
        let failures = self.sessions[node].losses();
        let all = self.sessions[node].handle(now, input, &mut self.stream);
        self.collect(node);
        for one in all {
            match one {
                SessionEvent::Open => {}
                SessionEvent::Response(Purpose::Metadata, bytes) => self.learn(now, &bytes),
                SessionEvent::Lost(Purpose::Metadata) => self.is_refreshing = false,
                SessionEvent::Response(Purpose::Work(work), bytes) => {
                    self.working -= 1;
                    events.push(RouterEvent::Response(work, bytes));
                }
                SessionEvent::Lost(Purpose::Work(work)) => {
                    self.working -= 1;
                    events.push(RouterEvent::Lost(work));
                }
            }
        }
        if self.sessions[node].losses() > failures {
            self.invalidate_metadata(now);
        }
    }

    /// Sends a Metadata request if one is due.
    pub(super) fn refresh(&mut self, now: Now) {
        if !self.is_stale || self.is_refreshing || self.refresh_at > now.instant {
            return;
        }
        let Some(node) = self.pick_open() else {
            for node in 0..self.nodes() {
                self.begin(now, node);
            }
            return;
        };
        let (versions, targets) = (self.versions, &self.targets);
        self.is_refreshing = true;
        self.sessions[node].send(now, METADATA_LIMIT_MS, Some(Purpose::Metadata), |id| {
            versions.metadata(id, targets)
        });
        self.collect(node);
    }

    fn learn(&mut self, now: Now, bytes: &Bytes) {
        self.is_refreshing = false;
        let pause = self.stream.within(50..=150);
        self.refresh_at = now.instant.plus_millis(pause);
        let Described { brokers, found } = match self.versions.described(bytes, &self.targets) {
            Ok(described) => described,
            Err(what) => {
                self.note(Note::Garbled { what });
                return;
            }
        };
        self.brokers = brokers.len();
        for (known, found) in self.known.iter_mut().zip(found) {
            let Some(found) = found else {
                continue;
            };
            // Ignore older leader epochs from a lagging broker (KIP-320), unless the topic was recreated.
            let is_old = known
                .is_some_and(|known| known.epoch > found.epoch && known.topic_id == found.topic_id);
            if !is_old {
                *known = Some(found);
            }
        }
        let nodes = self.nodes();
        self.is_stale = (0..self.targets.len()).any(|target| self.leader(target).is_none());
        let leaders: Vec<usize> = (0..self.targets.len())
            .filter_map(|target| self.leader(target))
            .filter(|node| *node < nodes)
            .collect();
        for node in leaders {
            self.begin(now, node);
        }
    }

    /// Collects a session's outputs.
    fn collect(&mut self, node: usize) {
        while let Some(output) = self.sessions[node].poll_output() {
            self.out.push_back(output);
        }
    }
}

/// How many links one session may make over a run.
const LINKS_BITS: u32 = 24;
const METADATA_LIMIT_MS: u64 = 5_000;

/// Returns the number of a session's first link.
pub(super) fn links_of(node: usize) -> u32 {
    u32::try_from(node).unwrap_or_default() << LINKS_BITS
}

fn node_of(link: ClientLink) -> usize {
    usize::try_from(link.0 >> LINKS_BITS).unwrap_or(usize::MAX)
}
