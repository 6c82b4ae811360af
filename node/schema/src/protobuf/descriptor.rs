//! Converts between binary descriptors, whose options are typed, and parsed files, whose options are text.

use std::{collections::BTreeSet, mem};

use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value,
    prost::{Message, encoding},
    prost_types::{FileDescriptorProto, UninterpretedOption, field_descriptor_proto::Type},
};

use super::{
    files::Files,
    lexer::{self, quote},
    options::{Literal, Setting},
    pool,
    tree::{self, Node},
};
use crate::{DEPTH_MAX, Error};

/// The number of `uninterpreted_option` in every options message.
const STORED: u32 = 999;

/// Decodes a descriptor. prost checks the depth before it enters a nested message.
pub(super) fn decode(bytes: &[u8], imports: Option<&Files>) -> Result<FileDescriptorProto, Error> {
    let mut plain = FileDescriptorProto::decode(bytes).map_err(invalid)?;
    if !matches!(plain.syntax(), "" | "proto2" | "proto3") {
        return Err(Error::new(format!(
            "syntax {:?} is not supported: use proto2 or proto3",
            plain.syntax()
        )));
    }
    plain.source_code_info = None;
    tree::check_names(&mut plain)?;
    tree::try_visit(&mut plain, |_, node| check_printable(node))?;
    let mut pool = None;
    if let Some(mut files) = imports.cloned() {
        files.add("", plain)?;
        pool = pool::for_options(&files);
    }
    let mut file = dynamic(&pool.unwrap_or_else(DescriptorPool::global), bytes)?;
    visit_options(&mut file, &mut |options| {
        options.clear_field_by_number(STORED);
        let mut stored = Vec::new();
        for setting in settings(options, None) {
            encoding::message::encode(STORED, &setting.stored(), &mut stored);
        }
        options.clear();
        options.merge(stored.as_slice()).map_err(invalid)
    })?;
    file.transcode_to().map_err(invalid)
}

fn invalid(error: impl ToString) -> Error {
    let error = error.to_string();
    if error.contains("recursion limit") {
        return Error::new(format!(
            "the descriptor exceeds the limit of {DEPTH_MAX} nested levels"
        ));
    }
    Error::new(format!(
        "the schema is neither .proto text nor a base64 FileDescriptorProto: {error}"
    ))
}

/// Rejects the defects that printing would hide from the parser, and drops options that no compiler has interpreted.
fn check_printable(node: Node<'_>) -> Result<(), Error> {
    match node {
        Node::Options(_, options) => options.clear(),
        Node::Message(message) => {
            let mut indexes = message.field.iter().filter_map(tree::oneof);
            if indexes.any(|index| index >= message.oneof_decl.len()) {
                return Err(invalid(format!(
                    "message {} has an invalid oneof index",
                    message.name()
                )));
            }
        }
        Node::Field(field) => {
            let has_type = match field.r#type.map(Type::try_from) {
                None | Some(Ok(Type::Message | Type::Enum | Type::Group)) => {
                    !field.type_name().is_empty()
                }
                Some(known) => known.is_ok(),
            };
            let is_quoted = matches!(field.r#type(), Type::String | Type::Bytes);
            if !has_type || !(is_quoted || field.default_value().chars().all(lexer::is_word)) {
                return Err(invalid(format!(
                    "field {} has an invalid type or default",
                    field.name()
                )));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Encodes the schema's descriptor, without the options that match no declaration.
pub(super) fn encode(files: &Files) -> Vec<u8> {
    let mut file = files.root().proto.clone();
    file.syntax.take_if(|syntax| syntax == "proto2");
    remove_duplicate_imports(&mut file);
    let bytes = file.encode_to_vec();
    let typed = dynamic(&options_pool(files), &bytes).and_then(|mut typed| {
        visit_options(&mut typed, &mut |options| {
            let stored = options.take_field_by_number(STORED);
            for option in stored
                .iter()
                .filter_map(Value::as_list)
                .flatten()
                .filter_map(Value::as_message)
            {
                apply(
                    &Setting::load(&option.transcode_to().map_err(Error::new)?)?,
                    options,
                );
            }
            Ok(())
        })?;
        Ok(typed.encode_to_vec())
    });
    typed.unwrap_or(bytes)
}

fn remove_duplicate_imports(file: &mut FileDescriptorProto) {
    let imports = mem::take(&mut file.dependency);
    let mut seen = BTreeSet::new();
    file.dependency = imports
        .iter()
        .filter(|name| seen.insert(*name))
        .cloned()
        .collect();
    for indexes in [&mut file.public_dependency, &mut file.weak_dependency] {
        let names: BTreeSet<_> = indexes
            .iter()
            .filter_map(|index| imports.get(*index as usize))
            .collect();
        *indexes = (0..)
            .zip(&file.dependency)
            .filter(|(_, name)| names.contains(name))
            .map(|(index, _)| index)
            .collect();
    }
}

/// Returns the resolved schema with one spelling for each option: the one that its binary form prints as.
pub(super) fn with_normalized_options(files: &Files) -> FileDescriptorProto {
    let pool = options_pool(files);
    let mut file = files.root().proto.clone();
    remove_duplicate_imports(&mut file);
    tree::visit(&mut file, &mut |_, node| {
        if let Node::Options(kind, options) = node
            && let Some(kind) = pool.get_message_by_name(&format!("google.protobuf.{kind}"))
        {
            *options = normalized(options, kind, files);
        }
    });
    file
}

fn normalized(
    options: &[UninterpretedOption],
    kind: MessageDescriptor,
    files: &Files,
) -> Vec<UninterpretedOption> {
    let mut typed = DynamicMessage::new(kind);
    let mut all: Vec<_> = options
        .iter()
        .flat_map(Setting::load)
        .filter(|setting| !apply(setting, &mut typed))
        .collect();
    all.extend(settings(&typed, Some(files)));
    all.iter_mut().for_each(|setting| setting.value.sort());
    all.iter().map(Setting::stored).collect()
}

fn options_pool(files: &Files) -> DescriptorPool {
    files
        .root()
        .has_custom_options
        .then(|| pool::for_options(files))
        .flatten()
        .unwrap_or_else(DescriptorPool::global)
}

fn dynamic(pool: &DescriptorPool, bytes: &[u8]) -> Result<DynamicMessage, Error> {
    let kind = pool
        .get_message_by_name("google.protobuf.FileDescriptorProto")
        .ok_or_else(|| Error::new("descriptor.proto is missing"))?;
    DynamicMessage::decode(kind, bytes).map_err(invalid)
}

fn visit_options(
    message: &mut DynamicMessage,
    visitor: &mut impl FnMut(&mut DynamicMessage) -> Result<(), Error>,
) -> Result<(), Error> {
    for (field, value) in message.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => visitor(options)?,
            Value::List(items) => {
                for item in items.iter_mut().filter_map(Value::as_message_mut) {
                    visit_options(item, visitor)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Merges a setting into an options message, and returns whether it matches a declaration.
fn apply(setting: &Setting, options: &mut DynamicMessage) -> bool {
    DynamicMessage::parse_text_format(options.descriptor(), &setting.text_format())
        .is_ok_and(|one| options.merge(one.encode_to_vec().as_slice()).is_ok())
}

/// Returns the settings of an options message. With `files`, map entries are sorted by key.
fn settings(options: &DynamicMessage, files: Option<&Files>) -> Vec<Setting> {
    let mut settings = Vec::new();
    for (key, value) in fields(options, files) {
        let name = key.replace('[', "(").replace(']', ")");
        // protoc has no list syntax outside a message value.
        let values = if let Literal::List(items) = value {
            items
        } else {
            vec![value]
        };
        settings.extend(values.into_iter().map(|value| Setting {
            path: vec![name.clone()],
            value,
        }));
    }
    settings
}

fn fields(message: &DynamicMessage, files: Option<&Files>) -> Vec<(String, Literal)> {
    let fields = message.fields().map(|(field, value)| {
        let name = match field.kind() {
            Kind::Message(group) if field.is_group() => group.name().to_owned(),
            _ => field.name().to_owned(),
        };
        (name, literal(value, &field.kind(), files))
    });
    let extensions = message.extensions().map(|(field, value)| {
        (
            format!("[{}]", field.full_name()),
            literal(value, &field.kind(), files),
        )
    });
    fields.chain(extensions).collect()
}

fn literal(value: &Value, kind: &Kind, files: Option<&Files>) -> Literal {
    match value {
        Value::Message(message) => Literal::Message(fields(message, files)),
        Value::List(items) if items.len() == 1 => literal(&items[0], kind, files),
        Value::List(items) => {
            let mut items: Vec<_> = items.iter().collect();
            if kind
                .as_message()
                .and_then(|entry| tree::map_entry(files?.message(entry.full_name())?.proto))
                .is_some()
            {
                items.sort_by_cached_key(|entry| {
                    Some(entry.as_message()?.get_field_by_number(1)?.to_string())
                });
            }
            Literal::List(
                items
                    .into_iter()
                    .map(|item| literal(item, kind, files))
                    .collect(),
            )
        }
        Value::EnumNumber(number) => {
            let known = kind
                .as_enum()
                .and_then(|enumeration| enumeration.get_value(*number));
            Literal::Scalar(
                known.map_or_else(|| number.to_string(), |value| value.name().to_owned()),
            )
        }
        Value::String(text) => Literal::Scalar(quote(text)),
        Value::Bytes(bytes) => Literal::Scalar(quote(bytes)),
        Value::F32(number) => Literal::Scalar(lexer::float(number)),
        Value::F64(number) => Literal::Scalar(lexer::float(number)),
        other => Literal::Scalar(other.to_string()),
    }
}
