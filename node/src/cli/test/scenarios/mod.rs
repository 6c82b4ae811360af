//! Aims each kind of fault at its protocol event.

mod brokers;
mod input;
mod processes;
mod proxied;
mod topics;

use std::{collections::BTreeSet, time::Duration};

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::{
    Guarantee,
    brokers::listener,
    history::{History, Id},
    plan::{Kind, Selector, Step},
    proxy::Effect,
    report::FaultReport,
    run::{Result, Run, SHORT_TIMEOUT},
};
use crate::faults::{Action, Fault, FaultId};

/// Enough for an application that acts on each batch.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// Just above the brokers' session timeout.
const FENCING_TIME: Duration = Duration::from_millis(2500);

/// Describes a fault's effect; `None` if it was never triggered.
type Detail = Option<String>;

/// The application's observed behaviour, which decides the faults that apply.
#[derive(Clone, Copy)]
struct Profile {
    writes: bool,
    uses_groups: bool,
    commits: bool,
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
            commits: history.should_commit(),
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
    rng: ChaCha8Rng,
    /// It has missed once.
    is_retry: bool,
    is_required: bool,
    /// The application no longer works.
    is_stuck: bool,
    /// Why the trigger did not come.
    miss: String,
    kills: usize,
    duplicates: Vec<Id>,
}

/// Returns a step's fault for each of its targets.
pub(super) fn selectors(run: &Run<'_>, step: Step) -> Vec<Selector> {
    let any = step.selector(None);
    let mut targets = BTreeSet::new();
    if any.is_proxied() {
        targets.extend(
            run.proxies
                .iter()
                .filter(|(_, it)| it.exchanges() > 0)
                .map(|(name, _)| name.clone()),
        );
    } else if any.is_per_topic() {
        targets.extend(topics::written(run));
        // For a single topic, kill-before-output does the same.
        if step.kind == Kind::HoldTopic
            && targets.len() == 1
            && run.timing.write_interval.is_some()
            && run.args.faults.only.is_empty()
        {
            targets.clear();
        }
    } else {
        return vec![any];
    }
    targets.extend(
        run.args
            .faults
            .only
            .iter()
            .filter(|it| any.selects(it))
            .filter_map(|it| it.target.clone()),
    );
    targets
        .into_iter()
        .map(|it| step.selector(Some(it)))
        .collect()
}

/// Injects a fault and heals it. Returns `None` if it does not apply, and otherwise also whether the application is stuck.
/// The first step starts the application.
pub(super) async fn perform(
    run: &mut Run<'_>,
    step: Step,
    selector: Selector,
    is_retry: bool,
) -> Result<Option<(FaultReport, bool)>> {
    let (app, args, start) = (run.recorder.read(Profile::of), run.args, run.now());
    let victim = run
        .recorder
        .read(|history| active_instance(history, step.instance, args.instances));
    let mut it = Scenario {
        run,
        step,
        victim,
        start,
        rng: ChaCha8Rng::seed_from_u64(step.seed),
        is_retry,
        is_required: false,
        is_stuck: false,
        miss: "its trigger did not come".to_owned(),
        kills: 0,
        duplicates: Vec::new(),
    };
    let Some(detail) =
        dispatch(&mut it, app, selector.target.as_deref().unwrap_or_default()).await?
    else {
        return Ok(None);
    };
    it.run.cluster.heal_all();
    let report = FaultReport {
        selector,
        has_fired: detail.is_some(),
        is_required: it.is_required,
        detail: detail.unwrap_or_else(|| format!("did not fire: {}", it.miss)),
        time: it.start..it.run.now(),
        kills: it.kills,
        duplicates: it.duplicates,
    };
    Ok(Some((report, it.is_stuck)))
}

async fn dispatch(it: &mut Scenario<'_, '_>, app: Profile, target: &str) -> Result<Option<Detail>> {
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
        Kind::KillBeforeOutput if app.writes => match it.kill_before_output().await? {
            // A sink may write only now and then, such as a dead letter.
            None if app.commits && it.run.timing.write_interval.is_none() => {
                it.kill_at(Action::HoldResponse, app.commit).await?
            }
            detail => detail,
        },
        // The output goes elsewhere, so the best aim is the moment after a commit.
        Kind::KillBeforeOutput if app.commits => {
            it.kill_at(Action::HoldResponse, app.commit).await?
        }
        Kind::KillBeforeCommit if app.is_transactional => {
            it.kill_at(Action::HoldResponse, commit).await?
        }
        Kind::KillBeforeCommit if app.commits => it.kill_at(Action::HoldRequest, commit).await?,
        Kind::Zombie if app.uses_groups && args.instances > 1 => it.zombie(app).await?,
        Kind::UnreplicatedWrite if app.writes && args.brokers > 1 => {
            it.unreplicated_write().await?
        }
        Kind::DropProduceResponse if app.writes => it.drop_response("Produce").await?,
        Kind::DropCommitResponse if app.is_transactional || app.commits => {
            it.drop_response(commit).await?
        }
        Kind::AbortedInput if args.workload.expect == Some(Guarantee::ExactlyOnce) => {
            return it.aborted_input().await;
        }
        Kind::Restart => it.restart(app).await?,
        Kind::RejectProduce => it.reject_produce(target).await?,
        Kind::HoldTopic => it.hold_topic(target).await?,
        Kind::HoldOneProduce if app.writes && app.commits && !app.commits_in_transactions => {
            it.hold_one_produce().await?
        }
        Kind::KillUnderBacklog if args.workload.is_fed() => it.kill_under_backlog().await?,
        Kind::BadInput(kind) if args.workload.bad_input.contains(&kind) => {
            it.bad_input(kind).await?
        }
        Kind::ProxyDelay => it.proxy_delay(target).await?,
        Kind::ProxyDropResponse => it.at_each_exchange(target, Effect::Drop).await?,
        Kind::ProxyKill => it.at_each_exchange(target, Effect::Hold).await?,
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
        self.await_hit(self.aim(action, api), api).await
    }

    async fn await_hit(&mut self, fault: Fault, api: &str) -> Result<Option<FaultId>> {
        let timing = &self.run.timing;
        let interval = if api == "Produce" {
            timing.write_interval
        } else {
            timing.commit_interval
        };
        let is_frequent = interval.is_some_and(|it| it < REACTION_TIME);
        let fault = self.inject(fault.nth(if is_frequent { self.step.nth } else { 1 }));
        let patience = self.patience();
        let is_hit = self
            .run
            .wait(patience, |run| run.cluster.hits(fault) > 0)
            .await?;
        self.start = self.run.now();
        if !is_hit {
            self.run.cluster.heal(fault);
            self.miss = format!(
                "instance {} sent no {api} within {} s",
                self.victim,
                patience.as_secs()
            );
        }
        Ok(is_hit.then_some(fault))
    }

    /// Returns how long to wait for a request.
    fn patience(&self) -> Duration {
        let usual = SHORT_TIMEOUT + 2 * self.run.timing.period();
        if self.is_retry {
            usual.max(self.run.args.timeout())
        } else {
            usual
        }
    }

    /// Gives the victim the time for a commit past the records that the fault has hit. An earlier one may be for earlier records.
    async fn await_commit(&mut self, delay: Duration) -> Result<()> {
        self.await_commit_since(self.start + REACTION_TIME / 2 + self.step.extra, delay)
            .await
    }

    async fn await_commit_since(&mut self, since: Duration, delay: Duration) -> Result<()> {
        let (victim, hit) = (
            self.victim,
            since.saturating_sub(REACTION_TIME + self.step.extra),
        );
        let deadline =
            since + REACTION_TIME + delay + self.run.timing.commit_interval.unwrap_or_default();
        let is_over = |it: &History| {
            it.commits_since(since).any(|it| it.instance == victim)
                || it.has_restarted(victim, hit..Duration::MAX)
        };
        self.run
            .wait_for(deadline.saturating_sub(self.run.now()), is_over)
            .await
            .map(drop)
    }

    /// Waits between two rounds of one fault.
    async fn await_recovery(&mut self) -> Result<bool> {
        self.is_stuck = !self.run.await_recovery(false).await?;
        Ok(!self.is_stuck)
    }

    /// Kills the victim and discards the frames that the faults hold.
    fn kill(&mut self, holds: &[FaultId]) {
        self.kills += usize::from(self.run.instance(self.victim).is_running());
        self.run.kill(self.victim);
        holds
            .iter()
            .for_each(|hold| self.run.cluster.registry().discard(*hold));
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
}
