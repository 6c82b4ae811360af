//! Takes the application through the plan, and finds the faults that should have fired.

use super::{
    super::{
        history::History,
        plan::{Choices, Coverage},
        scenarios,
        table::{Call, Entry, Incident, Kind, Outcome, Profile, Selector},
        untried::Untried,
    },
    Result, Run,
    estimate::Estimate,
};
use crate::{plan, table};

impl Run<'_> {
    /// Returns whether the application recovered from each.
    pub(super) async fn inject_faults(&mut self, seed: u64, earlier: &Coverage) -> Result<bool> {
        if !self.start(seed).await? {
            return Ok(false);
        }
        let restart = self.faults.first().map(|it| self.now() - it.time.end);
        super::observe::observe(self).await?;
        let mut estimate = Estimate::new(self.timing.period(), restart.unwrap_or_default());
        loop {
            // The table grows when a fault makes the application do something new, such as writing a dead letter.
            let plan = self.remaining(plan::choose(&self.table(), self.args, seed, earlier));
            let Some(next) = plan.first() else { break };
            self.progress(format_args!(
                "fault {} of {}, about {} s left: {}",
                self.faults.len() + 1,
                self.faults.len() + plan.len(),
                estimate.seconds_left(self, &plan),
                next.name
            ));
            let began = self.now();
            if !self.inject(next, seed, false).await? {
                return Ok(false);
            }
            estimate.add(next, self.now() - began);
        }
        if !self.retry_missed(seed, earlier).await? {
            return Ok(false);
        }
        let table = self.table();
        for skipped in &self.args.faults.skip {
            if !table
                .iter()
                .chain([&FIRST_KILL])
                .any(|it| it.is_skipped_by(skipped))
            {
                self.progress(format_args!(
                    "--skip {skipped} matches no fault of this application"
                ));
            }
        }
        self.await_recovery(true).await
    }

    /// Gives each required fault that has not fired a longer try. Returns whether the application recovered from each.
    async fn retry_missed(&mut self, seed: u64, earlier: &Coverage) -> Result<bool> {
        // The first early commit may have come after the try of its kill.
        let owed = self.owed_early_kill(earlier);
        self.faults
            .retain(|it| owed.as_ref().is_none_or(|kill| it.entry.name != kill.name));
        let missed = self.faults.extract_if(.., |it| {
            it.is_required && !it.has_fired && it.entry != FIRST_KILL
        });

        for entry in Vec::from_iter(missed.map(|it| it.entry).chain(owed)) {
            self.progress(format_args!("trying again: {}", entry.name));
            if !self.inject(&entry, seed, true).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the kill at an early commit, if the run has seen such a commit and cannot pass yet.
    fn owed_early_kill(&self, earlier: &Coverage) -> Option<Entry> {
        let mut table = self.table().into_iter();
        let kill = table.find(|it| it.is(Incident::KillAtEarlyCommit) && it.is_required)?;
        let mut tries = self.faults.iter().filter(|it| it.entry.name == kill.name);
        let has_fired = earlier.has_fired(&kill.name) || tries.any(|it| it.has_fired);
        let is_wanted = self.args.faults.only.is_empty() && !self.args.skips(&kill);
        (is_wanted && !has_fired).then_some(kill)
    }

    /// Starts the application. There is only one first commit, so its fault is part of the start.
    async fn start(&mut self, seed: u64) -> Result<bool> {
        if !self.args.allows(Incident::KillBeforeFirstCommit) {
            return self.await_start(|_| false).await.map(|()| true);
        }
        let has_recovered = self.inject(&FIRST_KILL, seed, false).await?;
        let uses_groups = self.recorder.read(|history| history.uses_groups);
        self.faults.retain(|it| it.has_fired || uses_groups);
        Ok(has_recovered)
    }

    fn table(&self) -> Vec<Entry> {
        let steps = self.proxies.values().flat_map(|it| it.steps()).collect();
        let profile = self.recorder.read(|history| {
            let profile = |ids: &_| Profile::new(history, &self.timing, steps, ids, self.args);
            self.input.load.with_ids(profile)
        });
        table::build(&profile, self.args)
    }

    /// Removes what has been tried, and the faults at a rare call that did not come for an earlier one.
    fn remaining(&self, mut plan: Vec<Entry>) -> Vec<Entry> {
        for fault in &self.faults {
            if let Some(index) = plan.iter().position(|it| it.name == fault.entry.name) {
                plan.remove(index);
            }
        }
        if self.args.faults.only.is_empty() {
            plan.retain(|it| it.is_required || !self.is_out_of_reach(it));
        }
        plan
    }

    fn is_out_of_reach(&self, entry: &Entry) -> bool {
        let Some(call) = entry.cell().map(|it| &it.call) else {
            return false;
        };
        let mut earlier = self
            .faults
            .iter()
            .filter(|it| it.entry.cell().is_some_and(|it| it.call == *call))
            .peekable();
        (call.is_at_start() || matches!(call, Call::Produce(Some(_)) | Call::Step(_)))
            && earlier.peek().is_some()
            && earlier.all(|it| !it.has_fired)
    }

    async fn inject(&mut self, entry: &Entry, seed: u64, is_retry: bool) -> Result<bool> {
        // These need no request of the application's own thread, so they could replace an instance that hangs.
        let may_hide_a_hang = match &entry.kind {
            Kind::Cell(cell) => {
                cell.follows_fetch()
                    || cell.call.is_at_start()
                    || cell.outcome == Outcome::Rebalance
            }
            Kind::Incident(incident) => {
                matches!(incident, Incident::KillUnderBacklog | Incident::LongBacklog)
            }
        };
        if may_hide_a_hang && !self.await_recovery(true).await? {
            return Ok(false);
        }
        let round = self
            .faults
            .iter()
            .filter(|it| it.entry.name == entry.name)
            .count();
        let choices = Choices::draw(seed, &entry.name, round, self.args);
        let (fault, is_stuck) = scenarios::perform(self, entry, choices, is_retry).await?;
        self.progress(&fault);
        self.faults.push(fault);
        let has_recovered = !is_stuck && self.await_recovery(false).await?;
        if !has_recovered {
            self.progress("the application has not recovered; skipping the other faults");
        }
        Ok(has_recovered)
    }

    /// Returns what this run and the earlier ones have tried, and what they have left.
    pub(super) fn coverage(&self, earlier: &Coverage) -> (Coverage, Untried) {
        let (table, mut coverage) = (self.table(), earlier.clone());
        for fault in &self.faults {
            coverage.add(&fault.entry.name, fault.has_fired);
        }
        for entry in table.iter().filter(|it| self.is_out_of_reach(it)) {
            coverage.add(&entry.name, false);
        }
        coverage.wrap_around(&table, self.args);

        let untried = Untried::new(&table, &coverage, &self.faults).with_load(
            self.args,
            &self.timing,
            self.input.load.rate(),
            self.machine.busy_percent(),
        );
        let sizing = self.sizing();
        let untried = self
            .recorder
            .read(|it| untried.with_backlog(it, &self.faults, &sizing));
        (coverage, untried)
    }

    /// Fails with what to change if the faults that fired do not justify a pass.
    pub(super) fn check_coverage(&self, earlier: &Coverage) -> Result<()> {
        for (name, _) in &self.args.faults.proxies {
            if !self.proxies[name].is_used()
                || self.proxies[name].steps().is_empty() && self.args.faults.only.is_empty()
            {
                return Err(format!(
                    "no request went through --proxy {name} within --timeout: the application must connect to ${name}, to ${name}_HOST and ${name}_PORT, or to {{{name}}} in an argument"
                ));
            }
        }
        let missed = Vec::from_iter(
            self.faults
                .iter()
                .filter(|it| it.is_required && !it.has_fired),
        );
        if let Some(first) = missed.first() {
            let names = Vec::from_iter(missed.iter().map(|it| it.entry.name.to_string())).join(",");
            let remedy = if self.timing.commit_interval.is_none()
                && self.recorder.read(History::should_commit)
            {
                "make the application commit more often"
            } else {
                "give the application input that causes it"
            };
            return Err(format!(
                "{} {}; {remedy}, raise --timeout, or pass --skip {names}",
                first.entry.name, first.detail
            ));
        }
        if let Some(Entry { name, .. }) = self.owed_early_kill(earlier) {
            return Err(format!(
                "a commit passed a record whose output came later, too late in the run for a kill in such a gap; repeat the run, or try --only {name}"
            ));
        }
        let fired = Vec::from_iter(
            self.faults
                .iter()
                .filter(|it| it.has_fired)
                .map(|it| &it.entry),
        );
        let mut wanted = self
            .args
            .faults
            .only
            .iter()
            .filter(|it| **it != Selector::NONE);
        if let Some(wanted) = wanted.find(|it| plan::named(&fired, it).is_empty()) {
            return Err(format!(
                "--only {wanted} did not fire, or does not apply to this application and these options"
            ));
        }
        if self.args.faults.only.is_empty()
            && earlier.is_new()
            && fired
                .iter()
                .all(|it| it.name.kind.starts_with("broker-") || it.name.kind == "restart")
        {
            return Err("no fault that is aimed at the application fired".to_owned());
        }
        Ok(())
    }
}

const FIRST_KILL: Entry = Entry::of_incident(Incident::KillBeforeFirstCommit);
