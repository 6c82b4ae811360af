//! Rejects the numbers of a record that their fields would round. The record's depth must have been checked.

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

use crate::{
    Error,
    numbers::{keeps, written},
};

/// A double holds every integer below this.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

pub(super) fn check(kind: &Kind, value: &Value) -> Result<(), Error> {
    match (kind, value) {
        (_, Value::Array(items)) => items.iter().try_for_each(|it| check(kind, it)),
        (Kind::Message(message), _) => check_message(message, value),
        _ if is_kept(kind, value) => Ok(()),
        _ => Err(Error::new(format!(
            "a field of type {kind:?} would round {value}"
        ))),
    }
}

fn is_kept(kind: &Kind, value: &Value) -> bool {
    // NaN and the infinities have no digits.
    let text = || written(value).filter(|it| it.bytes().any(|it| it.is_ascii_digit()));
    match kind {
        Kind::Float => text().is_none_or(|text| text.parse().is_ok_and(|it: f32| keeps(it, &text))),
        Kind::Double => {
            value.is_f64()
                || text().is_none_or(|text| text.parse().is_ok_and(|it: f64| keeps(it, &text)))
        }
        _ => !value.is_f64() || value.as_f64().is_some_and(|it| it.abs() < EXACT_MAX),
    }
}

fn check_message(message: &MessageDescriptor, value: &Value) -> Result<(), Error> {
    let mut members = value.as_object().into_iter().flatten();
    match message.full_name().strip_prefix("google.protobuf.") {
        Some("FloatValue") => check(&Kind::Float, value),
        Some("DoubleValue") => check(&Kind::Double, value),
        Some("Int64Value" | "UInt64Value") => check(&Kind::Int64, value),
        Some("Struct" | "ListValue" | "Value") if value.is_number() => check(&Kind::Double, value),
        Some("Struct" | "ListValue" | "Value") => {
            members.try_for_each(|(_, it)| check(&Kind::Message(message.clone()), it))
        }
        Some("Any") => {
            let name = value["@type"].as_str().and_then(|it| it.rsplit('/').next());
            match name.and_then(|it| message.parent_pool().get_message_by_name(it)) {
                Some(packed) if packed.package_name() == "google.protobuf" => {
                    check(&Kind::Message(packed), &value["value"])
                }
                Some(packed) if packed != *message => check_message(&packed, value),
                _ => Ok(()),
            }
        }
        _ => members.try_for_each(|(name, it)| {
            member_kind(message, name).map_or(Ok(()), |kind| check(&kind, it))
        }),
    }
}

fn member_kind(message: &MessageDescriptor, name: &str) -> Option<Kind> {
    if message.is_map_entry() {
        return Some(message.map_entry_value_field().kind());
    }
    let field = message.get_field_by_json_name(name);
    match field.or_else(|| message.get_field_by_name(name)) {
        Some(field) => Some(field.kind()),
        None => Some(message.get_extension_by_json_name(name)?.kind()),
    }
}
