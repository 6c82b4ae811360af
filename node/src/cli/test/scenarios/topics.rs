//! Faults on one written topic, or on one Produce request, while the others flow.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::{
    super::brokers, Action, Detail, Fault, FaultId, REACTION_TIME, Result, Run, SHORT_TIMEOUT,
    Scenario, listener,
};

const TOPICS_MAX: usize = 8;
/// More input makes a rare write come sooner.
const BURSTS_MAX: u32 = 5;
const BURST_INTERVAL: Duration = Duration::from_secs(3);

/// Returns the topics to aim at: the outputs, and then the rarest.
pub(super) fn written(run: &Run<'_>) -> Vec<String> {
    let mut counts: BTreeMap<Arc<str>, usize> = BTreeMap::new();
    run.recorder.read(|history| {
        for write in history.acknowledged_since(Duration::ZERO) {
            *counts
                .entry(Arc::clone(&write.partition.topic))
                .or_default() += 1;
        }
    });
    let outputs = run.args.workload.output_topics();
    let mut topics = Vec::from_iter(counts.keys().map(ToString::to_string));
    topics.sort_by_key(|it| (!outputs.contains(it), counts[&**it]));
    topics.truncate(TOPICS_MAX);
    topics
}

impl Scenario<'_, '_> {
    /// Makes the first instance that writes the topic the victim. Also returns how long its backlog may delay its next commit.
    async fn trigger_on(
        &mut self,
        topic: &str,
        fault: Fault,
    ) -> Result<Option<(FaultId, Duration)>> {
        let instances = 1..=self.run.args.instances;
        let faults = Vec::from_iter(instances.map(|it| {
            (
                it,
                self.inject(fault.clone().topic(topic).listener(listener(it))),
            )
        }));
        let hit = |run: &Run<'_>| {
            faults
                .iter()
                .copied()
                .find(|(_, id)| run.cluster.hits(*id) > 0)
        };
        let (patience, mut bursts) = (self.patience().max(BURST_INTERVAL * (BURSTS_MAX + 1)), 0);
        let deadline = self.run.now() + patience;
        while !self
            .run
            .wait(BURST_INTERVAL, |run| hit(run).is_some())
            .await?
            && self.run.now() < deadline
        {
            if bursts < BURSTS_MAX && self.run.input.load.backlog() < self.run.timing.burst {
                self.run.input.load.set_burst(self.run.timing.burst);
                bursts += 1;
            }
        }
        self.start = self.run.now();
        let Some((victim, id)) = hit(self.run) else {
            self.miss = format!(
                "no instance wrote to {topic:?} within {} s",
                patience.as_secs()
            );
            return Ok(None);
        };
        self.victim = victim;
        faults
            .iter()
            .filter(|it| it.1 != id)
            .for_each(|it| self.run.cluster.heal(it.1));
        Ok(Some((id, BURST_INTERVAL * bursts.min(1))))
    }

    /// A held request would block the other topics on its connection, so the records wait in the client's retries.
    pub(super) async fn hold_topic(&mut self, topic: &str) -> Result<Detail> {
        // Other topics may be written only at a start, or after an error.
        self.is_required = self.run.timing.topics.contains_key(topic);
        let fault = Fault::new(Action::RejectProduce)
            .error_code("NOT_ENOUGH_REPLICAS")
            .times(u64::MAX);
        let Some((_, delay)) = self.trigger_on(topic, fault).await? else {
            return Ok(None);
        };
        self.await_commit(delay).await?;
        self.kill(&[]);
        // The fault outlasts a retry that is on its way.
        self.run.sleep(REACTION_TIME / 10).await?;
        Ok(Some(format!(
            "held the writes of instance {} to {topic:?} with NOT_ENOUGH_REPLICAS, then killed it",
            self.victim
        )))
    }

    pub(super) async fn reject_produce(&mut self, topic: &str) -> Result<Detail> {
        let Some((_, delay)) = self
            .trigger_on(topic, Fault::new(Action::RejectProduce))
            .await?
        else {
            return Ok(None);
        };
        // A kill before the commit would hide that the records were dropped.
        self.run.sleep(REACTION_TIME).await?;
        if self.run.timing.commit_interval.is_some() {
            self.await_commit_since(self.run.now(), delay + SHORT_TIMEOUT)
                .await?;
        }
        Ok(Some(format!(
            "rejected one Produce of instance {} to {topic:?} with INVALID_RECORD",
            self.victim
        )))
    }

    pub(super) async fn hold_one_produce(&mut self) -> Result<Detail> {
        self.is_required = self.run.timing.write_interval.is_some();
        let election = brokers::elect_preferred_leaders(brokers::bootstrap(&self.run.cluster));
        self.run
            .during(election)
            .await?
            .map_err(|error| format!("cannot elect the preferred leaders: {error}"))?;
        // The clients find the new leaders.
        self.run.sleep(REACTION_TIME).await?;
        if !self.await_recovery().await? {
            return Ok(None);
        }
        let fault = self.aim(Action::HoldRequest, "Produce").times(1);
        let Some(hold) = self.await_hit(fault, "Produce").await? else {
            return Ok(None);
        };
        // Later records of each partition can then overtake the held one.
        self.run.input.load.set_burst(
            self.run
                .timing
                .burst
                .min(20 * self.run.args.workload.partitions.unsigned_abs()),
        );
        self.run.sleep(REACTION_TIME).await?;
        self.await_commit_since(self.run.now() + self.step.extra, Duration::ZERO)
            .await?;
        self.kill(&[hold]);
        Ok(Some(format!(
            "held one Produce of instance {} while its other connections flowed, then killed it",
            self.victim
        )))
    }
}
