//! `seedlog cluster`: its subcommands, and the status report.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{self, Write},
    process::ExitCode,
};

use clap::Subcommand;
use seedlog_core::{
    client::{
        AdminCall, AdminResult, ApiError, BrokersStatus, Cluster, ConfigResource,
        PartitionMetadata, QuorumReplica, QuorumStatus, RequestError,
    },
    ids::{NodeId, TopicName},
    protocol::health::{ConditionKind, HealthReport},
    time::Timestamp,
};
use serde_json::Value;

use super::{
    balance,
    bootstrap::{Bootstrap, CommandError, block_on, exit_status, unexpected},
    disks, elections, features,
    group::Queries,
    json, may_stop,
    output::escaped,
    releases::Releases,
    session::Session,
};

/// Commands about the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the brokers, the controller quorum, each node's release and disk, and unhealthy partitions
    ///
    /// Lag is the number of metadata log records by which a replica trails the quorum leader. A partition is under-replicated if a
    /// replica is not in the ISR, under min ISR if acks=all writes are rejected, and offline if it has no leader. If the quorum does not
    /// respond, the command shows a broker's cached metadata and exits with status 1.
    #[command(after_help = "Example:
  seedlog cluster status --bootstrap-server 127.0.0.1:9092,127.0.0.1:9093")]
    Status(StatusArgs),
    /// Name the topics that would halt if these nodes stopped now
    ///
    /// Exits with status 1 if a topic would halt, or the quorum would lose its majority. It sees only the topics that you may describe.
    #[command(after_help = "Example:
  seedlog cluster may-stop 3")]
    MayStop(may_stop::MayStopArgs),
    /// Spread replicas, bytes and leaders evenly over the brokers
    ///
    /// The controller moves as few replicas as it can, throttled and rack-aware. Interrupting the command does not stop the moves.
    Rebalance(balance::RebalanceArgs),
    /// Move all replicas off a broker, so that it can be stopped for good
    ///
    /// Works for a dead broker too, if its partitions have leaders. Interrupting the command does not stop the moves.
    Decommission(balance::DecommissionArgs),
    /// Show the supported and finalized feature levels of each live broker
    Features(features::ShowArgs),
    /// Finalize a rolling upgrade: raise every feature to its highest supported level
    ///
    /// Run this once every node runs the new release. It enables that release's features and cannot be undone: older releases can no
    /// longer run in the cluster.
    Upgrade(features::UpgradeArgs),
    /// Lower the level of a feature, if that loses no metadata
    Downgrade(features::DowngradeArgs),
    /// Return leadership to the preferred replicas, or elect leaders for offline partitions
    ElectLeaders(elections::ElectArgs),
    /// Forget a broker without moving its replicas; a running broker exits
    Unregister(elections::UnregisterArgs),
}

/// Options of `seedlog cluster status`.
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Exit with status 1 if a broker is fenced, a disk is stalled, a voter is unresponsive, a partition lacks replicas or a leader,
    /// or there is another warning
    #[arg(long)]
    check: bool,
    /// Accept what is normal during a rolling restart: defaults that differ between brokers, a full memory budget, links that are
    /// paused, behind or incomplete, ineffective DENY ACLs, hanging transactions, expiring certificates and filling disks
    #[arg(long)]
    rolling: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub fn run(command: &ClusterCommand) -> ExitCode {
    exit_status(match command {
        ClusterCommand::Status(args) => block_on(status(args)),
        ClusterCommand::MayStop(args) => block_on(may_stop::run(args)),
        ClusterCommand::Rebalance(args) => block_on(balance::rebalance(args)),
        ClusterCommand::Decommission(args) => block_on(balance::decommission(args)),
        ClusterCommand::Features(args) => block_on(features::show(args)),
        ClusterCommand::Upgrade(args) => block_on(features::upgrade(args)),
        ClusterCommand::Downgrade(args) => block_on(features::downgrade(args)),
        ClusterCommand::ElectLeaders(args) => block_on(elections::elect(args)),
        ClusterCommand::Unregister(args) => block_on(elections::unregister(args)),
    })
}

async fn status(args: &StatusArgs) -> Result<(), CommandError> {
    let mut session = Session::new(&args.bootstrap)?;
    let brokers = match session.call(AdminCall::DescribeBrokers).await? {
        AdminResult::Brokers(Some(brokers)) => described("the brokers", brokers)?,
        _ => return Err(unexpected()),
    };
    let all = AdminCall::DescribeTopics { topics: None };
    let AdminResult::Cluster(cluster) = session.call(all).await? else {
        return Err(unexpected());
    };
    let needed = min_in_sync(&mut session, &cluster).await?;
    // The quorum may be slow to respond or time out.
    let head = if args.json {
        Ok(())
    } else {
        write_brokers(&mut io::stdout().lock(), &brokers)
    };
    let quorum = quorum(&mut session, args.bootstrap.effective_timeout_ms()).await;
    let releases = session.health().releases.as_ref().zip(quorum.as_ref().ok());
    let mut report = Report {
        releases: releases.map(|(report, quorum)| Releases::new(report, &brokers, quorum)),
        brokers,
        quorum: quorum.as_ref().ok(),
        health: session.health(),
        cluster,
        needed,
        group_warnings: Vec::new(),
    };
    let problems = report.problems(args.rolling);

    // A group is no fault of the cluster, so a check skips it. With a broker down, the lookups would delay what matters more.
    let is_available = report.brokers.brokers.iter().all(|it| !it.is_fenced)
        && report
            .quorum
            .is_some_and(|it| silent_voters(it).next().is_none())
        && report
            .partitions()
            .all(|(.., problems)| problems.is_empty());
    if is_available && !args.check {
        report.group_warnings = group_warnings(&args.bootstrap).await;
    }
    let written = head.and_then(|()| match args.json {
        true => json::print(report.document(&problems)),
        false => report.write(&mut io::stdout().lock()),
    });
    // A closed standard output must not hide the verdict.
    quorum?;
    if args.check && !problems.is_empty() {
        return Err(CommandError::Message(
            format!("the cluster is unhealthy: {}", problems.join("; ")).into(),
        ));
    }
    Ok(written?)
}

/// A voter that has not fetched for this long is unresponsive.
const VOTER_SILENCE_MS: i64 = 5_000;

struct Report<'a> {
    brokers: BrokersStatus,
    quorum: Option<&'a QuorumStatus>,
    health: &'a HealthReport,
    releases: Option<Releases>,
    cluster: Cluster,
    needed: BTreeMap<TopicName, usize>,
    group_warnings: Vec<String>,
}

impl Report<'_> {
    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        match self.quorum {
            Some(quorum) => write_quorum(out, quorum)?,
            None => writeln!(
                out,
                "Quorum: no answer; brokers and partitions are shown as they were last known"
            )?,
        }
        if let Some(releases) = &self.releases {
            releases.write(out)?;
        }
        disks::write(out, self.health)?;
        write_partitions(out, &self.cluster, &self.needed)?;
        self.warnings(|_| true)
            .chain(self.group_warnings.iter().map(escaped))
            .try_for_each(|warning| writeln!(out, "Warning: {warning}"))
    }

    /// Lists the problems that the controller reports, with the conditions of the selected kinds.
    fn warnings(&self, selects: impl Fn(ConditionKind) -> bool) -> impl Iterator<Item = String> {
        let conditions = (self.health.conditions.iter()).filter(move |it| selects(it.kind));
        let stalled = self.health.stalled_disks.iter();
        let short = self.health.internal_partitions_to_grow;
        stalled
            .map(|broker| format!("the disk of broker {broker} is stalled"))
            .chain((short > 0).then(|| {
                format!(
                    "internal partitions below their configured replication factor: {short} (a rebalance adds the replicas)"
                )
            }))
            .chain(conditions.map(|it| escaped(&it.message)))
    }

    fn partitions(
        &self,
    ) -> impl Iterator<Item = (&TopicName, i32, &PartitionMetadata, Vec<&'static str>)> {
        self.cluster.topics.iter().flat_map(|(name, topic)| {
            let needed = self.needed.get(name).copied().unwrap_or(1);
            topic.partitions.iter().map(move |(index, partition)| {
                (name, *index, partition, health_problems(partition, needed))
            })
        })
    }

    fn problems(&self, is_rolling: bool) -> Vec<String> {
        let fenced = self
            .brokers
            .brokers
            .iter()
            .filter(|broker| broker.is_fenced);
        let mut problems: Vec<String> = fenced
            .map(|broker| format!("broker {} is fenced", broker.id))
            .collect();
        let voters = self.quorum.map_or(0, |quorum| quorum.voters.len());
        problems.extend(self.warnings(|kind| fails_check(kind, is_rolling, voters)));
        if let Some(quorum) = self.quorum {
            problems.extend(silent_voters(quorum).map(|id| format!("voter {id} is unresponsive")));
        } else {
            problems.push("the quorum does not respond".to_owned());
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for problem in self.partitions().flat_map(|(.., problems)| problems) {
            *counts.entry(problem).or_default() += 1;
        }
        problems.extend(
            counts
                .iter()
                .map(|(problem, count)| format!("partitions {problem}: {count}")),
        );
        problems
    }

    fn document(&self, problems: &[String]) -> Value {
        let unhealthy = self
            .partitions()
            .filter(|(.., problems)| !problems.is_empty());
        let unhealthy = unhealthy.map(|(topic, index, partition, problems)| {
            let mut document = json::partition(index, partition);
            document["topic"] = topic.as_str().into();
            document["problems"] = problems.into();
            document
        });
        serde_json::json!({
            "cluster_id": self.brokers.cluster_id,
            "healthy": problems.is_empty(),
            "problems": problems,
            "group_warnings": self.group_warnings,
            "brokers": self.brokers.brokers.iter().map(json::broker).collect::<Value>(),
            "quorum": self.quorum.map(json::quorum),
            "releases": self.releases.as_ref().map(Releases::document),
            "disks": disks::document(self.health),
            "cordoned_brokers": Vec::from_iter(self.health.cordoned.iter().map(|id| id.0)),
            "partition_count": self.partitions().count(),
            "unhealthy_partitions": unhealthy.collect::<Value>(),
        })
    }
}

fn silent_voters(quorum: &QuorumStatus) -> impl Iterator<Item = NodeId> {
    silent(quorum, &quorum.voters)
}

/// Returns those of the quorum's `replicas` that no longer fetch from its leader.
pub(crate) fn silent(
    quorum: &QuorumStatus,
    replicas: &[QuorumReplica],
) -> impl Iterator<Item = NodeId> {
    // The leader reports its clock as its own last fetch.
    let fetched = |voter: &QuorumReplica| voter.last_fetch.map_or(0, Timestamp::as_millis);
    let now = quorum.voters.iter().map(fetched).max().unwrap_or_default();
    let silent =
        (replicas.iter()).filter(move |it| now.saturating_sub(fetched(it)) > VOTER_SILENCE_MS);
    silent.map(|voter| voter.id)
}

/// Describes the groups that retention has overtaken, or soon will. No broker knows that, since two of them hold the offsets.
async fn group_warnings(bootstrap: &Bootstrap) -> Vec<String> {
    const NAMED_MAX: usize = 10;
    let lags = match async { Queries::new(bootstrap)?.lags().await }.await {
        Ok(lags) => lags.groups,
        Err(error) => {
            return vec![format!(
                "cannot compare the groups with the retention: {error}"
            )];
        }
    };

    let late = Vec::from_iter(lags.into_iter().filter(|it| it.lost > 0 || it.expiring > 0));
    let named = late.iter().take(NAMED_MAX).map(|it| match (&it.group, it.lost) {
        (group, 0) => format!(
            "{} records that group \"{group}\" has not read will soon expire; let it catch up, or raise retention.ms",
            it.expiring
        ),
        (group, lost) => format!("{lost} records were deleted before group \"{group}\" read them; see `seedlog group describe`"),
    });
    let more = late.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
    let more =
        more.map(|more| format!("{more} more groups are behind the retention; see `seedlog top`"));
    named.chain(more).collect()
}

const fn fails_check(kind: ConditionKind, is_rolling: bool, voters: usize) -> bool {
    match kind {
        // The clock is probably right, and only expiry waits.
        ConditionKind::ClockJumped => false,
        // They are the way back, and may stay for as long as the operator likes.
        ConditionKind::KafkaFiles => false,
        // A restart makes these no worse, and may be their remedy.
        ConditionKind::DefaultsDiffer
        | ConditionKind::LinkPaused
        | ConditionKind::LinkBehind
        | ConditionKind::LinkIncomplete
        | ConditionKind::BudgetFull
        | ConditionKind::DenyIneffective
        | ConditionKind::CertificateExpiring
        | ConditionKind::DiskFilling
        | ConditionKind::TransactionHanging => !is_rolling,
        // A rolling restart is how the lists of controllers are changed, but fewer than three voters do not survive it.
        ConditionKind::TooFewVoters => !is_rolling || voters < 3,
        _ => true,
    }
}

/// Describes the quorum through brokers that have already responded.
pub(crate) async fn quorum(
    session: &mut Session<'_>,
    timeout_ms: u64,
) -> Result<QuorumStatus, CommandError> {
    match session.call(AdminCall::DescribeQuorum).await {
        Ok(response) => match response {
            AdminResult::Quorum(Some(quorum)) => described("the quorum", quorum),
            _ => Err(unexpected()),
        },
        Err(
            CommandError::Unreachable { .. } | CommandError::Request(RequestError::TimedOut(_)),
        ) => Err(CommandError::NoQuorum { timeout_ms }),
        Err(error) => Err(error),
    }
}

fn described<T>(what: &str, response: Result<T, ApiError>) -> Result<T, CommandError> {
    response
        .map_err(|error| CommandError::Message(format!("cannot describe {what}: {error}").into()))
}

/// Returns each topic's `min.insync.replicas`.
pub(crate) async fn min_in_sync(
    session: &mut Session<'_>,
    cluster: &Cluster,
) -> Result<BTreeMap<TopicName, usize>, CommandError> {
    let topics = cluster
        .topics
        .iter()
        .filter(|(_, topic)| !topic.error.is_error());
    let resources: Vec<_> = topics
        .map(|(name, _)| ConfigResource::Topic(name.clone()))
        .collect();
    if resources.is_empty() {
        return Ok(BTreeMap::new());
    }
    let call = AdminCall::DescribeConfigs { resources };
    let AdminResult::Configs(configs) = session.call(call).await? else {
        return Err(unexpected());
    };
    let needed = configs.into_iter().filter_map(|(resource, entries)| {
        let ConfigResource::Topic(topic) = resource else {
            return None;
        };
        let entries = entries.ok()?;
        let entry = entries
            .iter()
            .find(|entry| entry.name == "min.insync.replicas")?;
        Some((topic, entry.value.as_deref()?.parse().ok()?))
    });
    Ok(needed.collect())
}

fn write_brokers(out: &mut impl Write, status: &BrokersStatus) -> io::Result<()> {
    writeln!(out, "Cluster {}", escaped(&status.cluster_id))?;
    let fenced = status.brokers.iter().filter(|broker| broker.is_fenced);
    let (count, fenced) = (status.brokers.len(), fenced.count());
    match (fenced, status.lists_fenced) {
        (0, true) => writeln!(out, "Brokers: {count}, all up")?,
        (fenced, true) => writeln!(out, "Brokers: {count}, {fenced} fenced")?,
        (_, false) => writeln!(
            out,
            "Brokers: {count} up; fenced ones are not listed by this cluster"
        )?,
    }
    for broker in &status.brokers {
        let rack = broker
            .rack
            .as_ref()
            .map_or_else(String::new, |rack| format!("\track {}", escaped(rack)));
        let state = if broker.is_fenced { "fenced" } else { "up" };
        writeln!(
            out,
            "\t{}\t{}\t{state}{rack}",
            broker.id,
            escaped(&broker.address)
        )?;
    }
    Ok(())
}

fn write_quorum(out: &mut impl Write, quorum: &QuorumStatus) -> io::Result<()> {
    writeln!(
        out,
        "Quorum: leader {}, epoch {}, high watermark {}",
        quorum.leader, quorum.leader_epoch, quorum.high_watermark
    )?;
    let end = |replicas: &[QuorumReplica]| replicas.iter().map(|replica| replica.log_end).max();
    let end = end(&quorum.voters).unwrap_or_default();
    // The leader's own entry gives the current time on its clock.
    let leader = quorum
        .voters
        .iter()
        .find(|replica| replica.id == quorum.leader);
    let now = leader.and_then(|leader| leader.last_fetch);
    let kinds = [("voter", &quorum.voters), ("observer", &quorum.observers)];
    for (kind, replicas) in kinds {
        for replica in replicas {
            let progress = progress(replica, end, now);
            writeln!(out, "\t{kind} {}\t{progress}", replica.id)?;
        }
    }
    Ok(())
}

fn progress(replica: &QuorumReplica, end: i64, now: Option<Timestamp>) -> String {
    if replica.log_end < 0 {
        return "not heard of since this leader was elected".to_owned();
    }
    let lag = end.saturating_sub(replica.log_end);
    let mut text = format!("log end {}\tlag {lag}", replica.log_end);
    if let (Some(now), Some(last)) = (now, replica.last_fetch) {
        let ago = now.as_millis().saturating_sub(last.as_millis()).max(0);
        // Writing to a string does not fail.
        let _ = write!(text, "\tlast heard of {ago} ms ago");
    }
    text
}

/// Returns a partition's health problems.
fn health_problems(partition: &PartitionMetadata, needed: usize) -> Vec<&'static str> {
    let mut health_problems = Vec::new();
    if partition.leader.is_none() {
        health_problems.push("offline");
    }
    if partition.isr.len() < partition.replicas.len() {
        health_problems.push("under-replicated");
    }
    // The effective minimum ISR is capped at the replication factor.
    if partition.isr.len() < needed.min(partition.replicas.len()) {
        health_problems.push("under min ISR");
    }
    health_problems
}

fn write_partitions(
    out: &mut impl Write,
    cluster: &Cluster,
    needed: &BTreeMap<TopicName, usize>,
) -> io::Result<()> {
    let mut total = 0_usize;
    let mut lines = Vec::new();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, topic) in &cluster.topics {
        let needed = needed.get(name).copied().unwrap_or(1);
        let name = escaped(name);
        for (number, partition) in &topic.partitions {
            total += 1;
            let health_problems = health_problems(partition, needed);
            for what in &health_problems {
                *counts.entry(what).or_default() += 1;
            }
            if !health_problems.is_empty() {
                let leader = partition
                    .leader
                    .map_or_else(|| "none".to_owned(), |id| id.to_string());
                lines.push(format!(
                    "\t{name}-{number}\tleader {leader}\treplicas {}\tisr {}\t{}",
                    ids(&partition.replicas),
                    ids(&partition.isr),
                    health_problems.join(", ")
                ));
            }
        }
    }
    let count = |what| counts.get(what).copied().unwrap_or_default();
    writeln!(
        out,
        "Partitions: {total}, {} under-replicated, {} under min ISR, {} offline",
        count("under-replicated"),
        count("under min ISR"),
        count("offline")
    )?;
    lines.iter().try_for_each(|line| writeln!(out, "{line}"))
}

fn ids(ids: &[NodeId]) -> String {
    let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
    ids.join(",")
}
