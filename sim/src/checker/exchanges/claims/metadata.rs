//! What the controller's responses say about the metadata log.
//!
//! A claim holds if any committed record bears it out. A later record may have undone it, and a request that changes nothing may
//! rest on an old one.

use std::fmt;

use seedlog_core::{
    controller::records::{METADATA_VERSION, Record},
    ids::{NodeId, Uuid},
    protocol::{KafkaString, messages as m},
};

use super::{Claim, Claims, is_success};
use crate::model::ReferenceModel;

const SET: i8 = 0;

/// The committed records, each with the end offset of its batch.
type Log = [(i64, Record)];

type Holds = dyn Fn(&ReferenceModel, &Log) -> bool;

pub(crate) struct MetadataClaim {
    what: String,
    holds: Box<Holds>,
}

impl MetadataClaim {
    /// Returns whether the records below `end` bear it out. The model must have replayed them.
    pub(crate) fn holds(&self, model: &ReferenceModel, end: i64) -> bool {
        let log = model.metadata_history();
        (self.holds)(model, &log[..log.partition_point(|(at, _)| *at <= end)])
    }
}

impl fmt::Debug for MetadataClaim {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.what)
    }
}

impl Claims {
    fn metadata(&mut self, what: String, holds: impl Fn(&ReferenceModel, &Log) -> bool + 'static) {
        let holds = Box::new(holds);
        self.found
            .push(Claim::Metadata(MetadataClaim { what, holds }));
    }

    fn any_record(&mut self, what: String, fits: impl Fn(&Record) -> bool + 'static) {
        self.metadata(what, move |_, log| {
            log.iter().any(|(_, record)| fits(record))
        });
    }

    /// Claims a record about any topic that has had a name.
    fn of_topic(
        &mut self,
        name: &KafkaString,
        what: &str,
        topic_id: impl Fn(&Record) -> Option<Uuid> + 'static,
    ) {
        let name = name.as_str().to_owned();
        self.metadata(format!("{what} of topic {name}"), move |_, log| {
            let records = || log.iter().map(|(_, record)| record);
            records().filter_map(&topic_id).any(|id| {
                records().any(|record| matches!(record, Record::Topic(it) if it.topic_id == id && it.name == name))
            })
        });
    }

    /// The fields of the access records are private, but their encodings have the names as they are.
    fn mention(&mut self, what: &str, is_kind: fn(&Record) -> bool, names: &[&KafkaString]) {
        let names = Vec::from_iter(names.iter().map(|name| name.as_str().to_owned()));
        self.any_record(format!("{what} {names:?}"), move |record| {
            is_kind(record) && {
                let bytes = record.encode().unwrap_or_default();
                let text = String::from_utf8_lossy(&bytes);
                names.iter().all(|name| text.contains(name))
            }
        });
    }

    fn config(&mut self, resource: &KafkaString, name: &KafkaString, value: Option<&KafkaString>) {
        let [resource, name] = [resource, name].map(|it| it.as_str().to_owned());
        let Some(value) = value.map(|it| it.as_str().to_owned()) else {
            return;
        };
        self.any_record(format!("{name}={value} of '{resource}'"), move |record| {
            let found = match record {
                Record::Config(it) => (&it.resource_name, &it.name, it.value.as_ref()),
                Record::GroupConfig(it) => (&it.group_id, &it.name, it.value.as_ref()),
                _ => return false,
            };
            found == (&resource, &name, Some(&value))
        });
    }

    pub(super) fn producer_ids_below(&mut self, end: i64) {
        self.any_record(
            format!("the allocation of producer id {}", end - 1),
            move |record| matches!(record, Record::ProducerIds(it) if it.next_producer_id >= end),
        );
    }
}

pub(super) fn producer_id_block(
    _: &m::AllocateProducerIdsRequestData,
    response: &m::AllocateProducerIdsResponseData,
    claims: &mut Claims,
) {
    if is_success(response) {
        claims.producer_ids_below(response.producer_id_start + i64::from(response.producer_id_len));
    }
}

pub(super) fn registration(
    request: &m::BrokerRegistrationRequestData,
    response: &m::BrokerRegistrationResponseData,
    claims: &mut Claims,
) {
    let broker = (NodeId(request.broker_id), response.broker_epoch);
    if response.error_code == 0 {
        claims.any_record(format!("the registration {broker:?}"), move |record| {
            matches!(record, Record::RegisterBroker(it) if (it.broker_id, it.broker_epoch) == broker)
        });
    }
}

pub(super) fn unfencing(
    request: &m::BrokerHeartbeatRequestData,
    response: &m::BrokerHeartbeatResponseData,
    claims: &mut Claims,
) {
    let broker = (NodeId(request.broker_id), request.broker_epoch);
    if is_success(response) && !response.is_fenced {
        claims.any_record(
            format!("the unfencing of {broker:?}"),
            move |record| match record {
                Record::BrokerRegistrationChange(it) => {
                    (it.broker_id, it.broker_epoch) == broker && it.fenced == Some(false)
                }
                Record::RegisterBroker(it) => {
                    (it.broker_id, it.broker_epoch) == broker && !it.fenced
                }
                _ => false,
            },
        );
    }
}

pub(super) fn unregistration(
    request: &m::UnregisterBrokerRequestData,
    response: &m::UnregisterBrokerResponseData,
    claims: &mut Claims,
) {
    let id = NodeId(request.broker_id);
    if response.error_code == 0 {
        claims.any_record(
            format!("the removal of broker {id}"),
            move |record| matches!(record, Record::UnregisterBroker(it) if it.broker_id == id),
        );
    }
}

pub(super) fn partition_epochs(
    _: &m::AlterPartitionRequestData,
    response: &m::AlterPartitionResponseData,
    claims: &mut Claims,
) {
    for topic in &response.topics {
        for result in topic.partitions.iter().filter(|it| it.error_code == 0) {
            let topic_id = Uuid::from(topic.topic_id);
            let index = result.partition_index;
            let epoch = result.partition_epoch;
            claims.metadata(
                format!("partition epoch {epoch} of {topic_id}-{index}"),
                move |model, _| {
                    let topic = model.committed_image().topic_by_id(topic_id);
                    let partition = topic.and_then(|topic| topic.partition(index));
                    partition.is_none_or(|it| it.partition_epoch >= epoch)
                },
            );
        }
    }
}

pub(super) fn new_topics(
    request: &m::CreateTopicsRequestData,
    response: &m::CreateTopicsResponseData,
    claims: &mut Claims,
) {
    for result in response
        .topics
        .iter()
        .filter(|it| it.error_code == 0 && !request.validate_only)
    {
        // Older versions have no id.
        let id = Uuid::from(result.topic_id);
        claims.of_topic(&result.name, "the creation", move |record| match record {
            Record::Topic(it) if [Uuid::ZERO, it.topic_id].contains(&id) => Some(it.topic_id),
            _ => None,
        });
    }
}

pub(super) fn deleted_topics(
    _: &m::DeleteTopicsRequestData,
    response: &m::DeleteTopicsResponseData,
    claims: &mut Claims,
) {
    for result in response.responses.iter().filter(|it| it.error_code == 0) {
        let Some(name) = &result.name else { continue };
        let id = Uuid::from(result.topic_id);
        claims.of_topic(name, "the deletion", move |record| match record {
            Record::RemoveTopic(it) if [Uuid::ZERO, it.topic_id].contains(&id) => Some(it.topic_id),
            _ => None,
        });
    }
}

pub(super) fn new_partitions(
    request: &m::CreatePartitionsRequestData,
    response: &m::CreatePartitionsResponseData,
    claims: &mut Claims,
) {
    for topic in request
        .topics
        .iter()
        .filter(|_| is_success(response) && !request.validate_only)
    {
        let last = topic.count - 1;
        claims.of_topic(
            &topic.name,
            &format!("partition {last}"),
            move |record| match record {
                Record::Partition(it) if it.partition_id == last => Some(it.topic_id),
                _ => None,
            },
        );
    }
}

pub(super) fn reassignments(
    request: &m::AlterPartitionReassignmentsRequestData,
    response: &m::AlterPartitionReassignmentsResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            let Some(target) = partition.replicas.clone() else {
                continue;
            };
            let index = partition.partition_index;
            claims.of_topic(
                &topic.name,
                &format!("replicas {target:?} in partition {index}"),
                move |record| {
                    let (topic_id, partition, replicas) = match record {
                        Record::Partition(it) => (it.topic_id, it.partition_id, &it.replicas),
                        Record::PartitionChange(it) => {
                            (it.topic_id, it.partition_id, it.replicas.as_ref()?)
                        }
                        _ => return None,
                    };
                    let has_target = target.iter().all(|id| replicas.contains(&NodeId(*id)));
                    (partition == index && has_target).then_some(topic_id)
                },
            );
        }
    }
}

pub(super) fn elections(
    _: &m::ElectLeadersRequestData,
    response: &m::ElectLeadersResponseData,
    claims: &mut Claims,
) {
    for topic in &response.replica_election_results {
        for result in topic
            .partition_result
            .iter()
            .filter(|it| it.error_code == 0)
        {
            let index = result.partition_id;
            claims.of_topic(
                &topic.topic,
                &format!("an election in partition {index}"),
                move |record| match record {
                    Record::PartitionChange(it)
                        if it.partition_id == index && it.leader.is_some() =>
                    {
                        Some(it.topic_id)
                    }
                    _ => None,
                },
            );
        }
    }
}

pub(super) fn replaced_configs(
    request: &m::AlterConfigsRequestData,
    response: &m::AlterConfigsResponseData,
    claims: &mut Claims,
) {
    for resource in request
        .resources
        .iter()
        .filter(|_| is_success(response) && !request.validate_only)
    {
        for config in &resource.configs {
            claims.config(&resource.resource_name, &config.name, config.value.as_ref());
        }
    }
}

pub(super) fn changed_configs(
    request: &m::IncrementalAlterConfigsRequestData,
    response: &m::IncrementalAlterConfigsResponseData,
    claims: &mut Claims,
) {
    for resource in request
        .resources
        .iter()
        .filter(|_| is_success(response) && !request.validate_only)
    {
        for config in resource
            .configs
            .iter()
            .filter(|it| it.config_operation == SET)
        {
            claims.config(&resource.resource_name, &config.name, config.value.as_ref());
        }
    }
}

pub(super) fn new_acls(
    request: &m::CreateAclsRequestData,
    response: &m::CreateAclsResponseData,
    claims: &mut Claims,
) {
    for acl in request.creations.iter().filter(|_| is_success(response)) {
        let names = [&acl.resource_name, &acl.principal];
        claims.mention("the ACL", |record| matches!(record, Record::Acl(_)), &names);
    }
}

/// The last field of an ACL's record tells whether it is present.
pub(super) fn deleted_acls(
    _: &m::DeleteAclsRequestData,
    response: &m::DeleteAclsResponseData,
    claims: &mut Claims,
) {
    let is_removal = |record: &Record| {
        matches!(record, Record::Acl(_))
            && record.encode().is_ok_and(|bytes| bytes.last() == Some(&0))
    };
    let acls = response
        .filter_results
        .iter()
        .flat_map(|it| &it.matching_acls);
    for acl in acls.filter(|it| it.error_code == 0) {
        claims.mention(
            "the removal of the ACL",
            is_removal,
            &[&acl.resource_name, &acl.principal],
        );
    }
}

pub(super) fn quotas(
    request: &m::AlterClientQuotasRequestData,
    response: &m::AlterClientQuotasResponseData,
    claims: &mut Claims,
) {
    let is_quota =
        |record: &Record| matches!(record, Record::ClientQuota(_) | Record::RateQuota(_));
    for entry in request
        .entries
        .iter()
        .filter(|_| is_success(response) && !request.validate_only)
    {
        for op in entry.ops.iter().filter(|it| !it.remove) {
            let entities = entry.entity.iter().filter_map(|it| it.entity_name.as_ref());
            claims.mention(
                "the quota",
                is_quota,
                &Vec::from_iter(entities.chain([&op.key])),
            );
        }
    }
}

pub(super) fn credentials(
    request: &m::AlterUserScramCredentialsRequestData,
    response: &m::AlterUserScramCredentialsResponseData,
    claims: &mut Claims,
) {
    if !is_success(response) {
        return;
    }
    for user in &request.upsertions {
        claims.mention(
            "the credential",
            |record| matches!(record, Record::ScramCredential(_)),
            &[&user.name],
        );
    }
    for user in &request.deletions {
        let is_removal = |record: &Record| matches!(record, Record::RemoveScramCredential(_));
        claims.mention("the removal of the credential", is_removal, &[&user.name]);
    }
}

/// Kafka's features follow from this one.
pub(super) fn features(
    request: &m::UpdateFeaturesRequestData,
    response: &m::UpdateFeaturesResponseData,
    claims: &mut Claims,
) {
    let updates = request
        .feature_updates
        .iter()
        .filter(|it| it.feature.as_str() == METADATA_VERSION);
    for update in updates.filter(|_| is_success(response) && !request.validate_only) {
        let level = update.max_version_level.cast_unsigned();
        claims.any_record(format!("feature level {level}"), move |record| {
            matches!(record, Record::FeatureLevel(it) if it.name == METADATA_VERSION && it.level == level)
        });
    }
}

pub(super) fn added_voter(
    request: &m::AddRaftVoterRequestData,
    response: &m::AddRaftVoterResponseData,
    claims: &mut Claims,
) {
    let voter = (
        NodeId(request.voter_id),
        Uuid::from(request.voter_directory_id),
    );
    if response.error_code == 0 && request.ack_when_committed {
        claims.metadata(
            format!("the addition of voter {}", voter.0),
            move |model, _| {
                model
                    .voter_sets(i64::MAX)
                    .any(|voters| voters.contains(&voter))
            },
        );
    }
}

pub(super) fn removed_voter(
    request: &m::RemoveRaftVoterRequestData,
    response: &m::RemoveRaftVoterResponseData,
    claims: &mut Claims,
) {
    let voter = (
        NodeId(request.voter_id),
        Uuid::from(request.voter_directory_id),
    );
    if response.error_code == 0 {
        claims.metadata(
            format!("the removal of voter {}", voter.0),
            move |model, _| {
                // The latest set comes first.
                let mut earlier = model
                    .voter_sets(i64::MAX)
                    .skip_while(|voters| voters.contains(&voter));
                earlier.any(|voters| voters.contains(&voter))
            },
        );
    }
}
