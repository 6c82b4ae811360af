//! The sizes of the logs that are not open, from one listing of each directory. Opening a log would cost a recovery and a descriptor.

use std::collections::BTreeMap;

use crate::{
    capacity::Capacity,
    log::segment_base,
    planted::PlantedSet,
    storage::{
        Completion, EntryKind, FaultKind, FileOp, FilePath, OpId, OpResult, Owner, StorageQueue,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClosedSize {
    Pending,
    Known(u64),
    Unreadable,
}

/// `K` identifies a log. Nothing changes the directory of a closed log, so a size holds until [`Self::forget`].
#[derive(Debug)]
pub(crate) struct ClosedSizes<K> {
    sizes: BTreeMap<K, ClosedSize>,
    waiting: Vec<(K, FilePath)>,
    listing: BTreeMap<OpId, K>,
}

impl<K: Ord + Copy> ClosedSizes<K> {
    pub(crate) const fn new() -> Self {
        Self {
            sizes: BTreeMap::new(),
            waiting: Vec::new(),
            listing: BTreeMap::new(),
        }
    }

    /// Returns a log's size, and starts to find it if it is the first call.
    pub(crate) fn find(&mut self, log: K, dir: &FilePath) -> ClosedSize {
        *self.sizes.entry(log).or_insert_with(|| {
            self.waiting.push((log, dir.clone()));
            ClosedSize::Pending
        })
    }

    pub(crate) fn forget(&mut self, log: K) {
        self.sizes.remove(&log);
    }

    #[inline]
    pub(crate) fn submit(&mut self, storage: &mut StorageQueue, owner: Owner, planted: PlantedSet) {
        // Few at once, because the creation of other files queues behind them.
        while !self.waiting.is_empty()
            && !Capacity::BackgroundRecoveries.is_full(planted, self.listing.len())
            && let Some((log, dir)) = self.waiting.pop()
        {
            let op = storage.submit(owner, FileOp::List { dir });
            self.listing.insert(op, log);
        }
    }

    pub(crate) fn awaits(&self, id: OpId) -> bool {
        self.listing.contains_key(&id)
    }

    /// Returns whether no size is pending any more.
    pub(crate) fn on_completion(&mut self, completion: Completion) -> bool {
        let log = self.listing.remove(&completion.id);
        if let Some(size) = self.sizes.get_mut(&log.expect("the listing is awaited")) {
            *size = match completion.result {
                Ok(OpResult::Listing(entries)) => {
                    let segments = entries.iter().filter(|it| segment_base(&it.name).is_some());
                    let lens = segments.map(|segment| match segment.kind {
                        EntryKind::File { len } => len,
                        EntryKind::Dir => 0,
                    });
                    ClosedSize::Known(lens.sum())
                }
                Err(fault) if fault.kind == FaultKind::NotFound => ClosedSize::Known(0),
                Ok(_) | Err(_) => ClosedSize::Unreadable,
            };
        }
        self.listing.is_empty() && self.waiting.is_empty()
    }
}
