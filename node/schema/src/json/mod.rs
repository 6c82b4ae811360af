//! JSON Schema, drafts 4 to 2020-12.

mod canonical;
mod compatibility;
mod compile;
mod content;
mod keywords;
mod model;
mod references;
#[cfg(test)]
mod tests;
mod traversal;
mod validation;
mod values;

use serde_json::Value;

pub(crate) use self::canonical::token;
use self::{canonical::Syntax, model::Model};
use crate::{Dependency, Error, Incompatibility};

#[derive(Debug)]
pub(crate) struct Schema {
    minified: String,
    sorted: String,
    /// Confluent imports any JSON text, so an invalid schema fails only the operations that interpret it.
    model: Result<Model, Error>,
}

impl Schema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Self, Error> {
        let syntax = Syntax::parse(text)?;
        Ok(Self {
            minified: syntax.text(false),
            sorted: syntax.text(true),
            model: compile::compile(text, dependencies),
        })
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        self.model().map(drop)
    }

    pub(crate) fn canonical(&self, normalize: bool) -> String {
        let text = if normalize {
            &self.sorted
        } else {
            &self.minified
        };
        text.clone()
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Result<Vec<Incompatibility>, Error> {
        compatibility::incompatibilities(self.model()?, writer.model()?)
    }

    pub(crate) fn encode(&self, value: &Value) -> Result<Vec<u8>, Error> {
        validation::validate(self.model()?, value)?;
        serde_json::to_vec(value).map_err(Error::new)
    }

    fn model(&self) -> Result<&Model, Error> {
        self.model.as_ref().map_err(Error::clone)
    }
}

/// Prints a record as a `Value` would, but with the digits of its numbers.
pub(crate) fn minified(text: &str) -> Result<String, Error> {
    Ok(Syntax::parse(text)?.text(true))
}
