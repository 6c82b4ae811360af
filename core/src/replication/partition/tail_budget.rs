//! What the tails of all logs share: a limit on their memory, a limit on their age, and the rate at which they grow.

use std::collections::VecDeque;

use super::Partition;
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    log::{Log, TailUsage},
    planted::PlantedSet,
    replication::SlotId,
    storage::StorageQueue,
    time::Instant,
};

/// A batch reaches its segment after about this time at the latest, so that an idle broker holds none and its files are current.
const AGE_MAX_MS: u64 = 1_000;

/// Above 200 MB/s, filling the page cache costs more than everything else that a Produce does.
const CACHED_BYTES_PER_MS: usize = 200_000;

#[derive(Debug)]
pub(crate) struct TailBudget {
    limit: usize,
    total: TailUsage,
    /// By slot.
    logs: Vec<Counted>,
    /// Every log with bytes in its tail, and when it was queued; oldest first.
    queue: VecDeque<(SlotId, Instant)>,
    /// The appended bytes beyond the cached rate, and when they were last reduced by it.
    burst: (usize, Instant),
    planted: PlantedSet,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counted {
    usage: TailUsage,
    is_queued: bool,
}

impl TailBudget {
    pub(crate) fn new(memory: MemoryBudget, planted: PlantedSet) -> Self {
        Self {
            limit: Capacity::TailMemory.size_within(planted, memory.tails()),
            total: TailUsage::default(),
            logs: Vec::new(),
            queue: VecDeque::new(),
            burst: (0, Instant::ORIGIN),
            planted,
        }
    }

    /// Accounts for a step of a log.
    pub(crate) fn after_step(&mut self, slot: SlotId, usage: TailUsage, now: Instant) {
        let index = slot.as_usize();
        if self.logs.len() <= index {
            self.logs.resize(index + 1, Counted::default());
        }
        let appended = usage.bytes.saturating_sub(self.logs[index].usage.bytes);
        self.count(slot, usage);
        if usage.bytes > 0 {
            self.enqueue(slot, now);
        }

        if appended > 0 {
            let elapsed_ms = usize::try_from(now.since(self.burst.1).as_millis());
            if elapsed_ms != Ok(0) {
                let cached =
                    elapsed_ms.map_or(usize::MAX, |ms| ms.saturating_mul(CACHED_BYTES_PER_MS));
                self.burst = (self.burst.0.saturating_sub(cached), now);
            }
            // The cap ends the bypass soon after the load.
            let burst_max = 4 * Capacity::CachedBurstBytes.size(self.planted);
            self.burst.0 = (self.burst.0 + appended).min(burst_max);
        }
    }

    /// Accounts for a change of a tail outside a step. It cannot have grown.
    pub(crate) fn count(&mut self, slot: SlotId, usage: TailUsage) {
        let Some(counted) = self.logs.get_mut(slot.as_usize()) else {
            return;
        };
        let before = std::mem::replace(&mut counted.usage, usage);
        self.total.bytes = self.total.bytes + usage.bytes - before.bytes;
        self.total.writing_bytes =
            self.total.writing_bytes + usage.writing_bytes - before.writing_bytes;
    }

    fn enqueue(&mut self, slot: SlotId, now: Instant) {
        if !std::mem::replace(&mut self.logs[slot.as_usize()].is_queued, true) {
            self.queue.push_back((slot, now));
        }
    }

    /// Releases the oldest tails, which are about the largest, until a quarter of the budget is free or about to be.
    pub(crate) fn make_room(
        &mut self,
        storage: &mut StorageQueue,
        slots: &mut [Option<Box<Partition>>],
        now: Instant,
    ) {
        let is_short = |budget: &Self| {
            budget.total.bytes - budget.total.writing_bytes > budget.limit - budget.limit / 4
        };
        if !is_short(self) {
            return;
        }
        Capacity::TailMemory.mark_full(self.planted);

        // A release frees nothing while the log's last write is in flight, so the search is bounded.
        for _ in 0..self
            .queue
            .len()
            .min(Capacity::PartitionSlice.size(self.planted))
        {
            self.visit_oldest(slots, now, |log| log.release_tail(storage, now));
            if !is_short(self) {
                break;
            }
        }
    }

    /// Writes the tails that have waited long enough. [`Self::deadline`] stays in the past while some are left.
    pub(crate) fn on_timeout(
        &mut self,
        storage: &mut StorageQueue,
        slots: &mut [Option<Box<Partition>>],
        now: Instant,
    ) {
        for _ in 0..Capacity::PartitionSlice.size(self.planted) {
            if self.deadline().is_none_or(|at| at > now) {
                break;
            }
            self.visit_oldest(slots, now, |log| log.write_tail(storage, now));
        }
    }

    fn visit_oldest(
        &mut self,
        slots: &mut [Option<Box<Partition>>],
        now: Instant,
        visit: impl FnOnce(&mut Log),
    ) {
        let (slot, _) = self.queue.pop_front().expect("a log is queued");
        self.logs[slot.as_usize()].is_queued = false;
        let Some(partition) = &mut slots[slot.as_usize()] else {
            return;
        };

        visit(&mut partition.log);
        let usage = partition.log.tail().usage();
        self.count(slot, usage);
        // The completion of a write is a step, which queues the log again if anything is left then.
        if usage.bytes > 0 && usage.writing_bytes == 0 {
            self.enqueue(slot, now);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let (_, since) = self.queue.front()?;
        Some(since.plus_millis(AGE_MAX_MS))
    }

    /// Returns whether the segment writes are so far behind that the journal must acknowledge no more.
    pub(crate) const fn is_exceeded(&self) -> bool {
        self.total.bytes > self.limit
    }

    /// Returns whether appends have exceeded the cached rate for more than a short burst.
    pub(crate) fn is_fast(&self, now: Instant) -> bool {
        let is_fast = self.burst.0 > Capacity::CachedBurstBytes.size(self.planted)
            && now < self.burst.1.plus_millis(AGE_MAX_MS / 2);
        if is_fast {
            Capacity::CachedBurstBytes.mark_full(self.planted);
        }
        is_fast
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn at(ms: u64) -> Instant {
        Instant::ORIGIN.plus_millis(ms)
    }

    /// Its limit and its cached burst are both 32 MiB.
    fn budget() -> TailBudget {
        TailBudget::new(MemoryBudget::DEFAULT, PlantedSet::NONE)
    }

    fn step(budget: &mut TailBudget, slot: usize, (bytes, writing_bytes): (usize, usize), ms: u64) {
        let usage = TailUsage {
            bytes,
            writing_bytes,
        };
        budget.after_step(SlotId::new(slot).unwrap(), usage, at(ms));
    }

    #[test]
    fn limit_applies_to_the_latest_sizes_of_all_tails() {
        let mut budget = budget();
        for (slot, bytes, is_exceeded) in [
            (1, 16 * MIB, false),
            (0, 16 * MIB, false),
            (1, 16 * MIB + 1, true),
            (0, 0, false),
        ] {
            step(&mut budget, slot, (bytes, 0), 0);
            assert_eq!(budget.is_exceeded(), is_exceeded, "{slot} {bytes}");
        }
    }

    #[test]
    fn bytes_that_a_write_is_about_to_free_need_no_release() {
        let mut budget = budget();
        for (writing_bytes, is_released) in [(6 * MIB, false), (6 * MIB - 1, true)] {
            step(&mut budget, 0, (30 * MIB, writing_bytes), 0);
            budget.make_room(&mut StorageQueue::default(), &mut [None], at(0));
            assert_eq!(budget.deadline().is_none(), is_released);
        }
    }

    #[test]
    fn tail_has_one_deadline_from_its_first_batch() {
        let mut budget = budget();
        for (bytes, ms) in [(0, 0), (100, 10), (200, 20)] {
            step(&mut budget, 0, (bytes, 0), ms);
        }
        assert_eq!(budget.deadline(), Some(at(1_010)));
        budget.on_timeout(&mut StorageQueue::default(), &mut [None], at(1_010));
        assert_eq!(budget.deadline(), None);
    }

    #[test]
    fn appends_are_fast_only_while_a_burst_exceeds_the_cached_rate() {
        let mut budget = budget();
        // Each row is an append, its time, and whether appends are fast then.
        for (bytes, ms, is_fast) in [
            (32 * MIB, 0, false),
            (1, 0, true),
            (199_999, 1, false),
            (1_000 * MIB, 1, true),
            (1, 400, true),
            (1, 600, false),
        ] {
            step(&mut budget, 0, (0, 0), ms);
            step(&mut budget, 0, (bytes, 0), ms);
            assert_eq!(budget.is_fast(at(ms + 499)), is_fast, "{bytes} at {ms}");
            assert!(!budget.is_fast(at(ms + 500)));
        }
    }
}
