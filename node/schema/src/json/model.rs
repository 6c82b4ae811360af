//! A schema as a graph, independent of its draft.
//!
//! Confluent's verdicts depend on this shape: each node has one kind, a list of types is an `anyOf`, and keywords of
//! several kinds form an `allOf`.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use serde_json::Number;

use super::traversal::BYTES_PER_STEP;

/// An index into `Model::nodes`. Equal subschemas share one.
pub(super) type Id = usize;

/// The schema `true`, which is distinct from `{}` in some compatibility rules.
pub(super) const TRUE: Id = 0;
pub(super) const FALSE: Id = 1;

#[derive(Debug, PartialEq)]
pub(super) struct Model {
    pub(super) nodes: Vec<Node>,
    /// The targets of references.
    pub(super) targets: Vec<Id>,
    pub(super) root: Id,
}

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) kind: Kind,
    /// The value of `type`. Without it, the node accepts the values that its kind does not apply to.
    pub(super) type_name: Option<&'static str>,
    /// Bounds on a number or on a length.
    pub(super) bounds: Vec<Bound>,
    pub(super) has_default: bool,
    pub(super) is_connect_bytes: bool,
    /// A hash that keeps union members distinct if they differ only in annotations.
    pub(super) annotations: u64,
}

impl From<Kind> for Node {
    fn from(kind: Kind) -> Self {
        Self {
            kind,
            ..Self::default()
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    #[default]
    Any,
    Never,
    /// An index into `Model::targets`.
    Reference(usize),
    Null,
    Boolean,
    /// Holds `multipleOf`.
    Number(Option<Number>),
    /// Holds `pattern`.
    String(Option<String>),
    Array(Box<Array>),
    Object(Box<Object>),
    /// Holds the result of `values::identity`, as does `Enum`.
    Const(String),
    Enum(BTreeSet<String>),
    Not(Id),
    /// Holds `if`, `then` and `else`.
    Conditional([Option<Id>; 3]),
    Combined(Combined),
}

impl Kind {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Never => "false",
            Self::Reference(_) => "$ref",
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
            Self::Const(_) => "const",
            Self::Enum(_) => "enum",
            Self::Not(_) => "not",
            Self::Conditional(_) => "if",
            Self::Combined(combined) => combined.operator.keyword(),
        }
    }

    /// Estimates the bytes that a comparison reads, without those of subschemas.
    pub(super) fn size(&self) -> usize {
        let size = |text: &String| text.len() + BYTES_PER_STEP;
        match self {
            Self::Const(text) | Self::String(Some(text)) => text.len(),
            Self::Enum(values) => values.iter().map(size).sum(),
            Self::Array(array) => array.tuple.len() * BYTES_PER_STEP,
            Self::Object(object) => object
                .properties
                .keys()
                .chain(object.dependent_schemas.keys())
                .chain(object.dependent_required.keys())
                .chain(object.dependent_required.values().flatten())
                .map(size)
                .sum(),
            _ => 0,
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Combined {
    pub(super) operator: Operator,
    pub(super) members: Vec<Id>,
    /// The members are the keywords of a single schema object.
    pub(super) implicit: bool,
    /// From draft 2019-09, Confluent compares the members of an implicit `allOf` as members of the enclosing combination.
    pub(super) flattened: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Operator {
    All,
    Any,
    One,
}

impl Operator {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Object {
    pub(super) properties: BTreeMap<String, Id>,
    pub(super) patterns: BTreeMap<String, Id>,
    pub(super) rest: Rest,
    pub(super) required: BTreeSet<String>,
    pub(super) names: Option<Id>,
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Id>,
}

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Array {
    /// The schema of every item, if there is no tuple.
    pub(super) items: Option<Id>,
    pub(super) tuple: Vec<Id>,
    pub(super) rest: Rest,
    /// `additionalItems` without a tuple affects only compatibility.
    pub(super) ignores_additional: bool,
    pub(super) unique: bool,
    pub(super) contains: Option<Id>,
    pub(super) contains_bounds: Vec<Bound>,
}

/// The schemas of undeclared properties or items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rest {
    pub(super) additional: Option<Id>,
    pub(super) unevaluated: Option<Id>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Bound {
    pub(super) keyword: &'static BoundKeyword,
    pub(super) limit: Number,
    pub(super) exclusive: bool,
}

/// A keyword and the compatibility rules against adding and tightening it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct BoundKeyword {
    pub(super) name: &'static str,
    /// How a valid number compares to the limit.
    pub(super) inside: Ordering,
    pub(super) added: &'static str,
    pub(super) tightened: &'static str,
}

const fn upper(name: &'static str, added: &'static str, tightened: &'static str) -> BoundKeyword {
    BoundKeyword {
        name,
        inside: Ordering::Less,
        added,
        tightened,
    }
}

const fn lower(name: &'static str, added: &'static str, tightened: &'static str) -> BoundKeyword {
    BoundKeyword {
        inside: Ordering::Greater,
        ..upper(name, added, tightened)
    }
}

pub(super) const STRING_BOUNDS: &[BoundKeyword] = &[
    upper("maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    lower("minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
];

pub(super) const NUMBER_BOUNDS: &[BoundKeyword] = &[
    upper("maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    lower("minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    upper(
        "exclusiveMaximum",
        "EXCLUSIVE_MAXIMUM_ADDED",
        "EXCLUSIVE_MAXIMUM_DECREASED",
    ),
    lower(
        "exclusiveMinimum",
        "EXCLUSIVE_MINIMUM_ADDED",
        "EXCLUSIVE_MINIMUM_INCREASED",
    ),
];

pub(super) const OBJECT_BOUNDS: &[BoundKeyword] = &[
    upper(
        "maxProperties",
        "MAX_PROPERTIES_ADDED",
        "MAX_PROPERTIES_DECREASED",
    ),
    lower(
        "minProperties",
        "MIN_PROPERTIES_ADDED",
        "MIN_PROPERTIES_INCREASED",
    ),
];

pub(super) const ARRAY_BOUNDS: &[BoundKeyword] = &[
    upper("maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    lower("minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
];

pub(super) const CONTAINS_BOUNDS: &[BoundKeyword] = &[
    upper(
        "maxContains",
        "MAX_CONTAINS_ADDED",
        "MAX_CONTAINS_DECREASED",
    ),
    lower(
        "minContains",
        "MIN_CONTAINS_ADDED",
        "MIN_CONTAINS_INCREASED",
    ),
];
