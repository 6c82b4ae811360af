//! The object stores of tiered storage. [`seedlog_core::remote`] has their contract.

mod credentials;
mod directory;
mod failure;
mod http;
mod retry;
mod s3;
mod xml;

use std::{
    io::{self, Write as _},
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    config::{OverrideMap, broker_keys},
    remote::{StoreError, StoreOp, StoreResult},
};
use seedlog_net::text_file::{bare, read_variable};

use self::{directory::Directory, failure::Failure, s3::S3};

pub(crate) const ENABLE: &str = broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name();
pub(crate) const URL: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_URL.name();
pub(crate) const URL_FORMS: &str = "s3://BUCKET/PREFIX or file:///DIRECTORY";

const THREADS: usize = 16;
const MAPPED_BYTES_MIN: usize = 128 << 10;

/// Looks up an environment variable. Tests replace it, so that they never use the machine's credentials.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A blocking client of an object store. Clones share their connections.
#[derive(Clone, Debug)]
pub struct ObjectStore(Backend);

#[derive(Clone, Debug)]
enum Backend {
    Directory(Arc<Directory>),
    S3(Arc<S3>),
}

impl ObjectStore {
    /// Returns the configured store, if any, without contacting it.
    ///
    /// # Errors
    ///
    /// If a setting is invalid, or S3 credentials are missing.
    pub fn from_properties(properties: &OverrideMap) -> Result<Option<Self>, String> {
        Self::with_variables(properties, &|name| {
            // A Kubernetes Secret that was made from a file brings that file's line end.
            let value = read_variable(name)?;
            Some(bare(&value).to_owned()).filter(|it| !it.is_empty())
        })
    }

    fn with_variables(
        properties: &OverrideMap,
        variables: Variables<'_>,
    ) -> Result<Option<Self>, String> {
        let (Some(true), Some(url)) = (flag(properties, ENABLE), setting(properties, URL)) else {
            return Ok(None);
        };
        let backend = match url.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => {
                Backend::Directory(Arc::new(Directory {
                    root: PathBuf::from(path),
                }))
            }
            Some(("s3", location)) => {
                Backend::S3(Arc::new(S3::new(location, properties, variables)?))
            }
            _ => return Err(format!("{URL}: expected {URL_FORMS}")),
        };
        Ok(Some(Self(backend)))
    }

    /// Performs an operation once.
    ///
    /// # Errors
    ///
    /// If the object is missing or the store fails.
    pub fn perform(&self, op: &StoreOp) -> StoreResult {
        self.attempt(op).map_err(StoreError::from)
    }

    fn attempt(&self, op: &StoreOp) -> Result<Bytes, Failure> {
        let is_valid = match op {
            StoreOp::Put { key, .. } | StoreOp::Delete { key } => is_key(key),
            StoreOp::Get { key, range } => is_key(key) && !range.is_empty(),
            StoreOp::List { prefix, .. } => prefix.strip_suffix('/').is_some_and(is_key),
            StoreOp::Copy { from, to } => is_key(from) && is_key(to),
        };
        match &self.0 {
            _ if !is_valid => Err("invalid key or range".into()),
            Backend::Directory(directory) => Ok(directory.perform(op)?),
            Backend::S3(s3) => s3.perform(op),
        }
    }

    /// Performs operations in parallel with retries, and returns their results in order. Once one has used up its retries, the
    /// remaining ones fail with its error. Throttled operations are retried without limit, with a periodic warning on stderr.
    #[must_use]
    pub fn perform_all(&self, ops: Vec<StoreOp>) -> Vec<StoreResult> {
        self.perform_batch(ops, retry::UNIT)
    }

    fn perform_batch(&self, ops: Vec<StoreOp>, backoff: Duration) -> Vec<StoreResult> {
        let slots: Vec<(StoreOp, OnceLock<StoreResult>)> =
            ops.into_iter().map(|op| (op, OnceLock::new())).collect();
        let (next, failure) = (AtomicUsize::new(0), OnceLock::new());
        thread::scope(|scope| {
            for _ in 0..slots.len().min(THREADS) {
                scope.spawn(|| {
                    while let Some((op, result)) = slots.get(next.fetch_add(1, Ordering::Relaxed)) {
                        result.get_or_init(|| retry::run(backoff, &failure, || self.attempt(op)));
                    }
                });
            }
        });
        slots
            .into_iter()
            .filter_map(|(_, result)| result.into_inner())
            .collect()
    }
}

pub(crate) fn setting(properties: &OverrideMap, name: &str) -> Option<String> {
    let value = properties.get(name)?.trim();
    (!value.is_empty()).then(|| value.to_owned())
}

pub(crate) fn flag(properties: &OverrideMap, name: &str) -> Option<bool> {
    setting(properties, name).map(|value| value.eq_ignore_ascii_case("true"))
}

/// A valid key needs no escaping, and cannot leave the store's directory or prefix.
fn is_key(key: &str) -> bool {
    key.split('/').all(is_name)
}

fn is_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..")
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

fn joined(parts: &[Bytes]) -> io::Result<Bytes> {
    let length = parts.iter().map(|part| part.len() as u64).sum();
    fill(length, |mut buffer| {
        parts.iter().try_for_each(|part| buffer.write_all(part))
    })
}

/// Large objects bypass the allocator, which would keep their memory in the arena of each blocking thread.
fn fill(length: u64, read: impl FnOnce(&mut [u8]) -> io::Result<()>) -> io::Result<Bytes> {
    let length = usize::try_from(length).map_err(io::Error::other)?;
    if length < MAPPED_BYTES_MIN {
        let mut buffer = vec![0; length];
        return read(&mut buffer).map(|()| buffer.into());
    }
    let mut buffer = memmap2::MmapOptions::new()
        .len(length)
        .populate()
        .map_anon()?;
    read(&mut buffer).map(|()| Bytes::from_owner(buffer))
}

fn failed(text: impl Into<String>) -> StoreError {
    StoreError::Failed(text.into())
}

#[cfg(test)]
mod tests;
