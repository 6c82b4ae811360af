//! Tracks when a node's disk hung or rejected writes.

use std::collections::BTreeMap;

use crate::{plan::OpKind, time::SimTime};

/// No operation of a working disk takes this long.
const HUNG_MS: u64 = 1_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct DiskFailures {
    /// The last stretch in which an operation hung: its start and its end, which may lie in the future.
    hung: Option<(SimTime, SimTime)>,
    read_only_until: SimTime,
    /// By directory, the first write of a segment that the read-only file system rejected.
    rejected: BTreeMap<String, SimTime>,
}

impl DiskFailures {
    /// An operation that is submitted now will take effect at `effect`.
    pub(crate) fn see_operation(&mut self, now: SimTime, effect: SimTime) {
        if effect > now.plus_millis(HUNG_MS) {
            let ongoing = self.hung.filter(|(_, until)| now < *until);
            let (since, until) = ongoing.unwrap_or((now, effect));
            self.hung = Some((since, until.max(effect)));
        }
    }

    pub(super) fn see_read_only(&mut self, until: SimTime) {
        self.read_only_until = until;
        self.rejected.clear();
    }

    pub(super) fn see_error(&mut self, at: SimTime, kind: OpKind, path: &str) {
        if let Some((directory, file)) = path.split_once('/')
            && at < self.read_only_until
            && kind == OpKind::Write
            && file.ends_with(".log")
        {
            self.rejected.entry(directory.to_owned()).or_insert(at);
        }
    }

    pub(crate) fn last_hung_until(&self) -> Option<SimTime> {
        self.hung.map(|(_, until)| until)
    }

    /// Returns since when the disk has been failing a log, if it still is.
    pub(crate) fn failing_since(&self, directory: &str, now: SimTime) -> Option<SimTime> {
        let hung = self.hung.filter(|(_, until)| now < *until);
        let rejected = self
            .rejected
            .get(directory)
            .filter(|_| now < self.read_only_until);
        hung.map(|(since, _)| since).or_else(|| rejected.copied())
    }
}
