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
        table::{Call, Cell},
    },
    Action, Detail, Fault, History, REACTION_TIME, Result, Run, SHORT_TIMEOUT, Scenario, listener,
    trap::Trap,
};

/// Just above the default of `heartbeat.interval.ms`, with which a member learns of a rebalance.
const HEARTBEAT_TIME: Duration = Duration::from_millis(3200);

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
        let held = holds[&self.victim].map(|hold| (self.victim, hold));
        self.kill_in(&Trap::Brokers(held.into())).await?;
        Ok(Some(format!(
            "killed instance {} before its first offset commit",
            self.victim
        )))
    }

    pub(super) async fn kill_before(
        &mut self,
        cell: &Cell,
        trap: &Trap,
        call: &str,
    ) -> Result<String> {
        let mut length = String::new();
        if cell.is_long {
            length = self.outlast().await?;
        } else if cell.call.is_output() {
            self.await_commit().await?;
        }
        self.kill_in(trap).await?;
        let how = match cell.call {
            Call::Produce(Some(_)) => " with NOT_ENOUGH_REPLICAS",
            _ => "",
        };
        Ok(format!(
            "held the {call}{how}{length}, then killed the instance"
        ))
    }

    pub(super) async fn overtake_and_kill(&mut self, trap: &Trap) -> Result<String> {
        // Later records of each partition can then overtake the held one.
        self.run.input.load.set_burst(self.usual_backlog());
        self.run.sleep(REACTION_TIME).await?;
        self.await_commit_since(self.run.now() + self.choices.extra)
            .await?;
        self.kill_in(trap).await?;
        Ok(format!(
            "held one Produce of instance {} while its other connections flowed, then killed it",
            self.victim
        ))
    }

    /// Gives the victim the time for a commit past the records that the fault has hit. An earlier one may be for earlier records.
    async fn await_commit(&mut self) -> Result<()> {
        self.await_commit_since(self.start + REACTION_TIME / 2 + self.choices.extra)
            .await
    }

    async fn await_commit_since(&mut self, since: Duration) -> Result<()> {
        let (victim, hit) = (self.victim, self.start.saturating_sub(REACTION_TIME / 2));
        let interval = self.run.timing.commit_interval.unwrap_or_default();
        let deadline = since + REACTION_TIME + self.backlog_time.min(SHORT_TIMEOUT) + interval;
        let is_over = |it: &History| {
            it.commits_since(since).any(|it| it.instance == victim)
                || it.has_restarted(victim, hit..Duration::MAX)
        };
        self.run
            .wait_for(deadline.saturating_sub(self.run.now()), is_over)
            .await
            .map(drop)
    }

    /// Takes another instance out of the group, so that the victim's partitions are revoked while its call is held.
    pub(super) async fn rebalance(&mut self, trap: &Trap, call: &str) -> Result<String> {
        let (victim, since) = (self.victim, self.start);
        let other = victim % self.run.args.instances + 1;
        let members = self.members(other);
        let what = if members.is_empty() {
            // Only a classic member can be removed by a request.
            self.kills += 1;
            self.run.kill(other);
            "killed"
        } else {
            self.run.expire(members, &Weak::new());
            "evicted"
        };
        let has_noticed =
            |it: &History| it.has_event(victim, Event::Rebalance, since..Duration::MAX);
        self.run.wait_for(HEARTBEAT_TIME, has_noticed).await?;
        self.run.sleep(self.choices.extra / 2).await?;
        self.finish(trap).await?;
        Ok(format!("{what} instance {other} at the {call}"))
    }

    pub(super) async fn zombie(&mut self, cell: &Cell, trap: &Trap, call: &str) -> Result<String> {
        let (victim, since) = (self.victim, self.start);
        self.run.instance(victim).signal(Signal::STOP);
        self.run.expire(self.members(victim), &Weak::new());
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
            let is_in_transaction = matches!(cell.call, Call::Api("TxnOffsetCommit", _));
            let timeout =
                2 * REACTION_TIME + self.run.timing.period() * u32::from(is_in_transaction);
            self.run.wait_for(timeout, has_committed).await?;
        }
        let paused = (self.run.now() - since).as_secs_f64();
        self.release(trap);
        self.run.instance(victim).signal(Signal::CONT);
        // A fenced instance usually exits now.
        self.run.sleep(REACTION_TIME / 2).await?;
        let then = if cell.follows_fetch() {
            "let it go on with its fetched records".to_owned()
        } else {
            format!("delivered the delayed {call}")
        };
        Ok(format!(
            "paused instance {victim} for the next {paused:.1} s and ended its session, then {then}"
        ))
    }

    fn members(&self, instance: u16) -> BTreeSet<Member> {
        self.run
            .recorder
            .read(|it| Some(it.incarnations.get(&instance)?.members.clone()))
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
    pub(super) async fn restart(&mut self, trap: &Trap, call: &str) -> Result<String> {
        // While the call is held, the signal finds output that is not written yet.
        if !matches!(trap, Trap::Fetch { .. }) {
            self.run.sleep(self.choices.extra / 2).await?;
        }
        let victim = self.victim;
        let (members, partitions) = (self.members(victim), self.partitions());
        self.run.recorder.on_event(victim, Event::Sigterm);
        self.run.instance(victim).terminate();
        let mut has_exited = self.run.await_exit(victim, 2 * REACTION_TIME).await?;
        if !has_exited {
            self.release(trap);
            has_exited = self.run.await_exit(victim, SHORT_TIMEOUT).await?;
        }
        self.kill_in(trap).await?;
        if self.run.recorder.read(|it| it.uses_groups) && self.run.args.instances > 1 {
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
        Ok(format!(
            "sent SIGTERM at the {call}{how}, then started it again"
        ))
    }
}
