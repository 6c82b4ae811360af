//! Lists objects, and deletes those that no present or future metadata can refer to.

use std::collections::BTreeSet;

use crate::{
    controller::image::MetadataImage,
    deletion::is_garbage,
    remote::{
        Store, StoreOp, StoreResult,
        keys::{Keys, backup_series},
    },
    time::Instant,
};

const DELETES_MAX: usize = 8;

#[derive(Debug, Default)]
struct Sweep {
    prefix: String,
    after: String,
    listing: Option<u64>,
    garbage: Vec<String>,
    is_listed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Sweeper {
    prefixes: BTreeSet<String>,
    /// Retried at the next tick.
    failed: BTreeSet<String>,
    current: Sweep,
    deletes: BTreeSet<u64>,
    next_full_sweep: Instant,
    errors: usize,
    /// The sweep goes on from its position at the next tick.
    is_paused: bool,
}

impl Sweeper {
    pub(super) fn add(&mut self, prefix: Option<String>) {
        self.prefixes.extend(prefix);
    }

    /// `full` is set on the broker that sweeps everything, with the interval.
    pub(super) fn tick(&mut self, now: Instant, full: Option<(&Keys, u64)>) {
        self.prefixes.append(&mut self.failed);
        (self.errors, self.is_paused) = (0, false);
        if let Some((keys, interval_ms)) = full.filter(|_| self.next_full_sweep <= now) {
            self.prefixes.extend([keys.backups(), keys.segments()]);
            self.next_full_sweep = now.plus_millis(interval_ms);
        }
    }

    pub(super) fn run(&mut self, store: &mut Store) {
        if self.is_paused {
            return;
        }
        let sweep = &mut self.current;
        while self.deletes.len() < DELETES_MAX
            && let Some(key) = sweep.garbage.pop()
        {
            self.deletes.insert(store.submit(StoreOp::Delete { key }));
        }
        if !self.deletes.is_empty() || sweep.listing.is_some() {
            return;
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
        image: &MetadataImage,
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
            Ok(page) if is_listing => sweep.on_page(
                image,
                store.keys().expect("the store was listed"),
                &String::from_utf8_lossy(page),
            ),
            Ok(_) => {}
            Err(_) if is_listing => self.is_paused = true,
            Err(_) => {
                // A store that denies every DELETE gets few of them per tick.
                self.errors += 1;
                self.is_paused |= self.errors > DELETES_MAX;
                self.failed.insert(sweep.prefix.clone());
            }
        }
    }
}

impl Sweep {
    fn on_page(&mut self, image: &MetadataImage, keys: &Keys, page: &str) {
        self.is_listed = true;
        for key in page.lines() {
            if key <= self.after.as_str() || !key.starts_with(&self.prefix) {
                continue;
            }
            let previous = std::mem::replace(&mut self.after, key.to_owned());
            self.is_listed = false;
            match keys.parse(key) {
                Some(name) if is_garbage(image, name) => self.garbage.push(key.to_owned()),
                // Expired segments come first, so the sweep of one partition need not list the rest.
                Some(name) => self.is_listed = self.prefix == keys.partition(name.partition),
                None if backup_series(key)
                    .is_some_and(|it| backup_series(&previous) == Some(it)) =>
                {
                    self.garbage.push(previous)
                }
                None => {}
            }
        }
        self.garbage.reverse();
    }
}
