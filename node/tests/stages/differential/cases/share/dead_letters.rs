//! Dead-letter topics (KIP-1191).

use seedlog_core::batch::Records;
use serde_json::{Value, json};

use super::{ACCEPT, ACKNOWLEDGE, Cases, FETCH, GAP, GROUP, REJECT, RELEASE, Share, with};
use crate::{cases::list_body, cluster::Listener, raw::Connection, run::Run};

const NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";

pub(super) fn add(cases: &mut Cases<'_>) {
    for (claim, copy) in [
        ("dead_letters", "false"),
        ("dead_letters_with_copies", "true"),
    ] {
        cases.one(ACKNOWLEDGE, 2, claim, move |run| {
            let name = format!("dlq.{}", run.topic("d"));
            let enable = json!({ "name": "errors.deadletterqueue.group.enable", "value": "true" });
            let topic = json!({ "name": name, "numPartitions": 1, "replicationFactor": 1, "configs": [enable] });
            run.quietly("CreateTopics", 7, json!({ "topics": [topic] }));
            run.await_topic(&name, 1);
            let share = Share::filled(run, &[(NAME, &name), (COPY, copy), ("share.delivery.count.limit", "2")], &[4]);
            for (count, types) in [(1, &[RELEASE, REJECT, ACCEPT, GAP][..]), (2, &[RELEASE])] {
                run.quietly(FETCH, 2, share.fetch("a", 2 * count - 2));
                let last = i64::try_from(types.len()).expect("a few") - 1;
                run.send(ACKNOWLEDGE, 2, share.request(ACKNOWLEDGE, "a", 2 * count - 1, &[(0, last, types)]));
                run.exchange_until("ListOffsets", 7, &list_body(&name, 0, -1), |it| it["topics"][0]["partitions"][0]["offset"] == count);
            }
            let letters = letters(run, &name);
            assert_eq!(letters.len(), 2, "{letters:?}");
            run.note("letters", letters.into());
        });
    }
    cases.one("IncrementalAlterConfigs", 1, "dead_letter_configs", |run| {
        let group = json!({ "resourceType": GROUP, "resourceName": run.topic("g") });
        for (name, value) in [(NAME, "__d"), (NAME, ""), (NAME, "a b"), (COPY, "maybe")] {
            let resource = with(
                group.clone(),
                json!({ "configs": [{ "name": name, "value": value }] }),
            );
            run.send(
                "IncrementalAlterConfigs",
                1,
                json!({ "resources": [resource] }),
            );
        }
        run.settle();
        let resource = with(group, json!({ "configurationKeys": [NAME, COPY] }));
        run.send(
            "DescribeConfigs",
            4,
            json!({ "resources": [resource], "includeSynonyms": true }),
        );
    });
}

fn letters(run: &Run<'_>, topic: &str) -> Vec<Value> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(&run.topic(""), "");
    let batches = Connection::to(run.cluster.address(1, Listener::Clients)).read_all(topic, 0, 0);
    let mut letters = Vec::new();
    for batch in batches.expect("a response") {
        let records = Records::open(&batch.bytes, 1 << 20).expect("a valid batch");
        letters.extend(records.iter().flatten().map(|it| {
            let headers = it.headers.map(|it| json!([text(it.key), it.value.map(text)]));
            json!({ "key": it.key.map(text), "value": it.value.map(text), "headers": headers.collect::<Value>() })
        }));
    }
    letters
}
