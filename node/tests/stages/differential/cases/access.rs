//! Client quotas, and the ACL APIs without an authorizer.

use serde_json::json;

use super::Cases;

pub(crate) fn add(cases: &mut Cases<'_>) {
    cases.every_version("CreateAcls", "without_authorizer", |run, version| {let filter = json!({ "resourceTypeFilter": 1, "patternTypeFilter": 1, "operation": 1, "permissionType": 1 });
    let creation = json!({
        "resourceType": 2, "resourceName": "t", "resourcePatternType": 3,
        "principal": "User:a", "host": "*", "operation": 3, "permissionType": 3,
    });
    for (api, request) in [
        ("CreateAcls", json!({ "creations": [creation] })),
        ("DeleteAcls", json!({ "filters": [filter] })),
        ("DescribeAcls", filter),
    ] {
        run.send(api, version, request); } });
    for (claim, kind, name, key) in [
        ("absent_quota", "user", "a", "producer_byte_rate"),
        ("unknown_key", "client-id", "a", "other"),
        ("unknown_entity_type", "other", "a", "producer_byte_rate"),
        ("empty_name", "user", "", "producer_byte_rate"),
    ] {
        cases.every_version("AlterClientQuotas", claim, move |run, version| {
            // Without `remove` the value is 0, which is invalid.
            for remove in [true, false] {
                let entry = json!({ "entity": [{ "entityType": kind, "entityName": name }], "ops": [{ "key": key, "remove": remove }] });
                run.send("AlterClientQuotas", version, json!({ "entries": [entry] }));
            }
        });
    }
    cases.every_version("DescribeClientQuotas", "filters", |run, version| {
        for (kind, match_type) in [("user", 0), ("user", 1), ("ip", 0), ("other", 0), ("", 0)] {
            let component = json!({ "entityType": kind, "matchType": match_type, "match": "a" });
            run.send(
                "DescribeClientQuotas",
                version,
                json!({ "components": [component] }),
            );
        }
    });
}
