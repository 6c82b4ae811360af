//! Shows the [exchange checkers](crate::checker::exchanges) a sample of the messages that leave the nodes, and delivers stale twins.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
};

use bytes::Bytes;
use seedlog_core::{
    admission::SMALL_FRAME_BYTES,
    broker::Call,
    event::Event,
    ids::{ConnectionId, Epoch, TopicPartition},
    protocol::{ApiKey, FRAME_PREFIX_BYTES},
    storage::Frame,
};

use super::Cluster;
use crate::{
    checker::exchanges::{
        Claim, Evidence, Exchange, MetadataClaim, RequestFrame, STALE_REQUEST, Twin, WRITE_AHEAD,
        claims_of_request, claims_of_response, twin_event, twins_of,
    },
    guard::guard,
    network::{End, LinkId, Side},
    time::SimTime,
    trace::What,
};

/// The messages of one API that are judged per second, for each listener and direction of a node.
const SAMPLES_MAX: u32 = 8;
/// The same for Produce and Fetch.
const FREQUENT_SAMPLES_MAX: u32 = 1;
/// The time between two twins of one sender, API and field.
const TWIN_PAUSE_MS: u64 = 5_000;
/// Longer than any request waits for its response.
const PRODUCER_MEMORY_MS_MIN: u64 = 3_600_000;
/// Above the connections of links and of late requests.
const FIRST_TWIN: u64 = 1 << 62 | 1 << 40;

/// A node, an API, the node's side of the connection, and the listener.
type Route = (usize, ApiKey, Side, u16);

#[derive(Debug)]
struct Pending {
    request: RequestFrame,
    at: SimTime,
    disk_step: u64,
}

#[derive(Debug, Default)]
pub(super) struct Exchanges {
    /// The current second, and the samples in it.
    samples: BTreeMap<Route, (u64, u32)>,
    /// By node, connection and correlation id.
    pending: BTreeMap<(usize, ConnectionId, i32), Pending>,
    /// The highest end of the metadata log that any node has committed.
    metadata_end: i64,
    /// Each waits until the model has replayed the metadata that was committed when it was made.
    metadata_claims: Vec<(i64, MetadataClaim, usize)>,
    sends_twins: bool,
    next_twins: BTreeMap<(End, ApiKey, &'static str), SimTime>,
    /// Twins with their node and listener, and connections to close. Both wait for the end of the node's step.
    unsent_twins: Vec<(usize, u16, Twin)>,
    finished_twins: Vec<(usize, ConnectionId)>,
    sent_twins: BTreeMap<(usize, ConnectionId), Twin>,
    twin_count: u64,
    /// The leader epoch in which each node has loaded a coordinator.
    loaded: BTreeMap<(usize, TopicPartition), Epoch>,
}

impl Exchanges {
    fn take_sample(&mut self, route: Route, now: SimTime) -> bool {
        let second = now.as_millis() / 1_000;
        let (current, count) = self.samples.entry(route).or_default();
        if std::mem::replace(current, second) != second {
            *count = 0;
        }
        *count += 1;
        let is_frequent = matches!(route.1, ApiKey::Produce | ApiKey::Fetch);
        *count
            <= if is_frequent {
                FREQUENT_SAMPLES_MAX
            } else {
                SAMPLES_MAX
            }
    }

    pub(super) fn on_event(&mut self, node: usize, event: &Event) {
        match event {
            Event::CoordinatorLoaded {
                partition, epoch, ..
            } => self.loaded.insert((node, partition.clone()), *epoch),
            Event::CoordinatorFailed { partition, .. } => {
                self.loaded.remove(&(node, partition.clone()))
            }
            _ => None,
        };
    }

    /// Forgets the requests of a connection that has closed.
    pub(super) fn on_closed(&mut self, node: usize, connection: ConnectionId) {
        let requests = (node, connection, i32::MIN)..=(node, connection, i32::MAX);
        self.pending
            .extract_if(requests, |_, _| true)
            .for_each(drop);
    }
}

impl Cluster {
    pub(crate) const fn send_stale_twins(&mut self) {
        self.exchanges.sends_twins = true;
    }

    pub(super) fn see_request_arrive(&mut self, node: usize, link: LinkId, frame: &Bytes) {
        let Some(request) = RequestFrame::read(frame).filter(RequestFrame::is_judged) else {
            return;
        };
        let (_, listener) = self.network.origin(link);
        let at = self.now();
        if self
            .exchanges
            .take_sample((node, request.api(), Side::Acceptor, listener), at)
        {
            let key = (node, ConnectionId(link.0), request.correlation_id());
            let disk_step = self.disk(node).step();
            self.exchanges.pending.insert(
                key,
                Pending {
                    request,
                    at,
                    disk_step,
                },
            );
        }
    }

    /// Takes a frame with its length prefix.
    pub(super) fn see_frame_leave(&mut self, node: usize, link: LinkId, side: Side, frame: &Bytes) {
        let frame = frame.slice(FRAME_PREFIX_BYTES.min(frame.len())..);
        match side {
            Side::Dialer => self.see_request_leave(node, link, &frame),
            Side::Acceptor => self.see_response_leave(node, link, frame),
        }
    }

    fn see_request_leave(&mut self, node: usize, link: LinkId, frame: &Bytes) {
        let (_, listener) = self.network.origin(link);
        if let Some(request) = RequestFrame::read(frame)
            && self
                .exchanges
                .take_sample((node, request.api(), Side::Dialer, listener), self.now())
        {
            self.check_claims(node, claims_of_request(&request), 0);
        }
    }

    fn see_response_leave(&mut self, node: usize, link: LinkId, frame: Bytes) {
        let id = frame.first_chunk().map_or(-1, |id| i32::from_be_bytes(*id));
        let Some(pending) = self
            .exchanges
            .pending
            .remove(&(node, ConnectionId(link.0), id))
        else {
            return;
        };
        let now = self.now();
        let exchange = Exchange::new(pending.request, frame, pending.at == now);

        let claims = claims_of_response(&exchange, self.checkers.model().committed_image());
        self.check_claims(node, claims, pending.disk_step);

        // A twin has a connection of its own, on which a login does not count.
        if !self.exchanges.sends_twins
            || !self.checkers.is_on(STALE_REQUEST)
            || self.request_faults.late.has_login(link)
        {
            return;
        }
        let (sender, listener) = self.network.origin(link);
        for twin in twins_of(&exchange) {
            let next = self
                .exchanges
                .next_twins
                .entry((sender, twin.api, twin.field))
                .or_default();
            if *next <= now && twin.frame.len() < SMALL_FRAME_BYTES {
                *next = now.plus_millis(TWIN_PAUSE_MS);
                self.exchanges.unsent_twins.push((node, listener, twin));
            }
        }
    }

    fn check_claims(&mut self, node: usize, claims: Vec<Claim>, arrived: u64) {
        if claims.is_empty()
            || !self.checkers.is_checking(WRITE_AHEAD)
            || !self.has_sound_disk(node)
        {
            return;
        }
        let probe = self.probe_of(node).expect("the sender runs");
        let model = self.checkers.model();
        let exchanges = &mut self.exchanges;
        let ends = [probe.committed_metadata, model.metadata_committed_end()];
        exchanges.metadata_end = ends.into_iter().fold(exchanges.metadata_end, i64::max);

        let disks = Vec::from_iter(self.hosts.iter().map(|host| &host.device.disk));
        let evidence = Evidence {
            model,
            disks: &disks,
            sender: node,
            probe: &probe,
            arrived,
        };
        let mut result = Ok(());
        for claim in claims {
            match claim {
                Claim::Metadata(claim) => {
                    exchanges
                        .metadata_claims
                        .push((exchanges.metadata_end, claim, node))
                }
                claim => result = result.and_then(|()| evidence.check(&claim)),
            }
        }

        let result = result.map_err(|it| it.within(format_args!("broker {}", node + 1)));
        let moment = self.moment();
        self.checkers.verdict(WRITE_AHEAD, moment).check(result);
    }

    /// Call this once the model has seen a step.
    pub(super) fn check_metadata_claims(&mut self) {
        let model = self.checkers.model();
        let claims = &mut self.exchanges.metadata_claims;
        let mut due = claims.extract_if(.., |(end, ..)| *end <= model.metadata_replayed_end());
        let broken = due.find(|(end, claim, _)| !claim.holds(model, *end));
        drop(due);

        if let Some((end, claim, node)) = broken
            && !(0..model.nodes()).any(|node| model.is_quorum_exempt(node))
        {
            let seen = format!(
                "broker {}: the metadata log is committed up to {end}, without {claim:?}",
                node + 1
            );
            self.fail(
                WRITE_AHEAD,
                "what a node says is stored would survive a power loss",
                seen,
            );
        }
    }

    /// Call this while the machine still exists. It may have told others of a commit that no probe has shown.
    pub(super) fn see_process_end(&mut self, node: usize) {
        // A panic may have left it inconsistent.
        let probe = guard(|| self.probe_of(node)).ok().flatten();
        let committed = probe.map_or(0, |probe| probe.committed_metadata);
        let exchanges = &mut self.exchanges;
        exchanges.metadata_end = exchanges.metadata_end.max(committed);

        exchanges.pending.retain(|(owner, ..), _| *owner != node);
        exchanges.loaded.retain(|(owner, _), _| *owner != node);
        exchanges.sent_twins.retain(|(owner, _), _| *owner != node);
        exchanges.unsent_twins.retain(|(owner, ..)| *owner != node);
        exchanges.finished_twins.retain(|(owner, _)| *owner != node);
    }

    /// Call this at the end of a node's step.
    pub(super) fn deliver_twins(&mut self, node: usize) {
        // The steps that a twin causes end here too, and must not deliver the next one.
        let twins = std::mem::take(&mut self.exchanges.unsent_twins);
        let incarnation = self.hosts[node].incarnation;
        for (owner, listener, twin) in twins {
            // Other work in the same step would pass for the twin's effect.
            let now = self.now();
            let host = &self.hosts[node];
            let is_idle = !host.is_paused(now) && host.effort(now).is_none() && !host.is_due(now);
            if owner == node && host.incarnation == incarnation && host.is_running() && is_idle {
                self.deliver_twin(node, listener, twin);
            }
        }

        while let Some((owner, connection)) = self.exchanges.finished_twins.pop() {
            self.feed(owner, Call::Closed { connection });
        }
    }

    fn deliver_twin(&mut self, node: usize, listener: u16, twin: Twin) {
        let before = self.probe_of(node).expect("the node runs");
        if let Some(partition) = twin.coordinator(self.checkers.model().committed_image()) {
            let replica = before
                .partitions
                .iter()
                .find(|it| it.partition == partition);
            let loaded = self.exchanges.loaded.get(&(node, partition));
            if loaded.is_none() || loaded != replica.map(|it| &it.leader_epoch) {
                return;
            }
        }

        if twin.needs_producer_state() && self.forgets_producers_soon(node) {
            return;
        }

        self.exchanges.twin_count += 1;
        let connection = ConnectionId(FIRST_TWIN + self.exchanges.twin_count);
        let peer = SocketAddr::from((Ipv4Addr::new(10, 254, 0, 0), 40_000));
        let listener = listener - super::peer_side::first_listener(&self.hosts[node].seat);
        self.feed(
            node,
            Call::Connected {
                connection,
                peer,
                listener,
            },
        );

        let what = describe(&twin, node);
        let bytes = twin.frame.clone();
        self.exchanges.sent_twins.insert((node, connection), twin);
        self.feed(node, Call::Frame { connection, bytes });

        if self.probe_of(node).is_some_and(|after| after != before) {
            self.fail_twin(format!(
                "{what} has changed a log, an epoch or a follower's progress"
            ));
        }
    }

    /// Returns whether a producer can expire between its request and that request's twin.
    fn forgets_producers_soon(&self, node: usize) -> bool {
        let expiration = (self.hosts[node].seat.config.properties).get("producer.id.expiration.ms");
        expiration.is_some_and(|ms| ms.parse().is_ok_and(|ms: u64| ms < PRODUCER_MEMORY_MS_MIN))
    }

    /// Judges the response to a twin. Returns whether the connection is a twin's.
    pub(super) fn see_twin_response(
        &mut self,
        node: usize,
        connection: ConnectionId,
        frame: &Frame,
    ) -> bool {
        let Some(twin) = self.exchanges.sent_twins.remove(&(node, connection)) else {
            return false;
        };
        self.exchanges.finished_twins.push((node, connection));

        let response = self.assemble(node, frame.clone()).ok();
        match response.and_then(|bytes| twin.is_rejected_by(&bytes.slice(FRAME_PREFIX_BYTES..))) {
            Some(true) => {
                let event = twin_event(twin.api).expect("its API has twins");
                *self.tally.events.entry(event).or_default() += 1;
            }
            Some(false) => self.fail_twin(format!("{} has succeeded", describe(&twin, node))),
            None => {}
        }
        true
    }

    fn fail_twin(&mut self, seen: String) {
        self.trace_line(|| What::Fault(seen.clone()));
        if self.checkers.is_checking(STALE_REQUEST) {
            self.fail(
                STALE_REQUEST,
                "a stale request is rejected and changes nothing",
                seen,
            );
        }
    }
}

fn describe(twin: &Twin, node: usize) -> String {
    format!(
        "{} with a stale {}, sent to broker {},",
        twin.api,
        twin.field,
        node + 1
    )
}
