//! Aims each kind of fault at its protocol event.

use std::{collections::BTreeSet, sync::Weak, time::Duration};

use rustix::process::Signal;

use super::{
    Guarantee,
    brokers::listener,
    history::{Event, History, Partition},
    incarnation::Member,
    plan::{Kind, Step},
    report::FaultReport,
    run::{Result, Run, SHORT_TIMEOUT},
};
use crate::faults::{Action, Fault, FaultId};

/// Enough for an application that acts on each batch.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// Just above the default of `auto.commit.interval.ms`.
const AUTO_COMMIT_TIME: Duration = Duration::from_secs(6);
/// Just above the brokers' session timeout.
const FENCING_TIME: Duration = Duration::from_millis(2500);

/// Describes a fault's effect; `None` if it was never triggered.
type Detail = Option<String>;

/// The application's observed behaviour, which decides the faults that apply.
#[derive(Clone, Copy)]
struct Profile {
    writes: bool,
    uses_groups: bool,
    is_transactional: bool,
    commits_in_transactions: bool,
    /// The API that commits offsets outside a transaction.
    commit: &'static str,
}

impl Profile {
    fn of(history: &History) -> Self {
        let mut commits = history.commits_since(Duration::ZERO);
        Self {
            writes: !history.writes.is_empty(),
            uses_groups: history.uses_groups,
            is_transactional: history.is_transactional(),
            commits_in_transactions: commits.any(|commit| commit.is_transactional()),
            commit: history.share_commit_api.unwrap_or("OffsetCommit"),
        }
    }
}

struct Scenario<'r, 'a> {
    run: &'r mut Run<'a>,
    step: Step,
    victim: u16,
    /// When the trigger came.
    start: Duration,
}

/// Injects a fault and heals it. Returns `None` if it does not apply. The first step also starts the application.
pub(super) async fn perform(run: &mut Run<'_>, step: Step) -> Result<Option<FaultReport>> {
    let (app, args, start) = (run.recorder.read(Profile::of), run.args, run.now());
    if args.skip.iter().any(|name| name == step.name) {
        if step.kind == Kind::KillBeforeFirstCommit {
            run.await_start(|_| false).await?;
            // The other faults depend on what the application does.
            run.wait_for(SHORT_TIMEOUT, |it| {
                !it.writes.is_empty() && it.commits_since(Duration::ZERO).next().is_some()
            })
            .await?;
        }
        return Ok(None);
    }
    let victim = run
        .recorder
        .read(|history| active_instance(history, step.instance, args.instances));
    let mut it = Scenario {
        run,
        step,
        victim,
        start,
    };
    let Some(detail) = dispatch(&mut it, app).await? else {
        return Ok(None);
    };
    it.run.cluster.heal_all();
    Ok(Some(FaultReport {
        kind: step.name,
        has_fired: detail.is_some(),
        detail: detail.unwrap_or_else(|| {
            format!("did not fire: instance {victim} did not send the request that triggers it")
        }),
        time: it.start..it.run.now(),
    }))
}

async fn dispatch(it: &mut Scenario<'_, '_>, app: Profile) -> Result<Option<Detail>> {
    let args = it.run.args;
    let commit = if app.is_transactional {
        "EndTxn"
    } else {
        app.commit
    };
    let detail = match it.step.kind {
        Kind::KillBeforeFirstCommit => match it.kill_before_first_commit().await? {
            None if !it.run.recorder.read(|history| history.uses_groups) => return Ok(None),
            detail => detail,
        },
        Kind::KillBeforeOutput if app.writes => match it.kill_before_output(app).await? {
            // A sink may write only now and then, such as a dead letter.
            None if app.uses_groups => it.kill_at(Action::HoldResponse, app.commit).await?,
            detail => detail,
        },
        // The output goes elsewhere, so the best aim is the moment after a commit.
        Kind::KillBeforeOutput if app.uses_groups => {
            it.kill_at(Action::HoldResponse, app.commit).await?
        }
        Kind::KillBeforeCommit if app.is_transactional => {
            it.kill_at(Action::HoldResponse, commit).await?
        }
        Kind::KillBeforeCommit if app.uses_groups => {
            it.kill_at(Action::HoldRequest, commit).await?
        }
        Kind::Zombie if app.uses_groups && args.instances > 1 => it.zombie(app).await?,
        Kind::UnreplicatedWrite if app.writes && args.brokers > 1 => {
            it.unreplicated_write().await?
        }
        Kind::DropProduceResponse if app.writes => it.drop_response("Produce").await?,
        Kind::DropCommitResponse if app.is_transactional || app.uses_groups => {
            it.drop_response(commit).await?
        }
        Kind::AbortedInput if args.workload.expect == Some(Guarantee::ExactlyOnce) => {
            return it.aborted_input().await;
        }
        Kind::Restart => it.restart(app).await?,
        Kind::RejectProduce if app.writes => it.reject_produce().await?,
        Kind::BrokerOutage if args.brokers > 1 => it.outage().await?,
        Kind::BrokerKill => it.on_broker(Action::Kill, "killed", REACTION_TIME).await?,
        Kind::BrokerPause => it.on_broker(Action::Pause, "paused", FENCING_TIME).await?,
        Kind::BrokerPartition if args.brokers > 1 => {
            it.on_broker(Action::Partition, "isolated", FENCING_TIME)
                .await?
        }
        _ => return Ok(None),
    };
    Ok(Some(detail))
}

/// Returns the preferred instance, unless it is idle and another is not.
fn active_instance(history: &History, preferred: u16, instances: u16) -> u16 {
    let last = |number| history.last_activity(|instance| instance == number);
    let busiest = (1..=instances)
        .max_by_key(|number| last(*number))
        .unwrap_or(preferred);
    let is_idle = last(preferred).map(|at| at + REACTION_TIME) < last(busiest);
    if is_idle { busiest } else { preferred }
}

impl Scenario<'_, '_> {
    fn inject(&self, fault: Fault) -> FaultId {
        self.run
            .cluster
            .inject(fault)
            .expect("the plan has only valid faults")
    }

    fn aim(&self, action: Action, api: &str) -> Fault {
        Fault::new(action).api(api).listener(listener(self.victim))
    }

    /// Injects a fault on the victim's requests, and returns it once it has hit one.
    async fn trigger(&mut self, action: Action, api: &str) -> Result<Option<FaultId>> {
        // An application that commits rarely may not send a second request in time.
        let nth = if api == "Produce" || self.commits_often() {
            self.step.nth
        } else {
            1
        };
        let fault = self.inject(self.aim(action, api).nth(nth));
        let is_hit = self
            .run
            .wait(SHORT_TIMEOUT, |run| run.cluster.hits(fault) > 0)
            .await?;
        self.start = self.run.now();
        if !is_hit {
            self.run.cluster.heal(fault);
        }
        Ok(is_hit.then_some(fault))
    }

    fn commits_often(&self) -> bool {
        let mut times: Vec<Duration> = self.run.recorder.read(|history| {
            let commits = history
                .commits_since(Duration::ZERO)
                .filter(|commit| commit.instance == self.victim);
            commits.map(|commit| commit.at).collect()
        });
        times.sort_unstable();
        times.dedup();
        let short_intervals = times
            .windows(2)
            .filter(|pair| pair[1] - pair[0] < REACTION_TIME)
            .count();
        2 * short_intervals > times.len()
    }

    /// Kills the victim and discards the frames that the faults hold.
    fn kill(&mut self, holds: &[FaultId]) {
        self.run.kill(self.victim);
        holds
            .iter()
            .for_each(|hold| self.run.cluster.registry().discard(*hold));
    }

    async fn kill_before_first_commit(&mut self) -> Result<Detail> {
        let holds = ["OffsetCommit", "TxnOffsetCommit", "ShareAcknowledge"]
            .map(|api| self.inject(self.aim(Action::HoldRequest, api)));
        let is_hit = |run: &Run<'_>| holds.iter().any(|hold| run.cluster.hits(*hold) > 0);
        self.run.await_start(is_hit).await?;
        let victim = self.victim;
        let has_records = |history: &History| {
            history
                .fetches_since(Duration::ZERO)
                .any(|fetch| fetch.instance == victim)
        };
        let may_consume =
            self.run.feeder.is_some() || self.run.recorder.read(|history| history.uses_groups);
        let is_due = may_consume
            && self
                .run
                .wait(SHORT_TIMEOUT, |run| {
                    is_hit(run) || run.recorder.read(has_records)
                })
                .await?;
        self.start = self.run.now();
        if !is_due {
            self.run.cluster.heal_all();
            return Ok(None);
        }
        self.run.wait(REACTION_TIME, is_hit).await?;
        self.kill(&holds);
        Ok(Some(format!(
            "killed instance {victim} before its first offset commit"
        )))
    }

    async fn kill_before_output(&mut self, app: Profile) -> Result<Detail> {
        let timeout = if app.uses_groups && !self.commits_often() {
            AUTO_COMMIT_TIME
        } else {
            REACTION_TIME
        };
        let Some(hold) = self.trigger(Action::HoldRequest, "Produce").await? else {
            return Ok(None);
        };
        // An earlier commit may be for earlier records.
        let (victim, since) = (self.victim, self.start + self.step.extra);
        self.run
            .wait_for(timeout, |history| {
                history
                    .commits_since(since)
                    .any(|commit| commit.instance == victim)
            })
            .await?;
        self.kill(&[hold]);
        Ok(Some(format!(
            "held the Produce requests of instance {victim}, then killed it"
        )))
    }

    async fn kill_at(&mut self, action: Action, api: &str) -> Result<Detail> {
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

    async fn zombie(&mut self, app: Profile) -> Result<Detail> {
        let mut api = match app {
            Profile {
                commits_in_transactions: true,
                ..
            } => "TxnOffsetCommit",
            Profile { writes: true, .. } => "Produce",
            Profile { .. } => app.commit,
        };
        let mut hold = self.trigger(Action::HoldRequest, api).await?;
        if hold.is_none() && api == "Produce" {
            api = app.commit;
            hold = self.trigger(Action::HoldRequest, api).await?;
        }
        let Some(hold) = hold else {
            return Ok(None);
        };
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
            self.run.wait_for(2 * REACTION_TIME, has_committed).await?;
        }
        let paused = (self.run.now() - since).as_secs_f64();
        self.run.cluster.heal(hold);
        self.run.instance(victim).signal(Signal::CONT);
        // A fenced instance usually exits now.
        self.run.sleep(REACTION_TIME / 2).await?;
        Ok(Some(format!(
            "paused instance {victim} for {paused:.1} s, then delivered its delayed {api}"
        )))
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
    async fn restart(&mut self, app: Profile) -> Result<Detail> {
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

    async fn reject_produce(&mut self) -> Result<Detail> {
        let fault = self.trigger(Action::RejectProduce, "Produce").await?;
        // Time to commit past the records.
        self.run.sleep(REACTION_TIME).await?;
        Ok(fault.map(|_| {
            format!(
                "rejected one Produce of instance {} with INVALID_RECORD",
                self.victim
            )
        }))
    }

    async fn outage(&mut self) -> Result<Detail> {
        for broker in 1..=self.run.args.brokers {
            self.inject(Fault::new(Action::Kill).broker(broker.into()));
        }
        let duration = REACTION_TIME + self.step.extra;
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "killed all brokers for {:.1} s",
            duration.as_secs_f64()
        )))
    }

    async fn unreplicated_write(&mut self) -> Result<Detail> {
        let Some(hold) = self.trigger(Action::HoldReplication, "Produce").await? else {
            return Ok(None);
        };
        let broker = self
            .run
            .cluster
            .registry()
            .status(hold)
            .and_then(|status| status.broker)
            .expect("the fault has hit");
        // Time to acknowledge the write, and for the application to commit its input.
        self.run.sleep(REACTION_TIME / 4 + self.step.extra).await?;
        self.inject(Fault::new(Action::Kill).broker(broker));
        self.run.sleep(REACTION_TIME).await?;
        Ok(Some(format!(
            "held replication from broker {broker} at a Produce of instance {}, then killed the broker",
            self.victim
        )))
    }

    async fn drop_response(&mut self, api: &str) -> Result<Detail> {
        let fault = self.trigger(Action::DropResponse, api).await?;
        Ok(fault.map(|_| {
            format!(
                "dropped the response to one {api} of instance {}",
                self.victim
            )
        }))
    }

    async fn aborted_input(&mut self) -> Result<Option<Detail>> {
        let Some(source) = self.run.feeder.as_ref().and_then(|it| it.source.clone()) else {
            return Ok(None);
        };
        let count = self
            .run
            .during(source.write_aborted(REACTION_TIME / 4 + self.step.extra))
            .await?;
        let count = count.map_err(|error| format!("cannot write aborted input: {error}"))?;
        Ok(Some((count > 0).then(|| {
            format!("wrote {count} input records in a transaction, and aborted it")
        })))
    }

    async fn on_broker(&mut self, action: Action, verb: &str, minimum: Duration) -> Result<Detail> {
        let (broker, duration) = (self.step.broker, minimum + self.step.extra);
        self.inject(Fault::new(action).broker(broker));
        self.run.sleep(duration).await?;
        Ok(Some(format!(
            "{verb} broker {broker} for {:.1} s",
            duration.as_secs_f64()
        )))
    }
}
