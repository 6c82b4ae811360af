//! The schema registry of real nodes, through its REST API.

mod access;
mod compatibility;
mod limits;
mod serializers;
mod storage;
mod subjects;

use seedlog_test_support::schemas::{Client, ON, start};
use serde_json::{Value, json};

/// Returns the request body for an Avro record with one field.
fn record(name: &str, field: &str, kind: &str) -> Value {
    let schema =
        json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": kind }] });
    json!({ "schema": schema.to_string() })
}

/// Returns the request bodies for a record, and for one that refers to it as version 1 of the subject `address`.
fn address_and_order() -> (Value, Value) {
    let mut order = record("Order", "to", "Address");
    order["references"] = json!([{ "name": "Address", "subject": "address", "version": 1 }]);
    (record("Address", "city", "string"), order)
}
