//! The broker's side of AlterConfigs and IncrementalAlterConfigs. It rejects resources that name another broker or a wrong log
//! directory, since only a broker knows its own settings. It alters its own loggers, and forwards the rest to the controller.

use std::convert::identity;

use super::{Call, Frontend, RequestContext, Services, log_dirs, loggers};
use crate::{
    cluster::ReplyTo,
    config::{broker_keys, validate_cordoned},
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
    let rejected = decide_here(&mut request.resources, |it| match it.resource_type {
        loggers::RESOURCE_TYPE => Some(frontend.loggers.alter(services, it, request.validate_only)),
        resource_type => {
            // Operations 1 and 3 remove entries.
            let added = it
                .configs
                .iter()
                .filter(|it| !matches!(it.config_operation, 1 | 3));
            let added = added.map(|it| (&it.name, &it.value));
            reject_foreign(services, resource_type, &it.resource_name, added)
        }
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
    let rejected = decide_here(&mut request.resources, |it| {
        let configs = it.configs.iter().map(|it| (&it.name, &it.value));
        reject_foreign(services, it.resource_type, &it.resource_name, configs)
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

/// Inserts the results of resources that were decided here at their positions in the request.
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

/// Returns whether a request is for this node alone, so that a controller listener serves it like a broker's.
pub(super) fn names_only_loggers(request: &IncrementalAlterConfigsRequestData) -> bool {
    let mut resources = request.resources.iter();
    !request.resources.is_empty() && resources.all(|it| it.resource_type == loggers::RESOURCE_TYPE)
}

/// Removes the resources for which `decide` has a result, and returns those results with their positions.
fn decide_here<T>(
    resources: &mut Vec<T>,
    mut decide: impl FnMut(&T) -> Option<AlterConfigsResourceResponse>,
) -> Vec<(usize, AlterConfigsResourceResponse)> {
    let mut decided = Vec::new();
    for (at, resource) in std::mem::take(resources).into_iter().enumerate() {
        match decide(&resource) {
            None => resources.push(resource),
            Some(result) => decided.push((at, result)),
        }
    }
    decided
}

fn reject_foreign<'a>(
    services: &Services<'_>,
    resource_type: i8,
    name: &KafkaString,
    mut configs: impl Iterator<Item = (&'a KafkaString, &'a Option<KafkaString>)>,
) -> Option<AlterConfigsResourceResponse> {
    if resource_type != ResourceKind::Broker.code() || name.is_empty() {
        return None;
    }
    let own = services.cluster.node_id();
    let message = match name.as_str().parse::<i32>() {
        Ok(id) if NodeId(id) == own => {
            let cordoned = broker_keys::CORDONED_LOG_DIRS.name();
            let list = configs
                .find(|(name, _)| name.as_str() == cordoned)?
                .1
                .as_ref()?;
            let error = validate_cordoned(list.as_str(), &log_dirs::path(services)).err()?;
            format!("{:.4096}", error.message())
        }
        Ok(_) => format!("Unexpected broker id, expected {own}, but received {name}"),
        Err(_) => format!("Node id must be an integer, but it is: {name}"),
    };
    Some(AlterConfigsResourceResponse {
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: Some(KafkaString::from(message)),
        resource_type,
        resource_name: name.clone(),
        ..AlterConfigsResourceResponse::default()
    })
}
