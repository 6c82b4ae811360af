//! The records of `_schemas`: JSON keys and values, as Confluent's registry and Karapace write them.
//!
//! Seedlog's own records have the key type `NOOP`, which those registries skip.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Compatibility, Config, Content, Digest, Mode, contexts::is_in_context};

const BARRIER: &str = "seedlog";
const RECOVERY: &str = "seedlog.recovery";
const RESERVATION: &str = "seedlog.id.";

/// `None` is a tombstone. The global settings have the empty subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Version(String, i32, Option<Stored>),
    /// Soft-deletes the versions up to this one.
    DeleteSubject(String, Option<i32>),
    Config(String, Option<Config>),
    Mode(String, Option<Mode>),
    /// Outlives a schema that is deleted permanently, so that its id never names another.
    Reservation(i32, Digest),
    /// Names the last restore or unclean election for which ids were skipped.
    Recovery(String),
    /// Its commit proves that the writer was still the leader.
    Barrier,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) id: i32,
    pub(super) content: Content,
    pub(super) is_deleted: bool,
}

impl Record {
    /// Returns `None` for an unknown or malformed record. Other registries skip those too, so a topic in use may have some.
    pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let key: Value = serde_json::from_slice(key).ok()?;
        // Karapace has written tombstones as empty values.
        let value = value
            .filter(|it| !it.is_empty())
            .map(serde_json::from_slice::<Value>)
            .transpose()
            .ok()?;
        let value = value.filter(|it| !it.is_null());
        let subject = Some(key["subject"].as_str().unwrap_or_default().to_owned())
            .filter(|it| !is_in_context(it) || key["keytype"] == "SCHEMA")?;
        Some(match (key["keytype"].as_str()?, value) {
            ("SCHEMA", None) => Self::Version(subject, number(&key["version"])?, None),
            ("SCHEMA", Some(value)) => {
                let id = number(&value["id"])?;
                match number(&key["version"]).zip(Content::from_json(&value)) {
                    Some((version, content)) => Self::Version(
                        subject,
                        version,
                        Some(Stored {
                            id,
                            content,
                            is_deleted: value["deleted"] == true,
                        }),
                    ),
                    None => Self::Reservation(id, Digest::default()),
                }
            }
            ("DELETE_SUBJECT", value) => {
                Self::DeleteSubject(subject, value.and_then(|it| number(&it["version"])))
            }
            ("CONFIG", value) => Self::Config(
                subject,
                value.map(|it| Config {
                    compatibility: Compatibility::deserialize(&it["compatibilityLevel"]).ok(),
                    normalize: it["normalize"].as_bool(),
                }),
            ),
            ("MODE", value) => Self::Mode(
                subject,
                value.map(|it| Mode::deserialize(&it["mode"]).unwrap_or(Mode::Readonly)),
            ),
            ("NOOP", Some(_)) if subject == BARRIER => Self::Barrier,
            ("NOOP", Some(value)) if subject == RECOVERY => {
                Self::Recovery(value["recovery"].as_str()?.to_owned())
            }
            ("NOOP", Some(value)) => {
                let digest = BASE64_STANDARD.decode(value["digest"].as_str()?).ok()?;
                Self::Reservation(
                    subject.strip_prefix(RESERVATION)?.parse().ok()?,
                    digest.try_into().ok()?,
                )
            }
            _ => return None,
        })
    }

    /// Compaction compares bytes, so the fields are in Confluent's order.
    pub(super) fn key(&self) -> Bytes {
        let (kind, subject) = match self {
            Self::Version(subject, version, _) => {
                let subject = json!(subject);
                return format!(
                    r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#
                )
                .into();
            }
            Self::DeleteSubject(subject, _) => ("DELETE_SUBJECT", json!(subject)),
            Self::Config(subject, _) => ("CONFIG", nullable(subject)),
            Self::Mode(subject, _) => ("MODE", nullable(subject)),
            Self::Reservation(id, _) => ("NOOP", json!(format!("{RESERVATION}{id}"))),
            Self::Recovery(_) => ("NOOP", json!(RECOVERY)),
            Self::Barrier => ("NOOP", json!(BARRIER)),
        };
        format!(r#"{{"keytype":"{kind}","subject":{subject},"magic":0}}"#).into()
    }

    pub(super) fn value(&self) -> Option<Bytes> {
        let value = match self {
            Self::Version(subject, version, stored) => {
                let stored = stored.as_ref()?;
                let mut value = stored.content.to_json();
                value["subject"] = json!(subject);
                value["version"] = json!(version);
                value["id"] = json!(stored.id);
                value["deleted"] = json!(stored.is_deleted);
                value
            }
            Self::DeleteSubject(subject, version) => {
                json!({ "subject": subject, "version": (*version)? })
            }
            Self::Config(_, config) => (*config)?.to_json("compatibilityLevel"),
            Self::Mode(_, mode) => json!({ "mode": (*mode)? }),
            Self::Reservation(_, digest) => json!({ "digest": BASE64_STANDARD.encode(digest) }),
            Self::Recovery(name) => json!({ "recovery": name }),
            Self::Barrier => json!({}),
        };
        Some(value.to_string().into())
    }
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok().filter(|it| *it >= 0)
}

fn nullable(subject: &str) -> Value {
    json!(Some(subject).filter(|it| !it.is_empty()))
}
