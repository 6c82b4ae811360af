//! Tests of Protobuf schemas.

use std::thread;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost_reflect::prost::encoding;
use serde_json::json;

use super::Schema;
use crate::{Dependency, STACK_BYTES};

fn parse(text: &str) -> Schema {
    Schema::parse(text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn proto3(text: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {text}"))
}

fn rules(reader: &Schema, writer: &Schema) -> String {
    let found = reader.incompatibilities(writer).unwrap();
    found
        .iter()
        .map(|one| format!("{} {}", one.rule, one.path))
        .collect::<Vec<_>>()
        .join(", ")
}

fn delimited(number: u32, bytes: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut field = Vec::new();
    encoding::bytes::encode(number, &bytes.into(), &mut field);
    field
}

fn on_stack(test: fn()) {
    thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(test)
        .unwrap()
        .join()
        .unwrap();
}

const ORDER: &str = "syntax = 'proto3'; package shop; import 'confluent/meta.proto';
    enum State { NEW = 0; LOST = -1; } // A comment.
    message Order { message Line { int32 unit_count = 1; } oneof payer { string card = 4; }
      map<string, Line> lines = 2; reserved 9 to max;
      optional State state = 1 [deprecated = true, (confluent.field_meta).tags = 'x']; }
    message Ack {} service Till { rpc Pay(stream Order) returns (Ack); }";

const LEGACY: &str = r#"syntax = "proto2"; package old; import "google/protobuf/descriptor.proto";
    option (rule).low = 0x10; option (rule).tags = "b"; option (rule).tags = "a";
    message Rule { optional float low = 1; repeated string tags = 2; map<string, int32> by = 3;
      extensions 100 to 200, 50; }
    extend google.protobuf.FileOptions { optional Rule rule = 5000; }
    extend google.protobuf.FieldOptions { repeated Rule rules = 5000; }
    extend Rule { optional sint32 extra = 100; }
    message M { message First {} repeated group Part = 7 { required int32 n = 1; }
      message Third {} oneof o { group Z = 9 {} group Y = 8 {} }
      optional bytes raw = 1 [default = "\xff\0é'", json_name = "r"];
      optional double far = 2 [default = -inf, (rules) = { low: 1e30 [old.extra]: -1 },
        (rules) = { by { key: "z" value: 1 } by { key: "a" value: 2 } }];
      optional E e = 3 [default = B]; enum E { B = 2; A = 1; reserved 5 to max; reserved "C"; } }"#;

#[test]
fn byte_order_mark_is_no_part_of_the_schema() {
    let text = "syntax = \"proto3\"; message A { int32 a = 1; }";
    assert_eq!(
        parse(&format!("\u{feff}{text}")).serialized(),
        parse(text).serialized()
    );
}

#[test]
fn the_canonical_form_has_confluents_layout() {
    let expected = r#"syntax = "proto3";
package shop;

import "confluent/meta.proto";

message Order {
  reserved 9 to max;

  map<string, Line> lines = 2;
  optional State state = 1 [
    deprecated = true,
    (confluent.field_meta).tags = "x"
  ];

  oneof payer {
    string card = 4;
  }

  message Line {
    int32 unit_count = 1;
  }
}
message Ack {}
enum State {
  NEW = 0;
  LOST = -1;
}

service Till {
  rpc Pay (stream Order) returns (Ack);
}
"#;
    assert_eq!(parse(ORDER).canonical(false), expected);
}

#[test]
fn normalising_sorts_fields_and_resolves_names_but_keeps_the_enum_default() {
    let text = parse(ORDER).canonical(true);
    let fields = r#"
  optional .shop.State state = 1 [
    (confluent.field_meta) = {
      tags: "x"
    },
    deprecated = true
  ];
  map<string, .shop.Order.Line> lines = 2;
"#;
    assert!(
        text.contains(fields) && text.contains("NEW = 0;\n  LOST = -1;"),
        "{text}"
    );
}

#[test]
fn every_form_has_the_same_normalised_text_and_message_indexes() {
    for (text, message, prefix) in [
        (ORDER, "shop.Order.Line", [4, 0, 0]),
        (LEGACY, "M.Y", [4, 2, 8]),
    ] {
        let schema = parse(text);
        for form in [
            text.to_owned(),
            schema.canonical(false),
            schema.canonical(true),
            schema.serialized(),
        ] {
            let again = parse(&form);
            again.validate().unwrap();
            assert_eq!(again.canonical(true), schema.canonical(true));
            assert_eq!(again.encode(&json!({}), Some(message)).unwrap(), prefix);
            assert_eq!(rules(&again, &schema) + &rules(&schema, &again), "");
        }
    }
}

#[test]
fn a_declared_map_entry_keeps_its_message_index() {
    let schema = proto3("message M { repeated AEntry a = 1;
           message AEntry { option map_entry = true; string key = 1; bool value = 2; } message N {} }");
    let stored = parse(&parse(&schema.serialized()).canonical(false));
    assert_eq!(stored.encode(&json!({}), Some("M.N")).unwrap(), [4, 0, 2]);
    assert_eq!(stored.decode(&[0]).unwrap(), json!({"a": {}}));
}

#[test]
fn syntax_that_only_confluent_accepts_is_kept() {
    for (body, expected) in [
        ("option (unknown) = [1];", "option (unknown) = [1];"),
        (r"option (pattern) = 'a\.b';", r#"= "a.b";"#),
        (
            "reserved 1, 'a'; oneof o {}",
            "reserved 1;\n  reserved \"a\";",
        ),
        ("/* /* */ int32 a = 1 [default = 3];", "[default = 3]"),
        ("bytes a = 1 [default = ab];", "[default = \"ab\"]"),
        ("int32 a = 1; int32 b = 1;", "int32 b = 1;"),
        ("google.type.Date day = 1;", "google.type.Date day"),
    ] {
        let schema = proto3(&format!("message M {{ {body} }}"));
        schema.validate().unwrap();
        for text in [schema.canonical(false), schema.canonical(true)] {
            assert!(text.contains(expected), "{text}");
            assert_eq!(parse(&text).canonical(false), text);
        }
    }
}

#[test]
fn an_undefined_type_parses_but_is_not_valid() {
    let error = proto3("import 'a.proto'; message M { A a = 1; }")
        .validate()
        .unwrap_err();
    assert_eq!(error.to_string(), "type \"A\" is not defined");
}

#[test]
fn changes_get_confluents_verdicts() {
    let both = "oneof o { bool a = 1; bool b = 2; }";
    for (writer, reader, expected) in [
        ("int32 a = 1; bool b = 2;", "uint64 c = 1; float d = 3;", ""),
        ("E a = 1; enum E { A = 0; }", "repeated int32 a = 1;", ""),
        ("optional string a = 1;", "repeated bytes a = 1;", ""),
        ("map<bool, M> a = 1;", "map<int32, M> b = 1;", ""),
        ("bool a = 1;", both, ""),
        (both, "", ""),
        (both, "bool a = 1;", "ONEOF_FIELD_REMOVED #/M/o/2"),
        (
            "bool a = 1; optional bool b = 2;",
            both,
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o",
        ),
        (
            "bool a = 1; oneof o { bool b = 2; }",
            both,
            "FIELD_MOVED_TO_EXISTING_ONEOF #/M/o",
        ),
        (
            "int32 a = 1;",
            "sint32 a = 1;",
            "FIELD_SCALAR_KIND_CHANGED #/M/1",
        ),
        (
            "map<bool, M> a = 1;",
            "map<bool, bytes> a = 1;",
            "FIELD_KIND_CHANGED #/M/1",
        ),
        (
            "optional bool a = 1;",
            "repeated bool a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED #/M/1",
        ),
        (
            "M a = 1;",
            "N a = 1; message N {}",
            "FIELD_NAMED_TYPE_CHANGED #/M/1",
        ),
        ("message N {}", "", "MESSAGE_REMOVED #/M/N"),
    ] {
        let [read, written] =
            [reader, writer].map(|body| proto3(&format!("message M {{ {body} }}")));
        assert_eq!(rules(&read, &written), expected, "{writer} to {reader}");
    }
    let reader = parse("package p; message M { required bool a = 1; }");
    let writer = parse("message M { required bool b = 2; }");
    assert_eq!(
        rules(&reader, &writer),
        "PACKAGE_CHANGED #/, REQUIRED_FIELD_ADDED #/M/1, REQUIRED_FIELD_REMOVED #/M/2"
    );
}

#[test]
fn a_change_in_a_recursive_imported_message_is_found() {
    let [reader, writer] = ["string", "int32"].map(|kind| {
        let text = proto3(&format!("message D {{ D next = 1; {kind} id = 2; }}")).serialized();
        let dependency = Dependency {
            name: "d.proto".to_owned(),
            text,
        };
        Schema::parse(
            "import 'd.proto'; message M { optional D d = 1; }",
            &[dependency],
        )
        .unwrap()
    });
    assert_eq!(
        rules(&reader, &writer),
        "FIELD_SCALAR_KIND_CHANGED #/D/2, FIELD_NAMED_TYPE_CHANGED #/M/1"
    );
    assert_eq!(
        reader.incompatibilities(&writer).unwrap()[0].description,
        "field 'id' is string in the reader but int32 in the writer"
    );
}

#[test]
fn records_decode_with_proto_names_and_default_values() {
    let schema = proto3(
        "message M { int64 row_id = 1; string note = 2; google.protobuf.Timestamp at = 3;
           repeated int32 loose = 4 [packed = false]; }",
    );
    let at = "1970-01-01T00:00:05Z";
    let payload = schema
        .encode(&json!({"rowId": 7, "at": at, "loose": [1]}), None)
        .unwrap();
    assert_eq!(payload, [0, 8, 7, 26, 2, 8, 5, 32, 1]);
    assert_eq!(
        schema.decode(&payload).unwrap(),
        json!({"row_id": "7", "note": "", "at": at, "loose": [1]})
    );
    let alias = proto3("import public 'google/type/decimal.proto';");
    assert_eq!(alias.decode(&[2, 0]).unwrap(), json!({"value": ""}));
}

#[test]
fn invalid_records_are_rejected() {
    let schema = parse("message M { required bool a = 1; }");
    for (error, expected) in [
        (schema.decode(&[]).err(), "valid message indexes"),
        (schema.decode(&[2, 1]).err(), "valid message indexes"),
        (schema.decode(&[2, 2]).err(), "no message at indexes [1]"),
        (schema.decode(&[254, 127]).err(), "limit of 100"),
        (
            schema.encode(&json!({}), None).err(),
            "required field 'M.a'",
        ),
        (schema.encode(&json!({"b": 1}), None).err(), "'b'"),
        (schema.encode(&json!({}), Some("N")).err(), "no message 'N'"),
    ] {
        assert!(
            error.as_ref().unwrap().to_string().contains(expected),
            "{error:?}"
        );
    }
}

#[test]
fn invalid_schemas_get_an_error_that_names_the_cause() {
    on_stack(|| {
        let nested = (0..500).fold(Vec::new(), |inner, _| delimited(3, inner));
        for (text, expected) in [
            ("\n/*\n*/ message {}".to_owned(), "line 3: expected"),
            ("option a = 'b".to_owned(), "unterminated"),
            (
                "message M {".repeat(32) + &"}".repeat(32),
                "limit of 31 nested",
            ),
            ("option a = b 'c';".to_owned(), "expected ';'"),
            ("edition = '2023';".to_owned(), "editions"),
            ("message M {".repeat(5_000), "limit of 100 nested"),
            (
                format!("option (a) = {{ {}", "a <".repeat(5_000)),
                "limit of 100 nested",
            ),
            (
                format!("option (a){} = 1;", ".a".repeat(5_000)),
                "limit of 100 nested",
            ),
            (
                format!("package a{};", " . a".repeat(5_000)),
                "limit of 512 bytes",
            ),
            (
                format!(
                    "message M {{ extensions {0}1 [a = '{0}']; }}",
                    "1,".repeat(1_000)
                ),
                "limit of 1000000 bytes",
            ),
            (STANDARD.encode(delimited(4, nested)), "limit of 100 nested"),
            (
                STANDARD.encode(delimited(4, delimited(1, "A {} message B"))),
                "invalid name",
            ),
            (
                STANDARD.encode(delimited(4, delimited(2, [72, 3]))),
                "invalid oneof index",
            ),
        ] {
            let error = Schema::parse(&text, &[]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    });
}

#[test]
fn deep_schemas_fit_the_stack() {
    on_stack(|| {
        let option = "import 'google/protobuf/descriptor.proto'; message M { M m = 1; }
            extend google.protobuf.FileOptions { M deep = 5000; } option (deep)";
        for text in [
            "message M {".repeat(31) + &"}".repeat(31),
            format!("{option}{} = {{}};", ".m".repeat(95)),
        ] {
            let schema = proto3(&text);
            schema.validate().unwrap();
            assert_eq!(
                parse(&schema.serialized()).canonical(true),
                schema.canonical(true)
            );
            assert_eq!(rules(&schema, &schema), "");
        }
    });
}

#[test]
fn nesting_through_any_is_limited() {
    on_stack(|| {
        let schema = proto3("message M { google.protobuf.Any a = 1; }");
        let decode = |levels| {
            let url = delimited(1, "type.googleapis.com/M");
            let message = (0..levels).fold(Vec::new(), |inner, _| {
                delimited(1, [url.clone(), delimited(2, inner)].concat())
            });
            schema.decode(&[vec![0], message].concat())
        };
        assert_eq!(
            decode(50).unwrap()["a"]["a"]["@type"],
            "type.googleapis.com/M"
        );
        assert_eq!(
            decode(51).unwrap_err().to_string(),
            "the record exceeds the limit of 100 nested levels"
        );
    });
}
