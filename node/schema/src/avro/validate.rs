//! The checks of names and defaults that a new registration must pass.

use serde_json::Value;
use unicode_ident::{is_xid_continue, is_xid_start};

use super::{
    text::non_finite,
    types::{Field, Id, Kind, Types, charge, split},
};
use crate::{Error, limits::Budget};

pub(super) fn validate(types: &Types, with_defaults: bool) -> Result<(), Error> {
    types.deferred.clone().map_or(Ok(()), Err)?;
    let mut defaults = Defaults {
        types,
        budget: Budget::default(),
    };
    for node in types.all.iter().filter(|node| node.is_named()) {
        let owner = &node.name;
        let check = |name: &str| check_name(name, owner);
        // Avro before 1.12 did not check namespaces, and change-capture tools put hyphens there.
        check(split(owner).1)?;
        node.attributes
            .aliases
            .iter()
            .try_for_each(|alias| check(split(alias).1))?;
        if let Kind::Enum { symbols, default } = &node.kind {
            symbols.iter().try_for_each(|symbol| check(symbol))?;
            if let Some(default) = default
                && !symbols.contains(default)
            {
                return Err(Error::new(format!(
                    "the default {default:?} is not a symbol of {owner}"
                )));
            }
        }
        for field in node.fields() {
            check(&field.name)?;
            if with_defaults
                && let Some((default, _)) = &field.default
                && !defaults.has_valid_default(field, 0)?
            {
                let (name, expected) = (&field.name, types[field.id].label());
                return Err(Error::new(format!(
                    "invalid default of field {owner}.{name}: expected {expected}, found {default}"
                )));
            }
        }
    }
    Ok(())
}

/// The specification allows only ASCII, but Java's Avro takes the letters and digits of every script.
fn check_name(name: &str, owner: &str) -> Result<(), Error> {
    let may_start = |c: char| c == '_' || is_letter(c);
    if name.starts_with(may_start) && name.chars().all(|c| may_start(c) || is_digit(c)) {
        return Ok(());
    }
    Err(Error::new(format!(
        "the name {name:?} in {owner} must consist of letters, digits and _, and not start with a digit"
    )))
}

/// Java's `isLetter` of one UTF-16 unit. Rust's own test also takes vowel signs and Roman numerals.
fn is_letter(c: char) -> bool {
    c.len_utf16() == 1 && is_xid_start(c) && c.is_alphabetic() && !c.is_numeric()
}

fn is_digit(c: char) -> bool {
    c.len_utf16() == 1 && c.is_numeric() && is_xid_continue(c) && !is_xid_start(c)
}

struct Defaults<'a> {
    types: &'a Types,
    budget: Budget,
}

impl Defaults<'_> {
    fn has_valid_default(&mut self, field: &Field, depth: usize) -> Result<bool, Error> {
        let Some((_, value)) = &field.default else {
            return Ok(false);
        };
        Ok(
            self.types[field.id].is_floating() && non_finite(value).is_some()
                || self.fits(field.id, value, depth)?,
        )
    }

    /// Java checks neither an enum's symbol nor a fixed's size here.
    fn fits(&mut self, id: Id, value: &Value, depth: usize) -> Result<bool, Error> {
        self.budget.step(depth)?;
        let depth = depth + 1;
        match (&self.types[id].kind, value) {
            (Kind::Null, Value::Null)
            | (Kind::Boolean, Value::Bool(_))
            | (Kind::Float | Kind::Double, Value::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Fixed(_) | Kind::Enum { .. }, Value::String(_)) => {
                Ok(true)
            }
            (Kind::Int, _) => Ok(value
                .as_i64()
                .is_some_and(|number| i32::try_from(number).is_ok())),
            (Kind::Long, _) => Ok(value.is_i64()),
            (Kind::Array(id), Value::Array(items)) => {
                all(items.iter().map(|item| self.fits(*id, item, depth)))
            }
            (Kind::Map(id), Value::Object(entries)) => {
                all(entries.values().map(|item| self.fits(*id, item, depth)))
            }
            (Kind::Union(ids), _) => ids
                .iter()
                .map(|&id| self.fits(id, value, depth))
                .find(|fits| *fits != Ok(false))
                .unwrap_or(Ok(false)),
            (Kind::Record { fields, .. }, Value::Object(members)) => {
                all(fields.iter().map(|field| {
                    charge(&mut self.budget, &field.name)?;
                    match members.get(&field.name) {
                        Some(member) => self.fits(field.id, member, depth),
                        None => self.has_valid_default(field, depth),
                    }
                }))
            }
            _ => Ok(false),
        }
    }
}

fn all(mut results: impl Iterator<Item = Result<bool, Error>>) -> Result<bool, Error> {
    results
        .find(|result| *result != Ok(true))
        .unwrap_or(Ok(true))
}
