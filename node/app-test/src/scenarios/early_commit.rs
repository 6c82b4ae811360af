//! Kills an instance while it has committed past a record whose output has not reached a broker.
//!
//! Such a gap may last for only a few milliseconds, so held requests widen it, and keep it open until the kill.

use std::{sync::Arc, time::Duration};

use tokio::time;

use super::{
    super::early_commits::{Gap, Watch},
    Action, Detail, Fault, FaultId, REACTION_TIME, Result, Run, SHORT_TIMEOUT, Scenario, listener,
    trap::Trap,
};

const LOOK_INTERVAL: Duration = Duration::from_millis(2);
/// Time for the requests that were ahead of a hold to take effect.
const SETTLE_TIME: Duration = Duration::from_millis(150);
/// How long a round waits for an overtaken record.
const OVERTAKE_TIME: Duration = Duration::from_secs(2);

/// Which Produce requests of each instance a round holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// Those with a record that a later one has overtaken. A commit of that later record opens a gap.
    Overtaken,
    /// The next one. Later records can overtake it on the way to other brokers.
    Next,
    /// All. The commits of an outbox go on.
    All,
    /// All, once the first input has run ahead of the others. A join has then committed records whose other side is still to come.
    Joined,
}

const ROUNDS: [Target; 4] = [
    Target::Overtaken,
    Target::Next,
    Target::Overtaken,
    Target::All,
];

/// Faults that hold requests, each with its instance.
type Holds = Vec<(u16, FaultId)>;

impl Scenario<'_, '_> {
    /// Fires only if the gap was still open after the kill.
    pub(super) async fn kill_at_early_commit(&mut self) -> Result<Detail> {
        "no commit passed a record whose output was not sent".clone_into(&mut self.miss);
        let mut timeout = 2 * SHORT_TIMEOUT + 4 * self.run.timing.period();
        if self.is_retry {
            timeout = timeout.max(self.run.args.timeout());
        }
        let (now, load) = (self.run.now(), &self.run.input.load);
        let mut watch = self
            .run
            .recorder
            .read(|history| load.with_ids(|ids| Watch::new(history, ids, now)));

        // A skew can change what a join writes, so it waits until the other rounds have had their try.
        let workload = &self.run.args.workload;
        let may_skew = self.is_retry && workload.inputs.len() > 1 && workload.feed.is_none();
        let rounds = may_skew.then_some(Target::Joined).into_iter().chain(ROUNDS);
        for target in rounds.cycle() {
            if self.run.now() >= now + timeout {
                break;
            }
            self.run.remind("an early commit", now + timeout);
            let mut holds = Holds::new();
            if self.open_gap(&mut watch, target, &mut holds).await?
                && let Some(gap) = self.keep_open(&mut watch, &mut holds).await?
            {
                if self.kill_in_gap(&mut watch, &gap, &holds).await? {
                    return Ok(Some(format!(
                        "killed instance {} when it had committed past a record whose output it had not sent",
                        gap.instance
                    )));
                }
                self.run.cluster.heal_all();
                if !self.await_recovery().await? {
                    break;
                }
            }
            self.release(&Trap::Brokers(holds));
            // The next round should find the application at work again.
            self.run.sleep(self.choices.extra / 2).await?;
        }
        Ok(None)
    }

    /// Returns whether a gap has opened, by itself or behind held output.
    async fn open_gap(
        &mut self,
        watch: &mut Watch,
        target: Target,
        holds: &mut Holds,
    ) -> Result<bool> {
        let load = self.run.input.load.clone();
        let length = REACTION_TIME / 2 + self.run.timing.period();
        let mut hold = Fault::new(Action::HoldRequest).api("Produce");
        if target == Target::Overtaken {
            self.run.recorder.aim_at_overtaken(Some(load.clone()));
        } else if target == Target::Next {
            hold = hold.times(1);
        } else if target == Target::Joined {
            load.set_skewed(true);
            self.run.sleep(length).await?;
            load.set_skewed(false);
        }
        holds.extend(self.hold_each(&hold));

        // Under a backlog, more records are unfinished at each commit.
        let burst = self.usual_backlog();
        if load.backlog() < burst {
            load.set_burst(burst);
        }
        let is_hit = |run: &Run<'_>| holds.iter().any(|it| run.cluster.hits(it.1) > 0);
        self.run.wait(OVERTAKE_TIME, is_hit).await?;

        let gap = self.await_gap(watch, length).await?;
        self.run.recorder.aim_at_overtaken(None);
        Ok(gap.is_some())
    }

    /// Holds what could close a gap: its output, and a commit of a lower offset. Returns a gap that has stayed open.
    async fn keep_open(&mut self, watch: &mut Watch, holds: &mut Holds) -> Result<Option<Gap>> {
        for api in ["Produce", "OffsetCommit"] {
            holds.extend(self.hold_each(&Fault::new(Action::HoldRequest).api(api)));
        }
        self.run.sleep(SETTLE_TIME).await?;
        self.await_gap(watch, Duration::ZERO).await
    }

    /// Returns whether the gap has outlasted the process.
    async fn kill_in_gap(&mut self, watch: &mut Watch, gap: &Gap, holds: &Holds) -> Result<bool> {
        (self.victim, self.start) = (gap.instance, gap.at);
        self.victims.insert(gap.instance);
        let own = holds.iter().filter(|it| it.0 == gap.instance).copied();
        self.kill_in(&Trap::Brokers(own.collect())).await?;
        Ok(self.run.recorder.read(|it| watch.is_open(it, gap)))
    }

    /// With an outbox, one instance may send the output of another.
    fn hold_each(&self, hold: &Fault) -> Holds {
        (1..=self.run.args.instances)
            .map(|it| (it, self.inject(hold.clone().listener(listener(it)))))
            .collect()
    }

    async fn await_gap(&mut self, watch: &mut Watch, timeout: Duration) -> Result<Option<Gap>> {
        let (recorder, load) = (Arc::clone(&self.run.recorder), self.run.input.load.clone());
        let deadline = self.run.now() + timeout;
        let watching = async move {
            loop {
                let gap = recorder.read(|it| load.with_ids(|ids| watch.look(it, ids)));
                if gap.is_some() || recorder.now() >= deadline {
                    return gap;
                }
                time::sleep(LOOK_INTERVAL).await;
            }
        };
        self.run.during(watching).await
    }
}
