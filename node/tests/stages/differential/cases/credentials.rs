//! SASL and delegation token requests on a plaintext listener, and rejected changes of SCRAM credentials.

use serde_json::json;

use super::Cases;

const ALTER: &str = "AlterUserScramCredentials";
const DESCRIBE: &str = "DescribeUserScramCredentials";

pub(crate) fn add(cases: &mut Cases<'_>) {
    for api in ["SaslHandshake", "SaslAuthenticate"] {
        cases.every_version(api, "plaintext_listener", move |run, version| {
            run.send(api, version, json!({}));
        });
    }
    for api in [
        "CreateDelegationToken",
        "RenewDelegationToken",
        "ExpireDelegationToken",
        "DescribeDelegationToken",
    ] {
        cases.every_version(api, "anonymous_client", move |run, version| {
            run.send(api, version, json!({}));
        });
    }
    for (claim, name, mechanism, iterations, times) in [
        ("empty_name", "", 1, 4096, 1),
        ("unknown_mechanism", "u", 3, 4096, 1),
        ("too_few_iterations", "u", 1, 4095, 1),
        ("too_many_iterations", "u", 2, 16_385, 1),
        ("same_user_twice", "u", 1, 4096, 2),
    ] {
        cases.every_version(ALTER, claim, move |run, version| {
            let upsertion = json!({
                "name": name, "mechanism": mechanism, "iterations": iterations, "salt": "0x01", "saltedPassword": "0x02",
            });
            run.send(ALTER, version, json!({ "upsertions": vec![upsertion; times] }));
        });
    }
    cases.every_version(ALTER, "delete_unknown_user", |run, version| {
        run.send(
            ALTER,
            version,
            json!({ "deletions": [{ "name": "u", "mechanism": 1 }] }),
        );
    });
    for (claim, times) in [
        ("all_users", 0),
        ("unknown_user", 1),
        ("same_user_twice", 2),
    ] {
        cases.every_version(DESCRIBE, claim, move |run, version| {
            run.send(
                DESCRIBE,
                version,
                json!({ "users": vec![json!({ "name": "u" }); times] }),
            );
        });
    }
}
