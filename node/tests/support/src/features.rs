//! Feature levels, and one use of each thing that they enable.

use std::{
    net::{Ipv4Addr, SocketAddr},
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::{
    KafkaString,
    messages::{
        ApiVersionsRequestData, ApiVersionsResponseData, FindCoordinatorRequestData,
        FindCoordinatorResponseData, InitProducerIdRequestData, OffsetCommitRequestData,
        OffsetFetchRequestData,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    },
};

use crate::raw::Connection;

const GROUP: &str = "upgraded";

pub fn text(text: &str) -> KafkaString {
    text.to_owned().into()
}

/// Retries until `attempt` succeeds, for at most a minute.
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(found) = attempt() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

pub fn api_versions(address: SocketAddr) -> ApiVersionsResponseData {
    let request = ApiVersionsRequestData::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    Connection::to(address)
        .call(4, &request)
        .expect("a response")
}

/// The finalized `seedlog.metadata.version` and `group.version`. The first release reports neither, which reads as 0.
pub fn levels(address: SocketAddr) -> [i16; 2] {
    levels_of(address, ["seedlog.metadata.version", "group.version"])
}

/// The finalized levels of features; 0 for one that is not reported.
pub fn levels_of<const N: usize>(address: SocketAddr, names: [&str; N]) -> [i16; N] {
    let finalized = api_versions(address).finalized_features;
    names.map(|name| {
        let feature = finalized
            .iter()
            .find(|feature| feature.name.as_str() == name);
        feature.map_or(0, |feature| feature.max_version_level)
    })
}

pub fn producer_id(address: SocketAddr) -> i64 {
    let request = InitProducerIdRequestData::default().with_transactional_id(None);
    eventually("a producer id", || {
        let response = Connection::to(address).call(4, &request).ok()?;
        (response.error_code == 0).then_some(response.producer_id)
    })
}

pub fn find_coordinator(address: SocketAddr) -> FindCoordinatorResponseData {
    let request = FindCoordinatorRequestData::default().with_key(text(GROUP));
    Connection::to(address)
        .call(3, &request)
        .expect("a response")
}

fn coordinator(address: SocketAddr) -> Option<Connection> {
    let port = u16::try_from(find_coordinator(address).port).ok()?;
    Connection::open((Ipv4Addr::LOCALHOST, port).into()).ok()
}

/// Commits an offset of partition 0.
pub fn commit(address: SocketAddr, topic: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequestData::default()
        .with_group_id(text(GROUP))
        .with_topics(vec![topic]);
    eventually("an offset commit", || {
        let response = coordinator(address)?.call(8, &request).ok()?;
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
}

/// The offset that [`commit`] stored.
pub fn committed(address: SocketAddr) -> Option<i64> {
    let request = OffsetFetchRequestData::default()
        .with_group_id(text(GROUP))
        .with_topics(None);
    let response = eventually("committed offsets", || {
        let response = coordinator(address)?.call(7, &request).ok()?;
        (response.error_code == 0).then_some(response)
    });
    Some(response.topics.first()?.partitions[0].committed_offset)
}
