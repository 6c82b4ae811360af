//! Connects to a host whose name may resolve slowly, to several addresses, or to new ones.
//!
//! Callers give up after their own timeouts. A lookup outlives the attempt that started it, so that the next attempt gets the result.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use dns_lookup::{AddrInfoHints, LookupError, LookupErrorKind, SockType, getaddrinfo};
use tokio::{net::TcpStream, sync::watch, task::JoinSet, time::timeout};

/// How long an attempt waits for a lookup before it uses the result of the previous one.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);
/// An older result is used only if the name server fails.
const RESULT_AGE_MAX: Duration = Duration::from_secs(30);
/// The head start of each address over the next (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Brokers choose the names that a client connects to.
const NAMES_MAX: usize = 1024;

static NAMES: Mutex<BTreeMap<(String, u16), watch::Sender<Name>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    addresses: Vec<SocketAddr>,
    error: String,
    /// When the last lookup ended.
    resolved_at: Option<Instant>,
    is_resolving: bool,
    attempts: usize,
}

impl Name {
    fn on_lookup(&mut self, result: Result<Vec<SocketAddr>, LookupError>) {
        (self.is_resolving, self.resolved_at) = (false, Some(Instant::now()));
        match result {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => {
                if matches!(
                    error.kind(),
                    LookupErrorKind::NoName | LookupErrorKind::NoData
                ) {
                    self.addresses.clear();
                }
                self.error = io::Error::from(error).to_string();
            }
        }
    }

    /// Each attempt starts at the next address, because the last one may accept connections and never respond.
    fn next_attempt(&mut self) -> io::Result<Vec<SocketAddr>> {
        let first = self.attempts.checked_rem(self.addresses.len());
        let first = first.ok_or_else(|| io::Error::other(self.error.clone()))?;
        self.attempts += 1;
        Ok([&self.addresses[first..], &self.addresses[..first]].concat())
    }
}

pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = match host.parse::<IpAddr>() {
        Ok(address) => TcpStream::connect((address, port)).await?,
        Err(_) => connect_to_any(resolve(host, port).await?).await?,
    };
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let name = {
        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        names.entry((host.to_owned(), port)).or_default().clone()
    };
    let (mut previous, mut is_usable, mut was_resolving) = (None, false, false);
    name.send_modify(|name| {
        previous = name.resolved_at;
        is_usable =
            !name.addresses.is_empty() && previous.is_some_and(|at| at.elapsed() < RESULT_AGE_MAX);
        was_resolving = std::mem::replace(&mut name.is_resolving, true);
    });
    if !was_resolving {
        let (result, host) = (name.clone(), host.to_owned());
        let spawned = thread::Builder::new()
            .name("resolver".to_owned())
            .spawn(move || {
                let found = look_up(&host, port);
                result.send_modify(|name| name.on_lookup(found));
            });
        spawned.inspect_err(|_| name.send_modify(|name| name.is_resolving = false))?;
    }
    let mut changes = name.subscribe();
    let lookup = async { drop(changes.wait_for(|name| name.resolved_at != previous).await) };
    if is_usable {
        let _ = timeout(LOOKUP_WAIT, lookup).await;
    } else {
        lookup.await;
    }
    let mut addresses = Ok(Vec::new());
    name.send_modify(|name| addresses = name.next_attempt());
    addresses
}

fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    let hints = AddrInfoHints {
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    let found = getaddrinfo(Some(host), Some(&port.to_string()), Some(hints))?;
    Ok(found.flatten().map(|info| info.sockaddr).collect())
}

async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut untried, mut attempts) = (addresses.into_iter(), JoinSet::new());
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        match timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(ended)) => match ended? {
                Ok(stream) => return Ok(stream),
                Err(error) => last_error = error,
            },
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}
