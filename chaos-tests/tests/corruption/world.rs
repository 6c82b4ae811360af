//! A simulated cluster without checkers, and a blocking client of it.

use std::{
    cell::RefCell,
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    rc::Rc,
};

use seedlog_core::{
    broker::{Call, Effect},
    event::Event,
    protocol::{ClientRequest, decode_response, encode_request},
    time::{Instant, Now},
};
use seedlog_sim::{
    broker::real_brokers,
    client::{Client, ClientInput, ClientLink, ClientOutput},
    cluster::{ClientId, Cluster},
    node::{Node, NodeFactory, Probe},
    plan::{Fault, node_id},
    scenario::Scenario,
};

/// A downtime that only [`World::start`] ends.
pub(crate) const FOR_GOOD_MS: u64 = 1 << 30;
const RESPONSE_MS: u64 = 2_000;
/// Covers a broker session and a repair.
const RETRY_TIMEOUT_MS: u64 = 40_000;

#[derive(Debug)]
pub(crate) enum Failure {
    /// An error or a timeout, which a retry may overcome.
    Unavailable(String),
    /// A result that contradicts the history.
    Wrong(String),
}

pub(crate) type Step<T = ()> = Result<T, Failure>;

pub(crate) fn require(holds: bool, otherwise: impl std::fmt::Display) -> Step {
    let unavailable = || Failure::Unavailable(otherwise.to_string());
    holds.then_some(()).ok_or_else(unavailable)
}

pub(crate) fn succeeded(code: i16, api: &str) -> Step {
    require(code == 0, format_args!("{api}: error {code}"))
}

pub(crate) fn equal<T: PartialEq + std::fmt::Debug>(seen: T, expected: T, what: &str) -> Step {
    let wrong = || Failure::Wrong(format!("{what}: got {seen:?}, expected {expected:?}"));
    (seen == expected).then_some(()).ok_or_else(wrong)
}

#[derive(Debug, Default)]
struct Mailbox {
    inputs: VecDeque<ClientInput>,
    outputs: VecDeque<ClientOutput>,
    wall_ms: i64,
    /// The logged events about offline partitions and exits.
    alarms: Vec<Event>,
    panic: Option<String>,
}

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) nodes: usize,
    mailbox: Rc<RefCell<Mailbox>>,
    client: ClientId,
    links: Vec<Option<ClientLink>>,
    next_link: u32,
}

impl World {
    pub(crate) fn new(scenario: &Scenario, nodes: usize) -> Self {
        let mailbox = Rc::<RefCell<Mailbox>>::default();
        let shared = Rc::clone(&mailbox);
        let factory = NodeFactory::new(move |seat, identity, now| {
            Box::new(Watched {
                node: real_brokers().start(seat, identity, now),
                id: std::env::var_os("SEEDLOG_TRACE").map(|_| seat.id.0),
                mailbox: Rc::clone(&shared),
            })
        });
        let mut cluster = scenario.cluster_without_checkers(1, &factory);
        Self {
            client: cluster.add_client(Box::new(Relay(Rc::clone(&mailbox)))),
            links: vec![None; nodes],
            next_link: 0,
            cluster,
            nodes,
            mailbox,
        }
    }

    pub(crate) fn sleep(&mut self, millis: u64) {
        let until = self.cluster.now().plus_millis(millis);
        self.cluster.run(until, |_| false);
    }

    pub(crate) fn stop(&mut self, node: usize) {
        let down_ms = FOR_GOOD_MS;
        self.cluster.strike(Fault::CleanStop {
            node: node_id(node),
            down_ms,
        });
        while self.cluster.is_node_running(node) {
            self.sleep(10);
        }
    }

    pub(crate) fn kill(&mut self, node: usize) {
        let down_ms = FOR_GOOD_MS;
        self.cluster.strike(Fault::Crash {
            node: node_id(node),
            down_ms,
        });
    }

    /// Starts every node that is down.
    pub(crate) fn start(&mut self) {
        self.links.fill(None);
        (0..self.nodes).for_each(|node| self.cluster.start_node(node));
    }

    /// Repeats an attempt while the cluster is unavailable. A single node does not recover from an alarm by itself.
    pub(crate) fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Step<T>) -> Step<T> {
        let (mut pause_ms, limit) = (10, self.cluster.now().plus_millis(RETRY_TIMEOUT_MS));
        loop {
            let result = attempt(self);
            equal(self.mailbox.borrow().panic.as_ref(), None, "a panic")?;
            let is_final = self.nodes == 1 && !self.mailbox.borrow().alarms.is_empty();
            match result {
                Err(Failure::Unavailable(_)) if self.cluster.now() < limit && !is_final => {}
                result => return result,
            }
            self.sleep(pause_ms);
            pause_ms = (pause_ms * 2).min(1_000);
        }
    }

    pub(crate) fn call<R: ClientRequest>(
        &mut self,
        node: usize,
        version: i16,
        request: &R,
    ) -> Step<R::Response> {
        let link = match self.links[node].take() {
            Some(link) => link,
            None => self.dial(node)?,
        };
        let frame =
            encode_request(version, 0, "enumeration", request).expect("the request is valid");
        let Some(ClientInput::Frame(_, bytes)) =
            self.exchange(link, ClientOutput::Send(link, frame))
        else {
            return Err(Failure::Unavailable(format!("no response to {:?}", R::API)));
        };
        self.links[node] = Some(link);
        let response = decode_response::<R>(version, &bytes);
        Ok(response
            .map_err(|error| Failure::Wrong(error.to_string()))?
            .1)
    }

    pub(crate) fn take_alarms(&self) -> Vec<Event> {
        std::mem::take(&mut self.mailbox.borrow_mut().alarms)
    }

    pub(crate) fn wall_ms(&self) -> i64 {
        self.mailbox.borrow().wall_ms
    }

    fn dial(&mut self, node: usize) -> Step<ClientLink> {
        self.next_link += 1;
        let link = ClientLink(self.next_link);
        let input = self.exchange(link, ClientOutput::Dial(link, node));
        require(
            matches!(input, Some(ClientInput::Opened(_))),
            "cannot connect",
        )
        .map(|()| link)
    }

    fn exchange(&mut self, link: ClientLink, output: ClientOutput) -> Option<ClientInput> {
        self.mailbox.borrow_mut().outputs.push_back(output);
        self.cluster.poll_client(self.client);
        for _ in 0..RESPONSE_MS {
            self.sleep(1);
            let inputs = &mut self.mailbox.borrow_mut().inputs;
            let found = inputs.iter().position(|input| {
                matches!(input, ClientInput::Opened(own) | ClientInput::Frame(own, _) | ClientInput::Closed(own) if *own == link)
            });
            if let Some(at) = found {
                return inputs.remove(at);
            }
        }
        None
    }
}

#[derive(Debug)]
struct Relay(Rc<RefCell<Mailbox>>);

impl Client for Relay {
    fn handle(&mut self, now: Now, input: ClientInput) {
        let mut mailbox = self.0.borrow_mut();
        mailbox.wall_ms = now.wall.as_millis();
        if !matches!(input, ClientInput::Start | ClientInput::Rest(_)) {
            mailbox.inputs.push_back(input);
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.0.borrow_mut().outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn is_idle(&self) -> bool {
        true
    }

    fn status(&self) -> String {
        String::new()
    }
}

/// A broker that shows its log messages and panics, and none of its state.
struct Watched {
    node: Box<dyn Node>,
    /// Set if its events are printed.
    id: Option<i32>,
    mailbox: Rc<RefCell<Mailbox>>,
}

impl Node for Watched {
    fn call(&mut self, now: Now, input: Call) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.node.call(now, input))) {
            let text = panic.downcast_ref::<&str>().map(ToString::to_string);
            let text = text.or_else(|| panic.downcast_ref().cloned());
            self.mailbox.borrow_mut().panic = Some(text.unwrap_or_default());
            resume_unwind(panic);
        }
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        let output = self.node.poll_effect();
        if let Some(Effect::Event(event)) = &output {
            if let Some(id) = self.id {
                println!("node {id}: {event:?}");
            }
            if matches!(event, Event::PartitionOffline { .. } | Event::Fatal { .. }) {
                self.mailbox.borrow_mut().alarms.push(event.clone());
            }
        }
        output
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.deadline()
    }

    fn probe(&self, _: &mut Probe) {}

    fn state_hash(&self) -> u64 {
        0
    }
}
