//! Faults that come with the input: bursts, and bad records.

use rand::RngExt;

use super::{
    super::args::BadInput, Detail, History, REACTION_TIME, Result, SHORT_TIMEOUT, Scenario,
};

/// If half of a handler's time lies between two of its steps, 99 of 100 runs hit that.
const KILLS: usize = 8;
const ROUNDS_MAX: usize = 6;
/// An application that exits this often on one record is not about to skip it.
const EXITS_MAX: usize = 24;

impl Scenario<'_, '_> {
    /// Reaches the moments between two steps of a handler, which no request shows.
    pub(super) async fn kill_under_backlog(&mut self) -> Result<Detail> {
        let (burst, instances) = (self.run.timing.burst, self.run.args.instances);
        let busy = self
            .run
            .timing
            .work
            .map_or(REACTION_TIME, |it| it * burst / u32::from(instances));
        let usual = self.run.input.load.backlog();
        "no instance received a record".clone_into(&mut self.miss);
        for _ in 0..ROUNDS_MAX {
            if self.kills >= KILLS || self.kills > 0 && !self.await_recovery().await? {
                break;
            }
            let since = self.run.now();
            self.run.input.load.set_burst(
                burst
                    .saturating_sub(self.run.input.load.backlog())
                    .max(burst / 2),
            );
            let has_arrived = |it: &History| {
                it.fetches_since(since)
                    .map(|it| it.offsets.clone().count())
                    .sum::<usize>()
                    >= burst as usize / 8
            };
            self.run.wait_for(REACTION_TIME, has_arrived).await?;
            // The work is an upper bound, so early moments are more likely to be busy.
            let mut moments = Vec::from_iter((1..=instances).map(|it| {
                (
                    self.run.now()
                        + busy
                            .min(4 * REACTION_TIME)
                            .mul_f64(self.choices.rng.random_range(0.2..0.7_f64).powi(2)),
                    it,
                )
            }));
            moments.sort();
            for (at, instance) in moments {
                self.run.sleep(at.saturating_sub(self.run.now())).await?;
                // A service that --feed calls may show nothing of its work for a while.
                let is_busy = self.run.args.workload.inputs.is_empty()
                    || self.run.recorder.read(|it| {
                        it.last_activity(|it| it == instance) > Some(it.started(instance, at))
                    });
                if is_busy {
                    self.victim = instance;
                    self.kill();
                }
            }
        }
        self.run.input.load.set_burst(0);
        // Behind a backlog, the next fault would find no prompt commit.
        if !self.is_stuck {
            self.run
                .wait(SHORT_TIMEOUT, |run| {
                    run.input.load.backlog() <= usual + burst / 4
                })
                .await?;
        }
        Ok((self.kills > 0).then(|| format!("killed instances {} times at random moments, after bursts of up to {burst} records", self.kills)))
    }

    pub(super) async fn bad_input(&mut self, kind: BadInput) -> Result<Detail> {
        let source = self
            .run
            .input
            .feeder
            .as_ref()
            .and_then(|it| it.source.clone());
        let written = self
            .run
            .during(source.expect("--bad-input needs --input").write_bad(kind))
            .await?;
        let ids = written.map_err(|error| format!("cannot write bad input: {error}"))?;
        let ends = self
            .run
            .input_ends()
            .await
            .map_err(|error| format!("cannot read the input: {error}"))?;
        self.run
            .progress("waiting for the application to get past bad input");
        let restarts = self.run.recorder.read(|it| it.restarts.len());
        let has_passed = |history: &History| {
            ends.iter().all(|(partition, end)| {
                let commit = history
                    .consumed
                    .get(partition)
                    .and_then(|it| it.highest_commit());
                commit.is_none_or(|it| it >= *end)
            })
        };
        self.run.sleep(REACTION_TIME).await?;
        self.run
            .wait_for(self.run.args.timeout(), |it| {
                has_passed(it) || it.restarts.len() >= restarts + EXITS_MAX
            })
            .await?;
        self.is_stuck = !self.run.recorder.read(has_passed);
        let what = match kind {
            BadInput::Tombstone => "tombstones",
            BadInput::Undecodable => "undecodable records",
            BadInput::Duplicate => "duplicates",
        };
        let detail = format!("wrote {} {what} among the input", ids.len());
        if kind == BadInput::Duplicate {
            self.duplicates = ids;
        }
        Ok(Some(detail))
    }

    pub(super) async fn aborted_input(&mut self) -> Result<Detail> {
        let feeder = self.run.input.feeder.as_ref();
        let source = feeder
            .and_then(|it| it.source.clone())
            .expect("the table has it only with --input");
        let count = self
            .run
            .during(source.write_aborted(REACTION_TIME / 4 + self.choices.extra))
            .await?;
        let count = count.map_err(|error| format!("cannot write aborted input: {error}"))?;
        Ok((count > 0)
            .then(|| format!("wrote {count} input records in a transaction, and aborted it")))
    }
}
