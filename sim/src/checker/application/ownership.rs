//! GroupExclusive, CommitFenced and GroupStable: who owns which partition.
//!
//! Two members may believe that they own a partition, because a stalled member does not know that it was removed. But when the
//! coordinator confirms one of them while the other holds on, the other is *superseded*: none of its later requests may succeed.
//! The exception is a commit for its other partitions, because a KIP-848 group fences commits by partition (KIP-1251).

use std::collections::BTreeMap;

use seedlog_core::protocol::ErrorCode;

use super::{StateCheck, Violation, sim_time};
use crate::{
    application::{GroupObservation, paired_tenure},
    history::PartitionRef,
    model::ReferenceModel,
    time::SimTime,
};

#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// All members, and whether they report heartbeats.
    clients: BTreeMap<usize, bool>,
    /// By client and tenure number.
    tenures: BTreeMap<(usize, u32), Tenure>,
    changed_at: SimTime,
    /// When the coordinator last returned offsets, which it cannot while loading.
    served_at: SimTime,
    last_error: Option<ErrorCode>,
}

#[derive(Debug, Default)]
struct Tenure {
    /// When each partition was acquired.
    owns: BTreeMap<PartitionRef, SimTime>,
    confirmed_at: SimTime,
    /// When it first got an assignment, or sent the request that did.
    began: Option<SimTime>,
    /// The first takeover of each partition.
    superseded: BTreeMap<PartitionRef, Takeover>,
}

#[derive(Clone, Copy, Debug)]
struct Takeover {
    at: SimTime,
    by: usize,
    /// When the older of the two tenures began.
    since: SimTime,
    partition_ref: PartitionRef,
}

impl Ownership {
    pub(super) fn observe(
        &mut self,
        now: SimTime,
        client: usize,
        observation: &GroupObservation,
    ) -> StateCheck {
        match observation {
            GroupObservation::Subscribed { heartbeats } => {
                self.clients.insert(client, *heartbeats);
            }
            GroupObservation::Owns {
                tenure,
                partition_refs,
            } => {
                // A late commit's claim is as old as the assignment that it comes from.
                let origin = self.tenures.get(&(client, paired_tenure(*tenure)));
                let acquired = |partition_ref| origin?.owns.get(partition_ref).copied();
                let claimed_at = partition_refs
                    .iter()
                    .filter_map(acquired)
                    .min()
                    .unwrap_or(now);
                let Tenure { owns, began, .. } = self.tenures.entry((client, *tenure)).or_default();
                began.get_or_insert(claimed_at);
                *owns = partition_refs
                    .iter()
                    .map(|partition_ref| {
                        (
                            *partition_ref,
                            owns.get(partition_ref).copied().unwrap_or(now),
                        )
                    })
                    .collect();
                self.changed_at = now;
            }
            GroupObservation::Ended { tenure } => {
                self.tenures.remove(&(client, *tenure));
                self.changed_at = now;
            }
            GroupObservation::Confirmed { tenure, sent } => {
                let (key, sent) = ((client, *tenure), sim_time(*sent));
                self.confirm(now, key, sent);
                return self.check_valid(
                    key,
                    sent,
                    |_| true,
                    "GroupExclusive",
                    "a partition has one owner among the valid members",
                );
            }
            GroupObservation::Committed {
                tenure,
                sent,
                offsets,
            } => {
                let guarantee = "a member cannot commit after its partition was taken over";
                return self.check_valid(
                    (client, *tenure),
                    sim_time(*sent),
                    |partition_ref| offsets.contains_key(partition_ref),
                    "CommitFenced",
                    guarantee,
                );
            }
            GroupObservation::Heartbeat { tenure } => {
                self.tenures
                    .entry((client, *tenure))
                    .or_default()
                    .confirmed_at = now;
            }
            GroupObservation::Fetched { .. } => self.served_at = now,
            GroupObservation::Failed(error) => self.last_error = Some(*error),
            _ => {}
        }
        Ok(())
    }

    fn confirm(&mut self, now: SimTime, key: (usize, u32), sent: SimTime) {
        let Some(mut confirmed) = self.tenures.remove(&key) else {
            return;
        };
        let began = confirmed.began.map_or(sent, |began| began.min(sent));
        confirmed.began = Some(began);
        for other in self.tenures.values_mut() {
            let shared = other.owns.iter().filter(|(partition_ref, since)| {
                **since < sent && confirmed.owns.contains_key(partition_ref)
            });
            for (partition_ref, _) in shared {
                other
                    .superseded
                    .entry(*partition_ref)
                    .or_insert_with(|| Takeover {
                        at: now,
                        by: key.0,
                        since: began.min(other.began.unwrap_or(began)),
                        partition_ref: *partition_ref,
                    });
            }
        }
        confirmed.confirmed_at = now;
        self.tenures.insert(key, confirmed);
    }

    fn check_valid(
        &self,
        key: (usize, u32),
        sent: SimTime,
        concerns: impl Fn(&PartitionRef) -> bool,
        checker: &'static str,
        guarantee: &'static str,
    ) -> StateCheck {
        let takeovers = self
            .tenures
            .get(&key)
            .into_iter()
            .flat_map(|tenure| tenure.superseded.values().copied());
        let takeover = takeovers
            .filter(|it| concerns(&it.partition_ref))
            .min_by_key(|it| it.at);
        let Some(Takeover {
            at,
            by,
            partition_ref,
            since,
        }) = takeover.filter(|takeover| takeover.at < sent)
        else {
            return Ok(());
        };
        let seen = format!(
            "client {by} was confirmed as owner of partition_ref {} at {at} while client {} held it, whose request of {sent} succeeded",
            partition_ref.0, key.0
        );
        let violation = Violation {
            checker,
            offset: None,
            guarantee,
            seen,
        };
        Err((violation, since))
    }

    pub(super) fn check_stable(
        &self,
        model: &ReferenceModel,
        now: SimTime,
    ) -> Result<(), Violation> {
        let Some(reason) = self.instability(model, now) else {
            return Ok(());
        };
        Err(Violation {
            checker: "GroupStable",
            offset: None,
            guarantee: "once the faults are over, all members join, each partition gets one owner, and rebalances stop",
            seen: format!("{reason}; last error {:?}", self.last_error),
        })
    }

    fn instability(&self, model: &ReferenceModel, now: SimTime) -> Option<String> {
        for (client, heartbeats) in &self.clients {
            let mut tenures = self.tenures.range((*client, 0)..=(*client, u32::MAX));
            if !tenures.any(|(_, tenure)| {
                !heartbeats || tenure.confirmed_at.plus_millis(QUIET_MS / 2) > now
            }) {
                return Some(format!("client {client} is not a confirmed member"));
            }
        }
        let is_polled = self.clients.values().any(|heartbeats| *heartbeats);
        if is_polled && self.served_at.plus_millis(QUIET_MS) < now {
            return Some(format!(
                "no OffsetFetch has succeeded since {}",
                self.served_at
            ));
        }
        for partition_ref in model.partition_table().of_applications() {
            let owners = self
                .tenures
                .values()
                .filter(|tenure| tenure.owns.contains_key(&partition_ref))
                .count();
            if owners != 1 {
                return Some(format!(
                    "{} has {owners} owners",
                    model.partition_table().partition(partition_ref)
                ));
            }
        }
        let is_quiet = self.changed_at.max(model.phase().1).plus_millis(QUIET_MS) <= now;
        (!is_quiet).then(|| format!("an assignment changed at {}", self.changed_at))
    }
}

/// Longer than a session timeout, so that dead members are gone.
const QUIET_MS: u64 = 4_000;

#[cfg(test)]
mod tests {
    use seedlog_core::time::Instant;

    use super::*;

    /// Found by seed 0xfe of the single-broker swarm.
    #[test]
    fn late_commit_is_a_violation_that_dates_from_its_assignment() {
        let at = |ms| SimTime::START.plus_millis(ms);
        let owns = |tenure| GroupObservation::Owns {
            tenure,
            partition_refs: [PartitionRef(0)].into(),
        };
        let confirmed = |tenure, ms| GroupObservation::Confirmed {
            tenure,
            sent: Instant::ORIGIN.plus_millis(ms),
        };
        let (mut ownership, late) = (Ownership::default(), paired_tenure(1));
        for (ms, client, observation) in [
            (10, 0, owns(1)),
            (20, 0, owns(late)),
            (30, 1, owns(1)),
            (41, 1, confirmed(1, 40)),
        ] {
            assert!(ownership.observe(at(ms), client, &observation).is_ok());
        }
        let result = ownership.observe(at(51), 0, &confirmed(late, 50));
        assert_eq!(result.map_err(|(_, since)| since), Err(at(10)));
    }

    /// Found by seed 0xc101d14 of the single-broker swarm.
    #[test]
    fn commit_is_fenced_only_for_the_partition_that_was_taken_over() {
        let at = |ms| SimTime::START.plus_millis(ms);
        let (tenure, sent) = (1, |ms| Instant::ORIGIN.plus_millis(ms));
        let owns = |partition_refs: &[usize]| GroupObservation::Owns {
            tenure,
            partition_refs: partition_refs.iter().copied().map(PartitionRef).collect(),
        };
        let commit = |partition_ref| GroupObservation::Committed {
            tenure,
            sent: sent(50),
            offsets: [(PartitionRef(partition_ref), 7)].into(),
        };
        let mut ownership = Ownership::default();
        for (ms, client, observation) in [
            (10, 0, owns(&[0, 1, 2])),
            (30, 1, owns(&[1, 2])),
            (
                41,
                1,
                GroupObservation::Confirmed {
                    tenure,
                    sent: sent(40),
                },
            ),
        ] {
            assert!(ownership.observe(at(ms), client, &observation).is_ok());
        }
        let accepted = [0, 1, 2]
            .map(|partition_ref| ownership.observe(at(51), 0, &commit(partition_ref)).is_ok());
        assert_eq!(accepted, [true, false, false]);
    }
}
