//! The faults of a seed. The plan does not depend on the application, which only decides which steps apply.

use std::time::Duration;

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    KillBeforeFirstCommit,
    KillBeforeOutput,
    KillBeforeCommit,
    Zombie,
    UnreplicatedWrite,
    DropProduceResponse,
    DropCommitResponse,
    AbortedInput,
    BrokerKill,
    BrokerPause,
    BrokerPartition,
    Restart,
    RejectProduce,
    BrokerOutage,
}

impl Kind {
    const ALL: [(Self, &str); 14] = [
        (Self::KillBeforeFirstCommit, "kill-before-first-commit"),
        (Self::KillBeforeOutput, "kill-before-output"),
        (Self::KillBeforeCommit, "kill-before-commit"),
        (Self::Zombie, "zombie"),
        (Self::UnreplicatedWrite, "unreplicated-write"),
        (Self::DropProduceResponse, "drop-produce-response"),
        (Self::DropCommitResponse, "drop-commit-response"),
        (Self::AbortedInput, "aborted-input"),
        (Self::BrokerKill, "broker-kill"),
        (Self::BrokerPause, "broker-pause"),
        (Self::BrokerPartition, "broker-partition"),
        (Self::Restart, "restart"),
        (Self::RejectProduce, "reject-produce"),
        (Self::BrokerOutage, "broker-outage"),
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
    /// The preferred victims.
    pub(super) instance: u16,
    pub(super) broker: i32,
    /// Which of the matching requests triggers it.
    pub(super) nth: u64,
    /// How long it lasts beyond what it needs.
    pub(super) extra: Duration,
}

/// The later kinds are drawn after these, so that a saved seed keeps their order and targets.
const SHUFFLED: usize = 11;

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    Kind::ALL.into_iter().map(|(_, name)| name)
}

/// Returns each kind once. The first step is always the same, because there is only one first commit.
pub(super) fn draw(seed: u64, instances: u16, brokers: u8) -> Vec<Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut kinds = Kind::ALL;
    kinds[1..SHUFFLED].shuffle(&mut rng);
    let step = |(kind, name)| Step {
        kind,
        name,
        instance: rng.random_range(1..=instances),
        broker: rng.random_range(1..=i32::from(brokers)),
        nth: rng.random_range(1..=3),
        extra: Duration::from_millis(rng.random_range(100..=800)),
    };
    let mut steps = kinds.map(step);
    for last in SHUFFLED..steps.len() {
        steps[rng.random_range(1..=last)..=last].rotate_right(1);
    }
    steps.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_plan_and_has_every_kind() {
        assert_eq!(draw(1, 2, 3), draw(1, 2, 3));
        assert_ne!(draw(1, 2, 3), draw(2, 2, 3));
        for plan in (0..20).map(|seed| draw(seed, 2, 3)) {
            assert_eq!(plan[0].kind, Kind::KillBeforeFirstCommit);
            assert!(
                Kind::ALL
                    .iter()
                    .all(|(kind, _)| plan.iter().any(|step| step.kind == *kind))
            );
        }
    }
}
