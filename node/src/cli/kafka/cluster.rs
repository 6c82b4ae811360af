//! The tools with which health checks describe the cluster.

use std::io;

use seedlog_core::{
    client::Address,
    ids::Uuid,
    protocol::{
        ApiKey, ErrorCode,
        messages::{
            ApiVersionsRequestData, DescribeClusterRequestData, DescribeClusterResponseData,
            DescribeQuorumRequestData,
            describe_cluster_response::DescribeClusterBroker,
            describe_quorum_request as request,
            describe_quorum_response::{PartitionData, ReplicaState},
        },
    },
};

use super::{Flags, Tool, ToolError, direct, failure, target::Target, usage};
use crate::cli::{
    bootstrap::block_on,
    extended_session::{check, wire},
    output::{cell, print, print_table},
};

pub(super) const API_VERSIONS: Tool = Tool {
    name: "kafka-broker-api-versions",
    operands: "",
    flags: "bootstrap-server= command-config=",
    run: api_versions,
};
pub(super) const CLUSTER: Tool = Tool {
    name: "kafka-cluster",
    operands: "cluster-id|list-endpoints|unregister ",
    flags: "bootstrap-server|b= bootstrap-controller|C= command-config|config|c= id|i=",
    run: cluster,
};
pub(super) const QUORUM: Tool = Tool {
    name: "kafka-metadata-quorum",
    operands: "describe ",
    flags: "bootstrap-server= bootstrap-controller= command-config= status replication",
    run: quorum,
};
/// A utility of Confluent's images.
pub(super) const CUB: Tool = Tool {
    name: "cub",
    operands: "kafka-ready BROKERS SECONDS ",
    flags: "bootstrap-server|bootstrap_broker_list|b= command-config|config|c=",
    run: cub,
};

/// Lists the live brokers, or the controllers.
fn describe(target: &Target) -> Result<DescribeClusterResponseData, ToolError> {
    let kind = if target.is_controller { 2 } else { 1 };
    let request = DescribeClusterRequestData::default().with_endpoint_type(kind);
    let response = block_on(direct::retry(&target.bootstrap, async |to| {
        let response = direct::request(&target.bootstrap, to, 1, &request).await?;
        if response.error_code == 0
            && (response.cluster_id.is_empty() || response.controller_id < 0)
        {
            return Err(io::Error::other("the cluster is not ready"));
        }
        Ok(response)
    }))?;
    check(response.error_code, response.error_message.as_ref())
        .map_err(|it| failure(it.to_string()))?;
    Ok(response)
}

fn address(node: &DescribeClusterBroker) -> Address {
    Address::new(node.host.as_str(), node.port.try_into().unwrap_or_default())
}

fn api_versions(flags: Flags) -> Result<(), ToolError> {
    let (target, request) = (Target::new(flags)?, ApiVersionsRequestData::default());
    for broker in describe(&target)?.brokers {
        let (id, to) = (broker.broker_id, address(&broker));
        let rack = broker.rack.as_ref().map_or("null", |it| it.as_str());
        let name = format!("{to} (id: {id} rack: {rack} isFenced: false)");
        let response =
            block_on(async { Ok(direct::request(&target.bootstrap, &to, 0, &request).await?) });
        let apis = match response {
            Ok(response) => response.api_keys,
            Err(error) => {
                print(format_args!("{name} -> ERROR: {error}"))?;
                continue;
            }
        };
        print(format_args!("{name} -> ("))?;
        for (at, api) in apis.iter().enumerate() {
            let (key, min, max) = (api.api_key, api.min_version, api.max_version);
            let spec = ApiKey::from_i16(key).map(ApiKey::spec);
            let name = spec.as_ref().map_or("UNKNOWN", |it| it.name);
            let range = cell((min < max).then(|| format!("{min} to ")));
            let usable = cell(spec.map(|it| format!(" [usable: {}]", it.served.max.min(max))));
            let comma = cell((at + 1 < apis.len()).then_some(','));
            print(format_args!(
                "    {name}({key}): {range}{max}{usable}{comma}"
            ))?;
        }
        print(")")?;
    }
    Ok(())
}

fn cluster(mut flags: Flags) -> Result<(), ToolError> {
    match flags.operand().as_deref() {
        Some("cluster-id") => {
            let id = describe(&Target::new(flags)?)?.cluster_id;
            Ok(print(format_args!("Cluster ID: {id}"))?)
        }
        Some("list-endpoints") => {
            let target = Target::new(flags)?;
            let kind = if target.is_controller {
                "controller"
            } else {
                "broker"
            };
            let nodes = describe(&target)?.brokers.into_iter();
            let rows = nodes.map(|it| {
                [
                    it.broker_id.to_string(),
                    it.host.to_string(),
                    it.port.to_string(),
                    cell(it.rack),
                    kind.to_owned(),
                ]
            });
            Ok(print_table(
                ["ID", "HOST", "PORT", "RACK", "ENDPOINT_TYPE"],
                rows,
            )?)
        }
        Some("unregister") => {
            let words = ["--".to_owned(), flags.required("id")?];
            Target::new(flags)?.run("cluster unregister", &words)
        }
        _ => Err(usage(
            "only cluster-id, list-endpoints and unregister are supported",
        )),
    }
}

fn quorum(mut flags: Flags) -> Result<(), ToolError> {
    if flags.operand().as_deref() != Some("describe") {
        return Err(usage("only describe is supported; see `seedlog voter`"));
    }
    let action = flags.action(&["status", "replication"])?;
    let target = Target::new(flags)?;
    if action == "replication" {
        return target.run("voter list", &[]);
    }
    let cluster = describe(&target)?;
    let quorum = describe_quorum(target, &cluster)?;
    let ends = || quorum.current_voters.iter().map(|it| it.log_end_offset);
    let lag = ends()
        .max()
        .zip(ends().min())
        .map(|(max, min)| max.saturating_sub(min));
    let listed = |replicas: &[ReplicaState]| {
        let entry = |it: &ReplicaState| {
            format!(
                r#"{{"id": {}, "directoryId": "{}"}}"#,
                it.replica_id,
                Uuid::from(it.replica_directory_id)
            )
        };
        format!(
            "[{}]",
            Vec::from_iter(replicas.iter().map(entry)).join(", ")
        )
    };
    for (name, value) in [
        ("ClusterId:", cluster.cluster_id.to_string()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", cell(lag)),
        ("CurrentVoters:", listed(&quorum.current_voters)),
        ("CurrentObservers:", listed(&quorum.observers)),
    ] {
        print(format_args!("{name:24}{value}"))?;
    }
    Ok(())
}

fn describe_quorum(
    mut target: Target,
    cluster: &DescribeClusterResponseData,
) -> Result<PartitionData, ToolError> {
    // Brokers forward the request. Of the controllers, only the leader serves it.
    let controllers = cluster.brokers.iter().filter(|_| target.is_controller);
    let mut controllers = Vec::from_iter(controllers);
    controllers.sort_by_key(|it| it.broker_id != cluster.controller_id);
    let addresses = &mut target.bootstrap.bootstrap_server.addresses;
    addresses.splice(..0, controllers.into_iter().map(address));
    let topic = request::TopicData::default()
        .with_topic_name(wire("__cluster_metadata"))
        .with_partitions(vec![request::PartitionData::default()]);
    let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
    block_on(direct::retry(&target.bootstrap, async |to| {
        let response = direct::request(&target.bootstrap, to, 2, &request).await?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            return Ok(Err(failure("this needs Describe on the cluster")));
        }
        let mut partitions = response.topics.into_iter().flat_map(|it| it.partitions);
        let found = partitions.find(|it| it.error_code == 0).map(Ok);
        found.ok_or_else(|| io::Error::other("no quorum leader responds there"))
    }))?
}

fn cub(mut flags: Flags) -> Result<(), ToolError> {
    let command = flags.operand();
    let mut number = || flags.operand()?.parse::<u32>().ok();
    let (Some("kafka-ready"), Some(count), Some(seconds)) =
        (command.as_deref(), number(), number())
    else {
        return Err(usage("only `kafka-ready BROKERS SECONDS` is supported"));
    };
    let (mut target, timeout_ms) = (Target::new(flags)?, u64::from(seconds) * 1000);
    target.bootstrap.timeout_ms = Some(timeout_ms);
    match target.await_brokers(count as usize, timeout_ms)? {
        found if found < count as usize => Err(failure(format!(
            "expected {count} brokers, but found {found}"
        ))),
        _ => Ok(()),
    }
}
