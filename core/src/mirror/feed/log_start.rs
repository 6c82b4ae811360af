//! Lets a mirror's log start follow its source's, but never ahead of the group offsets here.
//!
//! Kafka Streams deletes the records of a repartition topic as soon as it has committed them. The offsets here trail that commit,
//! so after a failover the job needs those records again. A log start therefore waits for offsets that were read after it was seen.
//!
//! | a log start is | until |
//! | --- | --- |
//! | held | later offsets are stored; or the topic's own retention is exceeded twice over, so that no disk fills up |
//! | released | the high watermark has reached it, when the records below it are deleted |

use super::Feed;
use crate::{ids::Offset, mirror::Host, planted::Planted, replication::Tiers, time::Instant};

/// The topic's configs. The broker itself applies no retention to a mirror.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::mirror) struct Retention {
    ms: Option<u64>,
    bytes: Option<u64>,
    pub(super) tombstone_ms: i64,
}

impl Retention {
    pub(in crate::mirror) fn of(host: &Host<'_, '_>, topic: &str) -> Self {
        let config = host.env.cluster().configs_of(topic).log_or_defaults();
        Self {
            ms: config.retention_ms.map(i64::unsigned_abs),
            bytes: config.retention_bytes.map(i64::unsigned_abs),
            tombstone_ms: config.delete_retention_ms,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    offset: Offset,
    at: Instant,
}

/// The source's log starts that the mirror has yet to follow.
#[derive(Debug, Default)]
pub(super) struct HeldStart {
    /// It stays while later ones come, or a source that deletes all the time would never be followed.
    oldest: Option<Seen>,
    latest: Option<Seen>,
    released: Option<Offset>,
}

impl HeldStart {
    fn observe(&mut self, at: Instant, offset: Offset) {
        let highest = self.latest.or(self.oldest).map(|seen| seen.offset);
        if Some(offset) > highest.or(self.released) {
            let slot = match self.oldest {
                None => &mut self.oldest,
                Some(_) => &mut self.latest,
            };
            *slot = Some(Seen { offset, at });
        }
    }

    /// Releases the log starts that were seen more than `age_ms` before `time`.
    fn release_older(&mut self, time: Instant, age_ms: u64) {
        while let Some(seen) = self
            .oldest
            .take_if(|seen| seen.at.plus_millis(age_ms) < time)
        {
            assert!(Some(seen.offset) > self.released, "held starts only rise");
            (self.released, self.oldest) = (Some(seen.offset), self.latest.take());
        }
    }

    fn release_all(&mut self) {
        let (latest, oldest) = (self.latest.take(), self.oldest.take());
        self.released = latest.or(oldest).map(|seen| seen.offset).or(self.released);
    }

    fn take_released(&mut self, high_watermark: Offset) -> Option<Offset> {
        self.released.take_if(|offset| *offset <= high_watermark)
    }
}

impl Feed {
    /// Takes the news that the stored group offsets were read from the source after `time`.
    pub(in crate::mirror) fn on_offsets_read_after(&mut self, time: Instant) {
        self.held_start.release_older(time, 0);
    }

    pub(in crate::mirror) const fn holds_deletion(&self) -> bool {
        self.held_start.oldest.is_some()
    }

    /// Takes the log start of a Fetch response that has passed every check.
    pub(super) fn on_source_start(&mut self, host: &Host<'_, '_>, offset: Offset) {
        if offset > Tiers::of(self.partition(host)).start() {
            self.held_start.observe(host.now(), offset);
        }
    }

    pub(super) fn follow_log_start(&mut self, host: &mut Host<'_, '_>) {
        let partition = self.partition(host);
        let (tiers, Retention { ms, bytes, .. }) = (Tiers::of(partition), self.retention);
        if self.holds_deletion() {
            let is_oversized = |limit: u64| partition.log().size_bytes() / 2 > limit;
            if bytes.is_some_and(is_oversized) || host.has_planted(Planted::MIRROR_PURGES_AT_ONCE) {
                self.held_start.release_all();
            } else if let Some(retention_ms) = ms {
                self.held_start.release_older(host.now(), retention_ms);
            }
        }
        let released = self.held_start.take_released(partition.high_watermark());
        let Some(start) = released.filter(|start| *start > tiers.start()) else {
            return;
        };
        let is_tiered = tiers.is_tiered();
        let (partitions, log_starts, _) = host.replicas.for_clients();
        if is_tiered {
            partitions.delete_remote(self.slot, start);
        } else {
            log_starts.want(self.slot, start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::ORIGIN.plus_millis(millis)
    }

    #[test]
    fn log_start_waits_for_offsets_that_were_read_after_it_was_seen() {
        let mut held = HeldStart::default();
        held.observe(at(100), 50);
        held.release_older(at(300), 200);
        assert_eq!(held.take_released(1_000), None);
        held.release_older(at(300), 199);
        assert_eq!(held.take_released(49), None, "it is not committed here");
        assert_eq!(held.take_released(50), Some(50));
        assert_eq!(held.take_released(50), None);
    }

    #[test]
    fn source_that_deletes_all_the_time_is_still_followed() {
        let mut held = HeldStart::default();
        for step in 1..=10 {
            held.observe(at(100 * step), step.cast_signed());
        }
        held.release_older(at(1_000), 850);
        assert_eq!(held.take_released(99), Some(1));
        held.release_older(at(1_000), 0);
        assert_eq!(held.take_released(99), None, "10 was seen only now");
        held.release_older(at(1_001), 0);
        assert_eq!(held.take_released(99), Some(10));
    }

    #[test]
    fn repeated_or_lower_log_start_renews_no_wait() {
        let mut held = HeldStart::default();
        held.observe(at(100), 50);
        held.observe(at(200), 50);
        held.observe(at(200), 40);
        held.release_older(at(150), 0);
        assert_eq!(held.take_released(99), Some(50));
        assert!(held.oldest.is_none());
    }
}
