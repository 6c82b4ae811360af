//! The store requests of a restore, in parallel batches.

use bytes::Bytes;

use super::{PerformAll, RecoverError};
use crate::remote::{StoreError, StoreOp, StoreResult};

/// An object is corrupt if it is invalid in this many reads.
const READS_MAX: usize = 3;

/// The keys with a prefix, after one key and before another.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyRange {
    pub(super) prefix: String,
    pub(super) after: String,
    pub(super) before: Option<String>,
}

pub(super) fn list(perform: PerformAll<'_>, prefix: &str) -> Result<Vec<String>, RecoverError> {
    let range = KeyRange {
        prefix: prefix.to_owned(),
        ..KeyRange::default()
    };
    Ok(list_all(perform, vec![range])?.concat())
}

pub(super) fn list_all(
    perform: PerformAll<'_>,
    ranges: Vec<KeyRange>,
) -> Result<Vec<Vec<String>>, RecoverError> {
    let mut keys = vec![Vec::new(); ranges.len()];
    let mut open = Vec::from_iter(ranges.into_iter().enumerate());
    while !open.is_empty() {
        let ops = open.iter().map(|(_, it)| StoreOp::List {
            prefix: it.prefix.clone(),
            after: it.after.clone(),
        });
        let mut pages = perform_many(perform, ops.collect())?.into_iter();
        open.retain_mut(|(at, range)| {
            let (page, count) = (pages.next().flatten().unwrap_or_default(), keys[*at].len());
            for key in String::from_utf8_lossy(&page).lines() {
                if range.before.as_deref().is_some_and(|it| key >= it) {
                    return false;
                }
                if key > range.after.as_str() {
                    key.clone_into(&mut range.after);
                    keys[*at].push(key.to_owned());
                }
            }
            keys[*at].len() > count
        });
    }
    Ok(keys)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unreadable {
    Missing,
    Corrupt,
}

/// Reads objects up to `limit` bytes. `decode` gets the position of each among the keys.
pub(super) fn read_all<T>(
    perform: PerformAll<'_>,
    (keys, limit): (&[String], u64),
    decode: impl Fn(usize, &Bytes) -> Option<T>,
) -> Result<Vec<Result<T, Unreadable>>, RecoverError> {
    let mut values = Vec::from_iter(keys.iter().map(|_| Err(Unreadable::Corrupt)));
    for _ in 0..READS_MAX {
        let left = Vec::from_iter(
            (0..keys.len()).filter(|at| matches!(values[*at], Err(Unreadable::Corrupt))),
        );
        let ops = left.iter().map(|at| StoreOp::Get {
            key: keys[*at].clone(),
            range: 0..limit,
        });
        for (at, object) in left.iter().zip(perform_many(perform, ops.collect())?) {
            values[*at] = object.map_or(Err(Unreadable::Missing), |it| {
                decode(*at, &it).ok_or(Unreadable::Corrupt)
            });
        }
    }
    Ok(values)
}

pub(super) fn put(key: String, content: Bytes) -> StoreOp {
    StoreOp::Put {
        key,
        parts: vec![content],
    }
}

/// A result is `None` if its object is missing.
pub(super) fn perform_many(
    perform: PerformAll<'_>,
    ops: Vec<StoreOp>,
) -> Result<Vec<Option<Bytes>>, RecoverError> {
    if ops.is_empty() {
        return Ok(Vec::new());
    }
    let results = perform(ops.clone());
    assert_eq!(results.len(), ops.len(), "each operation has a result");
    let check = |(result, op): (StoreResult, StoreOp)| match result {
        Err(StoreError::Missing) if matches!(op, StoreOp::Get { .. } | StoreOp::Copy { .. }) => {
            Ok(None)
        }
        Err(error) => Err(RecoverError(format!(
            "{} {}: {error}",
            op.describe().0,
            op.describe().1
        ))),
        Ok(bytes) => Ok(Some(bytes)),
    };
    results.into_iter().zip(ops).map(check).collect()
}
