//! Handles ApiVersions, DescribeCluster, DescribeQuorum and DescribeConfigs.

use std::collections::BTreeMap;

use super::{Call, Frontend, RequestContext, Services, loggers, metadata};
use crate::{
    cluster::{Cluster, ReplyTo},
    controller::ControllerRequest,
    ids::NodeId,
    protocol::{
        self, ErrorCode, KafkaString, Listener,
        messages::{
            ApiVersionsRequestData, ApiVersionsResponseData, DescribeClusterBroker,
            DescribeClusterRequestData, DescribeClusterResponseData, DescribeConfigsRequestData,
            DescribeQuorumRequestData,
        },
        names_client_software,
    },
};

/// The endpoint types of DescribeCluster (KIP-919).
const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;
/// The client did not request authorized operations.
const NO_OPERATIONS: i32 = i32::MIN;
const NO_NODE: i32 = -1;

pub(super) fn api_versions(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &ApiVersionsRequestData,
) {
    let mut response = ApiVersionsResponseData {
        finalized_features_epoch: -1,
        ..ApiVersionsResponseData::default()
    };
    let (cluster_id, node_id) = protocol::extended::intended_node(call.version, request);
    if !names_client_software(call.version, request) || cluster_id.is_some() != node_id.is_some() {
        response.error_code = ErrorCode::InvalidRequest.code();
        return frontend.respond(services, call, response);
    }
    let listener = frontend.kind(call.token.connection);
    // As in Kafka, controllers do not check.
    if listener == Listener::Broker
        && let Some((cluster_id, node_id)) = cluster_id.zip(node_id)
        && (Some(cluster_id.as_str()) != services.cluster.image().reported_cluster_id()
            || node_id != services.cluster.node_id().0)
    {
        response.error_code = ErrorCode::RebootstrapRequired.code();
        return frontend.respond(services, call, response);
    }
    response.api_keys = protocol::api_versions(listener);
    services.cluster.advertise_features(&mut response);
    frontend.respond(services, call, response);
}

/// DescribeCluster on a broker listener: lists the brokers.
pub(super) fn cluster(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &DescribeClusterRequestData,
) {
    if let Some(rejection) = wrong_endpoints(call.version, request, BROKER_ENDPOINTS) {
        return frontend.respond(services, call, rejection);
    }
    let listener = frontend.listener_name(call.token.connection);
    let cluster = &*services.cluster;
    let include_fenced = request.include_fenced_brokers;
    let brokers = cluster.brokers_on(&listener);
    let brokers = brokers.filter(|(broker, _)| include_fenced || !broker.fenced);
    let nodes = brokers.map(|(broker, endpoint)| DescribeClusterBroker {
        broker_id: broker.id.0,
        host: metadata::text(&endpoint.host),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(metadata::text),
        is_fenced: broker.fenced,
        ..DescribeClusterBroker::default()
    });
    let response = described(cluster, request, nodes.collect(), cluster.controller_id());
    frontend.respond(services, call, response);
}

/// DescribeCluster on a controller listener: lists the voters with a known endpoint for that listener.
pub(super) fn controllers(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &DescribeClusterRequestData,
) {
    if let Some(rejection) = wrong_endpoints(call.version, request, CONTROLLER_ENDPOINTS) {
        return frontend.respond(services, call, rejection);
    }
    let listener = frontend.listener_name(call.token.connection);
    let cluster = &*services.cluster;
    let nodes = cluster.raft().voters().iter().filter_map(|voter| {
        let endpoints = &mut voter.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.name == listener)?;
        Some(DescribeClusterBroker {
            broker_id: voter.id.0,
            host: metadata::text(&endpoint.host),
            port: i32::from(endpoint.port),
            ..DescribeClusterBroker::default()
        })
    });
    let response = described(
        cluster,
        request,
        nodes.collect(),
        cluster.raft().leader_id(),
    );
    frontend.respond(services, call, response);
}

/// Fills the fields common to both endpoint types. An unlisted controller's id is omitted, since the client could not reach it.
fn described(
    cluster: &Cluster,
    request: &DescribeClusterRequestData,
    nodes: Vec<DescribeClusterBroker>,
    controller: Option<NodeId>,
) -> DescribeClusterResponseData {
    let is_listed = |id: &NodeId| nodes.iter().any(|node| node.broker_id == id.0);
    DescribeClusterResponseData {
        endpoint_type: request.endpoint_type,
        cluster_id: metadata::text(cluster.image().reported_cluster_id().unwrap_or_default()),
        controller_id: controller.filter(is_listed).map_or(NO_NODE, |id| id.0),
        brokers: nodes,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            metadata::cluster_operations()
        } else {
            NO_OPERATIONS
        },
        ..DescribeClusterResponseData::default()
    }
}

/// Rejects an endpoint type that this listener does not serve.
fn wrong_endpoints(
    version: i16,
    request: &DescribeClusterRequestData,
    here: i8,
) -> Option<DescribeClusterResponseData> {
    let name = |kind| match kind {
        BROKER_ENDPOINTS => Some("BROKER"),
        CONTROLLER_ENDPOINTS => Some("CONTROLLER"),
        _ => None,
    };
    let requested = request.endpoint_type;
    if requested == here {
        return None;
    }
    let (code, message) = match (name(requested), name(here)) {
        (Some(requested), Some(here)) => (
            ErrorCode::MismatchedEndpointType,
            format!(
                "The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {requested}"
            ),
        ),
        _ => (
            ErrorCode::UnsupportedEndpointType,
            format!("Unsupported endpoint type {requested}"),
        ),
    };
    // Version 0 has no endpoint type, and always requests brokers.
    let code = if version == 0 {
        ErrorCode::InvalidRequest
    } else {
        code
    };
    Some(DescribeClusterResponseData {
        error_code: code.code(),
        error_message: Some(KafkaString::from(message)),
        endpoint_type: BROKER_ENDPOINTS,
        cluster_authorized_operations: NO_OPERATIONS,
        ..DescribeClusterResponseData::default()
    })
}

/// DescribeQuorum on a controller listener. Only the quorum leader can serve it; brokers forward it there.
pub(super) fn quorum(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: DescribeQuorumRequestData,
) {
    match frontend.kind(call.token.connection) {
        Listener::Broker => {
            let request = ControllerRequest::DescribeQuorum(request, call.version);
            let reply_to = ReplyTo::Call(call);
            services
                .cluster
                .submit(services.now, context, request, reply_to);
        }
        Listener::Controller => {
            let cluster = &*services.cluster;
            let response = cluster.describe_quorum(services.now, &request, call.version);
            frontend.respond(services, call, response);
        }
    }
}

pub(super) fn configs(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &DescribeConfigsRequestData,
) {
    let mut response = services.cluster.describe_configs(request);

    // The loggers are this node's own, and no part of the metadata.
    let is_logger = |resource_type: i8| resource_type == loggers::RESOURCE_TYPE;
    let resources = (request.resources.iter()).filter(|it| is_logger(it.resource_type));
    let resources = BTreeMap::from_iter(resources.map(|it| (it.resource_name.as_str(), it)));
    for result in (response.results.iter_mut()).filter(|it| is_logger(it.resource_type)) {
        if let Some(resource) = resources.get(result.resource_name.as_str()) {
            *result = (frontend.loggers).describe(services.cluster.node_id(), resource);
        }
    }
    frontend.respond(services, call, response);
}
