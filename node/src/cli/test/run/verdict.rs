//! Takes a run through its faults, and gathers the evidence for its verdict.

use std::{collections::BTreeSet, fs, sync::Arc, time::Duration};

use super::{
    super::{
        history::{History, Id},
        instances::Instance,
        judge::{Cause, Evidence, Finding, Judgement},
        logs,
        report::FaultReport,
    },
    Result, Run, SHORT_TIMEOUT,
};

const STOP_TIMEOUT: Duration = Duration::from_secs(2);

impl Run<'_> {
    /// Returns the findings, and a line of totals.
    pub(super) async fn execute(&mut self, seed: u64) -> Result<(Vec<Finding>, String)> {
        let has_recovered = self.inject_faults(seed).await?;
        let mut hung = if has_recovered {
            Vec::new()
        } else {
            self.hung_instances()
        };
        let accepted = match self.feeder.take() {
            Some(feeder) => self.during(feeder.finish()).await??,
            None => BTreeSet::new(),
        };
        let mut lag = self
            .drain(if has_recovered {
                self.args.timeout()
            } else {
                SHORT_TIMEOUT
            })
            .await?;
        if has_recovered && lag.is_some() {
            hung = self.hung_instances();
            // An application that commits every so many records commits the rest when it stops.
            self.stop_instances().await?;
            lag = self.drain(Duration::ZERO).await?;
            hung.retain(|_| lag.is_some());
        }
        let Judgement {
            mut findings,
            doubt,
            mut totals,
            input_ids,
        } = self
            .judge_when_settled(&accepted, lag.as_deref(), &hung)
            .await?;
        self.stop_instances().await?;
        match self.check(&input_ids).await {
            Err(reason) if findings.is_empty() => return Err(reason),
            check => findings.extend(check.unwrap_or_default()),
        }
        let workload = &self.args.workload;
        if workload.expect.is_some()
            && workload.is_fed()
            && workload.outputs.is_empty()
            && self.args.check.is_none()
        {
            totals += "; only --output or --check can find lost input";
        }
        let is_aimed = |fault: &FaultReport| {
            fault.has_fired && !fault.kind.starts_with("broker-") && fault.kind != "restart"
        };
        match doubt {
            _ if !findings.is_empty() => Ok((findings, totals)),
            Some(reason) => Err(reason),
            None if !has_recovered => Err(format!(
                "the application did not work again within {} s of a fault, so the other faults were skipped",
                self.args.timeout
            )),
            None if !self.faults.iter().any(is_aimed) => {
                Err("no fault that is aimed at the application fired".to_owned())
            }
            None => Ok((findings, totals)),
        }
    }

    async fn stop_instances(&mut self) -> Result<()> {
        self.instances.iter_mut().for_each(Instance::terminate);
        self.wait(STOP_TIMEOUT, |run| {
            !run.instances.iter().any(Instance::is_running)
        })
        .await?;
        self.instances.iter_mut().for_each(Instance::kill);
        Ok(())
    }

    async fn judge_when_settled(
        &mut self,
        accepted: &BTreeSet<Id>,
        lag: Option<&str>,
        hung: &[Finding],
    ) -> Result<Judgement> {
        self.progress("reading the topics");
        let (workload, client, deadline) = (
            &self.args.workload,
            self.client.clone(),
            self.now() + self.args.timeout(),
        );
        loop {
            let history = &self.recorder.read(History::clone);
            let topics: BTreeSet<_> = workload
                .all_topics()
                .map(Arc::from)
                .chain(history.topics())
                .collect();
            let logs = self.during(logs::read(&client, topics, history)).await?;
            let evidence = Evidence {
                history,
                logs: &logs.map_err(|error| format!("cannot read the topics: {error}"))?,
                faults: &self.faults,
                inputs: &workload.input_topics(),
                outputs: &workload.outputs,
                accepted,
                guarantee: workload.expect,
                is_ordered: workload.ordered,
                lag,
                hung,
            };
            let judgement = evidence.judge();
            // Output can trail the committed offsets.
            let may_change = judgement
                .findings
                .first()
                .map_or_else(|| judgement.doubt.is_some(), |it| it.cause.may_be_delay());
            if !may_change
                || self.now() >= deadline
                || !self
                    .wait_for(SHORT_TIMEOUT, |it| it.writes.len() > history.writes.len())
                    .await?
            {
                return Ok(judgement);
            }
            self.sleep(STOP_TIMEOUT).await?;
        }
    }

    async fn check(&self, ids: &[Id]) -> Result<Option<Finding>> {
        let Some(script) = &self.args.check else {
            return Ok(None);
        };
        let (list, lines) = (
            self.directory.join("input-ids"),
            ids.iter().map(|id| format!("{id}\n")),
        );
        fs::write(&list, String::from_iter(lines))
            .map_err(|error| format!("cannot start the check: {error}"))?;
        let (status, story) = self
            .run_command("check", self.shell(script).env("SEEDLOG_INPUT_IDS", list))
            .await?;
        let summary = format!("the check failed with {status}");
        Ok((!status.success()).then_some(Finding {
            cause: Cause::Check,
            summary,
            count: 1,
            story,
            at: None,
        }))
    }
}
