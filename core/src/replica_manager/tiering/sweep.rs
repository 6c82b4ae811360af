//! Lists objects, and deletes those that no present or future metadata can refer to.

use std::collections::BTreeSet;

use super::backup::Backups;
use crate::{
    capacity::Capacity,
    deletion::is_garbage,
    planted::PlantedSet,
    remote::{
        Store, StoreOp, StoreResult,
        keys::{Keys, backup_series, manifest_topic},
    },
    replica_manager::Env,
    time::Instant,
};

/// After more failed deletions in a row, the rest wait for the next tick.
const FAILED_DELETES_MAX: usize = 8;
/// A listing that fails this often in a row waits for the next tick.
const LISTS_MAX: usize = 3;
/// A restore falls back to an earlier backup if the latest is corrupt.
const GENERATIONS: usize = 3;

#[derive(Debug, Default)]
struct Sweep {
    prefix: String,
    after: String,
    listing: Option<u64>,
    garbage: Vec<String>,
    is_listed: bool,
    /// The latest backups of the series that is being listed.
    generations: Vec<String>,
    keys: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sweeper {
    prefixes: BTreeSet<String>,
    /// Retried or resumed at the next tick.
    failed: BTreeSet<String>,
    current: Sweep,
    /// The last key of the full sweep, if that has yielded.
    resume_after: String,
    deletes: BTreeSet<u64>,
    next_full_sweep: Instant,
    /// Failures in a row. Sporadic ones must not limit the work of a tick.
    failed_lists: usize,
    failed_deletes: usize,
    /// The sweep goes on from its position at the next tick.
    is_paused: bool,
}

impl Sweeper {
    pub(super) fn add(&mut self, prefixes: impl IntoIterator<Item = String>) {
        self.prefixes.extend(prefixes);
    }

    /// `full` is set on the broker that sweeps everything, with the interval.
    pub(super) fn tick(&mut self, now: Instant, full: Option<(&Keys, u64)>) {
        self.prefixes.append(&mut self.failed);
        (self.failed_lists, self.failed_deletes, self.is_paused) = (0, 0, false);
        if let Some((keys, interval_ms)) = full.filter(|_| self.next_full_sweep <= now) {
            self.prefixes.extend([keys.backups(), keys.segments()]);
            self.next_full_sweep = now.plus_millis(interval_ms);
        }
    }

    pub(super) fn run(&mut self, store: &mut Store, planted: PlantedSet) {
        if self.is_paused {
            return;
        }
        let sweep = &mut self.current;
        while !sweep.garbage.is_empty()
            && !Capacity::SweepDeletes.is_full(planted, self.deletes.len())
            && let Some(key) = sweep.garbage.pop()
        {
            self.deletes.insert(store.submit(StoreOp::Delete { key }));
        }
        if !self.deletes.is_empty() || sweep.listing.is_some() {
            return;
        }
        let is_full = |prefix: &str| store.keys().is_some_and(|it| it.segments() == prefix);
        if !sweep.is_listed
            && is_full(&sweep.prefix)
            && Capacity::SweepKeys.is_full(planted, sweep.keys)
        {
            self.failed.insert(sweep.prefix.clone());
            (self.resume_after, sweep.is_listed) = (sweep.after.clone(), true);
        }
        if sweep.is_listed || sweep.prefix.is_empty() {
            // In rotation, so that a prefix that keeps coming back starves no other.
            let next = self
                .prefixes
                .iter()
                .find(|it| **it > sweep.prefix)
                .or_else(|| self.prefixes.first());
            let Some(prefix) = next.cloned() else { return };
            self.prefixes.remove(&prefix);
            *sweep = Sweep {
                after: if is_full(&prefix) {
                    std::mem::take(&mut self.resume_after)
                } else {
                    String::new()
                },
                prefix,
                ..Sweep::default()
            };
        }
        sweep.listing = Some(store.submit(StoreOp::List {
            prefix: sweep.prefix.clone(),
            after: sweep.after.clone(),
        }));
    }

    pub(super) fn on_result(
        &mut self,
        env: &Env<'_>,
        backups: &mut Backups,
        store: &Store,
        id: u64,
        result: &StoreResult,
    ) {
        let sweep = &mut self.current;
        let is_listing = sweep.listing.take_if(|it| *it == id).is_some();
        if !is_listing && !self.deletes.remove(&id) {
            return;
        }
        match result {
            Ok(page) if is_listing => {
                self.failed_lists = 0;
                let keys = store.keys().expect("the store was listed");
                sweep.on_page(env, backups, keys, &String::from_utf8_lossy(page));
            }
            Ok(_) => self.failed_deletes = 0,
            Err(_) if is_listing => {
                self.failed_lists += 1;
                self.is_paused |= self.failed_lists >= LISTS_MAX;
            }
            Err(_) => {
                // A store that denies every DELETE gets few of them per tick.
                self.failed_deletes += 1;
                self.is_paused |= self.failed_deletes > FAILED_DELETES_MAX;
                self.failed.insert(sweep.prefix.clone());
            }
        }
    }
}

impl Sweep {
    fn on_page(&mut self, env: &Env<'_>, backups: &mut Backups, keys: &Keys, page: &str) {
        let image = env.cluster().image();
        self.is_listed = true;
        for key in page.lines() {
            // A store that ignores the prefix or the position must neither widen the sweep nor keep it from ending.
            if key <= self.after.as_str() || !key.starts_with(&self.prefix) {
                continue;
            }
            key.clone_into(&mut self.after);
            self.keys += 1;
            self.is_listed = false;

            match keys.parse(key) {
                Some(name)
                    if is_garbage(image, name, env.io.planted)
                        && !backups.defers_deletion(image, name) =>
                {
                    self.garbage.push(key.to_owned())
                }
                // Expired segments come first, so the sweep of one partition need not list the rest.
                Some(name) => self.is_listed = self.prefix == keys.partition(name.partition),
                None if manifest_topic(key).is_some_and(|it| image.remote.is_deleted(it)) => {
                    self.garbage.push(key.to_owned())
                }
                None if backup_series(key).is_some() => {
                    self.generations
                        .retain(|it| backup_series(it) == backup_series(key));
                    self.generations.push(key.to_owned());
                    self.garbage.extend(
                        self.generations
                            .drain(..self.generations.len().saturating_sub(GENERATIONS)),
                    );
                }
                None => {}
            }
        }
        self.garbage.reverse();
    }
}
