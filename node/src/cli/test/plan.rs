//! The faults of a seed. The plan does not depend on the application, which only decides which steps apply.

use std::{fmt, str::FromStr, time::Duration};

use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;

use super::args::BadInput;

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
    HoldTopic,
    HoldOneProduce,
    KillUnderBacklog,
    BadInput(BadInput),
    ProxyDelay,
    ProxyDropResponse,
    ProxyKill,
}

impl Kind {
    const ALL: [(Self, &str); 23] = [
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
        (Self::HoldTopic, "hold-topic"),
        (Self::HoldOneProduce, "hold-one-produce"),
        (Self::KillUnderBacklog, "kill-under-backlog"),
        (Self::BadInput(BadInput::Tombstone), "tombstone-input"),
        (Self::BadInput(BadInput::Undecodable), "undecodable-input"),
        (Self::BadInput(BadInput::Duplicate), "duplicate-input"),
        (Self::ProxyDelay, "proxy-delay"),
        (Self::ProxyDropResponse, "proxy-drop-response"),
        (Self::ProxyKill, "proxy-kill"),
    ];
}

/// A kind of fault by its name, and its topic or proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) kind: &'static str,
    pub(super) target: Option<String>,
}

impl Selector {
    /// Selects no fault.
    pub(super) const NONE: Self = Self {
        kind: "none",
        target: None,
    };

    pub(super) fn selects(&self, fault: &Self) -> bool {
        self.kind == fault.kind && (self.target.is_none() || self.target == fault.target)
    }

    pub(super) fn is_proxied(&self) -> bool {
        self.kind.starts_with("proxy-")
    }

    pub(super) fn is_per_topic(&self) -> bool {
        matches!(self.kind, "hold-topic" | "reject-produce")
    }

    pub(super) fn is_bad_input(&self) -> bool {
        Kind::ALL
            .iter()
            .any(|(kind, name)| matches!(kind, Kind::BadInput(_)) && *name == self.kind)
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == Self::NONE.kind {
            return Ok(Self::NONE);
        }
        let (name, target) = text
            .split_once(':')
            .map_or((text, None), |(name, it)| (name, Some(it.to_owned())));
        let known = Kind::ALL.into_iter().find(|(_, it)| *it == name);
        let (_, kind) = known.ok_or_else(|| format!("the faults are {}", names()))?;
        Some(Self { kind, target })
            .filter(|it| it.target.is_none() || it.is_proxied() || it.is_per_topic())
            .ok_or_else(|| {
                "only hold-topic, reject-produce and the proxy faults have a target".to_owned()
            })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind)?;
        self.target.iter().try_for_each(|it| write!(f, ":{it}"))
    }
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
    /// For its further choices.
    pub(super) seed: u64,
}

impl Step {
    pub(super) const fn selector(self, target: Option<String>) -> Selector {
        Selector {
            kind: self.name,
            target,
        }
    }
}

/// Each group of later kinds is drawn after the earlier ones, so that a saved seed keeps their order and targets.
const SHUFFLED: usize = 11;
const GROUP_ENDS: [usize; 2] = [14, Kind::ALL.len()];

pub(super) fn names() -> String {
    Kind::ALL.map(|(_, name)| name).join(", ")
}

/// Returns each kind once. The first step is always the same, because there is only one first commit.
pub(super) fn draw(seed: u64, instances: u16, brokers: u8) -> Vec<Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let (mut kinds, mut steps) = (Kind::ALL, Vec::new());
    kinds[1..SHUFFLED].shuffle(&mut rng);
    for end in GROUP_ENDS {
        let start = steps.len();
        steps.extend(kinds[start..end].iter().map(|&(kind, name)| Step {
            kind,
            name,
            instance: rng.random_range(1..=instances),
            broker: rng.random_range(1..=i32::from(brokers)),
            nth: rng.random_range(1..=3),
            extra: Duration::from_millis(rng.random_range(100..=800)),
            seed,
        }));
        for last in start.max(SHUFFLED)..end {
            steps[rng.random_range(1..=last)..=last].rotate_right(1);
        }
    }
    steps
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
