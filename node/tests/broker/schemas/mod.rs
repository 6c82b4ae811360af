//! The schema registry of real nodes, through its REST API.

mod access;
mod client;
mod compatibility;
mod limits;
mod serializers;
mod storage;
mod subjects;

use seedlog_test_support::{
    broker::{Process, Site},
    paths::temp_dir,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use self::client::Client;

const ON: &str = "seedlog.schema.registry.listener=127.0.0.1:0\n";

/// Starts a single node, which runs until the first value is dropped.
fn start() -> ((Process, TempDir), Client<'static>) {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    ((site.start(), dir), Client::of(&site))
}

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
