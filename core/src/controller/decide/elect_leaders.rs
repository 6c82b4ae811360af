//! `ElectLeaders`, versions 0 to 2: preferred and unclean elections that an operator requests (KIP-460).

use std::collections::BTreeSet;

use super::{
    ApiError, Decision, DecisionContext, EXCESSIVELY_LARGE, MESSAGES_PER_RESPONSE_MAX,
    RECORDS_PER_REQUEST_MAX,
    election::{Election, Proposal},
    election_config::{ElectionConfigReader, may_lead},
    log_election::LogReports,
    partitions::moved_directories,
};
use crate::{
    controller::{
        image::{BrokerImage, MetadataImage, NO_LEADER, PartitionImage, TopicImage},
        messages::{
            ElectLeadersRequestData, ElectLeadersResponseData, ErrorCode, PartitionElectionResult,
            ReplicaElectionResult, wire_string,
        },
        records::Record,
    },
    ids::{NodeId, TopicIdPartition},
};

/// Elects leaders; each partition succeeds or fails independently.
///
/// A null topic list means all partitions, and the response then omits those that need no election. With `reports`, an unclean
/// election picks the best reported log, and fails until all live replicas have reported.
pub(in crate::controller) fn elect_leaders(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    reports: Option<&LogReports>,
    request: &ElectLeadersRequestData,
) -> Decision<ElectLeadersResponseData> {
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        other => {
            let message = format!("Unknown election type {other}");
            return reject_all(request, &ApiError::new(ErrorCode::InvalidRequest, message));
        }
    };
    let mut electing = Electing {
        image,
        context,
        reports,
        election,
        election_config: ElectionConfigReader::new(image, context),
        records: Vec::new(),
        elected: BTreeSet::new(),
        messages: 0,
    };
    let results = match &request.topic_partitions {
        Some(topics) => topics
            .iter()
            .map(|topic| {
                let name = topic.topic.as_str();
                let elect = |id: &i32| result(*id, electing.elect(name, *id));
                let partitions = topic.partitions.iter().map(elect).collect();
                of_topic(name, partitions)
            })
            .collect(),
        None => image
            .topics()
            .map(|topic| electing.elect_all(topic))
            .collect(),
    };
    if electing.records.len() > RECORDS_PER_REQUEST_MAX {
        let error = ApiError::new(ErrorCode::PolicyViolation, EXCESSIVELY_LARGE);
        return reject_all(request, &error);
    }
    let reply = ElectLeadersResponseData {
        replica_election_results: results,
        ..ElectLeadersResponseData::default()
    };
    Decision {
        records: electing.records,
        reply,
    }
}

struct Electing<'image> {
    image: &'image MetadataImage,
    context: &'image DecisionContext<'image>,
    reports: Option<&'image LogReports>,
    election: Election,
    election_config: ElectionConfigReader<'image>,
    records: Vec<Record>,
    elected: BTreeSet<TopicIdPartition>,
    messages: usize,
}

impl Electing<'_> {
    fn elect_all(&mut self, topic: &TopicImage) -> ReplicaElectionResult {
        let numbers = 0..topic.partition_count();
        let results = numbers.filter_map(|number| {
            let outcome = self.elect_in(topic, number);
            let is_needed =
                !matches!(&outcome, Err(error) if error.code == ErrorCode::ElectionNotNeeded);
            is_needed.then(|| result(number, outcome))
        });
        let results = results.collect();
        of_topic(topic.name().as_str(), results)
    }

    fn elect(&mut self, name: &str, partition_id: i32) -> Result<(), ApiError> {
        let Some(topic) = self.image.topic(name) else {
            // Each partition repeats the name, and no topic has a longer one.
            return Err(self.unknown(|| format!("No such topic as {name:.249}")));
        };
        if topic.partition(partition_id).is_none() {
            return Err(self.unknown(|| format!("No such partition as {name}-{partition_id}")));
        }
        self.elect_in(topic, partition_id)
    }

    fn unknown(&mut self, what: impl FnOnce() -> String) -> ApiError {
        self.messages += 1;
        if self.messages > MESSAGES_PER_RESPONSE_MAX {
            return ApiError::bare(ErrorCode::UnknownTopicOrPartition);
        }
        ApiError::new(ErrorCode::UnknownTopicOrPartition, what())
    }

    fn elect_in(&mut self, topic: &TopicImage, partition_id: i32) -> Result<(), ApiError> {
        let partition = topic
            .partition(partition_id)
            .ok_or(ApiError::bare(ErrorCode::UnknownTopicOrPartition))?;
        let is_done = match self.election {
            Election::Unclean => partition.leader != NO_LEADER,
            Election::Online | Election::Preferred => partition.has_preferred_leader(),
        };
        // A repeated partition has had its election already.
        if is_done
            || !self
                .elected
                .insert(TopicIdPartition::new(topic.id(), partition_id))
        {
            let message = "Leader election not needed for topic partition.";
            return Err(ApiError::new(ErrorCode::ElectionNotNeeded, message));
        }
        let may_lead = |id| may_lead(self.image, self.context, partition, id);
        let proposal = Proposal {
            election: self.election,
            last_resort: self.last_resort(partition),
            reports: self.reports,
            ..Proposal::new(
                (self.image, self.context),
                partition,
                self.election_config.of(topic),
                &may_lead,
            )
        };
        let mut change = proposal
            .decide(topic.id(), partition_id)
            .ok_or_else(|| self.unavailable())?;
        if let Some(isr) = &change.isr {
            change.directories = moved_directories(self.image, partition, isr);
        }
        self.records.push(change.into());
        Ok(())
    }

    /// Returns a replica that may lead although its disk was replaced. It is empty, so only an operator may choose it over waiting
    /// for the offline replicas.
    fn last_resort(&self, partition: &PartitionImage) -> Option<NodeId> {
        let is_active = |id: &NodeId| self.image.broker(*id).is_some_and(BrokerImage::is_active);
        let mut replicas = partition.replicas.iter().copied();
        replicas.find(|id| is_active(id) && !self.image.is_reported_offline(partition, *id))
    }

    fn unavailable(&self) -> ApiError {
        match self.election {
            Election::Unclean => ApiError::new(
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            ),
            Election::Online | Election::Preferred => ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            ),
        }
    }
}

fn of_topic(name: &str, partition_result: Vec<PartitionElectionResult>) -> ReplicaElectionResult {
    ReplicaElectionResult {
        topic: wire_string(name),
        partition_result,
        ..ReplicaElectionResult::default()
    }
}

fn result(partition_id: i32, outcome: Result<(), ApiError>) -> PartitionElectionResult {
    let error = outcome.err();
    PartitionElectionResult {
        partition_id,
        error_code: error.as_ref().map_or(0, |error| error.code.code()),
        error_message: error.as_ref().and_then(ApiError::wire_message),
        ..PartitionElectionResult::default()
    }
}

fn reject_all(
    request: &ElectLeadersRequestData,
    error: &ApiError,
) -> Decision<ElectLeadersResponseData> {
    let topics = request.topic_partitions.iter().flatten();
    let results = topics.map(|topic| {
        let rejected = |id: &i32| result(*id, Err(error.clone()));
        of_topic(
            topic.topic.as_str(),
            topic.partitions.iter().map(rejected).collect(),
        )
    });
    Decision::reply_only(ElectLeadersResponseData {
        error_code: error.code.code(),
        replica_election_results: results.collect(),
        ..ElectLeadersResponseData::default()
    })
}
