//! ApiVersions: the one request that any client may send in any version.

use serde_json::json;

use super::Cases;

pub(crate) fn add(cases: &mut Cases<'_>) {
    add_intended_node(cases);
    cases.every_version("ApiVersions", "lists_what_is_supported", |run, version| {
        run.send(
            "ApiVersions",
            version,
            json!({ "clientSoftwareName": "differential", "clientSoftwareVersion": "1.0" }),
        );
    });
    cases.versions("ApiVersions", 3..=5, "client_software_name_must_be_plain", |run, version| {
        for (name, software_version) in
            [("", "1"), ("a", ""), ("a b", "1"), ("a/b", "1"), (".a", "1"), ("a-", "1"), ("a.b-c", "1.2-rc"), ("ä", "1")]
        {
            let body = json!({ "clientSoftwareName": name, "clientSoftwareVersion": software_version });
            let response = run.quietly("ApiVersions", version, body);
            run.note(&format!("{name:?} {software_version:?}"), response["errorCode"].clone());
            run.note("number of APIs known", (response["apiKeys"].as_array().map_or(0, Vec::len) > 0).into());
        }
    });
    cases.versions("ApiVersions", 3..=5, "unknown_tagged_field_is_ignored", |run, version| {
        let response = run.quietly(
            "ApiVersions",
            version,
            json!({ "clientSoftwareName": "d", "clientSoftwareVersion": "1", "_tags": [[77, "0x0102"]] }),
        );
        run.note("error", response["errorCode"].clone());
    });
    for version in [6_i16, 7, 99, i16::MAX, -1] {
        cases.one(
            "ApiVersions",
            version,
            "unknown_version_is_answered_in_v0_and_may_be_retried",
            move |run| {
                let mut frame = run.frame(
                    "ApiVersions",
                    4,
                    &json!({ "clientSoftwareName": "d", "clientSoftwareVersion": "1" }),
                );
                frame[2..4].copy_from_slice(&version.to_be_bytes());
                run.raw_as("ApiVersions", 0, "unknown version", &frame);
                let response = run.quietly(
                    "ApiVersions",
                    3,
                    json!({ "clientSoftwareName": "d", "clientSoftwareVersion": "1" }),
                );
                run.note("retry", response["errorCode"].clone());
            },
        );
    }
    cases.one(
        "ApiVersions",
        99,
        "unknown_version_may_have_any_body",
        |run| {
            run.raw_as(
                "ApiVersions",
                0,
                "garbage body",
                &[0, 18, 0, 99, 0, 0, 0, 7, 0, 1, b'x', 0xff, 0xff, 0xff, 0xff],
            );
            run.reconnect();
            run.raw_as(
                "ApiVersions",
                0,
                "no body",
                &[0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff],
            );
            run.reconnect();
            run.raw_as(
                "ApiVersions",
                0,
                "no client id",
                &[0, 18, 0, 99, 0, 0, 0, 7],
            );
        },
    );
}

fn add_intended_node(cases: &mut Cases<'_>) {
    cases.one("ApiVersions", 5, "cluster_and_node_must_match", |run| {
        let own = run.quietly("DescribeCluster", 0, json!({}))["clusterId"].clone();
        for cluster in [own, json!("other"), json!(""), json!(null)] {
            for node in [1, 7, -1, -2] {
                let body = json!({
                    "clientSoftwareName": "d", "clientSoftwareVersion": "1", "clusterId": cluster, "nodeId": node,
                });
                run.send("ApiVersions", 5, body);
            }
        }
    });
}
