//! Keeps a sample of past requests, and delivers them just after the state that they refer to has changed hands.
//!
//! A request that its sender would retry unchanged is *copied*: the copy stands for an attempt that timed out. Any other is
//! *withheld*, and its connection fails, so that its sender and the checkers know that it may still take effect.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
};

use bytes::Bytes;
use seedlog_core::{
    broker::Call,
    ids::ConnectionId,
    protocol::{ApiKey, DecodeLimits, Listener, RequestBody, decode_request},
    remote::StoreOp,
};

use super::{
    Cluster, ClusterEvent,
    inject::{Effect, millis},
    store_side::StoreEvent,
    taps::short,
};
use crate::{
    network::{End, LinkId, Side},
    plan::{Endpoint, Fault, LATE_REQUEST, node_id},
    random::Stream,
    time::SimTime,
    trace::What,
    workload::CLIENT_ID,
};

/// Events and requests that change an owner, and parts of the names of the APIs that refer to it. An empty part is any API.
const HANDOVERS: &[(&str, &str)] = &[
    ("ready", ""),
    ("became-leader", ""),
    ("became-follower", "Produce Fetch Txn Share"),
    ("coordinator-loaded", "Group Heartbeat Offset Txn Producer"),
    (
        "became-controller",
        "Vote Quorum Fetch Broker Alter Allocate Assign Envelope",
    ),
    ("voters-changed", "Vote Quorum Fetch"),
    ("BrokerRegistration", "Broker Alter Allocate Assign Fetch"),
    ("partition-changed", "Alter Assign Fetch"),
    ("log-start-moved", "PUT DELETE Alter Produce"),
    ("group-assigned", "Group Heartbeat Offset"),
    ("InitializeShareGroupState", "Share"),
    ("InitProducerId", "Txn Produce"),
    ("AddPartitionsToTxn", "Txn Produce"),
    ("transaction-timed-out", "Txn Produce"),
    ("transactional-id-expired", "Txn Produce"),
];
/// A failover moves many partitions at once, and counts as one handover.
const HANDOVER_MS: u64 = 300;
const SAMPLES_MAX: usize = 16;
/// Of the requests on one route in each such period, only the last is copied.
const SAMPLE_MS: u64 = 1_000;
const REPLICAS: u8 = 3;
const AGE_MS_MAX: u64 = 18_000;
const CLIENT_ID_POSITION: usize = 10;
/// Above the ids of the network's links, so responses go nowhere.
const FIRST_CONNECTION: u64 = 1 << 62;

/// An API, its listener, and whether a node sent it. Each kind has its own sample, so rare ones arrive late as often as others.
type Kind = (&'static str, u16, bool);

#[derive(Debug, Default)]
pub(super) struct LateRequests {
    until: SimTime,
    samples: BTreeMap<Kind, Vec<Sample>>,
    /// When each kind of handover counts again.
    handovers: BTreeMap<&'static str, SimTime>,
    /// When each sender may next have a request of an API withheld.
    withheld: BTreeMap<(End, &'static str), SimTime>,
    /// Their requests are void on another connection.
    links_with_login: BTreeSet<LinkId>,
    clients_without_retries: BTreeSet<End>,
    connections: u64,
}

#[derive(Debug)]
struct Sample {
    sender: End,
    receiver: usize,
    /// Whether the sender would look up the new owner and send the same bytes there.
    follows_owner: bool,
    payload: Payload,
    sent: SimTime,
    not_before: SimTime,
    deliveries: u8,
}

#[derive(Clone, Debug)]
pub(super) enum Payload {
    Frame(Bytes),
    Store(StoreOp),
}

#[derive(Clone, Debug)]
pub(super) enum LateEvent {
    Arrives(Kind, usize, Payload, SimTime),
    Closes(usize, u64, ConnectionId),
}

impl LateRequests {
    pub(super) fn never_copy(&mut self, client: usize) {
        self.clients_without_retries.insert(End::Client(client));
    }

    pub(super) fn has_login(&self, link: LinkId) -> bool {
        self.links_with_login.contains(&link)
    }

    fn keep(&mut self, kind: Kind, mut sample: Sample, stream: &mut Stream) {
        let samples = self.samples.entry(kind).or_default();
        let is_recent = |it: &&mut Sample| {
            (it.sender, it.receiver, it.deliveries) == (sample.sender, sample.receiver, REPLICAS)
                && sample.sent.as_millis() / SAMPLE_MS == it.sent.as_millis() / SAMPLE_MS
        };
        if let Some(recent) = samples
            .iter_mut()
            .find(is_recent)
            .filter(|_| sample.deliveries == REPLICAS)
        {
            (recent.payload, recent.sent) = (sample.payload, sample.sent);
            return;
        }
        if samples.len() == SAMPLES_MAX {
            samples.swap_remove(stream.index(SAMPLES_MAX));
        }
        sample.not_before = sample
            .sent
            .plus_millis(stream.magnitude(100..=AGE_MS_MAX / 2));
        samples.push(sample);
    }

    fn withholds(&mut self, key: (End, &'static str), now: SimTime, stream: &mut Stream) -> bool {
        // A failed connection ends an audit's attempt, and stalls a node until its timeout.
        let is_costly =
            matches!(key.0, End::Node(_)) || self.clients_without_retries.contains(&key.0);
        let next = self.withheld.entry(key).or_default();
        let is_drawn = *next <= now && stream.one_in(if is_costly { 60 } else { 8 });
        if is_drawn {
            *next = now.plus_millis(stream.within(0..=15_000));
        }
        is_drawn
    }
}

pub(super) const fn start(cluster: &mut Cluster, for_ms: u64) -> Effect {
    cluster.request_faults.late.until = cluster.now().plus_millis(for_ms);
    Effect::Later
}

/// Samples a request that has reached a node. Returns false if it is withheld.
pub(super) fn admit(cluster: &mut Cluster, node: usize, link: LinkId, frame: &Bytes) -> bool {
    let (now, late) = (cluster.now(), &mut cluster.request_faults.late);
    let Some(api) = short(frame, 0).and_then(ApiKey::from_i16) else {
        return true;
    };
    if api == ApiKey::SaslHandshake {
        late.links_with_login.insert(link);
    }
    if now >= late.until
        || late.links_with_login.contains(&link)
        || may_hit_next_transaction(api, frame)
    {
        return true;
    }
    let (sender, listener) = cluster.network.origin(link);
    let (name, is_node) = (api.spec().name, matches!(sender, End::Node(_)));
    let is_copied = is_repeatable(api, short(frame, 2).unwrap_or(0))
        && !late.clients_without_retries.contains(&sender);
    if !is_copied && !late.withholds((sender, name), now, &mut cluster.chance) {
        return true;
    }
    let sample = Sample {
        sender,
        receiver: node,
        follows_owner: !(is_node && names_its_receiver(api)),
        payload: Payload::Frame(frame.clone()),
        sent: now,
        not_before: now,
        deliveries: if is_copied { REPLICAS } else { 1 },
    };
    late.keep((name, listener, is_node), sample, &mut cluster.chance);
    if !is_copied {
        cluster.trace_line(|| {
            What::Fault(format!(
                "a {name} request to broker {} is withheld",
                node + 1
            ))
        });
        fail_connection(cluster, sender, node, link);
    }
    is_copied
}

fn fail_connection(cluster: &mut Cluster, sender: End, receiver: usize, link: LinkId) {
    if let End::Node(node) = sender {
        // After a reset, a broker would forward a request again, and its client would not learn that it may apply twice.
        cluster.network.pause(link, Side::Acceptor);
        let (now, health) = (cluster.now(), &mut cluster.checkers.model_mut().health);
        health.see_fault(
            now,
            &Fault::FailRequests {
                node: node_id(node),
                for_ms: 0,
            },
        );
    } else {
        let connection = ConnectionId(link.0);
        cluster.hang_up(receiver, connection);
        cluster.feed(receiver, Call::Closed { connection });
    }
}

pub(super) fn see_store_request(cluster: &mut Cluster, node: usize, op: &StoreOp) {
    let (now, late) = (cluster.now(), &mut cluster.request_faults.late);
    if now < late.until && matches!(op, StoreOp::Put { .. } | StoreOp::Delete { .. }) {
        let sample = Sample {
            sender: End::Node(node),
            receiver: node,
            follows_owner: false,
            payload: Payload::Store(op.clone()),
            sent: now,
            not_before: now,
            deliveries: REPLICAS,
        };
        late.keep((op.describe().0, 0, true), sample, &mut cluster.chance);
    }
}

/// If an operation of `node` is a handover, schedules a request of about every other kind that refers to it.
pub(super) fn see_operation(cluster: &mut Cluster, node: usize, name: &'static str) {
    let (now, late, stream) = (
        cluster.now(),
        &mut cluster.request_faults.late,
        &mut cluster.chance,
    );
    if now >= late.until || late.handovers.get(name).is_some_and(|next| now < *next) {
        return;
    }
    let Some((_, apis)) = HANDOVERS.iter().find(|(handover, _)| *handover == name) else {
        return;
    };
    late.handovers
        .insert(name, now.plus_millis(stream.within(0..=2 * HANDOVER_MS)));
    for (kind, samples) in &mut late.samples {
        samples.retain(|it| it.deliveries > 0 && now < it.sent.plus_millis(AGE_MS_MAX));
        if samples.is_empty()
            || !apis.split(' ').any(|part| kind.0.contains(part))
            || stream.one_in(3)
        {
            continue;
        }
        let index = stream.index(samples.len());
        let sample = &mut samples[index];
        if sample.not_before <= now {
            sample.deliveries -= 1;
            sample.not_before = now.plus_millis(stream.magnitude(100..=AGE_MS_MAX / 2));
            let to = if sample.follows_owner && !stream.one_in(3) {
                node
            } else {
                sample.receiver
            };
            let event = LateEvent::Arrives(*kind, to, sample.payload.clone(), sample.sent);
            cluster.engine.schedule_in(
                stream.magnitude(100_000..=millis(1_500)),
                ClusterEvent::Late(event.into()),
            );
        }
    }
}

pub(super) fn happen(cluster: &mut Cluster, event: LateEvent) {
    match event {
        LateEvent::Closes(node, incarnation, connection) => {
            cluster.unreachable(node, incarnation, connection)
        }
        LateEvent::Arrives(..) if cluster.now() >= cluster.request_faults.late.until => {}
        LateEvent::Arrives((name, ..), _, Payload::Store(op), sent) => {
            cluster.trace_line(|| {
                What::Fault(format!(
                    "{name} {} of {sent} reaches the store",
                    op.describe().1
                ))
            });
            *cluster
                .tally
                .events
                .entry("late-store-request")
                .or_default() += 1;
            cluster.handle_store_event(StoreEvent::Lands(op, Endpoint::Right, None));
        }
        LateEvent::Arrives((name, listener, _), node, Payload::Frame(bytes), sent) => {
            let host = &cluster.hosts[node];
            if host.is_running() && usize::from(listener) < host.seat.config.listeners.len() {
                cluster.trace_line(|| {
                    What::Fault(format!(
                        "a {name} request of {sent} reaches broker {}",
                        node + 1
                    ))
                });
                deliver(cluster, node, listener, bytes);
            }
        }
    }
}

pub(super) fn deliver(cluster: &mut Cluster, node: usize, listener: u16, bytes: Bytes) {
    cluster.tally.fault(LATE_REQUEST).effective += 1;
    cluster.request_faults.late.connections += 1;
    let connection = ConnectionId(FIRST_CONNECTION + cluster.request_faults.late.connections);
    let closes = LateEvent::Closes(node, cluster.hosts[node].incarnation, connection);
    let open_nanos = cluster.chance.magnitude(millis(1)..=millis(2_000));
    cluster
        .engine
        .schedule_in(open_nanos, ClusterEvent::Late(closes.into()));
    let peer = SocketAddr::from((Ipv4Addr::new(10, 255, 0, 0), 40_000));
    cluster.feed(
        node,
        Call::Connected {
            connection,
            peer,
            listener,
        },
    );
    cluster.tap_deletion(&bytes);
    cluster.feed(node, Call::Frame { connection, bytes });
}

/// Transaction protocol v1 does not guarantee to reject these. Only the independent clients bump their epoch after a lost request.
fn may_hit_next_transaction(api: ApiKey, frame: &Bytes) -> bool {
    match api {
        ApiKey::WriteTxnMarkers => decode_request(frame, &DecodeLimits::new(Listener::Broker))
            .is_ok_and(|request| {
                let RequestBody::WriteTxnMarkers(body) = request.body else {
                    return false;
                };
                body.markers.iter().any(|it| it.transaction_version < 2)
            }),
        ApiKey::EndTxn | ApiKey::TxnOffsetCommit => {
            let client_id = frame.get(CLIENT_ID_POSITION..).unwrap_or_default();
            short(frame, 2) < Some(5) && !client_id.starts_with(CLIENT_ID.as_bytes())
        }
        _ => false,
    }
}

/// Whether senders retry a request unchanged, and the protocol must make a repeat harmless.
fn is_repeatable(api: ApiKey, version: i16) -> bool {
    match api {
        // Only KIP-890 gives each transaction its own epoch.
        ApiKey::EndTxn | ApiKey::TxnOffsetCommit => version >= 5,
        ApiKey::AddPartitionsToTxn => version >= 4,
        ApiKey::AllocateProducerIds
        | ApiKey::AlterPartition
        | ApiKey::ApiVersions
        | ApiKey::AssignReplicasToDirs
        | ApiKey::BrokerHeartbeat
        | ApiKey::BrokerRegistration
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::DeleteShareGroupState
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::InitProducerId
        | ApiKey::InitializeShareGroupState
        | ApiKey::JoinGroup
        | ApiKey::LeaveGroup
        | ApiKey::Metadata
        | ApiKey::OffsetFetch
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::SyncGroup
        | ApiKey::UpdateRaftVoter
        | ApiKey::WriteShareGroupState
        | ApiKey::WriteTxnMarkers => true,
        _ => names_its_receiver(api) || api.spec().name.contains("Describe"),
    }
}

/// Whether a node builds such a request for one peer, or for the leader of one epoch.
const fn names_its_receiver(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::BeginQuorumEpoch
            | ApiKey::EndQuorumEpoch
            | ApiKey::Fetch
            | ApiKey::FetchSnapshot
            | ApiKey::ListOffsets
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::Vote
    )
}
