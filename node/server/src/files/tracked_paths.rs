//! Tracks the paths of queued fsyncs across renames and removals, so that no fsync misses its target.
//!
//! It holds paths instead of descriptors because one operation may name thousands of directories. Opening, renaming and removing a
//! path all hold its lock.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use seedlog_core::storage::FilePath;

use super::{descriptors::retry_on_shortage, workers::locked};

/// The current path of a file or directory; `None` once it is removed.
#[derive(Debug)]
pub(crate) struct TrackedPath(Mutex<Option<PathBuf>>);

impl TrackedPath {
    /// For a path that is never renamed.
    pub(super) fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(path))))
    }

    /// Fsyncs the path, unless it has been removed.
    pub(super) fn sync(&self) -> io::Result<()> {
        let opened = retry_on_shortage(|| {
            let path = locked(&self.0);
            path.as_ref().map(File::open).transpose()
        })?;
        opened.map_or(Ok(()), |file| file.sync_all())
    }
}

#[derive(Debug, Default)]
pub(super) struct TrackedPaths {
    by_path: BTreeMap<FilePath, Arc<TrackedPath>>,
    /// At this size, unreferenced entries are pruned.
    prune_at: usize,
}

impl TrackedPaths {
    /// All fsyncs of a path share one entry.
    pub(super) fn find(
        &mut self,
        path: &FilePath,
        locate: impl FnOnce(&FilePath) -> io::Result<PathBuf>,
    ) -> io::Result<Arc<TrackedPath>> {
        if let Some(tracked) = self.by_path.get(path) {
            return Ok(Arc::clone(tracked));
        }
        let tracked = TrackedPath::new(locate(path)?);
        if self.by_path.len() >= self.prune_at {
            self.by_path
                .retain(|_, tracked| Arc::strong_count(tracked) > 1);
            self.prune_at = self.by_path.len().saturating_mul(2).max(PRUNE_AT_MIN);
        }
        self.by_path.insert(path.clone(), Arc::clone(&tracked));
        Ok(tracked)
    }

    /// Runs the removal `act`. Queued fsyncs then skip the path.
    pub(super) fn remove(
        &mut self,
        path: &FilePath,
        act: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.change(path, act, |_| None)
    }

    /// Runs the rename `act`, and redirects queued fsyncs.
    pub(super) fn rename(
        &mut self,
        (from, to): (&FilePath, &FilePath),
        locate: impl Fn(&FilePath) -> io::Result<PathBuf>,
        act: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.change(from, act, |old| {
            let new = moved(old, from, to);
            let tracked = locate(&new).ok()?;
            Some((new, tracked))
        })
    }

    fn change(
        &mut self,
        path: &FilePath,
        act: impl FnOnce() -> io::Result<()>,
        find_new: impl Fn(&FilePath) -> Option<(FilePath, PathBuf)>,
    ) -> io::Result<()> {
        let found: Vec<(FilePath, Arc<TrackedPath>)> = at_or_below(&self.by_path, path)
            .map(|(path, tracked)| (path.clone(), Arc::clone(tracked)))
            .collect();
        let mut held: Vec<_> = found
            .iter()
            .map(|(_, tracked)| locked(&tracked.0))
            .collect();
        act()?;
        for ((old, tracked), held) in found.iter().zip(&mut held) {
            self.by_path.remove(old);
            let Some((new, path)) = find_new(old) else {
                **held = None;
                continue;
            };
            **held = Some(path);
            if let Some(replaced) = self.by_path.insert(new, Arc::clone(tracked)) {
                *locked(&replaced.0) = None;
            }
        }
        Ok(())
    }
}

pub(super) fn at_or_below<'m, T>(
    map: &'m BTreeMap<FilePath, T>,
    path: &FilePath,
) -> impl Iterator<Item = (&'m FilePath, &'m T)> {
    // The trailing slash excludes siblings with the same prefix.
    let directory = path.join("");
    let inside = map
        .range(directory.clone()..)
        .take_while(move |(inner, _)| {
            inner.log_dir() == directory.log_dir()
                && inner.relative().starts_with(directory.relative())
        });
    map.get_key_value(path).into_iter().chain(inside)
}

/// Returns where something at or below `from` is after a rename to `to`.
pub(super) fn moved(old: &FilePath, from: &FilePath, to: &FilePath) -> FilePath {
    let rest = old.relative().get(from.relative().len()..).unwrap_or("");
    match rest.strip_prefix('/') {
        Some(rest) => to.join(rest),
        None => to.clone(),
    }
}

const PRUNE_AT_MIN: usize = 64;

#[cfg(test)]
mod tests {
    use std::fs;

    use seedlog_core::storage::LogDirId;

    use super::*;

    #[test]
    fn fsync_follows_renames_and_skips_removed_paths() {
        let dir = tempfile::tempdir().unwrap();
        let root = FilePath::root(LogDirId(0));
        let locate =
            |path: &FilePath| -> io::Result<PathBuf> { Ok(dir.path().join(path.relative())) };
        let (old, new) = (root.join("old"), root.join("new"));
        let neighbour = root.join("older");
        let mut tracked_paths = TrackedPaths::default();
        let mut found = Vec::new();
        for path in [&old, &old.join("inner"), &neighbour] {
            fs::create_dir(locate(path).unwrap()).unwrap();
            found.push(tracked_paths.find(path, locate).unwrap());
        }
        tracked_paths
            .rename((&old, &new), locate, || {
                fs::rename(locate(&old)?, locate(&new)?)
            })
            .unwrap();
        assert!(found.iter().all(|tracked| tracked.sync().is_ok()));
        let again = tracked_paths.find(&new, locate).unwrap();
        assert!(
            Arc::ptr_eq(&again, &found[0]),
            "fsyncs of a path share one entry"
        );
        // Another directory reuses the name, and is removed too.
        fs::create_dir(locate(&old).unwrap()).unwrap();
        let other = tracked_paths.find(&old, locate).unwrap();
        assert!(!Arc::ptr_eq(&other, &found[0]));
        for path in [&old, &new] {
            tracked_paths
                .remove(path, || fs::remove_dir_all(locate(path)?))
                .unwrap();
        }
        assert!(found.iter().all(|tracked| tracked.sync().is_ok()));
        assert!(other.sync().is_ok());
        let nowhere = tracked_paths.find(&root.join("nowhere"), locate).unwrap();
        assert!(nowhere.sync().is_err(), "nothing was ever there");
    }

    #[test]
    fn unreferenced_paths_are_pruned() {
        let mut tracked_paths = TrackedPaths::default();
        let root = FilePath::root(LogDirId(0));
        let locate = |_: &FilePath| -> io::Result<PathBuf> { Ok(PathBuf::new()) };
        let held = tracked_paths.find(&root.join("held"), locate).unwrap();
        for number in 0..1000 {
            tracked_paths
                .find(&root.join(&number.to_string()), locate)
                .unwrap();
        }
        assert!(tracked_paths.by_path.len() <= PRUNE_AT_MIN);
        let again = tracked_paths.find(&root.join("held"), locate).unwrap();
        assert!(Arc::ptr_eq(&again, &held));
    }
}
