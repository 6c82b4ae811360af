//! A schema's files, and name resolution across them.
//!
//! As in Confluent, a file can use the names of all earlier files, whether or not it imports them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost_reflect::prost_types::{
    DescriptorProto, FileDescriptorProto, field_descriptor_proto::Type,
};

use super::{
    options::Setting,
    tree::{self, Node, qualified},
};
use crate::{Error, limits::Budget};

#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    /// The built-in files, then the dependencies, then the schema itself.
    pub(super) list: Vec<Arc<File>>,
    names: BTreeMap<String, usize>,
    types: BTreeMap<String, Symbol>,
    extensions: BTreeMap<String, Symbol>,
}

#[derive(Debug, Default)]
pub(super) struct File {
    /// Every defined type has its full name, with a leading dot.
    pub(super) proto: FileDescriptorProto,
    /// The indexes of the other files that this one imports or takes a name from.
    pub(super) uses: BTreeSet<usize>,
    /// The first type name without a definition.
    pub(super) undefined: Option<String>,
    pub(super) has_custom_options: bool,
}

#[derive(Clone, Debug)]
struct Symbol {
    file: usize,
    /// Empty unless the symbol is a message.
    indexes: Vec<usize>,
}

/// A message with its position.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) file: &'a FileDescriptorProto,
    pub(super) proto: &'a DescriptorProto,
    pub(super) indexes: &'a [usize],
}

impl Files {
    /// Adds a file and resolves its names.
    pub(super) fn add(&mut self, name: &str, mut proto: FileDescriptorProto) -> Result<(), Error> {
        let index = self.list.len();
        proto.name = Some(name.to_owned());
        self.declare_messages(proto.package(), &proto.message_type, &[]);
        tree::visit(&mut proto, &mut |scope, node| {
            let (table, name) = match node {
                Node::Enum(enumeration) => (&mut self.types, enumeration.name()),
                Node::Field(field) if field.extendee.is_some() => {
                    (&mut self.extensions, field.name())
                }
                _ => return,
            };
            table.insert(
                qualified(scope, name),
                Symbol {
                    file: index,
                    indexes: Vec::new(),
                },
            );
        });
        let mut file = File::default();
        let mut budget = Budget::default();
        tree::try_visit(&mut proto, |scope, node| {
            self.link(scope, node, &mut file, &mut budget)
        })?;
        file.uses.extend(
            proto
                .dependency
                .iter()
                .filter_map(|import| self.names.get(import)),
        );
        file.uses.remove(&index);
        self.names.insert(name.to_owned(), index);
        self.list.push(Arc::new(File { proto, ..file }));
        Ok(())
    }

    /// Returns the file that was added last.
    pub(super) fn root(&self) -> &File {
        &self.list[self.list.len() - 1]
    }

    pub(super) fn named(&self, name: &str) -> Option<&File> {
        Some(&self.list[*self.names.get(name)?])
    }

    pub(super) fn message(&self, full_name: &str) -> Option<Message<'_>> {
        let Symbol { file, indexes } = self.types.get(full_name.trim_start_matches('.'))?;
        let file = &self.list[*file].proto;
        let (first, rest) = indexes.split_first()?;
        let proto = rest
            .iter()
            .fold(&file.message_type[*first], |parent, index| {
                &parent.nested_type[*index]
            });
        Some(Message {
            file,
            proto,
            indexes,
        })
    }

    fn declare_messages(&mut self, scope: &str, messages: &[DescriptorProto], parent: &[usize]) {
        for (index, message) in messages.iter().enumerate() {
            let name = qualified(scope, message.name());
            let indexes = [parent, &[index]].concat();
            self.declare_messages(&name, &message.nested_type, &indexes);
            self.types.insert(
                name,
                Symbol {
                    file: self.list.len(),
                    indexes,
                },
            );
        }
    }

    fn link(
        &self,
        scope: &str,
        node: Node<'_>,
        file: &mut File,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        match node {
            Node::TypeName(name) => {
                if let Some((full_name, index)) = resolve(&self.types, scope, name, budget)? {
                    *name = format!(".{full_name}");
                    file.uses.insert(index);
                } else {
                    file.undefined.get_or_insert_with(|| name.clone());
                }
            }
            Node::Field(field) if field.type_name.is_some() && !tree::is_group(field) => {
                let symbol = self.types.get(field.type_name().trim_start_matches('.'));
                let is_enum = symbol.is_some_and(|symbol| symbol.indexes.is_empty());
                field.set_type(if is_enum { Type::Enum } else { Type::Message });
            }
            Node::Options(_, options) => {
                for option in options {
                    let mut setting = Setting::load(option)?;
                    for name in setting.extensions() {
                        let inner = 1..name.len() - 1;
                        if let Some((full_name, index)) =
                            resolve(&self.extensions, scope, &name[inner.clone()], budget)?
                        {
                            // A nearer extension can shadow the full name, which then needs its leading dot.
                            let shadowed = resolve(&self.extensions, scope, full_name, budget)?
                                != Some((full_name, index));
                            name.replace_range(
                                inner,
                                &format!("{}{full_name}", if shadowed { "." } else { "" }),
                            );
                            file.uses.insert(index);
                            file.has_custom_options = true;
                        }
                    }
                    *option = setting.stored();
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the full name and the file index of the innermost match.
fn resolve<'a>(
    table: &'a BTreeMap<String, Symbol>,
    scope: &str,
    name: &str,
    budget: &mut Budget,
) -> Result<Option<(&'a str, usize)>, Error> {
    let (mut scope, name) = name
        .strip_prefix('.')
        .map_or((scope, name), |name| ("", name));
    loop {
        budget.step(0)?;
        let found = table.get_key_value(&qualified(scope, name));
        if found.is_some() || scope.is_empty() {
            return Ok(found.map(|(name, symbol)| (name.as_str(), symbol.file)));
        }
        scope = scope.rsplit_once('.').map_or("", |(parent, _)| parent);
    }
}
