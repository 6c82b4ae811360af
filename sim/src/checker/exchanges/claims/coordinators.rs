//! What the responses of the group, transaction and share coordinators say about their topics.

use seedlog_core::{
    ids::Uuid,
    protocol::{
        HasTopicId, KafkaString, KafkaUuid, messages as m,
        private::{Carrier as _, linking::SyncStamp},
    },
};

use super::{Claim, Claims, Wanted, is_success};
use crate::checker::exchanges::internal_records::{
    self as records, CLASSIC_GROUP, CONSUMER_GROUP, MEMBER_ASSIGNMENT, OFFSETS, ONGOING,
    SHARE_GROUP, SHARE_STATE, ShareSnapshot, TRANSACTIONS, Transaction,
};

const ACCEPT: i8 = 1;

fn wanted(what: String, key: Vec<u8>, fits: impl Fn(&[u8]) -> Option<bool> + 'static) -> Wanted {
    let fits = Some(Box::new(fits) as Box<_>);
    Wanted { what, key, fits }
}

fn deleted(what: &str, key: Vec<u8>) -> Wanted {
    let what = format!("the deletion of {what}");
    Wanted {
        what,
        key,
        fits: None,
    }
}

impl Claims {
    fn record(&mut self, topic: &'static str, owner: &str, any_of: Vec<Wanted>) {
        let owner = owner.to_owned();
        self.found.push(Claim::Record {
            topic,
            owner,
            any_of,
        });
    }

    /// A message names its topic by name or by id.
    fn offset(
        &mut self,
        group: &KafkaString,
        topic: (&KafkaString, KafkaUuid),
        partition: i32,
        offset: i64,
    ) {
        let by_id = self.image.topic_by_id(topic.1.into());
        let topic = by_id.map_or(topic.0.as_str(), |it| it.name().as_str());
        if topic.is_empty() {
            return;
        }

        let record = wanted(
            format!("offset {offset} in {topic}-{partition}"),
            records::offset_key(group.as_str(), topic, partition),
            move |value| Some(records::committed_offset(value)? == offset),
        );
        self.record(OFFSETS, group.as_str(), vec![record]);
    }

    fn transaction(
        &mut self,
        id: &KafkaString,
        what: String,
        fits: impl Fn(&Transaction<'_>) -> Option<bool> + 'static,
    ) {
        let key = records::key(0, &[id.as_str()]);
        let record = wanted(what, key, move |value| fits(&Transaction::read(value)?));
        self.record(TRANSACTIONS, id.as_str(), vec![record]);
    }

    fn in_transaction(
        &mut self,
        id: &KafkaString,
        producer: (i64, i16),
        topic: &str,
        partition: Option<i32>,
    ) {
        let what = format!("the addition of {topic} {partition:?} by producer {producer:?}");
        let topic = topic.to_owned();
        self.transaction(id, what, move |txn| {
            let is_open = (txn.producer_id, txn.epoch) == producer && txn.state == ONGOING;
            Some(is_open && txn.includes(&topic, partition)?)
        });
    }

    fn share_state(
        &mut self,
        (group, topic_id, partition): (&KafkaString, KafkaUuid, i32),
        what: String,
        fits: impl Fn(&ShareSnapshot<'_>) -> Option<bool> + 'static,
    ) {
        let key = records::share_key(group.as_str(), topic_id.into(), partition);
        let record = wanted(what, key, move |value| fits(&ShareSnapshot::read(value)?));
        self.record(
            SHARE_STATE,
            &share_owner(group, topic_id, partition),
            vec![record],
        );
    }

    fn no_share_state(&mut self, group: &KafkaString, topic_id: KafkaUuid, partition: i32) {
        let key = records::share_key(group.as_str(), topic_id.into(), partition);
        let owner = share_owner(group, topic_id, partition);
        self.record(SHARE_STATE, &owner, vec![deleted("the state", key)]);
    }
}

fn share_owner(group: &KafkaString, topic_id: KafkaUuid, partition: i32) -> String {
    format!("{}:{}:{partition}", group.as_str(), Uuid::from(topic_id))
}

/// A classic member may be in a classic group or in a consumer group.
pub(super) fn generation(
    request: &m::SyncGroupRequestData,
    response: &m::SyncGroupResponseData,
    claims: &mut Claims,
) {
    if !is_success(response) {
        return;
    }
    let group = request.group_id.as_str();
    let generation = request.generation_id;

    let classic = wanted(
        format!("generation {generation}"),
        records::key(CLASSIC_GROUP, &[group]),
        move |value| Some(records::generation(value)? >= generation),
    );
    let consumer = member_in_epoch(group, &request.member_id, generation);
    claims.record(OFFSETS, group, vec![classic, consumer]);
}

fn member_in_epoch(group: &str, member: &KafkaString, epoch: i32) -> Wanted {
    wanted(
        format!("epoch {epoch} of member {}", member.as_str()),
        records::key(MEMBER_ASSIGNMENT, &[group, member.as_str()]),
        move |value| Some(records::epoch(value)? >= epoch),
    )
}

pub(super) fn member_epoch(
    request: &m::ConsumerGroupHeartbeatRequestData,
    response: &m::ConsumerGroupHeartbeatResponseData,
    claims: &mut Claims,
) {
    let is_news = response.member_epoch != request.member_epoch || response.assignment.is_some();
    if is_success(response) && is_news && response.member_epoch > 0 {
        let group = request.group_id.as_str();
        let member = response.member_id.as_ref().unwrap_or(&request.member_id);
        let record = member_in_epoch(group, member, response.member_epoch);
        claims.record(OFFSETS, group, vec![record]);
    }
}

pub(super) fn committed_offsets(
    request: &m::OffsetCommitRequestData,
    response: &m::OffsetCommitResponseData,
    claims: &mut Claims,
) {
    // A cluster link's copy yields to a later copy without an error.
    if !is_success(response) || request.has_payload::<SyncStamp>() {
        return;
    }
    for topic in &request.topics {
        for it in &topic.partitions {
            claims.offset(
                &request.group_id,
                (&topic.name, topic.topic_id),
                it.partition_index,
                it.committed_offset,
            );
        }
    }
}

pub(super) fn pending_offsets(
    request: &m::TxnOffsetCommitRequestData,
    response: &m::TxnOffsetCommitResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for it in &topic.partitions {
            claims.offset(
                &request.group_id,
                (&topic.name, topic.topic_id()),
                it.partition_index,
                it.committed_offset,
            );
        }
    }
}

/// A consumer that resumes from an offset relies on it as much as the one that committed it.
pub(super) fn fetched_offsets(
    request: &m::OffsetFetchRequestData,
    response: &m::OffsetFetchResponseData,
    claims: &mut Claims,
) {
    for topic in &response.topics {
        for it in topic
            .partitions
            .iter()
            .filter(|it| it.committed_offset >= 0)
        {
            claims.offset(
                &request.group_id,
                (&topic.name, KafkaUuid::default()),
                it.partition_index,
                it.committed_offset,
            );
        }
    }
    for group in &response.groups {
        for topic in &group.topics {
            for it in topic
                .partitions
                .iter()
                .filter(|it| it.committed_offset >= 0)
            {
                claims.offset(
                    &group.group_id,
                    (&topic.name, topic.topic_id),
                    it.partition_index,
                    it.committed_offset,
                );
            }
        }
    }
}

pub(super) fn deleted_offsets(
    request: &m::OffsetDeleteRequestData,
    response: &m::OffsetDeleteResponseData,
    claims: &mut Claims,
) {
    let group = request.group_id.as_str();
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            let key = records::offset_key(group, topic.name.as_str(), partition.partition_index);
            claims.record(OFFSETS, group, vec![deleted("an offset", key)]);
        }
    }
}

pub(super) fn deleted_groups(
    _: &m::DeleteGroupsRequestData,
    response: &m::DeleteGroupsResponseData,
    claims: &mut Claims,
) {
    for result in response.results.iter().filter(|it| it.error_code == 0) {
        let group = result.group_id.as_str();
        for record_type in [CLASSIC_GROUP, CONSUMER_GROUP, SHARE_GROUP] {
            let key = records::key(record_type, &[group]);
            claims.record(OFFSETS, group, vec![deleted("the group", key)]);
        }
    }
}

pub(super) fn producer(
    request: &m::InitProducerIdRequestData,
    response: &m::InitProducerIdResponseData,
    claims: &mut Claims,
) {
    if !is_success(response) {
        return;
    }
    let producer = (response.producer_id, response.producer_epoch);
    claims.producer_ids_below(response.producer_id + 1);
    if let Some(id) = &request.transactional_id {
        claims.transaction(id, format!("producer {producer:?}"), move |txn| {
            Some((txn.producer_id, txn.epoch) == producer)
        });
    }
}

pub(super) fn added_partitions(
    request: &m::AddPartitionsToTxnRequestData,
    response: &m::AddPartitionsToTxnResponseData,
    claims: &mut Claims,
) {
    if !is_success(response) {
        return;
    }
    for verified in request.transactions.iter().filter(|it| it.verify_only) {
        let id = verified.transactional_id.as_str().to_owned();
        claims.found.push(Claim::Verification(id));
    }

    let old = (
        &request.v3_and_below_transactional_id,
        (
            request.v3_and_below_producer_id,
            request.v3_and_below_producer_epoch,
        ),
        &request.v3_and_below_topics,
    );
    let batched = request.transactions.iter();
    let batched = batched.map(|it| {
        (
            &it.transactional_id,
            (it.producer_id, it.producer_epoch),
            &it.topics,
        )
    });

    for (id, producer, topics) in batched.chain([old]) {
        for topic in topics {
            for partition in &topic.partitions {
                claims.in_transaction(id, producer, topic.name.as_str(), Some(*partition));
            }
        }
    }
}

pub(super) fn added_offsets(
    request: &m::AddOffsetsToTxnRequestData,
    response: &m::AddOffsetsToTxnResponseData,
    claims: &mut Claims,
) {
    if is_success(response) {
        let producer = (request.producer_id, request.producer_epoch);
        claims.in_transaction(&request.transactional_id, producer, OFFSETS, None);
    }
}

pub(super) fn outcome(
    request: &m::EndTxnRequestData,
    response: &m::EndTxnResponseData,
    claims: &mut Claims,
) {
    if !is_success(response) {
        return;
    }
    let producer = (request.producer_id, request.producer_epoch);
    let is_commit = request.committed;
    let what = format!("the outcome of producer {producer:?}");

    // The decision may bump the epoch, and the last epoch leads to a new producer id.
    claims.transaction(&request.transactional_id, what, move |txn| {
        Some(
            (txn.producer_id != producer.0 || txn.epoch >= producer.1) && txn.is_decided(is_commit),
        )
    });
}

pub(super) fn share_group_epoch(
    request: &m::ShareGroupHeartbeatRequestData,
    response: &m::ShareGroupHeartbeatResponseData,
    claims: &mut Claims,
) {
    let epoch = response.member_epoch;
    // A group without a record is in epoch 1.
    if is_success(response) && epoch > 1 && epoch != request.member_epoch {
        let group = request.group_id.as_str();
        let record = wanted(
            format!("group epoch {epoch}"),
            records::key(SHARE_GROUP, &[group]),
            move |value| Some(records::epoch(value)? >= epoch),
        );
        claims.record(OFFSETS, group, vec![record]);
    }
}

/// ShareFetch and ShareAcknowledge have the same fields in different types.
macro_rules! claim_accepted {
    ($request:ident, $response:ident, $claims:ident, $error_code:ident) => {
        for topic in &$request.topics {
            let results = $response
                .responses
                .iter()
                .filter(|it| it.topic_id == topic.topic_id);
            for result in results
                .flat_map(|it| &it.partitions)
                .filter(|it| it.$error_code == 0)
            {
                let partitions = topic
                    .partitions
                    .iter()
                    .filter(|it| it.partition_index == result.partition_index);
                let batches = partitions.flat_map(|it| &it.acknowledgement_batches);
                let last = batches
                    .filter(|it| it.acknowledge_types.last() == Some(&ACCEPT))
                    .next_back();
                if let Some((group, offset)) = $request
                    .group_id
                    .as_ref()
                    .zip(last.map(|it| it.last_offset))
                {
                    let key = (group, topic.topic_id, result.partition_index);
                    $claims.share_state(key, format!("the accept of offset {offset}"), move |it| {
                        it.is_settled(offset)
                    });
                }
            }
        }
    };
}

pub(super) fn accepted(
    request: &m::ShareAcknowledgeRequestData,
    response: &m::ShareAcknowledgeResponseData,
    claims: &mut Claims,
) {
    claim_accepted!(request, response, claims, error_code);
}

pub(super) fn accepted_with_fetch(
    request: &m::ShareFetchRequestData,
    response: &m::ShareFetchResponseData,
    claims: &mut Claims,
) {
    claim_accepted!(request, response, claims, acknowledge_error_code);
}

pub(super) fn altered_share_offsets(
    request: &m::AlterShareGroupOffsetsRequestData,
    response: &m::AlterShareGroupOffsetsResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        let Some(topic_id) = claims
            .image
            .topic(topic.topic_name.as_str())
            .map(|it| it.id())
        else {
            continue;
        };
        // The topic may have been created again since.
        if response
            .responses
            .iter()
            .all(|it| Uuid::from(it.topic_id) != topic_id)
        {
            continue;
        }

        for partition in topic.partitions.iter().filter(|it| it.start_offset >= 0) {
            let start = partition.start_offset;
            let key = (
                &request.group_id,
                topic_id.into(),
                partition.partition_index,
            );
            claims.share_state(key, format!("start offset {start}"), move |it| {
                Some(it.start == start)
            });
        }
    }
}

pub(super) fn deleted_share_offsets(
    request: &m::DeleteShareGroupOffsetsRequestData,
    response: &m::DeleteShareGroupOffsetsResponseData,
    claims: &mut Claims,
) {
    for topic in response.responses.iter().filter(|it| it.error_code == 0) {
        claims.no_share_state(&request.group_id, topic.topic_id, 0);
    }
}

pub(super) fn initialized_state(
    request: &m::InitializeShareGroupStateRequestData,
    response: &m::InitializeShareGroupStateResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            // Without a start offset, the request leaves an existing state alone.
            let epoch = if partition.start_offset < 0 {
                -1
            } else {
                partition.state_epoch
            };
            let key = (&request.group_id, topic.topic_id, partition.partition);
            claims.share_state(key, format!("state epoch {epoch}"), move |it| {
                Some(it.state_epoch >= epoch)
            });
        }
    }
}

pub(super) fn state_leader(
    request: &m::ReadShareGroupStateRequestData,
    response: &m::ReadShareGroupStateResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            let epoch = partition.leader_epoch;
            let key = (&request.group_id, topic.topic_id, partition.partition);
            claims.share_state(key, format!("leader epoch {epoch}"), move |it| {
                Some(it.leader_epoch >= epoch)
            });
        }
    }
}

pub(super) fn written_state(
    request: &m::WriteShareGroupStateRequestData,
    response: &m::WriteShareGroupStateResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            let start = partition.start_offset;
            let key = (&request.group_id, topic.topic_id, partition.partition);
            claims.share_state(key, format!("start offset {start}"), move |it| {
                Some(it.start >= start)
            });
        }
    }
}

pub(super) fn deleted_state(
    request: &m::DeleteShareGroupStateRequestData,
    response: &m::DeleteShareGroupStateResponseData,
    claims: &mut Claims,
) {
    for topic in request.topics.iter().filter(|_| is_success(response)) {
        for partition in &topic.partitions {
            claims.no_share_state(&request.group_id, topic.topic_id, partition.partition);
        }
    }
}
