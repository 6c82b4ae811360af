//! UpdateFeatures. No case changes a level, since all cases share one cluster.

use serde_json::json;

use super::Cases;

const API: &str = "UpdateFeatures";
const GROUPS: &str = "group.version";

pub(crate) fn add(cases: &mut Cases<'_>) {
    for (claim, feature, level) in [
        ("current_level", GROUPS, 1),
        ("unsupported_level", GROUPS, 9),
        ("negative_level", GROUPS, -1),
        ("lower_level_without_downgrade", GROUPS, 0),
        ("unknown_feature", "unknown.version", 1),
        ("unknown_feature_at_zero", "unknown.version", 0),
    ] {
        cases.every_version(API, claim, move |run, version| {
            let update = json!({ "feature": feature, "maxVersionLevel": level });
            run.send(API, version, json!({ "featureUpdates": [update] }));
        });
    }
    cases.every_version(API, "no_updates", |run, version| {
        run.send(API, version, json!({}));
    });
    cases.versions(
        API,
        1..=2,
        "validate_only_changes_nothing",
        |run, version| {
            // The last one is an error only while the level is still 1.
            for kind in [0, 2, 3, 4, 1] {
                let update =
                    json!({ "feature": GROUPS, "maxVersionLevel": 0, "upgradeType": kind });
                run.send(
                    API,
                    version,
                    json!({ "featureUpdates": [update], "validateOnly": true }),
                );
            }
        },
    );
}
