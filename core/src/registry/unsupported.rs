//! Finds the settings and records of another registry that have no effect here, so that none is ignored silently.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{Digest, Guid, Record, annotations::is_empty};

const FINDINGS_MAX: usize = 1_000;
/// The last two are the record's position in Confluent's store.
const CONFIG_FIELDS: [&str; 5] = ["subject", "compatibilityLevel", "normalize", "offset", "ts"];

/// What a load has skipped.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    /// By a hash of the record's key, since a later record replaces it.
    findings: BTreeMap<Digest, String>,
    has_more: bool,
}

impl Skipped {
    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>, record: Option<&Record>) {
        let hash = Sha256::digest(key).into();
        self.findings.remove(&hash);
        let value = value.filter(|it| !it.is_empty());
        match value.and_then(|value| finding(key, value, record)) {
            Some(_) if self.findings.len() >= FINDINGS_MAX => self.has_more = true,
            Some(text) => drop(self.findings.insert(hash, format!("{text:.1500}"))),
            None => {}
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = String> {
        let more = self
            .has_more
            .then(|| format!("further records, beyond the first {FINDINGS_MAX}"));
        self.findings.values().cloned().chain(more)
    }
}

fn finding(key: &[u8], value: &[u8], record: Option<&Record>) -> Option<String> {
    let parse = |bytes| serde_json::from_slice::<Value>(bytes).unwrap_or_default();
    match record {
        Some(Record::Config(subject, _)) => {
            let value = parse(value);
            let names = Vec::from_iter(unsupported_settings(&value, &CONFIG_FIELDS)).join(", ");
            (!names.is_empty()).then(|| format!("{names} in /config/{subject}"))
        }
        Some(Record::Mode(subject, Some(mode))) => {
            let stored = &parse(value)["mode"];
            (*stored != serde_json::json!(mode))
                .then(|| format!("{stored} in /mode/{subject}, which acts as READONLY"))
        }
        // Confluent's registry stores the hash of what it encrypts.
        Some(Record::Version(.., Some(stored))) if !stored.content.annotations.is_empty() => {
            let guid = BASE64_STANDARD.decode(parse(value)["md5"].as_str()?).ok()?;
            (guid != Guid::of(&stored.content).0).then(|| {
                format!(
                    "the encrypted metadata and the GUID of schema {}",
                    stored.id
                )
            })
        }
        None | Some(Record::Reservation(..)) => {
            let is_marker = matches!(parse(key)["keytype"].as_str(), Some("NOOP" | "CONTEXT"));
            (!is_marker).then(|| format!("the record {}", String::from_utf8_lossy(key)))
        }
        Some(_) => None,
    }
}

/// Returns the fields beyond `known` whose value requests something that this registry does not do.
pub(super) fn unsupported_settings<'a>(
    object: &'a Value,
    known: &[&str],
) -> impl Iterator<Item = &'a str> {
    let fields = object.as_object().into_iter().flatten();
    fields.filter_map(|(name, value)| {
        let holds = match name.as_str() {
            "validateFields" | "validateNewSchemas" | "validateRules" | "propagateSchemaTags" => {
                *value == false
            }
            "compatibilityPolicy" => *value == "STRICT",
            other => known.contains(&other),
        };
        (!holds && !is_empty(value)).then_some(name.as_str())
    })
}
