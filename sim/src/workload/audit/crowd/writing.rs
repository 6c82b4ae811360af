//! The crowd's writers: one for each partition, on a link of its own.

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    protocol::messages::{self as m, produce_request as produce},
};

use super::{Crowd, TURN_MS, draw_speed};
use crate::{
    random::Stream,
    workload::audit::{
        Auditor,
        script::{Connection, LinkSpeed, Step, Task, join_all, only, require, succeeded},
        text,
        writes::LAST_YEAR,
    },
};

/// This version adds the partition to the transaction.
const PRODUCE_VERSION: i16 = 12;
const TRANSACTION_KEY: i8 = 1;

/// The one transaction that has all records of the topic.
pub(super) struct Transaction {
    coordinator: Connection,
    commit: m::EndTxnRequestData,
}

impl Transaction {
    pub(super) async fn begin(auditor: &mut Auditor) -> Step<Self> {
        let id = text(&auditor.name);
        let coordinator = auditor.coordinator(&id, TRANSACTION_KEY).await?;
        let request = message!(m::InitProducerIdRequestData {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: TURN_MS as i32
        });
        let granted = coordinator.call(2, &request).await?;
        succeeded(granted.error_code)?;
        let commit = message!(m::EndTxnRequestData {
            transactional_id: id,
            producer_id: granted.producer_id,
            producer_epoch: granted.producer_epoch,
            committed: true
        });
        Ok(Self {
            coordinator,
            commit,
        })
    }
}

pub(super) async fn run(
    crowd: &Crowd,
    transaction: Option<Transaction>,
    mut stream: Stream,
) -> Step {
    // Its frame never completes, so it stores nothing.
    let mut stalled = None;
    if stream.one_in(3) {
        let connection = stalled.insert(crowd.io.connect_stalled(crowd.node).await?);
        let batch = encode(BatchBuilder::new(Compression::None), 0, 190_000);
        connection.send(PRODUCE_VERSION, &request(crowd, 0, batch));
    }

    let writer = |partition| {
        let speed = draw_speed(&mut stream);
        Box::pin(write(crowd, partition, speed, transaction.as_ref())) as Task<'_>
    };
    join_all((0..crowd.partitions).map(writer).collect()).await?;

    match transaction {
        Some(it) => succeeded(it.coordinator.call(5, &it.commit).await?.error_code),
        None => Ok(()),
    }
}

async fn write(
    crowd: &Crowd,
    partition: i32,
    speed: LinkSpeed,
    transaction: Option<&Transaction>,
) -> Step {
    let connection = crowd.connect(speed).await?;
    // A transaction's first batch must be verified before the next one may follow.
    let in_flight = if transaction.is_some() { 1 } else { 5 };
    let offsets = Vec::from_iter(0..crowd.batches);
    for window in offsets.chunks(in_flight) {
        for offset in window {
            let mut builder = BatchBuilder::new(Compression::None);
            if let Some(Transaction { commit, .. }) = transaction {
                builder = builder.transactional(true).producer(ProducerState {
                    producer_id: commit.producer_id,
                    producer_epoch: commit.producer_epoch,
                    base_sequence: *offset as i32,
                });
            }
            let mut request = request(
                crowd,
                partition,
                encode(builder, *offset, crowd.record_bytes),
            );
            request.transactional_id = transaction.map(|it| it.commit.transactional_id.clone());
            connection.send(PRODUCE_VERSION, &request);
        }

        for offset in window {
            let response =
                connection.receive_within::<m::ProduceRequestData>(PRODUCE_VERSION, TURN_MS);
            let topic = only(crowd.responded(response.await)?.responses)?;
            let result = only(topic.partition_responses)?;
            succeeded(result.error_code)?;
            require(result.base_offset == *offset, "a fault has lost a record")?;
        }
    }
    Ok(())
}

fn request(crowd: &Crowd, index: i32, batch: Bytes) -> m::ProduceRequestData {
    let partition_data = vec![message!(produce::PartitionProduceData {
        index,
        records: Some(batch)
    })];
    let topic_data = vec![message!(produce::TopicProduceData {
        name: text(&crowd.topic),
        partition_data
    })];
    message!(m::ProduceRequestData {
        acks: -1,
        timeout_ms: 30_000,
        topic_data
    })
}

/// Each record has a key of its own, so compaction keeps all.
fn encode(mut builder: BatchBuilder, offset: i64, bytes: usize) -> Bytes {
    let (key, value) = (offset.to_be_bytes(), vec![0; bytes]);
    let record = NewRecord::new(LAST_YEAR, Some(&key), Some(&value));
    builder.append(&record).expect("one record fits a batch");
    builder.build().expect("the batch has a record")
}
