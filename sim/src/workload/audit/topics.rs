//! The life of a topic.
//!
//! A broker applies metadata in order, so once it shows a new partition it must show every earlier change too.

use std::collections::BTreeSet;

use seedlog_core::protocol::{
    ErrorCode,
    messages::{
        self as m, alter_configs_request as replace, describe_topic_partitions_request as paged,
    },
};

use super::{
    Auditor,
    script::{Connection, Step, check, equal, expect_error, only, require, succeeded},
    text,
};

const TOPIC: i8 = 2;
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const TIMEOUT_MS: i32 = 5_000;

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let (broker, name) = (&auditor.any_broker().await?, &auditor.name.clone());
    let factor = auditor.plan.voters.len().min(2);
    let request = creation(name, 1, factor as i16, &[("segment.ms", "100000")]);
    auditor.has_topic = true;
    succeeded(create(broker, &request.clone().with_validate_only(true)).await?)?;
    succeeded(create(broker, &request).await?)?;
    for (request, error) in [
        (request, ErrorCode::TopicAlreadyExists),
        (
            creation("audit", 1, 99, &[]),
            ErrorCode::InvalidReplicationFactor,
        ),
        (creation("audit", 0, 1, &[]), ErrorCode::InvalidPartitions),
        (
            creation("audit/", 1, 1, &[]),
            ErrorCode::InvalidTopicException,
        ),
        (
            creation("audit", 1, 1, &[("retention.ms", "soon")]),
            ErrorCode::InvalidConfig,
        ),
    ] {
        expect_error(
            create(broker, &request).await?,
            error,
            "an invalid topic is not created",
        )?;
    }
    configure(broker, name).await?;
    succeeded(grow(broker, name, 2).await?)?;
    expect_error(
        grow(broker, name, 1).await?,
        ErrorCode::InvalidPartitions,
        "a topic cannot shrink",
    )?;
    // Meanwhile brokers may restart, and load the topic from a snapshot.
    if !auditor.plan.must_complete {
        auditor.io.sleep(auditor.stream.within(1..=8_000)).await;
    }
    let broker = &auditor.any_broker().await?;
    await_partitions(broker, name, 2).await?;
    check_configs(broker, name, &["retention.bytes=7000", "retention.ms=9000"]).await?;
    check_partitions(broker, name, factor).await?;
    succeeded(delete(broker, name).await?)?;
    expect_error(
        delete(broker, name).await?,
        ErrorCode::UnknownTopicOrPartition,
        "a deleted topic is gone",
    )?;
    succeeded(create(broker, &creation(name, 1, 1, &[])).await?)?;
    await_partitions(broker, name, 1).await?;
    check_configs(broker, name, &[]).await
}

pub(super) fn creation(
    name: &str,
    num_partitions: i32,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> m::CreateTopicsRequestData {
    let configs = configs.iter().map(|(name, value)| {
        message!(m::CreatableTopicConfig {
            name: text(name),
            value: Some(text(value))
        })
    });
    let topics = vec![message!(m::CreatableTopic {
        name: text(name),
        num_partitions,
        replication_factor,
        configs: configs.collect()
    })];
    message!(m::CreateTopicsRequestData {
        topics,
        timeout_ms: TIMEOUT_MS
    })
}

pub(super) async fn create(broker: &Connection, request: &m::CreateTopicsRequestData) -> Step<i16> {
    Ok(only(broker.call(7, request).await?.topics)?.error_code)
}

pub(super) async fn delete(broker: &Connection, name: &str) -> Step<i16> {
    let request = message!(m::DeleteTopicsRequestData {
        topic_names: vec![text(name)],
        timeout_ms: TIMEOUT_MS
    });
    Ok(only(broker.call(5, &request).await?.responses)?.error_code)
}

pub(super) async fn grow(broker: &Connection, name: &str, count: i32) -> Step<i16> {
    let topics = vec![message!(m::CreatePartitionsTopic {
        name: text(name),
        count,
        assignments: None
    })];
    let request = message!(m::CreatePartitionsRequestData {
        topics,
        timeout_ms: TIMEOUT_MS
    });
    Ok(only(broker.call(3, &request).await?.results)?.error_code)
}

/// Returns no partitions for an unknown topic.
pub(super) async fn describe(
    broker: &Connection,
    name: &str,
) -> Step<Vec<m::MetadataResponsePartition>> {
    Ok(metadata(broker, name).await?.partitions)
}

pub(super) async fn metadata(broker: &Connection, name: &str) -> Step<m::MetadataResponseTopic> {
    let topics = Some(vec![message!(m::MetadataRequestTopic {
        name: Some(text(name))
    })]);
    let request = message!(m::MetadataRequestData {
        topics,
        allow_auto_topic_creation: false
    });
    only(broker.call(12, &request).await?.topics)
}

pub(super) async fn await_partitions(broker: &Connection, name: &str, count: usize) -> Step {
    broker
        .until(
            "an acknowledged change of a topic did not appear",
            async || Ok(describe(broker, name).await?.len() == count),
        )
        .await
}

async fn configure(broker: &Connection, topic: &str) -> Step {
    let configs = ["retention.bytes", "max.message.bytes"].map(|name| {
        message!(replace::AlterableConfig {
            name: text(name),
            value: Some(text("7000"))
        })
    });
    let resources = vec![message!(replace::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: text(topic),
        configs: configs.into()
    })];
    let request = message!(m::AlterConfigsRequestData { resources });
    succeeded(only(broker.call(2, &request).await?.responses)?.error_code)?;
    for (name, value, validate_only) in [
        ("retention.ms", Some("9000"), false),
        ("max.message.bytes", None, false),
        ("retention.ms", Some("1"), true),
    ] {
        // Operation 0 sets and 1 deletes.
        let configs = vec![message!(m::AlterableConfig {
            name: text(name),
            config_operation: value.is_none().into(),
            value: value.map(text)
        })];
        let resources = vec![message!(m::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: text(topic),
            configs
        })];
        let request = message!(m::IncrementalAlterConfigsRequestData {
            resources,
            validate_only
        });
        succeeded(only(broker.call(1, &request).await?.responses)?.error_code)?;
    }
    Ok(())
}

async fn check_configs(broker: &Connection, name: &str, expected: &[&str]) -> Step {
    let resources = vec![message!(m::DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: text(name),
        configuration_keys: None
    })];
    let request = message!(m::DescribeConfigsRequestData {
        resources,
        include_synonyms: true
    });
    let result = only(broker.call(4, &request).await?.results)?;
    succeeded(result.error_code)?;
    let overrides = result
        .configs
        .into_iter()
        .filter(|config| config.config_source == DYNAMIC_TOPIC_CONFIG);
    let mut seen: Vec<String> = overrides
        .map(|config| format!("{}={}", config.name, config.value.unwrap_or_default()))
        .collect();
    seen.sort();
    equal(
        seen.join(","),
        expected.join(","),
        "a topic has exactly the configs that were set",
    )?;
    let request = message!(m::ListConfigResourcesRequestData {
        resource_types: vec![TOPIC]
    });
    let listed = broker.call(1, &request).await?;
    succeeded(listed.error_code)?;
    check(
        listed
            .config_resources
            .iter()
            .any(|resource| resource.resource_name.as_str() == name),
        "every topic is a config resource",
        name,
    )
}

async fn check_partitions(broker: &Connection, name: &str, factor: usize) -> Step {
    // The balancer may move any topic, and a move adds a replica before it removes one.
    broker
        .until("a partition keeps too many replicas", async || {
            let partitions = describe(broker, name).await?;
            Ok(partitions.iter().all(|it| it.replica_nodes.len() <= factor))
        })
        .await?;
    let mut partitions = describe(broker, name).await?;
    partitions.sort_by_key(|partition| partition.partition_index);
    let mut cursor = None;
    for partition in partitions {
        let replicas: BTreeSet<i32> = partition.replica_nodes.iter().copied().collect();
        check(
            replicas.len() == partition.replica_nodes.len() && replicas.len() >= factor,
            "a partition has its replicas on distinct brokers",
            &partition.replica_nodes,
        )?;
        let topics = vec![message!(paged::TopicRequest { name: text(name) })];
        let request = message!(m::DescribeTopicPartitionsRequestData {
            topics,
            response_partition_limit: 1,
            cursor
        });
        let page = broker.call(0, &request).await?;
        let seen = only(only(page.topics)?.partitions)?;
        require(
            describe(broker, name).await?.iter().any(|it| {
                it.partition_index == partition.partition_index
                    && it.replica_nodes == partition.replica_nodes
            }),
            "the partition has moved meanwhile",
        )?;
        equal(
            (seen.partition_index, seen.replica_nodes),
            (partition.partition_index, partition.replica_nodes),
            "DescribeTopicPartitions agrees with Metadata",
        )?;
        cursor = page.next_cursor.map(|next| {
            Box::new(message!(paged::Cursor {
                topic_name: next.topic_name,
                partition_index: next.partition_index
            }))
        });
    }
    check(cursor.is_none(), "the last page has no cursor", &cursor)
}
