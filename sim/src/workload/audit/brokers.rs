//! Sends requests to partition leaders, and retries them as Kafka's clients do.

use std::collections::BTreeMap;

use seedlog_core::protocol::{ClientRequest, ErrorCode, KafkaUuid, messages as m};

use crate::{
    application::Observation,
    history::PartitionRef,
    random::Stream,
    workload::{
        Target,
        audit::{
            script::{Connection, Io, Step, Stop, require},
            text,
        },
        wire,
    },
};

const ATTEMPTS: u64 = 14;

pub(super) struct Brokers {
    pub(super) io: Io,
    pub(super) stream: Stream,
    /// A request failed in a way that lets it take effect later.
    pub(super) has_lost_request: bool,
    nodes: usize,
    leaders: BTreeMap<PartitionRef, (usize, KafkaUuid)>,
    connections: BTreeMap<usize, Connection>,
}

impl Brokers {
    pub(super) fn new(nodes: usize, stream: Stream) -> Self {
        Self {
            io: Io::default(),
            stream,
            has_lost_request: false,
            nodes,
            leaders: BTreeMap::new(),
            connections: BTreeMap::new(),
        }
    }

    pub(super) fn count(&self, activity: &'static str) {
        self.io.observe(Observation::Activity(activity));
    }

    /// Returns the first response whose error, as `code` finds it, is not retriable.
    pub(super) async fn call<R: ClientRequest>(
        &mut self,
        target: &Target,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Step<R::Response> {
        let mut last = ErrorCode::NetworkException.code();
        for attempt in 1..=ATTEMPTS {
            last = match self.call_leader(target, version, request).await {
                Ok(response) if !wire::is_retriable(code(&response)) => return Ok(response),
                Ok(response) => code(&response),
                Err(Stop::Interrupted(_)) => ErrorCode::NetworkException.code(),
                Err(wrong) => return Err(wrong),
            };
            if last != ErrorCode::ConcurrentTransactions.code() {
                self.has_lost_request = true;
                self.forget(target.partition_ref);
            }
            self.io.sleep(attempt * attempt * 8).await;
        }
        Err(Stop::Interrupted(format!(
            "{} keeps failing with error {last}",
            R::API
        )))
    }

    /// Returns only the error code of [`Self::call`].
    pub(super) async fn code<R: ClientRequest>(
        &mut self,
        target: &Target,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Step<i16> {
        Ok(code(&self.call(target, version, request, &code).await?))
    }

    async fn call_leader<R: ClientRequest>(
        &mut self,
        target: &Target,
        version: i16,
        request: &R,
    ) -> Step<R::Response> {
        let (leader, _) = self.locate(target).await?;
        self.call_node(leader, version, request).await
    }

    pub(super) fn forget(&mut self, partition_ref: PartitionRef) {
        self.leaders.remove(&partition_ref);
    }

    /// Returns a partition's leader and topic id.
    pub(super) async fn locate(&mut self, target: &Target) -> Step<(usize, KafkaUuid)> {
        if !self.leaders.contains_key(&target.partition_ref) {
            let topics = Some(vec![message!(m::MetadataRequestTopic {
                name: Some(text(&target.topic))
            })]);
            let metadata = message!(m::MetadataRequestData {
                topics,
                allow_auto_topic_creation: false
            });
            let node = self.stream.index(self.nodes);
            let response = self.call_node(node, 12, &metadata).await?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let found = partitions.find(|found| found.partition_index == target.partition);
            let leader = found.and_then(|found| wire::node(found.leader_id));
            self.leaders.extend(
                leader.map(|leader| (target.partition_ref, (leader, response.topics[0].topic_id))),
            );
            require(leader.is_some(), "no leader")?;
        }
        Ok(self.leaders[&target.partition_ref])
    }

    async fn call_node<R: ClientRequest>(
        &mut self,
        node: usize,
        version: i16,
        request: &R,
    ) -> Step<R::Response> {
        let connection = match self.connections.remove(&node) {
            Some(connection) => connection,
            None => self.io.connect(node).await?,
        };
        let response = connection.call(version, request).await?;
        self.connections.insert(node, connection);
        Ok(response)
    }
}
