//! Seedlog's own payloads stay in one module, and in its table.

use crate::{Faults, sources::rust_sources, words::identifiers};

const HOME: &str = "core/wire/src/protocol/private/";

/// The fields that carry payloads, each with the other paths that need it for Kafka's own protocol.
const CARRIER_FIELDS: &[(&str, &[&str])] = &[
    // That module keeps the fields of newer Kafka versions there, in memory only.
    (
        "_unknown_tagged_fields",
        &["core/wire/src/protocol/extended/"],
    ),
    (
        "with_snapshot_id(",
        &["core/wire/src/protocol/", "core/src/raft/wire/"],
    ),
    (".rack_id = ", &["core/wire/src/protocol/tests/"]),
    ("with_rack_id(", &["core/wire/src/protocol/tests/"]),
    (
        ".snapshot_id",
        &[
            "core/wire/src/protocol/",
            "core/src/raft/wire/",
            "core/src/broker/tests/watermark.rs",
        ],
    ),
];

#[test]
fn only_the_private_protocol_touches_its_fields() {
    let mut faults = Faults::default();
    for source in
        rust_sources().filter(|source| !source.is_tidy() && !source.name.starts_with(HOME))
    {
        for (field, users) in CARRIER_FIELDS {
            if users.iter().any(|path| source.name.starts_with(path)) {
                continue;
            }
            for (number, _) in source.code().filter(|(_, line)| line.contains(field)) {
                faults.add(
                    &source.name,
                    number,
                    &format!("`{field}`: use a payload of {HOME}table.rs"),
                );
            }
        }
    }
    faults.none();
}

#[test]
fn every_private_payload_is_in_the_table() {
    let table_name = format!("{HOME}table.rs");
    let table = rust_sources()
        .find(|source| source.name == table_name)
        .unwrap();
    let (mut faults, mut count) = (Faults::default(), 0);
    for source in rust_sources().filter(|source| !source.is_tidy() && source.name != table_name) {
        let is_at_home = source.name.starts_with(HOME);
        let openings = if source.name == format!("{HOME}reused.rs") {
            ["pub struct ", "pub enum "]
        } else {
            ["impl Payload for ", "json_payload!("]
        };
        for (number, line) in source.code() {
            if line.starts_with("impl") && line.contains("CarriedBy<") {
                faults.add(&source.name, number, "add a row to the table instead");
            }
            // Within the module too, only the table reaches the tagged fields.
            if is_at_home
                && !source.is_test()
                && line.contains("_unknown_tagged_fields")
                && !line.contains("DEBUG_FIELD_NAME")
            {
                faults.add(&source.name, number, "use `Carrier`");
            }
            let Some(payload) = openings
                .iter()
                .find_map(|opening| identifiers(line.strip_prefix(opening)?).next())
            else {
                continue;
            };
            count += 1;
            if !is_at_home || !table.text.contains(&format!("\n    {payload} in ")) {
                faults.add(
                    &source.name,
                    number,
                    &format!("`{payload}` belongs in {HOME}, with a row in table.rs"),
                );
            }
        }
    }
    assert!(count > 0, "the payloads were not found");
    faults.none();
}
