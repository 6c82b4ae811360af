//! Reads the latest intact generation of each backup.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    PerformAll, RecoverError, TRIES_MAX, age, join,
    store::{Unreadable, list, read_all},
};
use crate::{
    controller::records::Record,
    remote::{
        format::{BACKUP_RANGE, decode_fields},
        keys::{BACKUPS, Keys, backup_series},
    },
    time::Timestamp,
};

#[derive(Debug, Default)]
pub(super) struct Backup {
    /// The last part of its key. For the metadata and the manifests, it sorts as their offsets do.
    pub(super) version: String,
    pub(super) fields: Vec<Bytes>,
    pub(super) uploaded_ms: i64,
}

impl Backup {
    fn decode(key: &str, object: &Bytes) -> Option<Self> {
        let mut fields = decode_fields(object)?;
        let uploaded_ms = i64::from_be_bytes(*fields.pop()?.first_chunk()?);
        Some(Self {
            version: key.rsplit_once('/')?.1.to_owned(),
            fields,
            uploaded_ms,
        })
    }
}

pub(super) fn records(fields: &[Bytes]) -> Result<Vec<Record>, RecoverError> {
    fields
        .iter()
        .map(|it| Record::decode(it).map_err(|error| RecoverError(error.to_string())))
        .collect()
}

/// The keys of each series, such as `CLUSTER/metadata`.
#[derive(Debug)]
pub(super) struct Catalogue(BTreeMap<String, Vec<String>>);

impl Catalogue {
    pub(super) fn list(perform: PerformAll<'_>) -> Result<Self, RecoverError> {
        let mut series: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for key in list(perform, BACKUPS)? {
            if let Some(name) = backup_series(&key) {
                series.entry(name.to_owned()).or_default().push(key);
            }
        }
        Ok(Self(series))
    }

    pub(super) fn choose_cluster(
        &self,
        wanted: Option<&str>,
        now: Timestamp,
        perform: PerformAll<'_>,
    ) -> Result<&str, RecoverError> {
        let mut clusters =
            Vec::from_iter(self.0.keys().filter_map(|it| Some(it.split_once('/')?.0)));
        clusters.dedup();
        match (
            &clusters[..],
            clusters
                .iter()
                .find(|it| wanted.is_some_and(|id| Keys::names(id, it))),
        ) {
            (_, Some(cluster)) => return Ok(cluster),
            ([only], _) if wanted.is_none() => return Ok(only),
            ([], _) => {
                return Err(RecoverError(
                    "the store has no backup; check seedlog.remote.storage.url".to_owned(),
                ));
            }
            _ => {}
        }
        let describe = |cluster: &&str| {
            let state = match self
                .read(&format!("{cluster}/metadata"), &mut Vec::new(), perform)
                .as_deref()
            {
                Ok([backup, ..]) => format!("uploaded {}", age(now, backup.uploaded_ms)),
                Ok([]) => "no intact metadata".to_owned(),
                Err(error) => error.to_string(),
            };
            format!("{} ({state})", cluster.escape_debug())
        };
        Err(RecoverError(format!(
            "choose one of the store's clusters with --cluster-id: {}",
            join(clusters.iter().map(describe))
        )))
    }

    /// Reads the series whose names have a prefix, and describes the corrupt objects that it passed over.
    pub(super) fn read(
        &self,
        prefix: &str,
        problems: &mut Vec<String>,
        perform: PerformAll<'_>,
    ) -> Result<Vec<Backup>, RecoverError> {
        let series = Vec::from_iter(self.0.iter().filter(|(name, _)| name.starts_with(prefix)));
        let keys = Vec::from_iter(series.iter().filter_map(|(_, keys)| keys.last().cloned()));
        let latest = read_all(perform, (&keys, BACKUP_RANGE.end), |at, it| {
            Backup::decode(&keys[at], it)
        })?;
        let mut backups = Vec::new();
        for ((name, _), backup) in series.into_iter().zip(latest) {
            backups.extend(
                backup
                    .map(Some)
                    .or_else(|_| search(name, problems, perform))?,
            );
        }
        Ok(backups)
    }
}

fn search(
    series: &str,
    problems: &mut Vec<String>,
    perform: PerformAll<'_>,
) -> Result<Option<Backup>, RecoverError> {
    let prefix = format!("{BACKUPS}{series}/");
    'listing: for _ in 0..TRIES_MAX {
        let (keys, mut corrupt, mut found) = (list(perform, &prefix)?, None, None);
        for key in keys
            .iter()
            .rev()
            .filter(|it| backup_series(it) == Some(series))
        {
            match read_all(
                perform,
                (std::slice::from_ref(key), BACKUP_RANGE.end),
                |_, it| Backup::decode(key, it),
            )?
            .remove(0)
            {
                // A running cluster has replaced it.
                Err(Unreadable::Missing) => continue 'listing,
                Err(Unreadable::Corrupt) => corrupt = corrupt.or(Some(key)),
                Ok(backup) => {
                    found = Some(backup);
                    break;
                }
            }
        }
        let content = match series.rsplit('/').next() {
            Some("metadata") => "topics, configs and ACLs",
            Some("schemas") => "schemas",
            _ => "group offsets",
        };
        let effect = if found.is_some() {
            "come from an earlier backup"
        } else {
            "are not restored"
        };
        problems.extend(corrupt.map(|key| {
            format!("{key} is corrupt, or from a later release, so its {content} {effect}")
        }));
        return Ok(found);
    }
    Err(RecoverError(format!(
        "{prefix} changed during {TRIES_MAX} reads; repeat the command"
    )))
}
