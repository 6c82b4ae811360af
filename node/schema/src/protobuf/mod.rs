//! Protobuf schemas, from .proto text or a base64 `FileDescriptorProto`.
//!
//! Confluent stores schemas that protoc rejects, such as those with undeclared options or duplicate field numbers.
//! So only records and the values of custom options need a `DescriptorPool`, which applies protoc's checks.

mod builtin;
mod compatibility;
mod descriptor;
mod files;
mod lexer;
mod numbers;
mod options;
mod pool;
mod print;
mod record;
mod source;
#[cfg(test)]
mod tests;
mod tree;

use std::{collections::BTreeSet, sync::OnceLock};

use base64::{Engine, engine::general_purpose::STANDARD};
use prost_reflect::{DescriptorPool, prost_types::FileDescriptorProto};
use serde_json::Value;

use self::files::Files;
use crate::{Dependency, Error, Incompatibility, limits};

/// The file name that Confluent gives to a schema's descriptor.
const ROOT_NAME: &str = "default";

#[derive(Debug)]
pub(crate) struct Schema {
    /// The schema before name resolution.
    written: FileDescriptorProto,
    is_descriptor: bool,
    files: Files,
    pool: OnceLock<Result<DescriptorPool, Error>>,
}

impl Schema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<Self, Error> {
        let mut files = builtin::files()?;
        let mut seen = BTreeSet::new();
        for Dependency { name, text } in dependencies {
            // Options and the JSON mapping rely on the built-in declarations of the well-known types.
            let well_known = name.starts_with("google/protobuf/") && files.named(name).is_some();
            if !well_known && seen.insert((name, text)) {
                read(text, None)
                    .and_then(|file| files.add(name, file))
                    .map_err(|error| Error::new(format!("in {name:.200}: {error}")))?;
            }
        }
        let written = read(text, Some(&files))?;
        files.add(ROOT_NAME, written.clone())?;
        Ok(Self {
            written,
            is_descriptor: STANDARD.decode(text.trim()).is_ok(),
            files,
            pool: OnceLock::new(),
        })
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if let Some(name) = &self.files.root().undefined {
            return Err(Error::new(format!("type \"{name}\" is not defined")));
        }
        // The stored text must parse again, and it can be longer or deeper than the input.
        for normalize in [false, true] {
            source::prepare(&self.canonical(normalize))
                .map_err(|error| Error::new(format!("in canonical form, {error}")))?;
        }
        Ok(())
    }

    pub(crate) fn canonical(&self, normalize: bool) -> String {
        if normalize {
            print::file(&descriptor::with_normalized_options(&self.files), true)
        } else {
            print::file(&self.written, false)
        }
    }

    pub(crate) fn identity(&self, normalize: bool) -> String {
        let moved = tree::after_map_entries(&self.files.root().proto.message_type, "");
        format!("{moved:?}{}", self.canonical(normalize))
    }

    /// The clients that send a descriptor take their message indexes from it, whatever the registry stores.
    pub(crate) fn needs_own_layout(&self) -> bool {
        self.is_descriptor
            && !tree::after_map_entries(&self.files.root().proto.message_type, "").is_empty()
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(descriptor::encode(&self.files))
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Result<Vec<Incompatibility>, Error> {
        compatibility::compare(&self.files, &writer.files)
    }

    pub(crate) fn encode(&self, value: &Value, message: Option<&str>) -> Result<Vec<u8>, Error> {
        record::encode(&self.files, self.pool()?, value, message)
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        record::decode(&self.files, self.pool()?, payload)
    }

    fn pool(&self) -> Result<&DescriptorPool, Error> {
        self.pool
            .get_or_init(|| pool::for_records(&self.files))
            .as_ref()
            .map_err(Error::clone)
    }
}

/// Parses either input form. A descriptor keeps the custom options that it or `imports` declares; none without `imports`.
fn read(text: &str, imports: Option<&Files>) -> Result<FileDescriptorProto, Error> {
    limits::check_size(text)?;
    // Every declaration has a semicolon or a brace, so it is never valid base64.
    match STANDARD.decode(text.trim()) {
        Ok(bytes) => source::parse(&print::file(&descriptor::decode(&bytes, imports)?, false)),
        Err(_) => source::parse(text),
    }
}
