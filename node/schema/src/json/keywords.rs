//! Reads the keywords of one schema object according to its draft.

use std::{
    collections::BTreeSet,
    fmt::Display,
    hash::{DefaultHasher, Hash, Hasher},
    slice,
};

use serde_json::{Map, Value};

use super::{
    model::{Bound, BoundKeyword, NUMBER_BOUNDS, Node},
    references::Draft,
    traversal::Path,
    values::is_integer,
};
use crate::Error;

const TYPES: [&str; 7] = [
    "array", "boolean", "integer", "null", "number", "object", "string",
];

pub(super) struct Keywords<'a, 'p> {
    pub(super) members: &'a Map<String, Value>,
    pub(super) draft: Draft,
    pub(super) path: Path<'p>,
}

impl<'a> Keywords<'a, '_> {
    pub(super) fn is_modern(&self) -> bool {
        self.draft >= Draft::V2019
    }

    /// Returns a keyword's value, unless the keyword has no effect in this draft.
    pub(super) fn get(&self, keyword: &str) -> Option<&'a Value> {
        self.members.get(keyword).filter(|value| match keyword {
            "const" | "contains" | "propertyNames" => self.draft >= Draft::V6,
            "if" | "then" | "else" => self.draft >= Draft::V7,
            "$defs" | "$dynamicRef" | "$recursiveRef" | "prefixItems" => self.is_modern(),
            "dependentRequired" | "dependentSchemas" => self.is_modern(),
            "unevaluatedItems" | "unevaluatedProperties" => self.is_modern(),
            "dependencies" | "format" => !self.is_modern(),
            "additionalItems" => self.draft < Draft::V2020,
            // Confluent treats the following as absent.
            "default" => !(self.is_modern() && value.is_null()),
            "properties" | "patternProperties" => {
                !(self.is_modern() && value.as_object().is_some_and(Map::is_empty))
            }
            _ => true,
        })
    }

    pub(super) fn error(&self, keyword: &str, message: impl Display) -> Error {
        Error::new(format!("{}: {message}", self.path.join(&keyword)))
    }

    pub(super) fn read<T>(
        &self,
        keyword: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let error = || self.error(keyword, format!("expected {expected}"));
        self.get(keyword)
            .map(|value| convert(value).ok_or_else(error))
            .transpose()
    }

    pub(super) fn string(&self, keyword: &str) -> Result<Option<&'a str>, Error> {
        self.read(keyword, "a string", Value::as_str)
    }

    pub(super) fn entries(
        &self,
        keyword: &str,
    ) -> Result<impl Iterator<Item = (&'a String, &'a Value)>, Error> {
        let members = self.read(keyword, "an object", Value::as_object)?;
        Ok(members.into_iter().flatten())
    }

    pub(super) fn declared_types(&self) -> Result<BTreeSet<&'static str>, Error> {
        let names = match self.get("type") {
            Some(Value::Array(names)) => names.as_slice(),
            Some(name) => slice::from_ref(name),
            None => &[],
        };
        let known = |name: &Value| {
            let known = TYPES.into_iter().find(|known| name == known);
            known.ok_or_else(|| self.error("type", format!("unknown type {name}")))
        };
        names.iter().map(known).collect()
    }

    pub(super) fn implied_types(&self) -> BTreeSet<&'static str> {
        let implied = |keyword: &String| match keyword.as_str() {
            _ if self.get(keyword).is_none() => None,
            "format" | "maxLength" | "minLength" | "pattern" => Some("string"),
            "exclusiveMaximum" | "exclusiveMinimum" | "maximum" | "minimum" | "multipleOf" => {
                Some("number")
            }
            "additionalItems" | "contains" | "items" | "maxItems" | "minItems" | "prefixItems"
            | "unevaluatedItems" | "uniqueItems" => Some("array"),
            "additionalProperties"
            | "dependencies"
            | "dependentRequired"
            | "dependentSchemas"
            | "maxProperties"
            | "minProperties"
            | "patternProperties"
            | "properties"
            | "propertyNames"
            | "required"
            | "unevaluatedProperties" => Some("object"),
            _ => None,
        };
        self.members.keys().filter_map(implied).collect()
    }

    pub(super) fn bounds(&self, keywords: &'static [BoundKeyword]) -> Result<Vec<Bound>, Error> {
        let mut bounds = Vec::new();
        for keyword in keywords {
            let name = keyword.name;
            let mut exclusive = name.starts_with("exclusive");
            if self.draft == Draft::V4 {
                // In this draft the exclusive keywords are flags.
                let flag = match name {
                    _ if exclusive => continue,
                    "maximum" => self.read("exclusiveMaximum", "a boolean", Value::as_bool)?,
                    "minimum" => self.read("exclusiveMinimum", "a boolean", Value::as_bool)?,
                    _ => None,
                };
                exclusive = flag == Some(true);
            }
            let limit = match self.read(name, "a number", Value::as_number)? {
                Some(limit) if is_integer(limit) || keywords == NUMBER_BOUNDS => limit.clone(),
                Some(_) => return Err(self.error(name, "expected an integer")),
                None if name == "minContains" => 1.into(),
                None => continue,
            };
            bounds.push(Bound {
                keyword,
                limit,
                exclusive,
            });
        }
        Ok(bounds)
    }

    pub(super) fn annotate(&self, node: &mut Node) -> Result<(), Error> {
        let default = self.get("default");
        let connect_type = self.get("connect.type");
        node.has_default = default.is_some();
        node.is_connect_bytes = connect_type.is_some_and(|name| name == "bytes");
        let annotations = (
            self.string("title")?,
            self.string("description")?,
            self.string("format")?,
            default,
            connect_type,
        );
        if annotations != Default::default() {
            let mut hasher = DefaultHasher::new();
            annotations.hash(&mut hasher);
            node.annotations = hasher.finish();
        }
        Ok(())
    }
}
