//! `kafka-log-dirs`.

use std::collections::BTreeSet;

use seedlog_commands::{java, java::joined, output::print, session::check};
use seedlog_core::protocol::messages::{
    DescribeLogDirsRequestData, describe_log_dirs_response::DescribeLogDirsResult,
};
use serde_json::Value;

use super::{Flags, Tool, ToolError, admin::Admin, failure, target::Target};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-log-dirs",
    operands: "",
    flags: "bootstrap-server= command-config= describe topic-list= broker-list=",
    rejected: &[],
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    flags.action(&["describe"])?;
    let topics: Vec<String> = flags.list("topic-list")?;
    let named: BTreeSet<i32> = flags.list("broker-list")?.into_iter().collect();
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let live = admin.node_ids()?;
    if !named.is_subset(&live) {
        return Err(failure(format!(
            "The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            joined(named.difference(&live), ","),
            joined(&live, ",")
        )));
    }
    let ids = if named.is_empty() { live } else { named };
    print("Querying brokers for log directories information")?;
    let mut brokers = Vec::new();
    for id in &ids {
        let dirs = describe(&mut admin, *id)?;
        let dirs = joined(dirs.iter().map(|it| directory_json(it, &topics)), ",");
        brokers.push(format!(r#"{{"broker":{id},"logDirs":[{dirs}]}}"#));
    }
    print(format_args!(
        "Received log directory information from brokers {}",
        joined(&ids, ",")
    ))?;
    Ok(print(format_args!(
        r#"{{"brokers":[{}],"version":1}}"#,
        brokers.join(",")
    ))?)
}

pub(crate) fn describe(
    admin: &mut Admin<'_>,
    broker: i32,
) -> Result<Vec<DescribeLogDirsResult>, ToolError> {
    let request = DescribeLogDirsRequestData::default().with_topics(None);
    Ok(admin
        .request(Some(broker), &request, |it| check(it.error_code, None))?
        .results)
}

/// Built as text, since scripts match the fields in Kafka's order.
fn directory_json(dir: &DescribeLogDirsResult, wanted: &[String]) -> String {
    let topics = dir
        .topics
        .iter()
        .filter(|it| wanted.is_empty() || wanted.iter().any(|name| name == it.name.as_str()));
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            format!(
                r#"{{"partition":{},"size":{},"offsetLag":{},"isFuture":{}}}"#,
                Value::from(format!("{}-{}", topic.name, it.partition_index)),
                it.partition_size,
                it.offset_lag,
                it.is_future_key
            )
        })
    });
    format!(
        r#"{{"partitions":[{}],"error":{},"logDir":{}}}"#,
        joined(partitions, ","),
        Value::from(
            check(dir.error_code, None)
                .err()
                .map(|it| java::class(it.code))
        ),
        Value::from(dir.log_dir.as_str())
    )
}
