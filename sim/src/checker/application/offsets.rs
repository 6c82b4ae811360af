//! OffsetDurable: OffsetFetch returns the newest commit acknowledged before it, or a concurrent or unresolved one.
//!
//! Offsets may expire only while the group has no member, and only after their retention in true time.

use std::collections::BTreeMap;

use super::{StateCheck, Violation, sim_time};
use crate::{
    application::{GroupObservation, NO_OFFSET},
    history::PartitionRef,
    model::health::Health,
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct CommittedOffsets {
    /// The commits that may have been applied.
    attempts: BTreeMap<PartitionRef, Vec<Attempt>>,
    acknowledged: BTreeMap<PartitionRef, Vec<Acknowledged>>,
    /// When each tenure was first confirmed.
    member_since: BTreeMap<(usize, u32), SimTime>,
    /// The last commit that was found missing, and when.
    expired: BTreeMap<PartitionRef, (Acknowledged, SimTime)>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    offset: i64,
    /// Client and send time, if a single request carried it.
    request: Option<(usize, SimTime)>,
    /// The latest time at which it can take effect.
    applied_by: SimTime,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    offset: i64,
    sent: SimTime,
    at: SimTime,
}

impl CommittedOffsets {
    pub(super) fn observe(
        &mut self,
        health: &Health,
        now: SimTime,
        client: usize,
        observation: &GroupObservation,
    ) -> StateCheck {
        match observation {
            GroupObservation::Committing { offsets, once } => {
                for (partition_ref, offset) in offsets {
                    let attempt = Attempt {
                        offset: *offset,
                        request: once.then_some((client, now)),
                        applied_by: SimTime::NEVER,
                    };
                    self.attempts
                        .entry(*partition_ref)
                        .or_default()
                        .push(attempt);
                }
            }
            GroupObservation::Committed { sent, offsets, .. } => {
                let sent = sim_time(*sent);
                for (partition_ref, offset) in offsets {
                    let mut attempts = self.attempts.entry(*partition_ref).or_default().iter_mut();
                    if let Some(attempt) =
                        attempts.rfind(|attempt| attempt.request == Some((client, sent)))
                    {
                        attempt.applied_by = now;
                    }
                    self.acknowledged
                        .entry(*partition_ref)
                        .or_default()
                        .push(Acknowledged {
                            offset: *offset,
                            sent,
                            at: now,
                        });
                }
            }
            GroupObservation::CommitRejected { sent } => {
                for attempts in self.attempts.values_mut() {
                    attempts.retain(|attempt| attempt.request != Some((client, sim_time(*sent))));
                }
            }
            GroupObservation::Fetched { sent, offsets } => {
                for (partition_ref, offset) in offsets {
                    self.check_fetched(health, now, sim_time(*sent), *partition_ref, *offset)?;
                }
            }
            GroupObservation::Confirmed { tenure, sent } => {
                let since = *self.member_since.entry((client, *tenure)).or_insert(now);
                return self.check_expiry(client, since, sim_time(*sent));
            }
            _ => {}
        }
        Ok(())
    }

    fn check_fetched(
        &mut self,
        health: &Health,
        now: SimTime,
        sent: SimTime,
        partition_ref: PartitionRef,
        offset: i64,
    ) -> StateCheck {
        let acknowledged = self.acknowledged.get(&partition_ref).into_iter().flatten();
        let newest = acknowledged
            .filter(|commit| commit.at <= sent)
            .max_by_key(|commit| commit.sent)
            .copied();
        let may_expire = |since| {
            health
                .clocks
                .may_expire(since, now, health.offsets_retention_ms())
        };
        let is_valid = match newest {
            None if offset == NO_OFFSET => true,
            Some(commit) if offset == NO_OFFSET && may_expire(commit.sent) => {
                self.expired.insert(partition_ref, (commit, now));
                true
            }
            _ => {
                let mut attempts = self
                    .attempts
                    .get(&partition_ref)
                    .into_iter()
                    .flatten()
                    .rev();
                attempts.any(|attempt| {
                    attempt.offset == offset
                        && newest.is_none_or(|newest| attempt.applied_by > newest.sent)
                })
            }
        };
        if is_valid {
            return Ok(());
        }
        let since = newest.map_or(now, |commit| commit.sent);
        let newest = newest.map_or_else(
            || "no commit was acknowledged".to_owned(),
            |commit| format!("{} was acknowledged at {}", commit.offset, commit.at),
        );
        let violation = Violation {
            checker: "OffsetDurable",
            offset: None,
            guarantee: "OffsetFetch returns the last acknowledged commit or a concurrent one",
            seen: format!(
                "a request of {sent} returned {offset} for partition_ref {}; {newest}",
                partition_ref.0
            ),
        };
        Err((violation, since))
    }

    /// Fails if a commit vanished between `since` and `until`, during which the client was a member.
    fn check_expiry(&self, client: usize, since: SimTime, until: SimTime) -> StateCheck {
        let mut expired = self.expired.iter();
        let Some((partition_ref, (commit, missed))) =
            expired.find(|(_, (commit, missed))| since <= commit.sent && *missed <= until)
        else {
            return Ok(());
        };
        let violation = Violation {
            checker: "OffsetDurable",
            offset: None,
            guarantee: "offsets do not expire while the group has a member",
            seen: format!(
                "offset {} of partition_ref {}, acknowledged at {}, was gone at {missed}; client {client} has been a member since {since}",
                commit.offset, partition_ref.0, commit.at
            ),
        };
        Err((violation, since))
    }
}
