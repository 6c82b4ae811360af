//! The graph of the types in a schema and its dependencies.

use std::{collections::HashMap, mem, ops::Index};

use serde_json::Value;

use super::text::{Json, Members};
use crate::{Error, limits::Budget};

/// An index into [`Types::all`].
pub(super) type Id = usize;

#[derive(Debug)]
pub(super) struct Types {
    pub(super) all: Vec<Type>,
    pub(super) root: Id,
    /// The types before this one belong to dependencies.
    pub(super) first_own: Id,
    /// An error that rejects only a new registration, because Karapace does not check aliases.
    pub(super) deferred: Option<Error>,
}

#[derive(Debug, Default)]
pub(super) struct Type {
    pub(super) kind: Kind,
    /// The full name of a named type; otherwise the keyword, such as `int` or `array`.
    pub(super) name: String,
    pub(super) attributes: Attributes,
    /// The index of each field or symbol.
    pub(super) positions: HashMap<String, usize>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Fixed(usize),
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Record {
        fields: Vec<Field>,
        is_error: bool,
    },
}

#[derive(Debug, PartialEq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) id: Id,
    /// For printing and for encoding.
    pub(super) default: Option<(Json, Value)>,
    pub(super) order: &'static str,
    pub(super) attributes: Attributes,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Attributes {
    pub(super) doc: Option<String>,
    pub(super) aliases: Vec<String>,
    /// Custom properties, including those of logical types.
    pub(super) properties: Members,
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }
}

impl Type {
    pub(super) fn is_named(&self) -> bool {
        matches!(
            self.kind,
            Kind::Fixed(_) | Kind::Enum { .. } | Kind::Record { .. }
        )
    }

    pub(super) fn is_floating(&self) -> bool {
        matches!(self.kind, Kind::Float | Kind::Double)
    }

    pub(super) fn keyword(&self) -> &str {
        match self.kind {
            Kind::Fixed(_) => "fixed",
            Kind::Enum { .. } => "enum",
            Kind::Record { is_error: true, .. } => "error",
            Kind::Record { .. } => "record",
            _ => &self.name,
        }
    }

    /// Names the type in a message.
    pub(super) fn label(&self) -> String {
        if self.is_named() {
            format!("{} {}", self.keyword(), self.name)
        } else {
            self.name.clone()
        }
    }

    pub(super) fn fields(&self) -> &[Field] {
        if let Kind::Record { fields, .. } = &self.kind {
            fields
        } else {
            &[]
        }
    }

    pub(super) fn children(&self) -> Vec<Id> {
        match &self.kind {
            Kind::Array(id) | Kind::Map(id) => vec![*id],
            Kind::Union(branches) => branches.clone(),
            _ => self.fields().iter().map(|field| field.id).collect(),
        }
    }
}

impl Types {
    /// Bounds the recursion of any traversal that enters each type at its first use.
    pub(super) fn check_nesting(&self) -> Result<(), Error> {
        let mut budget = Budget::default();
        let mut seen = vec![false; self.all.len()];
        let mut pending = vec![(self.root, 0)];
        while let Some((id, depth)) = pending.pop() {
            budget.step(depth)?;
            if !mem::replace(&mut seen[id], true) {
                pending.extend(
                    self[id]
                        .children()
                        .into_iter()
                        .rev()
                        .map(|child| (child, depth + 1)),
                );
            }
        }
        Ok(())
    }
}

impl Index<Id> for Types {
    type Output = Type;

    fn index(&self, id: Id) -> &Type {
        &self.all[id]
    }
}

/// Splits a full name into its namespace, which may be empty, and its simple name.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

/// Counts copying or comparing a text, since one long name or default can be used many times.
pub(super) fn charge(budget: &mut Budget, text: &str) -> Result<(), Error> {
    (0..=text.len() / 32).try_for_each(|_| budget.step(0))
}
