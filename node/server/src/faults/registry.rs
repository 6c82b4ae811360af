//! The faults of one cluster, and the switches of its brokers. Every thread of the cluster shares them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use tokio::sync::{
    mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    oneshot,
};

use super::{Action, Fault, FaultId, InvalidFault};

/// A further fault replaces the oldest that has ended.
const FAULTS_MAX: usize = 1024;

/// The faults and the broker states of one cluster, shared between its threads.
#[derive(Clone, Debug)]
pub struct Registry(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    brokers: usize,
    next_id: u64,
    faults: BTreeMap<FaultId, Entry>,
    nodes: BTreeMap<i32, Node>,
}

#[derive(Debug)]
struct Entry {
    fault: Fault,
    api: Option<i16>,
    matches: u64,
    hits: u64,
    /// The time and the broker of the first hit.
    first_hit: Option<(Instant, i32)>,
    end: Option<Hold>,
}

#[derive(Debug, Default)]
struct Node {
    /// Each with whether it belongs to the controller listener.
    ports: Vec<(u16, bool)>,
    /// Dropped to kill the running broker.
    alive: Option<oneshot::Sender<()>>,
    stop: Option<UnboundedSender<()>>,
    /// It must not restart.
    is_exiting: bool,
}

/// The fate of the frames that a fault holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Keep,
    Deliver,
    Discard,
}

/// A client's request, or the response to it.
#[derive(Debug)]
pub(super) struct Message<'a> {
    pub(super) broker: i32,
    pub(super) listener: u16,
    pub(super) api: i16,
    pub(super) client_id: &'a [u8],
    pub(super) topics: &'a [String],
    pub(super) is_response: bool,
}

/// A fault, and what it has hit so far.
#[derive(Clone, Debug)]
pub struct Status {
    pub(super) fault: Fault,
    /// How often it has fired.
    pub hits: u64,
    /// The broker of the first hit.
    pub broker: Option<i32>,
    pub(super) is_active: bool,
    pub(super) has_ended: bool,
}

impl Entry {
    fn is_exhausted(&self) -> bool {
        let default = if self.fault.action.is_hold() {
            u64::MAX
        } else {
            1
        };
        self.hits >= self.fault.times.unwrap_or(default)
    }

    fn has_ended(&self) -> bool {
        let is_drop = matches!(
            self.fault.action,
            Action::DropRequest | Action::DropResponse | Action::RejectProduce
        );
        let timer = self.first_hit.zip(self.fault.duration);
        self.end.is_some()
            || (is_drop && self.is_exhausted())
            || timer.is_some_and(|((start, _), duration)| start.elapsed() >= duration)
    }

    fn affects(&self, broker: i32, action: Action) -> bool {
        self.fault.action == action
            && self.first_hit.is_some_and(|(_, hit)| hit == broker)
            && !self.has_ended()
    }

    /// Counts a message, and returns whether it is due for a hit.
    fn count(&mut self, message: &Message<'_>) -> bool {
        let fault = &self.fault;
        let matches = fault.action.affects_response() == message.is_response
            && self.api.is_none_or(|api| api == message.api)
            && fault.broker.is_none_or(|id| id == message.broker)
            && fault
                .listener
                .is_none_or(|listener| listener == message.listener)
            && fault
                .client_id
                .as_ref()
                .is_none_or(|id| id.as_bytes() == message.client_id)
            && fault
                .topic
                .as_ref()
                .is_none_or(|it| message.topics.contains(it))
            && !self.is_exhausted()
            && !self.has_ended();
        self.matches += u64::from(matches);
        matches && self.matches >= fault.nth
    }

    fn status(&self) -> Status {
        let has_ended = self.has_ended();
        Status {
            fault: self.fault.clone(),
            hits: self.hits,
            broker: self.first_hit.map(|(_, broker)| broker),
            is_active: self.hits > 0 && !has_ended,
            has_ended,
        }
    }
}

impl State {
    fn hit(&mut self, id: FaultId, broker: i32) -> Action {
        let entry = self.faults.get_mut(&id).expect("the fault exists");
        entry.hits += 1;
        entry
            .first_hit
            .get_or_insert_with(|| (Instant::now(), broker));
        if entry.fault.action == Action::Kill {
            self.nodes.entry(broker).or_default().alive = None;
        }
        entry.fault.action
    }

    fn affects(&self, broker: i32, action: Action) -> bool {
        self.faults
            .values()
            .any(|entry| entry.affects(broker, action))
    }
}

impl Registry {
    /// Creates a registry for the brokers 1 to `brokers`.
    pub fn new(brokers: usize) -> Self {
        let state = State {
            brokers,
            next_id: 1,
            faults: BTreeMap::new(),
            nodes: BTreeMap::new(),
        };
        Self(Arc::new(Mutex::new(state)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn inject(&self, fault: Fault) -> Result<FaultId, InvalidFault> {
        let state = &mut *self.lock();
        let api = fault.validate(state.brokers)?;
        if state.faults.len() == FAULTS_MAX {
            let oldest = state.faults.iter().find(|(_, entry)| entry.has_ended());
            let full = || {
                InvalidFault(format!(
                    "the limit of {FAULTS_MAX} faults that have not ended is reached"
                ))
            };
            let oldest = *oldest.ok_or_else(full)?.0;
            state.faults.remove(&oldest);
        }
        let id = FaultId(state.next_id);
        state.next_id += 1;
        let target = fault.broker.filter(|_| fault.is_immediate());
        state.faults.insert(
            id,
            Entry {
                fault,
                api,
                matches: 0,
                hits: 0,
                first_hit: None,
                end: None,
            },
        );
        if let Some(broker) = target {
            state.hit(id, broker);
        }
        Ok(id)
    }

    /// Returns `None` for a fault that is unknown or was replaced.
    pub fn status(&self, id: FaultId) -> Option<Status> {
        self.lock().faults.get(&id).map(Entry::status)
    }

    pub(super) fn list(&self) -> Vec<(FaultId, Status)> {
        self.lock()
            .faults
            .iter()
            .map(|(id, entry)| (*id, entry.status()))
            .collect()
    }

    /// Ends a fault. The frames that it holds are delivered.
    pub(crate) fn heal(&self, id: FaultId) {
        self.end(Hold::Deliver, |other, _| other == id);
    }

    pub(crate) fn heal_all(&self) {
        self.end(Hold::Deliver, |_, _| true);
    }

    /// Ends a fault, and closes the connections on which it holds frames.
    pub fn discard(&self, id: FaultId) {
        self.end(Hold::Discard, |other, _| other == id);
    }

    fn end(&self, end: Hold, selects: impl Fn(FaultId, &Entry) -> bool) {
        for (id, entry) in &mut self.lock().faults {
            if selects(*id, entry) {
                entry.end.get_or_insert(end);
            }
        }
    }

    /// Returns whether requests must be decoded for their topics.
    pub(super) fn matches_topics(&self) -> bool {
        self.lock()
            .faults
            .values()
            .any(|it| it.fault.topic.is_some() && !it.has_ended())
    }

    /// Counts a message, and returns the oldest drop or hold that hits it. Starts the broker faults that it triggers.
    pub(super) fn on_message(&self, message: &Message<'_>) -> Option<(FaultId, Action)> {
        let state = &mut *self.lock();
        let due: Vec<(FaultId, Action)> = state
            .faults
            .iter_mut()
            .filter_map(|(id, entry)| entry.count(message).then_some((*id, entry.fault.action)))
            .collect();
        let on_frame = due.iter().find(|(_, action)| !action.affects_broker());
        let on_broker = due.iter().filter(|(_, action)| action.affects_broker());
        for (id, _) in on_broker.chain(on_frame) {
            state.hit(*id, message.broker);
        }
        on_frame.copied()
    }

    pub(super) fn hold(&self, id: FaultId) -> Hold {
        match self.lock().faults.get(&id) {
            Some(entry) if !entry.has_ended() => Hold::Keep,
            entry => entry.and_then(|entry| entry.end).unwrap_or(Hold::Deliver),
        }
    }

    /// Returns whether a broker's connection to a port is stalled.
    pub(super) fn is_stalled(&self, from: i32, port: u16) -> bool {
        let state = self.lock();
        let mut nodes = state.nodes.iter().filter(|(id, _)| **id != from);
        nodes.any(|(to, node)| {
            let listener = node.ports.iter().find(|(own, _)| *own == port);
            listener.is_some_and(|(_, is_controller)| {
                state.affects(from, Action::Partition)
                    || state.affects(*to, Action::Partition)
                    || (!is_controller && state.affects(*to, Action::HoldReplication))
            })
        })
    }

    /// Returns whether a running broker is paused; `None` once it has been killed.
    pub(super) fn is_paused(&self, broker: i32) -> Option<bool> {
        let state = self.lock();
        state.nodes.get(&broker)?.alive.as_ref()?;
        Some(state.affects(broker, Action::Pause))
    }

    pub(super) fn register(&self, broker: i32, ports: Vec<(u16, bool)>) {
        self.lock().nodes.insert(
            broker,
            Node {
                ports,
                ..Node::default()
            },
        );
    }

    /// Returns the channels that kill and stop a new incarnation; `None` while the broker must stay down.
    pub(super) fn start(
        &self,
        broker: i32,
    ) -> Option<(oneshot::Receiver<()>, UnboundedReceiver<()>)> {
        let mut state = self.lock();
        let is_killed = state.affects(broker, Action::Kill);
        let node = state
            .nodes
            .get_mut(&broker)
            .filter(|node| !is_killed && !node.is_exiting)?;
        let ((alive, killed), (stop, stopped)) = (oneshot::channel(), unbounded_channel());
        (node.alive, node.stop) = (Some(alive), Some(stop));
        Some((killed, stopped))
    }

    pub(super) fn is_exiting(&self, broker: i32) -> bool {
        self.lock()
            .nodes
            .get(&broker)
            .is_none_or(|node| node.is_exiting)
    }

    pub(super) fn was_killed(&self, broker: i32) -> bool {
        self.lock()
            .nodes
            .get(&broker)
            .is_some_and(|node| node.alive.is_none())
    }

    /// Kills a broker without a restart, and ends the faults that would keep its successor from running.
    pub(crate) fn terminate(&self, broker: i32) {
        if let Some(node) = self.lock().nodes.get_mut(&broker) {
            (node.is_exiting, node.alive) = (true, None);
        }
        self.end(Hold::Deliver, |_, entry| {
            entry.affects(broker, Action::Kill) || entry.affects(broker, Action::Pause)
        });
    }

    /// Ends all faults and shuts all brokers down; the second time, at once.
    pub fn stop_all(&self) {
        for node in self.lock().nodes.values_mut() {
            node.is_exiting = true;
            if let Some(stop) = &node.stop {
                let _has_exited = stop.send(());
            }
        }
        self.heal_all();
    }
}
