//! Tests of JSON Schema. Tables have one case per line, with ` | ` between the columns.

use std::thread;

use serde_json::{Map, Value, json};

use super::Schema;
use crate::{DEPTH_MAX, Dependency, Incompatibility, STACK_BYTES};

/// `V4`, `V19` and `V20` abbreviate a `$schema` member.
fn parse(text: impl ToString) -> Schema {
    let text = text
        .to_string()
        .replace(
            "V4",
            r#""$schema":"http://json-schema.org/draft-04/schema#""#,
        )
        .replace(
            "V19",
            r#""$schema":"https://json-schema.org/draft/2019-09/schema""#,
        )
        .replace(
            "V20",
            r#""$schema":"https://json-schema.org/draft/2020-12/schema""#,
        );
    Schema::parse(&text, &[]).unwrap()
}

fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    table
        .trim()
        .lines()
        .map(|line| Vec::from_iter(line.trim().split(" | ")).try_into().unwrap())
}

fn rules(reader: &Schema, writer: &Schema) -> String {
    let found = reader.incompatibilities(writer).unwrap();
    Vec::from_iter(found.iter().map(|found| found.rule)).join(" ")
}

fn rejection(schema: &Schema, value: &Value) -> String {
    schema.encode(value).unwrap_err().to_string()
}

fn on_documented_stack(test: fn()) {
    let thread = thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(test).unwrap().join().unwrap();
}

/// Builds definitions that each contain a reference to the next.
fn chain(length: usize, link: fn(Value) -> Value, last: &str) -> Schema {
    let next = |index| link(json!({"$ref": format!("#/$defs/{}", index + 1)}));
    let mut definitions: Map<_, _> = (0..length)
        .map(|index| (index.to_string(), next(index)))
        .collect();
    definitions.insert(length.to_string(), json!({"type": last}));
    parse(json!({"$ref": "#/$defs/0", "$defs": definitions}))
}

#[test]
fn canonical_text_keeps_numbers_and_sorts_keys_only_on_request() {
    let table = r#"
        { "z": 1.50, "a": [ 1e400, {"y": [], "x": {}} ] } | {"z":1.50,"a":[1e400,{"y":[],"x":{}}]} | {"a":[1e400,{"x":{},"y":[]}],"z":1.50}
        {"a b": "\u00e9\/ \"[\\", "a": ""} | {"a b":"é/ \"[\\","a":""} | {"a":"","a b":"é/ \"[\\"}
        {"b": 1, "": 2, "\u0062": 3} | {"b":3,"":2} | {"":2,"b":3}
        false | false | false"#;
    for [text, minified, sorted] in rows(table) {
        for text in [text, minified] {
            assert_eq!(parse(text).canonical(false), minified);
            assert_eq!(parse(text).canonical(true), sorted);
        }
    }
}

#[test]
fn malformed_json_does_not_parse() {
    for text in ["", "{", "{1:2}", "[1,]", "{} {}", "\"\\"] {
        let error = Schema::parse(text, &[]).unwrap_err().to_string();
        assert!(error.starts_with("invalid JSON"), "{text}: {error}");
    }
}

#[test]
fn invalid_schemas_parse_but_fail_validation() {
    let table = r##"
        [] | #/: a schema must be an object or a boolean
        {"items":{"type":"long"}} | #/items/type: unknown type "long"
        {"required":true} | #/required: expected an array of strings
        {"maxItems":0.5} | #/maxItems: expected an integer
        {"multipleOf":0} | #/multipleOf: expected a number other than 0
        {V20,"items":[]} | #/items: a schema must be an object or a boolean
        {"$ref":"#/absent"} | #/$ref: #/absent does not exist
        {"$ref":"https://a.invalid/b"} | #/$ref: https://a.invalid/b is not among the schema's references; remote schemas are never fetched"##;
    for [text, error] in rows(table) {
        assert_eq!(parse(text).validate().unwrap_err().to_string(), error);
    }
}

#[test]
fn references_reach_pointers_anchors_and_dependencies() {
    let dependencies = [
        ("leaf.json", r#"{"$id":"urn:leaf","type":"null"}"#),
        (
            "lib/all.json",
            r#"{"$defs":{"a":{"$ref":"../leaf.json"},"b":{"$ref":"leaf.json"}}}"#,
        ),
    ]
    .map(|(name, text)| Dependency {
        name: name.into(),
        text: text.into(),
    });
    let table = r##"
        {"$ref":"#/$defs/a~1b%20c","$defs":{"a/b c":{"type":"null"}}}
        {"$ref":"#/$defs/a","definitions":{"a":{"type":"null"}}}
        {"$ref":"#x","$defs":{"default":{"$anchor":"x","type":"null"}}}
        {"$ref":"#x","definitions":{"a":{"$id":"#x","type":"null"}}}
        {"$ref":"./leaf.json"}
        {"$ref":"urn:leaf"}
        {"$ref":"lib/all.json#/$defs/a"}
        {"$ref":"lib/all.json#/$defs/b"}
        {"$id":"https://a.invalid/v1/root","$ref":"https://a.invalid/v1/leaf.json"}"##;
    for [text] in rows(table) {
        let schema = Schema::parse(text, &dependencies).unwrap();
        assert_eq!(
            rejection(&schema, &json!(1)),
            "the value at / must be of type null",
            "{text}"
        );
    }
}

#[test]
fn widening_is_compatible_and_narrowing_names_its_rule() {
    let table = r##"
        true | false | TYPE_CHANGED
        {"type":"number"} | {"type":"integer"} | TYPE_NARROWED
        {"type":["null","array"]} | {"type":"array"} | TYPE_CHANGED
        {"type":["null","array"]} | {"type":["array"]} | SUM_TYPE_NARROWED
        {"maxLength":9} | {"maxLength":8,"minLength":1,"pattern":"(?=a)"} | PATTERN_ADDED MAX_LENGTH_DECREASED MIN_LENGTH_ADDED
        {"multipleOf":0.1,"minimum":0} | {"multipleOf":0.3,"minimum":0.5} | MULTIPLE_OF_EXPANDED MINIMUM_INCREASED
        {"enum":[7,8]} | {"enum":[7.0]} | ENUM_ARRAY_NARROWED
        {"type":"integer","enum":[7,8]} | {"type":"integer","enum":[7]} | COMBINED_TYPE_SUBSCHEMAS_CHANGED
        {"not":{"maximum":1}} | {"not":{"maximum":2}} | NOT_TYPE_EXTENDED
        {"anyOf":[{"const":1},{"const":2}]} | {"oneOf":[{"const":2},{"const":1}]} | COMBINED_TYPE_CHANGED
        {"anyOf":[{"maximum":9},{"maximum":2}]} | {"anyOf":[{"maximum":1},{"maximum":8}]} | COMBINED_TYPE_SUBSCHEMAS_CHANGED
        {"allOf":[{"maximum":9},{"maximum":9}]} | {"allOf":[{"minimum":1},{"maximum":9}]} | PRODUCT_TYPE_EXTENDED
        {"type":"object"} | {"properties":{"a":{"const":1},"b":{}}} | OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
        {"properties":{"a":{}}} | {"additionalProperties":false} | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL ADDITIONAL_PROPERTIES_REMOVED
        {"properties":{"a":{},"b":{}}} | {"properties":{"a":{},"b":{"default":1}},"required":["a","b"]} | REQUIRED_ATTRIBUTE_ADDED
        {"patternProperties":{"^a":{}}} | {"properties":{"ab":{"const":1}}} | TYPE_CHANGED PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
        {"dependencies":{"a":["b"]}} | {V20,"dependentRequired":{"a":["b","c"]}} | DEPENDENCY_ARRAY_EXTENDED
        {"type":"object"} | {V20,"unevaluatedProperties":false} | UNEVALUATED_PROPERTIES_REMOVED
        {"type":"array"} | {"items":{"const":1},"uniqueItems":true} | SCHEMA_ADDED UNIQUE_ITEMS_ADDED
        {"items":[{},{}],"additionalItems":false} | {V20,"prefixItems":[{}],"items":false} | ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL
        {"items":{"$ref":"#"}} | {"items":{"$ref":"#"},"maxItems":2} | MAX_ITEMS_ADDED"##;
    for [wide, narrow, expected] in rows(table) {
        assert_eq!(rules(&parse(wide), &parse(narrow)), "", "{wide}");
        assert_eq!(rules(&parse(narrow), &parse(wide)), expected, "{narrow}");
    }
}

#[test]
fn a_failed_alternative_does_not_hide_a_recursive_change() {
    let schema = |first: Value, limit: u8| {
        parse(json!({
            "items": [first, {"$ref": "#/$defs/b"}],
            "$defs": {
                "a": {"items": {"$ref": "#/$defs/b"}, "maxItems": limit},
                "b": {"items": {"$ref": "#/$defs/a"}},
            },
        }))
    };
    let first = json!({"$ref": "#/$defs/a"});
    let reader = schema(json!({"anyOf": [first, true]}), 1);
    assert_eq!(rules(&reader, &schema(first, 2)), "MAX_ITEMS_DECREASED");
}

#[test]
fn reports_name_each_field_up_to_the_limit() {
    let [reader, writer] = ["null", "string"].map(|name| {
        let fields = (0..200).map(|index| (format!("f{index}"), json!({"type": name})));
        parse(json!({"properties": Map::from_iter(fields)}))
    });
    let found = reader.incompatibilities(&writer).unwrap();
    assert_eq!(found.len(), Incompatibility::COUNT_MAX);
    assert_eq!(found[1].path, "#/properties/f1");
    assert_eq!(
        found[1].description,
        "property 'f1': the reader's type is null, the writer's is string"
    );
}

#[test]
fn encoding_accepts_valid_records_and_names_the_path_in_invalid_ones() {
    let table = r##"
        {"items":{"type":"integer"}} | [1,2.0] | [1,2.5] | /1 must be of type integer
        {"multipleOf":0.01} | 19.99 | 0.001 | / must be a multiple of 0.01
        {"maximum":9007199254740992} | 1 | 9007199254740993 | / violates maximum 9007199254740992
        {V4,"minimum":1,"exclusiveMinimum":true} | 2 | 1 | / violates minimum 1
        {"maxLength":1,"pattern":"(?=x)"} | "é" | "ab" | / violates maxLength 1
        {"pattern":"^a"} | "ab" | "ba" | / must match ^a
        {"uniqueItems":true} | [1,"1"] | [[1],[1.0]] | /1 violates uniqueItems
        {V19,"items":[{}],"additionalItems":false} | [1] | [1,2] | /1 is not allowed
        {V20,"contains":{"const":1}} | [2,1] | [2] | / violates minContains 1
        {"dependencies":{"a":["b/c"]}} | {} | {"a":1} | /b~1c is required
        {"patternProperties":{"^a":{}},"additionalProperties":false} | {"ab":1} | {"b":1} | /b is not allowed
        {V20,"allOf":[{"properties":{"a":{}}}],"unevaluatedProperties":false} | {"a":1} | {"b":1} | /b is not allowed
        {"oneOf":[{"minimum":1},{"maximum":2}]} | 3 | 2 | / matches several alternatives of oneOf
        {"if":{"minimum":1},"then":{"enum":[5]}} | 0 | 2 | / is not in the enum
        {"not":{"const":1}} | 2 | 1 | / matches the schema under 'not'"##;
    for [schema, valid, invalid, error] in rows(table) {
        let schema = parse(schema);
        assert_eq!(schema.encode(&valid.parse().unwrap()), Ok(valid.into()));
        assert_eq!(
            rejection(&schema, &invalid.parse().unwrap()),
            format!("the value at {error}")
        );
    }
}

#[test]
fn a_recursive_model_in_pydantic_style_validates_records() {
    let schema = parse(json!({
        "$defs": {"Job": {"title": "Job", "type": "object", "required": ["id"], "properties": {
            "id": {"type": "integer", "exclusiveMinimum": 0},
            "next": {"anyOf": [{"$ref": "#/$defs/Job"}, {"type": "null"}], "default": null},
        }}},
        "$ref": "#/$defs/Job",
    }));
    assert_eq!(
        rejection(&schema, &json!({"id": 1, "next": {"id": 0}})),
        "the value at /next/id violates exclusiveMinimum 0"
    );
}

#[test]
fn deep_nesting_ends_in_an_error_that_names_the_limit() {
    on_documented_stack(|| {
        let nested = |depth| format!("{}true{}", r#"{"items":"#.repeat(depth), "}".repeat(depth));
        assert_eq!(parse(nested(DEPTH_MAX)).validate(), Ok(()));
        for depth in [DEPTH_MAX + 1, 90_000] {
            let error = Schema::parse(&nested(depth), &[]).unwrap_err();
            assert!(error.to_string().contains("limit of 100 nested levels"));
        }
        let links: [fn(Value) -> Value; 3] = [
            |next| next,
            |next| json!({"anyOf": [next, false]}),
            |next| json!({"dependencies": {"a": next}}),
        ];
        for link in links {
            let [reader, writer] = ["null", "string"].map(|last| chain(600, link, last));
            let error = reader.incompatibilities(&writer).unwrap_err();
            assert!(error.to_string().contains("limit of 500 levels"));
            assert!(rejection(&reader, &json!({"a": 1})).contains("limit of 500 levels"));
        }
    });
}

#[test]
fn exponential_schemas_and_costly_patterns_take_bounded_work() {
    on_documented_stack(|| {
        let [wide, narrow] = ["number", "integer"]
            .map(|last| chain(60, |next| json!({"items": [next, next]}), last));
        assert_eq!(rules(&wide, &narrow), "");
        assert_eq!(
            narrow.incompatibilities(&wide).unwrap().len(),
            Incompatibility::COUNT_MAX
        );
        let text = json!("a".repeat(500_000));
        for schema in [
            chain(60, |next| json!({"allOf": [next, next]}), "string"),
            parse(json!({"pattern": "a{2000}b"})),
        ] {
            assert!(rejection(&schema, &text).contains("limit of 2000000 steps"));
        }
    });
}

#[test]
fn a_large_union_can_gain_a_member() {
    let [reader, writer] = [0, 1].map(|first| {
        let members = (first..3_000).map(|value| json!({"const": value}));
        parse(json!({"oneOf": Value::from_iter(members)}))
    });
    assert_eq!(rules(&reader, &writer), "");
    assert_eq!(rules(&writer, &reader), "SUM_TYPE_NARROWED");
}
