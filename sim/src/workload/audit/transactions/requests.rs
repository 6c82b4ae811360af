//! The requests of a transactional producer.

use seedlog_core::protocol::{
    KafkaString,
    messages::{
        self as m,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
};

use super::brokers::Brokers;
use crate::{
    batch::{self, Sequence, ValueId},
    clock::Clock,
    transaction::{LoopPlan, Processor, TIMEOUT_MS, TransactionObservation, TransactionStep},
    workload::{
        Target,
        audit::{
            script::{Step, check, succeeded},
            text,
        },
    },
};

/// A transactional id in one producer epoch.
#[derive(Clone, Copy)]
pub(super) struct Identity<'a> {
    plan: &'a LoopPlan,
    name: &'a str,
    pub(super) producer_id: i64,
    epoch: i16,
}

impl<'a> Identity<'a> {
    pub(super) const fn new(plan: &'a LoopPlan, name: &'a str) -> Self {
        Self {
            plan,
            name,
            producer_id: -1,
            epoch: -1,
        }
    }

    pub(super) fn is_v2(self) -> bool {
        self.plan.processor == Processor::V2
    }

    fn name(self) -> KafkaString {
        text(self.name)
    }

    /// Announces a step, and draws the version of its request.
    fn start(self, brokers: &mut Brokers, step: TransactionStep, v1: &[i16], v2: i16) -> i16 {
        brokers.observe(TransactionObservation::Step(step));
        if self.is_v2() {
            v2
        } else {
            *brokers.stream.pick(v1)
        }
    }

    pub(super) async fn init(self, brokers: &mut Brokers) -> Step<Self> {
        let version = self.start(brokers, TransactionStep::Init, &[3, 4], 5);
        let request = message!(m::InitProducerIdRequestData {
            transactional_id: Some(self.name()),
            transaction_timeout_ms: TIMEOUT_MS.into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch
        });
        let response = brokers
            .call(&self.plan.state, version, &request, |response| {
                response.error_code
            })
            .await?;
        succeeded(response.error_code)?;
        self.granted(response.producer_id, response.producer_epoch)
    }

    fn granted(self, producer_id: i64, epoch: i16) -> Step<Self> {
        check(
            epoch < i16::MAX,
            "a producer gets an epoch that a later one can fence",
            (producer_id, epoch),
        )?;
        Ok(Self {
            producer_id,
            epoch,
            ..self
        })
    }

    pub(super) async fn add_partitions(self, brokers: &mut Brokers, targets: &[&Target]) -> Step {
        let version = self.start(brokers, TransactionStep::AddPartitions, &[0, 2, 3], 3);
        let topics = targets.chunk_by(|a, b| a.topic == b.topic).map(|targets| {
            message!(AddPartitionsToTxnTopic {
                name: text(&targets[0].topic),
                partitions: targets.iter().map(|it| it.partition).collect()
            })
        });
        let request = message!(m::AddPartitionsToTxnRequestData {
            v3_and_below_transactional_id: self.name(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: topics.collect()
        });
        let code = brokers.code(&self.plan.state, version, &request, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut codes = topics
                .flat_map(|it| &it.results_by_partition)
                .map(|it| it.partition_error_code);
            codes.find(|code| *code != 0).unwrap_or(0)
        });
        succeeded(code.await?)
    }

    pub(super) async fn produce(
        self,
        brokers: &mut Brokers,
        target: &Target,
        value: ValueId,
        base: i32,
    ) -> Step<i16> {
        let version = self.start(brokers, TransactionStep::Produce, &[3, 9, 11], 12);
        let timestamp = Clock::new(0).read(brokers.io.now()).wall.as_millis();
        let sequence = Sequence {
            id: self.producer_id,
            epoch: self.epoch,
            base,
        };
        let records = Some(batch::encode_transactional(value, timestamp, sequence));
        let partition_data = vec![message!(PartitionProduceData {
            index: target.partition,
            records
        })];
        let topic_data = vec![message!(TopicProduceData {
            name: text(&target.topic),
            partition_data
        })];
        let request = message!(m::ProduceRequestData {
            transactional_id: Some(self.name()),
            acks: -1,
            timeout_ms: 1_200,
            topic_data
        });
        brokers
            .code(target, version, &request, |response| {
                response.responses[0].partition_responses[0].error_code
            })
            .await
    }

    pub(super) async fn add_offsets(self, brokers: &mut Brokers) -> Step {
        let version = self.start(brokers, TransactionStep::AddOffsets, &[0, 3, 4], 4);
        let request = message!(m::AddOffsetsToTxnRequestData {
            transactional_id: self.name(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: text(&self.plan.group)
        });
        succeeded(
            brokers
                .code(&self.plan.state, version, &request, |response| {
                    response.error_code
                })
                .await?,
        )
    }

    pub(super) async fn commit_offset(
        self,
        brokers: &mut Brokers,
        committed_offset: i64,
    ) -> Step<i16> {
        let version = self.start(brokers, TransactionStep::CommitOffsets, &[0, 3, 4], 5);
        let partitions = vec![message!(TxnOffsetCommitRequestPartition {
            committed_offset
        })];
        let topics = vec![message!(TxnOffsetCommitRequestTopic {
            name: text(&self.plan.input().topic),
            partitions
        })];
        let request = message!(m::TxnOffsetCommitRequestData {
            transactional_id: self.name(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: text(&self.plan.group),
            topics
        });
        brokers
            .code(&self.plan.offsets, version, &request, |response| {
                response.topics[0].partitions[0].error_code
            })
            .await
    }

    /// Returns the error code, and the identity of the next transaction.
    pub(super) async fn end(mut self, brokers: &mut Brokers, committed: bool) -> Step<(i16, Self)> {
        let version = self.start(brokers, TransactionStep::End, &[0, 3, 4], 5);
        let request = message!(m::EndTxnRequestData {
            transactional_id: self.name(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed
        });
        let response = brokers
            .call(&self.plan.state, version, &request, |response| {
                response.error_code
            })
            .await?;
        if self.is_v2() {
            self = self.granted(response.producer_id, response.producer_epoch)?;
        }
        Ok((response.error_code, self))
    }

    /// Sends an abort marker to the input partition, as a coordinator does.
    pub(super) async fn write_marker(
        self,
        brokers: &mut Brokers,
        coordinator_epoch: i32,
    ) -> Step<i16> {
        let input = self.plan.input();
        let topics = vec![message!(WritableTxnMarkerTopic {
            name: text(&input.topic),
            partition_indexes: vec![input.partition]
        })];
        let markers = vec![message!(WritableTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            topics,
            coordinator_epoch
        })];
        let request = message!(m::WriteTxnMarkersRequestData { markers });
        brokers
            .code(input, 1, &request, |response| {
                response.markers[0].topics[0].partitions[0].error_code
            })
            .await
    }
}
