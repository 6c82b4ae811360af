//! Reads a whole replica as a `read_committed` consumer does.

use std::collections::BTreeMap;

use seedlog_core::{
    batch::{self, Records},
    protocol::ErrorCode,
};

use super::model::{Entries, Entry};
use crate::{
    batch::BatchHeader,
    workload::audit::{
        partition::{FETCH_VERSION, Partition, fetched},
        script::{Step, check, require, succeeded},
    },
};

const READ_COMMITTED: i8 = 1;

/// The records of a replica below its last stable offset.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// Offset 0 is out of range, so no record was read.
    pub(super) lacks_start: bool,
    pub(super) visible: Entries,
    /// Whether the consumer skipped records of aborted transactions.
    pub(super) has_aborted: bool,
}

/// Reads to the last stable offset, which must be at least `end`.
pub(super) async fn read(replica: &Partition, end: i64, max_bytes: i32) -> Step<Snapshot> {
    let (mut snapshot, mut position) = (Snapshot::default(), 0);
    loop {
        let request = replica
            .fetch_request(position, max_bytes)
            .with_isolation_level(READ_COMMITTED);
        let response = fetched(replica.broker.call(FETCH_VERSION, &request).await?)?;
        if response.error_code == ErrorCode::OffsetOutOfRange.code() && position == 0 {
            snapshot.lacks_start = true;
            return Ok(snapshot);
        }
        succeeded(response.error_code)?;
        require(response.high_watermark >= end, "the replica lags")?;
        let is_stable = response.last_stable_offset >= end;
        let mut bytes = response.records.unwrap_or_default();
        require(
            is_stable && !bytes.is_empty(),
            "no batch below the last stable offset",
        )?;
        let aborted = response.aborted_transactions.into_iter().flatten();
        let mut aborted: BTreeMap<i64, i64> = aborted
            .map(|it| (it.first_offset, it.producer_id))
            .collect();
        while !bytes.is_empty() {
            let header = BatchHeader::read(&bytes).filter(|it| it.base >= position);
            let batch = bytes.split_to(header.map_or(0, |header| header.size));
            let entries = header
                .filter(|_| BatchHeader::is_intact(&batch))
                .and_then(|_| decode(&batch));
            check(
                entries.is_some(),
                "compacted batches are valid and in order",
                header,
            )?;
            let (header, entries) = header.zip(entries).expect("checked");
            let producer_id = batch::BatchHeader::read(&batch)
                .expect("checked")
                .producer_id();
            let is_own =
                |first: i64, producer: i64| first <= header.last && producer == producer_id;
            if header.is_control() {
                // An emptied marker ends no transaction.
                aborted.retain(|first, producer| entries.is_empty() || !is_own(*first, *producer));
            } else if aborted
                .iter()
                .any(|(first, producer)| is_own(*first, *producer))
            {
                snapshot.has_aborted |= !entries.is_empty();
            } else {
                snapshot.visible.extend(entries);
            }
            position = header.last + 1;
        }
        if position >= response.last_stable_offset {
            return Ok(snapshot);
        }
    }
}

fn decode(batch: &[u8]) -> Option<Entries> {
    let mut entries = Entries::new();
    for record in &Records::open(batch, 1 << 20).ok()? {
        let record = record.ok()?;
        let [key, value] = [record.key, record.value].map(|field| field?.first().copied());
        entries.insert(
            record.offset,
            Entry {
                timestamp: record.timestamp,
                key,
                value,
            },
        );
    }
    Some(entries)
}
