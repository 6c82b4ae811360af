//! Takes the application through the plan, and finds the faults that should have fired.

use super::{
    super::{
        history::History,
        plan::{self, Kind, Selector, Step},
        report::FaultReport,
        scenarios,
    },
    Result, Run,
};

impl Run<'_> {
    /// Returns whether the application recovered from each.
    pub(super) async fn inject_faults(&mut self, seed: u64) -> Result<bool> {
        let plan = plan::draw(seed, self.args.instances, self.args.brokers);
        if self.args.times(&plan[0].selector(None)) == 0 {
            self.await_start(|_| false).await?;
        } else if !self.inject(plan[0], plan[0].selector(None)).await? {
            return Ok(false);
        }
        super::observe::observe(self).await?;
        // The second pass has the faults that have come to apply, such as those of a rare topic, and those that missed.
        for _ in 0..2 {
            for step in &plan[1..] {
                for selector in scenarios::selectors(self, *step) {
                    let is_done = |it: &&FaultReport| {
                        it.selector == selector
                            && (it.has_fired || !it.is_required && selector.is_per_topic())
                    };
                    for round in
                        self.faults.iter().filter(is_done).count()..self.args.times(&selector)
                    {
                        let step = Step {
                            seed: step.seed ^ round as u64,
                            ..*step
                        };
                        if !self.inject(step, selector.clone()).await? {
                            return Ok(false);
                        }
                    }
                }
            }
        }
        self.await_recovery(true).await
    }

    async fn inject(&mut self, step: Step, selector: Selector) -> Result<bool> {
        // These need no request as their trigger, so they could replace an instance that hangs.
        if matches!(step.kind, Kind::Restart | Kind::KillUnderBacklog)
            && !self.await_recovery(true).await?
        {
            return Ok(false);
        }
        let missed = self
            .faults
            .extract_if(.., |it| it.selector == selector && !it.has_fired);
        let is_retry = missed.filter(|it| it.is_required).count() > 0;
        let Some((fault, is_stuck)) = scenarios::perform(self, step, selector, is_retry).await?
        else {
            return Ok(true);
        };
        self.progress(&fault);
        self.faults.push(fault);
        let has_recovered = !is_stuck && self.await_recovery(false).await?;
        if !has_recovered {
            self.progress("the application has not recovered; skipping the other faults");
        }
        Ok(has_recovered)
    }

    /// Fails with what to change if the faults that fired do not justify a pass.
    pub(super) fn check_coverage(&self) -> Result<()> {
        if let Some((name, _)) = self.proxies.iter().find(|(_, it)| it.exchanges() == 0) {
            return Err(format!(
                "no request went through --proxy {name}: the application must connect to ${name}, to ${name}_HOST and ${name}_PORT, or to {{{name}}} in an argument"
            ));
        }
        let missed = Vec::from_iter(
            self.faults
                .iter()
                .filter(|it| it.is_required && !it.has_fired),
        );
        if let Some(first) = missed.first() {
            let names = Vec::from_iter(missed.iter().map(|it| it.selector.to_string())).join(",");
            let remedy = if self.timing.commit_interval.is_none()
                && self.recorder.read(History::should_commit)
            {
                "make the application commit more often"
            } else {
                "give the application input that causes it"
            };
            return Err(format!(
                "{} {}; {remedy}, raise --timeout, or pass --skip {names}",
                first.selector, first.detail
            ));
        }
        let fired = || {
            self.faults
                .iter()
                .filter(|it| it.has_fired)
                .map(|it| &it.selector)
        };
        if let Some(wanted) = self
            .args
            .faults
            .only
            .iter()
            .find(|wanted| **wanted != Selector::NONE && !fired().any(|it| wanted.selects(it)))
        {
            return Err(format!(
                "--only {wanted} did not fire, or does not apply to this application and these options"
            ));
        }
        if self.args.faults.only.is_empty()
            && fired().all(|it| it.kind.starts_with("broker-") || it.kind == "restart")
        {
            return Err("no fault that is aimed at the application fired".to_owned());
        }
        Ok(())
    }
}
