//! Writes that show whether a topic obeys a setting.

use bytes::Bytes;
use seedlog_core::protocol::ErrorCode;

use crate::{
    batch::{self, BatchHeader, ValueId},
    clock::WALL_START_MS,
    workload::audit::{
        partition::Partition,
        script::{Step, Stop, check, equal, expect_error, require, succeeded},
        writes::{LAST_YEAR, YEAR_MS, plain},
    },
};

const OBEYS: &str = "a topic obeys the value of the most specific level that has one";
/// In the order of their numbers in a batch's attributes.
const CODECS: [&str; 5] = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
const CODEC_BITS: i16 = 0b111;
const LOG_APPEND_TIME: i16 = 1 << 3;

/// Checks one of [`OF_WRITES`](super::catalogue::OF_WRITES).
pub(super) async fn check_writes(log: &Partition, name: &str, value: &str) -> Step {
    let number = || value.parse::<i64>().expect("the setting is a number");
    match name {
        "cleanup.policy" => {
            let needs_key = value
                .contains("compact")
                .then_some(ErrorCode::InvalidRecord);
            write(log, plain(8, LAST_YEAR), needs_key).await
        }
        "compression.type" => {
            let codec = CODECS.iter().position(|it| *it == value).unwrap_or(0);
            let stored = stored_attributes(log).await? & CODEC_BITS;
            equal(stored as usize, codec, OBEYS)
        }
        "max.message.bytes" => {
            let limit = number() as usize;
            write(log, of_size(limit + 1), Some(ErrorCode::MessageTooLarge)).await?;
            let offset = append(log, of_size(limit)).await?;
            equal(log.read(offset, 1).await?.len(), limit, OBEYS)
        }
        "message.timestamp.after.max.ms" | "message.timestamp.before.max.ms" => {
            let sign = if name.contains("after") { 1 } else { -1 };
            let error = (number() < 5 * YEAR_MS).then_some(ErrorCode::InvalidTimestamp);
            write(log, plain(8, WALL_START_MS + sign * 10 * YEAR_MS), error).await
        }
        "message.timestamp.type" => {
            let is_stamped = stored_attributes(log).await? & LOG_APPEND_TIME != 0;
            equal(is_stamped, value == "LogAppendTime", OBEYS)
        }
        _ => unreachable!("no write shows {name}"),
    }
}

async fn write(log: &Partition, batch: Bytes, error: Option<ErrorCode>) -> Step {
    match error {
        Some(error) => expect_error(log.produce(batch).await?.0, error, OBEYS),
        None => append(log, batch).await.map(drop),
    }
}

/// Appends a valid batch.
async fn append(log: &Partition, batch: Bytes) -> Step<i64> {
    use ErrorCode::{InvalidRecord, InvalidTimestamp, MessageTooLarge};
    let (code, offset) = log.produce(batch).await?;
    let rejections = [InvalidRecord, InvalidTimestamp, MessageTooLarge];
    let is_rejected = rejections.iter().any(|error| error.code() == code);
    check(!is_rejected, OBEYS, format_args!("error {code}"))?;
    succeeded(code).map(|()| offset)
}

async fn stored_attributes(log: &Partition) -> Step<i16> {
    let offset = append(log, plain(8, LAST_YEAR)).await?;
    let header = BatchHeader::read(&log.read(offset, 1).await?);
    let header = header.ok_or_else(|| Stop::Wrong(OBEYS, "an incomplete batch".to_owned()))?;
    require(header.base == offset, "another batch was read")?;
    Ok(header.attributes)
}

/// Returns a batch of one record and exactly `size` bytes.
fn of_size(size: usize) -> Bytes {
    let encode = |padding| batch::encode(&[ValueId(0)], padding, LAST_YEAR);
    // The lengths in a record grow with it.
    let padding = size - encode(0).len();
    let batch = encode(padding - (encode(padding).len() - size));
    assert_eq!(
        batch.len(),
        size,
        "no length changes its width at this size"
    );
    batch
}
