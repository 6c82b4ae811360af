//! The TCP proxy of `--proxy` and of the schema registry.
//!
//! It needs to know no protocol: an *exchange* is the application's bytes, and the first that the server returns. A *step* is a kind of
//! exchange that recurs for each record.

mod connection;
mod label;
mod steps;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{net::TcpListener, task::JoinSet, time};

use self::steps::{Request, Shape, Steps};
use super::{history::Id, table::ProxyStep};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const REFUSED_IDS_MAX: usize = 10_000;

/// What a fault does to a call, here or at a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Returns an error instead of passing the request on.
    Reject,
    /// Closes the connection instead of passing the request on.
    Refuse,
    HoldRequest,
    HoldResponse,
    /// Closes the connection instead of passing the response on.
    DropResponse,
}

#[derive(Debug)]
pub(crate) struct Proxy {
    name: String,
    target: String,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    steps: Steps,
    fault: Option<Fault>,
    /// The number of faults so far, which identifies the current one.
    serial: u64,
    /// The faults whose held bytes must not arrive.
    discarded: BTreeSet<u64>,
}

/// Where a fault hits.
#[derive(Clone, Debug)]
pub(crate) struct Aim {
    pub(crate) step: usize,
    /// The first of them to reach the step becomes the victim.
    pub(crate) instances: Vec<u16>,
    /// The matches to let pass first.
    pub(crate) skip: u64,
    /// It also hits the victim's retries and further requests of this kind.
    pub(crate) is_repeated: bool,
}

#[derive(Debug)]
struct Fault {
    effect: Effect,
    aim: Aim,
    shape: Shape,
    victim: Option<u16>,
    refused_ids: BTreeSet<Id>,
}

impl Proxy {
    pub(crate) fn new(name: &str, target: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            target: target.to_owned(),
            state: Mutex::default(),
        })
    }

    /// Each instance has its own address, which identifies its connections.
    pub(crate) async fn listen(
        self: Arc<Self>,
        instance: u16,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<SocketAddr> {
        let socket = TcpListener::bind("127.0.0.1:0").await?;
        let address = socket.local_addr()?;
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                while connections.try_join_next().is_some() {}
                match socket.accept().await {
                    Ok((client, _)) => {
                        connections.spawn(connection::forward(Arc::clone(&self), instance, client));
                    }
                    Err(_) => time::sleep(POLL_INTERVAL).await,
                }
            }
        });
        Ok(address)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_used(&self) -> bool {
        !self.lock().steps.is_empty()
    }

    /// Returns the steps so far. A step keeps its number.
    pub(crate) fn steps(&self) -> Vec<ProxyStep> {
        self.lock().steps.list(&self.name)
    }

    pub(crate) fn settle_for_rare_steps(&self) {
        self.lock().steps.settle_for_rare();
    }

    pub(crate) fn inject(&self, effect: Effect, aim: Aim) {
        let state = &mut *self.lock();
        state.serial += 1;
        state.fault = Some(Fault {
            effect,
            shape: state.steps.shape(aim.step),
            aim,
            victim: None,
            refused_ids: BTreeSet::new(),
        });
    }

    pub(crate) fn victim(&self) -> Option<u16> {
        self.lock().fault.as_ref()?.victim
    }

    /// Ends the fault, and delivers what it holds. Returns the input ids in the requests that it refused.
    pub(crate) fn heal(&self) -> BTreeSet<Id> {
        let fault = self.lock().fault.take();
        fault.map(|it| it.refused_ids).unwrap_or_default()
    }

    /// Ends the fault, and closes the connections on which it holds bytes.
    pub(crate) fn discard(&self) {
        let state = &mut *self.lock();
        state
            .discarded
            .extend(state.fault.take().map(|_| state.serial));
    }

    /// Returns what happens to a request, or with `has_result` to its response, and the serial of that fault.
    fn hit(
        &self,
        instance: u16,
        request: Request,
        has_result: Option<bool>,
    ) -> Option<(Effect, u64)> {
        let state = &mut *self.lock();
        let fault = state.fault.as_mut()?;
        let is_on_response = matches!(fault.effect, Effect::HoldResponse | Effect::DropResponse);
        let matches = match fault.victim {
            // A retry comes on a new connection, after other requests.
            Some(victim) => {
                fault.aim.is_repeated
                    && victim == instance
                    && request.words == fault.shape.request.words
            }
            None => {
                fault.aim.instances.contains(&instance)
                    && request == fault.shape.request
                    && has_result.is_none_or(|it| it == fault.shape.has_result)
            }
        };
        if !matches || is_on_response != has_result.is_some() {
            return None;
        }
        if fault.aim.skip > 0 {
            fault.aim.skip -= 1;
            return None;
        }
        fault.victim = Some(instance);
        Some((fault.effect, state.serial))
    }

    fn on_refused(&self, bytes: &[u8]) {
        if let Some(fault) = &mut self.lock().fault {
            let room = REFUSED_IDS_MAX.saturating_sub(fault.refused_ids.len());
            fault.refused_ids.extend(Id::all_in(bytes).take(room));
        }
    }

    /// Waits until a fault ends. Fails if its bytes are discarded.
    async fn hold(&self, serial: u64) -> io::Result<()> {
        let is_active = |state: &State| state.serial == serial && state.fault.is_some();
        while is_active(&self.lock()) {
            time::sleep(POLL_INTERVAL).await;
        }
        if self.lock().discarded.contains(&serial) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}
