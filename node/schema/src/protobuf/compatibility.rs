//! Confluent's compatibility rules for Protobuf, which ignore enum values, groups, extensions and services.

use std::{
    collections::{BTreeMap, BTreeSet},
    ptr,
};

use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use super::{files::Files, tree};
use crate::{Error, Incompatibility, limits::Budget};

/// The reader's and the writer's, in this order.
type Pair<T> = [T; 2];
type Fields<'a> = BTreeMap<i32, &'a FieldDescriptorProto>;

pub(super) fn compare(reader: &Files, writer: &Files) -> Result<Vec<Incompatibility>, Error> {
    let roots = [&reader.root().proto, &writer.root().proto];
    let mut comparison = Comparison {
        schemas: [reader, writer],
        files: roots,
        pending: Vec::new(),
        seen: BTreeSet::new(),
        found: Vec::new(),
        budget: Budget::default(),
    };
    let [read, written] = roots.map(FileDescriptorProto::package);
    if read != written {
        comparison.report(
            "PACKAGE_CHANGED",
            "#/",
            format!("the package is '{read}' in the reader but '{written}' in the writer"),
        );
    }
    comparison.nested(
        roots.map(|file| file.message_type.as_slice()),
        roots[1].extension.iter(),
        "#",
    )?;
    while let Some(Imported {
        files,
        messages,
        name,
        field,
        path,
    }) = comparison.pending.pop()
    {
        let before = comparison.found.len();
        comparison.files = files;
        comparison.message(messages, &format!("#/{}", name.replace('.', "/")))?;
        if comparison.found.len() > before {
            comparison.report("FIELD_NAMED_TYPE_CHANGED", &path, format!("field '{field}' has type {name}, and the reader's version cannot read the writer's"));
        }
    }
    Ok(comparison.found)
}

struct Comparison<'a> {
    schemas: Pair<&'a Files>,
    /// The files of the messages that are being compared.
    files: Pair<&'a FileDescriptorProto>,
    pending: Vec<Imported<'a>>,
    /// The type names that have been in `pending`.
    seen: BTreeSet<Pair<&'a str>>,
    found: Vec<Incompatibility>,
    budget: Budget,
}

/// A message of another file, with the first field that uses it.
struct Imported<'a> {
    files: Pair<&'a FileDescriptorProto>,
    messages: Pair<&'a DescriptorProto>,
    name: &'a str,
    field: &'a str,
    path: String,
}

#[derive(Clone, Copy)]
enum Kind<'a> {
    /// One type stands for all that can read each other.
    Scalar(Type),
    Map([&'a FieldDescriptorProto; 2]),
    Message,
}

impl<'a> Comparison<'a> {
    fn report(&mut self, rule: &'static str, path: &str, description: String) {
        if self.found.len() < Incompatibility::COUNT_MAX {
            self.found
                .push(Incompatibility::new(rule, path, description));
        }
    }

    fn nested(
        &mut self,
        [reader, writer]: Pair<&'a [DescriptorProto]>,
        writer_fields: impl Iterator<Item = &'a FieldDescriptorProto>,
        path: &str,
    ) -> Result<(), Error> {
        let groups: BTreeSet<_> = writer_fields
            .filter(|field| tree::is_group(field))
            .map(|field| tree::simple_name(field.type_name()))
            .collect();
        let [reader, writer] = [reader, writer].map(|messages| {
            let declared = messages
                .iter()
                .filter(|message| !tree::is_implicit_entry(message));
            declared
                .map(|message| (message.name(), message))
                .collect::<BTreeMap<_, _>>()
        });
        for (name, written) in writer
            .into_iter()
            .filter(|(name, _)| !groups.contains(name))
        {
            let path = format!("{path}/{name}");
            if let Some(read) = reader.get(name) {
                self.message([read, written], &path)?;
            } else if tree::map_entry(written).is_none() {
                self.report(
                    "MESSAGE_REMOVED",
                    &path,
                    format!("the reader lacks the writer's message '{name}'"),
                );
            }
        }
        Ok(())
    }

    fn message(&mut self, messages: Pair<&'a DescriptorProto>, path: &str) -> Result<(), Error> {
        for _ in messages.iter().flat_map(|message| {
            0..=message.field.len() + message.nested_type.len() + message.extension.len()
        }) {
            self.budget.step(0)?;
        }
        let [reader, writer]: Pair<Fields<'a>> = messages.map(|message| {
            message
                .field
                .iter()
                .filter(|field| !tree::is_group(field))
                .map(|field| (field.number(), field))
                .collect()
        });
        self.oneofs(messages, [&reader, &writer], path);
        for (number, read) in &reader {
            let path = match oneof_name(messages[0], read) {
                Some(oneof) => format!("{path}/{oneof}/{number}"),
                None => format!("{path}/{number}"),
            };
            if let Some(written) = writer.get(number) {
                self.field([read, written], read.name(), &path, 0)?;
            } else if read.label() == Label::Required {
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    &path,
                    format!(
                        "the writer lacks the reader's required field '{}'",
                        read.name()
                    ),
                );
            }
        }
        for (number, written) in &writer {
            if written.label() == Label::Required && !reader.contains_key(number) {
                self.report(
                    "REQUIRED_FIELD_REMOVED",
                    &format!("{path}/{number}"),
                    format!(
                        "the reader lacks the writer's required field '{}'",
                        written.name()
                    ),
                );
            }
        }
        self.nested(
            messages.map(|message| message.nested_type.as_slice()),
            messages[1].field.iter().chain(&messages[1].extension),
            path,
        )
    }

    fn oneofs(
        &mut self,
        messages: Pair<&'a DescriptorProto>,
        [reader, writer]: Pair<&Fields<'a>>,
        path: &str,
    ) {
        let reader_oneofs = members(messages[0], reader);
        for (name, fields) in &reader_oneofs {
            let written: Vec<_> = fields
                .iter()
                .filter_map(|field| writer.get(&field.number()))
                .collect();
            let plain = written
                .iter()
                .filter(|field| tree::oneof(field).is_none())
                .count();
            let oneofs: BTreeSet<_> = written
                .iter()
                .filter_map(|field| tree::oneof(field))
                .collect();
            if plain + oneofs.len() > 1 {
                let rule = if plain > 1 {
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
                } else {
                    "FIELD_MOVED_TO_EXISTING_ONEOF"
                };
                let names = written
                    .iter()
                    .map(|field| field.name())
                    .collect::<Vec<_>>()
                    .join("', '");
                self.report(rule, &format!("{path}/{name}"), format!("the writer can set several fields of the reader's oneof '{name}': '{names}'"));
            }
        }
        for (name, fields) in members(messages[1], writer) {
            let (kept, removed): (Vec<_>, Vec<_>) = fields
                .into_iter()
                .partition(|field| reader.contains_key(&field.number()));
            // Removing a whole oneof is compatible.
            if kept.is_empty() && !reader_oneofs.contains_key(name) {
                continue;
            }
            for field in removed {
                self.report(
                    "ONEOF_FIELD_REMOVED",
                    &format!("{path}/{name}/{}", field.number()),
                    format!(
                        "the reader lacks field '{}' of the writer's oneof '{name}'",
                        field.name()
                    ),
                );
            }
        }
    }

    /// `depth` counts the maps around the fields.
    fn field(
        &mut self,
        fields: Pair<&'a FieldDescriptorProto>,
        name: &'a str,
        path: &str,
        depth: usize,
    ) -> Result<(), Error> {
        self.budget.step(depth)?;
        let kinds = [0, 1].map(|side| kind(fields[side], self.schemas[side]));
        let labels = [0, 1].map(|side| tree::label(fields[side], self.files[side]));
        let types = || {
            [0, 1].map(|side| {
                if let Kind::Map(_) = kinds[side] {
                    "a map".to_owned()
                } else {
                    tree::type_name(fields[side])
                }
            })
        };
        let (rule, [read, written]) = match kinds {
            [Kind::Scalar(read), Kind::Scalar(written)] if read != written => {
                ("FIELD_SCALAR_KIND_CHANGED", types())
            }
            [Kind::Scalar(scalar), Kind::Scalar(_)] => match labels {
                [Some(read), Some(written)] if read != written && scalar != Type::Bytes => (
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    [read, written].map(str::to_owned),
                ),
                _ => return Ok(()),
            },
            [Kind::Map(read), Kind::Map(written)] => {
                return (0..2).try_for_each(|part| {
                    self.field([read[part], written[part]], name, path, depth + 1)
                });
            }
            [Kind::Message, Kind::Message] => {
                if self.match_messages(fields.map(FieldDescriptorProto::type_name), name, path) {
                    return Ok(());
                }
                ("FIELD_NAMED_TYPE_CHANGED", types())
            }
            _ => ("FIELD_KIND_CHANGED", types()),
        };
        let part = if depth > 0 {
            format!("the {} of ", fields[0].name())
        } else {
            String::new()
        };
        self.report(
            rule,
            path,
            format!("{part}field '{name}' is {read} in the reader but {written} in the writer"),
        );
        Ok(())
    }

    /// Returns whether the types have the same name within their packages, and queues imported ones for comparison.
    fn match_messages(&mut self, names: Pair<&'a str>, field: &'a str, path: &str) -> bool {
        let [Some(read), Some(written)] =
            [0, 1].map(|side| self.schemas[side].message(names[side]))
        else {
            // An undefined type keeps its relative name.
            let [read, written] = names.map(|name| format!(".{}", name.trim_start_matches('.')));
            return read.ends_with(&written) || written.ends_with(&read);
        };
        let files = [read.file, written.file];
        let [name, other] = [0, 1].map(|side| {
            let name = names[side].trim_start_matches('.');
            name.strip_prefix(files[side].package())
                .unwrap_or(name)
                .trim_start_matches('.')
        });
        let imported = (0..2).any(|side| !ptr::eq(files[side], &self.schemas[side].root().proto));
        if name == other && imported && self.seen.insert(names) {
            self.pending.push(Imported {
                files,
                messages: [read.proto, written.proto],
                name,
                field,
                path: path.to_owned(),
            });
        }
        name == other
    }
}

fn kind<'a>(field: &FieldDescriptorProto, files: &'a Files) -> Kind<'a> {
    match field.r#type() {
        Type::Message | Type::Group => files
            .message(field.type_name())
            .and_then(|message| tree::map_entry(message.proto))
            .map_or(Kind::Message, Kind::Map),
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => {
            Kind::Scalar(Type::Int64)
        }
        Type::Sint32 => Kind::Scalar(Type::Sint64),
        Type::Sfixed32 => Kind::Scalar(Type::Fixed32),
        Type::Sfixed64 => Kind::Scalar(Type::Fixed64),
        Type::String => Kind::Scalar(Type::Bytes),
        other => Kind::Scalar(other),
    }
}

fn oneof_name<'a>(message: &'a DescriptorProto, field: &FieldDescriptorProto) -> Option<&'a str> {
    Some(message.oneof_decl.get(tree::oneof(field)?)?.name())
}

/// Returns the fields of each oneof.
fn members<'a>(
    message: &'a DescriptorProto,
    fields: &Fields<'a>,
) -> BTreeMap<&'a str, Vec<&'a FieldDescriptorProto>> {
    let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for field in fields.values() {
        if let Some(name) = oneof_name(message, field) {
            members.entry(name).or_default().push(*field);
        }
    }
    members
}
