//! Remembers which producer last held each expired transactional id.
//!
//! Once an id has expired, its live producer and a fenced one send the same kind of InitProducerId. Only a producer that this
//! table confirms may resume, so losing an entry (to the limit, or with the shard) never undoes a fence.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::{
    requests::UNSET_PRODUCER,
    state::{Producer, Transaction},
};
use crate::{coordinator::TRANSACTION_STATE_LIMIT, event::Event};

/// The estimated memory of an entry.
const HOLDER_BYTES: usize = 160;

/// A digest, because an id may have 32 KiB.
type Key = [u8; 16];

#[derive(Debug)]
struct Holder {
    producer: Producer,
    previous_producer_id: i64,
    last_epoch: i16,
    /// Its key in [`LastHolders::order`].
    number: u64,
}

#[derive(Debug, Default)]
pub(super) struct LastHolders {
    holders: BTreeMap<Key, Holder>,
    /// Oldest first.
    order: BTreeMap<u64, Key>,
}

impl LastHolders {
    /// Records an idle id that expires, and drops the oldest entries above `max_bytes`.
    pub(super) fn insert(&mut self, id: &str, txn: &Transaction, max_bytes: usize) {
        let key = key(id);
        let number = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        let holder = Holder {
            producer: txn.producer(),
            previous_producer_id: txn.previous_producer_id,
            last_epoch: txn.last_epoch,
            number,
        };
        let replaced = self.holders.insert(key, holder);
        assert!(replaced.is_none(), "an id in use has no entry");
        self.order.insert(number, key);
        while self.order.len() > max_bytes / HOLDER_BYTES
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.holders.remove(&oldest);
        }
    }

    /// Call this when an id is in use again.
    pub(super) fn remove(&mut self, id: &str) {
        if let Some(holder) = self.holders.remove(&key(id)) {
            self.order.remove(&holder.number);
        }
    }

    /// Returns as much of an expired id's state as an InitProducerId of `resumed` needs.
    pub(super) fn get(&self, id: &str, resumed: Producer) -> Option<Transaction> {
        let holder = self.holders.get(&key(id))?;
        // Earlier releases gave out that producer id.
        if resumed == UNSET_PRODUCER && holder.producer.0 != resumed.0 {
            return None;
        }
        Some(Transaction {
            producer_id: holder.producer.0,
            epoch: holder.producer.1,
            previous_producer_id: holder.previous_producer_id,
            last_epoch: holder.last_epoch,
            ..Transaction::UNINITIALIZED
        })
    }
}

/// The warning for a producer that is fenced because its id has no entry.
pub(super) fn forgotten(id: &str) -> Event {
    Event::TransactionRejected {
        transactional_id: id.to_owned(),
        message: format!(
            "fenced a producer: its transactional id has expired, and the id's last producer is no longer known; \
             restart the producer, and raise transactional.id.expiration.ms or {TRANSACTION_STATE_LIMIT}"
        ),
    }
}

fn key(id: &str) -> Key {
    *Sha256::digest(id)
        .first_chunk()
        .expect("SHA-256 yields 32 bytes")
}
