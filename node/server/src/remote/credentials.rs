//! Finds S3 credentials in the environment or in an AWS shared credentials file.

use std::{collections::BTreeMap, fs};

use rusty_s3::Credentials;
use seedlog_core::config::OverrideMap;

use super::{Variables, setting};

pub(super) const FILE: &str = "seedlog.remote.storage.credentials.file";

pub(super) enum Source {
    Fixed(Credentials),
    File { path: String, profile: String },
}

impl Source {
    pub(super) fn find(properties: &OverrideMap, variables: Variables<'_>) -> Result<Self, String> {
        let path = setting(properties, FILE);
        if path.is_none()
            && let Some(credentials) = from_variables(variables)
        {
            return Ok(Self::Fixed(credentials));
        }
        let advice = match path {
            Some(_) => FILE.to_owned(),
            None => format!(
                "no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {FILE}"
            ),
        };
        let path = path
            .or_else(|| variables("AWS_SHARED_CREDENTIALS_FILE"))
            .or_else(|| variables("HOME").map(|home| format!("{home}/.aws/credentials")))
            .ok_or_else(|| advice.clone())?;
        let profile = variables("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let source = Self::File { path, profile };
        source
            .load()
            .map_err(|error| format!("{advice}: {error}"))?;
        Ok(source)
    }

    /// Reads the file each time, so that a rotation needs no restart.
    pub(super) fn load(&self) -> Result<Credentials, String> {
        match self {
            Self::Fixed(credentials) => Ok(credentials.clone()),
            Self::File { path, profile } => {
                let text = fs::read_to_string(path)
                    .map_err(|error| format!("cannot read {path}: {error}"))?;
                parse(&text, profile).ok_or_else(|| {
                    format!(
                        "{path} lacks aws_access_key_id or aws_secret_access_key in [{profile}]"
                    )
                })
            }
        }
    }
}

fn from_variables(variables: Variables<'_>) -> Option<Credentials> {
    let key = variables("AWS_ACCESS_KEY_ID")?;
    let secret = variables("AWS_SECRET_ACCESS_KEY")?;
    Some(match variables("AWS_SESSION_TOKEN") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

fn parse(text: &str, profile: &str) -> Option<Credentials> {
    let mut values = BTreeMap::new();
    let mut is_selected = false;
    for line in text.lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[') {
            is_selected = header
                .split_once(']')
                .is_some_and(|(name, _)| name.trim() == profile);
        } else if is_selected
            && let Some((name, rest)) = line.split_once('=')
            && let Some(value) = rest.split_whitespace().next()
        {
            values.insert(name.trim().to_ascii_uppercase(), value.to_owned());
        }
    }
    from_variables(&|name| values.get(name).cloned())
}
