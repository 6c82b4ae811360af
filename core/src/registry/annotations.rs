//! A schema's `metadata` and `ruleSet`. They are stored as sent, and each client spells the same ones differently.

use serde_json::{Value, json};

use super::Content;

pub(super) const NAMES: [&str; 2] = ["metadata", "ruleSet"];
pub(super) const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];

/// Checks the annotations of a request.
pub(super) fn check(body: &Value) -> Result<(), String> {
    NAMES.into_iter().try_for_each(|name| match &body[name] {
        value if has_float(value) => Err(format!(
            "{name} has a number that could be rounded; write it as a string"
        )),
        Value::Null | Value::Object(_) => Ok(()),
        _ => Err(format!("{name} must be an object")),
    })
}

/// Returns an annotation with strings for all scalars, sorted sets, the defaults of rules, and no empty fields.
pub(super) fn read(content: &Content, name: &str) -> Option<Value> {
    let (_, text) = content.annotations.iter().find(|it| it.0 == name)?;
    let mut value: Value = serde_json::from_str(text).ok()?;
    normalize(&mut value);
    drop_empty(&mut value);
    for list in RULE_LISTS {
        let rules = value.get_mut(list).and_then(Value::as_array_mut);
        for rule in rules.into_iter().flatten().filter(|it| it.is_object()) {
            drop_empty(rule);
            for (field, default) in [
                ("kind", "TRANSFORM"),
                ("mode", "WRITEREAD"),
                ("disabled", "false"),
            ] {
                if rule[field].is_null() {
                    rule[field] = json!(default);
                }
            }
        }
    }
    Some(value)
}

fn normalize(value: &mut Value) {
    match value {
        Value::Bool(_) | Value::Number(_) => *value = value.to_string().into(),
        Value::Object(fields) => fields.values_mut().for_each(normalize),
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            // The sort is stable, so rules keep their order.
            items.sort_by_key(|it| it.as_str().map(java_order));
            items.dedup();
        }
        Value::Null | Value::String(_) => {}
    }
}

pub(super) fn java_order(text: &str) -> Vec<u16> {
    text.encode_utf16().collect()
}

pub(super) fn drop_empty(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, it| !is_empty(it));
    }
}

pub(super) fn is_empty(value: &Value) -> bool {
    [Value::Null, json!(""), json!([]), json!({})].contains(value)
}

fn has_float(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().any(has_float),
        Value::Array(items) => items.iter().any(has_float),
        _ => value.is_f64(),
    }
}
