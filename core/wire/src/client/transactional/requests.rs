//! The coordinator requests of a transaction, one at a time, and the transitions that their responses cause.

use std::collections::{BTreeMap, BTreeSet};

use super::{Phase, TransactionError, TransactionalProducer};
use crate::{
    batch::ProducerState,
    client::{
        ApiError, RequestError,
        coordinator::Coordinator,
        group_requests::by_topic,
        request::{Response, check, wire, wire_millis},
    },
    ids::TopicPartition,
    protocol::{
        ApiKey, ClientRequest, ErrorCode, KafkaString,
        messages::{
            AddOffsetsToTxnRequestData, AddPartitionsToTxnRequestData, EndTxnRequestData,
            InitProducerIdRequestData, TxnOffsetCommitRequestData,
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
            txn_offset_commit_request::{
                TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
            },
        },
    },
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Init,
    AddPartitions(BTreeSet<TopicPartition>),
    AddOffsets,
    CommitOffsets,
    End,
}

impl TransactionalProducer {
    fn next_request(&self) -> Option<Request> {
        Some(match self.phase {
            Phase::Ready | Phase::Failed => return None,
            Phase::Initializing => Request::Init,
            Phase::Aborting => Request::End,
            Phase::Committing if self.producer.outstanding() == 0 => {
                if self.transaction.offsets.is_empty() {
                    Request::End
                } else if self.is_v2 || self.transaction.is_group_added {
                    Request::CommitOffsets
                } else {
                    Request::AddOffsets
                }
            }
            Phase::Open | Phase::Committing => {
                let partitions = self.producer.partitions_to_add();
                return (!partitions.is_empty()).then_some(Request::AddPartitions(partitions));
            }
        })
    }

    const fn channel(&mut self, request: &Request) -> &mut Coordinator<Request> {
        match request {
            Request::CommitOffsets => &mut self.group_coordinator,
            _ => &mut self.coordinator,
        }
    }

    pub(super) fn send_next(&mut self) -> Result<(), RequestError> {
        let Some(request) = self.next_request() else {
            return Ok(());
        };
        if let Some(group) = self.transaction.offsets.keys().next() {
            self.group_coordinator.set_key(&group.group_id);
        }
        let now = self.now;
        let channel = self.channel(&request);
        let is_ready = channel.ensure(now)?;
        channel.network.pump(now);
        if is_ready {
            self.send_request(request)
        } else {
            Ok(())
        }
    }

    fn send_request(&mut self, request: Request) -> Result<(), RequestError> {
        let transactional_id = wire(&self.config.transactional_id);
        let ProducerState {
            producer_id,
            producer_epoch,
            ..
        } = self.identity;
        match &request {
            Request::Init => {
                let body = InitProducerIdRequestData {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: wire_millis(self.config.transaction_timeout_ms),
                    producer_id,
                    producer_epoch,
                    ..Default::default()
                };
                self.transmit(request, body)
            }
            Request::AddPartitions(partitions) => {
                let topic = |(name, partitions)| AddPartitionsToTxnTopic {
                    name,
                    partitions,
                    ..Default::default()
                };
                let body = AddPartitionsToTxnRequestData {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: by_topic(partitions).map(topic).collect(),
                    ..Default::default()
                };
                self.transmit(request, body)
            }
            Request::AddOffsets => {
                let group_id = self.offset_commit().group_id;
                let body = AddOffsetsToTxnRequestData {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    group_id,
                    ..Default::default()
                };
                self.transmit(request, body)
            }
            Request::CommitOffsets => self.transmit(request, self.offset_commit()),
            Request::End => {
                let committed = self.phase == Phase::Committing;
                let body = EndTxnRequestData {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed,
                    ..Default::default()
                };
                self.transmit(request, body)
            }
        }
    }

    fn offset_commit(&self) -> TxnOffsetCommitRequestData {
        let (group, offsets) = self
            .transaction
            .offsets
            .first_key_value()
            .expect("a group has offsets to commit");
        let mut topics: BTreeMap<&str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
        for (partition, offset) in offsets {
            topics.entry(partition.topic.as_str()).or_default().push(
                TxnOffsetCommitRequestPartition {
                    partition_index: partition.partition,
                    committed_offset: *offset,
                    committed_metadata: Some(KafkaString::default()),
                    ..Default::default()
                },
            );
        }
        let topic = |(name, partitions)| TxnOffsetCommitRequestTopic {
            name: wire(name),
            partitions,
            ..Default::default()
        };
        TxnOffsetCommitRequestData {
            transactional_id: wire(&self.config.transactional_id),
            group_id: wire(&group.group_id),
            producer_id: self.identity.producer_id,
            producer_epoch: self.identity.producer_epoch,
            generation_id: group.generation,
            member_id: wire(&group.member_id),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    fn transmit<R: ClientRequest>(
        &mut self,
        request: Request,
        body: R,
    ) -> Result<(), RequestError> {
        let version_max = match R::API {
            // Later versions are for brokers.
            ApiKey::AddPartitionsToTxn => 3,
            ApiKey::EndTxn | ApiKey::TxnOffsetCommit if !self.is_v2 => 4,
            _ => 5,
        };
        let now = self.now;
        self.channel(&request)
            .send_up_to(now, request, version_max, body)
    }

    pub(super) fn on_response(
        &mut self,
        request: Request,
        response: Option<&Response>,
    ) -> Result<(), RequestError> {
        let now = self.now;
        match self.read(&request, response) {
            Ok(()) => {}
            Err(error) if error.code.is_retriable() => {
                self.transaction.has_lost_request |=
                    request != Request::Init && error.code != ErrorCode::ConcurrentTransactions;
                self.channel(&request).back_off(now, error);
                return Ok(());
            }
            Err(error) => match (&request, self.phase, error.code) {
                // No partition was added before the abort.
                (Request::End, Phase::Aborting, ErrorCode::InvalidTxnState) if !self.is_v2 => {}
                // If the cause is fencing, the abort fails too.
                (Request::End, Phase::Committing, ErrorCode::TransactionAbortable)
                | (Request::AddPartitions(_) | Request::AddOffsets | Request::CommitOffsets, ..) => {
                    self.fail_transaction(TransactionError::Request(error.into()));
                    return Ok(());
                }
                (Request::Init | Request::End, ..) => return Err(error.into()),
            },
        }
        self.channel(&request).on_success();
        match request {
            Request::Init => {
                self.is_v2 =
                    self.config.allow_v2 && self.coordinator.network.transaction_version >= 2;
                self.become_ready();
            }
            Request::AddPartitions(partitions) => self.producer.on_partitions_added(partitions),
            Request::AddOffsets => self.transaction.is_group_added = true,
            Request::CommitOffsets => {
                self.transaction.offsets.pop_first();
                self.transaction.is_group_added = false;
            }
            Request::End => self.complete(),
        }
        Ok(())
    }

    /// Returns a response's error, and adopts the producer id and epoch that it assigns.
    fn read(&mut self, request: &Request, response: Option<&Response>) -> Result<(), ApiError> {
        let now = self.now;
        let network = &mut self.channel(request).network;
        match request {
            Request::Init => {
                let response = network.read::<InitProducerIdRequestData>(now, response)?;
                check(response.error_code, None)?;
                self.adopt(response.producer_id, response.producer_epoch)
            }
            Request::AddPartitions(partitions) => {
                let topics = network
                    .read::<AddPartitionsToTxnRequestData>(now, response)?
                    .results_by_topic_v3_and_below;
                let rows = topics.iter().flat_map(|topic| &topic.results_by_partition);
                check_all(
                    rows.map(|row| row.partition_error_code).collect(),
                    partitions.len(),
                )
            }
            Request::AddOffsets => check(
                network
                    .read::<AddOffsetsToTxnRequestData>(now, response)?
                    .error_code,
                None,
            ),
            Request::CommitOffsets => {
                let topics = network
                    .read::<TxnOffsetCommitRequestData>(now, response)?
                    .topics;
                let rows = topics.iter().flat_map(|topic| &topic.partitions);
                let sent = self
                    .transaction
                    .offsets
                    .values()
                    .next()
                    .map_or(0, BTreeMap::len);
                check_all(rows.map(|row| row.error_code).collect(), sent)
            }
            Request::End => {
                let response = network.read::<EndTxnRequestData>(now, response)?;
                check(response.error_code, None)?;
                if self.is_v2 {
                    self.adopt(response.producer_id, response.producer_epoch)?;
                }
                Ok(())
            }
        }
    }

    fn adopt(&mut self, producer_id: i64, producer_epoch: i16) -> Result<(), ApiError> {
        if producer_id < 0 || producer_epoch < 0 {
            return Err(ErrorCode::UnknownServerError.into());
        }
        self.identity = ProducerState {
            producer_id,
            producer_epoch,
            base_sequence: 0,
        };
        self.producer.start_epoch(self.identity);
        Ok(())
    }
}

/// Checks the error codes of `expected` partitions. OPERATION_NOT_ATTEMPTED only accompanies another partition's error.
fn check_all(mut codes: Vec<i16>, expected: usize) -> Result<(), ApiError> {
    codes.sort_by_key(|code| ErrorCode::from_code(*code) == Some(ErrorCode::OperationNotAttempted));
    codes.iter().try_for_each(|code| check(*code, None))?;
    if codes.len() == expected {
        Ok(())
    } else {
        Err(ErrorCode::UnknownServerError.into())
    }
}
