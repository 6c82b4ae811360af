//! Avro, Protobuf and JSON Schema: parsing, canonical forms, compatibility and record encoding.
//!
//! Every function is pure and bounded. None reads a file or fetches a URL.
//!
//! This crate is internal: any release may change it.

mod avro;
mod json;
mod limits;
mod numbers;
mod protobuf;
#[cfg(test)]
mod tests;
mod verdict;

use serde_json::Value;

pub(crate) use self::limits::DEPTH_MAX;
use self::numbers::Rounded;
pub use self::{
    limits::{SCHEMA_BYTES_MAX, STACK_BYTES},
    verdict::{Error, Incompatibility},
};

/// A schema that another one refers to.
#[derive(Clone, Debug)]
pub struct Dependency {
    /// An Avro type name, a Protobuf import path or the target of a JSON `$ref`.
    pub name: String,
    /// The schema.
    pub text: String,
}

/// A parsed schema with its dependencies.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Box<avro::Schema>),
    Json(Box<json::Schema>),
    Protobuf(Box<protobuf::Schema>),
}

impl Schema {
    /// The values of the REST API's `schemaType`.
    pub const TYPES: [&str; 3] = ["JSON", "PROTOBUF", "AVRO"];

    /// Parses a schema. `dependencies` includes the indirect ones, each before the schemas that refer to it.
    pub fn parse(
        schema_type: &str,
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<Self, Error> {
        limits::check_size(text)?;
        Ok(Self(match schema_type {
            "AVRO" => Parsed::Avro(Box::new(avro::Schema::parse(text, dependencies)?)),
            "JSON" => Parsed::Json(Box::new(json::Schema::parse(text, dependencies)?)),
            "PROTOBUF" => Parsed::Protobuf(Box::new(protobuf::Schema::parse(text, dependencies)?)),
            _ => return Err(Error::new(format!("unknown schema type {schema_type:.40}"))),
        }))
    }

    /// Applies the checks that only a new registration must pass, because other registries have stored such schemas.
    ///
    /// Invalid Avro field defaults are common, so they fail only with `normalize`, as in Confluent's registry before 8.2.
    pub fn validate(&self, normalize: bool) -> Result<(), Error> {
        match &self.0 {
            Parsed::Avro(schema) => schema.validate(normalize),
            Parsed::Json(schema) => schema.validate(),
            Parsed::Protobuf(schema) => schema.validate(),
        }
    }

    /// Returns the text that identifies the schema. It ignores layout and, with `normalize`, any order without meaning.
    #[must_use]
    pub fn canonical(&self, normalize: bool) -> String {
        match &self.0 {
            Parsed::Avro(schema) => schema.canonical(normalize),
            Parsed::Json(schema) => schema.canonical(normalize),
            Parsed::Protobuf(schema) => schema.canonical(normalize),
        }
    }

    /// Returns a text that two schemas share only if the id of either may label the records of both.
    #[must_use]
    pub fn identity(&self, normalize: bool) -> String {
        // The order of JSON keys never distinguishes two schemas.
        match &self.0 {
            Parsed::Avro(schema) => schema.identity(),
            Parsed::Json(schema) => schema.canonical(true),
            Parsed::Protobuf(schema) => schema.identity(normalize),
        }
    }

    /// Returns whether the sender's records count on message indexes that normalizing would move.
    #[must_use]
    pub fn needs_own_layout(&self) -> bool {
        matches!(&self.0, Parsed::Protobuf(schema) if schema.needs_own_layout())
    }

    /// Returns the form that the REST API's `format` names: `resolved` for Avro, `serialized` for Protobuf.
    #[must_use]
    pub fn formatted(&self, format: &str) -> Option<String> {
        match (&self.0, format) {
            (Parsed::Avro(schema), "resolved") => Some(schema.resolved()),
            (Parsed::Protobuf(schema), "serialized") => Some(schema.serialized()),
            _ => None,
        }
    }

    /// Returns why this schema cannot read the records of `writer`; nothing if it can.
    pub fn incompatibilities(&self, writer: &Self) -> Result<Vec<Incompatibility>, Error> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
                reader.incompatibilities(writer)
            }
            _ => Ok(vec![Incompatibility::new(
                "SCHEMA_TYPE_CHANGED",
                "/",
                "the schemas are of different types",
            )]),
        }
    }

    /// Encodes the part of a record that follows the schema id. `message` selects a Protobuf message; the default is the first.
    pub fn encode(&self, value: &Value, message: Option<&str>) -> Result<Vec<u8>, Error> {
        match &self.0 {
            Parsed::Avro(schema) => schema.encode(value),
            Parsed::Json(schema) => schema.encode(value),
            Parsed::Protobuf(schema) => schema.encode(value, message),
        }
    }

    /// Like [`Self::encode`], from text. Fails rather than change a number that a [`Value`] cannot hold.
    pub fn encode_text(&self, text: &str, message: Option<&str>) -> Result<Vec<u8>, Error> {
        let value = serde_json::from_str(text).map_err(Error::new)?;
        match &self.0 {
            Parsed::Avro(schema) => schema.encode_parsed(&value, &Rounded::find(text)?),
            Parsed::Json(schema) => {
                schema.encode(&value)?;
                json::minified(text).map(String::into_bytes)
            }
            Parsed::Protobuf(schema) => {
                Rounded::find(text)?;
                schema.encode(&value, message)
            }
        }
    }

    /// Like [`Self::decode`], to one line of JSON in which each number keeps its digits.
    pub fn decode_text(&self, payload: &[u8]) -> Result<String, Error> {
        match &self.0 {
            Parsed::Json(_) => json::minified(str::from_utf8(payload).map_err(Error::new)?),
            _ => Ok(self.decode(payload)?.to_string()),
        }
    }

    /// Decodes the part of a record that follows the schema id.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        match &self.0 {
            Parsed::Avro(schema) => schema.decode(payload),
            Parsed::Json(_) => serde_json::from_slice(payload).map_err(Error::new),
            Parsed::Protobuf(schema) => schema.decode(payload),
        }
    }
}
