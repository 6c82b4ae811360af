//! A member's connections for group requests: finds the coordinator and sends it one request at a time.

use std::fmt;

use bytes::Bytes;
use seedlog_core::{
    protocol::{
        ApiKey, ClientRequest, ErrorCode, KafkaString, messages::FindCoordinatorRequestData,
    },
    time::{Instant, Now},
};

use crate::{
    client::{ClientInput, ClientOutput},
    history::Note,
    random::Stream,
    workload::{
        router::{Router, RouterEvent},
        wire::{self, Versions},
    },
};

#[derive(Debug)]
pub(super) struct Coordinator<T> {
    group: KafkaString,
    /// Requests without a purpose are FindCoordinator.
    router: Router<Option<T>>,
    version: i16,
    node: Option<usize>,
    backoff_until: Instant,
}

impl<T: fmt::Debug> Coordinator<T> {
    pub(super) fn new(group: KafkaString, nodes: usize, mut stream: Stream) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        Self {
            group,
            version: *stream.pick(&[0, 2, 3, 4, 6]),
            router: Router::new(nodes, 0, Vec::new(), versions, stream).with_second_links(),
            node: None,
            backoff_until: Instant::ORIGIN,
        }
    }

    /// Returns the request that this input completes, with its response unless the connection was lost.
    pub(super) fn handle(&mut self, now: Now, input: ClientInput) -> Option<(T, Option<Bytes>)> {
        for node in 0..self.router.nodes() {
            self.router.begin(now, node);
        }
        let event = self.router.handle(now, input).pop();
        let completed = match event {
            Some(RouterEvent::Response(Some(request), bytes)) => Some((request, Some(bytes))),
            Some(RouterEvent::Lost(request)) => request.map(|request| (request, None)),
            Some(RouterEvent::Response(None, bytes)) => {
                if let Err(what) = self.on_found(&bytes) {
                    self.garbled(what);
                }
                None
            }
            None => None,
        };
        self.node = self.node.filter(|node| self.router.is_open(*node));
        if self.find_at().is_some_and(|at| at <= now.instant) {
            self.find(now);
        }
        completed
    }

    fn find_at(&self) -> Option<Instant> {
        let can_find = self.router.working() == 0 && self.router.any_node().is_some();
        (self.node.is_none() && can_find).then_some(self.backoff_until)
    }

    fn find(&mut self, now: Now) {
        let mut body = FindCoordinatorRequestData::default();
        if self.version >= 4 {
            body.coordinator_keys.push(self.group.clone());
        } else {
            body.key = self.group.clone();
        }
        let node = self.router.pick_open().expect("a connection is open");
        self.router
            .send(now, node, REQUEST_LIMIT_MS, Some(None), |id| {
                wire::frame(self.version, id, &body)
            });
        self.back_off(now);
    }

    fn on_found(&mut self, bytes: &Bytes) -> Result<(), String> {
        let response = wire::decode::<FindCoordinatorRequestData>(self.version, bytes)?;
        let (code, id) = match response.coordinators.first() {
            Some(found) => (found.error_code, found.node_id),
            None => (response.error_code, response.node_id),
        };
        self.node = wire::node(id).filter(|_| code == 0);
        Ok(())
    }

    fn back_off(&mut self, now: Now) {
        self.backoff_until = now
            .instant
            .plus_millis(self.router.stream().magnitude(16..=500));
    }

    /// Backs off, and looks for the coordinator again if the error calls for it.
    pub(super) fn on_error(&mut self, now: Now, error: ErrorCode) {
        self.back_off(now);
        if matches!(
            error,
            ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::RequestTimedOut
        ) {
            self.node = None;
        }
    }

    /// Returns from when on a request can be sent.
    pub(super) fn ready_at(&self) -> Option<Instant> {
        (self.node.is_some() && self.router.working() == 0).then_some(self.backoff_until)
    }

    pub(super) fn send<R: ClientRequest>(&mut self, now: Now, purpose: T, version: i16, body: &R) {
        let limit_ms = if matches!(R::API, ApiKey::JoinGroup | ApiKey::SyncGroup) {
            REBALANCE_LIMIT_MS
        } else {
            REQUEST_LIMIT_MS
        };
        let node = self.node.expect("the coordinator is known");
        self.router
            .send(now, node, limit_ms, Some(Some(purpose)), |id| {
                wire::frame(version, id, body)
            });
    }

    /// Closes the connection to the coordinator and forgets its request, as the death of the process does.
    pub(super) fn disconnect(&mut self, now: Now) {
        if let Some(node) = self.node.take() {
            self.router.reconnect(now, node);
        }
    }

    pub(super) fn garbled(&mut self, what: String) {
        self.router.note(Note::Garbled { what });
    }

    pub(super) fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.router
            .deadline()
            .into_iter()
            .chain(self.find_at())
            .min()
    }
}

/// Twice the scenario's `offsets.commit.timeout.ms`.
const REQUEST_LIMIT_MS: u64 = 4_000;
/// Covers a rebalance timeout, a session timeout and a write.
const REBALANCE_LIMIT_MS: u64 = 9_000;
