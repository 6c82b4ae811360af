//! What only a preview asks the source: sizes, the format of the oldest batches, and the brokers' defaults.
//!
//! A link needs none of this, nor the rights for it, so each failure only leaves a gap in the report.

use std::collections::BTreeMap;

use super::{Job, Queue, Reading, access::OPEN_WITHOUT_ACL, configs::note_default, topics::Topics};
use crate::{
    client::source::{SourceClient, SourceResponse},
    config::broker_keys,
    controller::image::ResourceKind,
    ids::{Epoch, NodeId, Offset, TopicPartition},
    mirror::{
        Host, batches,
        notes::Notes,
        requests::{self, EARLIEST, LATEST},
    },
    planted::PlantedSet,
    protocol::{
        messages::{
            DescribeConfigsRequestData, DescribeConfigsResource, DescribeLogDirsRequestData,
        },
        private::linking::{FailureKind, NoteKind, TopicSize, TopicSizes},
        source_fetch::{SourceFetch, TOPIC_ID_SINCE},
        text,
    },
    time::Instant,
};

/// Each partition costs a request, so beyond this many, each topic gets an equal share, and at least one.
const SAMPLED_PARTITIONS_MAX: usize = 2_000;
/// The settings that applications notice, and that no topic config carries.
const BROKER_SETTINGS: [&str; 8] = [
    broker_keys::AUTO_CREATE_TOPICS_ENABLE.name(),
    broker_keys::DEFAULT_REPLICATION_FACTOR.name(),
    broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS.name(),
    broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS.name(),
    broker_keys::NUM_PARTITIONS.name(),
    broker_keys::OFFSET_METADATA_MAX_BYTES.name(),
    broker_keys::OFFSETS_RETENTION_MINUTES.name(),
    broker_keys::TRANSACTION_MAX_TIMEOUT_MS.name(),
];

const LOCKOUT: &str = "an ACL for the link locks the applications out of each topic or group that had none, and the link needs none there";

#[derive(Debug)]
pub(super) enum InspectionJob {
    Starts(Vec<TopicPartition>),
    Ends(Vec<TopicPartition>),
    LogDirs,
    BrokerSettings,
    FirstBatch(TopicPartition, Offset),
}

impl InspectionJob {
    pub(super) fn send(
        &self,
        now: Instant,
        client: &mut SourceClient,
        node: NodeId,
    ) -> Option<u64> {
        match self {
            Self::Starts(partitions) | Self::Ends(partitions) => {
                let timestamp = if matches!(self, Self::Ends(_)) {
                    LATEST
                } else {
                    EARLIEST
                };
                let named = partitions.iter().map(|name| (name, Epoch(-1)));
                let request = requests::list_offsets(named, timestamp);
                client.send(now, node, i16::MAX, |_| request)
            }
            Self::LogDirs => client.send(now, node, i16::MAX, |_| {
                DescribeLogDirsRequestData::default().with_topics(None)
            }),
            Self::BrokerSettings => {
                let resource = DescribeConfigsResource {
                    resource_type: ResourceKind::Broker.code(),
                    resource_name: text(&node.to_string()),
                    configuration_keys: Some(
                        BROKER_SETTINGS
                            .into_iter()
                            .chain([OPEN_WITHOUT_ACL])
                            .map(text)
                            .collect(),
                    ),
                    ..Default::default()
                };
                let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
                client.send(now, node, i16::MAX, |_| request)
            }
            Self::FirstBatch(name, offset) => client.send(now, node, TOPIC_ID_SINCE - 1, |_| {
                requests::fetch_one(name, *offset)
            }),
        }
    }

    pub(super) fn on_lost(&self, notes: &mut Notes) {
        let text = match self {
            // The sizes show as unknown.
            Self::Starts(_) | Self::Ends(_) | Self::LogDirs => return,
            Self::BrokerSettings => format!(
                "the brokers' settings were not compared; that needs DescribeConfigs on the source's cluster. If the source has \
                 {OPEN_WITHOUT_ACL}=true, {LOCKOUT}"
            ),
            Self::FirstBatch(name, _) => {
                format!(
                    "topic {}: the format of its oldest batches is unknown",
                    name.topic
                )
            }
        };
        notes.add(NoteKind::Differs, text);
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Measured {
    start: Option<Offset>,
    end: Option<Offset>,
    /// Of the largest replica.
    bytes: Option<i64>,
}

impl Measured {
    fn offsets(self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.start?).max(0))
    }
}

#[derive(Debug, Default)]
pub(super) struct Inspection(BTreeMap<TopicPartition, Measured>);

impl Inspection {
    pub(super) fn queue_size_jobs(
        &mut self,
        topics: &Topics,
        brokers: &[NodeId],
        queue: &mut Queue,
        reading: &mut Reading,
    ) {
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for found in topics.proposed() {
            found.warn(reading);
            for (index, &leader) in (0..).zip(found.leaders()) {
                let name = TopicPartition::new(found.name(), index);
                self.0.insert(name.clone(), Measured::default());
                if leader.0 >= 0 {
                    by_leader.entry(leader).or_default().push(name);
                }
            }
        }
        for (leader, names) in by_leader {
            queue.push(leader, Job::Inspect(InspectionJob::Starts(names.clone())));
            queue.push(leader, Job::Inspect(InspectionJob::Ends(names)));
            queue.push(leader, Job::Inspect(InspectionJob::LogDirs));
        }
        if let Some(&broker) = brokers.first() {
            queue.push(broker, Job::Inspect(InspectionJob::BrokerSettings));
        }
    }

    /// Formats only move forward in a log, so its first batch shows whether it has an old one.
    pub(super) fn queue_batch_jobs(&self, topics: &Topics, queue: &mut Queue) {
        let per_topic = match self.0.len() <= SAMPLED_PARTITIONS_MAX {
            true => usize::MAX,
            false => (SAMPLED_PARTITIONS_MAX / topics.proposed().count()).max(1),
        };
        for found in topics.proposed() {
            let jobs = (0..).zip(found.leaders()).filter_map(|(index, &leader)| {
                let name = TopicPartition::new(found.name(), index);
                let measured = self.0[&name];
                let job = InspectionJob::FirstBatch(name, measured.start?);
                (measured.offsets()? > 0).then_some((leader, job))
            });
            for (leader, job) in jobs.take(per_topic) {
                queue.push(leader, Job::Inspect(job));
            }
        }
    }

    /// Returns `None` if the response is malformed or an error.
    pub(super) fn on_response(
        &mut self,
        host: &Host<'_, '_>,
        job: &InspectionJob,
        response: &SourceResponse,
        notes: &mut Notes,
    ) -> Option<()> {
        match job {
            InspectionJob::Starts(_) | InspectionJob::Ends(_) => {
                for (name, result) in requests::listed_offsets(response)? {
                    let (measured, offset) = (self.0.get_mut(&name)?, result.ok());
                    match job {
                        InspectionJob::Ends(_) => measured.end = offset,
                        _ => measured.start = offset,
                    }
                }
            }
            InspectionJob::LogDirs => {
                let directories = response.decode::<DescribeLogDirsRequestData>()?.results;
                for topic in directories.iter().flat_map(|directory| &directory.topics) {
                    let name = Some(topic.name.as_str());
                    let name = name.filter(|name| name.len() <= requests::NAME_BYTES_MAX)?;
                    for row in &topic.partitions {
                        let name = TopicPartition::new(name, row.partition_index);
                        if let Some(measured) = self.0.get_mut(&name) {
                            measured.bytes = measured.bytes.max(Some(row.partition_size));
                        }
                    }
                }
            }
            InspectionJob::BrokerSettings => {
                let result = response
                    .decode::<DescribeConfigsRequestData>()?
                    .results
                    .pop();
                let layers = host.env.cluster().layers();
                for config in result.filter(|result| result.error_code == 0)?.configs {
                    let name = config.name.as_str();
                    // Kafka lists the setting only if it is set, and hides its value.
                    let may_be_true = (config.value.as_ref())
                        .is_none_or(|it| it.as_str().trim().eq_ignore_ascii_case("true"));
                    if name == OPEN_WITHOUT_ACL && may_be_true {
                        let text =
                            format!("the source sets {OPEN_WITHOUT_ACL}; if it is true, {LOCKOUT}");
                        notes.add(NoteKind::Differs, text);
                    }
                    if let Some(value) = config.value.filter(|_| BROKER_SETTINGS.contains(&name)) {
                        note_default(name, value.as_str(), layers.broker_value(name).text, notes);
                    }
                }
            }
            InspectionJob::FirstBatch(name, _) => {
                let row = SourceFetch::decode(response.version, &response.frame)?
                    .partitions
                    .pop();
                let row = row.filter(|row| row.error == 0)?;
                let failure =
                    batches::parse(&row.records, row.high_watermark, PlantedSet::NONE).err();
                if failure == Some(FailureKind::OldFormat) {
                    notes.add(NoteKind::NotMirrored, format!(
                        "topic {} begins with batches in format v0 or v1, at which its mirror would fail; delete those records at the source, or exclude the topic and copy it with a producer",
                        name.topic
                    ));
                }
            }
        }
        Some(())
    }

    pub(super) fn sizes(&self) -> TopicSizes {
        let add = |sum: Option<i64>, more: Option<i64>| Some(sum?.saturating_add(more?));
        let mut sizes = TopicSizes::new();
        for (name, measured) in &self.0 {
            let size = sizes.entry(name.topic.to_string()).or_insert(TopicSize {
                offsets: Some(0),
                bytes: Some(0),
            });
            size.offsets = add(size.offsets, measured.offsets());
            size.bytes = add(size.bytes, measured.bytes);
        }
        sizes
    }
}
