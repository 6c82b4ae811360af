//! The counters and histograms that the event loop and the disk threads update.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use prometheus_client::metrics::{counter::Counter, histogram::Histogram};
use seedlog_core::{
    broker::Call,
    ids::ConnectionId,
    protocol::ApiKey,
    storage::{Frame, Part},
    time::Instant,
};

use super::event_log::Kind;

/// In seconds.
const BUCKETS: [f64; 14] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0,
];
/// More than the broker takes from one connection at a time. Only requests with acks=0, which get no response, reach it.
const PENDING_MAX: usize = 128;
const TURN_WINDOW_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Meters {
    /// In the order of [`ApiKey::ALL`].
    pub(super) apis: Vec<ApiMeters>,
    /// In the order of [`Kind::NAMES`].
    pub(super) events: Vec<Counter>,
    pub(super) fsyncs: Histogram,
}

#[derive(Debug)]
pub(super) struct ApiMeters {
    pub(super) name: &'static str,
    pub(super) requests: Counter,
    pub(super) request_bytes: Counter,
    pub(super) response_bytes: Counter,
    pub(super) duration: Histogram,
}

impl Meters {
    pub(super) fn new() -> Self {
        let apis = ApiKey::ALL.iter().map(|api| ApiMeters {
            name: api.spec().name,
            requests: Counter::default(),
            request_bytes: Counter::default(),
            response_bytes: Counter::default(),
            duration: Histogram::new(BUCKETS),
        });
        Self {
            apis: apis.collect(),
            events: Kind::NAMES.iter().map(|_| Counter::default()).collect(),
            fsyncs: Histogram::new(BUCKETS),
        }
    }
}

#[derive(Debug)]
struct Pending {
    api: usize,
    correlation_id: [u8; 4],
    received: Instant,
}

/// Updates the meters from the frames that enter and leave the broker.
#[derive(Debug)]
pub(crate) struct Recorder {
    meters: Arc<Meters>,
    pending: BTreeMap<ConnectionId, VecDeque<Pending>>,
    /// The longest turns of the current and the previous window.
    longest_turns: [Duration; 2],
    window_end: Instant,
}

impl Recorder {
    pub(super) const fn new(meters: Arc<Meters>) -> Self {
        Self {
            meters,
            pending: BTreeMap::new(),
            longest_turns: [Duration::ZERO; 2],
            window_end: Instant::ORIGIN,
        }
    }

    pub(crate) fn fsyncs(&self) -> Histogram {
        self.meters.fsyncs.clone()
    }

    pub(crate) fn on_call(&mut self, now: Instant, call: &Call) {
        if let Some((connection, bytes)) = call.frame()
            && !connection.is_dialled()
            && let Some(&[high, low, _, _, ref correlation_id @ ..]) = bytes.first_chunk::<8>()
            && let Ok(api) =
                ApiKey::ALL.binary_search_by_key(&i16::from_be_bytes([high, low]), |api| api.key())
        {
            let meters = &self.meters.apis[api];
            meters.requests.inc();
            meters.request_bytes.inc_by(bytes.len() as u64 + 4);
            let pending = self.pending.entry(connection).or_default();
            if pending.len() == PENDING_MAX {
                pending.pop_front();
            }
            pending.push_back(Pending {
                api,
                correlation_id: *correlation_id,
                received: now,
            });
        }
    }

    pub(crate) fn on_send(&mut self, now: Instant, connection: ConnectionId, frame: &Frame) {
        // Responses keep the order of the requests, so earlier requests will get none.
        if let Some(pending) = self.pending.get_mut(&connection)
            && let Some(id) = correlation_id(frame)
            && let Some(at) = pending
                .iter()
                .position(|request| request.correlation_id == id)
            && let Some(request) = pending.drain(..=at).next_back()
        {
            let meters = &self.meters.apis[request.api];
            meters.response_bytes.inc_by(frame.len() as u64);
            meters
                .duration
                .observe(now.since(request.received).as_secs_f64());
        }
    }

    pub(super) fn on_event(&self, kind: Kind) {
        self.meters.events[kind as usize].inc();
    }

    pub(super) fn on_turn(&mut self, took: Duration) {
        self.longest_turns[0] = self.longest_turns[0].max(took);
    }

    /// Returns the longest turn of the last one to two minutes, so that no scrape interval up to a minute misses one.
    pub(crate) fn longest_turn(&self) -> Duration {
        self.longest_turns[0].max(self.longest_turns[1])
    }

    pub(super) fn tick(&mut self, now: Instant, is_open: impl Fn(ConnectionId) -> bool) {
        self.pending.retain(|connection, _| is_open(*connection));
        if now >= self.window_end {
            self.window_end = now.plus_millis(TURN_WINDOW_MS);
            self.longest_turns = [Duration::ZERO, self.longest_turns[0]];
        }
    }
}

fn correlation_id(frame: &Frame) -> Option<&[u8]> {
    match frame {
        Frame::Whole(bytes) => bytes.get(4..8),
        Frame::Parts(parts) => match parts.first()? {
            Part::Bytes(bytes) => bytes.get(4..8),
            Part::File(_) | Part::Cached(_) => None,
        },
    }
}
