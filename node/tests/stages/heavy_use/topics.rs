//! Filled topics whose records are where their kind puts them: between the gaps of a compacted log, or only in the object store.

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{
    application::wait_until,
    data::now_ms,
    raw::{Batch, Connection},
};

use crate::{cases::Kind, nodes::Cluster};

pub(crate) const PARTITIONS: i32 = 8;
const RECORD_BYTES: usize = 50_000;
const RECORDS_PER_BATCH: usize = 2;

/// Compaction removes one batch in this many.
const GAP_PERIOD: i64 = 16;

/// Creates a topic with `end` records in each partition.
pub(crate) fn fill(cluster: &Cluster, topic: &str, kind: Kind, end: i64) {
    let configs: &[_] = match kind {
        // The cleaner leaves the active segment alone.
        Kind::Compacted => &[("segment.bytes", "4194304")],
        Kind::Tiered => &[
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
        ],
        _ => &[],
    };
    cluster.create(topic, PARTITIONS, configs);

    let mut client = Connection::to(cluster.addresses()[0]);
    for number in 0..end / RECORDS_PER_BATCH as i64 {
        let batch = batch(if number % GAP_PERIOD == 0 { 0 } else { number });
        let batches = Vec::from_iter((0..PARTITIONS).map(|it| (it, batch.clone())));
        let produced = client.produce(topic, -1, &batches).expect("a response");
        assert!(produced.iter().all(|it| it.error == 0), "{produced:?}");
    }

    match kind {
        Kind::Compacted => compact(&mut client, topic),
        Kind::Tiered => cluster.await_local_deletion(topic, PARTITIONS),
        _ => {}
    }
}

/// Turns compaction on after the last write, so that one pass does it all and none runs during a measurement.
fn compact(client: &mut Connection, topic: &str) {
    client.configure_topic(topic, "cleanup.policy", "compact");
    for partition in 0..PARTITIONS {
        wait_until("the first batch to be compacted away", || {
            let fetched = client.fetch(topic, partition, 0, 0).expect("a response");
            let first = Batch::split(&fetched.records).into_iter().next();
            first.is_some_and(|it| it.base_offset() > 0 || it.bytes.len() < RECORD_BYTES)
        });
    }
}

/// Batches with the same `key` have records with the same keys.
fn batch(key: i64) -> Vec<u8> {
    let value = vec![7; RECORD_BYTES];
    let mut builder = BatchBuilder::new(Compression::None);
    for number in 0..RECORDS_PER_BATCH {
        let key = format!("{key}-{number}");
        let record = NewRecord {
            timestamp: now_ms(),
            key: Some(key.as_bytes()),
            value: Some(&value),
            headers: &[],
        };
        builder.append(&record).expect("the record fits");
    }
    builder.build().expect("it has records").into()
}
