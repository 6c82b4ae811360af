//! The config requests for the resource types that the admin client does not know: groups and loggers.

use seedlog_core::{
    client::ConfigChange,
    ids::NodeId,
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, DescribeConfigsRequestData, DescribeConfigsResource,
        DescribeConfigsResourceResult, IncrementalAlterConfigsRequestData,
    },
};

use super::{
    bootstrap::CommandError,
    session::{Session, check, wire},
};

const DELETE: i8 = 1;

pub(crate) struct Resource {
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    /// The broker to ask, if not any.
    pub(crate) broker: Option<NodeId>,
}

impl Resource {
    pub(crate) async fn alter(
        &self,
        session: &mut Session<'_>,
        changes: Vec<(String, ConfigChange)>,
    ) -> Result<(), CommandError> {
        let configs = changes.into_iter().map(|(name, change)| {
            let config = AlterableConfig::default().with_name(name.into());
            match change {
                ConfigChange::Set(value) => config.with_value(Some(value.into())),
                _ => config.with_config_operation(DELETE).with_value(None),
            }
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(self.resource_type)
            .with_resource_name(wire(&self.name))
            .with_configs(configs.collect());

        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
        let response = session.request(self.broker, &request, |response| {
            let mut results = response.responses.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        });
        response.await.map(drop)
    }

    /// Returns the configs by name.
    pub(crate) async fn describe(
        &self,
        session: &mut Session<'_>,
    ) -> Result<Vec<DescribeConfigsResourceResult>, CommandError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(self.resource_type)
            .with_resource_name(wire(&self.name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
        let response = session.request(self.broker, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        });

        let mut configs = Vec::from_iter(
            response
                .await?
                .results
                .into_iter()
                .flat_map(|it| it.configs),
        );
        configs.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
        Ok(configs)
    }
}
