//! The coordinator runtime inside whole brokers.

mod deletion;
mod failover;
mod loading;
mod memory;
mod routing;
mod writing;

use super::{
    Call,
    single::{CLIENT, Disk, Host},
};
use crate::{
    event::Event,
    ids::ConnectionId,
    protocol::{
        ClientRequest, KafkaString, decode_response,
        messages::{
            DeleteTopicsRequestData, FindCoordinatorRequestData, HeartbeatRequestData,
            JoinGroupRequestData, ListGroupsRequestData, OffsetCommitRequestData,
            OffsetCommitResponseData, OffsetFetchRequestData, OffsetFetchResponseData,
            SyncGroupRequestData,
            join_group_request::JoinGroupRequestProtocol,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        },
        text,
    },
};

const OFFSETS: &str = "__consumer_offsets";
const LOADING: i16 = 14;
const NOT_AVAILABLE: i16 = 15;
const NOT_COORDINATOR: i16 = 16;
/// A second client.
const OTHER: ConnectionId = ConnectionId(7);

fn find(group: &str) -> FindCoordinatorRequestData {
    FindCoordinatorRequestData::default().with_key(text(group))
}

fn commit(group: &str, offset: i64, metadata_bytes: usize) -> OffsetCommitRequestData {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(text(&"m".repeat(metadata_bytes))));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("orders"))
        .with_partitions(vec![partition]);
    OffsetCommitRequestData::default()
        .with_group_id(text(group))
        .with_topics(vec![topic])
}

fn commit_error(response: &OffsetCommitResponseData) -> i16 {
    response.topics[0].partitions[0].error_code
}

fn fetch(group: &str) -> OffsetFetchRequestData {
    OffsetFetchRequestData::default()
        .with_group_id(text(group))
        .with_topics(None)
}

fn fetched(response: &OffsetFetchResponseData) -> Result<i64, i16> {
    match response.error_code {
        0 => Ok(response
            .topics
            .first()
            .map_or(-1, |topic| topic.partitions[0].committed_offset)),
        error => Err(error),
    }
}

fn join(group: &str) -> JoinGroupRequestData {
    JoinGroupRequestData {
        group_id: text(group),
        session_timeout_ms: 100_000,
        rebalance_timeout_ms: 100_000,
        protocol_type: text("test"),
        protocols: vec![JoinGroupRequestProtocol::default().with_name(text("any"))],
        ..Default::default()
    }
}

fn start(disk: Disk, seed: u8) -> Host {
    let mut host = Host::start(disk, seed, &[("offsets.topic.replication.factor", "1")]);
    let peer = ([127, 0, 0, 1], 5001).into();
    host.handle(Call::connected(OTHER, peer));
    host
}

/// Starts a broker that has `orders` and the offsets topic.
fn coordinator() -> Host {
    let mut host = start(Disk::default(), 1);
    host.create("orders");
    assert_eq!(host.round_trip(3, &find("g")).error_code, 0);
    host
}

impl Host {
    fn commit(&mut self, group: &str, offset: i64) -> i16 {
        commit_error(&self.round_trip(7, &commit(group, offset, 0)))
    }

    fn committed(&mut self, group: &str) -> Result<i64, i16> {
        fetched(&self.round_trip(7, &fetch(group)))
    }

    /// Takes the response to a request that had to wait.
    fn late_response<R: ClientRequest>(&mut self, version: i16) -> R::Response {
        let frame = self.sent.pop_front().expect("a response");
        decode_response::<R>(version, &frame.slice(4..)).unwrap().1
    }

    fn delete_topic(&mut self, topic: &str) {
        let request = DeleteTopicsRequestData::default()
            .with_topic_names(vec![text(topic)])
            .with_timeout_ms(1000);
        assert_eq!(self.round_trip(5, &request).responses[0].error_code, 0);
    }

    /// Fails one write, so that the shard of `g` reloads a second later.
    fn fail_a_commit(&mut self) {
        self.fill_disk(Some(OFFSETS));
        assert_eq!(self.commit("g", 999), NOT_COORDINATOR);
        self.fill_disk(None);
    }
}

fn failures(events: &[Event]) -> Vec<&str> {
    let reasons = events.iter().filter_map(|event| match event {
        Event::CoordinatorFailed { reason, .. } => Some(reason.as_str()),
        _ => None,
    });
    reasons.collect()
}
