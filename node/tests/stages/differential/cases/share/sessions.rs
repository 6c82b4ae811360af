//! Share sessions, and requests that are not valid.

use serde_json::json;

use super::{ACCEPT, ACKNOWLEDGE, Acknowledgement, Cases, FETCH, Share, with};
use crate::{batch::Batch, cases::UNKNOWN_ID};

pub(super) fn add(cases: &mut Cases<'_>) {
    for api in [FETCH, ACKNOWLEDGE] {
        cases.every_version(api, "session_epochs", move |run, version| {
            let share = Share::filled(run, &[], &[3]);
            for epoch in [1, -1] {
                run.send(api, version, share.request(api, "a", epoch, &[]));
            }
            run.send(
                api,
                version,
                share.request(api, "a", 0, &[(0, 0, &[ACCEPT])]),
            );
            run.send(FETCH, version, share.fetch("a", 0));
            for epoch in [2, 1, 1, -2, -1, 2] {
                run.send(api, version, share.request(api, "a", epoch, &[]));
            }
        });
        cases.one(
            api,
            2,
            "closing_the_session_releases_the_rest",
            move |run| {
                let share = Share::filled(run, &[], &[3]);
                run.send(FETCH, 2, share.fetch("a", 0));
                run.send(api, 2, share.request(api, "a", -1, &[(0, 0, &[ACCEPT])]));
                share.acquire(run, "b", 0, 2);
            },
        );
        cases.one(api, 2, "missing_group_or_member", move |run| {
            let share = Share::filled(run, &[], &[3]);
            run.send(FETCH, 2, share.fetch("a", 0));
            for changes in [
                json!({ "groupId": null }),
                json!({ "groupId": "" }),
                json!({ "memberId": null }),
                json!({ "memberId": "" }),
                json!({ "memberId": "m".repeat(37) }),
            ] {
                run.send(api, 2, with(share.request(api, "a", 1, &[]), changes));
            }
        });
        cases.one(api, 2, "invalid_acknowledgements", move |run| {
            let share = Share::filled(run, &[], &[5]);
            run.send(FETCH, 2, share.fetch("a", 0));
            let invalid: [&[Acknowledgement<'_>]; 7] = [
                &[(2, 1, &[ACCEPT])],
                &[(0, 1, &[])],
                &[(0, 2, &[ACCEPT, ACCEPT])],
                &[(0, 0, &[9])],
                &[(3, 4, &[ACCEPT]), (0, 1, &[ACCEPT])],
                &[(0, 9, &[ACCEPT])],
                &[(20, 21, &[ACCEPT])],
            ];
            for (epoch, batches) in (1..).zip(invalid) {
                run.send(api, 2, share.request(api, "a", epoch, batches));
            }
            share.record_offsets(run);
        });
        for (claim, is_known, index) in [("topic", false, 0), ("partition", true, 7)] {
            cases.one(api, 2, &format!("unknown_{claim}"), move |run| {
                let share = Share::filled(run, &[], &[1]);
                run.send(FETCH, 2, share.fetch("a", 0));
                let mut body = share.request(api, "a", 1, &[(0, 0, &[ACCEPT])]);
                body["topics"][0]["partitions"][0]["partitionIndex"] = index.into();
                if !is_known {
                    body["topics"][0]["topicId"] = UNKNOWN_ID.into();
                }
                run.send(api, 2, body);
            });
        }
    }
    cases.one(FETCH, 2, "session_keeps_and_forgets_partitions", |run| {
        let share = Share::filled(run, &[], &[1]);
        run.send(FETCH, 2, share.fetch("a", 0));
        run.produce(&share.topic, 0, &Batch::with_records(1));
        run.send(FETCH, 2, with(share.fetch("a", 1), json!({ "topics": [] })));
        run.produce(&share.topic, 0, &Batch::with_records(1));
        let forgotten = json!([{ "topicId": share.topic_id, "partitions": [0] }]);
        let changes = json!({ "topics": [], "forgottenTopicsData": forgotten });
        run.send(FETCH, 2, with(share.request(FETCH, "a", 2, &[]), changes));
        run.send(FETCH, 2, share.fetch("a", 3));
    });
    cases.one(FETCH, 2, "closing_the_connection_releases_records", |run| {
        let share = Share::filled(run, &[], &[]);
        run.send(FETCH, 2, share.request(FETCH, "b", 0, &[]));
        run.produce(&share.topic, 0, &Batch::with_records(3));
        // This request has a connection of its own, which closes after the response.
        let fetch = run.begin(FETCH, 2, share.fetch("a", 0));
        run.end(fetch);
        share.acquire(run, "b", 1, 2);
        run.send(FETCH, 2, share.request(FETCH, "a", 1, &[]));
    });
    cases.one(FETCH, 2, "partition_without_state", |run| {
        let share = Share::new(run);
        run.send(FETCH, 2, share.fetch("a", 0));
    });
}
