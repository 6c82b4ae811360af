//! `seedlog config --group`.

use seedlog_core::{
    client::ConfigChange,
    protocol::messages::{
        DescribeConfigsRequestData, IncrementalAlterConfigsRequestData,
        describe_configs_request::DescribeConfigsResource,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
};

use super::{
    bootstrap::{Bootstrap, CommandError},
    listing::{Listing, print_listing},
    output::print,
    session::{Session, check, wire},
};

const GROUP_RESOURCE: i8 = 32;
const DELETE: i8 = 1;
const GROUP_SOURCE: i8 = 8;

pub(crate) async fn alter(
    bootstrap: &Bootstrap,
    group: &str,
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
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(wire(group))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    Session::new(bootstrap)?
        .request(None, &request, |response| {
            let mut results = response.responses.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    Ok(print(format_args!(
        "Altered the configs of group {group}."
    ))?)
}

pub(crate) async fn list(listing: &Listing, group: &str, all: bool) -> Result<(), CommandError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(wire(group))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
    let response = Session::new(&listing.bootstrap)?
        .request(None, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    let mut configs: Vec<_> = response.results.iter().flat_map(|it| &it.configs).collect();
    configs.sort_by_key(|it| it.name.as_str());
    let rows = configs.into_iter().filter_map(|it| {
        let source = if it.config_source == GROUP_SOURCE {
            "group"
        } else {
            all.then_some("default")?
        };
        Some([
            it.name.as_str().into(),
            source.into(),
            it.value.as_ref().map(ToString::to_string).into(),
        ])
    });
    print_listing(listing, ["name", "source", "value"], rows)
}
