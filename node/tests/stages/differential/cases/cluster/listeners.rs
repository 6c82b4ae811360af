//! The broker endpoints in a response depend on the listener that received the request.

use serde_json::json;

use super::{
    super::{Cases, fetch_body, produce_body},
    record_metadata,
};
use crate::{batch::Batch, fake_brokers::registration};

const FAKE_BROKER: i32 = 9;

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(
        "Metadata",
        12,
        "addresses_are_those_of_the_listener_that_is_asked",
        |run| {
            let name = run.create_assigned("t", &[&[1, 2]], &[]);
            let id = run.topic_id(&name);
            // Once this batch is replicated, the follower has opened its replica.
            run.produce(&name, 0, &Batch::with_records(1));
            for node in [2, 3] {
                run.at_inside(node);
                let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
                run.send("Metadata", 12, body);
                for version in 1..=2 {
                    run.send("DescribeCluster", version, json!({}));
                }
                let records = Batch::with_records(1).hex();
                run.send("Produce", 13, produce_body(&name, &id, 0, records));
                let mut body = fetch_body(&name, &id, 0, 0);
                body["topics"][0]["partitions"][0]["currentLeaderEpoch"] = 9.into();
                run.send("Fetch", 18, body);
                run.send("Fetch", 18, fetch_body(&name, &id, 1, 0));
            }
        },
    );
    cases.every_version(
        "Metadata",
        "leader_without_the_listener_that_is_asked",
        |run, version| {
            let mut body = registration(&run.cluster_id(), FAKE_BROKER, 0);
            body["listeners"]
                .as_array_mut()
                .expect("a list")
                .retain(|listener| listener["name"] == "PLAINTEXT");
            run.register_fake_with(FAKE_BROKER, body);
            let name = run.create_with_fakes("t", &[&[FAKE_BROKER, 1], &[1, FAKE_BROKER]]);
            record_metadata(run, &name, &[(FAKE_BROKER, 0, 2), (1, 0, 2)]);
            run.at_inside(2);
            let body =
                json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": version < 4 });
            run.send("Metadata", version, body);
            if version == 13 {
                run.send("DescribeCluster", 2, json!({}));
            }
        },
    );
}
