//! Kills, pauses and restarts an instance at one of its requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
    time::Duration,
};

use rustix::process::Signal;

use super::{
    super::{
        history::{Event, Partition},
        incarnation::Member,
    },
    Action, Detail, Fault, History, Profile, REACTION_TIME, Result, Run, SHORT_TIMEOUT, Scenario,
    listener,
};

impl Scenario<'_, '_> {
    pub(super) async fn kill_before_first_commit(&mut self) -> Result<Detail> {
        let (preferred, instances) = (self.victim, 1..=self.run.args.instances);
        let holds = BTreeMap::from_iter(instances.clone().map(|instance| {
            let hold = Fault::new(Action::HoldRequest).listener(listener(instance));
            (
                instance,
                ["OffsetCommit", "TxnOffsetCommit", "ShareAcknowledge"]
                    .map(|api| self.inject(hold.clone().api(api))),
            )
        }));
        let is_hit = |run: &Run<'_>, instance| {
            holds[&instance]
                .iter()
                .any(|hold| run.cluster.hits(*hold) > 0)
        };
        self.run
            .await_start(|run| instances.clone().any(|it| is_hit(run, it)))
            .await?;
        let is_due = |run: &Run<'_>, instance| {
            is_hit(run, instance)
                || run.recorder.read(|it| {
                    it.fetches_since(Duration::ZERO)
                        .any(|it| it.instance == instance)
                })
        };
        // The preferred instance may have no partition.
        let victim = |run: &Run<'_>| {
            [preferred]
                .into_iter()
                .chain(instances.clone())
                .find(|it| is_due(run, *it))
        };
        self.is_required = !self.run.args.workload.inputs.is_empty();
        let timeout = if self.is_required {
            self.run.args.timeout()
        } else {
            SHORT_TIMEOUT
        };
        let may_consume = self.run.input.feeder.is_some()
            || self.run.recorder.read(|history| history.uses_groups);
        if !may_consume || !self.run.wait(timeout, |run| victim(run).is_some()).await? {
            self.run.cluster.heal_all();
            self.miss = format!(
                "no instance received a record within {} s",
                timeout.as_secs()
            );
            return Ok(None);
        }
        self.start = self.run.now();
        self.run
            .wait(REACTION_TIME, |run| is_hit(run, preferred))
            .await?;
        self.victim = victim(self.run).expect("it had records");
        self.kill(&holds[&self.victim]);
        Ok(Some(format!(
            "killed instance {} before its first offset commit",
            self.victim
        )))
    }

    pub(super) async fn kill_before_output(&mut self) -> Result<Detail> {
        self.is_required = true;
        let Some(hold) = self.trigger(Action::HoldRequest, "Produce").await? else {
            return Ok(None);
        };
        self.await_commit(Duration::ZERO).await?;
        self.kill(&[hold]);
        Ok(Some(format!(
            "held the Produce requests of instance {}, then killed it",
            self.victim
        )))
    }

    pub(super) async fn kill_at(&mut self, action: Action, api: &str) -> Result<Detail> {
        self.is_required = true;
        let hold = self.trigger(action, api).await?;
        Ok(hold.map(|hold| {
            self.kill(&[hold]);
            let moment = if action == Action::HoldRequest {
                "before"
            } else {
                "after"
            };
            format!(
                "killed instance {} just {moment} the broker handled its {api}",
                self.victim
            )
        }))
    }

    pub(super) async fn zombie(&mut self, app: Profile) -> Result<Detail> {
        let mut api = match app {
            Profile {
                commits_in_transactions: true,
                ..
            } => "TxnOffsetCommit",
            Profile { writes: true, .. } => "Produce",
            Profile { .. } => app.commit,
        };
        let mut hold = None;
        if app.writes || app.commits {
            hold = self.trigger(Action::HoldRequest, api).await?;
            if hold.is_none() && api == "Produce" && app.commits {
                api = app.commit;
                hold = self.trigger(Action::HoldRequest, api).await?;
            }
        }
        if hold.is_none() && (app.commits || !self.await_backlog().await?) {
            return Ok(None);
        }
        let (victim, since) = (self.victim, self.start);
        self.run.instance(victim).signal(Signal::STOP);
        self.run.expire(self.members(), &Weak::new());
        let partitions = self.partitions();
        let has_committed = |history: &History| {
            partitions.iter().all(|partition| {
                history.consumed[partition]
                    .commits_since(since)
                    .any(|it| it.instance != victim)
            })
        };
        if self
            .await_successor(&partitions, self.run.args.timeout())
            .await?
        {
            self.run
                .wait_for(
                    2 * REACTION_TIME
                        + self.run.timing.period() * u32::from(app.commits_in_transactions),
                    has_committed,
                )
                .await?;
        }
        let paused = (self.run.now() - since).as_secs_f64();
        self.run.cluster.heal_all();
        self.run.instance(victim).signal(Signal::CONT);
        // A fenced instance usually exits now.
        self.run.sleep(REACTION_TIME / 2).await?;
        let then = hold.map_or_else(
            || "let it go on with its fetched records".to_owned(),
            |_| format!("delivered its delayed {api}"),
        );
        Ok(Some(format!(
            "paused instance {victim} for {paused:.1} s, then {then}"
        )))
    }

    /// A sink with its own offsets sends no request to hold. Returns whether it has just fetched a burst.
    async fn await_backlog(&mut self) -> Result<bool> {
        let (victim, since) = (self.victim, self.run.now());
        self.run.input.load.set_burst(self.run.timing.burst);
        let has_fetched = |it: &History, count| {
            it.fetches_since(since)
                .any(|it| it.instance == victim && it.offsets.clone().count() >= count)
        };
        let has_records = self
            .run
            .wait_for(REACTION_TIME, |it| has_fetched(it, 3))
            .await?
            || self
                .run
                .wait_for(self.patience(), |it| has_fetched(it, 1))
                .await?;
        self.start = self.run.now();
        Ok(has_records)
    }

    fn members(&self) -> BTreeSet<Member> {
        self.run
            .recorder
            .read(|it| Some(it.incarnations.get(&self.victim)?.members.clone()))
            .unwrap_or_default()
    }

    fn partitions(&self) -> Vec<Partition> {
        self.run.recorder.read(|it| {
            it.owned_by(self.victim)
                .map(|(partition, _)| partition.clone())
                .collect()
        })
    }

    /// Returns whether another instance took over one of the partitions in time.
    async fn await_successor(
        &mut self,
        partitions: &[Partition],
        timeout: Duration,
    ) -> Result<bool> {
        let (victim, since) = (self.victim, self.start);
        let is_replaced = |history: &History| {
            partitions.iter().any(|partition| {
                history.consumed[partition]
                    .fetches_since(since)
                    .any(|it| it.instance != victim)
            })
        };
        Ok(!partitions.is_empty() && self.run.wait_for(timeout, is_replaced).await?)
    }

    /// A step of a rolling deployment. The instance's return revokes partitions under load, as scaling out does.
    pub(super) async fn restart(&mut self, app: Profile) -> Result<Detail> {
        // With a slow broker, the signal finds output that is not written yet.
        let hold = if app.writes {
            self.trigger(Action::HoldRequest, "Produce").await?
        } else {
            None
        };
        self.run.sleep(self.step.extra / 2).await?;
        let (victim, members, partitions) = (self.victim, self.members(), self.partitions());
        self.run.recorder.on_event(victim, Event::Sigterm);
        self.run.instance(victim).terminate();
        let mut has_exited = self.run.await_exit(victim, 2 * REACTION_TIME).await?;
        if !has_exited {
            self.run.cluster.heal_all();
            has_exited = self.run.await_exit(victim, SHORT_TIMEOUT).await?;
        }
        self.kill(hold.as_slice());
        self.run.cluster.heal_all();
        if app.uses_groups && self.run.args.instances > 1 {
            self.run
                .expire(members.into_iter().filter(|it| it.is_static), &Weak::new());
            self.await_successor(&partitions, SHORT_TIMEOUT).await?;
        }
        self.run.instance(victim).start();
        let how = if has_exited {
            ""
        } else {
            ", and SIGKILL when it did not exit"
        };
        Ok(Some(format!(
            "restarted instance {victim} with SIGTERM{how}"
        )))
    }
}
