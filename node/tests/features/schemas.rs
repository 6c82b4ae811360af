//! The schema registry.

use seedlog_test_support::schemas::start;
use serde_json::json;

#[test]
fn a_registration_returns_the_text_that_its_id_names() {
    let (_node, client) = start();
    // A generated class declares the entry of a map, and the entry takes a message index.
    let text = "syntax = 'proto3'; message M { repeated AEntry a = 1; \
        message AEntry { option map_entry = true; string key = 1; bool value = 2; } message N {} }";
    let body = json!({ "schemaType": "PROTOBUF", "schema": text });
    client.check(&format!(
        r#"POST /subjects/a/versions {body} => id 1
        POST /subjects/a?normalize=true {body} => error 40403
        PUT /config {{"normalize":true}} => ok"#
    ));
    for _ in 0..2 {
        let response = client.call(&format!("POST /subjects/a/versions {body}"));
        assert!(response["schema"].as_str().unwrap().contains("map<"));
        assert_eq!(response, client.call("GET /schemas/ids/2"));
    }
    // The sender of a descriptor keeps its own indexes.
    let descriptor = &client.call("GET /schemas/ids/1?format=serialized")["schema"];
    let descriptor = json!({ "schemaType": "PROTOBUF", "schema": descriptor });
    client.check(&format!(
        "POST /subjects/b/versions {body} => id 2
        POST /subjects/b {descriptor} => id 2
        POST /subjects/b/versions {descriptor} => id 3
        POST /subjects/b {descriptor} => id 3"
    ));
    let stored = client.call("GET /schemas/ids/3");
    assert!(
        stored["schema"]
            .as_str()
            .unwrap()
            .contains("message AEntry")
    );
}
