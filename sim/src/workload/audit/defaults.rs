//! Topics that are created on first use, and the configs of brokers and groups.
//!
//! Every attempt sets the same harmless values, so a delayed request of an earlier one changes nothing.

use seedlog_core::protocol::{ErrorCode, messages as m};

use super::{
    Auditor,
    script::{Connection, Step, equal, expect_error, only, succeeded},
    text, topics,
};

type Resource<'a> = (i8, &'a str);

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const GROUP: i8 = 32;
const INDEX_BYTES: &str = "log.index.size.max.bytes";
const SESSION: &str = "consumer.session.timeout.ms";

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let (broker, name) = (&auditor.any_broker().await?, &auditor.name.clone());
    let id = &(broker.node + 1).to_string();
    let settings: [(Resource<'_>, &str, &str); 3] = [
        ((BROKER, ""), INDEX_BYTES, "9000000"),
        ((BROKER, id), INDEX_BYTES, "8000000"),
        ((GROUP, name), SESSION, "50000"),
    ];
    for (resource, key, value) in settings {
        succeeded(set(broker, resource, key, value).await?)?;
    }
    expect_error(
        set(broker, (BROKER, id), "node.id", "9").await?,
        ErrorCode::InvalidRequest,
        "a read-only config is not changed",
    )?;
    expect_error(
        set(broker, (GROUP, name), SESSION, "1").await?,
        ErrorCode::InvalidConfig,
        "a group's config stays within the broker's bounds",
    )?;

    auditor.has_topic = true;
    let topics = Some(vec![message!(m::MetadataRequestTopic {
        name: Some(text(name))
    })]);
    broker
        .call(
            12,
            &message!(m::MetadataRequestData {
                topics,
                allow_auto_topic_creation: true
            }),
        )
        .await?;
    // A broker applies metadata in order, so with the topic it has the configs.
    topics::await_partitions(broker, name, 1).await?;
    for (resource, key, value) in settings {
        equal(
            get(broker, resource, key).await?.as_str(),
            value,
            "a config has the value that was set",
        )?;
    }
    equal(
        get(broker, (TOPIC, name), "segment.index.bytes")
            .await?
            .as_str(),
        "8000000",
        "a topic inherits its broker's config before the cluster's",
    )
}

pub(super) async fn take_over_store(auditor: &mut Auditor) -> Step {
    let broker = &auditor.any_broker().await?;
    // Above any claim that a run reaches.
    succeeded(
        set(
            broker,
            (BROKER, ""),
            "seedlog.remote.storage.takeover",
            "1000000",
        )
        .await?,
    )
}

pub(super) async fn set(
    broker: &Connection,
    resource: Resource<'_>,
    key: &str,
    value: &str,
) -> Step<i16> {
    alter(broker, resource, key, Some(value)).await
}

/// Sets a config, or deletes it.
pub(super) async fn alter(
    broker: &Connection,
    (resource_type, name): Resource<'_>,
    key: &str,
    value: Option<&str>,
) -> Step<i16> {
    // Operation 0 sets and 1 deletes.
    let configs = vec![message!(m::AlterableConfig {
        name: text(key),
        config_operation: value.is_none().into(),
        value: value.map(text)
    })];
    let resources = vec![message!(m::AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        configs
    })];
    let request = message!(m::IncrementalAlterConfigsRequestData { resources });
    Ok(only(broker.call(1, &request).await?.responses)?.error_code)
}

pub(super) async fn get(broker: &Connection, resource: Resource<'_>, key: &str) -> Step<String> {
    let described = describe(broker, resource, key).await?;
    Ok(only(described.into_iter().collect())?.0)
}

/// Returns the value and the source of a config. An internal one is listed only while it is set.
pub(super) async fn describe(
    broker: &Connection,
    (resource_type, name): Resource<'_>,
    key: &str,
) -> Step<Option<(String, i8)>> {
    let resources = vec![message!(m::DescribeConfigsResource {
        resource_type,
        resource_name: text(name),
        configuration_keys: Some(vec![text(key)])
    })];
    let request = message!(m::DescribeConfigsRequestData { resources });
    let result = only(broker.call(4, &request).await?.results)?;
    succeeded(result.error_code)?;
    if result.configs.is_empty() {
        return Ok(None);
    }
    let config = only(result.configs)?;
    let value = config.value.unwrap_or_default().to_string();
    Ok(Some((value, config.config_source)))
}
