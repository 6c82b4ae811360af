//! Avro schemas, with the behaviour of Java Avro 1.12.
//!
//! `apache-avro` drops attributes that identify a schema, and rejects names, defaults and forward references that
//! registries have stored. So names are resolved here, and the crate gets only the layout of the binary encoding.

mod compatibility;
mod decode;
mod encode;
mod layout;
mod logical;
mod print;
mod resolve;
#[cfg(test)]
mod tests;
mod text;
mod types;
mod validate;

use std::sync::OnceLock;

use serde_json::Value;

use self::{print::Form, types::Types};
use crate::{Dependency, Error, Incompatibility, limits, numbers::Rounded};

#[derive(Debug)]
pub(crate) struct Schema {
    types: Types,
    /// Built on first use, because the registry itself encodes no records.
    layout: OnceLock<Result<apache_avro::Schema, Error>>,
}

impl Schema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Self, Error> {
        let types = resolve::resolve(text, dependencies)?;
        types.check_nesting()?;
        // The canonical text must parse again, and it moves each definition to its first use.
        let canonical = print::print(&types, Form::Canonical);
        limits::check_avro_depth(canonical.depth())?;
        limits::check_size(&canonical.to_string())?;
        Ok(Self {
            types,
            layout: OnceLock::new(),
        })
    }

    pub(crate) fn validate(&self, with_defaults: bool) -> Result<(), Error> {
        validate::validate(&self.types, with_defaults)
    }

    pub(crate) fn canonical(&self, normalize: bool) -> String {
        let form = if normalize {
            Form::Normalized
        } else {
            Form::Canonical
        };
        print::print(&self.types, form).to_string()
    }

    pub(crate) fn identity(&self) -> String {
        print::print(&self.types, Form::Identity).to_string()
    }

    pub(crate) fn resolved(&self) -> String {
        print::print(&self.types, Form::Resolved).to_string()
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Result<Vec<Incompatibility>, Error> {
        compatibility::check(&self.types, &writer.types)
    }

    pub(crate) fn encode(&self, value: &Value) -> Result<Vec<u8>, Error> {
        self.encode_parsed(value, &Rounded::default())
    }

    pub(crate) fn encode_parsed(&self, value: &Value, rounded: &Rounded) -> Result<Vec<u8>, Error> {
        layout::write(
            self.layout()?,
            encode::to_datum(&self.types, value, rounded)?,
        )
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        decode::to_json(&self.types, layout::read(self.layout()?, payload)?)
    }

    fn layout(&self) -> Result<&apache_avro::Schema, Error> {
        self.layout
            .get_or_init(|| layout::parse(&self.types))
            .as_ref()
            .map_err(Error::clone)
    }
}
