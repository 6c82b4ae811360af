//! Builds descriptor pools from the declarations that determine the wire format.

use std::collections::BTreeSet;

use prost_reflect::{
    DescriptorPool,
    prost_types::{EnumOptions, FieldOptions, MessageOptions},
};

use super::{
    files::Files,
    options,
    tree::{self, Node},
};
use crate::Error;

/// prost-reflect searches extensions and extension ranges linearly.
const EXTENSIONS_MAX: usize = 1_000;

pub(super) fn for_records(files: &Files) -> Result<DescriptorPool, Error> {
    build(files, true)
        .map_err(|error| Error::new(format!("the schema cannot describe records: {error}")))
}

/// Returns a pool with the custom options, if the schema declares or imports any and is valid.
///
/// Its maps are lists of entries, which encode in a stable order.
pub(super) fn for_options(files: &Files) -> Option<DescriptorPool> {
    let pool = build(files, false).ok()?;
    // A schema can declare its own `FileDescriptorProto`, with any fields.
    let declaring_file = pool
        .get_message_by_name("google.protobuf.FileDescriptorProto")?
        .parent_file();
    let index: usize = declaring_file.name().parse().ok()?;
    (files.list.get(index)?.proto.name() == "google/protobuf/descriptor.proto").then_some(pool)
}

fn build(files: &Files, maps: bool) -> Result<DescriptorPool, Error> {
    let mut pending = BTreeSet::from([files.list.len() - 1]);
    let mut protos = Vec::new();
    let mut extensions = 0;
    while let Some(index) = pending.pop_last() {
        let file = &files.list[index];
        pending.extend(&file.uses);
        let mut proto = file.proto.clone();
        // Import paths need not be unique, so a file's name is its index.
        proto.name = Some(index.to_string());
        proto.dependency = file.uses.iter().map(usize::to_string).collect();
        proto.public_dependency.clear();
        proto.weak_dependency.clear();
        proto.service.clear();
        proto.options = None;
        tree::visit(&mut proto, &mut |_, node| {
            strip(node, maps, &mut extensions)
        });
        protos.push(proto);
    }
    if extensions > EXTENSIONS_MAX {
        return Err(Error::new(format!(
            "it exceeds the limit of {EXTENSIONS_MAX} extensions and extension ranges"
        )));
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(protos.into_iter().rev())
        .map_err(Error::new)?;
    Ok(pool)
}

/// Removes the parts that could only make the pool reject the schema, and counts the extensions.
fn strip(node: Node<'_>, maps: bool, extensions: &mut usize) {
    match node {
        Node::Message(message) => {
            let is_entry = maps && tree::map_entry(message).is_some();
            message.options = is_entry.then(|| MessageOptions {
                map_entry: Some(true),
                ..Default::default()
            });
            message.reserved_range.clear();
            message.reserved_name.clear();
            *extensions += message.extension_range.len();
        }
        Node::Enum(enumeration) => {
            enumeration.options = Some(EnumOptions {
                allow_alias: Some(true),
                ..Default::default()
            });
            enumeration.reserved_range.clear();
            enumeration.reserved_name.clear();
        }
        Node::Field(field) => {
            let packed = field
                .options
                .as_ref()
                .and_then(|set| options::flag(&set.uninterpreted_option, "packed").or(set.packed));
            field.options = packed.map(|_| FieldOptions {
                packed,
                ..Default::default()
            });
            field.default_value = None;
            *extensions += usize::from(field.extendee.is_some());
        }
        Node::Options(_, options) => options.clear(),
        Node::Name(_) | Node::TypeName(_) => {}
    }
}
