//! Oversized and malformed requests.

use seedlog_test_support::{
    broker::{Site, http},
    features::eventually,
    paths::temp_dir,
};
use serde_json::{Value, json};

use super::{Client, ON, start};

fn padded(bytes: usize) -> Value {
    let schema = json!({ "type": "record", "name": "R", "fields": [], "doc": "x".repeat(bytes) });
    json!({ "schema": schema.to_string() })
}

#[test]
fn an_oversized_schema_gets_an_error_that_names_the_limit() {
    let (_node, client) = start();
    let nested = |kind: &str, open: &str, inner: &str, depth: usize| json!({ "schemaType": kind, "schema": open.repeat(depth) + inner + &"}".repeat(depth) });
    let array = r#"{"type":"array","items":"#;
    let references = vec![json!({ "name": "R", "subject": "r", "version": 1 }); 501];
    for (body, expected) in [
        (padded(1_000_000), "error 42209 1000000 bytes"),
        (padded(3 << 20), "error 42209 2097152 bytes"),
        (
            nested("AVRO", array, "\"int\"", 10_000),
            "error 42201 limit of 400",
        ),
        (
            nested("JSON", array, "true", 10_000),
            "error 42201 limit of 100",
        ),
        (
            nested("PROTOBUF", "message M {", "", 10_000),
            "error 42201 limit of",
        ),
        (
            json!({ "schema": "\"int\"", "references": references }),
            "error 42201 limit of 500",
        ),
        (
            nested("AVRO", array, "\"int\"", 401),
            "error 42201 limit of 400",
        ),
        (nested("AVRO", array, "\"int\"", 400), "id 1"),
    ] {
        client.check(&format!("POST /subjects/a/versions {body} => {expected}"));
    }
    let longest = "s".repeat(1_024);
    client.check(&format!(
        "POST /subjects/{longest}s/versions int => error 42208 1024 bytes
        POST /subjects/{longest}/versions {} => id 2",
        padded(999_900)
    ));
}

#[test]
fn a_full_registry_serves_its_schemas_and_a_deletion_makes_room() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    site.configure(
        "seedlog.schema.registry.state.max.bytes=1048576\nseedlog.http.listener=127.0.0.1:0",
    );
    let (_broker, client) = (site.start(), Client::of(&site));
    let [first, second] = [600_000, 600_001].map(padded);
    client.check(&format!(
        "POST /subjects/a/versions {first} => id 1
        POST /subjects/b/versions {second} => id 2"
    ));
    eventually("the metric to count both schemas", || {
        let metrics = http(&site, "/metrics");
        let line = metrics
            .lines()
            .find(|it| it.contains("resource_used{") && it.contains("schema_state_bytes"))?;
        let bytes: f64 = line.rsplit_once(' ')?.1.parse().ok()?;
        (1.2e6..1.3e6).contains(&bytes).then_some(())
    });
    client.check(&format!(
        r#"POST /subjects/c/versions int => error 50001 seedlog.schema.registry.state.max.bytes=1048576
        PUT /config/c {{"compatibility":"NONE"}} => error 50001
        POST /subjects/a/versions {first} => id 1
        DELETE /subjects/b => [1]
        DELETE /subjects/b?permanent=true => [1]
        POST /subjects/c/versions int => id 3"#
    ));
}

#[test]
fn a_malformed_request_gets_an_error_and_changes_nothing() {
    let (_node, client) = start();
    client.check(
        r#"POST /subjects/a/versions {"schema": => error 400 not JSON
        POST /subjects/a/versions => error 422 needs a body
        POST /subjects/a/versions [] => error 400 object
        POST /subjects/a/versions {"schema":1} => error 42201
        POST /subjects/a/versions integer => error 42201 integer
        POST /subjects/a/versions {"schema":"{}","schemaType":"XML"} => error 42201 XML
        POST /subjects/a/versions {"schema":"{","schemaType":"JSON"} => error 42201
        POST /subjects/a/versions {"schema":"message {","schemaType":"PROTOBUF"} => error 42201
        POST /subjects/a/versions {"schema":"\"int\"","references":[{}]} => error 42201
        POST /subjects/a/versions {"schema":"\"int\"","id":4294967296} => error 400
        POST /subjects/a%00/versions int => error 42208
        POST /subjects/:.test:a/versions int => error 42208 contexts
        POST /subjects/%FF/versions int => error 400 UTF-8
        POST /subjects//versions int => error 404
        GET /subjects/a/versions/0 => error 42202
        GET /subjects/a/versions/2147483648 => error 42202
        GET /schemas/ids/one => error 404
        DELETE /subjects => error 405
        PUT /config {"compatibility":"SIDEWAYS"} => error 42203
        PUT /config {"compatibility":"NONE","alias":"b"} => error 42205 alias
        PUT /mode {"mode":"OFF"} => error 42204"#,
    );
    client.check(&format!("PUT /config {} => error 400", "[".repeat(100_000)));
    for (header, code) in [
        ("Content-Type: text/plain", 415),
        ("Origin: null", 415),
        ("Accept: text/html", 406),
    ] {
        client
            .with_header(header)
            .check(&format!("POST /subjects/a/versions int => error {code}"));
    }
    for request in [
        "\0\0\0\x08not HTTP\r\n\r\n",
        "PUT /config HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
        "PUT /config HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ] {
        let response = client.send(request);
        assert!(
            response.starts_with("HTTP/1.1 400 "),
            "{request:?}: {response}"
        );
    }
    client.check(
        r#"GET /subjects?deleted=true => []
        GET /config => {"compatibilityLevel":"BACKWARD"}"#,
    );
}

#[test]
fn a_request_may_begin_with_a_byte_order_mark() {
    let (_node, client) = start();
    let body = json!({ "schema": "\"int\"" });
    client.check(&format!("POST /subjects/a/versions \u{feff}{body} => id 1"));
}
