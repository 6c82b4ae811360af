//! FindCoordinator, and the creation of internal topics on first use.
//!
//! Kafka rejects the request that triggers the creation, and clients then back off for up to a second. Here it waits for the
//! topic instead.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Frontend, RequestContext, Services, metadata::text};
use crate::{
    cluster::{Cluster, ReplyTo},
    controller::{
        AnyReply, Capability, ControllerReply, ControllerRequest,
        decide::{
            MESSAGES_PER_RESPONSE_MAX, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC,
            creatable, is_internal_topic,
        },
    },
    coordinator::partition_for,
    effect::Effect,
    event::Event,
    ids::ConnectionId,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            Coordinator, CreatableTopic, CreateTopicsRequestData, FindCoordinatorRequestData,
            FindCoordinatorResponseData,
        },
    },
    registry,
    share::ShareKey,
    time::Instant,
};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
const BATCHED_SINCE: i16 = 4;
const SHARE_SINCE: i16 = 6;
/// How long requests wait for the topic.
const CREATION_WAIT_MS: u64 = 2_000;
/// Clients retry silently and forever, so the operator gets a warning this often.
const WARNING_INTERVAL_MS: u64 = 60_000;

/// Requests that wait for an internal topic.
#[derive(Debug, Default)]
pub(super) struct CoordinatorLookups {
    waiting: BTreeMap<ConnectionId, Lookup>,
    deadline: Option<Instant>,
    /// Internal topics with a CreateTopics request in flight.
    creating: BTreeSet<String>,
    warned_at: Option<Instant>,
}

#[derive(Debug)]
struct Lookup {
    call: Call,
    listener: u16,
    topic: &'static str,
    keys: Vec<KafkaString>,
}

impl CoordinatorLookups {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.waiting.remove(&connection);
    }

    /// Creates an internal topic with this broker's settings for it, which the controller may not share.
    pub(super) fn create_topic(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
        name: &str,
    ) {
        if !self.creating.contains(name) {
            let topic = creatable(&services.cluster.layers(), name);
            self.submit(services, call, context, topic);
        }
    }

    /// Creates a topic under the broker's principal. The call gets no response.
    pub(super) fn submit(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
        topic: CreatableTopic,
    ) {
        let name = topic.name.to_string();
        if self.creating.insert(name.clone()) {
            let request = CreateTopicsRequestData {
                topics: vec![topic],
                timeout_ms: 30_000,
                ..CreateTopicsRequestData::default()
            };
            let to = ReplyTo::InternalTopic(call, name);
            services.cluster.submit(
                services.now,
                context,
                ControllerRequest::CreateTopics(request),
                to,
            );
        }
    }

    /// Creates the share coordinators' topic, if it is missing: brokers find those coordinators without FindCoordinator.
    pub(super) fn create_share_topic(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
    ) {
        let image = services.cluster.image();
        if image.topic(SHARE_STATE_TOPIC).is_none() && image.supports(Capability::ShareGroups) {
            self.create_topic(services, call, context, SHARE_STATE_TOPIC);
        }
    }

    pub(super) fn create_schemas_topic(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
    ) {
        let image = services.cluster.image();
        if image.topic(registry::TOPIC).is_none()
            && image.supports(Capability::SchemaRegistry)
            && registry::owns(&services.cluster.layers(), registry::TOPIC)
        {
            self.create_topic(services, call, context, registry::TOPIC);
        }
    }

    fn take_waiting(&mut self, is_ready: impl Fn(&str) -> bool) -> Vec<Lookup> {
        let ready = self
            .waiting
            .extract_if(.., |_, lookup| is_ready(lookup.topic));
        let ready = ready.map(|(_, lookup)| lookup).collect();
        self.deadline.take_if(|_| self.waiting.is_empty());
        ready
    }

    fn warn(&mut self, services: &mut Services<'_>, event: Event) {
        let now = services.now.instant;
        if self
            .warned_at
            .is_none_or(|at| at.plus_millis(WARNING_INTERVAL_MS) <= now)
        {
            self.warned_at = Some(now);
            services.outputs.push_back(Effect::Event(event));
        }
    }
}

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: FindCoordinatorRequestData,
) {
    let keys = if call.version >= BATCHED_SINCE {
        request.coordinator_keys
    } else {
        vec![request.key]
    };
    let (topic, capability) = match request.key_type {
        TRANSACTION => (TRANSACTIONS_TOPIC, Capability::Transactions),
        SHARE => (SHARE_STATE_TOPIC, Capability::ShareGroups),
        _ => (OFFSETS_TOPIC, Capability::Groups),
    };
    let lookup = Lookup {
        topic,
        call,
        listener: context.listener,
        keys,
    };
    match (request.key_type, call.version) {
        (GROUP | TRANSACTION, _) | (SHARE, SHARE_SINCE..) => {}
        (other, _) => {
            let message = format!("Unknown coordinator key type {other}.");
            return lookup.reject(frontend, services, ErrorCode::InvalidRequest, &message);
        }
    }
    let image = services.cluster.image();
    if let Err(reason) = image.require(capability) {
        lookup.reject(
            frontend,
            services,
            ErrorCode::CoordinatorNotAvailable,
            &reason,
        );
        return frontend
            .coordinators
            .warn(services, Event::CoordinatorUnavailable { reason });
    }
    if image.topic(topic).is_some() || lookup.keys.is_empty() {
        return lookup.respond(frontend, services);
    }
    let lookups = &mut frontend.coordinators;
    lookups.create_topic(services, call, context, topic);
    lookups.waiting.insert(call.token.connection, lookup);
    let deadline = services.now.instant.plus_millis(CREATION_WAIT_MS);
    lookups.deadline.get_or_insert(deadline);
}

/// Handles the controller's response. After a success, requests wait on until this broker's metadata has the topic.
pub(super) fn on_created(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    name: &str,
    reply: &AnyReply,
) {
    frontend.coordinators.creating.remove(name);
    let AnyReply::Public(ControllerReply::CreateTopics(response)) = reply else {
        return;
    };
    let Some(topic) = response
        .topics
        .first()
        .filter(|_| is_internal_topic(name) || name == registry::TOPIC)
    else {
        return;
    };
    let advice = match ErrorCode::from_code(topic.error_code) {
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => return,
        Some(ErrorCode::InvalidReplicationFactor) if name == TRANSACTIONS_TOPIC => {
            " Start more brokers, or lower transaction.state.log.replication.factor."
        }
        Some(ErrorCode::InvalidReplicationFactor) if name == SHARE_STATE_TOPIC => {
            " Start more brokers, or lower share.coordinator.state.topic.replication.factor."
        }
        Some(ErrorCode::InvalidReplicationFactor) => {
            " Start more brokers, or lower offsets.topic.replication.factor."
        }
        _ => "",
    };
    let message = topic.error_message.as_ref().map_or("", KafkaString::as_str);
    let reason = format!(
        "cannot create {name} (error {}). {message}{advice}",
        topic.error_code
    );
    for lookup in frontend.coordinators.take_waiting(|topic| topic == name) {
        lookup.reject(
            frontend,
            services,
            ErrorCode::CoordinatorNotAvailable,
            &reason,
        );
    }
    frontend
        .coordinators
        .warn(services, Event::CoordinatorUnavailable { reason });
}

/// Responds to the waiting requests if the topic exists or their time is up.
pub(super) fn resume(frontend: &mut Frontend, services: &mut Services<'_>) {
    if let Some(deadline) = frontend.coordinators.deadline {
        let is_ready = |topic: &str| {
            deadline <= services.now.instant || services.cluster.image().topic(topic).is_some()
        };
        for lookup in frontend.coordinators.take_waiting(is_ready) {
            lookup.respond(frontend, services);
        }
    }
}

pub(super) fn release_all(frontend: &mut Frontend, services: &mut Services<'_>) {
    for lookup in frontend.coordinators.take_waiting(|_| true) {
        lookup.respond(frontend, services);
    }
}

impl Lookup {
    fn respond(self, frontend: &mut Frontend, services: &mut Services<'_>) {
        let listener = frontend.listeners.get(usize::from(self.listener));
        let listener = listener.map_or("", |listener| &listener.name);
        // Kafka's message is never null, and is empty in a batch.
        let is_batched = self.call.version >= BATCHED_SINCE;
        let message = if is_batched { "" } else { "NONE" };
        let failure = |key, error| Coordinator {
            error_message: is_batched.then(KafkaString::default),
            ..failure(key, error)
        };
        let coordinators = self.keys.into_iter().map(|key| {
            if self.topic == SHARE_STATE_TOPIC && !ShareKey::is_coordinator_key(key.as_str()) {
                return failure(key, ErrorCode::InvalidRequest);
            }
            find(services.cluster, listener, self.topic, &key)
                .map(|found| found.with_error_message(Some(KafkaString::from_static(message))))
                .unwrap_or_else(|| failure(key, ErrorCode::CoordinatorNotAvailable))
        });
        let response =
            FindCoordinatorResponseData::default().with_coordinators(coordinators.collect());
        frontend.respond(services, self.call, response);
    }

    fn reject(
        self,
        frontend: &mut Frontend,
        services: &mut Services<'_>,
        error: ErrorCode,
        message: &str,
    ) {
        let coordinators = (0..).zip(self.keys).map(|(at, key)| Coordinator {
            error_message: (at < MESSAGES_PER_RESPONSE_MAX).then(|| text(message)),
            ..failure(key, error)
        });
        let response =
            FindCoordinatorResponseData::default().with_coordinators(coordinators.collect());
        frontend.respond(services, self.call, response);
    }
}

fn find(cluster: &Cluster, listener: &str, topic: &str, key: &KafkaString) -> Option<Coordinator> {
    let topic = cluster.image().topic(topic)?;
    let leader = topic
        .partition(partition_for(key.as_str(), topic.partition_count()))?
        .leader;
    let (_, endpoint, _) = cluster
        .live_brokers(listener)
        .find(|(node, ..)| *node == leader)?;
    Some(Coordinator {
        key: key.clone(),
        node_id: leader.0,
        host: text(&endpoint.host),
        port: i32::from(endpoint.port),
        ..Coordinator::default()
    })
}

fn failure(key: KafkaString, error: ErrorCode) -> Coordinator {
    Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code: error.code(),
        ..Coordinator::default()
    }
}
