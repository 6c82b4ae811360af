//! A client machine that the application's calls and the runtime's I/O share under one lock, which is never held across an await.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    fmt,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    task::{Context, Poll, Waker},
    time::Duration,
};

use seedlog_wire::{
    client::{ClientInput, ClientMachine, ClientOutput},
    time::{Instant, Now},
};

use crate::{
    Error, Result,
    runtime::{Control, Endpoint, Locked, Runtime, Timeout, timeout},
};

/// Receives the result of one call. A cancelled call drops its reference, so nothing accumulates.
pub(crate) type Slot<T> = Arc<OnceLock<T>>;

/// A client machine and its pending results for the application.
pub(crate) trait State: Send + 'static {
    type Machine: ClientMachine;

    fn machine(&mut self) -> &mut Self::Machine;

    fn on_event(&mut self, event: <Self::Machine as ClientMachine>::Event, runtime: &dyn Runtime);

    /// Explains a call that does not complete.
    fn status(&self) -> String;
}

/// The application's side. Dropping it closes the connections.
pub(crate) struct Session<S: State>(Arc<Shared<S>>);

struct Shared<S> {
    runtime: Arc<dyn Runtime>,
    timeouts: Vec<Timeout>,
    inner: Mutex<Inner<S>>,
}

struct Inner<S> {
    state: S,
    io: Io,
}

#[derive(Default)]
struct Io {
    outputs: VecDeque<ClientOutput<Infallible>>,
    /// The deadline that the runtime last read.
    armed: Option<Instant>,
    is_changed: bool,
    driver: Option<Waker>,
    calls: BTreeMap<u64, (&'static str, Waker)>,
    next_call: u64,
    is_congested: bool,
    connect_error: Option<String>,
    closed: Option<String>,
    is_detached: bool,
}

impl Io {
    fn wake_calls(&self) {
        self.calls
            .values()
            .for_each(|(_, waker)| waker.wake_by_ref());
    }

    fn wake_driver(&mut self) {
        self.is_changed = true;
        if let Some(waker) = self.driver.take() {
            waker.wake();
        }
    }
}

impl<S: State> Inner<S> {
    fn drain(&mut self, runtime: &dyn Runtime, mut wakes_calls: bool) {
        while let Some(output) = self.state.machine().poll_output() {
            self.io.outputs.push_back(match output {
                ClientOutput::Connect { connection, to } => {
                    ClientOutput::Connect { connection, to }
                }
                ClientOutput::Send { connection, frame } => {
                    ClientOutput::Send { connection, frame }
                }
                ClientOutput::Close { connection } => ClientOutput::Close { connection },
                ClientOutput::Event(event) => {
                    self.state.on_event(event, runtime);
                    wakes_calls = true;
                    continue;
                }
            });
        }
        if wakes_calls {
            self.io.wake_calls();
        }
    }

    fn attempt<T>(
        &mut self,
        runtime: &dyn Runtime,
        attempt: impl FnOnce(&mut S, Now) -> Option<Result<T>>,
    ) -> Option<Result<T>> {
        match &self.io.closed {
            Some(reason) => Some(Err(Error::Closed(reason.clone()))),
            None if self.io.is_congested => None,
            None => self.update(runtime, attempt),
        }
    }

    fn update<T>(&mut self, runtime: &dyn Runtime, change: impl FnOnce(&mut S, Now) -> T) -> T {
        let result = change(&mut self.state, runtime.now());
        self.drain(runtime, false);
        let armed = self.io.armed.unwrap_or(Instant::NEVER);
        if !self.io.is_changed
            && (!self.io.outputs.is_empty()
                || self.state.machine().deadline().is_some_and(|at| at < armed))
        {
            self.io.wake_driver();
        }
        result
    }
}

impl<S> Shared<S> {
    fn lock(&self) -> MutexGuard<'_, Inner<S>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unregisters a call when it completes or is cancelled.
struct Call<'a, S> {
    shared: &'a Shared<S>,
    id: Option<u64>,
}

impl<S> Drop for Call<'_, S> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.lock().io.calls.remove(&id);
        }
    }
}

impl<S: State> Session<S> {
    pub(crate) fn start(runtime: &Arc<dyn Runtime>, state: S, timeouts: Vec<Timeout>) -> Self {
        let shared = Arc::new(Shared {
            runtime: Arc::clone(runtime),
            timeouts,
            inner: Mutex::new(Inner {
                state,
                io: Io::default(),
            }),
        });
        runtime.drive(Endpoint(shared.clone()));
        Self(shared)
    }

    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut S, Now) -> T) -> T {
        self.0.lock().update(&*self.0.runtime, change)
    }

    /// Repeats `attempt` after every response and event until it has a result.
    pub(crate) async fn wait<T>(
        &self,
        name: &'static str,
        mut attempt: impl FnMut(&mut S, Now) -> Option<Result<T>>,
    ) -> Result<T> {
        self.poll_call(name, |inner| inner.attempt(&*self.0.runtime, &mut attempt))
            .await
    }

    /// Like [`Self::wait`], for one caller that keeps no future between its polls.
    pub(crate) fn poll_wait<T>(
        &self,
        context: &Context<'_>,
        name: &'static str,
        attempt: impl FnOnce(&mut S, Now) -> Option<Result<T>>,
    ) -> Poll<Result<T>> {
        /// Other calls count from 1.
        const ID: u64 = 0;
        let mut inner = self.0.lock();
        inner.io.calls.insert(ID, (name, context.waker().clone()));
        let Some(result) = inner.attempt(&*self.0.runtime, attempt) else {
            return Poll::Pending;
        };
        inner.io.calls.remove(&ID);
        Poll::Ready(result)
    }

    pub(crate) async fn wait_at_most<T>(
        &self,
        name: &'static str,
        limit_ms: u64,
        attempt: impl FnMut(&mut S, Now) -> Option<Result<T>>,
    ) -> Result<T> {
        let limit = Duration::from_millis(limit_ms);
        let result = timeout(&*self.0.runtime, limit, self.wait(name, attempt)).await;
        result.unwrap_or_else(|| {
            let status = self.0.lock().state.status();
            Err(self.explain(Error::TimedOut(format!("{name} after {limit:?}: {status}"))))
        })
    }

    /// Adds the last connection error to a timeout.
    pub(crate) fn explain(&self, error: Error) -> Error {
        match (error, &self.0.lock().io.connect_error) {
            (Error::TimedOut(text), Some(cause)) => Error::TimedOut(format!("{text}; {cause}")),
            (error, _) => error,
        }
    }

    /// Waits until the runtime has flushed and closed the sockets.
    pub(crate) async fn close(&self, name: &'static str) {
        self.0.close(name);
        self.poll_call(name, |inner| inner.io.is_detached.then_some(()))
            .await;
    }

    async fn poll_call<T>(
        &self,
        name: &'static str,
        mut attempt: impl FnMut(&mut Inner<S>) -> Option<T>,
    ) -> T {
        let mut call = Call {
            shared: &self.0,
            id: None,
        };
        poll_fn(|context| {
            let mut inner = self.0.lock();
            let id = *call.id.get_or_insert_with(|| {
                inner.io.next_call += 1;
                inner.io.next_call
            });
            // Registered first, because the attempt itself may release events.
            inner.io.calls.insert(id, (name, context.waker().clone()));
            attempt(&mut inner).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl<S: State> Drop for Session<S> {
    fn drop(&mut self) {
        self.0.close("dropped");
    }
}

impl<S: State> fmt::Debug for Session<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.lock().state.status())
    }
}

impl<S: State> Control for Shared<S> {
    fn poll_changed(&self, context: &mut Context<'_>) -> Poll<()> {
        let io = &mut self.lock().io;
        io.driver
            .get_or_insert_with(|| context.waker().clone())
            .clone_from(context.waker());
        if std::mem::take(&mut io.is_changed) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    fn is_closed(&self) -> bool {
        self.lock().io.closed.is_some()
    }

    fn close(&self, reason: &str) {
        let io = &mut self.lock().io;
        io.closed.get_or_insert_with(|| reason.to_owned());
        io.wake_driver();
        io.wake_calls();
    }

    fn set_congested(&self, is_congested: bool) {
        let io = &mut self.lock().io;
        if std::mem::replace(&mut io.is_congested, is_congested) && !is_congested {
            io.wake_calls();
        }
    }

    fn on_connect_error(&self, error: String) {
        self.lock().io.connect_error = Some(error);
    }

    fn timeouts(&self) -> &[Timeout] {
        &self.timeouts
    }

    fn pending_calls(&self) -> Option<String> {
        let inner = self.lock();
        let names: BTreeSet<&str> = inner.io.calls.values().map(|(name, _)| *name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "{} ({})",
                Vec::from_iter(names).join(", "),
                inner.state.status()
            )
        })
    }
}

impl<S: State> Locked for Shared<S> {
    fn handle(&self, now: Now, input: ClientInput) {
        let mut inner = self.lock();
        if matches!(input, ClientInput::Connected { .. }) {
            inner.io.connect_error = None;
        }
        let is_response = matches!(input, ClientInput::Frame { .. });
        inner.state.machine().handle(now, input);
        inner.drain(&*self.runtime, is_response);
    }

    fn poll_output(&self) -> Option<ClientOutput<Infallible>> {
        self.lock().io.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        let mut inner = self.lock();
        inner.io.armed = inner.state.machine().deadline();
        inner.io.armed
    }

    fn detach(&self) {
        self.lock().io.is_detached = true;
        self.close("its runtime has stopped");
    }
}
