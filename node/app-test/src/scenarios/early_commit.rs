//! Kills an instance at the moment at which it has committed past a record whose output it has not sent.

use std::{sync::Arc, time::Duration};

use tokio::time;

use super::{
    super::{early_commits::Watch, history::Id},
    Action, Detail, Fault, Result, SHORT_TIMEOUT, Scenario, listener,
    trap::Trap,
};

/// The record may be unfinished for only a few milliseconds.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// Under a backlog, more records are unfinished at each commit.
const BURST_INTERVAL: Duration = Duration::from_secs(2);
const ROUNDS_MAX: usize = 3;

impl Scenario<'_, '_> {
    /// Tries again if the record's output was faster than the kill.
    pub(super) async fn kill_at_early_commit(&mut self) -> Result<Detail> {
        "no commit passed a record whose output was not sent".clone_into(&mut self.miss);
        let mut detail = None;
        for _ in 0..ROUNDS_MAX {
            let Some((instance, id)) = self.await_early_commit().await? else {
                break;
            };
            if detail.is_none() {
                self.start = self.run.now();
            }
            self.victim = instance;
            self.victims.insert(instance);
            // A signal through --signal takes a while.
            let hold = Fault::new(Action::HoldRequest).listener(listener(instance));
            let hold = self.inject(hold.api("Produce"));
            self.kill_in(&Trap::Brokers(vec![(instance, hold)])).await?;
            detail = Some(format!(
                "killed instance {instance} when it had committed past a record whose output it had not sent"
            ));

            let was_sent = self.run.recorder.read(|history| {
                let mut writes =
                    history.acknowledged_since(self.start.saturating_sub(BURST_INTERVAL));
                writes.any(|it| it.content.ids.contains(&id))
            });
            if !was_sent || !self.await_recovery().await? {
                break;
            }
        }
        Ok(detail)
    }

    async fn await_early_commit(&mut self) -> Result<Option<(u16, Id)>> {
        let (recorder, load) = (Arc::clone(&self.run.recorder), self.run.input.load.clone());
        let deadline = self.run.now() + SHORT_TIMEOUT + 2 * self.run.timing.period();
        let burst = self.usual_backlog();
        let watching = async move {
            let (mut watch, mut next_burst) = (recorder.read(Watch::new), recorder.now());
            while recorder.now() < deadline {
                let early = recorder.read(|it| load.with_ids(|ids| watch.look(it, ids)));
                if early.is_some() {
                    return early;
                }
                if recorder.now() >= next_burst && load.backlog() < burst {
                    load.set_burst(burst);
                    next_burst = recorder.now() + BURST_INTERVAL;
                }
                time::sleep(LOOK_INTERVAL).await;
            }
            None
        };
        self.run.during(watching).await
    }
}
