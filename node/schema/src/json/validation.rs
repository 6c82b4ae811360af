//! Validates a record. `format` and patterns that cannot be compiled are not enforced.

use std::{collections::BTreeSet, fmt::Display, mem};

use serde_json::{Map, Number, Value};

use super::{
    model::{Array, Bound, Combined, Id, Kind, Model, Object, Operator},
    traversal::{Path, Work},
    values::{identity, is_integer, is_multiple, order},
};
use crate::Error;

pub(super) fn validate(model: &Model, value: &Value) -> Result<(), Error> {
    let mut validator = Validator {
        model,
        work: Work::default(),
        probing: false,
    };
    validator
        .child(model.root, value, Path::root(&""))
        .map_err(|failure| match failure {
            Failure::Invalid(message) => Error::new(message),
            Failure::Limit(error) => error,
        })
}

enum Failure {
    /// The message is empty while probing.
    Invalid(String),
    Limit(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Limit(error)
    }
}

type Checked<T = ()> = Result<T, Failure>;

/// The positions of the properties or items that a schema has evaluated.
type Seen = BTreeSet<usize>;

struct Validator<'a> {
    model: &'a Model,
    work: Work,
    /// An alternative is being tried, so a failure needs no message.
    probing: bool,
}

impl Validator<'_> {
    fn require(&self, holds: bool, path: Path<'_>, text: impl Display) -> Checked {
        match (holds, self.probing) {
            (true, _) => Ok(()),
            (false, true) => Err(Failure::Invalid(String::new())),
            (false, false) => Err(Failure::Invalid(format!("the value at {path} {text}"))),
        }
    }

    fn child(&mut self, id: Id, value: &Value, path: Path<'_>) -> Checked {
        self.check(id, value, path, &mut Seen::new())
    }

    /// Applies another schema object to the same value. It cannot observe `seen`, but adds to it on success.
    fn apply(&mut self, id: Id, value: &Value, path: Path<'_>, seen: &mut Seen) -> Checked {
        let mut inner = Seen::new();
        self.check(id, value, path, &mut inner)?;
        self.work.scan(inner.len() * size_of::<usize>())?;
        seen.extend(inner);
        Ok(())
    }

    fn probe(&mut self, check: impl FnOnce(&mut Self) -> Checked) -> Checked<bool> {
        let before = mem::replace(&mut self.probing, true);
        let result = check(self);
        self.probing = before;
        match result {
            Err(Failure::Invalid(_)) => Ok(false),
            result => result.map(|()| true),
        }
    }

    fn identity(&mut self, value: &Value) -> Checked<String> {
        let text = identity(value);
        // Copying a tree costs more than reading text.
        self.work.scan(text.len() * 4)?;
        Ok(text)
    }

    fn check(&mut self, id: Id, value: &Value, path: Path<'_>, seen: &mut Seen) -> Checked {
        let path = path.deeper();
        self.work.step(path)?;
        let node = &self.model.nodes[id];
        if let Some(name) = node.type_name {
            self.require(
                has_type(value, name),
                path,
                format_args!("must be of type {name}"),
            )?;
        }
        match (&node.kind, value) {
            (Kind::Never, _) => self.require(false, path, "is not allowed"),
            (Kind::Reference(index), _) => {
                self.apply(self.model.targets[*index], value, path, seen)
            }
            (Kind::Combined(combined), _) => self.combined(combined, value, path, seen),
            (Kind::Const(constant), _) => {
                let equal = self.identity(value)? == *constant;
                self.require(equal, path, format_args!("must be {constant}"))
            }
            (Kind::Enum(values), _) => {
                let listed = values.contains(&self.identity(value)?);
                self.require(listed, path, "is not in the enum")
            }
            (Kind::Not(excluded), _) => {
                let matches = self.probe(|this| this.child(*excluded, value, path))?;
                self.require(!matches, path, "matches the schema under 'not'")
            }
            (Kind::Conditional([Some(condition), then, otherwise]), _) => {
                let holds = self.probe(|this| this.apply(*condition, value, path, seen))?;
                let branch = if holds { then } else { otherwise };
                branch.map_or(Ok(()), |id| self.apply(id, value, path, seen))
            }
            (Kind::Number(divisor), Value::Number(number)) => {
                if let Some(divisor) = divisor {
                    let text = format_args!("must be a multiple of {divisor}");
                    self.require(is_multiple(number, divisor), path, text)?;
                }
                self.bounds(&node.bounds, number, path)
            }
            (Kind::String(pattern), Value::String(text)) => {
                self.work.scan(text.len())?;
                if let Some(pattern) = pattern
                    && let Some(matches) = self.work.matches(pattern, text)?
                {
                    self.require(matches, path, format_args!("must match {pattern}"))?;
                }
                self.bounds(&node.bounds, &text.chars().count().into(), path)
            }
            (Kind::Array(array), Value::Array(items)) => {
                self.bounds(&node.bounds, &items.len().into(), path)?;
                self.items(array, items, path, seen)
            }
            (Kind::Object(object), Value::Object(members)) => {
                self.bounds(&node.bounds, &members.len().into(), path)?;
                for name in members.keys() {
                    self.work.scan(name.len())?;
                    if let Some(&id) = object.dependent_schemas.get(name) {
                        self.apply(id, value, path, seen)?;
                    }
                }
                self.properties(object, members, path, seen)
            }
            _ => Ok(()),
        }
    }

    fn bounds(&self, bounds: &[Bound], number: &Number, path: Path<'_>) -> Checked {
        bounds.iter().try_for_each(|bound| {
            let order = order(number, &bound.limit);
            let holds = order == bound.keyword.inside || (order.is_eq() && !bound.exclusive);
            let text = format_args!("violates {} {}", bound.keyword.name, bound.limit);
            self.require(holds, path, text)
        })
    }

    fn combined(
        &mut self,
        combined: &Combined,
        value: &Value,
        path: Path<'_>,
        seen: &mut Seen,
    ) -> Checked {
        let Combined {
            operator, members, ..
        } = combined;
        let check = if combined.implicit {
            Self::check
        } else {
            Self::apply
        };
        if *operator == Operator::All {
            return members
                .iter()
                .try_for_each(|id| check(self, *id, value, path, seen));
        }
        // If the type selects one member, as in an optional field, that member's error is the most precise.
        self.work.scan(size_of_val(members.as_slice()))?;
        let mut members = members.clone();
        members.retain(|id| {
            self.model.nodes[*id]
                .type_name
                .is_none_or(|name| has_type(value, name))
        });
        if let [only] = members[..] {
            return check(self, only, value, path, seen);
        }
        let mut count = 0;
        for id in members {
            count += usize::from(self.probe(|this| check(this, id, value, path, seen))?);
        }
        self.require(count > 0, path, "matches none of the alternatives")?;
        self.require(
            count == 1 || *operator == Operator::Any,
            path,
            "matches several alternatives of oneOf",
        )
    }

    fn items(
        &mut self,
        array: &Array,
        items: &[Value],
        path: Path<'_>,
        seen: &mut Seen,
    ) -> Checked {
        let additional = array.rest.additional.filter(|_| !array.ignores_additional);
        let mut distinct = BTreeSet::new();
        let mut contained = 0_usize;
        for (index, item) in items.iter().enumerate() {
            let path = path.join(&index);
            self.work.step(path)?;
            if array.unique {
                let is_new = distinct.insert(self.identity(item)?);
                self.require(is_new, path, "violates uniqueItems")?;
            }
            if let Some(id) = array.contains
                && self.probe(|this| this.child(id, item, path))?
            {
                contained += 1;
                seen.insert(index);
            }
            let declared = array.tuple.get(index).copied().or(array.items);
            let unevaluated = array.rest.unevaluated.filter(|_| !seen.contains(&index));
            if let Some(id) = declared.or(additional).or(unevaluated) {
                self.child(id, item, path)?;
                seen.insert(index);
            }
        }
        if array.contains.is_some() && array.contains_bounds.is_empty() {
            self.require(contained > 0, path, "has no item that matches 'contains'")?;
        }
        self.bounds(&array.contains_bounds, &contained.into(), path)
    }

    fn properties(
        &mut self,
        object: &Object,
        members: &Map<String, Value>,
        path: Path<'_>,
        seen: &mut Seen,
    ) -> Checked {
        let dependent = members
            .keys()
            .filter_map(|name| object.dependent_required.get(name));
        for name in object.required.iter().chain(dependent.flatten()) {
            self.work.scan(name.len())?;
            self.require(members.contains_key(name), path.join(name), "is required")?;
        }
        for (index, (name, value)) in members.iter().enumerate() {
            let path = path.join(name);
            if let Some(id) = object.names {
                let valid = self.probe(|this| this.child(id, &name.as_str().into(), path))?;
                self.require(valid, path, "has a name that violates propertyNames")?;
            }
            let mut matched = false;
            for (pattern, &id) in &object.patterns {
                let matches = self.work.matches(pattern, name)?;
                matched |= matches != Some(false);
                if matches == Some(true) {
                    self.child(id, value, path)?;
                }
            }
            let unevaluated = object.rest.unevaluated.filter(|_| !seen.contains(&index));
            let rest = object.rest.additional.or(unevaluated).filter(|_| !matched);
            let schema = object.properties.get(name).copied().or(rest);
            if let Some(id) = schema {
                self.child(id, value, path)?;
            }
            if matched || schema.is_some() {
                seen.insert(index);
            }
        }
        Ok(())
    }
}

fn has_type(value: &Value, name: &str) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && is_integer(number)),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}
