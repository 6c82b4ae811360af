//! The records of `__transaction_state`: Kafka's `TransactionLogKey` and `TransactionLogValue`.

use bytes::Bytes;

use super::{
    by_topic,
    state::{State, Transaction},
};
use crate::{
    batch::NO_PRODUCER_ID,
    coordinator::{
        codec::{Decoded, Reader, Writer},
        inspect::Fields,
        shard::CorruptRecord,
    },
    ids::{TopicName, TopicPartition},
};

const KEY_TYPE: i16 = 0;
const VALUE_VERSION: i16 = 1;

pub(super) fn encode_key(id: &str) -> Bytes {
    let mut writer = Writer::new(KEY_TYPE, false);
    writer.string(id);
    writer.finish()
}

/// Returns `None` for an unknown record type, which Kafka skips too.
pub(super) fn decode_key(key: &[u8]) -> Decoded<Option<&str>> {
    let (mut reader, record_type) = Reader::key(key)?;
    (record_type == KEY_TYPE).then(|| reader.str()).transpose()
}

pub(super) fn encode_value(txn: &Transaction) -> Bytes {
    let mut writer = Writer::new(VALUE_VERSION, true);
    writer.i64(txn.producer_id);
    writer.raw(&txn.epoch.to_be_bytes());
    writer.i32(txn.timeout_ms);
    writer.raw(&[txn.state as u8]);
    if txn.state == State::Empty {
        // A null array.
        writer.raw(&[0]);
    } else {
        writer.array(by_topic(&txn.partitions), |writer, (topic, partitions)| {
            writer.string(topic.as_str());
            writer.array(partitions.into_iter(), Writer::i32);
            writer.end();
        });
    }
    writer.i64(txn.updated_ms);
    writer.i64(txn.started_ms);
    let (previous, next) = (
        txn.previous_producer_id.to_be_bytes(),
        txn.next_producer_id.to_be_bytes(),
    );
    let mut tags: Vec<(usize, &[u8])> = Vec::new();
    if txn.previous_producer_id != NO_PRODUCER_ID {
        tags.push((0, &previous));
    }
    if txn.next_producer_id != NO_PRODUCER_ID {
        tags.push((1, &next));
    }
    if txn.is_v2 {
        tags.push((2, &[0, 2]));
    }
    writer.end_with_tags(&tags);
    writer.finish()
}

pub(super) fn decode_value(value: &[u8]) -> Decoded<Transaction> {
    let (mut reader, _) = Reader::value(value, VALUE_VERSION)?;
    let mut txn = Transaction::UNINITIALIZED;
    txn.producer_id = reader.i64()?;
    txn.epoch = i16::from_be_bytes(reader.fixed()?);
    txn.timeout_ms = reader.i32()?;
    let [state] = reader.fixed()?;
    txn.state = *State::ALL
        .get(usize::from(state))
        .ok_or(CorruptRecord("unknown transaction state"))?;
    reader.array::<(), ()>(|reader| {
        let topic = TopicName::new(reader.str()?);
        for partition in reader.array::<i32, Vec<i32>>(Reader::i32)? {
            let topic = topic.clone();
            txn.partitions.insert(TopicPartition { topic, partition });
        }
        reader.end()
    })?;
    txn.updated_ms = reader.i64()?;
    txn.started_ms = reader.i64()?;
    reader.end_with_tags(|tag, field| {
        match tag {
            0 => txn.previous_producer_id = field.i64()?,
            1 => txn.next_producer_id = field.i64()?,
            2 => txn.is_v2 = i16::from_be_bytes(field.fixed()?) >= 2,
            _ => {}
        }
        Ok(())
    })?;
    Ok(txn)
}

pub(in crate::coordinator) fn inspect(key: &[u8], value: Option<&[u8]>) -> Option<Fields> {
    let fields = Fields::default().text("transactional_id", decode_key(key).ok()??);
    let Some(value) = value else {
        return Some(fields);
    };
    let txn = decode_value(value).ok()?;
    let partitions: Vec<String> = txn.partitions.iter().map(ToString::to_string).collect();
    Some(
        fields
            .text("state", txn.state.name())
            .number("producer_id", txn.producer_id)
            .number("producer_epoch", txn.epoch)
            .text("partitions", &partitions.join(",")),
    )
}
