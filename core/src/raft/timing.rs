//! Owns the role's timer, and computes the randomised election timeouts and backoffs.

use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng, SeedableRng},
};

use crate::time::Instant;

use super::config::RaftConfig;

/// The base of the exponential backoff after a lost election.
const BACKOFF_BASE_MS: u64 = 100;
/// The quorum's RNG stream within the node's seed.
const STREAM: u64 = 0x5241_4654;

#[derive(Debug)]
pub(super) struct Timing {
    rng: ChaCha12Rng,
    election_timeout_ms: u64,
    election_backoff_max_ms: u64,
    fetch_timeout_ms: u64,
    role_deadline: Option<Instant>,
    /// Consecutive lost elections.
    elections_lost: u32,
    last_input: Instant,
}

impl Timing {
    pub(super) fn new(config: &RaftConfig) -> Self {
        let mut rng = ChaCha12Rng::from_seed(config.seed);
        rng.set_stream(STREAM);
        Self {
            rng,
            election_timeout_ms: config.election_timeout_ms.max(1),
            election_backoff_max_ms: config.election_backoff_max_ms.max(1),
            fetch_timeout_ms: config.fetch_timeout_ms.max(1),
            role_deadline: None,
            elections_lost: 0,
            last_input: Instant::ORIGIN,
        }
    }

    pub(super) const fn role_deadline(&self) -> Option<Instant> {
        self.role_deadline
    }

    pub(super) const fn last_input(&self) -> Instant {
        self.last_input
    }

    pub(super) const fn on_input(&mut self, now: Instant) {
        self.last_input = now;
    }

    pub(super) const fn set_role_deadline(&mut self, deadline: Option<Instant>) {
        self.role_deadline = deadline;
    }

    pub(super) const fn reset_fetch_timer(&mut self, now: Instant) {
        self.role_deadline = Some(self.fetch_deadline(now));
    }

    pub(super) const fn count_lost_election(&mut self) {
        self.elections_lost = self.elections_lost.saturating_add(1);
    }

    pub(super) const fn reset_backoff(&mut self) {
        self.elections_lost = 0;
    }

    pub(super) fn draw(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// Returns a random deadline between one and two election timeouts from now.
    pub(super) fn election_deadline(&mut self, now: Instant) -> Instant {
        let extra = self.draw() % self.election_timeout_ms;
        now.plus_millis(self.election_timeout_ms.saturating_add(extra))
    }

    /// Schedules the next election after a random exponential backoff.
    pub(super) fn back_off(&mut self, now: Instant) {
        let doublings = self.elections_lost.saturating_add(1).min(20);
        let bound = (BACKOFF_BASE_MS << doublings).min(self.election_backoff_max_ms);
        self.role_deadline = Some(now.plus_millis(1 + self.draw() % bound.max(1)));
    }

    /// Schedules an election by this replica's rank among the preferred successors.
    pub(super) fn schedule_successor(&mut self, now: Instant, rank: usize) {
        let wait = match u32::try_from(rank) {
            Ok(0) => 0,
            Ok(rank) => (BACKOFF_BASE_MS << rank.clamp(1, 20)).min(self.election_backoff_max_ms),
            Err(_) => self.election_backoff_max_ms,
        };
        self.role_deadline = Some(now.plus_millis(wait));
    }

    pub(super) const fn fetch_deadline(&self, now: Instant) -> Instant {
        now.plus_millis(self.fetch_timeout_ms)
    }

    /// Returns the check-quorum deadline. As in Kafka it is 1.5 fetch timeouts, so that a follower that has just found the leader
    /// has time to fetch.
    pub(super) const fn check_quorum_deadline(&self, last_contact: Instant) -> Instant {
        last_contact.plus_millis(self.fetch_timeout_ms.saturating_mul(3) / 2)
    }

    /// Returns when to resend BeginQuorumEpoch to a voter that last fetched at `last_contact`.
    pub(super) const fn begin_epoch_deadline(&self, last_contact: Instant) -> Instant {
        last_contact.plus_millis(self.fetch_timeout_ms / 2)
    }
}
