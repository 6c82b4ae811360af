//! Converts JSON to a datum.
//!
//! As in Avro's JSON encoding, bytes are strings of U+0000 to U+00FF. The value of a union is bare, or wrapped in
//! an object whose only key names the branch.

use apache_avro::types::Value as Datum;
use serde_json::{Map, Value};

use super::{
    layout::{check_record_depth, tuple},
    logical::Logical,
    text::non_finite,
    types::{Id, Kind, Type, Types, charge},
};
use crate::{
    Error,
    limits::Budget,
    numbers::{Rounded, keeps},
};

pub(super) fn to_datum(types: &Types, value: &Value, rounded: &Rounded) -> Result<Datum, Error> {
    let mut encoder = Encoder {
        types,
        rounded,
        in_default: false,
        budget: Budget::default(),
    };
    encoder
        .value(types.root, value, 0)
        .map_err(|failure| match failure {
            Failure::Limit(error) => error,
            Failure::Mismatch { path, reason } => Error::new(format!("${path}: {reason}")),
        })
}

/// Returns whether a type takes this kind of JSON value, whatever its content.
pub(super) fn takes(node: &Type, value: &Value) -> bool {
    match node.kind {
        Kind::Null => value.is_null(),
        Kind::Boolean => value.is_boolean(),
        Kind::Int | Kind::Long => value.is_i64(),
        Kind::Float | Kind::Double => number(value).is_some(),
        Kind::Bytes | Kind::String | Kind::Fixed(_) | Kind::Enum { .. } => value.is_string(),
        Kind::Array(_) => value.is_array(),
        Kind::Map(_) | Kind::Record { .. } => value.is_object(),
        Kind::Union(_) => true,
    }
}

pub(super) fn takes_as_logical(node: &Type, value: &Value) -> bool {
    Logical::of(node).is_some_and(|it| it.takes(value))
}

pub(super) fn unwrapped<'a>(branch: &Type, value: &'a Value) -> Option<&'a Value> {
    value
        .as_object()
        .filter(|object| object.len() == 1)?
        .get(&branch.name)
}

enum Failure {
    Limit(Error),
    /// Another branch of a union may still fit.
    Mismatch {
        path: String,
        reason: String,
    },
}

impl Failure {
    fn new(reason: String) -> Self {
        Self::Mismatch {
            path: String::new(),
            reason,
        }
    }

    fn expected(node: &Type, value: &Value) -> Self {
        let found = match value {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            Value::String(text) => format!("\"{text:.40}\""),
            _ => value.to_string(),
        };
        let expected = match node.kind {
            Kind::Bytes => "characters up to U+00FF".to_owned(),
            Kind::Fixed(size) => format!("{size} characters up to U+00FF"),
            Kind::Union(_) => "a branch of the union".to_owned(),
            _ => node.label(),
        };
        let expected = Logical::of(node).map_or(expected, Logical::label);
        Self::new(format!("expected {expected}, found {found}"))
    }

    fn inside(mut self, key: &str) -> Self {
        if let Self::Mismatch { path, .. } = &mut self {
            *path = format!(".{key:.100}{path}");
        }
        self
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Limit(error)
    }
}

struct Encoder<'a> {
    types: &'a Types,
    rounded: &'a Rounded,
    /// A default has no wrapped unions or logical types, may have unknown fields, and may be rounded.
    in_default: bool,
    budget: Budget,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, value: &Value, depth: usize) -> Result<Datum, Failure> {
        check_record_depth(depth)?;
        let node = &self.types[id];
        charge(&mut self.budget, value.as_str().unwrap_or_default())?;
        match (&node.kind, value) {
            (Kind::Union(branches), _) => self.union(node, branches, value, depth),
            (Kind::Record { .. }, Value::Object(members)) => self.record(node, members, depth + 1),
            (Kind::Array(id), Value::Array(items)) => {
                let items = items.iter().enumerate().map(|(index, item)| {
                    self.value(*id, item, depth + 1)
                        .map_err(|failure| failure.inside(&index.to_string()))
                });
                items.collect::<Result<_, _>>().map(Datum::Array)
            }
            (Kind::Map(id), Value::Object(members)) => {
                let mut entries = Vec::new();
                for (key, member) in members {
                    charge(&mut self.budget, key)?;
                    let datum = self
                        .value(*id, member, depth + 1)
                        .map_err(|failure| failure.inside(key))?;
                    entries.push(tuple([Datum::String(key.clone()), datum]));
                }
                Ok(tuple([Datum::Array(entries)]))
            }
            _ => self.scalar(node, value),
        }
    }

    fn scalar(&mut self, node: &Type, value: &Value) -> Result<Datum, Failure> {
        let logical = Logical::of(node).filter(|it| !self.in_default && it.takes(value));
        let datum = match logical {
            Some(_) if self.rounded.contains(value) => {
                return Err(Failure::new(
                    "a decimal with so many digits must be a string".to_owned(),
                ));
            }
            Some(logical) => logical.encode(&node.kind, value),
            None => scalar(node, value),
        };
        let Some(datum) = datum else {
            charge(&mut self.budget, &node.name)?;
            return Err(Failure::expected(node, value));
        };
        let is_kept = match datum {
            _ if self.in_default || !value.is_number() => true,
            Datum::Float(float) => keeps(float, &value.to_string()),
            Datum::Double(double) => value.is_f64() || keeps(double, &value.to_string()),
            _ => true,
        };
        let rounds = || Failure::new(format!("a {} would round {value}", node.name));
        is_kept.then_some(datum).ok_or_else(rounds)
    }

    fn record(
        &mut self,
        node: &Type,
        members: &Map<String, Value>,
        depth: usize,
    ) -> Result<Datum, Failure> {
        for key in members.keys() {
            charge(&mut self.budget, key)?;
            if !self.in_default && !node.positions.contains_key(key) {
                return Err(Failure::new("unknown field".to_owned()).inside(key));
            }
        }
        let mut data = Vec::new();
        for field in node.fields() {
            let datum = match (members.get(&field.name), &field.default) {
                (Some(member), _) => self.value(field.id, member, depth),
                (None, Some((_, default))) => {
                    let outer = std::mem::replace(&mut self.in_default, true);
                    let datum = self.value(field.id, default, depth);
                    self.in_default = outer;
                    datum
                }
                (None, None) => Err(Failure::new("missing field without a default".to_owned())),
            };
            data.push(datum.map_err(|failure| failure.inside(&field.name))?);
        }
        Ok(tuple(data))
    }

    fn union(
        &mut self,
        node: &Type,
        branches: &[Id],
        value: &Value,
        depth: usize,
    ) -> Result<Datum, Failure> {
        let mut candidates = Vec::new();
        for (index, &id) in (0..).zip(branches) {
            let branch = &self.types[id];
            charge(&mut self.budget, &branch.name)?;
            if !self.in_default
                && let Some(inner) = unwrapped(branch, value)
            {
                candidates.push((0, index, id, inner));
            }
            if takes(branch, value) {
                // A branch that may round the value comes after one that keeps it.
                let rank = match branch.kind {
                    Kind::Float if !self.in_default => 3,
                    Kind::Double if !self.in_default => 2,
                    _ => 1,
                };
                candidates.push((rank, index, id, value));
            } else if takes_as_logical(branch, value) {
                candidates.push((4, index, id, value));
            }
        }
        candidates.sort_by_key(|candidate| candidate.0);
        let mut first = None;
        for (_, index, id, value) in candidates {
            match self.value(id, value, depth) {
                Err(failure @ Failure::Mismatch { .. }) => first = first.or(Some(failure)),
                result => return result.map(|datum| Datum::Union(index, Box::new(datum))),
            }
        }
        Err(first.unwrap_or_else(|| Failure::expected(node, value)))
    }
}

fn scalar(node: &Type, value: &Value) -> Option<Datum> {
    let bytes =
        || -> Option<Vec<u8>> { value.as_str()?.chars().map(|c| c.try_into().ok()).collect() };
    Some(match node.kind {
        Kind::Null if value.is_null() => Datum::Null,
        Kind::Boolean => Datum::Boolean(value.as_bool()?),
        Kind::Int => Datum::Int(value.as_i64()?.try_into().ok()?),
        Kind::Long => Datum::Long(value.as_i64()?),
        Kind::Float => Datum::Float(
            number(value)
                .map(|wide| wide as f32)
                .filter(|narrow| narrow.is_finite() || value.is_string())?,
        ),
        Kind::Double => Datum::Double(number(value)?),
        Kind::String => Datum::String(value.as_str()?.to_owned()),
        Kind::Bytes => Datum::Bytes(bytes()?),
        Kind::Fixed(size) => Datum::Fixed(size, bytes().filter(|bytes| bytes.len() == size)?),
        Kind::Enum { .. } => tuple([Datum::Long(*node.positions.get(value.as_str()?)? as i64)]),
        _ => return None,
    })
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| non_finite(value))
}
