//! The async client on tokio: each producer, consumer and admin client has one task that runs its [`Driver`].

use std::{
    fmt,
    future::poll_fn,
    hash::{BuildHasher, RandomState},
    io::ErrorKind,
    sync::Arc,
    time::Duration,
};

use seedlog_client::{
    Client, Error, Result,
    runtime::{Endpoint, Runtime, Task},
};
use seedlog_wire::{
    client::{Address, ClientConfig, ClientInput, ClientMachine},
    time::Now,
};
use tokio::runtime::Handle;

use super::{ClientSecurity, Driver, DriverEvent};
use crate::Clock;

/// Calls wait while the sockets have this much left to send.
const UNSENT_BYTES_MAX: usize = 32 << 20;
/// How long a closed client waits for a socket that accepts no more bytes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes a client for the Seedlog or Kafka cluster at `bootstrap`, a comma-separated list of `HOST:PORT`. It connects on demand.
///
/// # Errors
///
/// If an address is malformed, or no tokio runtime is running.
pub fn connect(bootstrap: &str) -> Result<Client> {
    connect_with(bootstrap, &ClientSecurity::default())
}

/// Like [`connect`], with TLS or SASL. A failed authentication closes the producer, consumer or admin client.
///
/// # Errors
///
/// As [`connect`].
pub fn connect_with(bootstrap: &str, security: &ClientSecurity) -> Result<Client> {
    let bootstrap = Address::parse_list(bootstrap).map_err(invalid)?;
    let runtime = Tokio {
        handle: Handle::try_current().map_err(invalid)?,
        clock: Clock::start(),
        security: security.clone(),
    };
    Ok(Client::new(Arc::new(runtime), bootstrap))
}

fn invalid(error: impl fmt::Display) -> Error {
    Error::Invalid(error.to_string())
}

#[derive(Debug)]
struct Tokio {
    handle: Handle,
    clock: Clock,
    security: ClientSecurity,
}

impl Runtime for Tokio {
    fn now(&self) -> Now {
        self.clock.now()
    }

    fn random(&self) -> u64 {
        RandomState::new().hash_one(())
    }

    fn sleep(&self, duration: Duration) -> Task {
        let _runtime = self.handle.enter();
        Box::pin(tokio::time::sleep(duration))
    }

    fn spawn(&self, task: Task) {
        self.handle.spawn(task);
    }

    fn drive(&self, endpoint: Endpoint) {
        let frame_bytes_max = ClientConfig::new(Vec::new(), "", 0).response_bytes_max;
        let mut driver = Driver::with_security(endpoint, frame_bytes_max, &self.security);
        driver.clock = self.clock;
        self.handle.spawn(run(driver));
    }

    fn trace(&self, step: fmt::Arguments<'_>) {
        tracing::debug!(target: "seedlog::client::runtime", "{step}");
    }
}

async fn run(mut driver: Driver<Endpoint>) {
    let (control, unsent) = (driver.machine().control(), driver.unsent());
    loop {
        let is_congested = unsent.waiting() >= UNSENT_BYTES_MAX;
        control.set_congested(is_congested);
        // Read before the driver's last turn, which then sends all that was queued.
        let is_closed = control.is_closed();
        tokio::select! {
            biased;
            DriverEvent::CannotConnect { to, error } = driver.next() => {
                let text = format!("cannot connect to {to}: {error}");
                if error.kind() == ErrorKind::PermissionDenied {
                    control.close(&text);
                }
                control.on_connect_error(text);
            }
            () = async {}, if is_closed => break,
            () = poll_fn(|context| control.poll_changed(context)) => {
                // The driver's timer would round a due deadline up to the next millisecond.
                let (endpoint, now) = driver.machine_now();
                endpoint.handle(now, ClientInput::Timeout);
            }
            () = unsent.below(UNSENT_BYTES_MAX), if is_congested => {}
        }
    }
    driver.finish(CLOSE_TIMEOUT).await;
}
