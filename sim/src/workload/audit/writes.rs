//! Audits that are the only writer of a temporary topic, and so know its exact content.

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, Records},
    protocol::{ErrorCode, messages as m},
};

use super::{
    Auditor,
    partition::{FETCH_VERSION, Partition, fetched},
    reads,
    script::{Step, Stop, check, equal, expect_error, only, require, succeeded},
    text,
};
use crate::{
    batch::{self, SeenRecord, Sequence, ValueId},
    clock::WALL_START_MS,
};

/// More than the clock faults of a run add up to.
pub(super) const YEAR_MS: i64 = 365 * 86_400_000;
pub(super) const LAST_YEAR: i64 = WALL_START_MS - YEAR_MS;
const NO_RETENTION: (&str, &str) = ("retention.ms", "-1");
pub(super) const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip { level: 1 },
    Compression::Snappy,
    Compression::Lz4 { level: 1 },
    Compression::Zstd { level: 1 },
];

/// A batch of two records.
pub(super) fn plain(padding: usize, timestamp: i64) -> Bytes {
    batch::encode(&[ValueId(0), ValueId(1)], padding, timestamp)
}

pub(super) async fn records(auditor: &mut Auditor) -> Step {
    let codec = *auditor.stream.pick(&[
        "producer",
        "producer",
        "uncompressed",
        "gzip",
        "snappy",
        "lz4",
        "zstd",
    ]);
    let configs = [
        NO_RETENTION,
        ("compression.type", codec),
        ("max.message.bytes", "600"),
        ("internal.segment.bytes", "700"),
        ("index.interval.bytes", "100"),
    ];
    let log = Partition::temporary(auditor, &configs).await?;
    let (mut written, mut size) = (Vec::new(), 0);
    for codec in CODECS.repeat(2) {
        let base = written.len() as i64;
        let times = [(); 3].map(|()| LAST_YEAR + base + auditor.draw(0, 20));
        size += round_trip(&log, codec, base, &times).await?;
        written.extend((base..).zip(times).map(|(offset, timestamp)| SeenRecord {
            offset,
            timestamp,
            value: None,
            leader_epoch: 0,
        }));
    }
    invalid_batches(&log).await?;
    let end = log.end().await?;
    equal(end, written.len() as i64, "a rejected batch is not stored")?;
    reads::by_time(auditor, &log, &written).await?;
    let newest = written.iter().rev().max_by_key(|record| record.timestamp);
    equal(
        Some(log.list(reads::MAX_TIMESTAMP).await?),
        newest.map(|record| (record.offset, record.timestamp)),
        "the first record with the maximum timestamp is found",
    )?;
    equal(
        stored_bytes(&log).await?,
        size as i64,
        "DescribeLogDirs reports the size of the log",
    )?;
    long_poll(&log, log.fetch_request(end, 1)).await?;
    let request = log.fetch_request(end + 2, 1).with_session_epoch(0);
    let session = log.broker.call(FETCH_VERSION, &request).await?.session_id;
    long_poll(
        &log,
        request
            .with_session_id(session)
            .with_session_epoch(1)
            .with_topics(Vec::new()),
    )
    .await
}

/// Writes a batch, reads it back and returns its stored size. The core's codecs are tested against Kafka's bytes elsewhere.
async fn round_trip(log: &Partition, codec: Compression, base: i64, times: &[i64]) -> Step<usize> {
    let guarantee = "records are read as they were written";
    let value = Some(&b"value"[..]);
    let mut builder = BatchBuilder::new(codec);
    for &timestamp in times {
        builder
            .append(&message!(NewRecord { timestamp, value }))
            .expect("the record is small");
    }
    equal(
        log.append(builder.build().expect("the batch has records"))
            .await?,
        base,
        "offsets are assigned consecutively",
    )?;
    let bytes = log.read(base, 1).await?;
    check(
        batch::BatchHeader::is_intact(&bytes),
        guarantee,
        "a wrong checksum",
    )?;
    let records = Records::open(&bytes, 1 << 16)
        .map_err(|error| Stop::Wrong(guarantee, error.to_string()))?;
    let read: Vec<_> = records
        .iter()
        .flatten()
        .map(|record| (record.offset, record.timestamp, record.value))
        .collect();
    equal(
        read,
        (base..)
            .zip(times)
            .map(|(offset, time)| (offset, *time, value))
            .collect(),
        guarantee,
    )?;
    Ok(bytes.len())
}

async fn invalid_batches(log: &Partition) -> Step {
    let mut corrupt = plain(8, LAST_YEAR).to_vec();
    corrupt[batch::HEADER + 8] ^= 1;
    // The last offset delta and the count claim one record.
    let mut miscounted = plain(8, LAST_YEAR).to_vec();
    (miscounted[26], miscounted[60]) = (0, 1);
    let crc = crc32c::crc32c(&miscounted[21..]);
    miscounted[17..21].copy_from_slice(&crc.to_be_bytes());
    for (batch, error) in [
        (corrupt.into(), ErrorCode::CorruptMessage),
        (miscounted.into(), ErrorCode::InvalidRecord),
        (plain(270, LAST_YEAR), ErrorCode::MessageTooLarge),
        (
            plain(8, WALL_START_MS + YEAR_MS),
            ErrorCode::InvalidTimestamp,
        ),
    ] {
        expect_error(
            log.produce(batch).await?.0,
            error,
            "an invalid batch is rejected",
        )?;
    }
    Ok(())
}

async fn stored_bytes(log: &Partition) -> Step<i64> {
    let topic = message!(m::describe_log_dirs_request::DescribableLogDirTopic {
        topic: text(&log.topic),
        partitions: vec![0]
    });
    let request = message!(m::DescribeLogDirsRequestData {
        topics: Some(vec![topic])
    });
    let topics = only(log.broker.call(4, &request).await?.results)?.topics;
    require(!topics.is_empty(), "the replica is offline")?;
    Ok(only(only(topics)?.partitions)?.partition_size)
}

/// A parked fetch is woken by the next record, long before its timeout.
async fn long_poll(log: &Partition, request: m::FetchRequestData) -> Step {
    let consumer = log.broker.io.connect(log.broker.node).await?;
    consumer.send(FETCH_VERSION, &request.with_max_wait_ms(20_000));
    consumer.io.sleep(200).await;
    log.append(plain(8, LAST_YEAR)).await?;
    let response = consumer
        .receive::<m::FetchRequestData>(FETCH_VERSION)
        .await?;
    require(
        !response.responses.is_empty(),
        "a long poll returned nothing",
    )?;
    let response = fetched(response)?;
    require(
        response.records.is_some_and(|records| !records.is_empty()),
        "a long poll returned empty",
    )
}

/// Writes four segments of one batch each, of which retention must delete exactly two.
pub(super) async fn retention(auditor: &mut Auditor) -> Step {
    let size = plain(100, 0).len();
    let (limit, times) = match auditor.stream.below(3) {
        0 => (2 * size as i64 - auditor.draw(0, 1), [LAST_YEAR; 4]),
        1 => (-1, [1, 2, LAST_YEAR, 3]),
        // A segment without timestamps ages from its last write.
        _ => (-1, [1, 2, -1, 3]),
    };
    let (limit, segment, age) = (
        limit.to_string(),
        (size + 1).to_string(),
        (2 * YEAR_MS).to_string(),
    );
    let configs = [
        ("retention.bytes", limit.as_str()),
        ("retention.ms", &age),
        ("internal.segment.bytes", &segment),
    ];
    let log = Partition::temporary(auditor, &configs).await?;
    for time in times {
        log.append(plain(100, time)).await?;
    }
    log.broker
        .until("retention did not delete the old segments", async || {
            Ok(log.start().await? >= 4)
        })
        .await?;
    equal(
        (log.start().await?, log.end().await?),
        (4, 8),
        "retention keeps what the configuration retains",
    )?;
    log.read(4, 1).await.map(drop)
}

pub(super) async fn producer_id(log: &Partition) -> Step<i64> {
    let request = message!(m::InitProducerIdRequestData {
        transactional_id: None
    });
    let mut response = log.broker.call(4, &request).await?;
    if response.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
        log.broker.io.sleep(500).await;
        response = log.broker.call(4, &request).await?;
    }
    succeeded(response.error_code).map(|()| response.producer_id)
}

fn sequenced(id: i64, epoch: i16, base: i32) -> Bytes {
    batch::encode_sequenced(
        &[ValueId(0), ValueId(1)],
        0,
        LAST_YEAR,
        Sequence { id, epoch, base },
    )
}

/// Returns the id, epoch and last sequence of each producer.
async fn producers(log: &Partition) -> Step<Vec<(i64, i32, i32)>> {
    let topics = vec![message!(m::describe_producers_request::TopicRequest {
        name: text(&log.topic),
        partition_indexes: vec![0]
    })];
    let request = message!(m::DescribeProducersRequestData { topics });
    let result = only(only(log.broker.call(0, &request).await?.topics)?.partitions)?;
    succeeded(result.error_code)?;
    let states = result.active_producers.iter();
    Ok(states
        .map(|state| (state.producer_id, state.producer_epoch, state.last_sequence))
        .collect())
}

/// The topic appears between a new producer's first two batches.
async fn create_between_batches(auditor: &mut Auditor, log: &Partition, id: i64) -> Step {
    let (began, error) = (auditor.io.now(), ErrorCode::UnknownTopicOrPartition);
    expect_error(
        log.produce(sequenced(id, 0, 0)).await?.0,
        error,
        "a write to a missing topic is rejected",
    )?;
    log.create(auditor, &[NO_RETENTION]).await?;
    require(
        auditor.io.now() < began.plus_millis(20_000),
        "the broker may have stopped waiting for the retry",
    )?;
    expect_error(
        log.produce(sequenced(id, 0, 2)).await?.0,
        error,
        "a batch does not overtake one that must be retried",
    )
}

pub(super) async fn sequences(auditor: &mut Auditor) -> Step {
    let log = Partition::missing(auditor).await?;
    let id = producer_id(&log).await?;
    create_between_batches(auditor, &log, id).await?;
    for base in [0, 2, 4, 6, 8, 0, 8] {
        equal(
            log.append(sequenced(id, 0, base)).await?,
            base.into(),
            "each of the last five batches is stored once",
        )?;
    }
    for (epoch, base) in [(0, 11), (0, 9), (1, 10)] {
        expect_error(
            log.produce(sequenced(id, epoch, base)).await?.0,
            ErrorCode::OutOfOrderSequenceNumber,
            "a batch out of sequence is rejected",
        )?;
    }
    for base in [0, 2] {
        equal(
            log.append(sequenced(id, 1, base)).await?,
            (10 + base).into(),
            "a new producer epoch starts a new sequence",
        )?;
    }
    for base in [0, 4, 10] {
        expect_error(
            log.produce(sequenced(id, 0, base)).await?.0,
            ErrorCode::InvalidProducerEpoch,
            "an old producer epoch is fenced",
        )?;
    }
    equal(
        producers(&log).await?,
        vec![(id, 1, 3)],
        "DescribeProducers reports the last batch",
    )?;
    succeeded(reads::delete_before(&log, 14).await?.error_code)?;
    // The next retention check removes the segment.
    auditor.io.sleep(3_200).await;
    equal(
        log.append(sequenced(id, 1, 2)).await?,
        12,
        "producer state outlives its records",
    )
}

pub(super) async fn producer_expiry(auditor: &mut Auditor) -> Step {
    let log = Partition::temporary(auditor, &[NO_RETENTION]).await?;
    let id = producer_id(&log).await?;
    log.append(sequenced(id, 0, 0)).await?;
    require(
        producers(&log).await?.len() == 1,
        "the producer expired at once",
    )?;
    let has_expired = async || Ok(producers(&log).await?.is_empty());
    let expiry = || (log.broker).until("the idle producer did not expire", has_expired);
    match expiry().await {
        Err(Stop::Interrupted(_)) if auditor.plan.must_complete => {
            auditor.io.sleep(auditor.plan.clock_spread_ms).await;
            expiry().await
        }
        result => result,
    }
}
