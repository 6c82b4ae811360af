//! Faults for the brokers of an [embedded cluster](crate::embedded::Cluster) and of `seedlog dev --faults`.
//!
//! An injector between a broker and its sockets applies them. `seedlog start` runs its broker without one.
//!
//! ```
//! # use seedlog_server as seedlog;
//! use seedlog::{embedded::Cluster, faults::{Action, Fault}};
//!
//! let cluster = Cluster::start(1)?;
//! let fault = cluster.inject(Fault::new(Action::DropResponse).api("EndTxn").nth(3))?;
//! assert_eq!(cluster.hits(fault), 0);
//! cluster.heal(fault);
//! # Ok::<(), seedlog::embedded::Error>(())
//! ```

mod header;
#[doc(hidden)]
pub mod http;
mod injector;
mod observer;
mod registry;
mod rejection;
mod reservation;
mod schema_ports;
#[doc(hidden)]
pub mod schema_proxy;
mod supervisor;
mod topics;

use std::time::Duration;

use seedlog_core::protocol::{ApiKey, ErrorCode};

pub(crate) use self::reservation::{Reservation, reserve_ports};
#[doc(hidden)]
pub use self::{
    observer::{Observer, OnResponse},
    registry::{Registry, Status},
    schema_ports::SchemaPorts,
    supervisor::Supervisor,
};

/// The effect of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Closes the connection instead of handling a request.
    DropRequest,
    /// Handles a request, and closes the connection instead of sending the response.
    DropResponse,
    /// Delays a request, and those behind it on its connection, until the fault ends.
    HoldRequest,
    /// Delays a response, and those behind it on its connection, until the fault ends.
    HoldResponse,
    /// Stops a broker as `kill -9` does. It restarts on its ports when the fault ends.
    Kill,
    /// Freezes a broker, as SIGSTOP does.
    Pause,
    /// Stalls the traffic between a broker and the other nodes. Clients still reach it.
    Partition,
    /// Stalls the other brokers' connections to a broker, so that they cannot replicate from it. It keeps its leaderships.
    HoldReplication,
    /// Fails a Produce request with INVALID_RECORD, which clients do not retry, or with [`Fault::error_code`]. Nothing is appended.
    RejectProduce,
}

impl Action {
    const NAMES: [(Self, &str); 9] = [
        (Self::DropRequest, "drop-request"),
        (Self::DropResponse, "drop-response"),
        (Self::HoldRequest, "hold-request"),
        (Self::HoldResponse, "hold-response"),
        (Self::Kill, "kill"),
        (Self::Pause, "pause"),
        (Self::Partition, "partition"),
        (Self::HoldReplication, "hold-replication"),
        (Self::RejectProduce, "reject-produce"),
    ];

    const fn affects_broker(self) -> bool {
        matches!(
            self,
            Self::Kill | Self::Pause | Self::Partition | Self::HoldReplication
        )
    }

    const fn is_hold(self) -> bool {
        matches!(self, Self::HoldRequest | Self::HoldResponse)
    }

    const fn affects_response(self) -> bool {
        matches!(self, Self::DropResponse | Self::HoldResponse)
    }
}

/// An action, and the client requests that trigger it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Fault {
    action: Action,
    api: Option<String>,
    nth: u64,
    times: Option<u64>,
    broker: Option<i32>,
    client_id: Option<String>,
    topic: Option<String>,
    error: Option<String>,
    listener: Option<u16>,
    duration: Option<Duration>,
}

impl Fault {
    /// A drop or a rejection hits the next request, and a hold every request. An action on a broker needs [`Self::broker`] and starts at once,
    /// unless [`Self::api`], [`Self::client_id`] or [`Self::topic`] gives it a trigger.
    pub const fn new(action: Action) -> Self {
        Self {
            action,
            api: None,
            nth: 1,
            times: None,
            broker: None,
            client_id: None,
            topic: None,
            error: None,
            listener: None,
            duration: None,
        }
    }

    /// Matches only the requests of an API, by its name in Kafka's protocol guide. An action on a broker then hits the one that
    /// receives the request, before it handles it.
    pub fn api(mut self, name: &str) -> Self {
        self.api = Some(name.to_owned());
        self
    }

    /// Starts at the nth matching request from now, counted from 1.
    pub const fn nth(mut self, nth: u64) -> Self {
        self.nth = nth;
        self
    }

    /// Drops or holds this many requests or responses.
    pub const fn times(mut self, times: u64) -> Self {
        self.times = Some(times);
        self
    }

    /// Affects only this broker.
    pub const fn broker(mut self, id: i32) -> Self {
        self.broker = Some(id);
        self
    }

    /// Matches only the requests with this `client.id`.
    pub fn client_id(mut self, id: &str) -> Self {
        self.client_id = Some(id.to_owned());
        self
    }

    /// Matches only the Produce, OffsetCommit and TxnOffsetCommit requests that have this topic. A rejection spares their other topics.
    pub fn topic(mut self, name: &str) -> Self {
        self.topic = Some(name.to_owned());
        self
    }

    /// Rejects with this error, by its name in Kafka's protocol guide, such as `NOT_ENOUGH_REPLICAS`.
    pub fn error_code(mut self, name: &str) -> Self {
        self.error = Some(name.to_owned());
        self
    }

    /// Ends this long after the first hit.
    pub const fn duration(mut self, duration: Duration) -> Self {
        self.duration = Some(duration);
        self
    }

    /// Matches only the requests on the listener at this position.
    #[doc(hidden)]
    pub const fn listener(mut self, position: u16) -> Self {
        self.listener = Some(position);
        self
    }

    fn is_immediate(&self) -> bool {
        self.action.affects_broker()
            && self.api.is_none()
            && self.client_id.is_none()
            && self.topic.is_none()
    }

    /// Returns `None` for an unknown name.
    fn code(&self) -> Option<ErrorCode> {
        let name = self.error.as_deref().unwrap_or("INVALID_RECORD");
        ErrorCode::ALL
            .iter()
            .copied()
            .find(|it| it.is_error() && it.name().eq_ignore_ascii_case(name))
    }

    /// Returns the key of the API that it matches.
    fn validate(&self, brokers: usize) -> Result<Option<i16>, InvalidFault> {
        let is_known = |id: &i32| usize::try_from(*id).is_ok_and(|id| (1..=brokers).contains(&id));
        let problem = if let Some(id) = self.broker.filter(|id| !is_known(id)) {
            format!("unknown broker {id}: the ids are 1 to {brokers}")
        } else if self.nth == 0 || self.times == Some(0) {
            "nth and times must be at least 1".to_owned()
        } else if self.action.affects_broker() && self.times.is_some_and(|times| times > 1) {
            "an action on a broker fires once: remove times".to_owned()
        } else if self.is_immediate() && (self.broker.is_none() || self.nth > 1) {
            "an action on a broker needs an api as its trigger, or else a broker and no nth"
                .to_owned()
        } else if self.error.is_some() && self.action != Action::RejectProduce {
            "only reject-produce returns an error: remove error_code".to_owned()
        } else if let (Some(name), None) = (&self.error, self.code()) {
            format!("unknown error_code {name:?}: expected a name such as NOT_ENOUGH_REPLICAS")
        } else if self.action == Action::RejectProduce {
            if self
                .api
                .as_ref()
                .is_none_or(|api| api.eq_ignore_ascii_case("Produce"))
            {
                return Ok(Some(ApiKey::Produce.key()));
            }
            "reject-produce matches only Produce: remove api".to_owned()
        } else if let Some(name) = &self.api {
            match ApiKey::ALL
                .iter()
                .find(|api| api.spec().name.eq_ignore_ascii_case(name))
            {
                Some(api) if self.topic.is_some() && !topics::APIS.contains(api) => {
                    "topic matches only Produce, OffsetCommit and TxnOffsetCommit".to_owned()
                }
                Some(api) => return Ok(Some(api.key())),
                None => format!(
                    "unknown api {name:?}: expected a name such as Produce, OffsetCommit or EndTxn"
                ),
            }
        } else {
            return Ok(None);
        };
        Err(InvalidFault(problem))
    }
}

/// Identifies an injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultId(u64);

/// Why a fault cannot be injected.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFault(String);
