//! Tests of Avro schemas. JSON is written with single quotes.

use std::fmt::Debug;

use serde_json::{Value, json};

use super::Schema;
use crate::{Dependency, Error, Incompatibility, STACK_BYTES};

const ENUM: &str = "{'type':'enum','name':'E','symbols':['A','B']}";
const FIXED: &str = "{'type':'fixed','name':'F','size':2}";
const LIST: &str =
    "{'type':'record','name':'R','fields':[{'name':'next','type':['null','R'],'default':null}]}";

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str) -> Result<Schema, Error> {
    Schema::parse(&quoted(text), &[])
}

fn schema(text: &str) -> Schema {
    parse(text).unwrap()
}

fn value(text: &str) -> Value {
    serde_json::from_str(&quoted(text)).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record of one field, `a`. The text follows `'type':`.
fn field(rest: &str) -> String {
    record("R", &format!("{{'name':'a','type':{rest}}}"))
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

#[track_caller]
fn fails<T: Debug>(result: Result<T, Error>, expected: &str) {
    let message = result.unwrap_err().to_string();
    assert!(
        message.contains(&quoted(expected)),
        "{message} lacks {expected}"
    );
}

fn on_stack(test: fn()) {
    std::thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(test)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn canonical_text_is_that_of_java() {
    for (text, expected) in [
        ("/* a */ {'type': // b\n 'string'}", "'string'"),
        (
            "{'z':1e10,'type':'int','a':123456789012345678901234}",
            "{'type':'int','z':1.0E10,'a':123456789012345678901234}",
        ),
        (
            "{'logicalType':'decimal','type':'bytes'}",
            "{'type':'bytes','logicalType':'decimal'}",
        ),
        (
            "{'aliases':['n.G','m.G'],'size':1,'doc':'d','name':'n.F','type':'fixed'}",
            "{'type':'fixed','name':'F','namespace':'n','doc':'d','size':1,'aliases':['G','m.G']}",
        ),
        (
            &field("'float','order':'ASCENDING','default':'1'"),
            &field("'float','default':1.0"),
        ),
        (
            &field("['null',{'type':'int'}],'default':1"),
            &field("['null','int'],'default':1"),
        ),
        (
            &format!("[{},{ENUM}]", field("'E'")),
            &format!("[{},'E']", field(ENUM)),
        ),
        (
            &format!("[{ENUM},{}]", field(ENUM)),
            &format!("[{ENUM},{}]", field("'E'")),
        ),
    ] {
        schema(text).validate(true).unwrap();
        assert_eq!(schema(text).canonical(false), quoted(expected));
        assert_eq!(schema(expected).canonical(false), quoted(expected));
    }
}

#[test]
fn normalizing_sorts_properties_and_aliases() {
    let text =
        field("{'type':'int','b':1,'logicalType':'date','a':{'y':1,'x':2}},'aliases':['q','p']");
    let sorted =
        field("{'type':'int','logicalType':'date','a':{'x':2,'y':1},'b':1},'aliases':['p','q']");
    assert_eq!(schema(&text).canonical(true), quoted(&sorted));
}

#[test]
fn only_the_resolved_text_inlines_references() {
    let dependencies = [ENUM, &field("'E'"), ENUM].map(|text| Dependency {
        name: "any".to_owned(),
        text: quoted(text),
    });
    let schema = Schema::parse(&quoted("['R','E']"), &dependencies).unwrap();
    assert_eq!(schema.canonical(false), quoted("['R','E']"));
    assert_eq!(schema.resolved(), quoted(&format!("[{},'E']", field(ENUM))));
    assert_eq!(schema.encode(&json!({"a": "B"})).unwrap(), [0, 2]);
}

#[test]
fn malformed_schemas_are_rejected() {
    for (text, expected) in [
        ("", "expected a value"),
        ("['int',]", "at byte 7"),
        ("'int' é", "the end of the schema"),
        ("'X'", "unknown type 'X'"),
        ("['int','int']", "duplicate 'int'"),
        ("[[]]", "contain a union"),
        ("{'type':{'type':'int'}}", "'type' must be a string"),
        ("{'type':'array'}", "'items' must be present"),
        (&record("int", ""), "reserved"),
        (&FIXED.replace('2', "-2"), "'size' must be"),
        (&ENUM.replace('B', "A"), "duplicate 'A' in E"),
        (
            &field("'int'},{'name':'a','type':'int'"),
            "duplicate 'a' in R",
        ),
        (&field(&field("'int'")), "two different definitions"),
    ] {
        fails(parse(text), expected);
    }
}

#[test]
fn bad_names_and_defaults_fail_only_validation() {
    for (text, expected) in [
        (record("n.a-b", ""), "'a-b'"),
        (LIST.replace("next", "1st"), "'1st'"),
        (ENUM.replace('B', "€"), "'€'"),
        (ENUM.replace('B', "m²"), "'m²'"),
        (ENUM.replace('B', "𐐀"), "'𐐀'"),
        (ENUM.replace(']', "],'default':'C'"), "not a symbol"),
        (field("'int','aliases':'b'"), "array of strings"),
        (field("'int','default':2147483648"), "field R.a"),
        (field("['null','int'],'default':'x'"), "field R.a"),
    ] {
        fails(schema(&text).validate(true), expected);
        let is_field_default = expected == "field R.a";
        assert_eq!(schema(&text).validate(false).is_ok(), is_field_default);
    }
}

#[test]
fn verdicts_name_the_rule_and_the_path() {
    let decimal = "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}";
    for (reader, writer, expected) in [
        ("'double'", "['int','long','float']", ""),
        ("'int'", "'long'", "TYPE_MISMATCH /"),
        ("'bytes'", "['string','null']", "TYPE_MISMATCH /1"),
        ("['int']", "['int','null']", "MISSING_UNION_BRANCH /1"),
        (LIST, LIST, ""),
        (decimal, &decimal.replace('2', "3"), ""),
        (FIXED, &FIXED.replace('2', "3"), "FIXED_SIZE_MISMATCH /size"),
        (FIXED, &FIXED.replace('F', "n.F"), ""),
        (FIXED, &FIXED.replace('F', "G"), "NAME_MISMATCH /name"),
        (&FIXED.replace("'F'", "'G','aliases':['F']"), FIXED, ""),
        (
            &ENUM.replace(",'B'", ""),
            ENUM,
            "MISSING_ENUM_SYMBOLS /symbols",
        ),
        (&ENUM.replace(",'B']", "],'default':'A'"), ENUM, ""),
        (
            &field("'int'"),
            LIST,
            "READER_FIELD_MISSING_DEFAULT_VALUE /fields/0",
        ),
        (&field("'int','default':1"), LIST, ""),
        (&field("['R','null'],'aliases':['next']"), LIST, ""),
        (
            &field("'int','aliases':['b']"),
            &field("'int'},{'name':'b','type':'int'"),
            "NAME_MISMATCH /",
        ),
    ] {
        let found = schema(reader).incompatibilities(&schema(writer)).unwrap();
        let found = list(found.len(), |n| {
            format!("{} {}", found[n].rule, found[n].path)
        });
        assert_eq!(found, expected, "{reader} reads {writer}");
    }
}

#[test]
fn a_mismatch_inside_a_union_names_the_field() {
    let [reader, writer] =
        ["'int'", "'long'"].map(|text| schema(&format!("['null',{}]", field(text))));
    let found = reader.incompatibilities(&writer).unwrap();
    assert_eq!(
        found[1].description,
        "in field 'a', the reader's int cannot read the writer's long"
    );
}

#[test]
fn records_round_trip() {
    let map = "['int',{'type':'map','values':'int'}]";
    let cases: [(&str, &str, &[u8]); _] = [
        (
            "{'type':'int','logicalType':'date'}",
            "'1969-10-28'",
            &[129, 1],
        ),
        ("'float'", "0.1", &0.1_f32.to_le_bytes()),
        ("'double'", "'-Infinity'", &f64::NEG_INFINITY.to_le_bytes()),
        (FIXED, "'aÿ'", &[97, 255]),
        ("['null','string']", "'a'", &[2, 2, 97]),
        ("['int','long']", "{'long':1}", &[2, 2]),
        (&format!("['string',{ENUM}]"), "{'E':'B'}", &[2, 2]),
        (map, "{'a':1,'b':2}", &[2, 4, 2, 97, 2, 2, 98, 4, 0]),
        (map, "{'map':{'int':1}}", b"\x02\x02\x06int\x02\0"),
        (
            &LIST.replace("next", "a-b"),
            "{'a-b':{'a-b':null}}",
            &[2, 0],
        ),
    ];
    for (text, json, bytes) in cases {
        assert_eq!(schema(text).encode(&value(json)).unwrap(), bytes);
        assert_eq!(schema(text).decode(bytes).unwrap(), value(json));
    }
}

#[test]
fn encoding_fills_defaults_and_selects_branches() {
    for (text, json, expected) in [
        (LIST, "{'next':{'R':{}}}", "{'next':{'next':null}}"),
        ("['float','double']", "0.1", "{'double':0.1}"),
        ("['int','long']", "3000000000", "{'long':3000000000}"),
    ] {
        let bytes = schema(text).encode(&value(json)).unwrap();
        assert_eq!(schema(text).decode(&bytes).unwrap(), value(expected));
    }
}

#[test]
fn invalid_records_are_rejected() {
    for (text, json, expected) in [
        (LIST, "{'next':{'x':1}}", "$.next.x: unknown field"),
        (&field("'int'"), "{}", "$.a: missing field"),
        ("'int'", "1.5", "expected int, found 1.5"),
        ("'float'", "1e39", "expected float"),
        ("'bytes'", "'€'", "U+00FF"),
        (FIXED, "'a'", "2 characters"),
        (ENUM, "'C'", "expected enum E"),
    ] {
        fails(schema(text).encode(&value(json)), expected);
    }
    fails(schema(ENUM).decode(&[4]), "invalid value of enum E");
    fails(schema(ENUM).decode(&[0, 0, 0]), "2 bytes follow");
    fails(schema(LIST).decode(&[2]), "Failed to read");
}

#[test]
fn nesting_works_up_to_the_limit() {
    on_stack(|| {
        let maps = |depth| {
            format!(
                "{}'int'{}",
                "{'type':'map','values':".repeat(depth),
                "}".repeat(depth)
            )
        };
        fails(parse(&maps(401)), "limit of 400");
        for (schema, leaf) in [(schema(&maps(100)), json!({})), (schema(LIST), Value::Null)] {
            let deep = (0..40).fold(leaf, |inner, _| json!({"next": inner}));
            assert_eq!(schema.decode(&schema.encode(&deep).unwrap()).unwrap(), deep);
            assert_eq!(schema.incompatibilities(&schema).unwrap(), []);
        }
    });
}

#[test]
fn recursion_and_expansion_are_bounded() {
    on_stack(|| {
        let ring = |count| {
            let link = |n| {
                record(
                    &format!("n{n}.R"),
                    &format!("{{'name':'a','type':'n{}.R'}}", (n + 1) % count),
                )
            };
            parse(&format!("[{}]", list(count, link)))
        };
        fails(ring(490), "limit of 400");
        fails(ring(600), "limit of 500");
        fails(
            ring(29).unwrap().incompatibilities(&ring(30).unwrap()),
            "limit of 500",
        );
        let endless = schema(&field("'R','default':{}"));
        fails(endless.validate(true), "limit of 500");
        fails(endless.encode(&json!({})), "limit of 40");
        fails(endless.decode(&[]), "164");
        for text in [
            "'bytes'",
            "{'type':'array','items':'null'}",
            &FIXED.replace('2', "2000000000"),
        ] {
            fails(schema(text).decode(&[254, 255, 255, 255, 15]), "134217728");
        }
        let uses = list(1_000, |n| format!("{{'name':'f{n}','type':'R'}}"));
        fails(
            parse(&record(&format!("{}.R", "n".repeat(100_000)), &uses)),
            "steps",
        );
    });
}

#[test]
fn large_unions_get_a_verdict() {
    let events = |kind: &str| {
        let fields = list(10, |n| format!("{{'name':'f{n}','type':'{kind}'}}"));
        schema(&format!(
            "[{}]",
            list(200, |n| record(&format!("R{n}"), &fields))
        ))
    };
    let found = events("int").incompatibilities(&events("long")).unwrap();
    assert_eq!(found.len(), Incompatibility::COUNT_MAX);
}

#[test]
fn names_may_have_the_letters_and_digits_of_any_script() {
    for name in ["größe", "名称", "_имя٣"] {
        let field = format!("{{'name':'{name}','type':{}}}", ENUM.replace('B', name));
        let schema = schema(&record(name, &field));
        schema.validate(true).unwrap();
        let record = json!({ name: name });
        assert_eq!(
            schema.decode(&schema.encode(&record).unwrap()).unwrap(),
            record
        );
    }
}

#[test]
fn optional_records_nest_up_to_the_limit() {
    on_stack(|| {
        let nested = |count| {
            (0..count).fold("'int'".to_owned(), |inner, n| {
                let field = format!("{{'name':'a','type':['null',{inner}],'default':null}}");
                record(&format!("R{n}"), &field)
            })
        };
        let deepest = schema(&nested(100));
        deepest.validate(true).unwrap();
        assert_eq!(deepest.incompatibilities(&deepest).unwrap(), []);
        assert_eq!(deepest.canonical(true), quoted(&nested(100)));
        fails(parse(&nested(101)), "limit of 400");

        let schema = schema(&nested(40));
        let full = (0..40).fold(json!(1), |inner, _| json!({"a": inner}));
        assert_eq!(schema.decode(&schema.encode(&full).unwrap()).unwrap(), full);
    });
}

#[test]
fn an_ambiguous_alias_in_an_unrelated_branch_fails_as_in_java() {
    let both = record("W", "{'name':'a','type':'int'},{'name':'b','type':'int'}");
    let reader = schema(&format!("[{},{both}]", field("'int','aliases':['b']")));
    let found = reader.incompatibilities(&schema(&both)).unwrap();
    assert_eq!(found[0].rule, "NAME_MISMATCH");
}
