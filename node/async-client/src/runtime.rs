//! The interface between the client and its runtime. Applications do not need it.

use std::{
    convert::Infallible,
    fmt,
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use seedlog_wire::{
    client::{ClientInput, ClientMachine, ClientOutput},
    time::{Instant, Now},
};

use crate::Result;

/// A boxed future without a result.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Time, randomness, tasks and sockets.
pub trait Runtime: fmt::Debug + Send + Sync {
    /// Reads the clocks.
    fn now(&self) -> Now;

    /// Returns a random number.
    fn random(&self) -> u64;

    /// Returns a future that completes after `duration`.
    fn sleep(&self, duration: Duration) -> Task;

    /// Runs a task in the background.
    fn spawn(&self, task: Task);

    /// Performs the network I/O of an endpoint in the background, on the clock of [`Self::now`], until it is closed.
    fn drive(&self, endpoint: Endpoint);

    /// Records a step of the application, such as an acknowledged write. It must not call the client.
    fn trace(&self, step: fmt::Arguments<'_>);

    /// Checks that the application may delete a topic.
    fn check_deletion(&self, _topic: &str) -> Result<()> {
        Ok(())
    }
}

/// The runtime's control over an [`Endpoint`].
pub trait Control: Send + Sync {
    /// Completes when the application has caused outputs, an earlier deadline or the closing of the endpoint.
    fn poll_changed(&self, context: &mut Context<'_>) -> Poll<()>;

    /// Returns whether the runtime should flush the sockets and drop the endpoint.
    fn is_closed(&self) -> bool;

    /// Fails all calls with this reason.
    fn close(&self, reason: &str);

    /// Blocks or unblocks calls. Nothing else bounds the requests that get no response (`acks=0`).
    fn set_congested(&self, is_congested: bool);

    /// Notes a failed connection attempt, to explain a later timeout.
    fn on_connect_error(&self, error: String);

    /// Describes the calls that are waiting, if any.
    fn pending_calls(&self) -> Option<String>;

    /// Lists the timeouts in force, so that a simulation can outlast them.
    fn timeouts(&self) -> &[Timeout] {
        &[]
    }
}

/// A timeout setting of an [`Endpoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Timeout {
    /// The name of the setting.
    pub setting: &'static str,
    /// Its value.
    pub millis: u64,
    /// Whether a broker applies it to a silent application. Otherwise the client applies it to a call.
    pub is_lease: bool,
}

impl Timeout {
    pub(crate) const fn call(setting: &'static str, millis: u64) -> Self {
        Self {
            setting,
            millis,
            is_lease: false,
        }
    }

    pub(crate) const fn lease(setting: &'static str, millis: u64) -> Self {
        Self {
            setting,
            millis,
            is_lease: true,
        }
    }
}

/// A client machine behind its lock.
pub(crate) trait Locked: Control {
    fn handle(&self, now: Now, input: ClientInput);
    fn poll_output(&self) -> Option<ClientOutput<Infallible>>;
    fn deadline(&self) -> Option<Instant>;
    fn detach(&self);
}

/// The network side of a producer, consumer or admin client. Dropping it fails the pending calls.
pub struct Endpoint(pub(crate) Arc<dyn Locked>);

impl Endpoint {
    /// Returns its control.
    #[must_use]
    pub fn control(&self) -> Arc<dyn Control> {
        self.0.clone()
    }
}

impl ClientMachine for Endpoint {
    type Event = Infallible;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.0.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<ClientOutput<Infallible>> {
        self.0.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.0.detach();
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Endpoint")
    }
}

pub(crate) async fn timeout<F: Future>(
    runtime: &dyn Runtime,
    limit: Duration,
    future: F,
) -> Option<F::Output> {
    let (mut future, mut timer) = (pin!(future), None);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer
            .get_or_insert_with(|| runtime.sleep(limit))
            .as_mut()
            .poll(context)
            .map(|()| None),
    })
    .await
}
