//! A raw member of a share group on a single node. It accepts every record, and a case ends before it needs a second heartbeat.

use std::{
    io::{self, Read as _, Write as _},
    mem,
    net::SocketAddr,
};

use bytes::Bytes;
use seedlog_core::protocol::{
    KafkaUuid, decode_response, encode_request,
    messages::{
        FindCoordinatorRequestData, ShareFetchRequestData, ShareFetchResponseData,
        ShareGroupHeartbeatRequestData,
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic},
    },
};
use seedlog_test_support::{
    features::{eventually, text},
    load::FetchLimits,
    raw::Connection,
};

use crate::link::Link;

const VERSION: i16 = 1;
const MEMBER: &str = "member";
const ACCEPT: i8 = 1;
/// The Java consumer's `max.poll.records`.
const RECORDS_MAX: i32 = 500;

/// A share group with one member, which starts at the first record of a topic. Members of one group would run out of records to lock.
#[derive(Debug)]
pub(crate) struct Group {
    name: String,
    topic_id: KafkaUuid,
}

impl Group {
    /// Creates the groups, and waits until each has state for the topic.
    pub(crate) fn create_all(address: SocketAddr, topic: &str, count: usize) -> Vec<Self> {
        let mut admin = Connection::to(address);
        let names = Vec::from_iter((0..count).map(|number| format!("{topic}-{number}")));
        for name in &names {
            admin.configure_group(name, "share.auto.offset.reset", "earliest");
        }
        let find = FindCoordinatorRequestData::default().with_key(text(&names[0]));
        eventually("the coordinator", || {
            (admin.call(3, &find).expect("a response").error_code == 0).then_some(())
        });

        // An assignment takes a second, so all groups wait for theirs together.
        let mut joining = Vec::from_iter(names.into_iter().map(|name| (name, 0)));
        let mut groups = Vec::new();
        eventually("the assignments", || {
            joining.retain_mut(|(name, epoch)| {
                let Some(topic_id) = heartbeat(&mut admin, name, topic, epoch) else {
                    return true;
                };
                let name = name.clone();
                groups.push(Self { name, topic_id });
                false
            });
            joining.is_empty().then_some(())
        });
        groups
    }
}

/// Returns the topic's id once the member has an assignment.
fn heartbeat(
    admin: &mut Connection,
    group: &str,
    topic: &str,
    epoch: &mut i32,
) -> Option<KafkaUuid> {
    let request = ShareGroupHeartbeatRequestData::default()
        .with_group_id(text(group))
        .with_member_id(text(MEMBER))
        .with_member_epoch(*epoch)
        .with_subscribed_topic_names(Some(vec![text(topic)]));
    let response = admin.call(VERSION, &request).expect("a response");
    if response.error_code == 0 {
        *epoch = response.member_epoch;
    }
    Some(response.assignment?.topic_partitions.first()?.topic_id)
}

#[derive(Debug)]
pub(crate) struct Member {
    link: Link,
    buffer: Bytes,
    /// The next request, with the acknowledgements for the last response.
    request: ShareFetchRequestData,
    /// For each partition, the offset after the last acquired record.
    pub(crate) offsets: Vec<i64>,
}

impl Member {
    pub(crate) fn new(link: Link, group: &Group, partitions: i32, limits: FetchLimits) -> Self {
        let entry = |index| FetchPartition::default().with_partition_index(index);
        let topic = FetchTopic::default()
            .with_topic_id(group.topic_id)
            .with_partitions((0..partitions).map(entry).collect());
        let request = ShareFetchRequestData::default()
            .with_group_id(Some(text(&group.name)))
            .with_member_id(Some(text(MEMBER)))
            .with_max_wait_ms(limits.max_wait_ms)
            .with_min_bytes(limits.min_bytes)
            .with_max_bytes(limits.max_bytes)
            .with_max_records(RECORDS_MAX)
            .with_batch_size(RECORDS_MAX)
            .with_topics(vec![topic]);
        Self {
            link,
            buffer: Bytes::new(),
            request,
            offsets: (0..partitions).map(|_| 0).collect(),
        }
    }

    /// Fetches once, and returns the bytes of the records.
    pub(crate) fn fetch(&mut self) -> io::Result<u64> {
        let frame = encode_request(VERSION, 0, "heavy", &self.request);
        self.link.write_all(&frame.expect("it fits its version"))?;
        let response = self.receive()?;
        assert_eq!(response.error_code, 0, "an error of the whole fetch");

        self.request.share_session_epoch += 1;
        let entries = &mut self.request.topics[0].partitions;
        entries
            .iter_mut()
            .for_each(|it| it.acknowledgement_batches.clear());
        let mut bytes = 0;
        for partition in response.responses.iter().flat_map(|it| &it.partitions) {
            assert_eq!(
                (partition.error_code, partition.acknowledge_error_code),
                (0, 0)
            );
            let index = usize::try_from(partition.partition_index).expect("an index");
            for acquired in &partition.acquired_records {
                let accept = AcknowledgementBatch::default()
                    .with_first_offset(acquired.first_offset)
                    .with_last_offset(acquired.last_offset)
                    .with_acknowledge_types(vec![ACCEPT]);
                entries[index].acknowledgement_batches.push(accept);
                self.offsets[index] = acquired.last_offset + 1;
            }
            bytes += partition.records.as_ref().map_or(0, |it| it.len() as u64);
        }
        Ok(bytes)
    }

    fn receive(&mut self) -> io::Result<ShareFetchResponseData> {
        let mut size = [0; 4];
        self.link.read_exact(&mut size)?;
        let size = u32::from_be_bytes(size) as usize;

        // Fresh pages would cost this client more than the response costs the broker.
        let mut buffer = Vec::from(mem::take(&mut self.buffer));
        if buffer.len() < size {
            buffer = vec![0; 2 * size];
        }
        self.link.read_exact(&mut buffer[..size])?;
        self.buffer = buffer.into();

        let response =
            decode_response::<ShareFetchRequestData>(VERSION, &self.buffer.slice(..size));
        Ok(response.expect("a valid response").1)
    }
}
