//! Takes a run through its faults, and gathers the evidence for its verdict.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{
    super::{
        history::{History, Id},
        instances::Instance,
        judge::{Evidence, Finding, Judgement, Symptom},
        logs::Logs,
        plan::Coverage,
        report::Wait,
    },
    Result, Run, SHORT_TIMEOUT,
};
use crate::logs;

const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The state at the end of a run.
#[derive(Default)]
pub(super) struct Ending {
    history: History,
    logs: Logs,
    inputs: Vec<String>,
    accepted: BTreeSet<Id>,
    lag: Option<String>,
    hung: Vec<Finding>,
}

#[derive(Default)]
pub(super) struct Judged {
    pub(super) findings: Vec<Finding>,
    /// A line of text.
    pub(super) totals: String,
    pub(super) input_ids: usize,
}

impl Run<'_> {
    pub(super) async fn execute(&mut self, seed: u64, earlier: &Coverage) -> Result<Judged> {
        let has_recovered = self.inject_faults(seed, earlier).await?;
        let mut ending = self.end_input(has_recovered).await?;
        let Judgement {
            mut findings,
            doubt,
            mut totals,
            input_ids,
        } = self.judge_when_settled(&mut ending).await?;
        self.stop_instances().await?;
        match super::check::check(self, &ending, &input_ids, findings.is_empty()).await {
            Err(reason) if findings.is_empty() => return Err(reason),
            check => findings.extend(check.unwrap_or_default()),
        }
        let workload = &self.args.workload;
        if self.args.check.is_some() {
            totals += "; --check passed";
        }
        for topic in workload
            .output_topics()
            .iter()
            .filter(|it| !ending.history.topics().contains(it.as_str()))
        {
            totals += &format!("; nothing went to {topic:?}, so that path is untested");
        }
        let judged = Judged {
            findings,
            totals,
            input_ids: input_ids.len(),
        };
        match doubt {
            _ if !judged.findings.is_empty() => Ok(judged),
            Some(reason) => Err(reason),
            None if !has_recovered => Err(format!(
                "the application did not work again within {} s of a fault, so the other faults were skipped",
                self.args.timeout
            )),
            None => self.check_coverage(earlier).map(|()| judged),
        }
    }

    async fn end_input(&mut self, has_recovered: bool) -> Result<Ending> {
        let mut it = Ending {
            inputs: self.args.workload.input_topics(),
            ..Ending::default()
        };
        if !has_recovered {
            it.hung = self.hung_instances();
            it.hung.extend(self.unfetched_partitions().await);
        }
        if let Some(feeder) = self.input.feeder.take() {
            it.accepted = self.during(feeder.finish()).await??;
        }
        let timeout = if has_recovered {
            self.args.timeout()
        } else {
            SHORT_TIMEOUT
        };
        it.lag = self.drain(timeout + self.timing.period()).await?;
        if has_recovered && it.lag.is_some() {
            it.hung = self.hung_instances();
            it.hung.extend(self.unfetched_partitions().await);
            // An application that commits every so many records commits the rest when it stops.
            self.stop_instances().await?;
            it.lag = self.drain(Duration::ZERO).await?;
            it.hung.retain(|_| it.lag.is_some());
        }
        Ok(it)
    }

    pub(super) async fn stop_instances(&mut self) -> Result<()> {
        self.instances.iter_mut().for_each(Instance::terminate);
        self.wait(STOP_TIMEOUT, |run| {
            !run.instances.iter().any(Instance::is_running)
        })
        .await?;
        self.instances.iter_mut().for_each(Instance::kill);
        Ok(())
    }

    pub(super) fn resume_instances(&mut self) {
        for number in 1..=self.args.instances {
            if !self.instance(number).is_running() {
                self.kill(number);
                self.instance(number).start();
            }
        }
    }

    pub(super) fn evidence<'e>(&'e self, ending: &'e Ending) -> Evidence<'e> {
        let workload = &self.args.workload;
        Evidence {
            history: &ending.history,
            logs: &ending.logs,
            faults: &self.faults,
            inputs: &ending.inputs,
            outputs: &workload.outputs,
            accepted: &ending.accepted,
            guarantee: workload.expect,
            is_ordered: workload.ordered,
            lag: ending.lag.as_deref(),
            hung: &ending.hung,
        }
    }

    async fn judge(&mut self, ending: &mut Ending) -> Result<Judgement> {
        ending.history = self.recorder.read(History::clone);
        let named = self.args.workload.all_topics().map(Arc::from);
        let (topics, client) = (
            BTreeSet::from_iter(named.chain(ending.history.topics())),
            self.client.clone(),
        );
        let logs = self
            .during(logs::read(&client, topics, &ending.history))
            .await?;
        ending.logs = logs.map_err(|error| format!("cannot read the topics: {error}"))?;
        Ok(self.evidence(ending).judge())
    }

    /// Output can trail the committed offsets, as until a lease or a retry schedule ends.
    async fn judge_when_settled(&mut self, ending: &mut Ending) -> Result<Judgement> {
        self.progress("reading the topics");
        let mut judgement = self.judge(ending).await?;
        let (start, mut fewest, mut last_arrival) = (self.now(), usize::MAX, Duration::ZERO);
        loop {
            let is_missing = |it: &&Finding| matches!(it.symptom, Symptom::Missing { .. });
            let (missing, others): (Vec<_>, Vec<_>) =
                judgement.findings.iter().partition(is_missing);
            let (count, length) = (missing.iter().map(|it| it.count).sum(), self.now() - start);
            if count < fewest {
                (fewest, last_arrival) = (count, length);
            }
            let subject = match (count, &judgement.doubt) {
                // No late record can undo another violation.
                _ if !others.is_empty() => return Ok(judgement),
                (0, None) => return Ok(judgement),
                (0, Some(doubt)) => doubt.clone(),
                _ => format!("the output lacks {count} of the ids"),
            };
            let Some(left) = (last_arrival + self.args.settle()).checked_sub(length) else {
                self.wait = (count > 0).then_some(Wait {
                    length,
                    last_arrival,
                });
                return Ok(judgement);
            };
            self.progress(format_args!(
                "{subject}; waiting up to {:.0} s more",
                left.as_secs_f64()
            ));
            self.resume_instances();
            let seen = ending.history.writes.len();
            if self
                .wait_for(left.min(2 * SHORT_TIMEOUT), |it| it.writes.len() > seen)
                .await?
            {
                self.sleep(STOP_TIMEOUT).await?;
            }
            judgement = self.judge(ending).await?;
        }
    }
}
