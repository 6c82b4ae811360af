//! No format changes a number, and Avro's logical types have their usual text.

use crate::Schema;

const DECIMAL: &str = "{'type':'bytes','logicalType':'decimal','precision':25,'scale':2}";

fn parse(schema_type: &str, text: &str) -> Schema {
    Schema::parse(schema_type, &text.replace('\'', "\""), &[]).unwrap()
}

fn logical(kind: &str, name: &str) -> String {
    match kind.parse::<u8>() {
        Ok(size) => format!(
            "{{'type':'fixed','name':'F','size':{size},'logicalType':'{name}','precision':4}}"
        ),
        Err(_) => format!("{{'type':'{kind}','logicalType':'{name}'}}"),
    }
}

/// `expected` is the decoded record, or `!` and a part of the error.
#[track_caller]
fn check(schema: &Schema, record: &str, expected: &str) {
    let found = schema.encode_text(&record.replace('\'', "\""), None);
    let found = found.map(|it| schema.decode_text(&it).unwrap().replace('"', "'"));
    match expected.strip_prefix('!') {
        Some(part) => assert!(
            found
                .as_ref()
                .is_err_and(|it| it.to_string().contains(part)),
            "{record}: {found:?}"
        ),
        None => assert_eq!(found.unwrap(), expected),
    }
}

#[test]
fn json_records_keep_their_digits() {
    let record = "[123456789012345678901,0.1234567890123456789012,1.10,1e-400]";
    let schema = parse("JSON", "{'items':{'type':'number'}}");
    check(&schema, record, record);
    check(&schema, "['1']", "!must be of type number");
}

#[test]
fn logical_types_have_the_encoding_of_the_specification() {
    let cases: [(&str, &str, &[u8]); _] = [
        (DECIMAL, "'19.99'", &[4, 7, 0xcf]),
        (DECIMAL, "'-0.01'", &[2, 0xff]),
        (DECIMAL, "'0.00'", &[2, 0]),
        (&logical("3", "decimal"), "'-2'", &[0xff, 0xff, 0xfe]),
        (&logical("bytes", "big-decimal"), "'1.20'", &[6, 2, 120, 4]),
        (&logical("int", "date"), "'1970-01-03'", &[4]),
        (&logical("int", "time-millis"), "'00:00:00.002'", &[4]),
        (&logical("int", "time-millis"), "-1", &[1]),
        (&logical("long", "time-micros"), "'00:00:00.000002'", &[4]),
        (
            &logical("long", "timestamp-millis"),
            "'1969-12-31T23:59:59.999Z'",
            &[1],
        ),
        (
            &logical("long", "local-timestamp-nanos"),
            "'1970-01-01T00:00:00.000000002'",
            &[4],
        ),
        (
            &logical("16", "uuid"),
            "'11111111-1111-1111-1111-111111111111'",
            &[0x11; 16],
        ),
        (
            &logical("12", "duration"),
            "{'days':2,'milliseconds':3,'months':1}",
            &[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
        ),
        (
            &format!("['string',{}]", logical("int", "date")),
            "{'int':'1970-01-03'}",
            &[2, 4],
        ),
    ];
    for (text, record, bytes) in cases {
        let (schema, record) = (parse("AVRO", text), record.replace('\'', "\""));
        assert_eq!(schema.encode_text(&record, None).unwrap(), bytes, "{text}");
        assert_eq!(schema.decode_text(bytes).unwrap(), record);
    }
}

#[test]
fn avro_numbers_are_exact_or_rejected() {
    let (timestamp, longest) = (logical("long", "timestamp-millis"), i64::MAX.to_string());
    let default = format!(
        "{{'type':'record','name':'R','fields':[{{'name':'a','type':{DECIMAL},'default':'1'}}]}}"
    );
    for (text, record, expected) in [
        (DECIMAL, "19.9", "'19.90'"),
        (&format!("['null',{DECIMAL}]"), "5", "'5.00'"),
        (
            DECIMAL,
            "'123456789012345678901.5'",
            "'123456789012345678901.50'",
        ),
        (DECIMAL, "123456789012345678901", "!as a string"),
        (DECIMAL, "18446744073709551616", "!must be a string"),
        (DECIMAL, "'19.999'", "!scale 2"),
        (DECIMAL, "'1e23'", "!precision 25"),
        (DECIMAL, "'1e999999999999'", "!a decimal"),
        (DECIMAL, "'tea'", "!a decimal"),
        (&logical("1", "decimal"), "128", "!a decimal"),
        (&default, "{}", "{'a':'0.49'}"),
        ("['long','double']", "123456789012345678901", "!rounded"),
        ("'double'", "9007199254740993", "!would round"),
        ("'double'", "1e-400", "!rounded"),
        ("'double'", "0.10000000000000001", "0.1"),
        ("'double'", "-0.0", "-0.0"),
        ("'float'", "0.10000000149011612", "0.1"),
        ("'float'", "16777217", "!would round"),
        ("'string'", "'1e-400'", "'1e-400'"),
        (&timestamp, "1000", "'1970-01-01T00:00:01Z'"),
        (&timestamp, &longest, &longest),
        (
            &timestamp,
            "'2026-01-31T13:00:00+01:00'",
            "'2026-01-31T12:00:00Z'",
        ),
        (
            &timestamp,
            "'2026-01-31T12:00:00.0001Z'",
            "!no more precise",
        ),
        (
            &timestamp,
            "'2026-01-31T12:00:00.0000000001Z'",
            "!no more precise",
        ),
    ] {
        check(&parse("AVRO", text), record, expected);
    }
}

#[test]
fn protobuf_numbers_are_exact_or_rejected() {
    for (kind, value, expected) in [
        ("float", "0.1", "{'a':0.1}"),
        ("float", "'NaN'", "{'a':'NaN'}"),
        ("float", "'1e-9999'", "!would round"),
        ("double", "'1e9999'", "!would round"),
        ("int64", "9007199254740993", "{'a':'9007199254740993'}"),
        ("int64", "1.234567890123456e18", "!would round"),
        ("uint64", "18446744073709551616", "!would round"),
        ("double", "123456789012345678901", "!rounded"),
        ("repeated float", "['16777217']", "!would round"),
        (
            "map<string, double>",
            "{'k':9007199254740993}",
            "!would round",
        ),
        (
            "google.protobuf.Struct",
            "{'k':[9007199254740993]}",
            "!would round",
        ),
    ] {
        let text = format!(
            "syntax = 'proto3'; import 'google/protobuf/struct.proto'; message M {{ {kind} a = 1; }}"
        );
        check(
            &parse("PROTOBUF", &text),
            &format!("{{'a':{value}}}"),
            expected,
        );
    }
}
