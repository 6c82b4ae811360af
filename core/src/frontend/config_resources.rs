//! ListConfigResources: the topics, brokers and groups whose configs can be described.

use super::{Call, Frontend, Services};
use crate::{
    controller::decide::ConfigTarget,
    protocol::{
        ErrorCode,
        messages::{
            ListConfigResourcesRequestData, ListConfigResourcesResponseData,
            list_config_resources_response::ConfigResource,
        },
    },
};

/// Lists the resources of the requested types; no type means all.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &ListConfigResourcesRequestData,
) {
    let mut response = ListConfigResourcesResponseData::default();
    let types = &request.resource_types;
    let is_known = |code: &i8| {
        ConfigTarget::from_code(*code).is_some() || ConfigTarget::OTHER_CODES.contains(code)
    };
    if !types.iter().all(is_known) {
        response.error_code = ErrorCode::UnsupportedVersion.code();
        return frontend.respond(services, call, response);
    }
    let listener = frontend.listener_name(call.token.connection);
    let cluster = &*services.cluster;
    let image = cluster.image();
    // Version 0 lists only client metrics subscriptions.
    let is_requested = |target: &ConfigTarget| {
        call.version > 0 && (types.is_empty() || types.contains(&target.code()))
    };
    for target in ConfigTarget::ALL.into_iter().filter(is_requested) {
        let names: Vec<String> = match target {
            ConfigTarget::Group => image.configured_groups().map(str::to_owned).collect(),
            ConfigTarget::Broker => cluster
                .brokers_on(&listener)
                .map(|(broker, _)| broker.id.to_string())
                .collect(),
            ConfigTarget::Topic => image
                .topics()
                .map(|topic| topic.name().as_str().to_owned())
                .collect(),
        };
        let resource = |name: String| {
            ConfigResource::default()
                .with_resource_name(name.into())
                .with_resource_type(target.code())
        };
        response
            .config_resources
            .extend(names.into_iter().map(resource));
    }
    frontend.respond(services, call, response);
}
