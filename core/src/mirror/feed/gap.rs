//! Moves a mirror past offsets that its source deleted before they were fetched.
//!
//! | the mirror | does |
//! | --- | --- |
//! | has never followed the source | restarts its log at the source's log start, and has skipped nothing |
//! | is compacted, or has no records and cannot fill the gap | restarts its log there, and reports the gap |
//! | has records, and the gap is too long, or too short to abort its open transactions | fails, and keeps its records |
//! | any other | keeps its records, fills the gap with empty batches, and reports it |
//!
//! A restart deletes records that the groups here may still need after a failover; see [`super::log_start`]. That is for the
//! operator to decide. A compacted log must restart all the same, since the gap may have held the tombstones of its records.

use std::ops::Range;

use super::{Feed, Urgency};
use crate::{
    batch::Marker,
    ids::Offset,
    mirror::{Host, batches},
    protocol::private::linking::{Completeness, FailureKind, Skipped},
    replication::Tiers,
};

impl Feed {
    /// Returns whether any leader has followed the source. An empty log cannot show that, so the first leader records it.
    pub(super) fn has_begun(&self, host: &Host<'_, '_>) -> bool {
        self.partition(host).log().end() > 0
            || self.record(host).complete != Completeness::default()
    }

    /// Takes the next step towards the offset at which the source's records begin.
    pub(super) fn skip_to(
        &mut self,
        host: &mut Host<'_, '_>,
        to: Offset,
    ) -> Result<(), FailureKind> {
        let (log, record) = (self.partition(host).log(), self.record(host));
        let gap = log.end()..to;
        assert!(!gap.is_empty(), "the source begins beyond the log end");
        let (had_begun, markers) = (self.has_begun(host), self.abort_markers(host));
        let skipped = add_gap(record.skipped, &gap);
        let room = batches::check_bridge(&gap, markers.len());
        let is_empty = Tiers::of(self.partition(host)).start() == gap.start;
        if !had_begun || log.config().cleanup_policy.compact || is_empty && room.is_err() {
            self.propose(host, Urgency::Blocking, |record| {
                record.skipped = had_begun.then_some(skipped);
                (record.start, record.epochs) = (to, Vec::new());
            });
            return Ok(());
        }
        room?;
        // The syncer must know of a gap before any end offset above it can be reported.
        let recorded = record
            .skipped
            .filter(|known| known.from <= gap.start && gap.start < known.to)
            .filter(|_| record.source_epoch_at(gap.start) == Some(batches::UNKNOWN_EPOCH))
            .map(|known| gap.start..known.to.min(to))
            .filter(|recorded| batches::check_bridge(recorded, markers.len()).is_ok());
        match recorded {
            Some(recorded) => {
                let bridge = batches::bridge(&recorded, &markers, host.wall_ms());
                self.append(host, bridge);
            }
            None => self.propose(host, Urgency::Blocking, |record| {
                record.skipped = Some(skipped);
                batches::list_unknown_epoch(&mut record.epochs, gap.start);
            }),
        }
        Ok(())
    }

    /// The real markers of the open transactions may lie in the gap. No stored group offset depends on their records, since
    /// offsets wait for the last stable offset, so they are aborted as a failover would.
    fn abort_markers(&self, host: &Host<'_, '_>) -> Vec<Marker> {
        let producers = self.partition(host).log().producers().iter();
        let open = producers.filter(|(_, producer)| producer.transaction_start.is_some());
        Vec::from_iter(open.map(|(producer_id, producer)| Marker {
            producer_id,
            producer_epoch: producer.epoch,
            coordinator_epoch: -1,
            is_commit: false,
        }))
    }
}

/// A new leader may find a gap again that its predecessor has reported.
fn add_gap(known: Option<Skipped>, gap: &Range<Offset>) -> Skipped {
    let counted = known.map_or(0, |known| {
        (known.to.min(gap.end) - known.from.max(gap.start)).max(0)
    });
    let total = known.map_or(0, |known| known.total);
    Skipped {
        from: gap.start,
        to: gap.end,
        total: total.saturating_add(gap.end - gap.start - counted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_offset_counts_once() {
        let first = add_gap(None, &(10..20));
        assert_eq!(first.total, 10);
        assert_eq!(add_gap(Some(first), &(5..25)).total, 20);
        assert_eq!(add_gap(Some(first), &(30..31)).total, 11);
    }
}
