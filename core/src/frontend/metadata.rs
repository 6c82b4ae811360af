//! Metadata: brokers, topics, partitions and their leaders; creates missing topics where that is allowed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Call, Frontend, RequestContext, Services, quotas};
pub(super) use crate::protocol::text;
use crate::{
    cluster::{Cluster, ReplyTo},
    controller::{
        ControllerRequest,
        decide::{creatable, invalid_topic_name, is_internal_topic},
        image::{PartitionImage, TopicImage},
    },
    ids::{NodeId, Uuid},
    protocol::{
        ErrorCode, KafkaString, KafkaUuid,
        messages::{
            CreateTopicsRequestData, MetadataRequestData, MetadataRequestTopic,
            MetadataResponseBroker, MetadataResponseData, MetadataResponsePartition,
            MetadataResponseTopic,
        },
    },
};

/// Operations on a topic that a client may do without an authorizer: all that Kafka knows for topics (KIP-430).
pub(super) const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
/// The same for the cluster resource.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;
/// The client did not request authorized operations.
const NO_OPERATIONS: i32 = i32::MIN;
const NO_NODE: i32 = -1;
const LISTENER_NOT_FOUND_SINCE: i16 = 6;

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: MetadataRequestData,
) {
    let mut missing = missing_topics(services.cluster, call, &request);
    for name in missing
        .extract_if(.., |name| services.cluster.is_coordinated(name))
        .collect::<Vec<_>>()
    {
        frontend
            .coordinators
            .create_topic(services, call, context, &name);
    }
    if !services.cluster.is_led() {
        missing.clear();
    }
    quotas::mutations::limit_auto_creation(frontend, services, call, context, &mut missing);
    if missing.is_empty() {
        return respond(frontend, services, call, &request, &BTreeMap::new());
    }
    let now = services.now;
    let reply_to = ReplyTo::Metadata(Box::new((call, request)));
    let layers = services.cluster.layers();
    let request = CreateTopicsRequestData {
        topics: missing
            .iter()
            .map(|name| creatable(&layers, name))
            .collect(),
        timeout_ms: 30_000,
        ..CreateTopicsRequestData::default()
    };
    frontend.begin_auto_creation_audit(now.instant, call, context, &request);
    let request = ControllerRequest::CreateTopics(request);
    services.cluster.submit(now, context, request, reply_to);
}

/// Responds after topic auto-creation. `rejected` has the errors of the topics that were not created.
pub(super) fn respond(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &MetadataRequestData,
    rejected: &BTreeMap<String, ErrorCode>,
) {
    let listener = frontend.listener_name(call.token.connection);
    let cluster = &*services.cluster;
    let mut response = MetadataResponseData {
        brokers: brokers(cluster, &listener),
        cluster_id: cluster.image().reported_cluster_id().map(text),
        controller_id: cluster.controller_id().map_or(NO_NODE, |id| id.0),
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            CLUSTER_OPERATIONS
        } else {
            NO_OPERATIONS
        },
        ..MetadataResponseData::default()
    };
    let view = View {
        cluster,
        version: call.version,
        reachable: cluster.live_brokers(&listener).map(|(id, ..)| id).collect(),
    };
    let operations = if request.include_topic_authorized_operations {
        TOPIC_OPERATIONS
    } else {
        NO_OPERATIONS
    };
    let topics = match wanted(call, request) {
        Wanted::All => cluster
            .image()
            .topics()
            .map(|topic| view.found(topic))
            .collect(),
        Wanted::These(topics) => {
            // As in Kafka, a repeated topic is described once. The name is ignored if there is an id.
            let mut seen = BTreeSet::new();
            let is_new = |topic: &&MetadataRequestTopic| {
                let id = Uuid::from(topic.topic_id);
                let name = topic.name.as_ref().filter(|_| id == Uuid::ZERO);
                seen.insert((id, name.map_or("", KafkaString::as_str).to_owned()))
            };
            let topics: Vec<_> = topics.iter().filter(is_new).collect();
            topics
                .into_iter()
                .map(|topic| view.topic_response(topic, rejected))
                .collect()
        }
    };
    response.topics = topics;
    for topic in &mut response.topics {
        topic.topic_authorized_operations = operations;
    }
    frontend.respond(services, call, response);
}

enum Wanted<'a> {
    All,
    These(&'a [MetadataRequestTopic]),
}

/// Null requests all topics. In version 0, which has no null, the empty list does.
fn wanted(call: Call, request: &MetadataRequestData) -> Wanted<'_> {
    match request.topics.as_deref() {
        None => Wanted::All,
        Some([]) if call.version == 0 => Wanted::All,
        Some(topics) => Wanted::These(topics),
    }
}

/// Returns the requested topics that do not exist and may be auto-created.
fn missing_topics(cluster: &Cluster, call: Call, request: &MetadataRequestData) -> Vec<String> {
    let allowed = call.version < 4 || request.allow_auto_topic_creation;
    if !allowed || !cluster.settings.auto_create_topics_enable {
        return Vec::new();
    }
    let Wanted::These(topics) = wanted(call, request) else {
        return Vec::new();
    };
    let mut missing: Vec<String> = topics
        .iter()
        .filter(|topic| Uuid::from(topic.topic_id) == Uuid::ZERO)
        .filter_map(|topic| topic.name.as_ref())
        .map(|name| name.as_str().to_owned())
        .filter(|name| cluster.image().topic(name).is_none())
        .collect();
    missing.sort();
    missing.dedup();
    missing
}

/// The cluster as it looks over the listener that a client used.
struct View<'a> {
    cluster: &'a Cluster,
    version: i16,
    /// The live brokers that have the listener.
    reachable: BTreeSet<NodeId>,
}

impl View<'_> {
    fn topic_response(
        &self,
        wanted: &MetadataRequestTopic,
        rejected: &BTreeMap<String, ErrorCode>,
    ) -> MetadataResponseTopic {
        let image = self.cluster.image();
        let id = Uuid::from(wanted.topic_id);
        let mut topic_response = MetadataResponseTopic::default();
        if id != Uuid::ZERO {
            if let Some(topic) = image.topic_by_id(id) {
                return self.found(topic);
            }
            topic_response.topic_id = wanted.topic_id;
            topic_response.error_code = ErrorCode::UnknownTopicId.code();
            // The name is nullable only from version 12.
            topic_response.name = (self.version < 12).then(KafkaString::default);
            return topic_response;
        }
        let name = wanted.name.as_ref().map_or("", KafkaString::as_str);
        if let Some(topic) = image.topic(name) {
            return self.found(topic);
        }
        topic_response.name = Some(text(name));
        topic_response.topic_id = KafkaUuid::ZERO;
        topic_response.is_internal = is_internal_topic(name);
        let code = match rejected.get(name) {
            Some(code) => *code,
            None if invalid_topic_name(name).is_none() => ErrorCode::UnknownTopicOrPartition,
            None => ErrorCode::InvalidTopicException,
        };
        topic_response.error_code = code.code();
        topic_response
    }

    fn found(&self, topic: &Arc<TopicImage>) -> MetadataResponseTopic {
        MetadataResponseTopic {
            name: Some(text(topic.name().as_str())),
            topic_id: topic.id().into(),
            is_internal: is_internal_topic(topic.name().as_str()),
            partitions: topic
                .partitions()
                .iter()
                .zip(0..)
                .map(|(partition, index)| self.partition(partition, index))
                .collect(),
            ..MetadataResponseTopic::default()
        }
    }

    fn partition(&self, partition: &PartitionImage, index: i32) -> MetadataResponsePartition {
        // Version 0 clients expect every broker id to be in the list of live brokers.
        let is_named = |node: &&NodeId| self.version > 0 || self.reachable.contains(node);
        let ids = |nodes: &[NodeId]| -> Vec<i32> {
            nodes.iter().filter(is_named).map(|node| node.0).collect()
        };
        let offline = partition.replicas.iter();
        let offline = offline.filter(|node| {
            !self.reachable.contains(node)
                || self.cluster.image().is_reported_offline(partition, **node)
        });
        let mut topic_response = MetadataResponsePartition {
            partition_index: index,
            leader_id: partition.leader.0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            offline_replicas: offline.map(|node| node.0).collect(),
            ..MetadataResponsePartition::default()
        };
        let is_whole = topic_response.replica_nodes.len() == partition.replicas.len();
        if !self.reachable.contains(&partition.leader) {
            topic_response.leader_id = NO_NODE;
            topic_response.error_code = self.missing_leader(partition.leader).code();
        } else if !is_whole {
            topic_response.error_code = ErrorCode::ReplicaNotAvailable.code();
        }
        topic_response
    }

    /// Returns the error for a leader that is missing or lacks the client's listener.
    fn missing_leader(&self, leader: NodeId) -> ErrorCode {
        let is_registered = self.cluster.image().broker(leader).is_some();
        if is_registered && self.version >= LISTENER_NOT_FOUND_SINCE {
            ErrorCode::ListenerNotFound
        } else {
            ErrorCode::LeaderNotAvailable
        }
    }
}

/// Lists the live brokers with their endpoints for the client's listener.
fn brokers(cluster: &Cluster, listener: &str) -> Vec<MetadataResponseBroker> {
    cluster
        .live_brokers(listener)
        .map(|(id, endpoint, rack)| MetadataResponseBroker {
            node_id: id.0,
            host: text(&endpoint.host),
            port: i32::from(endpoint.port),
            rack: rack.map(text),
            ..MetadataResponseBroker::default()
        })
        .collect()
}

pub(super) const fn cluster_operations() -> i32 {
    CLUSTER_OPERATIONS
}
