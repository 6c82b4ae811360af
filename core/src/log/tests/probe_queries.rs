//! The read-only queries of a log.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    host::dir,
    stored_log::{Stored, files_of, ten_batches},
};
use crate::{
    ids::TopicPartition,
    log::{Log, OpenHint},
    storage::Owner,
};

#[test]
fn logs_that_differ_in_one_probed_field_have_different_hashes() {
    let closed = |topic, partition, log_start| {
        let hint = OpenHint {
            log_start,
            ..OpenHint::default()
        };
        let partition = TopicPartition::new(topic, partition);
        Log::new(partition, dir(), Owner(1), Arc::new(ten_batches()), hint)
    };
    let log = Stored::new();
    let moved = log
        .without("20.")
        .file("22.log", &files_of(&log.disk)["20.log"]);
    let logs = [
        closed("orders", 0, 0),
        closed("users", 0, 0),
        closed("orders", 1, 0),
        closed("orders", 0, 5),
        log.opening().host.log,
        log.open().host.log,
        moved.open().host.log,
        log.resized("20.log", 900).open().host.log,
        log.epochs(&[(0, 0), (2, 30)]).open().host.log,
        log.epochs(&[(1, 0), (2, 32)]).open().host.log,
    ];
    let hashes = BTreeSet::from_iter(logs.iter().map(Log::state_hash));
    assert_eq!(hashes.len(), logs.len());
    assert!(hashes.contains(&log.open().host.log.state_hash()));
}

#[test]
fn offset_is_in_an_earlier_segment_once_the_limit_reaches_the_next() {
    let log = Stored::new().open().host.log;
    assert!(!log.is_in_earlier_segment(20, 39) && log.is_in_earlier_segment(39, 40));
}
