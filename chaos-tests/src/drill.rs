//! The drill, a mutation test of the checkers: known bugs of real systems are planted one at a time, and the swarm must detect
//! each.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use seedlog_core::planted::{Planted, PlantedSet};
use seedlog_sim::{broker::real_brokers, report::Report};

use crate::{focused::Profile, seeds, shell, swarm::Family, sweep};

/// A planted bug, and where it is expected to be detected.
#[derive(Clone, Copy, Debug)]
pub struct Drill {
    /// The bug to enable.
    pub bug: Planted,
    /// The swarm that looks for it.
    pub family: Family,
    /// The checkers that may be the first to find it, by the bug catalogue.
    pub checkers: &'static [&'static str],
}

/// The content of `drill-seeds.txt` at build time.
pub const RECORDED_SEEDS: &str = include_str!("../drill-seeds.txt");

/// All drills. Each uses the single-broker swarm unless its bug needs a cluster.
pub const DRILLS: &[Drill] = &[
    single(Planted::B33, &["CommitDurable", "lost-write"]),
    single(Planted::B34, &["Exemptions", "RecoveryOracle", "Rejoin"]),
    single(
        Planted::B43,
        &["CommitDurable", "RecoveryOracle", "lost-write"],
    ),
    single(
        Planted::B44,
        &[
            "Exemptions",
            "CommitDurable",
            "RecoveryOracle",
            "lost-write",
        ],
    ),
    single(Planted::B45, &["Exemptions", "RecoveryOracle", "Rejoin"]),
    single(
        Planted::B46,
        &["Exemptions", "RecoveryOracle", "CommitDurable"],
    ),
    single(Planted::B47, &["RecoveryOracle", "lost-write"]),
    single(
        Planted::B76,
        &["IdentityRule", "RecoveryOracle", "lost-write"],
    ),
    cluster(
        Planted::B01,
        &["StrongIsr", "LeaderCompleteness", "lost-write"],
    ),
    cluster(Planted::B03, &["HWSound", "NoPanic", "HWProgress"]),
    cluster(
        Planted::B04,
        &[
            "QuorumSuperset",
            "StrongIsr",
            "lost-write",
            "LeaderCompleteness",
        ],
    ),
    cluster(
        Planted::B05,
        &["MinIsrCommit", "StrongIsr", "AckHonest", "lost-write"],
    ),
    cluster(
        Planted::B06,
        &["UncleanExclusion", "StrongIsr", "lost-write"],
    ),
    cluster(
        Planted::B09,
        &["inconsistent-offsets", "HWSound", "ReadRepeat"],
    ),
    cluster(
        Planted::B10,
        &["HWMonotonicView", "nonmonotonic-poll", "poll-skip"],
    ),
    cluster(
        Planted::B11,
        &[
            "BoundedProgress",
            "HWProgress",
            "IsrRegrow",
            "CommitReachesEnd",
        ],
    ),
    cluster(
        Planted::B13,
        &[
            "LeaderCompleteness",
            "StrongIsr",
            "TruncBelowHW",
            "lost-write",
        ],
    ),
    cluster(
        Planted::B14,
        &["CommittedAgreement", "LogMatching", "inconsistent-offsets"],
    ),
    cluster(
        Planted::B15,
        &["LogMatching", "CommittedAgreement", "inconsistent-offsets"],
    ),
    cluster(
        Planted::B17,
        &["TruncConverges", "StrongIsr", "LogMatching"],
    ),
    cluster(
        Planted::B18,
        &[
            "EpochCache",
            "LogMatching",
            "TruncConverges",
            "RecoveryOracle",
            "LeaderCompleteness",
            "IsrRegrow",
        ],
    ),
    cluster(Planted::B19, &["UncleanExclusion", "LeaderElected"]),
    cluster(
        Planted::B20,
        &["UncleanExclusion", "LeaderCompleteness", "lost-write"],
    ),
    cluster(
        Planted::B21,
        &["UncleanExclusion", "StrongIsr", "lost-write"],
    ),
    cluster(Planted::B23, &["ElectionSafety", "VoteOnce", "WriteAhead"]),
    cluster(Planted::B24, &["VoteOnce", "ElectionSafety"]),
    cluster(Planted::B38, &["ConfigSafety"]),
    cluster(Planted::B39, &["ConfigSafety"]),
    cluster(Planted::B40, &["CommitRule", "CommitDurable"]),
    cluster(Planted::B41, &["CommitRule", "CommitDurable"]),
    cluster(Planted::B125, &["CommitRule", "CommitDurable"]),
    cluster(Planted::B126, &["SnapshotContent", "Exemptions"]),
    cluster(Planted::B26, &["LeaderCompleteness", "lost-write"]),
    cluster(
        Planted::B27,
        &["LeaderCompleteness", "CommitRule", "lost-write"],
    ),
    cluster(Planted::B29, &["CommittedAgreement", "ReplayEqual"]),
    cluster(Planted::B30, &["MatchSound", "CommitRule", "lost-write"]),
    cluster(Planted::B33, &["AckHonest", "CommitDurable", "lost-write"]),
    cluster(
        Planted::B36,
        &["SnapshotLog", "RecoveryOracle", "NoLivelock"],
    ),
    cluster(Planted::B74, &["ZombieController", "AlterPartitionClears"]),
    cluster(
        Planted::B77,
        &[
            "IdentityRule",
            "inconsistent-offsets",
            "MetadataConverges",
            "lost-write",
        ],
    ),
    cluster(
        Planted::B80,
        &["poll-skip", "nonmonotonic-poll", "consume-skip"],
    ),
    cluster(Planted::B07, &["ReplicaMoves", "StrongIsr", "AckHonest"]),
    cluster(Planted::B120, &["ReplicaMoves"]),
    cluster(Planted::B270, &["inconsistent-offsets", "loss-budget"]),
    cluster(Planted::B271, &["inconsistent-offsets", "loss-budget"]),
    cluster(Planted::B121, &["Exemptions"]),
    single(Planted::B101, &["audit-retention", "LogStart"]),
    single(Planted::B102, &["Exemptions"]),
    single(Planted::B130, &["Healing"]),
    cluster(Planted::B131, &["Healing"]),
    cluster(Planted::B132, &["Healing"]),
    cluster(Planted::B160, &["FailedDisk", "Rejoin"]),
    single(Planted::B103, &["RecoveryOracle"]),
    cluster(
        Planted::B104,
        &["AckHonest", "MatchSound", "CommitDurable", "StrongIsr"],
    ),
    single(Planted::B105, &["PipelineOrder", "ProducerState"]),
    cluster(Planted::B106, &["BoundedProgress"]),
    single(Planted::B107, &["LogStart"]),
    single(Planted::B108, &["audit-lookups", "audit-records"]),
    single(Planted::B109, &["audit-fetch-session"]),
    single(Planted::B135, &["audit-access"]),
    single(Planted::B110, &["audit-retention"]),
    single(
        Planted::B111,
        &[
            "inconsistent-offsets",
            "AckOffset",
            "lost-write",
            "CommitDurable",
        ],
    ),
    cluster(Planted::B112, &["ProducerSnapshots"]),
    cluster(Planted::B113, &["StrongIsr", "QuorumSuperset"]),
    cluster(Planted::B114, &["LogMatching", "CommittedAgreement"]),
    cluster(Planted::B115, &["BoundedProgress"]),
    single(Planted::B116, &["audit-sequences"]),
    cluster(Planted::B117, &["UncleanExclusion", "LeaderCompleteness"]),
    cluster(Planted::B118, &["StrongIsr", "QuorumSuperset"]),
    cluster(Planted::B119, &["OffsetDurable"]),
    single(Planted::B140, &["audit-groups"]),
    single(Planted::B141, &["GroupExclusive", "CommitFenced"]),
    single(Planted::B53, &["ProducerState", "duplicate"]),
    cluster(Planted::B53, &["ProducerState", "duplicate"]),
    single(Planted::B55, &["ProducerState", "nonmonotonic-send"]),
    single(
        Planted::B56,
        &["AckOffset", "inconsistent-offsets", "lost-write"],
    ),
    single(Planted::B57, &["PidUnique"]),
    single(Planted::B50, &["audit-coordinator-compaction"]),
    single(
        Planted::B51,
        &["audit-compaction", "audit-coordinator-compaction"],
    ),
    cluster(
        Planted::B155,
        &["audit-compaction", "audit-coordinator-compaction"],
    ),
    cluster(
        Planted::B156,
        &["audit-compaction", "audit-coordinator-compaction"],
    ),
    single(Planted::B52, &["audit-sequences"]),
    single(Planted::B58, &["G1a", "TxnCompletes", "ExactlyOnce"]),
    single(Planted::B59, &["G1a", "TxnAtomic"]),
    single(Planted::B60, &["TxnCompletes"]),
    single(Planted::B61, &["TxnAtomic", "ExactlyOnce"]),
    single(Planted::B63, &["LsoSound"]),
    single(Planted::B65, &["TxnAtomic"]),
    single(Planted::B66, &["OffsetDurable"]),
    single(Planted::B67, &["GroupExclusive", "CommitFenced"]),
    single(Planted::B69, &["GroupStable", "ProduceAnswered"]),
    single(Planted::B70, &["OffsetDurable"]),
    single(Planted::B72, &["OffsetDurable"]),
    cluster(Planted::B73, &["OffsetDurable", "WriteAhead"]),
    single(Planted::B73c, &["CommitFenced"]),
    single(Planted::B78, &["duplicate"]),
    cluster(Planted::B150, &["Availability", "LeaderElected"]),
    cluster(
        Planted::B151,
        &["UncleanExclusion", "LeaderCompleteness", "Durability"],
    ),
    single(Planted::B170, &["CommitDurable", "AckHonest"]),
    cluster(
        Planted::B171,
        &["CommitDurable", "StrongIsr", "RecoveryOracle", "Exemptions"],
    ),
    cluster(
        Planted::B172,
        &["StrongIsr", "RecoveryOracle", "LogMatching", "Exemptions"],
    ),
    single(Planted::B259, &["CommitDurable", "Exemptions"]),
    single(Planted::B260, &["CommitDurable"]),
    single(Planted::B261, &["CommitDurable", "Exemptions"]),
    single(Planted::B180, &["ShareDelivery"]),
    single(Planted::B181, &["ShareLock"]),
    single(Planted::B182, &["ShareAccept"]),
    single(Planted::B190, &["RemoteLog"]),
    single(Planted::B191, &["RemoteLog"]),
    cluster(
        Planted::B192,
        &[
            "RemoteLog",
            "loss-budget",
            "lost-write",
            "inconsistent-offsets",
        ],
    ),
    single(Planted::B193, &["RemoteLog"]),
    single(Planted::B194, &["RemoteLog"]),
    single(Planted::B195, &["RemoteLog"]),
    single(Planted::B196, &["RemoteLog"]),
    single(Planted::B197, &["G1a"]),
    single(Planted::B198, &["HWMonotonicView"]),
    cluster(Planted::B199, &["SchemaDurable", "SchemaRead"]),
    single(Planted::B200, &["SchemaId"]),
    cluster(Planted::B201, &["LogStart", "RemoteLog", "Expiry"]),
    cluster(Planted::B202, &["LogStart", "RemoteLog", "Expiry"]),
    single(Planted::B203, &["LogStart"]),
    single(Planted::B204, &["RemoteLog"]),
    single(Planted::B205, &["LogStart", "RemoteLog"]),
    cluster(Planted::B206, &["audit-bystander"]),
    cluster(Planted::B220, &["ShareDeadLetter"]),
    single(Planted::B221, &["ProducerState", "lost-write", "TxnAtomic"]),
    single(Planted::B222, &["MirrorStart"]),
    single(Planted::B223, &["MirrorProgress"]),
    single(Planted::B224, &["MirrorFailure"]),
    single(Planted::B225, &["MirrorEpoch"]),
    single(Planted::B226, &["MovedGroup"]),
    single(Planted::B227, &["MirroredOffset"]),
    single(
        Planted::B228,
        &["SourceRecord", "MirrorRead", "MirrorFailure"],
    ),
    single(Planted::B229, &["CutoverCompletes", "MirrorRead"]),
    cluster(
        Planted::B230,
        &["LogStart", "RemoteLog", "Expiry", "Service"],
    ),
    cluster(Planted::B231, &["audit-tenant"]),
    cluster(Planted::B232, &["Service", "IsrRegrow"]),
    single(Planted::B233, &["Service", "RemoteLog"]),
    single(Planted::B234, &["Service"]),
    single(Planted::B235, &["GroupSkips"]),
    single(Planted::B236, &["GroupRepeats"]),
    single(Planted::B237, &["GroupMoved"]),
    single(Planted::B238, &["PromotionDeadline", "MirrorReadOnly"]),
    single(Planted::B239, &["LinkStatus"]),
    cluster(Planted::B240, &["audit-bystander"]),
    single(Planted::B241, &["NoPanic"]),
    single(Planted::B242, &["GroupCommits"]),
    single(Planted::B243, &["GroupLeftBehind"]),
    single(Planted::B244, &["WriteAhead"]),
    single(Planted::B245, &["WriteAhead"]),
    single(Planted::B246, &["WriteAhead"]),
    single(Planted::B247, &["MemoryReplay"]),
    single(Planted::B248, &["MemoryReplay"]),
    single(Planted::B249, &["MemoryReplay"]),
    cluster(Planted::B250, &["StaleRequest"]),
    cluster(Planted::B251, &["StaleRequest"]),
    single(Planted::B252, &["StaleRequest"]),
];

const fn single(bug: Planted, checkers: &'static [&'static str]) -> Drill {
    Drill {
        bug,
        family: Family::Single,
        checkers,
    }
}

const fn cluster(bug: Planted, checkers: &'static [&'static str]) -> Drill {
    Drill {
        bug,
        family: Family::Cluster,
        checkers,
    }
}

/// Runs a seed of a swarm with a bug planted, or with none.
#[must_use]
pub fn run(family: Family, seed: u64, bug: Option<Planted>) -> Report {
    run_without(family, seed, bug, None)
}

fn run_without(family: Family, seed: u64, bug: Option<Planted>, check: Option<&str>) -> Report {
    let planted = bug.map_or(PlantedSet::NONE, PlantedSet::only);
    let scenario = family.scenario(seed, planted).without_check(check);
    let report = scenario.run_watched(seed, &real_brokers(), &seeds::watch());
    with_seed_commands(report, family, bug)
}

/// Sets the replay and explain commands of a seed's unmodified run. Without a bug, the swarm test replays it.
pub(crate) fn with_seed_commands(report: Report, family: Family, bug: Option<Planted>) -> Report {
    let seed = format!("{:#x}", report.seed);
    let report = report.explained_by(explain_command(&seed, family, bug));
    match bug {
        Some(_) => report.replayed_by(repro_command(&seed, family, bug)),
        None => report,
    }
}

/// Returns the shell command that replays a seed or a capsule file.
#[must_use]
pub fn repro_command(what: &str, family: Family, bug: Option<Planted>) -> String {
    shell::command("repro", what, family, bug)
}

/// Returns the shell command that explains a seed or a capsule file.
#[must_use]
pub fn explain_command(what: &str, family: Family, bug: Option<Planted>) -> String {
    shell::command("explain", what, family, bug)
}

impl Drill {
    /// Returns its seed in a text like [`RECORDED_SEEDS`], to be tried first. A stale entry costs one run.
    #[must_use]
    pub fn recorded_seed(&self, recorded: &str) -> Option<u64> {
        let key = format!("{} {} ", self.family.name(), self.bug.id());
        recorded
            .lines()
            .find_map(|line| seeds::parse(line.strip_prefix(&key)?))
    }

    /// Returns the checker that found the bug first. If several failed at the same event, prefers an expected one.
    #[must_use]
    pub fn first_checker(&self, report: &Report) -> Option<&'static str> {
        let is_named = |checker: &&str| self.checkers.contains(checker);
        let named = report.first_failed().find(is_named);
        named.or_else(|| report.failed_checker())
    }
}

/// The results of running a swarm with one planted bug.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The bug and its expected checkers.
    pub drill: &'static Drill,
    /// How many seeds were run.
    pub seeds: u64,
    /// The seeds that find the bug, and the checker that found it first in each.
    pub found: BTreeMap<u64, &'static str>,
    /// The seeds that are inconclusive because they also fail without the bug.
    pub mute: BTreeSet<u64>,
}

/// The limits of a search for a bug.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The maximum number of seeds, counted from the first.
    pub seeds: u64,
    /// The search stops once this many seeds have detected the bug.
    pub enough: usize,
    /// The number of threads.
    pub jobs: usize,
}

/// Runs the swarm with a planted bug. `fails_anyway` returns whether a seed also fails without the bug.
#[must_use]
pub fn survey(
    drill: &'static Drill,
    search: &Search,
    fails_anyway: impl FnMut(u64) -> bool,
) -> Survey {
    survey_without(drill, search, None, fails_anyway)
}

/// Like [`survey`], with one of the checks WriteAhead, MemoryReplay and StaleRequest turned off.
#[must_use]
pub fn survey_without(
    drill: &'static Drill,
    search: &Search,
    check: Option<&str>,
    mut fails_anyway: impl FnMut(u64) -> bool,
) -> Survey {
    let mut survey = Survey {
        drill,
        seeds: 0,
        found: BTreeMap::new(),
        mute: BTreeSet::new(),
    };
    let make = |seed| run_without(drill.family, seed, Some(drill.bug), check);
    let mut take = |report: &Report| {
        survey.seeds += 1;
        if let Some(checker) = drill.first_checker(report) {
            if fails_anyway(report.seed) {
                survey.mute.insert(report.seed);
            } else {
                survey.found.insert(report.seed, checker);
            }
        }
        survey.found.len() < search.enough
    };
    let recorded = drill
        .recorded_seed(RECORDED_SEEDS)
        .filter(|seed| *seed < search.seeds || Profile::of(*seed).is_some());
    if recorded.is_none_or(|seed| take(&make(seed))) {
        let seeds = (0..search.seeds).filter(|seed| Some(*seed) != recorded);
        sweep::run(seeds, search.jobs, make, |report, _| take(report));
    }
    survey
}

impl Survey {
    /// Whether an expected checker failed first, both in the first seed that detects the bug and in most such seeds.
    #[must_use]
    pub fn is_found_as_named(&self) -> bool {
        let named = |checker: &&&str| self.drill.checkers.contains(*checker);
        let by_first = self.found.values().next();
        let by_named = self.found.values().filter(named).count();
        by_first.is_some_and(|checker| named(&checker)) && 2 * by_named > self.found.len()
    }

    /// Returns how often each checker was the first.
    #[must_use]
    pub fn by_checker(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for checker in self.found.values() {
            *counts.entry(*checker).or_default() += 1;
        }
        counts
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, seeds) = (self.drill.bug.id(), self.seeds);
        match self.found.first_key_value() {
            Some((first, _)) => write!(f, "{id} | {first} | {} of {seeds} |", self.found.len())?,
            None => write!(f, "{id} | not found | 0 of {seeds} |")?,
        }
        for (at, (checker, count)) in self.by_checker().into_iter().enumerate() {
            let named = self.drill.checkers.contains(&checker);
            let (comma, note) = (
                if at == 0 { "" } else { "," },
                if named { "" } else { " (not named)" },
            );
            write!(f, "{comma} {checker} {count}{note}")?;
        }
        if !self.mute.is_empty() {
            write!(f, " ({} fail without it too)", self.mute.len())?;
        }
        Ok(())
    }
}

/// Finds a bug by its catalogue id or its name.
#[must_use]
pub fn bug(id: &str) -> Option<Planted> {
    Planted::ALL
        .into_iter()
        .find(|bug| bug.id().eq_ignore_ascii_case(id) || bug.name() == id)
}
