//! The limits that the broker's settings and metadata put on a shard.

use super::{TRANSACTIONS_TOPIC, records, state::Transaction};
use crate::{
    config::{Layers, broker_keys},
    coordinator::shard::ShardContext,
};

/// Room for the tagged fields that a record gains when its transaction ends.
const TAGS_BYTES: usize = 32;

pub(super) fn expiration_ms(layers: &Layers<'_>) -> i64 {
    let millis = layers.get(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS);
    millis.expect("the setting has a default")
}

pub(super) fn shard_count(context: &ShardContext<'_>) -> usize {
    let topic = context.image.topic(TRANSACTIONS_TOPIC);
    topic.map_or(1, |it| it.partitions().len().max(1))
}

pub(super) fn check_record_size(
    context: &ShardContext<'_>,
    id: &str,
    txn: &Transaction,
) -> Result<(), String> {
    let bytes = id.len() + records::encode_value(txn).len() + TAGS_BYTES;
    let limit = context.max_record_bytes;
    if bytes > limit {
        return Err(format!(
            "cannot write {bytes} bytes: max.message.bytes of __transaction_state allows {limit}"
        ));
    }
    Ok(())
}
