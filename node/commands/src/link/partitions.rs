//! Finds the partitions that a command copies after a cutover, and checks that the source still has them.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use seedlog_core::{
    client::{AdminCall, AdminResult, Cluster, ConfigEntry, ConfigResource, OffsetSpec},
    ids::{Offset, TopicName, TopicPartition, Uuid},
    protocol::private::linking::{Checkpoint, CopyState, FailureKind, LinkStatus, OffsetPair},
};
use tokio::time::{Instant, sleep};

use super::{
    cursor::Cursor,
    failure,
    session::{LinkSession, POLL_INTERVAL},
    source::source_error,
};
use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    group::Queries,
};

/// A partition that was just created needs a moment for its first leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Kafka's default of `max.message.bytes`.
const MESSAGE_BYTES_DEFAULT: usize = 1_048_588;

/// The two clusters of a link.
#[derive(Clone, Copy)]
pub(super) struct Sides<'command> {
    pub(super) here: &'command Bootstrap,
    pub(super) source: &'command Bootstrap,
}

/// One partition on both sides.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) name: TopicPartition,
    topic_id: Uuid,
    /// 0 for a partition that was never mirrored.
    pub(super) cutover: Offset,
    pub(super) cursor: Cursor,
    pub(super) state: CopyState,
    /// The log start and the high watermark on each side, as [`list_ranges`] found them.
    pub(super) here: Range<Offset>,
    pub(super) source: Range<Offset>,
}

impl Partition {
    /// Returns whether an interrupted copy may have left records at the source whose originals are gone here, so that they look late.
    pub(super) fn may_have_orphans(&self, configs: &TopicConfigs) -> bool {
        self.state == CopyState::Copying
            && (self.here.start > self.cursor.head().here || configs.is_compacted(&self.name.topic))
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            topic_id: self.topic_id,
            partition: self.name.partition,
            state: self.state,
            pairs: self.cursor.checkpoint(),
        }
    }
}

/// The configs of some topics in one cluster; without those that the user may not describe.
#[derive(Debug)]
pub(super) struct TopicConfigs(BTreeMap<ConfigResource, Vec<ConfigEntry>>);

impl TopicConfigs {
    pub(super) async fn of(
        cluster: &Bootstrap,
        topics: &BTreeSet<TopicName>,
    ) -> Result<Self, CommandError> {
        let resources = topics.iter().cloned().map(ConfigResource::Topic).collect();
        let call = AdminCall::DescribeConfigs { resources };
        let AdminResult::Configs(found) = cluster.call(call).await?.response else {
            return Err(unexpected());
        };
        let described = found
            .into_iter()
            .filter_map(|(topic, result)| Some((topic, result.ok()?)));
        Ok(Self(described.collect()))
    }

    pub(super) fn get(&self, topic: &TopicName, name: &str) -> Option<&str> {
        let mut entries = self.0.get(&ConfigResource::Topic(topic.clone()))?.iter();
        entries.find(|entry| entry.name == name)?.value.as_deref()
    }

    /// Returns the configs that are set on the topic itself.
    pub(super) fn own(&self, topic: &TopicName) -> impl Iterator<Item = (&str, &str)> {
        const DYNAMIC_TOPIC: i8 = 1;
        let entries = self
            .0
            .get(&ConfigResource::Topic(topic.clone()))
            .into_iter()
            .flatten();
        entries
            .filter(|entry| entry.source == DYNAMIC_TOPIC)
            .filter_map(|entry| Some((entry.name.as_str(), entry.value.as_deref()?)))
    }

    /// A topic whose policy is unknown may be compacted.
    pub(super) fn is_compacted(&self, topic: &TopicName) -> bool {
        self.get(topic, "cleanup.policy")
            .is_none_or(|policy| policy.contains("compact"))
    }

    pub(super) fn message_bytes_max(&self, topic: &TopicName) -> usize {
        let limit = self.get(topic, "max.message.bytes");
        limit
            .and_then(|limit| limit.parse().ok())
            .unwrap_or(MESSAGE_BYTES_DEFAULT)
    }
}

/// Returns the link's topics that its exclusions match.
pub(super) fn excluded(link: &LinkStatus) -> BTreeSet<&str> {
    let regex = link.spec.exclude_topics.as_deref().unwrap_or_default();
    let regex = regex_lite::Regex::new(&format!("^(?:{regex})$"));
    let topics = link
        .partitions
        .iter()
        .map(|partition| partition.topic.as_str());
    topics
        .filter(|topic| regex.as_ref().is_ok_and(|regex| regex.is_match(topic)))
        .collect()
}

/// Describes all topics of both clusters. Fails unless the source still has the mirrored records of `topics`.
pub(super) async fn describe(
    sides: Sides<'_>,
    link: &LinkStatus,
    topics: &BTreeSet<TopicName>,
) -> Result<[Cluster; 2], CommandError> {
    let ours = describe_all(sides.here).await?;
    let theirs = describe_all(sides.source).await.map_err(source_error)?;
    if theirs.cluster_id.as_deref().unwrap_or_default()
        != link.cluster_id.as_deref().unwrap_or_default()
    {
        return Err(failure("that cluster is not the link's source"));
    }
    for mirror in &link.partitions {
        let name = TopicPartition::new(&mirror.topic, mirror.partition);
        if !topics.contains(&name.topic) {
            continue;
        }
        if mirror.cutover.is_none() {
            return Err(failure(format_args!(
                "{name} has had no cutover; name the other topics with --topic"
            )));
        }
        let has_diverged = mirror.failure.is_some_and(|failure| {
            matches!(
                failure.kind,
                FailureKind::Diverged | FailureKind::TopicRecreated
            )
        });
        let is_same = theirs.topic(&name.topic).is_some()
            && [Uuid::ZERO, theirs.topic_id(&name.topic)].contains(&mirror.source_id);
        if has_diverged || !is_same {
            return Err(failure(format_args!(
                "the source no longer has the records of {name} from before the cutover; leave the topic out with --topic, or with `seedlog link alter --exclude-topics`"
            )));
        }
    }
    for topic in topics {
        let [here, there] = [&ours, &theirs].map(|cluster| partition_count(cluster, topic));
        if there > here {
            return Err(failure(format_args!(
                "topic {topic} has {here} partition(s) here, and {there} at the source; add them here with `seedlog topic alter {topic} --partitions {there}`"
            )));
        }
    }
    Ok([ours, theirs])
}

pub(super) fn partition_count(cluster: &Cluster, topic: &TopicName) -> usize {
    cluster
        .topic(topic)
        .map_or(0, |topic| topic.partitions.len())
}

/// Returns the partitions of `topics` here, each where the last command left it.
pub(super) async fn load(
    session: &mut LinkSession<'_>,
    link: &LinkStatus,
    ours: &Cluster,
    topics: &BTreeSet<TopicName>,
) -> Result<Vec<Partition>, CommandError> {
    let mirrors = link.partitions.iter();
    let cutovers =
        BTreeMap::from_iter(mirrors.filter_map(|mirror| {
            Some(((mirror.topic_id, mirror.partition), mirror.cutover?.offset))
        }));
    let mut partitions = Vec::new();
    for topic in topics {
        let (topic_id, mut stored) = (ours.topic_id(topic), BTreeMap::new());
        if link.checkpoints.is_some() {
            let checkpoints = session.checkpoints(topic_id).await?.into_iter();
            stored.extend(checkpoints.map(|checkpoint| (checkpoint.partition, checkpoint)));
        }
        for index in (0..).take(partition_count(ours, topic)) {
            let cutover = cutovers.get(&(topic_id, index)).copied().unwrap_or(0);
            let first = OffsetPair {
                here: cutover,
                source: cutover,
            };
            let (state, pairs) = match stored.remove(&index) {
                Some(checkpoint) => (checkpoint.state, checkpoint.pairs),
                None => (CopyState::Idle, vec![first]),
            };
            partitions.push(Partition {
                name: TopicPartition::new(topic.as_str(), index),
                topic_id,
                cutover,
                cursor: Cursor::new(pairs),
                state,
                here: 0..0,
                source: 0..0,
            });
        }
    }
    Ok(partitions)
}

/// Sets both ranges of each partition. Fails if a side has lost records that an earlier command saw.
pub(super) async fn list_ranges(
    sides: Sides<'_>,
    partitions: &mut [Partition],
) -> Result<(), CommandError> {
    let names = BTreeSet::from_iter(partitions.iter().map(|partition| partition.name.clone()));
    let (mut ours, mut theirs) = (
        ranges(sides.here, &names).await?,
        ranges(sides.source, &names).await?,
    );
    for partition in partitions {
        let (name, head) = (&partition.name, partition.cursor.head());
        partition.here = ours.remove(name).expect("every range was listed");
        partition.source = theirs.remove(name).expect("every range was listed");
        for (side, end, known) in [
            ("this cluster", partition.here.end, head.here),
            ("the source", partition.source.end, head.source),
        ] {
            if end < known {
                return Err(failure(format_args!(
                    "{name} ends at {end} in {side}, which had offsets up to {known}; name the other topics with --topic"
                )));
            }
        }
    }
    Ok(())
}

pub(super) async fn ranges(
    cluster: &Bootstrap,
    names: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Range<Offset>>, CommandError> {
    let (mut queries, deadline) = (Queries::new(cluster)?, Instant::now() + LEADER_TIMEOUT);
    loop {
        let starts = queries.log_offsets(names, OffsetSpec::Earliest).await?;
        let ends = queries.log_offsets(names, OffsetSpec::Latest).await?;
        match names
            .iter()
            .find(|name| !starts.contains_key(name) || !ends.contains_key(name))
        {
            None => {
                return Ok(names
                    .iter()
                    .map(|name| (name.clone(), starts[name]..ends[name]))
                    .collect());
            }
            Some(_) if Instant::now() < deadline => sleep(2 * POLL_INTERVAL).await,
            Some(name) => {
                return Err(failure(format_args!(
                    "{name} is unavailable in one of the clusters"
                )));
            }
        }
    }
}

async fn describe_all(cluster: &Bootstrap) -> Result<Cluster, CommandError> {
    match cluster
        .call(AdminCall::DescribeTopics { topics: None })
        .await?
        .response
    {
        AdminResult::Cluster(cluster) => Ok(cluster),
        _ => Err(unexpected()),
    }
}
