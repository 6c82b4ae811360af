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
    let refused = refuse_strangers(&mut request.resources, services.cluster.node_id(), |it| {
        (it.resource_type, &it.resource_name)
    });
    if request.resources.is_empty() && !refused.is_empty() {
        let mut response = IncrementalAlterConfigsResponseData::default();
        complete(&mut response.responses, refused, identity);
        return frontend.answer(services, call, response);
    }
    let request = ControllerRequest::AlterConfigs(request);
    let to = ReplyTo::AlterConfigs(call, refused);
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
    let refused = refuse_strangers(&mut request.resources, services.cluster.node_id(), |it| {
        (it.resource_type, &it.resource_name)
    });
    if request.resources.is_empty() {
        let mut response = AlterConfigsResponseData::default();
        complete(&mut response.responses, refused, legacy_result);
        return frontend.answer(services, call, response);
    }
    let request = AnyRequest::ReplaceConfigs(request);
    let to = ReplyTo::AlterConfigs(call, refused);
    services.cluster.submit(services.now, context, request, to);
}

/// Inserts the results of resources that were rejected here at their positions in the request.
pub(super) fn complete<T>(
    all: &mut Vec<T>,
    refused: Vec<(usize, AlterConfigsResourceResponse)>,
    convert: fn(AlterConfigsResourceResponse) -> T,
) {
    let mut decided = std::mem::take(all).into_iter();
    all.reserve(decided.len() + refused.len());
    for (at, refusal) in refused {
        all.extend(decided.by_ref().take(at.saturating_sub(all.len())));
        all.push(convert(refusal));
    }
    all.extend(decided);
}

/// Removes the resources that name another broker and returns their results.
fn refuse_strangers<T>(
    resources: &mut Vec<T>,
    own: NodeId,
    type_and_name: fn(&T) -> (i8, &KafkaString),
) -> Vec<(usize, AlterConfigsResourceResponse)> {
    let mut refused = Vec::new();
    for (at, resource) in std::mem::take(resources).into_iter().enumerate() {
        let (resource_type, name) = type_and_name(&resource);
        match stranger(resource_type, name.as_str(), own) {
            None => resources.push(resource),
            Some(message) => refused.push((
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
    refused
}

/// Returns an error message if this broker may not alter the resource.
fn stranger(resource_type: i8, name: &str, own: NodeId) -> Option<String> {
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
    fn only_what_names_another_broker_is_refused_and_answers_stand_in_the_order_asked() {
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
        let refused = refuse_strangers(&mut request.resources, NodeId(2), |it| {
            (it.resource_type, &it.resource_name)
        });
        let left = |request: &IncrementalAlterConfigsRequestData| {
            let named = request.resources.iter();
            named
                .map(|resource| resource.resource_name.as_str().to_owned())
                .collect::<Vec<_>>()
        };
        assert_eq!(left(&request), ["3", "2", ""]);
        let texts: Vec<_> = refused
            .iter()
            .map(|(_, refusal)| refusal.error_message.as_ref().unwrap().as_str().to_owned())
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
        complete(&mut response.responses, refused, identity);
        let codes: Vec<_> = response
            .responses
            .iter()
            .map(|response| (response.resource_name.as_str(), response.error_code))
            .collect();
        assert_eq!(codes, [("3", 42), ("3", 0), ("x", 42), ("2", 0), ("", 0)]);
    }
}
