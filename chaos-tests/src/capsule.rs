//! A failure as a file: seed, planted bug, length and fault plan, to be replayed, edited and shrunk.

use std::{fmt, time::Duration};

use seedlog_core::{
    ids::NodeId,
    planted::{Planted, PlantedSet},
};
use seedlog_sim::{
    broker::real_brokers,
    plan::{Fault, Plan, PlanError},
    report::Report,
    run::Watch,
    scenario::Scenario,
};

use crate::{drill, seeds, shell, swarm::Family};

/// A swarm run with an editable fault plan, which may differ from the one that its seed generates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capsule {
    /// The swarm that generates the scenario.
    pub family: Family,
    /// The seed of the scenario and of the simulation.
    pub seed: u64,
    /// The planted bug to enable, if any.
    pub bug: Option<Planted>,
    /// Length of the safety phase; `None` uses the seed's.
    pub lasting_ms: Option<u64>,
    /// The faults to inject.
    pub plan: Plan,
    /// The fingerprint of the last observed failure.
    pub fails: Option<String>,
}

impl Capsule {
    /// Creates the capsule of a seed's unmodified run.
    #[must_use]
    pub fn of(family: Family, seed: u64, bug: Option<Planted>) -> Self {
        let planted = bug.map_or(PlantedSet::NONE, PlantedSet::only);
        Self {
            family,
            seed,
            bug,
            lasting_ms: None,
            plan: family.scenario(seed, planted).planned().clone(),
            fails: None,
        }
    }

    /// Returns the scenario. It has the seed's idempotent producers and groups only if the plan has a member fault, so that a
    /// capsule written before they existed keeps its clients and partitions.
    #[must_use]
    pub fn scenario(&self) -> Scenario {
        let planted = self.bug.map_or(PlantedSet::NONE, PlantedSet::only);
        let scenario =
            crate::focused::scenario(self.seed).unwrap_or_else(|| self.swarm_scenario(planted));
        let scenario = scenario.planted(planted).plan(self.plan.clone());
        match self.lasting_ms {
            Some(millis) => scenario.lasting_ms(millis),
            None => scenario,
        }
    }

    fn swarm_scenario(&self, planted: PlantedSet) -> Scenario {
        let mut scenario = self.family.plain_scenario(self.seed, planted);
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::Join { node: NodeId(2) })) {
            scenario = seedlog_sim::nemesis::with_growth(scenario, self.seed);
        }
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::Member { .. })) {
            scenario = seedlog_sim::nemesis::with_applications(scenario, self.seed);
        }
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::AtStep(..))) {
            scenario = seedlog_sim::nemesis::with_transactions(scenario, self.seed);
        }
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::AtAcknowledgement(..))) {
            scenario = seedlog_sim::nemesis::with_share_group(scenario, self.seed);
        }
        if self.plan.audits().next().is_some() {
            scenario = seedlog_sim::nemesis::with_audits(scenario, self.seed);
        }
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::Store(..))) {
            scenario = seedlog_sim::nemesis::with_tiering(scenario, self.seed);
        }
        if seedlog_sim::nemesis::has_schema_faults(&self.plan) {
            scenario = seedlog_sim::nemesis::with_schemas(scenario, self.seed);
        }
        // Corruption of a running node comes with a faster scrub.
        let mut faults = self.plan.faults.iter();
        if faults.any(|fault| matches!(fault.what, Fault::Corrupt { .. })) {
            scenario = seedlog_sim::nemesis::with_bad_segments(scenario, self.seed);
        }
        if seedlog_sim::nemesis::has_source_faults(&self.plan) {
            scenario = seedlog_sim::nemesis::with_link(scenario, self.seed);
        }
        // A lasting fault displaces some of the operator's mistakes, but not their settings.
        let mut faults = self.plan.faults.iter();
        if seedlog_sim::nemesis::has_operator_faults(&self.plan)
            || faults.any(|fault| matches!(fault.what, Fault::Lasting(_)))
        {
            scenario = seedlog_sim::nemesis::with_operator_faults(scenario, self.seed);
        }
        scenario.stale_twins()
    }

    /// Runs the capsule. If it differs from its seed's run, the replay command includes the whole capsule.
    #[must_use]
    pub fn run(&self, watch: &Watch) -> Report {
        let report = self
            .scenario()
            .run_watched(self.seed, &real_brokers(), watch);
        if self.lasting_ms.is_none() && self.plan == Self::of(self.family, self.seed, self.bug).plan
        {
            return drill::with_seed_commands(report, self.family, self.bug);
        }
        let lines: Vec<_> = self.to_string().lines().map(shell::quoted).collect();
        let repro = drill::repro_command("/dev/stdin", self.family, self.bug);
        report.replayed_by(format!("printf '%s\\n' {} | {repro}", lines.join(" ")))
    }

    /// Parses a capsule.
    ///
    /// # Errors
    ///
    /// Fails if the seed is missing, or a header or fault is invalid.
    pub fn from_text(text: &str) -> Result<Self, CapsuleError> {
        let mut capsule = Self {
            family: Family::default(),
            seed: 0,
            bug: None,
            lasting_ms: None,
            plan: Plan::from_text(text)?,
            fails: None,
        };
        let mut has_seed = false;
        for line in text.lines() {
            let Some((key, value)) = line.strip_prefix("# ").and_then(|l| l.split_once(": "))
            else {
                continue;
            };
            let wrong = || CapsuleError::Value(line.to_owned());
            match key {
                "seed" => {
                    capsule.seed = seeds::parse(value).ok_or_else(wrong)?;
                    has_seed = true;
                }
                "swarm" => capsule.family = Family::named(value).ok_or_else(wrong)?,
                "planted" => capsule.bug = Some(drill::bug(value).ok_or_else(wrong)?),
                "lasting-ms" => {
                    capsule.lasting_ms = Some(seeds::parse(value).ok_or_else(wrong)?);
                }
                "fails" => capsule.fails = Some(value.to_owned()),
                _ => {}
            }
        }
        if !has_seed {
            return Err(CapsuleError::NoSeed);
        }
        let parts: Vec<_> = capsule
            .scenario()
            .parts()
            .into_iter()
            .map(|(part, _)| part)
            .collect();
        for fault in &capsule.plan.faults {
            if let Fault::Limit { part, .. } = &fault.what
                && !parts.contains(part)
            {
                let known = parts.join(", ");
                return Err(CapsuleError::Value(format!(
                    "limit on {part:?}; the scenario has {known}"
                )));
            }
        }
        Ok(capsule)
    }
}

impl fmt::Display for Capsule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# seed: {:#x}", self.seed)?;
        if self.family != Family::default() {
            writeln!(f, "# swarm: {}", self.family.name())?;
        }
        if let Some(bug) = self.bug {
            writeln!(f, "# planted: {}", bug.id())?;
        }
        if let Some(millis) = self.lasting_ms {
            writeln!(f, "# lasting-ms: {millis}")?;
        }
        if let Some(fails) = &self.fails {
            writeln!(f, "# fails: {fails}")?;
        }
        f.write_str(&self.plan.to_text())
    }
}

/// Identifies a failure by its checker and violated guarantee, without numbers, so that shrinking does not change it.
#[must_use]
pub fn fingerprint(report: &Report) -> Option<String> {
    let finding = report.findings.failed.first()?;
    let guarantee: String = finding
        .guarantee
        .chars()
        .filter(|c| !c.is_ascii_digit())
        .collect();
    Some(format!("{}, {}", finding.checker, guarantee.trim()))
}

/// Returns the simulated time from the start of a run to its first violation.
#[must_use]
pub fn failed_after(report: &Report) -> Option<Duration> {
    let finding = report.findings.failed.first()?;
    Some(finding.at - seedlog_sim::time::SimTime::START)
}

/// An error in parsing a capsule.
#[derive(Debug)]
pub enum CapsuleError {
    /// A line of the fault plan is invalid.
    Plan(PlanError),
    /// A header has an invalid value.
    Value(String),
    /// There is no seed.
    NoSeed,
}

impl From<PlanError> for CapsuleError {
    fn from(error: PlanError) -> Self {
        Self::Plan(error)
    }
}

impl fmt::Display for CapsuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plan(error) => error.fmt(f),
            Self::Value(line) => write!(f, "not understood: {line}"),
            Self::NoSeed => f.write_str("there is no line `# seed: …`"),
        }
    }
}

impl std::error::Error for CapsuleError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capsule_has_applications_only_if_it_was_written_with_them() {
        for family in [Family::Single, Family::Cluster] {
            for seed in 0..10 {
                for draw in [Family::scenario, Family::plain_scenario] {
                    // Stale twins are a check, so a capsule of any age has them.
                    let scenario = draw(family, seed, PlantedSet::NONE).stale_twins();
                    let text = format!(
                        "# seed: {seed}\n# swarm: {}\n{}",
                        family.name(),
                        scenario.planned().to_text()
                    );
                    let replayed = Capsule::from_text(&text).unwrap().scenario();
                    assert_eq!(format!("{replayed:?}"), format!("{scenario:?}"));
                }
            }
        }
    }

    #[test]
    fn capsule_round_trips_through_text() {
        for family in [Family::Single, Family::Cluster] {
            let mut capsule = Capsule::of(family, 7, Some(Planted::B44));
            capsule.lasting_ms = Some(1_234);
            capsule.fails = Some("CommitDurable, x".to_owned());
            let text = capsule.to_string();
            assert_eq!(Capsule::from_text(&text).ok(), Some(capsule));
        }
    }

    #[test]
    fn capsule_without_a_seed_is_rejected() {
        let error = Capsule::from_text("# planted: B44\n").err();
        assert!(error.is_some_and(|error| error.to_string().contains("seed")));
        let error = Capsule::from_text("# seed: 1\n# planted: B99\n").err();
        assert!(error.is_some_and(|error| error.to_string().contains("B99")));
    }
}
