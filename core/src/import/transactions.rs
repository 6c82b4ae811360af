//! Finds the transactions that Kafka completed without writing their markers.
//!
//! Kafka 4.3 and 4.4 skip the marker for a partition without a leader (KAFKA-20734), and a node that shuts down leads none. Such a
//! transaction would block readers, and then take the outcome of its producer's next one.

use crate::{
    batch::{BatchHeader, Marker, Record},
    coordinator::completed_marker,
    sorted::SortedMap,
};

/// The epoch of each producer whose last records in a partition have no marker.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    epochs: SortedMap<i64, i16>,
}

impl OpenTransactions {
    pub(super) fn on_batch(&mut self, header: BatchHeader<'_>) {
        // A batch that compaction has emptied may outlast its marker.
        if header.attributes().is_control() {
            self.epochs.remove(&header.producer_id());
        } else if header.attributes().is_transactional() && header.count() > 0 {
            (self.epochs).insert(header.producer_id(), header.producer_epoch());
        }
    }
}

/// The marker of each producer's last completed transaction.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    markers: SortedMap<i64, Marker>,
}

impl Outcomes {
    /// Applies a record of `__transaction_state`.
    pub(super) fn on_record(&mut self, header: BatchHeader<'_>, record: &Record<'_>) {
        let coordinator_epoch = header.partition_leader_epoch().0;
        let value = record.value.unwrap_or_default();
        if let Some(marker) = completed_marker(value, coordinator_epoch) {
            self.markers.insert(marker.producer_id, marker);
        }
    }

    /// Returns the markers that a partition lacks. A marker has the epoch after that of its transaction's records.
    pub(super) fn missing(&self, open: &OpenTransactions) -> Vec<Marker> {
        let marker = |(id, epoch): (&i64, &i16)| {
            let last = self.markers.get(id).copied();
            last.filter(|it| Some(it.producer_epoch) == epoch.checked_add(1))
        };
        open.epochs.iter().filter_map(marker).collect()
    }
}
