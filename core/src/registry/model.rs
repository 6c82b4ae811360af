//! Schemas, subjects and their settings.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{Code, Error, annotations, contexts};

pub type Digest = [u8; 32];

/// Everything that an id names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    pub schema_type: String,
    pub text: String,
    pub references: Vec<Reference>,
    /// `metadata` and `ruleSet`, each with its JSON text. Only clients run the rules.
    pub annotations: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl Content {
    /// Reads the fields that a record and a REST request share.
    pub fn from_json(object: &Value) -> Option<Self> {
        let present = |name: &str| object.get(name).filter(|it| !it.is_null());
        let reference = |it: &Value| {
            Some(Reference {
                name: it["name"].as_str()?.to_owned(),
                subject: it["subject"].as_str()?.to_owned(),
                version: it["version"]
                    .as_i64()
                    .or_else(|| it["version"].as_str()?.parse().ok())?
                    .try_into()
                    .ok()?,
            })
        };
        let annotation = |name: &str| Some((name.to_owned(), present(name)?.to_string()));
        Some(Self {
            schema_type: present("schemaType")
                .map_or(Some("AVRO"), Value::as_str)?
                .to_owned(),
            text: object["schema"].as_str()?.to_owned(),
            references: match present("references") {
                Some(list) => list
                    .as_array()?
                    .iter()
                    .map(reference)
                    .collect::<Option<_>>()?,
                None => Vec::new(),
            },
            annotations: annotations::NAMES
                .into_iter()
                .filter_map(annotation)
                .collect(),
        })
    }

    /// Omits the fields that have their default.
    pub fn to_json(&self) -> Value {
        let mut object = json!({ "schema": self.text });
        if self.schema_type != "AVRO" {
            object["schemaType"] = json!(self.schema_type);
        }
        if !self.references.is_empty() {
            object["references"] = json!(self.references);
        }
        for (name, text) in &self.annotations {
            object[name] = serde_json::from_str(text).unwrap_or_default();
        }
        object
    }

    /// Identifies the content. Digests are stored, so this must not change.
    pub fn digest(&self) -> Digest {
        let mut hash = Sha256::new().chain_update((self.references.len() as u64).to_be_bytes());
        self.references
            .iter()
            .for_each(|it| hash.update(it.version.to_be_bytes()));
        for text in self.texts() {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
        hash.finalize().into()
    }

    /// Estimates its memory, with the index of its references.
    pub fn bytes(&self) -> usize {
        self.texts().map(|text| 64 + text.len()).sum()
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        let references = self
            .references
            .iter()
            .flat_map(|it| [&it.name, &it.subject]);
        let annotations = self
            .annotations
            .iter()
            .flat_map(|(name, text)| [name, text]);
        [&self.schema_type, &self.text]
            .into_iter()
            .chain(references)
            .chain(annotations)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub number: i32,
    pub id: i32,
    pub is_deleted: bool,
    pub digest: Digest,
}

/// A subject at one moment. An unknown subject has no versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    pub name: String,
    /// Ascending, with the soft-deleted ones.
    pub versions: Vec<Version>,
    pub own: Settings,
    pub global: Settings,
}

impl Subject {
    const NAME_BYTES_MAX: usize = 1_024;

    pub fn check_name(name: &str) -> Result<(), Error> {
        let problem = if name.is_empty() || name.len() > Self::NAME_BYTES_MAX {
            format!("A subject has 1 to {} bytes.", Self::NAME_BYTES_MAX)
        } else if name.contains(char::is_control) || matches!(name, "__GLOBAL" | "__EMPTY") {
            format!("Subject {name:?} is reserved, or has a control character.")
        } else if contexts::is_in_context(name) {
            return Err(contexts::unsupported());
        } else {
            return Ok(());
        };
        Err(Code::InvalidSubject.because(problem))
    }

    /// Returns the live versions, or all; an error if there are none.
    pub fn visible(&self, with_deleted: bool) -> Result<Vec<Version>, Error> {
        let versions: Vec<Version> = self
            .versions
            .iter()
            .filter(|it| with_deleted || !it.is_deleted)
            .copied()
            .collect();
        if versions.is_empty() {
            return Err(
                Code::SubjectNotFound.because(format!("Subject '{}' not found.", self.name))
            );
        }
        Ok(versions)
    }

    /// Finds a version; `None` is the latest.
    pub fn version(&self, number: Option<i32>, with_deleted: bool) -> Result<Version, Error> {
        let found = self
            .visible(with_deleted)?
            .into_iter()
            .rfind(|it| number.is_none_or(|number| number == it.number));
        found.ok_or_else(|| {
            Code::VersionNotFound.because(format!("Version {} not found.", number.unwrap_or(-1)))
        })
    }

    pub fn compatibility(&self) -> Compatibility {
        self.config().compatibility.unwrap_or_default()
    }

    pub fn config(&self) -> Config {
        self.own
            .config
            .unwrap_or_default()
            .or(self.global.config.unwrap_or_default())
    }

    pub fn mode(&self) -> Mode {
        match self.global.mode {
            Some(Mode::ReadonlyOverride) => Mode::ReadonlyOverride,
            global => self.own.mode.or(global).unwrap_or_default(),
        }
    }

    /// Covers everything that a compatibility verdict depends on.
    pub fn stamp(&self) -> Digest {
        Sha256::digest(super::command::encode(self)).into()
    }
}

/// The settings of a subject, or the global ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub config: Option<Config>,
    pub mode: Option<Mode>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    pub compatibility: Option<Compatibility>,
    pub normalize: Option<bool>,
}

impl Config {
    /// `level` is the name of the compatibility field, which differs between requests and responses.
    pub fn to_json(self, level: &str) -> Value {
        let fields = [
            (level, json!(self.compatibility)),
            ("normalize", json!(self.normalize)),
        ];
        fields
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .collect()
    }

    pub(super) fn or(self, fallback: Self) -> Self {
        Self {
            compatibility: self.compatibility.or(fallback.compatibility),
            normalize: self.normalize.or(fallback.normalize),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Compatibility {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Compatibility {
    /// Returns whether a new schema must read old records.
    pub const fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Returns whether old schemas must read new records.
    pub const fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// Returns those of the ascending `versions` that a new schema is compared with.
    pub fn compared(self, versions: &[Version]) -> &[Version] {
        match self {
            Self::None => &[],
            Self::Backward | Self::Forward | Self::Full => {
                &versions[versions.len().saturating_sub(1)..]
            }
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => versions,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Mode {
    #[default]
    Readwrite,
    Readonly,
    /// As the global mode, it overrides those of the subjects.
    ReadonlyOverride,
    Import,
}
