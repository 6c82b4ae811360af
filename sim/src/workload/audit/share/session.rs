//! A share session: the requests of one member on one connection.

use std::{collections::BTreeSet, ops::Range};

use seedlog_core::protocol::{
    KafkaUuid,
    messages::{
        self as m, share_acknowledge_request as acknowledge, share_fetch_request as fetch,
        share_fetch_response::PartitionData,
    },
};

use crate::{
    batch,
    history::PartitionRef,
    share::{AcknowledgeType, Acknowledgement, GROUP, ShareObservation},
    time::SimTime,
    workload::audit::{
        brokers::Brokers,
        script::{Connection, Step, Stop, check, succeeded},
        text,
    },
};

const CLOSING_EPOCH: i32 = -1;

/// Records that a member has acquired.
pub(super) type Held = (PartitionRef, Range<i64>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Partition {
    pub(super) partition_ref: PartitionRef,
    pub(super) topic_id: KafkaUuid,
    pub(super) index: i32,
}

pub(super) struct Session {
    connection: Connection,
    member: String,
    epoch: i32,
    partitions: Vec<Partition>,
    /// It makes no tiny fetches, which would not work off a backlog over a slow link.
    is_hurried: bool,
}

/// Builds the `topics` of a request. Each of the two APIs has its own types for them.
macro_rules! topics {
    ($module:ident::{$topic:ident, $partition:ident}, $partitions:expr, $acknowledgements:expr) => {
        $partitions
            .chunk_by(|a, b| a.topic_id == b.topic_id)
            .map(|partitions| {
                let entry = |partition: &Partition| {
                    let own = $acknowledgements
                        .iter()
                        .filter(|(partition_ref, ..)| *partition_ref == partition.partition_ref);
                    let batches = own.map(|(_, offsets, kind)| {
                        message!($module::AcknowledgementBatch {
                            first_offset: offsets.start,
                            last_offset: offsets.end - 1,
                            acknowledge_types: vec![*kind as i8]
                        })
                    });
                    message!($module::$partition {
                        partition_index: partition.index,
                        acknowledgement_batches: batches.collect()
                    })
                };
                message!($module::$topic {
                    topic_id: partitions[0].topic_id,
                    partitions: partitions.iter().map(entry).collect()
                })
            })
            .collect()
    };
}

impl Session {
    pub(super) const fn new(connection: Connection, member: String, is_hurried: bool) -> Self {
        Self {
            connection,
            member,
            epoch: 0,
            partitions: Vec::new(),
            is_hurried,
        }
    }

    fn observe(&self, observation: ShareObservation) {
        self.connection.io.observe_share(observation);
    }

    /// Returns the epoch of the next request, and when it leaves.
    fn start(&mut self, acknowledgements: &[Acknowledgement]) -> (i32, SimTime) {
        if !acknowledgements.is_empty() {
            self.observe(ShareObservation::Acknowledging(acknowledgements.to_vec()));
        }
        self.epoch += 1;
        (self.epoch - 1, self.connection.io.now())
    }

    fn partition_ref(&self, topic_id: KafkaUuid, index: i32) -> Step<PartitionRef> {
        let mut partitions = self.partitions.iter();
        let found =
            partitions.find(|partition| (partition.topic_id, partition.index) == (topic_id, index));
        found
            .map(|partition| partition.partition_ref)
            .ok_or_else(|| {
                Stop::Wrong(
                    "a response names only partitions of the session",
                    format!("{topic_id:?} {index}"),
                )
            })
    }

    fn observe_result(
        &self,
        acknowledgements: &[Acknowledgement],
        partition_ref: PartitionRef,
        code: i16,
        sent: SimTime,
    ) {
        for acknowledgement in acknowledgements
            .iter()
            .filter(|(own, ..)| *own == partition_ref)
            .cloned()
        {
            self.observe(ShareObservation::Acknowledged {
                acknowledgement,
                code,
                sent,
            });
        }
    }

    pub(super) async fn fetch(
        &mut self,
        brokers: &mut Brokers,
        partitions: &[Partition],
        acknowledgements: &[Acknowledgement],
    ) -> Step<Vec<Held>> {
        let earlier = std::mem::replace(&mut self.partitions, partitions.to_vec());
        let forgotten = earlier
            .iter()
            .filter(|partition| !partitions.contains(partition));
        let forgotten = forgotten.map(|partition| {
            message!(fetch::ForgottenTopic {
                topic_id: partition.topic_id,
                partitions: vec![partition.index]
            })
        });
        let (share_session_epoch, sent) = self.start(acknowledgements);
        let stream = &mut brokers.stream;
        let version = *stream.pick(&[1, 2]);
        let request = message!(m::ShareFetchRequestData {
            group_id: Some(text(GROUP)),
            member_id: Some(text(&self.member)),
            share_session_epoch,
            max_wait_ms: *stream.pick(&[0, 50, 300]),
            min_bytes: 1,
            max_bytes: *stream.pick(&[500, 20_000, 100_000][usize::from(self.is_hurried)..]),
            max_records: *stream.pick(&[3, 50, 500, 500][2 * usize::from(self.is_hurried)..]),
            batch_size: 500,
            share_acquire_mode: i8::from(version == 2 && stream.one_in(2)),
            topics: topics!(fetch::{FetchTopic, FetchPartition}, partitions, acknowledgements),
            forgotten_topics_data: forgotten.collect()
        });
        let partition_refs: Vec<PartitionRef> = partitions
            .iter()
            .map(|partition| partition.partition_ref)
            .collect();
        self.observe(ShareObservation::Fetching(partition_refs.clone(), sent));
        let response = self.connection.call(version, &request).await?;
        self.observe(ShareObservation::Fetched(partition_refs, sent));
        succeeded(response.error_code)?;
        let mut held = Vec::new();
        for topic in &response.responses {
            for found in &topic.partitions {
                let partition_ref = self.partition_ref(topic.topic_id, found.partition_index)?;
                self.observe_result(
                    acknowledgements,
                    partition_ref,
                    found.acknowledge_error_code,
                    sent,
                );
                if found.error_code != 0 {
                    brokers.forget(partition_ref);
                }
                held.extend(self.take_records(brokers, partition_ref, found, sent)?);
            }
        }
        let count: i64 = held
            .iter()
            .map(|(_, offsets)| offsets.end - offsets.start)
            .sum();
        let is_within = request.share_acquire_mode == 0 || count <= request.max_records.into();
        check(
            is_within,
            "with record_limit, a response has at most MaxRecords",
            (count, request.max_records),
        )?;
        Ok(held)
    }

    fn take_records(
        &self,
        brokers: &Brokers,
        partition_ref: PartitionRef,
        found: &PartitionData,
        sent: SimTime,
    ) -> Step<Vec<Held>> {
        let records = batch::decode(found.records.as_deref().unwrap_or_default());
        let intact: BTreeSet<i64> = records
            .iter()
            .filter(|record| record.value.is_some())
            .map(|record| record.offset)
            .collect();
        let mut held = Vec::new();
        for acquired in &found.acquired_records {
            let (offsets, count) = (
                acquired.first_offset..acquired.last_offset + 1,
                acquired.delivery_count,
            );
            let has_records = offsets.clone().all(|offset| intact.contains(&offset));
            check(
                has_records,
                "a response has the records that it acquires",
                (partition_ref, &offsets),
            )?;
            brokers.count(if count > 1 {
                "share-redelivery"
            } else {
                "share-delivery"
            });
            held.push((partition_ref, offsets.clone()));
            self.observe(ShareObservation::Delivered {
                partition_ref,
                offsets,
                count,
                sent,
            });
        }
        Ok(held)
    }

    pub(super) async fn acknowledge(&mut self, acknowledgements: &[Acknowledgement]) -> Step {
        let (share_session_epoch, sent) = self.start(acknowledgements);
        let request = message!(m::ShareAcknowledgeRequestData {
            group_id: Some(text(GROUP)),
            member_id: Some(text(&self.member)),
            share_session_epoch,
            is_renew_ack: acknowledgements
                .iter()
                .any(|(.., kind)| *kind == AcknowledgeType::Renew),
            topics: topics!(acknowledge::{AcknowledgeTopic, AcknowledgePartition}, self.partitions, acknowledgements)
        });
        let response = self.connection.call(2, &request).await?;
        succeeded(response.error_code)?;
        for topic in &response.responses {
            for found in &topic.partitions {
                let partition_ref = self.partition_ref(topic.topic_id, found.partition_index)?;
                self.observe_result(acknowledgements, partition_ref, found.error_code, sent);
            }
        }
        Ok(())
    }

    pub(super) async fn close(mut self, acknowledgements: &[Acknowledgement]) -> Step {
        self.epoch = CLOSING_EPOCH;
        self.acknowledge(acknowledgements).await
    }
}
