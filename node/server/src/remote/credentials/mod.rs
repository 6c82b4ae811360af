//! Finds S3 credentials in the environment, in an AWS shared credentials file, or at an issuer.

mod issuer;
mod lease;

use std::{collections::BTreeMap, path::Path, time::SystemTime};

use rusty_s3::Credentials;
use seedlog_core::config::{OverrideMap, broker_keys};
use seedlog_net::text_file::read_lossy;

use self::{issuer::Issuer, lease::Cache};
use super::{Variables, failure::Failure, http::Client, setting};

pub(super) const FILE: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_CREDENTIALS_FILE.name();
pub(super) const INSTANCE_ROLE: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_INSTANCE_ROLE.name();

pub(super) enum Source {
    Fixed(Credentials),
    File { path: String, profile: String },
    Issued(Box<Issuer>, Cache),
}

impl Source {
    pub(super) fn find(properties: &OverrideMap, variables: Variables<'_>) -> Result<Self, String> {
        if let Some(path) = setting(properties, FILE) {
            return Self::file(path, variables).map_err(|error| format!("{FILE}: {error}"));
        }
        if let Some(credentials) = from_variables(variables) {
            return Ok(Self::Fixed(credentials));
        }
        let path = variables("AWS_SHARED_CREDENTIALS_FILE");
        // A mistake in the chosen identity must not select another.
        let is_chosen = path.is_some()
            || variables("AWS_PROFILE").is_some()
            || variables("AWS_ACCESS_KEY_ID").is_some();
        let path =
            path.or_else(|| variables("HOME").map(|home| format!("{home}/.aws/credentials")));
        let cause = match path.map(|path| Self::file(path, variables)) {
            Some(Ok(source)) => return Ok(source),
            Some(Err(error)) => format!(": {error}"),
            None => String::new(),
        };
        if !is_chosen && let Some(issuer) = Issuer::find(properties, variables)? {
            return Ok(Self::Issued(Box::new(issuer), Cache::default()));
        }
        Err(format!(
            "no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, the variables of a web identity or a \
             container role, {INSTANCE_ROLE}=true, or {FILE}{cause}"
        ))
    }

    fn file(path: String, variables: Variables<'_>) -> Result<Self, String> {
        let profile = variables("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        read(&path, &profile)?;
        Ok(Self::File { path, profile })
    }

    /// Reads a file each time, so that a rotation needs no restart.
    pub(super) fn load(&self, client: &Client) -> Result<Credentials, Failure> {
        match self {
            Self::Fixed(credentials) => Ok(credentials.clone()),
            Self::File { path, profile } => read(path, profile).map_err(Failure::Other),
            Self::Issued(issuer, cache) => cache.get(SystemTime::now, || issuer.fetch(client)),
        }
    }
}

fn read(path: &str, profile: &str) -> Result<Credentials, String> {
    let text =
        read_lossy(Path::new(path)).map_err(|error| format!("cannot read {path}: {error}"))?;
    parse(&text, profile).ok_or_else(|| {
        format!("{path} lacks aws_access_key_id or aws_secret_access_key in [{profile}]")
    })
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
