//! Applies a [`SourceFault`].

use seedlog_core::protocol::private::linking::FailureKind;

use super::{Era, SLOW_PRODUCER, Source, Stray};
use crate::{
    linking::{BatchKind, OUTPUT, PARTITIONS, SourceEvent, SourceFault, TABLE},
    time::SimTime,
};

/// A link rejects a gap above 2⁴⁰, and the cleaner may join several.
const GAP_MAX: u64 = 1 << 34;

/// When each lasting fault ends.
#[derive(Debug, Default)]
pub(super) struct Outages {
    pub(super) unreachable: SimTime,
    pub(super) throttled: SimTime,
    pub(super) garbled: SimTime,
    pub(super) impostor: SimTime,
    pub(super) deleted: SimTime,
    /// The groups' partition has no leader, which then loads them.
    pub(super) leaderless: SimTime,
    pub(super) loading: SimTime,
    pub(super) slow_until: SimTime,
    /// The connections from before this time are broken.
    pub(super) restarted: SimTime,
}

impl Source {
    /// Returns whether the fault had an effect. Those that no consumer could detect have none.
    pub(crate) fn inject(&mut self, now: SimTime, fault: SourceFault) -> bool {
        let count = self.logs.len();
        match fault {
            SourceFault::Unreachable(millis) => self.outages.unreachable = now.plus_millis(millis),
            SourceFault::Throttle(millis) => self.outages.throttled = now.plus_millis(millis),
            SourceFault::Garble(millis) => {
                self.outages.garbled = now.plus_millis(millis);
                self.report_everywhere(FailureKind::Corrupt);
            }
            // Before its first fetch, the link might pin the other cluster.
            SourceFault::Impostor(millis) if self.logs.iter().any(|it| it.fetched_end > 0) => {
                self.outages.impostor = now.plus_millis(millis);
                self.report_everywhere(FailureKind::ClusterChanged);
            }
            SourceFault::Elect(index) => self.elect(now, index % count),
            SourceFault::LoseTail(index) => return self.lose_tail(now, index % count),
            SourceFault::Trim(index) => {
                let log = &self.logs[index % count];
                let to = log
                    .start
                    .max(log.end + 1 - self.stream.magnitude(1..=100).cast_signed());
                self.trim(index % count, to);
            }
            SourceFault::LongTransaction(millis) if self.next_step.is_some() => {
                self.outages.slow_until = now.plus_millis(millis);
                self.produce(now, TABLE, (SLOW_PRODUCER, BatchKind::Transactional));
            }
            SourceFault::Purge => self.groups.is_purging = true,
            // No link can see a group that appears in the last moments of a promotion.
            SourceFault::StrayConsumer(millis) if self.next_step.is_some() && !self.has_stray() => {
                self.groups.stray = Some(Stray::new(now, millis.max(1)));
            }
            SourceFault::UnmatchedGroup(has_member) if self.next_step.is_some() => {
                self.set_unmatched(has_member);
            }
            SourceFault::StaleListing => self.groups.has_stale_listing = true,
            SourceFault::Compact => self.logs[TABLE].compact(now, self.delete_retention_ms),
            SourceFault::Gap(offsets) if self.next_step.is_some() => {
                self.logs[TABLE].end += offsets.min(GAP_MAX).cast_signed();
                self.write(now, TABLE);
            }
            SourceFault::AddPartition if count < PARTITIONS.len() => {
                let log = self.new_log(0, 0);
                self.logs.push(log);
            }
            SourceFault::Recreate(millis) if self.era == Era::Current => {
                self.outages.deleted = now.plus_millis(millis);
                self.recreations = self.recreations.wrapping_add(1);
                self.logs[OUTPUT] = self.new_log(0, 0);
                self.report(OUTPUT, SourceEvent::Recreated);
            }
            _ => return false,
        }
        true
    }

    fn elect(&mut self, now: SimTime, index: usize) {
        let (leader, log) = (self.any_broker(), &mut self.logs[index]);
        log.elect(leader);
        log.stale = (
            log.end_without(self.stream.index(6)),
            now.plus_millis(self.stream.magnitude(10..=7_000)),
        );
        self.coordinator = self.any_broker();
        let moving_ms = self.stream.magnitude(10..=3_000);
        self.outages.leaderless = now.plus_millis(moving_ms * 3 / 4);
        self.outages.loading = now.plus_millis(moving_ms);
    }

    fn lose_tail(&mut self, now: SimTime, index: usize) -> bool {
        let (lacks_epochs, lost) = (self.era == Era::WithoutEpochs, 1 + self.stream.index(6));
        let to = self.logs[index].end_without(lost);
        // Without epochs, the cleaner could remove the only evidence.
        if to == self.logs[index].end || lacks_epochs && index == TABLE {
            return false;
        }
        if lacks_epochs {
            self.outages.restarted = now;
        }
        self.logs[index].truncate(to);
        self.report(index, SourceEvent::Truncated { to });
        self.elect(now, index);
        // The log often passes its old end before the link looks again.
        for _ in 0..self.stream.index(3 * lost) {
            self.write(now, index);
        }
        true
    }

    fn report_everywhere(&mut self, kind: FailureKind) {
        (0..PARTITIONS.len()).for_each(|index| self.report(index, SourceEvent::Injected(kind)));
    }
}
