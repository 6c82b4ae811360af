//! `seedlog cluster may-stop`: what a stop of some nodes would halt.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{AdminCall, AdminResult, Cluster},
    ids::{NodeId, TopicName},
};
use seedlog_server::monitor::Halt;
use serde_json::json;

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    cluster::{min_in_sync, quorum, silent},
    json,
    output::{print, print_table},
    session::Session,
};

/// Options of `seedlog cluster may-stop`.
#[derive(Debug, clap::Args)]
pub struct MayStopArgs {
    /// The nodes that would be down together
    #[arg(value_name = "ID", required = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(crate) async fn run(args: &MayStopArgs) -> Result<(), CommandError> {
    let leaving = Vec::from_iter(args.nodes.iter().copied().map(NodeId));
    let mut session = Session::new(&args.bootstrap)?;
    let quorum = quorum(&mut session, args.bootstrap.effective_timeout_ms()).await?;
    let AdminResult::Cluster(cluster) = session
        .call(AdminCall::DescribeTopics { topics: None })
        .await?
    else {
        return Err(unexpected());
    };
    let needed = min_in_sync(&mut session, &cluster).await?;

    // A mistyped id would halt nothing.
    let nodes = quorum
        .voters
        .iter()
        .chain(&quorum.observers)
        .map(|it| it.id);
    let nodes = BTreeSet::from_iter(nodes.chain(cluster.brokers.keys().copied()));
    if let Some(id) = leaving.iter().find(|id| !nodes.contains(id)) {
        return Err(CommandError::Message(
            format!("the cluster has no running node {id}").into(),
        ));
    }

    // A guessed minimum could hide a halt.
    if let Some(topic) = cluster.topics.keys().find(|it| !needed.contains_key(*it)) {
        let message = format!(
            "cannot read min.insync.replicas of topic \"{topic}\"; that needs DescribeConfigs on it"
        );
        return Err(CommandError::Message(message.into()));
    }

    // A node that has died may still be in its ISRs, but no longer fetches the metadata.
    let dead = silent(&quorum, &quorum.voters).chain(silent(&quorum, &quorum.observers));
    let down = Vec::from_iter(dead.chain(leaving.iter().copied()));
    let staying = quorum.voters.iter().filter(|it| !down.contains(&it.id));
    let loses_quorum = staying.count() <= quorum.voters.len() / 2;
    let halted = halted(&cluster, &needed, &leaving, &down);
    let may_stop = halted.is_empty() && !loses_quorum;

    if args.json {
        let topics = halted.iter().map(|(topic, (halt, partitions))| {
            json!({ "topic": topic.as_str(), "halts": halt.name(), "partitions": partitions })
        });
        json::print(
            json!({ "may_stop": may_stop, "loses_quorum": loses_quorum, "topics": Vec::from_iter(topics) }),
        )?;
    } else if may_stop {
        print(format_args!(
            "The stop halts none of the {} topics that you may describe.",
            cluster.topics.len()
        ))?;
    } else if !halted.is_empty() {
        let rows = (halted.iter()).map(|(topic, (halt, count))| {
            [topic.to_string(), count.to_string(), halt.name().to_owned()]
        });
        print_table(["TOPIC", "PARTITIONS", "HALTS"], rows)?;
    }

    let reason = match (loses_quorum, halted.len()) {
        (false, 0) => return Ok(()),
        (true, _) => "the quorum would lose its majority".to_owned(),
        (false, topics) => format!("the stop would halt {topics} topic(s)"),
    };
    Err(CommandError::Message(reason.into()))
}

/// Returns the worst effect on each topic, and how many of its partitions have any.
fn halted<'a>(
    cluster: &'a Cluster,
    needed: &BTreeMap<TopicName, usize>,
    leaving: &[NodeId],
    down: &[NodeId],
) -> BTreeMap<&'a TopicName, (Halt, usize)> {
    let topics = cluster.topics.iter().filter_map(|(name, topic)| {
        let partitions =
            (topic.partitions.values()).filter(|it| it.isr.iter().any(|id| leaving.contains(id)));
        let halts = Vec::from_iter(partitions.filter_map(|it| {
            let staying = it.isr.iter().filter(|id| !down.contains(id)).count();
            Halt::of(staying, it.replicas.len().min(needed[name]))
        }));
        Some((name, (*halts.iter().max()?, halts.len())))
    });
    topics.collect()
}
