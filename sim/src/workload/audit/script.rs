//! Runs an async function as a simulated client, so that a sequence of requests reads from top to bottom.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    fmt,
    future::poll_fn,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use seedlog_core::{
    protocol::{ClientRequest, ErrorCode, encode_request},
    time::{Instant, Now},
};

pub(super) use crate::client::LinkSpeed;
use crate::{
    application::{Application, Observation},
    client::{Client, ClientInput, ClientLink, ClientOutput},
    time::SimTime,
    workload::wire,
};

/// Shorter than a broker waits before it forwards a request again, so no script outlives a delayed duplicate of its own.
const TIMEOUT_MS: u64 = 1_500;

/// Why an attempt ended early.
#[derive(Debug)]
pub(super) enum Stop {
    /// An error or a timeout, which a fault may explain.
    Interrupted(String),
    /// A broken guarantee and the observation.
    Wrong(&'static str, String),
}

pub(super) type Step<T = ()> = Result<T, Stop>;

pub(super) fn check(holds: bool, guarantee: &'static str, seen: impl fmt::Debug) -> Step {
    holds
        .then_some(())
        .ok_or_else(|| Stop::Wrong(guarantee, format!("{seen:?}")))
}

pub(super) fn equal<T: PartialEq + fmt::Debug>(
    seen: T,
    expected: T,
    guarantee: &'static str,
) -> Step {
    check(
        seen == expected,
        guarantee,
        format_args!("got {seen:?}, expected {expected:?}"),
    )
}

/// Ends the attempt unless a precondition holds.
pub(super) fn require(holds: bool, otherwise: &str) -> Step {
    holds
        .then_some(())
        .ok_or_else(|| Stop::Interrupted(otherwise.to_owned()))
}

pub(super) fn succeeded(code: i16) -> Step {
    require(code == 0, &format!("error {code}"))
}

pub(super) fn expect_error(code: i16, expected: ErrorCode, guarantee: &'static str) -> Step {
    check(
        code != 0,
        guarantee,
        format_args!("success instead of {expected:?}"),
    )?;
    require(
        code == expected.code(),
        &format!("error {code} instead of {expected:?}"),
    )
}

pub(super) fn only<T>(mut results: Vec<T>) -> Step<T> {
    equal(
        results.len(),
        1,
        "a response has one result per requested item",
    )?;
    Ok(results.remove(0))
}

pub(super) type Task<'a> = Pin<Box<dyn Future<Output = Step> + 'a>>;

/// Runs tasks side by side, until all have finished or one has stopped.
pub(super) async fn join_all(mut tasks: Vec<Task<'_>>) -> Step {
    poll_fn(|context| {
        let mut at = 0;
        while let Some(task) = tasks.get_mut(at) {
            match task.as_mut().poll(context)? {
                Poll::Ready(()) => drop(tasks.remove(at)),
                Poll::Pending => at += 1,
            }
        }
        match tasks.is_empty() {
            true => Poll::Ready(Ok(())),
            false => Poll::Pending,
        }
    })
    .await
}

#[derive(Default)]
struct State {
    now: SimTime,
    deadline: Option<SimTime>,
    links: u32,
    inboxes: BTreeMap<ClientLink, VecDeque<ClientInput>>,
    outputs: VecDeque<ClientOutput>,
    observations: Vec<Observation>,
    last_request: (&'static str, usize),
}

/// A script's access to time and the network.
#[derive(Clone, Default)]
pub(super) struct Io(Rc<RefCell<State>>);

impl Io {
    pub(super) fn now(&self) -> SimTime {
        self.0.borrow().now
    }

    pub(super) fn observe(&self, observation: Observation) {
        self.0.borrow_mut().observations.push(observation);
    }

    pub(super) fn last_request(&self) -> String {
        let (api, node) = self.0.borrow().last_request;
        format!("{api} to broker {}", node + 1)
    }

    pub(super) async fn sleep(&self, millis: u64) {
        self.wait(None, millis).await;
    }

    pub(super) async fn connect(&self, node: usize) -> Step<Connection> {
        self.dial(node, 0).await
    }

    pub(super) async fn connect_with_sasl(&self, node: usize) -> Step<Connection> {
        self.dial(node, ClientLink::SASL).await
    }

    /// Opens a connection whose responses stay in the broker, and whose large requests stop halfway.
    pub(super) async fn connect_stalled(&self, node: usize) -> Step<Connection> {
        self.dial(node, ClientLink::STALLED).await
    }

    pub(super) async fn connect_at(&self, node: usize, speed: LinkSpeed) -> Step<Connection> {
        self.dial(node, speed.flags()).await
    }

    async fn dial(&self, node: usize, flags: u32) -> Step<Connection> {
        let link = {
            let mut state = self.0.borrow_mut();
            state.links += 1;
            let link = ClientLink(state.links | flags);
            state.inboxes.insert(link, VecDeque::new());
            state.outputs.push_back(ClientOutput::Dial(link, node));
            link
        };
        let connection = Connection {
            io: self.clone(),
            link,
            node,
        };
        let input = self.wait(Some(link), TIMEOUT_MS).await;
        require(
            matches!(input, Some(ClientInput::Opened(_))),
            "cannot connect",
        )?;
        Ok(connection)
    }

    async fn wait(&self, link: Option<ClientLink>, millis: u64) -> Option<ClientInput> {
        let deadline = self.now().plus_millis(millis);
        poll_fn(|_| {
            let mut state = self.0.borrow_mut();
            let input = link.and_then(|link| state.inboxes.get_mut(&link)?.pop_front());
            if input.is_some() || state.now >= deadline {
                return Poll::Ready(input);
            }
            // Other tasks of the script may be waiting too.
            state.deadline = Some(state.deadline.map_or(deadline, |it| it.min(deadline)));
            Poll::Pending
        })
        .await
    }
}

/// A connection that is never redialled: all its responses come from one broker process.
pub(super) struct Connection {
    pub(super) io: Io,
    pub(super) node: usize,
    link: ClientLink,
}

impl Connection {
    pub(super) async fn call<R: ClientRequest>(
        &self,
        version: i16,
        request: &R,
    ) -> Step<R::Response> {
        self.send(version, request);
        self.receive::<R>(version).await
    }

    pub(super) fn send<R: ClientRequest>(&self, version: i16, request: &R) {
        self.send_as(wire::CLIENT_ID, version, request);
    }

    pub(super) fn send_as<R: ClientRequest>(&self, client_id: &str, version: i16, request: &R) {
        let mut state = self.io.0.borrow_mut();
        state.last_request = (R::API.spec().name, self.node);
        state.outputs.push_back(ClientOutput::Send(
            self.link,
            encode_request(version, 0, client_id, request).expect("the request fits its version"),
        ));
    }

    pub(super) async fn receive<R: ClientRequest>(&self, version: i16) -> Step<R::Response> {
        self.receive_within::<R>(version, TIMEOUT_MS).await
    }

    pub(super) async fn receive_within<R: ClientRequest>(
        &self,
        version: i16,
        millis: u64,
    ) -> Step<R::Response> {
        match self.io.wait(Some(self.link), millis).await {
            Some(ClientInput::Frame(_, bytes)) => wire::decode::<R>(version, &bytes)
                .map_err(|error| Stop::Wrong("a response can be decoded", error)),
            _ => Err(Stop::Interrupted("no response".to_owned())),
        }
    }

    /// Sends an encoded request and returns the undecoded response.
    pub(super) async fn exchange(&self, frame: Bytes) -> Step<Bytes> {
        self.io
            .0
            .borrow_mut()
            .outputs
            .push_back(ClientOutput::Send(self.link, frame));
        match self.io.wait(Some(self.link), TIMEOUT_MS).await {
            Some(ClientInput::Frame(_, bytes)) => Ok(bytes),
            _ => Err(Stop::Interrupted("no response".to_owned())),
        }
    }

    /// Polls a condition for at least eight seconds.
    pub(super) async fn until(&self, otherwise: &str, holds: impl AsyncFn() -> Step<bool>) -> Step {
        for round in 1..=20 {
            if holds().await? {
                return Ok(());
            }
            self.io.sleep(round * 45).await;
        }
        require(false, otherwise)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.io.0.borrow_mut();
        state.inboxes.remove(&self.link);
        state.outputs.push_back(ClientOutput::Close(self.link));
    }
}

/// The client that polls a script.
pub(super) struct Script {
    io: Io,
    task: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Script {
    pub(super) fn new(io: Io, task: impl Future<Output = ()> + 'static) -> Self {
        Self {
            io,
            task: Some(Box::pin(task)),
        }
    }
}

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.status())
    }
}

impl Client for Script {
    fn handle(&mut self, now: Now, input: ClientInput) {
        self.io.0.borrow_mut().now = SimTime::from_nanos(now.instant.as_nanos());
        match input {
            ClientInput::Opened(link) | ClientInput::Frame(link, _) | ClientInput::Closed(link) => {
                if let Some(inbox) = self.io.0.borrow_mut().inboxes.get_mut(&link) {
                    inbox.push_back(input);
                }
            }
            ClientInput::WindDown => self.task = None,
            ClientInput::Start | ClientInput::Timeout | ClientInput::Rest(_) => {}
        }
        self.io.0.borrow_mut().deadline = None;
        let context = &mut Context::from_waker(Waker::noop());
        self.task
            .take_if(|task| task.as_mut().poll(context).is_ready());
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.io.0.borrow_mut().outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        let deadline = self.task.as_ref().and(self.io.0.borrow().deadline)?;
        Some(Instant::from_nanos(deadline.as_nanos()))
    }

    fn is_idle(&self) -> bool {
        self.task.is_none()
    }

    fn status(&self) -> String {
        format!("audit after {}", self.io.last_request())
    }
}

impl Application for Script {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.io.0.borrow_mut().observations)
    }
}
