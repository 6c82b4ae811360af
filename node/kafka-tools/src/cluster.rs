//! The tools with which health checks describe the cluster.

use std::io;

use seedlog_commands::{
    bootstrap::block_on,
    java::or_null,
    output::{cell, print, print_fields},
    session::check,
};
use seedlog_core::{
    client::Address,
    protocol::{
        ApiKey, Listener, advertised,
        messages::{
            ApiVersion, ApiVersionsRequestData, DescribeClusterBroker, DescribeClusterRequestData,
            DescribeClusterResponseData, UnregisterBrokerRequestData,
        },
    },
};

use super::{
    Flags, Tool, ToolError, admin::Admin, direct, failure, flags::unsupported, target::Target,
    usage,
};

pub(crate) const API_VERSIONS: Tool = Tool {
    name: "kafka-broker-api-versions",
    operands: "",
    flags: "bootstrap-server= command-config=",
    rejected: &[],
    run: api_versions,
};
pub(crate) const CLUSTER: Tool = Tool {
    name: "kafka-cluster",
    operands: "cluster-id|list-endpoints|api-versions|unregister ",
    flags: "bootstrap-server|b= bootstrap-controller|C= command-config|config|c= id|i= include-fenced-brokers",
    rejected: &[(
        "unregister-controller",
        "a controller is registered exactly while it is a voter; use kafka-metadata-quorum remove-controller",
    )],
    run: cluster,
};
/// A utility of Confluent's images.
pub(crate) const CUB: Tool = Tool {
    name: "cub",
    operands: "kafka-ready BROKERS SECONDS ",
    flags: "bootstrap-server|bootstrap_broker_list|b= command-config|config|c=",
    rejected: &[],
    run: cub,
};

/// The APIs that Kafka's clients know, and Seedlog does not.
const UNKNOWN_APIS: [(i16, &str); 2] = [(71, "GetTelemetrySubscriptions"), (72, "PushTelemetry")];

/// Lists the brokers, or the controllers, by id.
pub(crate) fn describe(
    target: &Target,
    with_fenced: bool,
) -> Result<DescribeClusterResponseData, ToolError> {
    let request = DescribeClusterRequestData::default()
        .with_endpoint_type(if target.is_controller { 2 } else { 1 })
        .with_include_fenced_brokers(with_fenced);
    let version = if with_fenced { 2 } else { 1 };
    let mut response = block_on(direct::retry(&target.bootstrap, async |to| {
        let response = direct::request(&target.bootstrap, to, version, &request).await?;
        if response.error_code == 0
            && (response.cluster_id.is_empty() || response.controller_id < 0)
        {
            return Err(io::Error::other("the cluster is not ready"));
        }
        Ok(response)
    }))?;
    check(response.error_code, response.error_message.as_ref())?;
    response.brokers.sort_by_key(|it| it.broker_id);
    Ok(response)
}

/// Returns the address of one controller, or of all with the active one first. The given ones follow, in case those are unreachable.
pub(crate) fn controllers(target: &Target, only: Option<i32>) -> Result<Vec<Address>, ToolError> {
    let mut cluster = describe(target, false)?;
    if let Some(id) = only {
        let node = cluster.brokers.iter().find(|it| it.broker_id == id);
        return Ok(vec![address(node.ok_or_else(|| {
            failure(format!("node {id} is not a controller"))
        })?)]);
    }
    cluster
        .brokers
        .sort_by_key(|it| it.broker_id != cluster.controller_id);
    let given = target.bootstrap.bootstrap_server.addresses.iter().cloned();
    Ok(cluster.brokers.iter().map(address).chain(given).collect())
}

fn address(node: &DescribeClusterBroker) -> Address {
    Address::new(node.host.as_str(), node.port.try_into().unwrap_or_default())
}

fn api_versions(flags: Flags) -> Result<(), ToolError> {
    let (target, request) = (Target::new(flags)?, ApiVersionsRequestData::default());
    for node in describe(&target, false)?.brokers {
        let (id, to) = (node.broker_id, address(&node));
        let name = format!(
            "{to} (id: {id} rack: {} isFenced: false)",
            or_null(node.rack)
        );
        match block_on(async { Ok(direct::request(&target.bootstrap, &to, 0, &request).await?) }) {
            Ok(response) => print_apis(&name, &response.api_keys)?,
            Err(error) => print(format_args!("{name} -> ERROR: {error}"))?,
        }
    }
    Ok(())
}

fn print_apis(node: &str, apis: &[ApiVersion]) -> io::Result<()> {
    let served = apis.iter().map(|api| {
        let (key, min, max) = (api.api_key, api.min_version, api.max_version);
        let spec = ApiKey::from_i16(key).map(ApiKey::spec);
        let name = spec.as_ref().map_or("UNKNOWN", |it| it.name);
        let range = cell((min < max).then(|| format!("{min} to ")));
        let usable = cell(spec.map(|it| format!(" [usable: {}]", it.served.max.min(max))));
        (key, format!("{name}({key}): {range}{max}{usable}"))
    });
    let of_clients = advertised(Listener::Broker).map(|it| (it.api as i16, it.api.spec().name));
    let missing = of_clients
        .chain(UNKNOWN_APIS)
        .filter(|it| apis.iter().all(|api| api.api_key != it.0));
    let mut lines = Vec::from_iter(
        served.chain(missing.map(|(key, name)| (key, format!("{name}({key}): UNSUPPORTED")))),
    );
    lines.sort();
    print(format_args!("{node} -> ("))?;
    for (at, (_, line)) in lines.iter().enumerate() {
        let comma = if at + 1 < lines.len() { "," } else { "" };
        print_fields(&["", &format!("{line}{comma}")])?;
    }
    print(")")
}

fn cluster(mut flags: Flags) -> Result<(), ToolError> {
    match flags.operand().as_deref() {
        Some("cluster-id") => {
            let id = describe(&Target::new(flags)?, false)?.cluster_id;
            Ok(print(format_args!("Cluster ID: {id}"))?)
        }
        Some("list-endpoints") => list_endpoints(flags),
        Some("api-versions") => api_versions(flags),
        Some("unregister") => {
            let id = flags
                .value("id")?
                .ok_or_else(|| usage("--id is required"))?;
            let request = UnregisterBrokerRequestData::default().with_broker_id(id);
            Admin::new(&Target::new(flags)?)?.request(None, &request, |it| {
                check(it.error_code, it.error_message.as_ref())
            })?;
            Ok(print(format_args!("Broker {id} is no longer registered."))?)
        }
        other => Err(unsupported(
            &CLUSTER,
            other.unwrap_or("a missing subcommand"),
        )),
    }
}

fn list_endpoints(mut flags: Flags) -> Result<(), ToolError> {
    let with_fenced = flags.has("include-fenced-brokers");
    let target = Target::new(flags)?;
    if with_fenced && target.is_controller {
        return Err(usage("--include-fenced-brokers needs --bootstrap-server"));
    }
    let nodes = describe(&target, with_fenced)?.brokers;
    let host_width = nodes
        .iter()
        .map(|it| it.host.as_str().len())
        .max()
        .unwrap_or(100);
    let rack_width = nodes
        .iter()
        .filter_map(|it| Some(it.rack.as_ref()?.as_str().len()))
        .max()
        .unwrap_or(10);
    let [host_width, rack_width] = [host_width, rack_width].map(|it| it.min(u16::MAX.into()));
    let print_row = |[id, host, port, rack, state, kind]: [&str; 6]| {
        let state = cell((!target.is_controller).then(|| format!("{state:10} ")));
        print(format_args!(
            "{id:10} {host:host_width$} {port:10} {rack:rack_width$} {state}{kind:15}"
        ))
    };
    print_row(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])?;
    for node in nodes {
        print_row([
            &node.broker_id.to_string(),
            node.host.as_str(),
            &node.port.to_string(),
            &or_null(node.rack.as_ref()),
            if node.is_fenced { "fenced" } else { "unfenced" },
            if target.is_controller {
                "controller"
            } else {
                "broker"
            },
        ])?;
    }
    Ok(())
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
    match Admin::new(&target)?.await_brokers(count as usize, timeout_ms)? {
        found if found < count as usize => Err(failure(format!(
            "expected {count} brokers, but found {found}"
        ))),
        _ => Ok(()),
    }
}
