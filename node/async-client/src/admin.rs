//! The async admin client: topic management and offset lookups.

use std::{collections::BTreeMap, fmt::Display, sync::Arc, time::Duration};

use seedlog_wire::{
    client::{
        self, AdminCall, AdminEvent, AdminResult, ApiError, CallId, Cluster, NewTopic, OffsetSpec,
        PartitionMetadata,
    },
    ids::{TopicName, TopicPartition},
    protocol::ErrorCode,
};

use crate::{
    Error, Result,
    runtime::Runtime,
    session::{Session, Slot, State},
    settings::Settings,
};

/// The waits before a topic counts as unknown: brokers learn of a new topic after the controller has responded.
const PROPAGATION_WAITS_MS: [u64; 6] = [10, 40, 150, 300, 500, 1_000];

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Topic(NewTopic);

impl Topic {
    /// Describes a topic with the cluster's default replication factor.
    pub fn new(name: &str, partitions: i32) -> Self {
        Self(NewTopic {
            name: TopicName::new(name),
            partitions: Some(partitions),
            replication_factor: None,
            assignments: BTreeMap::new(),
            configs: BTreeMap::new(),
        })
    }

    /// Sets the replication factor.
    pub const fn replicas(mut self, count: i16) -> Self {
        self.0.replication_factor = Some(count);
        self
    }

    /// Sets a topic config.
    pub fn config(mut self, name: &str, value: impl Display) -> Self {
        self.0
            .configs
            .insert(name.to_owned(), Some(value.to_string()));
        self
    }
}

impl AsRef<NewTopic> for Topic {
    fn as_ref(&self) -> &NewTopic {
        &self.0
    }
}

/// Manages topics and reads offsets. Each request is retried for `default.api.timeout.ms`.
#[derive(Debug)]
pub struct Admin {
    runtime: Arc<dyn Runtime>,
    session: Session<Calls>,
}

impl Admin {
    pub(crate) fn new(runtime: &Arc<dyn Runtime>, settings: Settings) -> Self {
        let timeouts = settings.api_timeouts();
        let calls = Calls {
            machine: client::Admin::new(settings.client, settings.api_timeout_ms),
            pending: BTreeMap::new(),
        };
        Self {
            runtime: Arc::clone(runtime),
            session: Session::start(runtime, calls, timeouts),
        }
    }

    /// Creates a topic, and waits until a broker lists it.
    pub async fn create_topic(&self, topic: Topic) -> Result<()> {
        let name = topic.0.name.clone();
        let call = AdminCall::CreateTopics {
            topics: vec![topic.0],
            validate_only: false,
        };
        let AdminResult::Created(results) = self.call("Admin::create_topic", call).await? else {
            unreachable!("a response matches its request");
        };
        check(results)?;
        self.partitions(name.as_str()).await.map(drop)
    }

    /// Deletes a topic.
    pub async fn delete_topic(&self, topic: &str) -> Result<()> {
        self.runtime.check_deletion(topic)?;
        let call = AdminCall::DeleteTopics {
            topics: vec![TopicName::new(topic)],
        };
        let AdminResult::Deleted(results) = self.call("Admin::delete_topic", call).await? else {
            unreachable!("a response matches its request");
        };
        check(results)
    }

    /// Lists the topics, except internal ones.
    pub async fn topics(&self) -> Result<Vec<String>> {
        let topics = self
            .describe("Admin::topics", None)
            .await?
            .topics
            .into_iter();
        Ok(topics
            .filter(|(_, topic)| !topic.is_internal)
            .map(|(name, _)| name.as_str().to_owned())
            .collect())
    }

    /// Returns the leader, replicas and ISR of each partition of a topic.
    pub async fn partitions(&self, topic: &str) -> Result<BTreeMap<i32, PartitionMetadata>> {
        let (name, mut waits) = (TopicName::new(topic), PROPAGATION_WAITS_MS.into_iter());
        loop {
            let mut cluster = self
                .describe("Admin::partitions", Some(vec![name.clone()]))
                .await?;
            let code = match cluster.topics.remove(&name) {
                Some(found) if !found.error.is_error() => return Ok(found.partitions),
                found => found.map_or(ErrorCode::UnknownTopicOrPartition, |found| found.error),
            };
            match waits.next().filter(|_| code.is_retriable()) {
                Some(wait) => self.runtime.sleep(Duration::from_millis(wait)).await,
                None => {
                    return Err(Error::rejected(
                        code,
                        format!("cannot describe topic {topic:?}"),
                    ));
                }
            }
        }
    }

    /// Returns the high watermark of each partition of a topic.
    pub async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<i32, i64>> {
        let partitions = self.partitions(topic).await?.into_keys();
        let specs = partitions
            .map(|partition| {
                (
                    TopicPartition {
                        topic: TopicName::new(topic),
                        partition,
                    },
                    OffsetSpec::Latest,
                )
            })
            .collect();
        let AdminResult::Offsets(offsets) = self
            .call("Admin::end_offsets", AdminCall::ListOffsets { specs })
            .await?
        else {
            unreachable!("a response matches its request");
        };
        offsets
            .into_iter()
            .map(|(partition, listed)| match listed.error {
                ErrorCode::None => Ok((partition.partition, listed.offset)),
                code => Err(Error::rejected(
                    code,
                    format!("cannot list the offsets of {partition}"),
                )),
            })
            .collect()
    }

    /// Returns a group's committed offset for each partition of a topic that has one.
    pub async fn committed_offsets(&self, group: &str, topic: &str) -> Result<BTreeMap<i32, i64>> {
        let request = AdminCall::FetchOffsets {
            group: group.to_owned(),
        };
        let AdminResult::CommittedOffsets(offsets) =
            self.call("Admin::committed_offsets", request).await?
        else {
            unreachable!("a response matches its request");
        };
        let of_topic = offsets
            .into_iter()
            .filter(|(partition, offset)| partition.topic.as_str() == topic && *offset >= 0);
        Ok(of_topic
            .map(|(partition, offset)| (partition.partition, offset))
            .collect())
    }

    async fn describe(
        &self,
        name: &'static str,
        topics: Option<Vec<TopicName>>,
    ) -> Result<Cluster> {
        let AdminResult::Cluster(cluster) = self
            .call(name, AdminCall::DescribeTopics { topics })
            .await?
        else {
            unreachable!("a response matches its request");
        };
        Ok(cluster)
    }

    async fn call(&self, name: &'static str, call: AdminCall) -> Result<AdminResult> {
        let slot = Slot::default();
        self.session.update(|calls, now| {
            let id = calls.machine.call(now, call);
            calls.pending.insert(id, Arc::clone(&slot))
        });
        let event: AdminEvent = self
            .session
            .wait(name, |_, _| slot.get().cloned().map(Ok))
            .await?;
        event
            .result
            .map_err(|error| self.session.explain(error.into()))
    }
}

fn check<T>(results: BTreeMap<TopicName, Result<T, ApiError>>) -> Result<()> {
    results.into_values().try_for_each(|result| {
        result
            .map(drop)
            .map_err(|error| Error::Request(error.into()))
    })
}

/// The admin machine, each of whose events completes one call.
struct Calls {
    machine: client::Admin,
    pending: BTreeMap<CallId, Slot<AdminEvent>>,
}

impl State for Calls {
    type Machine = client::Admin;

    fn machine(&mut self) -> &mut client::Admin {
        &mut self.machine
    }

    fn on_event(&mut self, event: AdminEvent, _: &dyn Runtime) {
        let slot = self
            .pending
            .remove(&event.id)
            .expect("each call completes once");
        slot.get_or_init(|| event);
    }

    fn status(&self) -> String {
        format!("{} in progress", self.pending.len())
    }
}
