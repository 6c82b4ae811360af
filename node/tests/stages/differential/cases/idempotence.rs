//! InitProducerId, sequence checks and DescribeProducers.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};

use super::{Cases, log_state, produce_body};
use crate::{
    batch::{Batch, Compression},
    run::Run,
};

const INIT: &str = "InitProducerId";
const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;

/// Brokers accept ids that they did not hand out. A fixed one makes the logs comparable.
const PRODUCER: i64 = 7_000_000;

/// A batch's producer epoch, first sequence and record count.
type Step = (i16, i32, usize);

const SEQUENCES: &[(&str, &[Step])] = &[
    (
        "gap_is_rejected_until_filled",
        &[(0, 0, 2), (0, 3, 1), (0, 2, 1), (0, 3, 1)],
    ),
    (
        "first_batch_wraps_around",
        &[
            (0, i32::MAX - 1, 3),
            (0, i32::MAX - 1, 3),
            (0, 1, 1),
            (0, -5, 1),
        ],
    ),
    (
        "wraps_between_batches",
        &[(0, i32::MAX, 1), (0, 1, 1), (0, 0, 1)],
    ),
    (
        "first_batch_is_not_zero",
        &[(0, 5, 1), (0, 0, 5), (0, 6, 1)],
    ),
    (
        "overlap_is_no_duplicate",
        &[(0, 0, 3), (0, 0, 2), (0, 1, 2), (0, 2, 2), (0, 0, 4)],
    ),
    (
        "window_holds_five_batches",
        &[
            (0, 0, 1),
            (0, 1, 1),
            (0, 2, 1),
            (0, 3, 1),
            (0, 4, 1),
            (0, 0, 1),
            (0, 5, 1),
            (0, 0, 1),
            (0, 1, 1),
        ],
    ),
    (
        "new_epoch_starts_at_zero",
        &[(0, 0, 2), (1, 2, 1), (1, 0, 2), (i16::MAX, 0, 1)],
    ),
    (
        "old_epoch_is_fenced",
        &[(1, 0, 1), (2, 0, 1), (1, 1, 1), (1, 0, 1), (0, 0, 1)],
    ),
    ("missing_sequence", &[(0, -1, 1), (0, 0, 1)]),
    ("missing_epoch", &[(-1, 0, 1), (0, 0, 1), (-1, 1, 1)]),
];

fn batch((epoch, sequence, count): Step) -> Batch {
    Batch::with_records(count).with(|batch| {
        batch.producer_id = PRODUCER;
        batch.producer_epoch = epoch;
        batch.base_sequence = sequence;
    })
}

pub(super) fn produce(run: &mut Run<'_>, topic: &str, step: Step) {
    send(run, topic, 0, &batch(step));
}

fn send(run: &mut Run<'_>, topic: &str, partition: i32, batch: &Batch) {
    run.send(
        "Produce",
        9,
        produce_body(topic, &Value::Null, partition, batch.hex()),
    );
}

pub(super) fn producers(topic: &str, partitions: &[i32]) -> Value {
    json!({ "topics": [{ "name": topic, "partitionIndexes": partitions }] })
}

/// Records an InitProducerId response without the id, and returns the id.
pub(super) fn init(run: &mut Run<'_>, version: i16, body: &Value) -> Option<i64> {
    // Kafka requests its first block of ids on demand.
    let ready = |response: &Value| response["errorCode"] != COORDINATOR_LOAD_IN_PROGRESS;
    let mut response = run.exchange_until(INIT, version, body, ready).body;
    let id = response["producerId"].as_i64().filter(|id| *id >= 0);
    if id.is_some() {
        response["producerId"] = "<producer>".into();
    }
    run.note_response(INIT, response);
    id
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(INIT, "ids_are_distinct", |run, version| {
        let ids = [60_000, 0, -1].map(|timeout| {
            init(
                run,
                version,
                &json!({ "transactionalId": null, "transactionTimeoutMs": timeout }),
            )
        });
        run.note("distinct ids", BTreeSet::from(ids).len().into());
    });
    cases.versions(INIT, 3..=5, "current_id_and_epoch", |run, version| {
        let first = init(run, version, &json!({ "transactionalId": null })).unwrap_or(0);
        for (id, epoch) in [(first, 0), (first, -1), (-1, 0)] {
            let next = init(
                run,
                version,
                &json!({ "transactionalId": null, "producerId": id, "producerEpoch": epoch }),
            );
            run.note("same id", (next == Some(first)).into());
        }
    });
    cases.one(INIT, 5, "empty_transactional_id", |run| {
        init(run, 5, &json!({ "transactionalId": "" }));
    });
    cases.versions(
        "Produce",
        3..=13,
        "sequence_duplicate_gets_its_original_offset",
        |run, version| {
            let topic = run.create_topic("t", 1);
            let id = run.topic_id(&topic);
            for step in [
                (1, 0, 2),
                (1, 2, 3),
                (1, 0, 2),
                (1, 2, 3),
                (1, 9, 1),
                (0, 5, 1),
            ] {
                run.send(
                    "Produce",
                    version,
                    produce_body(&topic, &id, 0, batch(step).hex()),
                );
            }
            log_state(run, &topic, 0);
        },
    );
    for &(claim, steps) in SEQUENCES {
        for (log, filled) in [("empty", false), ("filled", true)] {
            cases.one(
                "Produce",
                9,
                &format!("sequence_{claim}_in_{log}_log"),
                move |run| {
                    let topic = run.create_topic("t", 1);
                    if filled {
                        run.produce(&topic, 0, &Batch::with_records(1));
                    }
                    steps.iter().for_each(|step| produce(run, &topic, *step));
                    run.send("DescribeProducers", 0, producers(&topic, &[0]));
                    log_state(run, &topic, 0);
                },
            );
        }
    }
    cases.one("Produce", 9, "sequence_survives_recompression", |run| {
        let topic = run.create_topic_with("t", 1, &[("compression.type", "uncompressed")]);
        for step in [(0, 0, 3), (0, 0, 3), (0, 3, 1)] {
            send(run, &topic, 0, &batch(step).compressed(Compression::Gzip));
        }
        log_state(run, &topic, 0);
    });
    cases.one(
        "Produce",
        9,
        "sequence_is_not_used_up_by_a_rejected_batch",
        |run| {
            let topic = run.create_topic_with("t", 1, &[("max.message.bytes", "200")]);
            for step in [(0, 0, 1), (0, 1, 50), (0, 51, 1), (0, 1, 1)] {
                produce(run, &topic, step);
            }
            log_state(run, &topic, 0);
        },
    );
    cases.one("Produce", 9, "sequence_outlives_deleted_records", |run| {
        let topic = run.create_topic("t", 1);
        produce(run, &topic, (0, 0, 2));
        let deleted =
            json!({ "name": topic, "partitions": [{ "partitionIndex": 0, "offset": 2 }] });
        run.send(
            "DeleteRecords",
            2,
            json!({ "topics": [deleted], "timeoutMs": 10_000 }),
        );
        for step in [(0, 0, 2), (0, 5, 1), (0, 2, 1)] {
            produce(run, &topic, step);
        }
    });
    cases.one(
        "DescribeProducers",
        0,
        "state_is_per_producer_and_partition",
        |run| {
            let topic = run.create_topic("t", 3);
            send(run, &topic, 0, &batch((3, 0, 2)));
            send(run, &topic, 1, &batch((0, 0, 4)));
            send(
                run,
                &topic,
                0,
                &batch((0, 0, 2)).with(|batch| batch.producer_id += 1),
            );
            run.produce(&topic, 2, &Batch::with_records(1));
            run.send("DescribeProducers", 0, producers(&topic, &[0, 1, 2]));
        },
    );
    cases.one(
        "DescribeProducers",
        0,
        "unknown_topic_or_partition",
        |run| {
            let topic = run.create_topic("t", 1);
            for name in [&topic, &run.topic("unknown"), "a b", ""] {
                run.send("DescribeProducers", 0, producers(name, &[0, 0, 1, -1]));
            }
            run.send("DescribeProducers", 0, producers(&topic, &[]));
            run.send("DescribeProducers", 0, json!({}));
        },
    );
}

pub(super) fn add_timed(cases: &mut Cases<'_>) {
    cases.one(
        "Produce",
        9,
        "timed_expired_producer_continues_its_sequence",
        |run| {
            let topic =
                run.create_topic_with("t", 1, &[("message.timestamp.type", "LogAppendTime")]);
            produce(run, &topic, (0, 0, 2));
            run.pause(Duration::from_secs(2));
            produce(run, &topic, (0, 0, 2));
            run.pause(Duration::from_secs(18));
            run.send_until(
                "DescribeProducers",
                0,
                producers(&topic, &[0]),
                |response| response["topics"][0]["partitions"][0]["activeProducers"] == json!([]),
            );
            produce(run, &topic, (0, 2, 2));
            log_state(run, &topic, 0);
        },
    );
}
