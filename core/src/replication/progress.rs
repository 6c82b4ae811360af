//! Tracks one follower's offset and lag from its fetches in the current leader epoch.

use crate::{
    ids::{NodeId, Offset},
    time::Instant,
};

/// A follower's validated fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FollowerFetch {
    /// The follower's broker id.
    pub(crate) node: NodeId,
    /// The follower's broker epoch, -1 where its version of Fetch does not carry it (KIP-903).
    pub(crate) broker_epoch: i64,
    /// The follower has stored all records below this offset as its flush policy requires.
    pub(crate) fetch_offset: Offset,
    /// The follower's log start.
    pub(crate) log_start: Offset,
}

/// The leader's view of one follower. It is reset in every leader epoch, since a replica that was removed, wiped and added again
/// would otherwise keep its old offset (KIP-966).
#[derive(Clone, Debug, Default)]
pub struct FollowerProgress {
    end: Option<Offset>,
    log_start: Option<Offset>,
    broker_epoch: Option<i64>,
    caught_up: Option<Instant>,
    /// Its last fetch, and the leader's end at that moment.
    last_fetch: Option<(Instant, Offset)>,
    /// An earlier moment and the leader's end then, kept until the follower reaches it. Pipelined requests can keep a healthy
    /// follower several fetches behind for ever, so that `caught_up` stands still.
    target: Option<(Instant, Offset)>,
    /// The moment of the last target that it reached. It keeps a member in the ISR, but lets no other replica hold back the high
    /// watermark.
    reached: Option<Instant>,
    is_eligible: bool,
    /// The controller rejected its addition to the ISR, and nothing has been learned since.
    is_rejected: bool,
    /// The leader's end when the follower was removed for lagging, until it has fetched that far.
    backlog_end: Option<Offset>,
    /// It was removed as a straggler and is on probation.
    is_barred: bool,
}

impl FollowerProgress {
    /// An ISR member starts with the full lag time for its first fetch. Other replicas do not hold back the high watermark.
    pub(super) fn new(is_in_sync: bool, now: Instant) -> Self {
        Self {
            caught_up: is_in_sync.then_some(now),
            ..Self::default()
        }
    }

    pub(super) fn on_fetch(
        &mut self,
        fetch: &FollowerFetch,
        leader_end: Offset,
        is_eligible: bool,
        now: Instant,
    ) {
        let end = fetch.fetch_offset;
        if fetch.broker_epoch >= 0 && self.broker_epoch > Some(fetch.broker_epoch) {
            // A delayed fetch of an earlier incarnation, which lagging metadata did not fence.
            return;
        }
        let is_same = fetch.broker_epoch >= 0 && self.broker_epoch == Some(fetch.broker_epoch);
        if is_same && self.end > Some(end) {
            // A fetch offset only grows within one broker epoch and leader epoch, so this fetch was reordered. An idle follower
            // would never correct it (KIP-227).
            return;
        }
        if end >= leader_end {
            self.caught_up = self.caught_up.max(Some(now));
        } else if let Some((at, end_then)) = self.last_fetch
            && end >= end_then
        {
            // The follower has reached the leader's end as of its previous fetch, so it was caught up at that time.
            self.caught_up = self.caught_up.max(Some(at));
        }
        if let Some((at, _)) = self
            .target
            .take_if(|(_, target)| end >= leader_end.min(*target))
        {
            self.reached = Some(at);
        }
        self.target.get_or_insert((now, leader_end));
        self.end = Some(end);
        self.log_start = Some(fetch.log_start);
        self.broker_epoch = Some(fetch.broker_epoch);
        self.last_fetch = Some((now, leader_end));
        self.set_eligible(is_eligible);
        self.backlog_end = self
            .backlog_end
            .filter(|backlog_end| end < leader_end.min(*backlog_end));
    }

    /// A follower at `old_end` was caught up until now. Followers of an idle partition thus stay in sync without fetching
    /// (KIP-227).
    pub(super) fn on_leader_grew(&mut self, old_end: Offset, now: Instant) {
        if self.end == Some(old_end) {
            self.caught_up = self.caught_up.max(Some(now));
        }
    }

    /// Requires a lagging follower to fetch its present backlog before it rejoins. The high watermark stalls below the min ISR,
    /// so it would otherwise rejoin at once and be removed again after each lag time.
    pub(super) const fn fell_behind(&mut self, leader_end: Offset) {
        self.backlog_end = Some(leader_end);
    }

    /// Stops a straggler from holding the high watermark back once it is outside the ISR.
    pub(super) const fn straggled(&mut self, leader_end: Offset, is_barred: bool) {
        self.fell_behind(leader_end);
        self.is_barred = is_barred;
    }

    pub(super) const fn end_probation(&mut self) {
        self.is_barred = false;
    }

    pub(super) const fn is_barred(&self) -> bool {
        self.is_barred
    }

    /// Restarts the lag timer when the follower is proposed for the ISR.
    pub(super) fn admitted(&mut self, now: Instant) {
        self.caught_up = self.caught_up.max(Some(now));
    }

    /// Returns when the follower falls out of sync without progress; `None` while it is at the leader's end.
    pub(super) fn lag_deadline(&self, leader_end: Offset, lag_max_ms: u64) -> Option<Instant> {
        if self.end == Some(leader_end) {
            return None;
        }
        let since = self.caught_up.max(self.reached).unwrap_or(Instant::ORIGIN);
        Some(since.plus_millis(lag_max_ms))
    }

    /// Returns whether the follower was at the leader's end within the lag limit.
    pub(super) fn is_caught_up(&self, leader_end: Offset, lag_max_ms: u64, now: Instant) -> bool {
        self.end == Some(leader_end)
            || self
                .caught_up
                .is_some_and(|since| now < since.plus_millis(lag_max_ms))
    }

    pub(super) const fn set_eligible(&mut self, is_eligible: bool) {
        self.is_eligible = is_eligible;
        self.is_rejected = false;
    }

    pub(super) const fn set_rejected(&mut self, is_rejected: bool) {
        self.is_rejected = is_rejected;
    }

    /// Attributes an earlier incarnation's progress to this broker epoch (catalogue B06).
    pub(super) const fn set_broker_epoch(&mut self, epoch: i64) {
        self.broker_epoch = Some(epoch);
    }

    pub(super) const fn is_eligible(&self) -> bool {
        self.is_eligible && !self.is_rejected
    }

    /// Returns whether the follower may be proposed for the ISR once its offset suffices.
    pub(super) const fn may_join(&self) -> bool {
        self.is_eligible() && self.backlog_end.is_none()
    }

    /// Returns the follower's fetch offset; `None` before its first fetch in this leader epoch.
    #[must_use]
    pub const fn end(&self) -> Option<Offset> {
        self.end
    }

    /// Returns its log start, if it has fetched.
    #[must_use]
    pub const fn log_start(&self) -> Option<Offset> {
        self.log_start
    }

    /// Returns the broker epoch of its last fetch.
    #[must_use]
    pub const fn broker_epoch(&self) -> Option<i64> {
        self.broker_epoch
    }

    /// Returns when the follower was last caught up.
    #[must_use]
    pub const fn caught_up(&self) -> Option<Instant> {
        self.caught_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ORIGIN.plus_millis(ms)
    }

    fn fetch(fetch_offset: Offset) -> FollowerFetch {
        FollowerFetch {
            node: NodeId(2),
            broker_epoch: 7,
            fetch_offset,
            log_start: 0,
        }
    }

    #[test]
    fn follower_that_always_has_what_the_leader_had_one_fetch_ago_is_caught_up() {
        let mut follower = FollowerProgress::new(true, at(0));
        follower.on_fetch(&fetch(10), 15, true, at(1_000));
        assert_eq!(follower.caught_up(), Some(at(0)));
        follower.on_fetch(&fetch(15), 20, true, at(2_000));
        assert_eq!(follower.caught_up(), Some(at(1_000)));
        follower.on_fetch(&fetch(20), 20, true, at(3_000));
        assert_eq!(follower.caught_up(), Some(at(3_000)));
        assert_eq!(follower.lag_deadline(20, 500), None);
    }

    #[test]
    fn follower_several_fetches_behind_is_late_only_if_its_lag_grows() {
        // The leader appends a record each millisecond, and the follower fetches every ten.
        for (records_per_fetch, falls_behind) in [(10, false), (5, true), (0, true)] {
            let mut follower = FollowerProgress::new(true, at(0));
            let mut is_late = false;
            for round in 0..1_000 {
                let (now, leader_end) = (at(10 * round), 100 + 10 * round.cast_signed());
                let end = records_per_fetch * round.cast_signed();
                follower.on_fetch(&fetch(end), leader_end, true, now);
                is_late |= follower.lag_deadline(leader_end, 500) <= Some(now);
                assert!(is_late || leader_end - end <= 600, "round {round}");
                assert_eq!(follower.is_caught_up(leader_end, 500, now), round < 50);
            }
            assert_eq!(is_late, falls_behind);
        }
    }

    #[test]
    fn fetch_that_was_overtaken_takes_nothing_back_from_the_same_incarnation() {
        let mut follower = FollowerProgress::new(true, at(0));
        follower.on_fetch(&fetch(100), 100, true, at(1));
        follower.on_fetch(&fetch(90), 100, true, at(2));
        assert_eq!(follower.end(), Some(100));
        let restarted = FollowerFetch {
            broker_epoch: 8,
            ..fetch(90)
        };
        follower.on_fetch(&restarted, 100, true, at(3));
        assert_eq!(follower.end(), Some(90), "it may have lost what it had");
        follower.on_fetch(&fetch(100), 100, true, at(4));
        assert_eq!(
            (follower.broker_epoch(), follower.end()),
            (Some(8), Some(90))
        );
    }

    #[test]
    fn idle_follower_stays_in_sync_without_fetching_until_the_leader_grows() {
        let mut follower = FollowerProgress::new(true, at(0));
        follower.on_fetch(&fetch(20), 20, true, at(1));
        assert!(follower.is_caught_up(20, 500, at(100_000)));
        follower.on_leader_grew(20, at(100_000));
        assert_eq!(follower.lag_deadline(21, 500), Some(at(100_500)));
        assert!(follower.is_caught_up(21, 500, at(100_499)));
        assert!(!follower.is_caught_up(21, 500, at(100_500)));
    }

    #[test]
    fn follower_removed_for_lag_rejoins_after_the_backlog_that_it_had_then() {
        let mut follower = FollowerProgress::new(true, at(0));
        follower.fell_behind(100);
        follower.on_fetch(&fetch(99), 150, true, at(1));
        assert!(!follower.may_join());
        follower.on_fetch(&fetch(100), 200, true, at(2));
        assert!(follower.may_join());
    }

    #[test]
    fn follower_outside_the_isr_begins_an_epoch_without_having_caught_up() {
        let follower = FollowerProgress::new(false, at(100_000));
        assert!(!follower.is_caught_up(0, 500, at(100_000)));
        assert_eq!(follower.lag_deadline(0, 500), Some(at(500)));
    }

    #[test]
    fn fetch_without_a_broker_epoch_is_not_taken_for_that_of_an_earlier_process() {
        let mut follower = FollowerProgress::new(true, at(0));
        follower.on_fetch(&fetch(10), 20, true, at(1));
        // Nor for a reordered one: such a follower may have restarted with less.
        for offset in [15, 5] {
            let unnamed = FollowerFetch {
                broker_epoch: -1,
                ..fetch(offset)
            };
            follower.on_fetch(&unnamed, 20, true, at(2));
            assert_eq!(follower.end, Some(offset));
        }
    }

    #[test]
    fn broker_epoch_zero_is_an_incarnation_like_any_other() {
        let first = |offset| FollowerFetch {
            broker_epoch: 0,
            ..fetch(offset)
        };
        let mut follower = FollowerProgress::new(true, at(0));
        follower.on_fetch(&first(10), 20, true, at(1));
        follower.on_fetch(&first(5), 20, true, at(2));
        assert_eq!(follower.end(), Some(10));
        follower.on_fetch(&fetch(3), 20, true, at(3));
        follower.on_fetch(&first(15), 20, true, at(4));
        assert_eq!(follower.end(), Some(3));
    }

    #[test]
    fn lag_counts_from_the_last_leader_end_that_the_follower_has_reached() {
        let mut follower = FollowerProgress::new(true, at(0));
        for (ms, end, leader_end) in [(100, 0, 10), (200, 5, 20), (300, 10, 30)] {
            follower.on_fetch(&fetch(end), leader_end, true, at(ms));
        }
        follower.on_leader_grew(30, at(400));
        assert_eq!(follower.lag_deadline(31, 500), Some(at(600)));
    }
}
