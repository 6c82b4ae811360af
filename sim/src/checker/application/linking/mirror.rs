//! The history of one partition on both sides of a link.

use std::{collections::BTreeMap, ops::Range};

use seedlog_core::protocol::private::linking::{Failure, FailureKind, MirrorStatus};

use super::lineage::{Cleaning, Lineage};
use crate::{
    checker::Check,
    linking::{KEY_MAX, MirrorEvent, Read, SourceEvent},
};

/// A record that a producer has sent to this cluster.
#[derive(Debug, Default)]
struct Write {
    may_commit: bool,
    is_acknowledged: bool,
    offset: Option<i64>,
}

#[derive(Debug)]
pub(super) struct Mirror {
    /// The source's current one is last.
    lineages: Vec<Lineage>,
    cleaning: Cleaning,
    injected: Vec<FailureKind>,
    /// Each log start that the source has had.
    source_starts: Vec<i64>,
    /// The highest end that a read or a status has shown for mirrored records.
    shown_end: i64,
    has_caught_up: bool,
    fetched_end: i64,
    /// The mirror can reach this offset only by skipping records.
    skips_to: Option<i64>,
    is_cutover_requested: bool,
    promoted: Option<Promotion>,
    cutover: Option<i64>,
    /// Reads that cannot be judged before the cutover offset is known.
    deferred: Vec<Read>,
    writes: BTreeMap<u64, Write>,
    last_read: Range<i64>,
}

/// The number of lineages, and the source's end, when the promotion was requested.
#[derive(Clone, Copy, Debug)]
struct Promotion {
    lineages: usize,
    end: i64,
}

impl Mirror {
    pub(super) fn new(is_compacted: bool) -> Self {
        Self {
            lineages: vec![Lineage::default()],
            cleaning: if is_compacted {
                Cleaning::Obsolete
            } else {
                Cleaning::Nothing
            },
            injected: Vec::new(),
            source_starts: Vec::new(),
            shown_end: 0,
            has_caught_up: false,
            fetched_end: 0,
            skips_to: None,
            is_cutover_requested: false,
            promoted: None,
            cutover: None,
            deferred: Vec::new(),
            writes: BTreeMap::new(),
            last_read: 0..0,
        }
    }

    pub(super) fn see_source(&mut self, event: &SourceEvent) {
        let current = self
            .lineages
            .last_mut()
            .expect("there is one from the start");
        match *event {
            SourceEvent::Appended(ref batch) => current.batches.push(batch.clone()),
            SourceEvent::Trimmed { to, is_unfetched } => {
                current.start = to;
                self.source_starts.push(to);
                self.skips_to = self.skips_to.or_else(|| {
                    (is_unfetched && (self.has_caught_up || self.shown_end > 0)).then_some(to)
                });
            }
            SourceEvent::Truncated { to } => {
                let mut next = current.clone();
                next.batches.retain(|it| it.offsets.end <= to);
                next.conflict = next
                    .conflict
                    .max((self.shown_end > to).then_some(self.shown_end - 1));
                self.lineages.push(next);
                self.injected.push(FailureKind::Diverged);
            }
            SourceEvent::Fetched(end) => self.fetched_end = end,
            SourceEvent::Recreated => {
                self.lineages.push(Lineage {
                    conflict: (self.shown_end > 0).then_some(i64::MAX),
                    ..Lineage::default()
                });
                self.injected.extend([
                    FailureKind::TopicDeleted,
                    FailureKind::TopicRecreated,
                    FailureKind::Diverged,
                ]);
            }
            SourceEvent::Injected(kind) => {
                self.injected.push(kind);
                if kind == FailureKind::Compacted {
                    self.cleaning = Cleaning::Tombstones;
                }
            }
        }
    }

    pub(super) fn see_request(&mut self, is_promotion: bool) {
        self.is_cutover_requested = true;
        let now = Promotion {
            lineages: self.lineages.len(),
            end: self.source_end(),
        };
        self.promoted = is_promotion.then_some(self.promoted.unwrap_or(now));
    }

    pub(super) fn see(&mut self, event: &MirrorEvent) -> Check {
        match *event {
            MirrorEvent::Status(ref status) => self.see_status(status)?,
            MirrorEvent::Read(ref read) => self.deferred.push(read.clone()),
            MirrorEvent::CaughtUp => ensure!(
                self.current().is_mirrored(),
                "MirrorFailure": "a mirror that differs from its source reports a failure",
                "it differs at {:?}", self.current().conflict
            ),
            MirrorEvent::Sending(value) => _ = self.writes.entry(value).or_default(),
            MirrorEvent::Committing(value) => {
                self.writes.entry(value).or_default().may_commit = true
            }
            MirrorEvent::Written { value, offset } => {
                ensure!(self.is_cutover_requested, "MirrorReadOnly": "no mirror acknowledges a write", "{value} got offset {offset}");
                let write = self.writes.entry(value).or_default();
                write.is_acknowledged = true;
                write.locate(value, offset)?;
            }
            MirrorEvent::Rejected(code) => {
                ensure!(false, "ProducerState": "a producer's next batch is accepted after a cutover", "error {code}")
            }
        }
        if self.cutover.is_some() || !self.is_cutover_requested {
            for read in std::mem::take(&mut self.deferred) {
                self.check_mirrored(&read)?;
                self.check_local(&read)?;
            }
        }
        Ok(())
    }

    /// Call it after the last read, which covers the whole log.
    pub(super) fn check_final(&self) -> Check {
        // A partition that was never mirrored has none.
        let cutover = self.cutover.unwrap_or(0);
        for (value, write) in self.writes.iter().filter(|(_, it)| it.is_acknowledged) {
            ensure!(
                write.offset.is_some_and(|it| (cutover..self.last_read.end).contains(&it)),
                "lost-write": "an acknowledged write lies between the cutover offset and the end",
                "{value} got {:?}, outside {cutover}..{}", write.offset, self.last_read.end
            );
        }
        ensure!(self.last_read.end >= cutover, "CutoverKeeps": "a log reaches its cutover offset", "it ends at {} of {cutover}", self.last_read.end);
        if let Some(Promotion { end, .. }) = self
            .promoted
            .filter(|promotion| promotion.lineages == self.lineages.len())
        {
            ensure!(
                cutover >= end && self.current().is_mirrored(),
                "CutoverKeeps": "a promotion keeps every write from before it began",
                "the source had {end}, the cutover is at {cutover}, and they differ at {:?}", self.current().conflict
            );
        }
        Ok(())
    }

    pub(super) fn source_end(&self) -> i64 {
        self.current().end()
    }

    pub(super) fn source_start(&self) -> i64 {
        self.current().start
    }

    /// Returns the log start in the last read.
    pub(super) const fn log_start(&self) -> i64 {
        self.last_read.start
    }

    /// Returns the highest offset that the mirrored records can have reached.
    pub(super) fn reach(&self) -> i64 {
        self.cutover
            .unwrap_or_else(|| self.fetched_end.max(self.current().start))
    }

    pub(super) const fn may_fail(&self) -> bool {
        !self.injected.is_empty()
    }

    pub(super) const fn has_source_lost_records(&self) -> bool {
        self.lineages.len() > 1
    }

    fn current(&self) -> &Lineage {
        self.lineages.last().expect("there is one from the start")
    }

    pub(super) fn see_failure(&mut self, failure: Failure) -> Check {
        if self.injected.contains(&failure.kind) {
            return Ok(());
        }
        let is_truncated = |lineage: &Lineage| {
            let mut starts = self.source_starts.iter();
            starts.any(|start| lineage.leaves_no_room_for_aborts(failure.offset, *start))
        };
        ensure!(
            failure.kind == FailureKind::Compacted && self.lineages.iter().any(is_truncated),
            "MirrorFailure": "a mirror fails only for an event at its source",
            "{failure}"
        );
        self.injected.push(failure.kind);
        Ok(())
    }

    fn see_status(&mut self, status: &MirrorStatus) -> Check {
        if let Some(failure) = status.failure {
            self.see_failure(failure)?;
        }
        if let Some(leader) = status
            .leader
            .as_ref()
            .filter(|_| !self.is_cutover_requested)
        {
            self.shown_end = self.shown_end.max(leader.end);
            self.has_caught_up |= status.lag() == Some(0);
        }
        let Some(offset) = status.cutover.map(|it| it.offset) else {
            return Ok(());
        };
        let first = *self.cutover.get_or_insert(offset);
        ensure!(first == offset, "CutoverKeeps": "a cutover offset never changes", "it was {first}, and is {offset}");
        ensure!(
            offset >= self.shown_end,
            "CutoverKeeps": "a cutover keeps all that was read or shown",
            "it is at {offset}, but the mirror had {}", self.shown_end
        );
        ensure!(
            status.skipped.is_some() || self.has_source_lost_records() || self.skips_to.is_none_or(|it| offset < it),
            "MirrorStart": "a mirror reports the offsets that it skips",
            "records below {:?} were never fetched", self.skips_to
        );
        Ok(())
    }

    fn check_mirrored(&mut self, read: &Read) -> Check {
        let cutover = self.cutover.unwrap_or(i64::MAX);
        let (end, start) = (
            read.offsets.end.min(cutover),
            self.lineages.iter().map(|it| it.start).max().unwrap_or(0),
        );
        ensure!(
            read.log_start <= start.min(cutover),
            "MirrorStart": "a mirror's log start never passes the source's, or the cutover offset",
            "it is {}, and the source's {start}", read.log_start
        );
        for (offset, record) in read
            .records
            .range(..cutover)
            .filter(|(_, it)| it.key <= KEY_MAX)
        {
            ensure!(
                self.lineages.iter().any(|lineage| lineage.shows(*offset, record, read.is_committed)),
                "SourceRecord": "a mirrored record had its offset at the source, and was committed there if it is here",
                "offset {offset} has {record:?}"
            );
        }
        let mut differences = Vec::new();
        for lineage in &mut self.lineages {
            if let Some((offset, expected)) = lineage.difference(read, cutover, self.cleaning) {
                lineage.conflict = lineage.conflict.max(Some(offset));
                // A mirror that was too late for records that the source has deleted has a gap there, and reports it.
                if offset < lineage.start {
                    self.skips_to = self.skips_to.or(Some(offset + 1));
                    let revived = lineage
                        .revived(read, cutover)
                        .filter(|_| self.cleaning == Cleaning::Obsolete);
                    differences.extend(
                        revived.map(|it| format!("a gap hides that offset {it} was replaced")),
                    );
                    continue;
                }
                differences.push(format!(
                    "offset {offset} has {:?} instead of {expected:?}",
                    read.records.get(&offset)
                ));
            }
        }
        ensure!(
            differences.len() < self.lineages.len() && self.lineages.iter().any(Lineage::is_mirrored),
            "MirrorRead": "all reads of a mirror equal those of one version of its source",
            "reading {:?}, read_committed {}: {}", read.offsets, read.is_committed, differences.join("; ")
        );
        self.shown_end = self.shown_end.max(end);
        if let Some((epoch, found)) = read.epoch_end.filter(|_| !read.offsets.is_empty()) {
            let position = self
                .lineages
                .iter()
                .map(|it| it.epoch_end(epoch))
                .min()
                .flatten()
                .min(Some(end));
            ensure!(
                Some(found) >= position,
                "MirrorEpoch": "a consumer that brings a source epoch keeps its position",
                "epoch {epoch} ends at {found}, below {position:?}"
            );
        }
        Ok(())
    }

    fn check_local(&mut self, read: &Read) -> Check {
        self.last_read = read.log_start..read.offsets.end;
        for (offset, record) in read.records.range(self.cutover.unwrap_or(i64::MAX)..) {
            let is_local =
                record.value == Some(record.key) && self.writes.contains_key(&record.key);
            ensure!(is_local, "MirrorRead": "only local records follow the cutover offset", "offset {offset} has {record:?}");
            let write = self.writes.entry(record.key).or_default();
            ensure!(write.may_commit || !read.is_committed, "G1a": "no aborted record is read", "offset {offset} has {record:?}");
            write.locate(record.key, *offset)?;
        }
        for (value, write) in self.writes.iter().filter(|(_, it)| it.is_acknowledged) {
            if let Some(offset) = write.offset.filter(|it| read.offsets.contains(it)) {
                let (found, checker) = (
                    read.records.get(&offset),
                    if read.is_committed {
                        "TxnAtomic"
                    } else {
                        "lost-write"
                    },
                );
                ensure!(
                    found.is_some_and(|it| it.key == *value),
                    checker: "a read has each write that was acknowledged after the cutover",
                    "offset {offset} has {found:?} instead of {value}"
                );
            }
        }
        Ok(())
    }
}

impl Write {
    fn locate(&mut self, value: u64, offset: i64) -> Check {
        let first = *self.offset.get_or_insert(offset);
        ensure!(first == offset, "duplicate": "a retried write is stored once", "{value} is at {first} and at {offset}");
        Ok(())
    }
}
