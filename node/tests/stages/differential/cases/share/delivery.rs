//! Which records a member acquires, and what its acknowledgements do.

use serde_json::{Value, json};

use super::{ACCEPT, ACKNOWLEDGE, Cases, FETCH, GAP, REJECT, RELEASE, RENEW, Share, with};
use crate::{
    batch::Batch,
    cases::{produce_body, transactions},
};

pub(super) fn add(cases: &mut Cases<'_>) {
    for api in [FETCH, ACKNOWLEDGE] {
        cases.every_version(api, "accepts_and_rejects", move |run, version| {
            let share = Share::filled(run, &[], &[3, 2]);
            run.send(FETCH, version, share.fetch("a", 0));
            share.record_offsets(run);
            run.send(
                api,
                version,
                share.request(api, "a", 1, &[(2, 4, &[ACCEPT, REJECT, GAP])]),
            );
            share.record_offsets(run);
            run.send(
                api,
                version,
                share.request(api, "a", 2, &[(0, 1, &[ACCEPT])]),
            );
            share.record_offsets(run);
        });
        cases.one(
            api,
            2,
            "only_the_holder_acknowledges_and_only_once",
            move |run| {
                let share = Share::filled(run, &[], &[3]);
                run.send(FETCH, 2, share.fetch("a", 0));
                run.send(FETCH, 2, share.request(FETCH, "b", 0, &[]));
                for (member, epoch, offset) in [
                    ("b", 1, 1),
                    ("a", 1, 1),
                    ("a", 2, 1),
                    ("a", 3, 0),
                    ("a", 4, 0),
                ] {
                    run.send(
                        api,
                        2,
                        share.request(api, member, epoch, &[(offset, offset, &[ACCEPT])]),
                    );
                }
            },
        );
        for (claim, enabled) in [("renewal", "true"), ("disabled_renewal", "false")] {
            cases.one(api, 2, claim, move |run| {
                let share =
                    Share::filled(run, &[("share.renew.acknowledge.enable", enabled)], &[2]);
                run.send(FETCH, 2, share.fetch("a", 0));
                let renew = |epoch| share.request(api, "a", epoch, &[(0, 1, &[RENEW, ACCEPT])]);
                run.send(api, 2, renew(1));
                let mut renewal = with(renew(2), json!({ "isRenewAck": true }));
                if api == FETCH {
                    renewal = with(
                        renewal,
                        json!({ "maxWaitMs": 0, "minBytes": 0, "maxBytes": 0, "maxRecords": 0 }),
                    );
                }
                run.send(api, 2, renewal);
                share.record_offsets(run);
                run.send(api, 1, share.request(api, "a", 3, &[(0, 0, &[RENEW])]));
                run.send(api, 2, with(renew(4), json!({ "isRenewAck": true })));
            });
        }
    }
    cases.one(ACKNOWLEDGE, 2, "releases_until_the_delivery_limit", |run| {
        let share = Share::filled(run, &[("share.delivery.count.limit", "2")], &[3]);
        run.send(FETCH, 2, share.fetch("a", 0));
        run.send(
            ACKNOWLEDGE,
            2,
            share.request(ACKNOWLEDGE, "a", 1, &[(0, 2, &[ACCEPT, RELEASE, ACCEPT])]),
        );
        run.send(FETCH, 2, share.fetch("a", 2));
        run.send(
            ACKNOWLEDGE,
            2,
            share.request(ACKNOWLEDGE, "a", 3, &[(1, 1, &[RELEASE])]),
        );
        run.send(FETCH, 2, share.request(FETCH, "a", 4, &[]));
        share.record_offsets(run);
    });
    cases.one(FETCH, 2, "lock_expires", |run| {
        let share = Share::filled(run, &[("share.record.lock.duration.ms", "2000")], &[3]);
        run.send(FETCH, 2, share.fetch("a", 0));
        share.acquire(run, "b", 0, 2);
        run.send(
            ACKNOWLEDGE,
            2,
            share.request(ACKNOWLEDGE, "a", 1, &[(0, 2, &[ACCEPT])]),
        );
    });
    for (claim, limits) in [
        (
            "max_records_rounds_up_to_a_batch",
            json!({ "maxRecords": 4 }),
        ),
        (
            "record_limit_splits_a_batch",
            json!({ "maxRecords": 4, "shareAcquireMode": 1 }),
        ),
        ("max_bytes_allows_one_batch", json!({ "maxBytes": 1 })),
        ("batch_size", json!({ "maxRecords": 6, "batchSize": 3 })),
    ] {
        cases.one(FETCH, 2, claim, move |run| {
            let share = Share::filled(run, &[], &[3, 3, 3]);
            for member in ["a", "b"] {
                run.send(FETCH, 2, with(share.fetch(member, 0), limits.clone()));
            }
        });
    }
    cases.one(FETCH, 2, "record_locks_are_limited", |run| {
        let configs = [("share.partition.max.record.locks", "100")];
        let share = Share::filled(run, &configs, &[50, 50, 50]);
        run.send(FETCH, 2, share.fetch("a", 0));
        run.send(FETCH, 2, share.request(FETCH, "b", 0, &[]));
        run.send(
            ACKNOWLEDGE,
            2,
            share.request(ACKNOWLEDGE, "a", 1, &[(0, 49, &[ACCEPT])]),
        );
        run.send(FETCH, 2, share.fetch("b", 1));
    });
    cases.one(FETCH, 2, "starts_at_the_end_and_waits_for_records", |run| {
        let share = Share::filled(run, &[("share.auto.offset.reset", "latest")], &[3]);
        let waiting = with(share.fetch("a", 0), json!({ "maxWaitMs": 2_000 }));
        run.send_timed(FETCH, 2, waiting, 2_000);
        let produce = produce_body(&share.topic, &Value::Null, 0, Batch::with_records(2).hex());
        run.send_timed_with(
            FETCH,
            2,
            share.fetch("a", 1),
            6_000,
            ("Produce", 9, produce),
        );
    });
    for level in ["read_uncommitted", "read_committed"] {
        cases.one(
            FETCH,
            2,
            &format!("transactions_under_{level}"),
            move |run| {
                let share = Share::filled(run, &[("share.isolation.level", level)], &[]);
                transactions::abort_and_commit(run, &share.topic);
                run.await_visible(&share.topic, 0, 6, 1);
                share.acquire(run, "a", 0, 4);
            },
        );
    }
    cases.one(FETCH, 2, "skips_deleted_records", |run| {
        let share = Share::filled(run, &[], &[3]);
        run.send(FETCH, 2, share.fetch("a", 0));
        run.send(
            ACKNOWLEDGE,
            2,
            share.request(ACKNOWLEDGE, "a", 1, &[(0, 2, &[ACCEPT])]),
        );
        for _ in 0..2 {
            run.produce(&share.topic, 0, &Batch::with_records(3));
        }
        let topic =
            json!({ "name": share.topic, "partitions": [{ "partitionIndex": 0, "offset": 6 }] });
        run.send(
            "DeleteRecords",
            2,
            json!({ "topics": [topic], "timeoutMs": 10_000 }),
        );
        share.acquire(run, "a", 2, 8);
    });
}
