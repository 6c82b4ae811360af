//! Each node's release and feature level, as an operator reads them.

use seedlog_test_support::{
    broker::http, linking::Side, paths::temp_dir, running::wait_until, trio::Trio,
};
use serde_json::{Value, json};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn version_status_and_metrics_agree() {
    let directory = temp_dir();
    let mut trio = Trio::with(
        directory.path(),
        9_000,
        None,
        "seedlog.http.listener=127.0.0.1:0\n",
    );
    trio.start(&[1, 2, 3]);
    let side = Side(trio.addresses().to_vec());
    assert_eq!(
        side.ok("--version").trim(),
        format!("seedlog {VERSION} (feature level 9)")
    );
    assert_eq!(side.ok("-V").trim(), format!("seedlog {VERSION}"));

    let expected =
        format!("\nFeature level: 9\nRelease {VERSION} (feature level 9): nodes 1,2,3\n");
    for (address, site) in side.0.iter().zip(trio.running()) {
        wait_until(&expected, || {
            Side(vec![*address])
                .ok("cluster status")
                .contains(&expected)
        });
        for sample in [
            "seedlog_feature_level 9",
            "seedlog_feature_level_supported 9",
            &format!("version=\"{VERSION}\""),
        ] {
            wait_until(sample, || http(site, "/metrics").contains(sample));
        }
    }

    // The next controller never hears from node 3.
    trio.kill(&[1, 2, 3]);
    trio.start(&[1, 2]);
    let known = |id| json!({ "id": id, "version": VERSION, "feature_level_supported": 9 });
    let unknown = json!({ "id": 3, "version": null, "feature_level_supported": null });
    let expected = json!({ "feature_level": 9, "nodes": [known(1), known(2), unknown] });
    wait_until("a report without node 3", || {
        serde_json::from_str::<Value>(&side.ok("cluster status --json")).unwrap()["releases"]
            == expected
    });
}
