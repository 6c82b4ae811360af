//! The records of a ShareFetch response.

use super::{ConsumeFault, ConsumedBatch, ConsumerConfig, drain::decode_records};
use crate::{
    batch::BatchIter, ids::TopicPartition, protocol::messages::share_fetch_response::PartitionData,
};

impl ConsumedBatch {
    /// Decodes the acquired records of one partition of a ShareFetch response. It has no high watermark, so that is -1.
    ///
    /// # Errors
    /// Says why a batch cannot be read.
    pub fn acquired(
        partition: &TopicPartition,
        data: &PartitionData,
        config: &ConsumerConfig,
    ) -> Result<Vec<Self>, ConsumeFault> {
        let (bytes, ranges) = (
            data.records.clone().unwrap_or_default(),
            &data.acquired_records,
        );
        let is_acquired = |offset: i64| {
            let at = ranges.partition_point(|range| range.last_offset < offset);
            ranges
                .get(at)
                .is_some_and(|range| range.first_offset <= offset)
        };
        let mut batches = Vec::new();
        for batch in BatchIter::new(&bytes, 0).with_crc() {
            let batch = match batch {
                Ok(batch) if batch.header().attributes().is_control() => continue,
                Ok(batch) => batch,
                Err(fault) if fault.kind.is_incomplete() => break,
                Err(fault) => return Err(ConsumeFault::Corrupt(fault.kind)),
            };
            let (header, records) = (
                batch.header(),
                decode_records(config, &bytes, &batch, is_acquired)?,
            );
            if let Some(last) = records.last() {
                batches.push(Self {
                    partition: partition.clone(),
                    next_offset: last.offset.saturating_add(1),
                    records,
                    leader_epoch: header.partition_leader_epoch(),
                    timestamp_type: header.attributes().timestamp_type(),
                    high_watermark: -1,
                });
            }
        }
        Ok(batches)
    }
}
