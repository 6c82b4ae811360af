//! The GUID of a schema. It equals Confluent's, so the headers of existing records stay valid after a migration.

use std::fmt;

use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Content,
    annotations::{self, RULE_LISTS, java_order},
};

const RULE_FIELDS: [&str; 10] = [
    "name",
    "doc",
    "kind",
    "mode",
    "type",
    "tags",
    "params",
    "expr",
    "onSuccess",
    "onFailure",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    pub(super) fn of(content: &Content) -> Self {
        let mut hash = Md5::new().chain_update(&content.text);
        for reference in &content.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = annotations::read(content, "metadata") {
            hash.update([1]);
            for field in ["tags", "properties", "sensitive"] {
                add(&mut hash, &metadata[field]);
            }
        }
        if let Some(set) = annotations::read(content, "ruleSet") {
            hash.update([1]);
            for rule in RULE_LISTS
                .iter()
                .filter_map(|it| set[it].as_array())
                .flatten()
            {
                RULE_FIELDS.iter().for_each(|it| add(&mut hash, &rule[it]));
                if rule["disabled"] == "true" {
                    hash.update([1]);
                }
            }
            add(&mut hash, &set["enableAt"]);
        }
        Self(hash.finalize().into())
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
        Some(Self(number.to_be_bytes())).filter(|it| it.to_string().eq_ignore_ascii_case(text))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        let groups = [0..8, 8..12, 12..16, 16..20, 20..32].map(|it| &hex[it]);
        out.write_str(&groups.join("-"))
    }
}

fn add(hash: &mut Md5, value: &Value) {
    match value {
        Value::Array(items) => items.iter().for_each(|it| add(hash, it)),
        Value::Object(fields) => {
            let mut fields = Vec::from_iter(fields);
            fields.sort_by_key(|(name, _)| java_order(name));
            for (name, value) in fields {
                hash.update(name);
                add(hash, value);
            }
        }
        _ => hash.update(value.as_str().unwrap_or_default()),
    }
}
