//! Share groups against a whole broker.

mod dead_letters;
mod delivery;

use super::single::{Disk, Host};
use crate::{
    ids::{Epoch, TopicIdPartition},
    protocol::{
        ErrorCode, KafkaString, KafkaUuid,
        messages::{
            delete_share_group_state_request as delete,
            initialize_share_group_state_request as initialize,
            share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
            write_share_group_state_request as write, *,
        },
        private::{Carrier, JobPosition},
        text,
    },
};

const ACCEPT: i8 = 1;
const PROPERTIES: [(&str, &str); 6] = [
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.max.share.sessions", "2"),
];

/// A member of the group `jobs`, which consumes `orders`.
struct Member {
    id: &'static str,
    topic: KafkaUuid,
    session_epoch: i32,
}

/// The first and last offset, and the delivery count.
type Acquired = (i64, i64, i16);

impl Member {
    fn join(host: &mut Host, id: &'static str) -> Self {
        host.round_trip(
            3,
            &FindCoordinatorRequestData::default().with_key(text("jobs")),
        );
        let mut request = ShareGroupHeartbeatRequestData::default()
            .with_group_id(text("jobs"))
            .with_member_id(text(id))
            .with_subscribed_topic_names(Some(vec![text("orders")]));
        for _ in 0..20 {
            let response = host.round_trip(1, &request);
            assert_eq!(response.error_code, 0, "{response:?}");
            if let Some(topic) = response
                .assignment
                .and_then(|it| it.topic_partitions.into_iter().next())
            {
                return Self {
                    id,
                    topic: topic.topic_id,
                    session_epoch: 0,
                };
            }
            request.member_epoch = response.member_epoch;
            host.wait(100);
        }
        panic!("no assignment");
    }

    fn request(&mut self, accepted: Option<(i64, i64)>) -> ShareFetchRequestData {
        let batch = |(first, last)| {
            AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(vec![ACCEPT])
        };
        let partition = FetchPartition::default()
            .with_acknowledgement_batches(accepted.map(batch).into_iter().collect());
        self.session_epoch += 1;
        ShareFetchRequestData {
            group_id: Some(text("jobs")),
            member_id: Some(text(self.id)),
            share_session_epoch: self.session_epoch - 1,
            max_records: 2,
            share_acquire_mode: 1,
            topics: vec![
                FetchTopic::default()
                    .with_topic_id(self.topic)
                    .with_partitions(vec![partition]),
            ],
            ..Default::default()
        }
    }

    fn fetch(&mut self, host: &mut Host, accepted: Option<(i64, i64)>) -> Vec<Acquired> {
        let response = host.poll(2, &self.request(accepted));
        assert_eq!(response.error_code, 0, "{response:?}");
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        let partitions =
            partitions.inspect(|it| assert_eq!((it.error_code, it.acknowledge_error_code), (0, 0)));
        let acquired = partitions.flat_map(|partition| &partition.acquired_records);
        acquired
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect()
    }
}

/// The group starts at offset 1, and six records follow.
fn started() -> (Host, Member) {
    let mut host = Host::start(Disk::default(), 1, &PROPERTIES);
    host.create("orders");
    host.produce("orders", -1, &["before"]);
    let mut member = Member::join(&mut host, "a");
    assert_eq!(member.fetch(&mut host, None), []);
    host.produce("orders", -1, &["1", "2", "3", "4", "5", "6"]);
    (host, member)
}

#[test]
fn start_offset_survives_a_crash_before_the_first_delivery() {
    let host = &mut Host::start(started().0.kill(), 2, &PROPERTIES);
    host.end_offset("orders");
    assert_eq!(Member::join(host, "a").fetch(host, None), [(1, 2, 1)]);
}

#[test]
fn crash_keeps_the_accepts_and_frees_the_locks() {
    let (mut host, mut a) = started();
    let mut b = Member::join(&mut host, "b");
    assert_eq!(a.fetch(&mut host, None), [(1, 2, 1)]);
    assert_eq!(b.fetch(&mut host, None), [(3, 4, 1)]);
    assert_eq!(b.fetch(&mut host, Some((3, 4))), [(5, 6, 1)]);
    let host = &mut Host::start(host.kill(), 2, &PROPERTIES);
    host.end_offset("orders");
    let mut c = Member::join(host, "c");
    assert_eq!(c.fetch(host, None), [(1, 2, 1)]);
    assert_eq!(c.fetch(host, Some((1, 2))), [(5, 6, 1)]);
    assert_eq!(c.fetch(host, Some((5, 6))), []);
}

#[test]
fn expired_lock_goes_to_another_member_and_cannot_be_acknowledged() {
    let (mut host, mut a) = started();
    let mut b = Member::join(&mut host, "b");
    assert_eq!(a.fetch(&mut host, None), [(1, 2, 1)]);
    host.wait(30_000);
    assert_eq!(b.fetch(&mut host, None), [(1, 2, 2)]);
    let response = host.poll(2, &a.request(Some((1, 2))));
    assert_eq!(
        response.responses[0].partitions[0].acknowledge_error_code,
        ErrorCode::InvalidRecordState.code()
    );
}

#[test]
fn sessions_are_bounded_and_count_their_requests() {
    let (mut host, mut a) = started();
    let topic = a.topic;
    let member = |id, session_epoch| Member {
        id,
        topic,
        session_epoch,
    };
    let mut error = |member: &mut Member| {
        ErrorCode::from_code(host.poll(2, &member.request(None)).error_code).unwrap()
    };
    assert_eq!(error(&mut member("b", 1)), ErrorCode::ShareSessionNotFound);
    assert_eq!(error(&mut member("b", 0)), ErrorCode::None);
    assert_eq!(
        error(&mut member("c", 0)),
        ErrorCode::ShareSessionLimitReached
    );
    assert_eq!(
        error(&mut member("a", 9)),
        ErrorCode::InvalidShareSessionEpoch
    );
    assert_eq!(error(&mut a), ErrorCode::None);
}

#[test]
fn write_of_an_earlier_leader_moves_nothing() {
    let host = &mut Host::start(started().0.kill(), 2, &PROPERTIES);
    host.end_offset("orders");
    let mut member = Member::join(host, "a");
    assert_eq!(member.fetch(host, None), [(1, 2, 1)]);
    let partition = write::PartitionData::default()
        .with_state_epoch(-1)
        .with_leader_epoch(0)
        .with_start_offset(7);
    let topic = write::WriteStateData::default()
        .with_topic_id(member.topic)
        .with_partitions(vec![partition]);
    let request = WriteShareGroupStateRequestData::default()
        .with_group_id(text("jobs"))
        .with_topics(vec![topic]);
    let response = host.round_trip(1, &request);
    assert_eq!(
        response.results[0].partitions[0].error_code,
        ErrorCode::FencedLeaderEpoch.code()
    );
}

#[test]
fn session_cannot_be_filled_with_partitions_that_do_not_exist() {
    let (mut host, mut a) = started();
    let mut error = |count| {
        let mut request = a.request(None);
        request.topics[0].partitions = (1..=count)
            .map(|index| FetchPartition::default().with_partition_index(index))
            .collect();
        ErrorCode::from_code(host.poll(2, &request).error_code).unwrap()
    };
    assert_eq!(error(1_000), ErrorCode::None);
    assert_eq!(error(1_001), ErrorCode::ShareSessionLimitReached);
    assert_eq!(error(1), ErrorCode::ShareSessionNotFound);
}

#[test]
fn delayed_requests_of_a_deleted_group_leave_its_successor_alone() {
    let (mut host, mut member) = started();
    let leave = ShareGroupHeartbeatRequestData::default()
        .with_group_id(text("jobs"))
        .with_member_id(text("a"))
        .with_member_epoch(-1);
    assert_eq!(host.round_trip(1, &leave).error_code, 0);
    let deletion = DeleteGroupsRequestData::default().with_groups_names(vec![text("jobs")]);
    assert_eq!(host.poll(2, &deletion).results[0].error_code, 0);
    let metadata = host.round_trip(12, &MetadataRequestData::default().with_topics(None));
    let mut topics = metadata.topics.iter();
    let log = topics
        .find(|topic| topic.name == Some(text("__consumer_offsets")))
        .unwrap();
    let (epoch, end) = (
        Epoch(log.partitions[0].leader_epoch),
        host.end_offset("__consumer_offsets"),
    );
    let position = JobPosition::new(TopicIdPartition::new(log.topic_id.into(), 0), epoch, end);

    member = Member::join(&mut host, member.id);
    assert_eq!(member.fetch(&mut host, None), []);
    host.produce("orders", -1, &["7", "8"]);

    let fenced = ErrorCode::FencedStateEpoch.code();
    let partition = delete::PartitionData::default().with_payload(&position);
    let topic = delete::DeleteStateData::default()
        .with_topic_id(member.topic)
        .with_partitions(vec![partition]);
    let deletion = DeleteShareGroupStateRequestData::default()
        .with_group_id(text("jobs"))
        .with_topics(vec![topic]);
    // A request without a position changes nothing here, and must not lift the fence.
    for (start_offset, position, code) in [(-1, None, 0), (9, Some(&position), fenced)] {
        let partition = initialize::PartitionData {
            partition: 0,
            state_epoch: 100,
            start_offset,
            ..Default::default()
        }
        .with_optional_payload(position);
        let topic = initialize::InitializeStateData::default()
            .with_topic_id(member.topic)
            .with_partitions(vec![partition]);
        let request = InitializeShareGroupStateRequestData::default()
            .with_group_id(text("jobs"))
            .with_topics(vec![topic]);
        let response = host.round_trip(0, &request);
        assert_eq!(response.results[0].partitions[0].error_code, code);
        let response = host.round_trip(0, &deletion);
        assert_eq!(response.results[0].partitions[0].error_code, fenced);
    }
    assert_eq!(member.fetch(&mut host, None), [(7, 8, 1)]);
}

#[test]
fn share_coordinator_is_found_only_for_a_well_formed_key() {
    let (mut host, member) = started();
    let topic = crate::ids::Uuid::from(member.topic);
    let keys = [
        format!("a:b:{topic}:0"),
        format!(" :{topic}:0"),
        format!("a:{topic}:x"),
        "a:b:0".to_owned(),
        "a".to_owned(),
    ];
    let request = FindCoordinatorRequestData::default()
        .with_key_type(2)
        .with_coordinator_keys(keys.map(KafkaString::from).into());
    let found = host.round_trip(6, &request).coordinators;
    let codes: Vec<_> = found.iter().map(|it| it.error_code).collect();
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(codes, [0, invalid, invalid, invalid, invalid]);
}
