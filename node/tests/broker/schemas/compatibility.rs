//! Compatibility levels, and the check's atomicity.

use std::{sync::Barrier, thread};

use seedlog_test_support::{paths::temp_dir, trio::Trio};
use serde_json::{Value, json};

use super::{Client, ON, record, start};

/// Has one symbol per letter. A reader must know all the symbols of the writer.
fn enumeration(letters: &str) -> Value {
    let symbols: Vec<char> = letters.chars().collect();
    json!({ "schema": json!({ "type": "enum", "name": "E", "symbols": symbols }).to_string() })
}

#[test]
fn each_level_compares_its_directions_and_versions() {
    let (_node, client) = start();
    let (first, second) = (enumeration("AB"), enumeration("BC"));
    let candidates = ["CB", "ABC", "BCD", "B", "C", "D"];
    for (level, accepted) in [
        ("NONE", &candidates[..]),
        ("BACKWARD", &["CB", "ABC", "BCD"]),
        ("BACKWARD_TRANSITIVE", &["ABC"]),
        ("FORWARD", &["CB", "B", "C"]),
        ("FORWARD_TRANSITIVE", &["B"]),
        ("FULL", &["CB"]),
        ("FULL_TRANSITIVE", &[]),
    ] {
        for letters in candidates {
            let (subject, new) = (format!("{level}-{letters}"), enumeration(letters));
            let is_accepted = accepted.contains(&letters);
            let outcome = if is_accepted { "ok" } else { "error 409" };
            client.check(&format!(
                r#"PUT /config/{subject} {{"compatibility":"NONE"}} => ok
                POST /subjects/{subject}/versions {first} => id 1
                POST /subjects/{subject}/versions {second} => id 2
                PUT /config/{subject} {{"compatibility":"{level}"}} => ok
                POST /compatibility/subjects/{subject}/versions {new} => {{"is_compatible":{is_accepted}}}
                POST /subjects/{subject}/versions {new} => {outcome}"#
            ));
        }
    }
}

#[test]
fn an_incompatibility_names_the_field_and_the_rule() {
    let (_node, client) = start();
    let protobuf = |kind: &str| {
        let schema = format!("syntax = \"proto3\"; message Order {{ {kind} total = 1; }}");
        json!({ "schemaType": "PROTOBUF", "schema": schema })
    };
    let json_schema = |kind: &str| {
        let schema = json!({ "type": "object", "properties": { "total": { "type": kind } } });
        json!({ "schemaType": "JSON", "schema": schema.to_string() })
    };
    let avro = |field| record("Order", field, "int");
    for (subject, [old, new], rule) in [
        (
            "avro",
            ["count", "total"].map(avro),
            "READER_FIELD_MISSING_DEFAULT_VALUE",
        ),
        (
            "protobuf",
            ["int32", "string"].map(protobuf),
            "FIELD_SCALAR_KIND_CHANGED",
        ),
        (
            "json",
            ["integer", "string"].map(json_schema),
            "TYPE_CHANGED",
        ),
    ] {
        let path = format!("/subjects/{subject}/versions");
        client.check(&format!("POST {path} {old} => ok"));
        let verdict = client.call(&format!("POST /compatibility{path}/1?verbose=true {new}"));
        let reason = verdict["messages"][0].as_str().unwrap();
        assert!(
            [rule, "total", "version 1"]
                .iter()
                .all(|it| reason.contains(it)),
            "{reason}"
        );
        client.check(&format!("POST {path} {new} => error 409 {reason}"));
    }
}

#[test]
fn of_concurrent_incompatible_registrations_on_three_nodes_one_succeeds() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, ON);
    trio.start(&[1, 2, 3]);
    let clients = [1, 2, 3].map(|id| Client::of(trio.site_mut(id)));
    // Each is compatible with the first version, and with no other.
    let rivals = ["AB", "AC", "AD", "AE", "AF", "AG"].map(enumeration);
    for round in 0..10 {
        let (path, barrier) = (
            format!("/subjects/{round}/versions"),
            Barrier::new(rivals.len()),
        );
        clients[0].check(&format!("POST {path} {} => id 1", enumeration("A")));
        let register = |at: usize| {
            barrier.wait();
            clients[at % 3].call(&format!("POST {path} {}", rivals[at]))
        };
        let mut responses: Vec<Value> = thread::scope(|scope| {
            let threads = [0, 1, 2, 3, 4, 5].map(|at| scope.spawn(move || register(at)));
            threads.map(|it| it.join().unwrap()).into()
        });
        responses.retain(|it| it["error_code"] != 409);
        assert_eq!(responses.len(), 1, "{responses:?}");
        for client in &clients {
            client.check(&format!(
                "GET {path} => [1,2]\nGET {path}/2 => id {}",
                responses[0]["id"]
            ));
        }
    }
}

#[test]
fn an_imported_subject_with_a_hyphen_in_its_namespace_evolves() {
    let (_node, client) = start();
    let row = |fields: &str| {
        format!(r#"{{"type":"record","name":"Value","namespace":"db-1.shop","fields":[{fields}]}}"#)
    };
    let imported = serde_json::json!({ "schema": row(""), "id": 7, "version": 1 });
    let grown =
        serde_json::json!({ "schema": row(r#"{"name":"note","type":"string","default":""}"#) });
    client.check(&format!(
        r#"PUT /mode {{"mode":"IMPORT"}} => ok
        POST /subjects/rows/versions {imported} => id 7
        PUT /mode {{"mode":"READWRITE"}} => ok
        POST /subjects/rows/versions {grown} => id 8
        PUT /config/rows {{"validateNewSchemas":false}} => ok"#
    ));
}

#[test]
fn a_subject_with_names_of_other_scripts_gets_new_versions() {
    let (_node, client) = start();
    let body = |names: &[&str]| {
        let fields = names
            .iter()
            .map(|name| json!({ "name": name, "type": "int", "default": 0 }));
        let schema = json!({ "type": "record", "name": "Maß", "fields": Value::from_iter(fields) });
        json!({ "schema": schema.to_string() })
    };
    client.check(&format!(
        "POST /subjects/a/versions {} => id 1
        POST /subjects/a/versions {} => id 2
        POST /subjects/a/versions {} => error 42201 letters, digits",
        body(&["größe"]),
        body(&["größe", "名称"]),
        body(&["größe", "名称", "a-b"])
    ));
}
