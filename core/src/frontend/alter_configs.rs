//! The broker's side of AlterConfigs and IncrementalAlterConfigs. It rejects resources that name another broker, since only that
//! broker knows its own settings, and forwards the rest to the controller.

use std::convert::identity;

use super::{Call, Frontend, RequestContext, Services};
use crate::{
    cluster::ReplyTo,
    controller::{AnyRequest, ControllerRequest, decide::legacy_result, image::ResourceKind},
    ids::NodeId,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            AlterConfigsRequestData, AlterConfigsResourceResponse, AlterConfigsResponseData,
            IncrementalAlterConfigsRequestData, IncrementalAlterConfigsResponseData,
        },
    },
};

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    mut request: IncrementalAlterConfigsRequestData,
) {
    let rejected = reject_other_brokers(&mut request.resources, services.cluster.node_id(), |it| {
        (it.resource_type, &it.resource_name)
    });
    if request.resources.is_empty() && !rejected.is_empty() {
        let mut response = IncrementalAlterConfigsResponseData::default();
        complete(&mut response.responses, rejected, identity);
        return frontend.respond(services, call, response);
    }
    let request = ControllerRequest::AlterConfigs(request);
    let to = ReplyTo::AlterConfigs(call, rejected);
    services.cluster.submit(services.now, context, request, to);
}

/// Handles the non-incremental `AlterConfigs`.
pub(super) fn replace(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    mut request: AlterConfigsRequestData,
) {
    let rejected = reject_other_brokers(&mut request.resources, services.cluster.node_id(), |it| {
        (it.resource_type, &it.resource_name)
    });
    if request.resources.is_empty() {
        let mut response = AlterConfigsResponseData::default();
        complete(&mut response.responses, rejected, legacy_result);
        return frontend.respond(services, call, response);
    }
    let request = AnyRequest::ReplaceConfigs(request);
    let to = ReplyTo::AlterConfigs(call, rejected);
    services.cluster.submit(services.now, context, request, to);
}

/// Inserts the results of resources that were rejected here at their positions in the request.
pub(super) fn complete<T>(
    all: &mut Vec<T>,
    rejected: Vec<(usize, AlterConfigsResourceResponse)>,
    convert: fn(AlterConfigsResourceResponse) -> T,
) {
    let mut decided = std::mem::take(all).into_iter();
    all.reserve(decided.len() + rejected.len());
    for (at, rejection) in rejected {
        all.extend(decided.by_ref().take(at.saturating_sub(all.len())));
        all.push(convert(rejection));
    }
    all.extend(decided);
}

/// Removes the resources that name another broker and returns their results.
fn reject_other_brokers<T>(
    resources: &mut Vec<T>,
    own: NodeId,
    type_and_name: fn(&T) -> (i8, &KafkaString),
) -> Vec<(usize, AlterConfigsResourceResponse)> {
    let mut rejected = Vec::new();
    for (at, resource) in std::mem::take(resources).into_iter().enumerate() {
        let (resource_type, name) = type_and_name(&resource);
        match other_broker_error(resource_type, name.as_str(), own) {
            None => resources.push(resource),
            Some(message) => rejected.push((
                at,
                AlterConfigsResourceResponse {
                    error_code: ErrorCode::InvalidRequest.code(),
                    error_message: Some(KafkaString::from(message)),
                    resource_type,
                    resource_name: name.clone(),
                    ..AlterConfigsResourceResponse::default()
                },
            )),
        }
    }
    rejected
}

/// Returns an error message if this broker may not alter the resource.
fn other_broker_error(resource_type: i8, name: &str, own: NodeId) -> Option<String> {
    let is_broker = resource_type == ResourceKind::Broker.code();
    if !is_broker || name.is_empty() {
        return None;
    }
    match name.parse::<i32>() {
        Ok(id) if NodeId(id) == own => None,
        Ok(_) => Some(format!(
            "Unexpected broker id, expected {own}, but received {name}"
        )),
        Err(_) => Some(format!("Node id must be an integer, but it is: {name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::messages::AlterConfigsResource;

    fn resource(kind: ResourceKind, name: &str) -> AlterConfigsResource {
        AlterConfigsResource {
            resource_type: kind.code(),
            resource_name: KafkaString::from(name.to_owned()),
            ..AlterConfigsResource::default()
        }
    }

    #[test]
    fn only_other_brokers_are_rejected_and_results_keep_request_order() {
        let names = [
            (ResourceKind::Broker, "3"),
            (ResourceKind::Topic, "3"),
            (ResourceKind::Broker, "x"),
            (ResourceKind::Broker, "2"),
            (ResourceKind::Broker, ""),
        ];
        let mut request = IncrementalAlterConfigsRequestData {
            resources: names.map(|(kind, name)| resource(kind, name)).into(),
            ..IncrementalAlterConfigsRequestData::default()
        };
        let rejected = reject_other_brokers(&mut request.resources, NodeId(2), |it| {
            (it.resource_type, &it.resource_name)
        });
        let left = |request: &IncrementalAlterConfigsRequestData| {
            let named = request.resources.iter();
            named
                .map(|resource| resource.resource_name.as_str().to_owned())
                .collect::<Vec<_>>()
        };
        assert_eq!(left(&request), ["3", "2", ""]);
        let texts: Vec<_> = rejected
            .iter()
            .map(|(_, rejection)| {
                rejection
                    .error_message
                    .as_ref()
                    .unwrap()
                    .as_str()
                    .to_owned()
            })
            .collect();
        assert_eq!(
            texts,
            [
                "Unexpected broker id, expected 2, but received 3",
                "Node id must be an integer, but it is: x"
            ]
        );
        let decided = left(&request)
            .iter()
            .map(|name| AlterConfigsResourceResponse {
                resource_name: KafkaString::from(name.clone()),
                ..AlterConfigsResourceResponse::default()
            })
            .collect();
        let mut response = IncrementalAlterConfigsResponseData {
            responses: decided,
            ..IncrementalAlterConfigsResponseData::default()
        };
        complete(&mut response.responses, rejected, identity);
        let codes: Vec<_> = response
            .responses
            .iter()
            .map(|response| (response.resource_name.as_str(), response.error_code))
            .collect();
        assert_eq!(codes, [("3", 42), ("3", 0), ("x", 42), ("2", 0), ("", 0)]);
    }
}
