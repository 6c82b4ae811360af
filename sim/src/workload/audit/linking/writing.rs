//! Producers that have moved to this cluster, and keep trying until the cutover. The source uses their ids too.

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    protocol::{
        ErrorCode,
        messages::{self as m, produce_request as produce},
    },
};

use super::LinkClient;
use crate::{
    clock::Clock,
    linking::{BatchKind, MirrorEvent, PARTITIONS},
    workload::audit::{
        script::{Connection, Step, only, succeeded},
        text,
    },
};

const TRANSACTIONAL_ID: &str = "moved-producer";
const TRANSACTION: i8 = 1;
const FATAL: [ErrorCode; 4] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidTxnState,
];

pub(super) async fn run_idempotent(mut client: LinkClient) {
    let producer = loop {
        let attempt = async {
            let broker = client.any_broker().await?;
            init(&client, &broker, BatchKind::Plain).await
        }
        .await;
        if let Some(producer) = client.rest(attempt).await {
            break producer;
        }
    };
    let mut batches = [(producer, None); PARTITIONS.len()];
    loop {
        let index = client.any_partition();
        let (producer, pending) = &mut batches[index];
        let value = *pending.get_or_insert_with(|| next_value(&mut client, index));
        client.report(index, MirrorEvent::Committing(value));
        let attempt = send(&mut client, index, (*producer, BatchKind::Plain), value).await;
        if let Ok(offset) = attempt {
            client.report(index, MirrorEvent::Written { value, offset });
            // Otherwise it retries as if the response were lost.
            if !client.stream.one_in(3) {
                (producer.base_sequence, *pending) = (producer.base_sequence + 1, None);
            }
        }
        client.rest(attempt).await;
    }
}

pub(super) async fn run_transactional(mut client: LinkClient) {
    loop {
        let (index, commits) = (client.any_partition(), !client.stream.one_in(3));
        let attempt = transact(&mut client, index, commits).await;
        client.rest(attempt).await;
        client.io.sleep(400).await;
    }
}

/// Writes one record in a new producer epoch, which aborts an interrupted transaction.
pub(super) async fn transact(client: &mut LinkClient, index: usize, committed: bool) -> Step {
    let coordinator = client.coordinator(TRANSACTIONAL_ID, TRANSACTION).await?;
    let producer = init(client, &coordinator, BatchKind::Transactional).await?;
    let value = next_value(client, index);
    let offset = send(client, index, (producer, BatchKind::Transactional), value).await?;
    client.io.sleep(client.stream.magnitude(1..=500)).await;
    if committed {
        client.report(index, MirrorEvent::Committing(value));
    }
    let request = message!(m::EndTxnRequestData {
        transactional_id: text(TRANSACTIONAL_ID),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed
    });
    succeeded(coordinator.call(5, &request).await?.error_code)?;
    if committed {
        client.report(index, MirrorEvent::Written { value, offset });
    }
    Ok(())
}

async fn init(client: &LinkClient, broker: &Connection, kind: BatchKind) -> Step<ProducerState> {
    let transactional_id = (kind == BatchKind::Transactional).then(|| text(TRANSACTIONAL_ID));
    let request = message!(m::InitProducerIdRequestData {
        transactional_id,
        transaction_timeout_ms: 3_000
    });
    let granted = broker.call(2, &request).await?;
    succeeded(granted.error_code)?;
    client
        .plan
        .source
        .borrow_mut()
        .collide(granted.producer_id, kind);
    Ok(ProducerState {
        producer_id: granted.producer_id,
        producer_epoch: granted.producer_epoch,
        base_sequence: 0,
    })
}

fn next_value(client: &mut LinkClient, index: usize) -> u64 {
    client.last_value += 1;
    client.report(index, MirrorEvent::Sending(client.last_value));
    client.last_value
}

/// Returns the record's offset.
async fn send(
    client: &mut LinkClient,
    index: usize,
    (producer, kind): (ProducerState, BatchKind),
    value: u64,
) -> Step<i64> {
    let (leader, is_transactional) = (
        client.leader(index).await?,
        kind == BatchKind::Transactional,
    );
    let (bytes, timestamp) = (
        value.to_be_bytes(),
        Clock::new(0).read(client.io.now()).wall.as_millis(),
    );
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(producer)
        .transactional(is_transactional);
    builder
        .append(&NewRecord {
            timestamp,
            key: Some(&bytes),
            value: Some(&bytes),
            headers: &[],
        })
        .expect("a small record");
    let partition_data = vec![message!(produce::PartitionProduceData {
        index: leader.index,
        records: builder.build().ok()
    })];
    let topic_data = vec![message!(produce::TopicProduceData {
        name: text(&leader.topic),
        partition_data
    })];
    let transactional_id = is_transactional.then(|| text(TRANSACTIONAL_ID));
    // Version 12 adds the partition to the transaction.
    let request = message!(m::ProduceRequestData {
        transactional_id,
        acks: -1,
        timeout_ms: 1_200,
        topic_data
    });
    let result =
        only(only(leader.broker.call(12, &request).await?.responses)?.partition_responses)?;
    match ErrorCode::from_code(result.error_code) {
        Some(ErrorCode::None) => client.count("write-after-cutover"),
        Some(ErrorCode::PolicyViolation) => client.count("mirror-write-rejected"),
        Some(code) if FATAL.contains(&code) && !is_transactional => {
            client.report(index, MirrorEvent::Rejected(result.error_code))
        }
        _ => {}
    }
    succeeded(result.error_code).map(|()| result.base_offset)
}
