//! Traversal of a file's declarations, and facts that a descriptor states only indirectly.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
    field_descriptor_proto::{Label, Type},
};

use super::{lexer, options};
use crate::{Error, limits};

/// Every use of a type repeats its full name, so this bounds the size of a resolved file.
const NAME_BYTES_MAX: usize = 512;

pub(super) enum Node<'a> {
    Message(&'a mut DescriptorProto),
    Enum(&'a mut EnumDescriptorProto),
    /// A field or an extension.
    Field(&'a mut FieldDescriptorProto),
    /// The name of any declaration.
    Name(&'a str),
    /// A use of a message or an enum.
    TypeName(&'a mut String),
    /// Stored settings, with the name of their options message.
    Options(&'static str, &'a mut Vec<UninterpretedOption>),
}

/// Receives each node with the full name of the package or message around it.
type Visitor<'a> = dyn FnMut(&str, Node<'_>) + 'a;

macro_rules! visit_options {
    ($visitor:ident, $scope:expr, $owner:ident, $kind:literal) => {
        if let Some(options) = &mut $owner.options {
            $visitor(
                $scope,
                Node::Options($kind, &mut options.uninterpreted_option),
            );
        }
    };
}

pub(super) fn visit(file: &mut FileDescriptorProto, visitor: &mut Visitor<'_>) {
    let scope = file.package.as_deref().unwrap_or_default();
    visit_options!(visitor, scope, file, "FileOptions");
    visit_messages(&mut file.message_type, scope, visitor);
    visit_enums(&mut file.enum_type, scope, visitor);
    visit_fields(&mut file.extension, scope, visitor);
    for service in &mut file.service {
        visitor(scope, Node::Name(service.name()));
        visit_options!(visitor, scope, service, "ServiceOptions");
        for method in &mut service.method {
            visitor(scope, Node::Name(method.name()));
            visit_options!(visitor, scope, method, "MethodOptions");
            for name in method.input_type.iter_mut().chain(&mut method.output_type) {
                visitor(scope, Node::TypeName(name));
            }
        }
    }
}

fn visit_messages(messages: &mut [DescriptorProto], scope: &str, visitor: &mut Visitor<'_>) {
    for message in messages {
        visitor(scope, Node::Name(message.name()));
        visitor(scope, Node::Message(message));
        let scope = &qualified(scope, message.name());
        if scope.len() > NAME_BYTES_MAX {
            // `check_names` rejects this file, and must not copy the name for each nested message.
            return;
        }
        visit_options!(visitor, scope, message, "MessageOptions");
        visit_fields(&mut message.field, scope, visitor);
        visit_fields(&mut message.extension, scope, visitor);
        for oneof in &mut message.oneof_decl {
            visitor(scope, Node::Name(oneof.name()));
            visit_options!(visitor, scope, oneof, "OneofOptions");
        }
        for range in &mut message.extension_range {
            visit_options!(visitor, scope, range, "ExtensionRangeOptions");
        }
        visit_messages(&mut message.nested_type, scope, visitor);
        visit_enums(&mut message.enum_type, scope, visitor);
    }
}

fn visit_enums(enums: &mut [EnumDescriptorProto], scope: &str, visitor: &mut Visitor<'_>) {
    for enumeration in enums {
        visitor(scope, Node::Name(enumeration.name()));
        visitor(scope, Node::Enum(enumeration));
        visit_options!(visitor, scope, enumeration, "EnumOptions");
        for value in &mut enumeration.value {
            visitor(scope, Node::Name(value.name()));
            visit_options!(visitor, scope, value, "EnumValueOptions");
        }
    }
}

fn visit_fields(fields: &mut [FieldDescriptorProto], scope: &str, visitor: &mut Visitor<'_>) {
    for field in fields {
        visitor(scope, Node::Name(field.name()));
        for name in field.type_name.iter_mut().chain(&mut field.extendee) {
            visitor(scope, Node::TypeName(name));
        }
        visitor(scope, Node::Field(field));
        visit_options!(visitor, scope, field, "FieldOptions");
    }
}

/// Visits the nodes up to the first error.
pub(super) fn try_visit(
    file: &mut FileDescriptorProto,
    mut visitor: impl FnMut(&str, Node<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut result = Ok(());
    visit(file, &mut |scope, node| {
        if result.is_ok() {
            result = visitor(scope, node);
        }
    });
    result
}

/// Checks that every name is within the limit and prints as one token.
pub(super) fn check_names(file: &mut FileDescriptorProto) -> Result<(), Error> {
    let check = |prefix_bytes: usize, name: &str| {
        if !name.chars().all(lexer::is_word) {
            return Err(Error::new(format!("invalid name {name:?}")));
        }
        check_name_length(prefix_bytes + name.len())
    };
    check(0, file.package())?;
    limits::check_depth(file.package().split('.').count())?;
    try_visit(file, |scope, node| match node {
        Node::Name(name) => check(scope.len() + 1, name),
        Node::TypeName(name) => check(0, name),
        _ => Ok(()),
    })
}

pub(super) fn check_name_length(bytes: usize) -> Result<(), Error> {
    if bytes > NAME_BYTES_MAX {
        return Err(Error::new(format!(
            "a full name exceeds the limit of {NAME_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

pub(super) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() {
        name.to_owned()
    } else {
        format!("{scope}.{name}")
    }
}

pub(super) fn simple_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Whether the parser generated the message for a `map<>` field.
pub(super) fn is_implicit_entry(message: &DescriptorProto) -> bool {
    message
        .options
        .as_ref()
        .is_some_and(|options| options.map_entry())
}

/// Returns the name and index of each message that follows a map entry. Normalizing removes the entry, and so moves them.
pub(super) fn after_map_entries(messages: &[DescriptorProto], scope: &str) -> Vec<(String, usize)> {
    let mut found = Vec::new();
    let ordinary = (0..).zip(messages).filter(|it| map_entry(it.1).is_none());
    for (rank, (index, message)) in ordinary.enumerate() {
        let name = qualified(scope, message.name());
        found.extend(after_map_entries(&message.nested_type, &name));
        found.extend((index != rank).then_some((name, index)));
    }
    found
}

/// Returns the key and the value of a well-formed map entry, whether implicit or declared with `option map_entry`.
pub(super) fn map_entry(message: &DescriptorProto) -> Option<[&FieldDescriptorProto; 2]> {
    let [key, value] = message.field.as_slice() else {
        return None;
    };
    let settings = &message.options.as_ref()?.uninterpreted_option;
    let declared = settings.len() == 1 && options::flag(settings, "map_entry") == Some(true);
    let well_formed = [key.number(), value.number()] == [1, 2]
        && [key.name(), value.name()] == ["key", "value"]
        && key.type_name.is_none()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && [key.label(), value.label()] == [Label::Optional; 2]
        && message.nested_type.is_empty()
        && message.enum_type.is_empty()
        && message.extension.is_empty();
    ((declared || is_implicit_entry(message)) && well_formed).then_some([key, value])
}

pub(super) fn is_group(field: &FieldDescriptorProto) -> bool {
    field.r#type() == Type::Group
}

/// Returns the index of the field's oneof, unless that only stands for proto3's `optional`.
pub(super) fn oneof(field: &FieldDescriptorProto) -> Option<usize> {
    usize::try_from(field.oneof_index?)
        .ok()
        .filter(|_| !field.proto3_optional())
}

/// Returns the label that the field has in .proto text.
pub(super) fn label(
    field: &FieldDescriptorProto,
    file: &FileDescriptorProto,
) -> Option<&'static str> {
    match field.label() {
        Label::Repeated => Some("repeated"),
        Label::Required => Some("required"),
        Label::Optional if oneof(field).is_some() => None,
        Label::Optional => {
            (file.syntax() != "proto3" || field.proto3_optional()).then_some("optional")
        }
    }
}

pub(super) fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field
            .r#type()
            .as_str_name()
            .trim_start_matches("TYPE_")
            .to_lowercase(),
        name => name.to_owned(),
    }
}
