//! Records: Confluent's message indexes, then a message, to and from Protobuf's JSON mapping.

use std::{collections::BTreeMap, ptr};

use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage,
    SerializeOptions, Value,
    prost::{
        Message,
        encoding::{decode_varint, encode_varint},
    },
    prost_types::{Any, FileDescriptorProto},
};
use serde_json::Value as Json;

use super::{files::Files, numbers, tree::qualified};
use crate::{DEPTH_MAX, Error, limits::Budget};

pub(super) fn encode(
    files: &Files,
    pool: &DescriptorPool,
    value: &Json,
    message: Option<&str>,
) -> Result<Vec<u8>, Error> {
    let file = indexed_file(files);
    let indexes = match message {
        None => &[0],
        Some(name) => {
            let mut candidates = [
                files.message(name),
                files.message(&qualified(file.package(), name)),
            ]
            .into_iter()
            .flatten();
            let found = candidates.find(|message| ptr::eq(message.file, file));
            found
                .ok_or_else(|| Error::new(format!("the schema has no message '{name}'")))?
                .indexes
        }
    };
    check_json(value, 0)?;
    let message =
        DynamicMessage::deserialize(message_at(file, pool, indexes)?, value).map_err(Error::new)?;
    check_message(&message, 0, &mut Budget::default())?;
    numbers::check(&Kind::Message(message.descriptor()), value)?;
    // The count and the indexes are zigzag varints. An empty list stands for the first message.
    let indexes = if indexes == [0] { &[] } else { indexes };
    let mut payload = Vec::new();
    for number in [indexes.len()].iter().chain(indexes) {
        encode_varint(*number as u64 * 2, &mut payload);
    }
    message.encode(&mut payload).map_err(Error::new)?;
    Ok(payload)
}

pub(super) fn decode(
    files: &Files,
    pool: &DescriptorPool,
    mut payload: &[u8],
) -> Result<Json, Error> {
    let count = read_index(&mut payload)?;
    check_depth(count)?;
    let indexes = match count {
        0 => vec![0],
        _ => (0..count)
            .map(|_| read_index(&mut payload))
            .collect::<Result<_, _>>()?,
    };
    let message = DynamicMessage::decode(message_at(indexed_file(files), pool, &indexes)?, payload)
        .map_err(Error::new)?;
    check_message(&message, 0, &mut Budget::default())?;
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false);
    // Through text, because a `Value` widens the float 0.1 to 0.10000000149011612. The parser limits the depth, though.
    let mut text = serde_json::Serializer::new(Vec::new());
    message
        .serialize_with_options(&mut text, &options)
        .and_then(|()| serde_json::from_slice(&text.into_inner()))
        .or_else(|_| message.serialize_with_options(serde_json::value::Serializer, &options))
        .map_err(Error::new)
}

fn read_index(payload: &mut &[u8]) -> Result<usize, Error> {
    let zigzag = decode_varint(payload).ok().filter(|number| number % 2 == 0);
    zigzag
        .and_then(|number| usize::try_from(number / 2).ok())
        .ok_or_else(|| Error::new("the record does not start with valid message indexes"))
}

/// A schema with one public import and no types stands for the imported file.
fn indexed_file(files: &Files) -> &FileDescriptorProto {
    let root = &files.root().proto;
    if let ([], [], [index]) = (
        &root.message_type[..],
        &root.enum_type[..],
        &root.public_dependency[..],
    ) && let Some(file) = root
        .dependency
        .get(*index as usize)
        .and_then(|name| files.named(name))
    {
        return &file.proto;
    }
    root
}

fn message_at(
    file: &FileDescriptorProto,
    pool: &DescriptorPool,
    indexes: &[usize],
) -> Result<MessageDescriptor, Error> {
    let missing = || Error::new(format!("the schema has no message at indexes {indexes:?}"));
    let mut name = file.package().to_owned();
    let mut messages = &file.message_type;
    for index in indexes {
        let message = messages.get(*index).ok_or_else(missing)?;
        name = qualified(&name, message.name());
        messages = &message.nested_type;
    }
    pool.get_message_by_name(&name).ok_or_else(missing)
}

fn check_depth(depth: usize) -> Result<(), Error> {
    if depth > DEPTH_MAX {
        return Err(Error::new(format!(
            "the record exceeds the limit of {DEPTH_MAX} nested levels"
        )));
    }
    Ok(())
}

fn check_json(value: &Json, depth: usize) -> Result<(), Error> {
    check_depth(depth)?;
    match value {
        Json::Array(items) => items
            .iter()
            .try_for_each(|item| check_json(item, depth + 1)),
        Json::Object(fields) => fields
            .values()
            .try_for_each(|item| check_json(item, depth + 1)),
        _ => Ok(()),
    }
}

/// Checks required fields, and bounds the JSON form, which includes absent fields and expands each `Any`.
fn check_message(message: &DynamicMessage, depth: usize, budget: &mut Budget) -> Result<(), Error> {
    check_depth(depth)?;
    let kind = message.descriptor();
    for field in kind.fields() {
        budget.step(depth)?;
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(Error::new(format!(
                "the record lacks the required field '{}'",
                field.full_name()
            )));
        }
    }
    if kind.full_name() == "google.protobuf.Any" {
        let any: Any = message.transcode_to().map_err(Error::new)?;
        let packed = any
            .type_url
            .rsplit('/')
            .next()
            .and_then(|name| kind.parent_pool().get_message_by_name(name));
        let packed = packed.ok_or_else(|| {
            Error::new(format!("the schema has no message for '{}'", any.type_url))
        })?;
        let packed = DynamicMessage::decode(packed, any.value.as_slice()).map_err(Error::new)?;
        return check_message(&packed, depth + 1, budget);
    }
    let mut values = message
        .fields()
        .map(|(_, value)| value)
        .chain(message.extensions().map(|(_, value)| value));
    values.try_for_each(|value| check_value(value, depth + 1, budget))
}

fn check_value(value: &Value, depth: usize, budget: &mut Budget) -> Result<(), Error> {
    budget.step(depth)?;
    match value {
        Value::Message(message) => check_message(message, depth, budget),
        Value::List(items) => items
            .iter()
            .try_for_each(|item| check_value(item, depth, budget)),
        Value::Map(entries) => {
            // Sorted, so that the first error does not depend on the hash order.
            BTreeMap::from_iter(entries)
                .values()
                .try_for_each(|item| check_value(item, depth + 1, budget))
        }
        _ => Ok(()),
    }
}
