//! What Confluent's serialisers send, and use from each response.

use serde_json::json;

use super::{address_and_order, start};

#[test]
fn an_avro_schema_with_its_reference_inline_is_the_same_version() {
    let ((_node, client), (address, order)) = (start(), address_and_order());
    let inlined = |kind: &str| {
        let address = json!({ "type": "record", "name": "Address", "fields": [{ "name": "city", "type": kind }] });
        let order = json!({ "type": "record", "name": "Order", "fields": [{ "name": "to", "type": address }] });
        json!({ "schema": order.to_string() })
    };
    let (same, other) = (inlined("string"), inlined("bytes"));
    client.check(&format!(
        "POST /subjects/address/versions {address} => id 1
        POST /subjects/orders/versions {order} => id 2
        POST /subjects/orders {same} => id 2
        POST /subjects/orders?normalize=true {same} => id 2
        POST /subjects/orders/versions {same} => id 2
        POST /subjects/orders {other} => error 40403
        GET /subjects/orders/versions => [1]"
    ));
}

#[test]
fn health_checks_and_tools_get_their_endpoints() {
    let (_node, client) = start();
    let head = client.send("HEAD /subjects HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    assert!(head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"));
    let clusters = &client.call("GET /v1/metadata/id")["scope"]["clusters"];
    assert_eq!(clusters["kafka-cluster"].as_str().unwrap().len(), 22);
    assert!(client.call("GET /v1/metadata/version")["version"].is_string());
}
