//! Lookups and deletions in a partition that other clients write to.
//!
//! Within one leader epoch the records below the high watermark do not change, so a sequential read predicts every lookup.

use seedlog_core::protocol::{ErrorCode, messages as m};

use super::{
    Auditor,
    partition::Partition,
    script::{Step, check, equal, expect_error, only, require, succeeded},
    text, topics,
};
use crate::{
    audit::Basis,
    batch::{self, BatchHeader, SeenRecord},
    workload::reader::EARLIEST,
};

pub(super) const MAX_TIMESTAMP: i64 = -3;
/// The replica id with which a follower serves ListOffsets too.
const DEBUGGING_REPLICA: i32 = -2;
const UNREACHED_OFFSET: i64 = i64::MAX - 1;
const FETCHES_MAX: usize = 40;

/// Decodes a Fetch response from an offset on. A control batch counts as one record.
pub(super) fn records_from(mut bytes: &[u8], from: i64) -> Vec<SeenRecord> {
    let mut records = Vec::new();
    while let Some(header) = BatchHeader::read(bytes) {
        records.extend(batch::decode(&bytes[..header.size]));
        records.extend(header.is_control().then_some(SeenRecord {
            offset: header.base,
            value: None,
            timestamp: header.max_timestamp,
            leader_epoch: header.leader_epoch,
        }));
        bytes = &bytes[header.size..];
    }
    records.retain(|record| record.offset >= from);
    records
}

pub(super) async fn lookups(auditor: &mut Auditor) -> Step {
    loop {
        let mut log = Partition::target(auditor).await?;
        let start = log.start().await?;
        let result = lookups_from(auditor, &mut log, start).await;
        // Retention deletes records in a healthy cluster too. That ends with the log, so it uses up no attempt.
        let is_interrupted =
            auditor.plan.must_complete && matches!(result, Err(super::Stop::Interrupted(_)));
        if !is_interrupted || !log.start().await.is_ok_and(|now| now > start) {
            return result;
        }
    }
}

async fn lookups_from(auditor: &mut Auditor, log: &mut Partition, start: i64) -> Step {
    let end = log.end().await?;
    let (mut records, mut next) = (Vec::new(), start);
    for _ in 0..FETCHES_MAX {
        if next >= end {
            break;
        }
        for record in records_from(&log.read(next, 1 << 16).await?, next) {
            equal(record.offset, next, "fetched offsets are consecutive")?;
            records.push(record);
            next += 1;
        }
    }
    if !records.is_empty() {
        by_offset(auditor, log, &records).await?;
        let result = async {
            by_epoch(log, &records).await?;

            by_time(auditor, log, &records).await
        }
        .await;
        if let Err(super::Stop::Wrong(..)) = result {
            require(log.start().await? == start, "the log start moved")?;
        }
        result?;
    }
    auditor.basis = Basis::Nothing;
    let code = log.fetch(UNREACHED_OFFSET, 1).await?.error_code;
    expect_error(
        code,
        ErrorCode::OffsetOutOfRange,
        "a fetch past the log end is rejected",
    )?;
    let mut request = log.fetch_request(end, 1);
    request.topics[0].partitions[0].last_fetched_epoch = i32::MAX;
    expect_error(
        super::partition::fetched(
            log.broker
                .call(super::partition::FETCH_VERSION, &request)
                .await?,
        )?
        .error_code,
        ErrorCode::OffsetOutOfRange,
        "a fetch that continues an unknown leader epoch is rejected",
    )?;
    for (epoch, error) in [
        (log.epoch - 1, ErrorCode::FencedLeaderEpoch),
        (i32::MAX, ErrorCode::UnknownLeaderEpoch),
    ] {
        if epoch >= 0 {
            log.epoch = epoch;
            expect_error(
                log.fetch(end, 1).await?.error_code,
                error,
                "a fetch in another leader epoch is rejected",
            )?;
        }
    }
    Ok(())
}

async fn by_offset(auditor: &mut Auditor, log: &Partition, records: &[SeenRecord]) -> Step {
    for _ in 0..4 {
        let wanted = auditor.stream.pick(records);
        let limit = auditor.stream.magnitude(1..=8_192) as usize;
        let bytes = log.read(wanted.offset, limit as i32).await?;
        equal(
            records_from(&bytes, wanted.offset).first(),
            Some(wanted),
            "a fetch returns the record at its offset",
        )?;
        let first = BatchHeader::read(&bytes).map_or(0, |header| header.size);
        check(
            bytes.len() <= limit.max(first),
            "only the first batch may exceed the fetch size",
            format_args!("{} bytes for a limit of {limit}", bytes.len()),
        )?;
    }
    Ok(())
}

async fn by_epoch(log: &Partition, records: &[SeenRecord]) -> Step {
    let changes = records
        .windows(2)
        .filter(|pair| pair[0].leader_epoch != pair[1].leader_epoch);
    for pair in changes.rev().take(4) {
        let leader_epoch = pair[0].leader_epoch;
        let partitions = vec![message!(m::OffsetForLeaderPartition {
            partition: log.index,
            current_leader_epoch: log.epoch,
            leader_epoch
        })];
        let topics = vec![message!(m::OffsetForLeaderTopic {
            topic: text(&log.topic),
            partitions
        })];
        let request = message!(m::OffsetForLeaderEpochRequestData {
            replica_id: -1,
            topics
        });
        let found = only(only(log.broker.call(4, &request).await?.topics)?.partitions)?;
        succeeded(found.error_code)?;
        equal(
            (found.leader_epoch, found.end_offset),
            (leader_epoch, pair[1].offset),
            "a leader epoch ends where the next one starts",
        )?;
    }
    Ok(())
}

/// `records` is a prefix of the log.
pub(super) async fn by_time(
    auditor: &mut Auditor,
    log: &Partition,
    records: &[SeenRecord],
) -> Step {
    let guarantee = "a lookup by time finds the first record at or after that time";
    for round in 0..8 {
        let time = if round == 0 {
            0
        } else {
            auditor.stream.pick(records).timestamp + auditor.draw(-1, 1)
        };
        let found = log.list(time).await?;
        match records.iter().find(|record| record.timestamp >= time) {
            Some(record) => equal(found, (record.offset, record.timestamp), guarantee)?,
            None => check(found.0 == -1 || found.1 >= time, guarantee, (time, found))?,
        }
    }
    // Nothing is found while the newest record is above the high watermark.
    let (offset, newest) = log.list(MAX_TIMESTAMP).await?;
    let newer = records.iter().find(|record| record.timestamp > newest);
    check(
        offset == -1 || newer.is_none(),
        "no record is newer than the maximum timestamp",
        (newest, newer),
    )?;
    check(
        offset < log.end().await?,
        "a lookup stays below the high watermark",
        offset,
    )
}

pub(super) async fn delete_before(
    log: &Partition,
    offset: i64,
) -> Step<m::DeleteRecordsPartitionResult> {
    let partitions = vec![message!(m::DeleteRecordsPartition {
        partition_index: log.index,
        offset
    })];
    let topics = vec![message!(m::DeleteRecordsTopic {
        name: text(&log.topic),
        partitions
    })];
    let request = message!(m::DeleteRecordsRequestData {
        topics,
        timeout_ms: 1_300
    });
    only(only(log.broker.call(2, &request).await?.topics)?.partitions)
}

/// The LogStart checker verifies that no more than this is deleted.
pub(super) async fn delete_records(auditor: &mut Auditor) -> Step {
    let mut log = Partition::target(auditor).await?;
    let (start, end) = (log.start().await?, log.end().await?);
    let code = delete_before(&log, UNREACHED_OFFSET).await?.error_code;
    expect_error(
        code,
        ErrorCode::OffsetOutOfRange,
        "records past the high watermark cannot be deleted",
    )?;
    let is_all = auditor.stream.one_in(6);
    let offset = if is_all {
        end
    } else {
        auditor.draw(start, end)
    };
    let result = delete_before(&log, if is_all { -1 } else { offset }).await?;
    succeeded(result.error_code)?;
    let guarantee = "deleted records are gone once DeleteRecords succeeds";
    let start = log.start().await?.min(result.low_watermark);
    check(
        start >= offset,
        guarantee,
        format_args!("the log starts at {start}, below {offset}"),
    )?;
    expect_error(
        log.fetch(offset - 1, 1).await?.error_code,
        ErrorCode::OffsetOutOfRange,
        guarantee,
    )?;
    // During faults a follower may have been fenced, and then the leader does not wait for it.
    if auditor.plan.must_complete {
        let mut partitions = topics::describe(&log.broker, &log.topic).await?;
        partitions.retain(|partition| partition.partition_index == log.index);
        for id in only(partitions)?.isr_nodes {
            log.broker = auditor.broker(id).await?;
            let (start, _) = log.list_as(DEBUGGING_REPLICA, EARLIEST).await?;
            check(
                start >= offset,
                guarantee,
                format_args!("the replica starts at {start}, below {offset}"),
            )?;
        }
    }
    Ok(())
}
