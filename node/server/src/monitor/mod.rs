//! Log lines, metrics, health checks and the status page.
//!
//! The event loop only counts and copies. HTTP, lag queries and rendering run on a separate thread.

mod access;
mod event_log;
mod exposition;
mod health;
mod http;
mod lag;
mod meters;
mod page;
mod stop_check;

use std::{
    collections::BTreeMap, io, net::TcpListener, sync::Arc, thread::JoinHandle, time::Duration,
};

use seedlog_core::{
    broker::{LimitUsage, Status},
    event::Event,
    ids::ConnectionId,
    protocol::{health::Condition, private::linking::LinkStatus},
    remote::StoreStatus,
    time::Instant,
};
use tokio::sync::{mpsc, oneshot};

use self::{
    access::Gate,
    event_log::EventLog,
    meters::{Meters, Recorder},
};
pub(crate) use self::{access::Policy, exposition::cpu_time};
pub use self::{event_log::expect_outage, stop_check::Halt};
use crate::{
    client::ClientSecurity,
    files::Space,
    registry::{BrokerHandle, Message},
};

/// The event loop's side of monitoring. The default neither logs nor records.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    log: Option<EventLog>,
    /// When the next warning about each resource is due.
    next_warnings: BTreeMap<&'static str, Instant>,
    pub(crate) recorder: Option<Recorder>,
    pub(crate) queries: Option<mpsc::Receiver<Query>>,
    pub(crate) logins: Option<mpsc::Receiver<Message>>,
}

/// A request from the HTTP thread to the event loop.
#[derive(Debug)]
pub(crate) enum Query {
    Ready(oneshot::Sender<bool>),
    InSync(oneshot::Sender<bool>),
    Snapshot(oneshot::Sender<Snapshot>),
}

/// The node at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) store: Option<StoreStatus>,
    pub(crate) links: Vec<LinkStatus>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) feature_level: u16,
    pub(crate) slow_followers: Vec<seedlog_core::ids::NodeId>,
    pub(crate) status: Status,
    pub(crate) connections: usize,
    pub(crate) usage: Vec<LimitUsage>,
    pub(crate) longest_turn: Duration,
    pub(crate) event_loop_cpu: Duration,
    pub(crate) volume: Option<Space>,
}

impl Monitor {
    pub(crate) fn logging() -> Self {
        Self {
            log: Some(EventLog::default()),
            ..Self::default()
        }
    }

    /// Records metrics, and serves HTTP on a thread that ends with the event loop.
    pub(crate) fn serve(
        &mut self,
        listener: TcpListener,
        policy: Policy,
        security: ClientSecurity,
    ) -> io::Result<JoinHandle<()>> {
        let meters = Arc::new(Meters::new());
        let (broker_handle, logins) = BrokerHandle::new();
        let gate = Gate::new(policy, broker_handle);
        let (queries, thread) = http::spawn(listener, gate, Arc::clone(&meters), security)?;
        self.logins = Some(logins);
        self.queries = Some(queries);
        self.recorder = Some(Recorder::new(meters));
        Ok(thread)
    }

    pub(crate) fn on_event(&mut self, now: Instant, event: &Event) {
        if let Event::LogLevelsChanged(levels) = event {
            crate::logging::set_levels(levels);
        }
        let kind = event_log::kind(event);
        if let (Some(recorder), Some(kind)) = (&self.recorder, kind) {
            recorder.on_event(kind);
        }
        if event_log::is_expected(event) {
            return;
        }
        if self
            .log
            .as_mut()
            .is_some_and(|log| kind.is_none_or(|kind| log.admit(now, kind)))
        {
            crate::logging::log(event);
        }
    }

    /// Call this about once a second.
    pub(crate) fn tick(&mut self, now: Instant, is_open: impl Fn(ConnectionId) -> bool) {
        if let Some(log) = &mut self.log {
            log.summarize(now);
            crate::logging::summarize_denials();
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.tick(now, is_open);
        }
    }

    /// Warns once an hour of each resource whose use is above 80 % of its limit.
    pub(crate) fn check_usage(&mut self, now: Instant, usage: &[LimitUsage]) {
        for &LimitUsage {
            resource,
            setting,
            used,
            limit,
        } in usage
        {
            let next = self.next_warnings.entry(resource).or_default();
            if used > limit - limit / 5 && *next <= now {
                *next = now.plus_millis(3_600_000);
                tracing::warn!(
                    resource,
                    used,
                    limit,
                    setting,
                    "a resource is near its limit"
                );
            }
        }
    }

    pub(crate) fn on_turn(&mut self, took: Duration) {
        if let Some(recorder) = &mut self.recorder {
            recorder.on_turn(took);
        }
    }
}
