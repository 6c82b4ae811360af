//! A blocking client of Confluent's schema registry API, and the framing of records with a schema id.

mod rest;
mod settings;

use std::{collections::BTreeSet, time::Duration};

use seedlog_core::registry::Guid;
use seedlog_schema::{Dependency, Schema};
use serde_json::{Value, json};

use self::rest::Rest;
pub use self::{rest::RegistryError, settings::RegistrySettings};

const MAGIC: u8 = 0;
const REFERENCES_MAX: usize = 1000;
const REFERENCE_BYTES_MAX: usize = 32 << 20;

type Result<T> = std::result::Result<T, RegistryError>;

/// A schema as the API carries it.
#[derive(Clone, Debug)]
pub struct Definition {
    pub schema_type: String,
    pub text: String,
    pub references: Vec<Reference>,
}

#[derive(Clone, Debug)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// One version of a subject.
#[derive(Debug)]
pub struct Version {
    pub id: i32,
    pub number: i32,
    pub definition: Definition,
}

impl Definition {
    fn read(document: &Value) -> Result<Self> {
        let reference = |it: &Value| -> Result<Reference> {
            Ok(Reference {
                name: text(&it["name"])?,
                subject: text(&it["subject"])?,
                version: number(&it["version"])?,
            })
        };
        let references = document["references"].as_array().into_iter().flatten();
        Ok(Self {
            schema_type: document["schemaType"].as_str().unwrap_or("AVRO").to_owned(),
            text: text(&document["schema"])?,
            references: references.map(reference).collect::<Result<_>>()?,
        })
    }

    pub fn references_json(&self) -> Value {
        let references = self.references.iter();
        references
            .map(|it| json!({ "name": it.name, "subject": it.subject, "version": it.version }))
            .collect()
    }

    fn request(&self) -> Value {
        let mut request = json!({ "schemaType": self.schema_type, "schema": self.text });
        if !self.references.is_empty() {
            request["references"] = self.references_json();
        }
        request
    }
}

#[derive(Debug)]
pub struct RegistryClient(Rest);

impl RegistryClient {
    /// `urls` is comma-separated. A request waits up to `timeout` for each.
    pub fn new(urls: &str, settings: &RegistrySettings, timeout: Duration) -> Result<Self> {
        Rest::new(urls, settings, timeout)
            .map(Self)
            .map_err(RegistryError::new)
    }

    pub fn subjects(&self) -> Result<Vec<String>> {
        list(&self.0.call("/subjects", None)?, text)
    }

    pub fn versions(&self, subject: &str) -> Result<Vec<i32>> {
        list(&self.0.call(&versions_path(subject), None)?, number)
    }

    /// Returns a version, by default the latest.
    pub fn version(&self, subject: &str, version: Option<i32>) -> Result<Version> {
        let document = self.0.call(&version_path(subject, version), None)?;
        Ok(Version {
            id: number(&document["id"])?,
            number: number(&document["version"])?,
            definition: Definition::read(&document)?,
        })
    }

    /// Returns `None` if the registry does not know the id.
    pub fn by_id(&self, id: i32) -> Result<Option<Definition>> {
        self.find(&format!("/schemas/ids/{id}"))
    }

    /// Returns `None` if the registry does not know the GUID.
    pub fn by_guid(&self, guid: Guid) -> Result<Option<Definition>> {
        self.find(&format!("/schemas/guids/{guid}"))
    }

    fn find(&self, path: &str) -> Result<Option<Definition>> {
        const SCHEMA_NOT_FOUND: i64 = 40403;
        match self.0.call(path, None) {
            Err(error) if error.code == Some(SCHEMA_NOT_FOUND) => Ok(None),
            document => Definition::read(&document?).map(Some),
        }
    }

    /// Returns the schema's id.
    pub fn register(&self, subject: &str, definition: &Definition) -> Result<i32> {
        let response = self
            .0
            .call(&versions_path(subject), Some(&definition.request()))?;
        number(&response["id"])
    }

    /// Returns whether a schema is compatible, and the reasons if not. Without a version, the subject's level selects the versions.
    pub fn check(
        &self,
        subject: &str,
        version: Option<i32>,
        definition: &Definition,
    ) -> Result<(bool, Vec<String>)> {
        let request = definition.request();
        let call = |path: String| {
            self.0.call(
                &format!("/compatibility{path}?verbose=true"),
                Some(&request),
            )
        };
        let response = match version.is_none().then(|| call(versions_path(subject))) {
            // Some registries can only check against one version.
            None
            | Some(Err(RegistryError {
                status: Some(404 | 405),
                ..
            })) => call(version_path(subject, version))?,
            Some(response) => response?,
        };
        let is_compatible = response["is_compatible"].as_bool().ok_or_else(malformed)?;
        Ok((
            is_compatible,
            list(&response["messages"], text).unwrap_or_default(),
        ))
    }

    /// Fetches a schema's references and parses it. The thread needs [`seedlog_schema::STACK_BYTES`].
    pub fn parse(&self, definition: &Definition) -> Result<Schema> {
        let mut resolved = Resolved::default();
        self.resolve(definition, &mut resolved)?;
        Schema::parse(
            &definition.schema_type,
            &definition.text,
            &resolved.dependencies,
        )
        .map_err(|error| RegistryError::new(format!("invalid schema: {error}")))
    }

    fn resolve(&self, definition: &Definition, resolved: &mut Resolved) -> Result<()> {
        for reference in &definition.references {
            if !resolved.names.insert(reference.name.clone()) {
                continue;
            }
            // Old records can refer to soft-deleted versions.
            let path = version_path(&reference.subject, Some(reference.version)) + "?deleted=true";
            let target = Definition::read(&self.0.call(&path, None)?)?;
            resolved.bytes += target.request().to_string().len();
            if resolved.names.len() > REFERENCES_MAX || resolved.bytes > REFERENCE_BYTES_MAX {
                return Err(RegistryError::new(format!(
                    "the references exceed the limit of {REFERENCES_MAX} schemas or {REFERENCE_BYTES_MAX} bytes"
                )));
            }
            self.resolve(&target, resolved)?;
            resolved.dependencies.push(Dependency {
                name: reference.name.clone(),
                text: target.text,
            });
        }
        Ok(())
    }
}

#[derive(Default)]
struct Resolved {
    /// Includes those in progress, which ends a cycle.
    names: BTreeSet<String>,
    bytes: usize,
    dependencies: Vec<Dependency>,
}

pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[MAGIC][..], &id.to_be_bytes()[..], payload].concat()
}

/// Returns the schema id and the payload of a key or value that looks framed.
pub fn unframe(field: &[u8]) -> Option<(i32, &[u8])> {
    let (id, payload) = field.strip_prefix(&[MAGIC])?.split_first_chunk::<4>()?;
    let id = i32::from_be_bytes(*id);
    (id > 0).then_some((id, payload))
}

fn versions_path(subject: &str) -> String {
    let subject: String = form_urlencoded::byte_serialize(subject.as_bytes()).collect();
    format!("/subjects/{}/versions", subject.replace('+', "%20"))
}

fn version_path(subject: &str, version: Option<i32>) -> String {
    let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
    format!("{}/{version}", versions_path(subject))
}

fn text(value: &Value) -> Result<String> {
    value.as_str().map(str::to_owned).ok_or_else(malformed)
}

fn number(value: &Value) -> Result<i32> {
    value
        .as_i64()
        .and_then(|it| i32::try_from(it).ok())
        .ok_or_else(malformed)
}

fn list<T>(value: &Value, item: fn(&Value) -> Result<T>) -> Result<Vec<T>> {
    value
        .as_array()
        .ok_or_else(malformed)?
        .iter()
        .map(item)
        .collect()
}

fn malformed() -> RegistryError {
    RegistryError::new("the response is not that of a schema registry; check --schema-registry")
}
