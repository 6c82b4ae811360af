//! Passes everything that happens to the reference model and then to each checker.

use seedlog_core::ids::{TopicPartition, Uuid};

use super::{
    ApplicationCheckers, Cause, Checker, Findings, Moment, Seen, Verdict, application::Context,
    exemptions, probe_diff::ProbeDiff,
};
use crate::{
    application::Observation, disk::Disk, history::PartitionRef, linking::LinkObservation,
    model::ReferenceModel, node::Probe, time::SimTime,
};

/// All checkers of a run, with their findings.
#[derive(Debug)]
pub struct Checkers {
    model: ReferenceModel,
    checkers: Vec<Box<dyn Checker>>,
    applications: ApplicationCheckers,
    findings: Findings,
    diff: ProbeDiff,
    /// When the checkers last saw all disks, and the committed end of the metadata log then.
    disks_seen: (SimTime, i64),
    /// The check that a drill has turned off.
    omitted: Option<String>,
}

impl Checkers {
    /// Combines checkers with the reference model that they share.
    #[must_use]
    pub fn new(model: ReferenceModel, checkers: Vec<Box<dyn Checker>>) -> Self {
        Self {
            model,
            checkers,
            applications: ApplicationCheckers::new(Vec::new()),
            findings: Findings::default(),
            diff: ProbeDiff::default(),
            disks_seen: (SimTime::START, 0),
            omitted: None,
        }
    }

    pub(crate) fn with_applications(mut self, applications: ApplicationCheckers) -> Self {
        self.applications = applications;
        self
    }

    pub(crate) fn without(mut self, name: Option<&str>) -> Self {
        self.omitted = name.map(str::to_owned);
        self
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.omitted.as_deref() != Some(name)
    }

    /// Whether a check that the cluster runs itself may report. A copy of the cluster has only NoPanic.
    pub(crate) fn is_checking(&self, name: &str) -> bool {
        self.checkers.len() > 1 && self.is_on(name)
    }

    /// Shows the application checkers an observation. They also decide when a run ends, so they follow it even with checkers off.
    pub(crate) fn observe(
        &mut self,
        moment: Moment,
        client: usize,
        observation: &Observation,
        cause: Option<&Cause<'_>>,
    ) {
        let discarded = &mut Findings::default();
        let findings = if self.checkers.is_empty() {
            discarded
        } else {
            &mut self.findings
        };
        if let Observation::Mismatch(mismatch) = observation {
            let verdict = &mut findings.verdict(mismatch.audit.name(), moment);
            return exemptions::judge_mismatch(&self.model, mismatch, cause, verdict);
        }
        if matches!(
            observation,
            Observation::Link(LinkObservation::Requesting(_))
        ) {
            self.model.cutover_requested = self.model.cutover_requested.min(moment.at);
        }
        let mut context = Context {
            model: &self.model,
            moment,
            findings,
        };
        self.applications
            .observe(&mut context, client, observation, cause);
    }

    pub(crate) fn have_groups_settled(&self, now: SimTime) -> bool {
        self.applications.have_settled(&self.model, now)
    }

    /// Passes an event to the reference model and the checkers.
    pub(crate) fn see(&mut self, moment: Moment, seen: &Seen<'_>) {
        self.diff.see(seen);
        self.model.see(moment.at, seen);
        if self.model.is_over(seen) {
            return;
        }
        for checker in &mut self.checkers {
            let mut verdict = self.findings.verdict(checker.name(), moment);
            checker.see(&self.model, seen, &mut verdict);
        }
    }

    /// Passes on a broker's state after a step; incremental checkers get only the changes.
    pub(crate) fn see_step(&mut self, moment: Moment, node: usize, probe: &Probe, disk: &Disk) {
        let changes = self.diff.changes(&self.model, node, probe);
        if let Some(changes) = changes {
            self.model.probe(moment.at, node, probe, changes, disk);
        }
        for checker in &mut self.checkers {
            let shown = if checker.is_incremental() {
                changes
            } else {
                Some(probe)
            };
            if let Some(probe) = shown {
                let mut verdict = self.findings.verdict(checker.name(), moment);
                checker.see(
                    &self.model,
                    &Seen::Probe { node, probe, disk },
                    &mut verdict,
                );
            }
        }
    }

    pub(crate) fn wants_disks(&self, now: SimTime) -> bool {
        let (at, metadata_end) = self.disks_seen;
        at.plus_millis(1_000) <= now || metadata_end != self.model.metadata_committed_end()
    }

    pub(crate) fn see_disks(&mut self, moment: Moment, disks: &[&Disk]) {
        self.disks_seen = (moment.at, self.model.metadata_committed_end());
        for checker in &mut self.checkers {
            let mut verdict = self.findings.verdict(checker.name(), moment);
            checker.see_disks(&self.model, disks, &mut verdict);
        }
    }

    /// Runs the end-of-run checks.
    pub(crate) fn judge(&mut self, moment: Moment) {
        for checker in &mut self.checkers {
            let mut verdict = self.findings.verdict(checker.name(), moment);
            checker.judge(&self.model, &mut verdict);
        }
        self.applications.judge(&mut Context {
            model: &self.model,
            moment,
            findings: &mut self.findings,
        });
    }

    /// Returns the findings so far.
    #[must_use]
    pub const fn findings(&self) -> &Findings {
        &self.findings
    }

    pub(crate) const fn verdict(&mut self, name: &'static str, moment: Moment) -> Verdict<'_> {
        self.findings.verdict(name, moment)
    }

    pub(crate) const fn model_mut(&mut self) -> &mut ReferenceModel {
        &mut self.model
    }

    /// Returns the reference model.
    #[must_use]
    pub const fn model(&self) -> &ReferenceModel {
        &self.model
    }

    /// Returns a partition's index, registering its topic id if that is new.
    pub(crate) fn admit(&mut self, named: &TopicPartition, topic_id: Uuid) -> Option<PartitionRef> {
        self.model.admit(named, topic_id)
    }
}
