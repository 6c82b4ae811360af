//! Kafka's broker loggers: the log levels of this node, which last until it stops. The driver applies them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Frontend, RequestContext, Services};
use crate::{
    controller::decide::ApiError,
    effect::Effect,
    event::{Event, ReceivedRequest},
    ids::NodeId,
    protocol::{
        ApiKey, ErrorCode,
        messages::{
            AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig,
            DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
        },
        text,
    },
};

/// Kafka's type of config resource.
pub(super) const RESOURCE_TYPE: i8 = 8;
/// Kafka's source `DYNAMIC_BROKER_LOGGER_CONFIG`.
const SOURCE: i8 = 6;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) const LEVELS: [&str; 7] = ["DEBUG", "ERROR", "FATAL", "INFO", "OFF", "TRACE", "WARN"];

const ROOT: &str = "root";
const AUDIT: &str = "seedlog::audit";
const REQUESTS: &str = "seedlog::request";

/// These exist besides those that the node was started with.
const LOGGERS: [&str; 8] = [
    ROOT,
    REQUESTS,
    "seedlog::files",
    "seedlog::logging",
    "seedlog::monitor",
    "seedlog::registry",
    "seedlog::remote",
    "seedlog::shard",
];

/// Empty unless the driver can change its log levels.
#[derive(Debug, Default)]
pub(crate) struct Loggers {
    names: BTreeSet<String>,
    /// A logger without a level inherits that of its longest prefix, or the root's.
    levels: BTreeMap<String, String>,
    logs_requests: bool,
}

impl Loggers {
    pub(crate) fn start(&mut self, levels: Vec<(String, String)>) {
        self.levels = levels.into_iter().collect();

        // Nobody can hide a change by lowering the root's level first.
        let audit = self.level(AUDIT).to_owned();
        self.levels.insert(AUDIT.to_owned(), audit);
        self.names = BTreeSet::from_iter(self.levels.keys().cloned());
        self.names.extend(LOGGERS.map(str::to_owned));
        self.on_change();
    }

    /// Requests are too many to follow from a general level, so only their own logger turns them on.
    fn on_change(&mut self) {
        let level = self.levels.entry(REQUESTS.to_owned());
        let level = level.or_insert_with(|| "INFO".to_owned());
        self.logs_requests = ["DEBUG", "TRACE"].contains(&level.as_str());
    }

    fn level(&self, name: &str) -> &str {
        let prefixes = self.levels.iter();
        let mut prefixes = prefixes.filter(|(prefix, _)| name.starts_with(prefix.as_str()));
        let level = prefixes.next_back().map(|(_, level)| level);
        level
            .or_else(|| self.levels.get(ROOT))
            .map_or("OFF", |it| it)
    }

    pub(super) fn describe(
        &self,
        own: NodeId,
        resource: &DescribeConfigsResource,
    ) -> DescribeConfigsResult {
        let mut result = DescribeConfigsResult::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        if let Err(error) = check_node(own, resource.resource_name.as_str()) {
            result.error_code = error.code.code();
            result.error_message = error.message.as_deref().map(text);
            return result;
        }

        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let is_wanted =
            |name: &&String| keys.is_empty() || keys.iter().any(|it| it.as_str() == *name);
        let configs = self.names.iter().filter(is_wanted).map(|name| {
            DescribeConfigsResourceResult::default()
                .with_name(text(name))
                .with_value(Some(text(self.level(name))))
                .with_config_source(SOURCE)
        });
        result.with_configs(configs.collect())
    }

    /// Applies all changes of a resource, or none.
    pub(super) fn alter(
        &mut self,
        services: &mut Services<'_>,
        resource: &AlterConfigsResource,
        validate_only: bool,
    ) -> AlterConfigsResourceResponse {
        let mut result = AlterConfigsResourceResponse::default()
            .with_resource_type(RESOURCE_TYPE)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(None);
        let checked = check_node(services.cluster.node_id(), resource.resource_name.as_str())
            .and_then(|()| resource.configs.iter().try_for_each(|it| self.check(it)));
        if let Err(error) = checked {
            result.error_code = error.code.code();
            result.error_message = error.message.as_deref().map(text);
            return result;
        }
        if validate_only || resource.configs.is_empty() {
            return result;
        }

        for config in &resource.configs {
            let name = config.name.as_str();
            match config
                .value
                .as_ref()
                .filter(|_| config.config_operation == SET)
            {
                Some(level) => self.levels.insert(name.to_owned(), level.to_string()),
                None => self.levels.remove(name),
            };
        }
        self.on_change();
        let event = Event::LogLevelsChanged(Vec::from_iter(self.levels.clone()));
        services.outputs.push_back(Effect::Event(event));
        result
    }

    fn check(&self, config: &AlterableConfig) -> Result<(), ApiError> {
        let name = config.name.as_str();
        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
        let forbidden = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        if !self.names.contains(name) {
            return invalid(format!("Logger {name:.100} does not exist!"));
        }
        if name.starts_with(AUDIT) {
            return forbidden(format!("Only SEEDLOG_LOG sets the level of {AUDIT}."));
        }

        match (config.config_operation, &config.value) {
            (SET, Some(level)) if LEVELS.contains(&level.as_str()) => Ok(()),
            (SET, Some(level)) => invalid(format!(
                "{:.100} is no log level. The levels are {}.",
                level.as_str(),
                LEVELS.join(", ")
            )),
            (DELETE, _) if name == ROOT => forbidden("The root logger needs a level.".to_owned()),
            (DELETE, _) => Ok(()),
            _ => forbidden(format!("The level of {name} can only be set or deleted.")),
        }
    }
}

fn check_node(own: NodeId, name: &str) -> Result<(), ApiError> {
    if name.parse() == Ok(own.0) {
        return Ok(());
    }
    let message = format!("This is node {own}. It has no loggers of \"{name:.100}\".");
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

impl Frontend {
    #[inline]
    pub(super) fn log_request(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        context: &RequestContext,
        (api, bytes): (ApiKey, usize),
    ) {
        if self.loggers.logs_requests
            && self
                .connections
                .client_entry(call.token.connection)
                .is_some()
        {
            let request = ReceivedRequest {
                requester: self.requester(call, context),
                api,
                version: call.version,
                correlation_id: call.correlation_id,
                bytes,
            };
            let event = Event::RequestReceived(Box::new(request));
            services.outputs.push_back(Effect::Event(event));
        }
    }
}
