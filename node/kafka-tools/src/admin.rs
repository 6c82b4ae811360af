//! Blocking requests to a tool's target, and the lookups that several tools share.

use std::{
    collections::{BTreeMap, BTreeSet},
    io, thread,
    time::{Duration, Instant},
};

use regex_lite::Regex;
use seedlog_commands::{
    blocking::run_on,
    bootstrap::{Bootstrap, unexpected},
    group::Queries,
    session::{CallOutcome, Session, check, wire},
};
use seedlog_core::{
    client::{AdminCall, AdminResult, ApiError, GroupListing, OffsetSpec},
    ids::{NodeId, TopicPartition},
    protocol::{
        ClientRequest, ErrorCode,
        messages::{
            ListPartitionReassignmentsRequestData, MetadataRequestData, MetadataRequestTopic,
            MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic,
            list_partition_reassignments_response::OngoingPartitionReassignment,
        },
    },
};
use tokio::runtime::{self, Runtime};

use super::{ToolError, cluster, direct, target::Target, usage};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) type ByPartition<T> = BTreeMap<TopicPartition, T>;

pub(crate) struct Admin<'a> {
    target: &'a Target,
    runtime: &'static Runtime,
    session: Session<'a>,
}

impl<'a> Admin<'a> {
    pub(crate) fn new(target: &'a Target) -> Result<Self, ToolError> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        // Dropping it would wait for a DNS lookup, which cannot be cancelled.
        let runtime = &*Box::leak(Box::new(runtime));
        let _context = runtime.enter();
        Ok(Self {
            target,
            runtime,
            session: Session::new(&target.bootstrap)?,
        })
    }

    pub(crate) const fn bootstrap(&self) -> &Bootstrap {
        &self.target.bootstrap
    }

    /// Sends a request to a node, or to any, and fails with the error that `error` finds in the response.
    pub(crate) fn request<R: ClientRequest>(
        &mut self,
        node: Option<i32>,
        request: &R,
        error: impl Fn(&R::Response) -> Result<(), ApiError>,
    ) -> Result<R::Response, ToolError> {
        if !self.target.is_controller {
            return Ok(run_on(
                self.runtime,
                self.session.request(node.map(NodeId), request, error),
            )?);
        }
        let mut bootstrap = self.target.bootstrap.clone();
        bootstrap.bootstrap_server.addresses = cluster::controllers(self.target, node)?;
        let version = R::API.spec().served.max;
        let response = run_on(
            self.runtime,
            direct::retry(&bootstrap, async |to| {
                let response = direct::request(&bootstrap, to, version, request).await?;
                match error(&response) {
                    Err(error) if error.code == ErrorCode::NotController => {
                        Err(io::Error::other(error))
                    }
                    outcome => Ok(outcome.map(|()| response)),
                }
            }),
        )?;
        Ok(response?)
    }

    /// Makes a call that finds its coordinators itself.
    pub(crate) fn group_call(&mut self, request: AdminCall) -> Result<AdminResult, ToolError> {
        self.require_brokers()?;
        Ok(run_on(self.runtime, self.session.call(request))?)
    }

    /// Makes a call that finds its leaders itself, or that counts its attempts.
    pub(crate) fn call(&self, call: AdminCall) -> Result<CallOutcome, ToolError> {
        self.require_brokers()?;
        Ok(run_on(self.runtime, self.target.bootstrap.call(call))?)
    }

    /// Returns how long a broker may wait, so that its response arrives before the tool gives up.
    pub(crate) fn request_timeout_ms(&self) -> i32 {
        i32::try_from(self.target.bootstrap.effective_timeout_ms() / 2).unwrap_or(i32::MAX)
    }

    fn require_brokers(&self) -> Result<(), ToolError> {
        match self.target.is_controller {
            true => Err(usage("this needs --bootstrap-server")),
            false => Ok(()),
        }
    }

    pub(crate) fn groups(&mut self) -> Result<BTreeMap<String, GroupListing>, ToolError> {
        match self.group_call(AdminCall::ListGroups)? {
            AdminResult::Groups(groups) => Ok(groups),
            _ => Err(unexpected().into()),
        }
    }

    /// Omits the partitions that are missing or have no leader.
    pub(crate) fn log_offsets(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        spec: OffsetSpec,
    ) -> Result<ByPartition<i64>, ToolError> {
        Ok(run_on(self.runtime, async {
            Queries::new(&self.target.bootstrap)?
                .log_offsets(partitions, spec)
                .await
        })?)
    }

    /// Returns the ids of the live brokers, or of the controllers if the tool addresses those.
    pub(crate) fn node_ids(&mut self) -> Result<BTreeSet<i32>, ToolError> {
        if self.target.is_controller {
            let nodes = cluster::describe(self.target, false)?.brokers;
            return Ok(nodes.iter().map(|it| it.broker_id).collect());
        }
        Ok(self
            .metadata(false)?
            .brokers
            .iter()
            .map(|it| it.node_id)
            .collect())
    }

    /// Returns the metadata of all topics, or only the brokers.
    pub(crate) fn metadata(
        &mut self,
        with_topics: bool,
    ) -> Result<MetadataResponseData, ToolError> {
        let request = MetadataRequestData::default().with_topics((!with_topics).then(Vec::new));
        self.poll(&request, 0, |_| true)
    }

    /// Returns all topics by name.
    pub(crate) fn topics(&mut self) -> Result<BTreeMap<String, MetadataResponseTopic>, ToolError> {
        let topics = self.metadata(true)?.topics.into_iter();
        Ok(topics
            .filter_map(|it| Some((it.name.as_ref()?.to_string(), it)))
            .collect())
    }

    pub(crate) fn partitions(
        &mut self,
    ) -> Result<ByPartition<MetadataResponsePartition>, ToolError> {
        let all = self.topics()?.into_iter().flat_map(|(name, topic)| {
            let partitions = topic.partitions.into_iter();
            partitions.map(move |it| (TopicPartition::new(&name, it.partition_index), it))
        });
        Ok(all.collect())
    }

    pub(crate) fn reassignments(
        &mut self,
    ) -> Result<ByPartition<OngoingPartitionReassignment>, ToolError> {
        let request = ListPartitionReassignmentsRequestData::default().with_topics(None);
        let response = self.request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })?;
        let all = response.topics.into_iter().flat_map(|topic| {
            let partitions = topic.partitions.into_iter();
            partitions.map(move |it| {
                (
                    TopicPartition::new(topic.name.as_str(), it.partition_index),
                    it,
                )
            })
        });
        Ok(all.collect())
    }

    /// Waits for `count` live brokers, and returns how many there are.
    pub(crate) fn await_brokers(
        &mut self,
        count: usize,
        timeout_ms: u64,
    ) -> Result<usize, ToolError> {
        let request = MetadataRequestData::default().with_topics(Some(Vec::new()));
        let last = self.poll(&request, timeout_ms, |it| it.brokers.len() >= count)?;
        Ok(last.brokers.len())
    }

    /// Waits while a topic is missing, and returns `false` if it stays so. The broker may create it.
    pub(crate) fn await_topic(
        &mut self,
        name: &str,
        may_create: bool,
        timeout_ms: u64,
    ) -> Result<bool, ToolError> {
        use ErrorCode::{LeaderNotAvailable, UnknownTopicOrPartition};
        let topic = MetadataRequestTopic::default().with_name(Some(wire(name)));
        let request = MetadataRequestData::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(may_create);
        let is_settled = |response: &MetadataResponseData| {
            let mut errors = response
                .topics
                .iter()
                .filter_map(|it| ErrorCode::from_code(it.error_code));
            !errors.any(|it| matches!(it, UnknownTopicOrPartition | LeaderNotAvailable))
        };
        Ok(is_settled(&self.poll(&request, timeout_ms, is_settled)?))
    }

    /// Returns the first response that `is_done` accepts, or the last one in time.
    pub(crate) fn poll(
        &mut self,
        request: &MetadataRequestData,
        timeout_ms: u64,
        is_done: impl Fn(&MetadataResponseData) -> bool,
    ) -> Result<MetadataResponseData, ToolError> {
        self.require_brokers()?;
        let start = Instant::now();
        loop {
            let response = self.request(None, request, |_| Ok(()))?;
            if is_done(&response) || start.elapsed() >= Duration::from_millis(timeout_ms) {
                return Ok(response);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Compiles a pattern for whole topic names. As in Kafka, a comma separates alternatives.
pub(crate) fn topic_pattern(pattern: &str) -> Result<Regex, ToolError> {
    let pattern = pattern.trim().replace(',', "|").replace(' ', "");
    whole_match(pattern.trim_matches(['"', '\'']))
}

pub(crate) fn whole_match(pattern: &str) -> Result<Regex, ToolError> {
    // Checked alone first, so that a stray parenthesis cannot escape the anchors.
    let regex = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    regex.map_err(|error| usage(format!("{pattern} is an invalid regex: {error}")))
}

/// Groups values as requests do.
pub(crate) fn by_topic<'a, T>(
    values: impl IntoIterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<_, Vec<T>> = BTreeMap::new();
    for (partition, value) in values {
        topics
            .entry(partition.topic.as_str())
            .or_default()
            .push(value);
    }
    topics
}
