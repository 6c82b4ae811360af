//! `AlterConfigs`: an incremental change that also deletes every config that the request does not name.

use std::collections::BTreeSet;

use super::{ConfigTarget, Decision, DecisionContext, alter_configs, topic_rules::PROTECTED};
use crate::{
    controller::{image::MetadataImage, messages::wire_string},
    protocol::messages::{
        AlterConfigsRequestData, AlterConfigsResource, AlterConfigsResourceResponse,
        AlterConfigsResponseData, AlterableConfig, IncrementalAlterConfigsRequestData,
        alter_configs_request, alter_configs_response,
    },
};

const SET: i8 = 0;
const DELETE: i8 = 1;

pub(crate) fn replace_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &AlterConfigsRequestData,
) -> Decision<AlterConfigsResponseData> {
    let mut seen = BTreeSet::new();
    let resources = request.resources.iter().map(|resource| {
        // A repeated resource is rejected anyway; expanding each repetition would multiply the size of the request.
        let is_first = seen.insert((resource.resource_type, resource.resource_name.as_str()));
        AlterConfigsResource::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_configs(if is_first {
                operations(image, resource)
            } else {
                Vec::new()
            })
    });
    let incremental = IncrementalAlterConfigsRequestData::default()
        .with_resources(resources.collect())
        .with_validate_only(request.validate_only);
    alter_configs(image, context, &incremental).map(|reply| {
        let results = reply.responses.into_iter().map(legacy_result);
        AlterConfigsResponseData::default().with_responses(results.collect())
    })
}

fn operations(
    image: &MetadataImage,
    resource: &alter_configs_request::AlterConfigsResource,
) -> Vec<AlterableConfig> {
    let operation = |operation, name: &str, value| {
        AlterableConfig::default()
            .with_config_operation(operation)
            .with_name(wire_string(name))
            .with_value(value)
    };
    let configs = || resource.configs.iter();
    let named: BTreeSet<&str> = configs().map(|config| config.name.as_str()).collect();
    let deleted = ConfigTarget::from_code(resource.resource_type)
        .into_iter()
        .flat_map(|target| {
            target
                .configs(image, resource.resource_name.as_str())
                .keys()
        })
        // A tool that has never heard of the protection must not lift it.
        .filter(|name| !named.contains(name.as_str()) && *name != PROTECTED)
        .map(|name| operation(DELETE, name, None));
    configs()
        .map(|config| operation(SET, config.name.as_str(), config.value.clone()))
        .chain(deleted)
        .collect()
}

/// Converts one result of `IncrementalAlterConfigs` to its twin in `AlterConfigs`.
pub(crate) fn legacy_result(
    result: AlterConfigsResourceResponse,
) -> alter_configs_response::AlterConfigsResourceResponse {
    alter_configs_response::AlterConfigsResourceResponse::default()
        .with_error_code(result.error_code)
        .with_error_message(result.error_message)
        .with_resource_type(result.resource_type)
        .with_resource_name(result.resource_name)
}
