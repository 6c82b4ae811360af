//! A node that compacts at once, and what is left of its logs.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use seedlog_core::batch::Records;

use crate::{broker::Site, paths::target, raw::Connection};

pub fn site(name: &str) -> Site {
    let settings = "log.cleaner.backoff.ms=50\nlog.cleaner.max.compaction.lag.ms=2000\nlog.cleaner.delete.retention.ms=100\n\
                    offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\n\
                    transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n";
    Site::standalone(&target().join("tmp").join(name), settings)
}

/// Reads until the position equals the high watermark, and returns the offsets of the data records.
pub fn offsets(client: &mut Connection, topic: &str) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in client.read_after_start(topic, 0, 0).unwrap() {
        let is_control = batch.bytes[22] & 0x20 != 0;
        let records = Records::open(&batch.bytes, 1 << 20).unwrap();
        offsets.extend(
            records
                .iter()
                .filter(|_| !is_control)
                .map(|record| record.unwrap().offset),
        );
    }
    offsets
}
