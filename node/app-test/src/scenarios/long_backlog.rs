//! A backlog as after an outage of the application, which it must work off within its own limits.

use std::{collections::BTreeMap, time::Duration};

use super::{
    super::{
        backlog::workers,
        history::{Event, History, Id, Partition},
        limits::Limit,
        timing::Burst,
    },
    Detail, REACTION_TIME, Result, Scenario,
};

/// Below the request timeout of common clients.
const HOLD_MAX: Duration = Duration::from_secs(20);
/// An instance that exits this often without a commit is not about to make one.
const EXITS_MAX: usize = 3;
const WAKE_UPS_PER_PARTITION: u32 = 4;
const ROUNDS_MAX: usize = 4;

impl Scenario<'_, '_> {
    /// Without --backlog, each backlog shows the pace from which the size of the next follows.
    pub(super) async fn long_backlog(&mut self) -> Result<Detail> {
        if !self.spread_input().await? {
            "the application did not recover from a change of leaders".clone_into(&mut self.miss);
            return Ok(None);
        }
        self.start = self.run.now();

        // The burst at the start says little about an application that lagged even then. The input has followed its pace since.
        if self.run.timing.work.is_none() || self.run.recorder.read(History::has_stages) {
            let interval = REACTION_TIME.div_f64(self.run.input.load.rate().max(0.1));
            self.run.timing.time_per_id = self.run.timing.time_per_id.max(interval);
        }

        if let Some(records) = self.run.args.faults.backlog {
            self.work_off(records).await?;
        } else {
            for _ in 0..ROUNDS_MAX {
                let Some(records) = self.run.sizing().next() else {
                    break;
                };
                if !self.work_off(records).await? {
                    break;
                }
            }
        }
        let records = self.run.timing.backlog;
        Ok(Some(format!(
            "held every fetch until a backlog of up to {records} records had built up, as after an outage"
        )))
    }

    /// Returns whether a larger backlog could follow: the input and the application have both kept up.
    async fn work_off(&mut self, records: u32) -> Result<bool> {
        self.run.progress(format_args!(
            "feeding a backlog of {records} records, about {} s of work",
            self.run.sizing().time(Some(records)).as_secs()
        ));
        let (gates, deadline) = (
            self.hold_fetches().await?,
            self.run.now() + self.hold_time(),
        );
        let fetched = self.finish_fetched().await?;
        let before = self.ends().await?;
        self.feed(records, &before, deadline).await?;

        let (at, ends) = (self.run.now(), self.ends().await?);
        self.run.recorder.on_fetches_released();
        gates
            .into_iter()
            .for_each(|gate| self.run.cluster.heal(gate));
        let (wanted, records) = (records, records.min(self.ids_between(&before, &ends)));
        self.run.timing.is_input_slow = records < wanted;
        self.run.timing.backlog = self.run.timing.backlog.max(records);
        let finished = self.run.input.load.finished();
        let has_caught_up = self.await_catch_up(records, &ends).await?;

        if has_caught_up {
            // Earlier input that was still unfetched is part of the work.
            let burst = Burst {
                at,
                last_id: Id(0),
                ends: fetched,
            };
            let (recorder, elapsed) = (&self.run.recorder, self.run.now() - at);
            let (work, has_stages) = recorder.read(|it| (burst.work(it), it.has_stages()));
            let workers = recorder.read(|it| workers(it, self.run.args));
            let timing = &mut self.run.timing;
            timing.work = work.or(timing.work);
            timing.time_per_id = match timing.work {
                Some(work) if !has_stages => work / workers,
                _ => {
                    elapsed
                        / self
                            .run
                            .input
                            .load
                            .finished()
                            .saturating_sub(finished)
                            .max(1)
                }
            };
        }
        Ok(has_caught_up && records == wanted)
    }

    /// A size that the user has asked for is worth a few request timeouts.
    fn hold_time(&self) -> Duration {
        match self.run.args.faults.backlog {
            Some(_) => HOLD_MAX.max(self.run.args.timeout()),
            None => HOLD_MAX,
        }
    }

    /// Lets the application finish what it has fetched, so that its next work is the backlog. Returns how far it has fetched.
    async fn finish_fetched(&mut self) -> Result<BTreeMap<Partition, i64>> {
        // A fetch that still waits at a broker would take the start of the backlog as a batch of its own.
        let partitions = self.run.args.workload.partitions.unsigned_abs();
        self.run
            .input
            .load
            .set_burst(WAKE_UPS_PER_PARTITION * partitions);
        self.run.sleep(REACTION_TIME / 2).await?;

        let inputs = self.run.args.workload.input_topics();
        let fetched: BTreeMap<_, _> = self.run.recorder.read(|history| {
            let consumed = history.consumed.iter().filter(|(it, _)| it.is_in(&inputs));
            consumed
                .map(|(partition, it)| (partition.clone(), it.fetched_end()))
                .collect()
        });

        // The commits and heartbeats of some clients wait behind the held fetch.
        let session = self
            .run
            .recorder
            .read(|it| it.limits.timeout(Limit::Session));
        let deadline = self.run.now() + (HOLD_MAX / 2).min(session.unwrap_or(Duration::MAX) / 3);
        while self.run.now() < deadline && self.run.uncommitted_input(&fetched).await > 0 {
            self.run.sleep(REACTION_TIME / 10).await?;
        }
        Ok(fetched)
    }

    /// Waits until the records are in the input. A slow --feed may not get that far in time.
    async fn feed(
        &mut self,
        records: u32,
        before: &BTreeMap<Partition, i64>,
        deadline: Duration,
    ) -> Result<()> {
        self.run.input.load.set_burst(records);
        while self.run.now() < deadline && self.ids_between(before, &self.ends().await?) < records {
            self.run.sleep(REACTION_TIME / 10).await?;
        }
        self.run.input.load.set_burst(0);
        Ok(())
    }

    /// Gives up once the application has failed on the same records twice, or has shown no progress for too long.
    async fn await_catch_up(
        &mut self,
        records: u32,
        ends: &BTreeMap<Partition, i64>,
    ) -> Result<bool> {
        // One instance may take the whole backlog in one batch.
        let instances = usize::from(self.run.args.instances);
        let work = self.run.sizing().time(Some(records)) * instances as u32;
        let patience = self.run.args.timeout() + self.run.timing.period() + work;
        let (has_stages, fed) = (
            self.run.recorder.read(History::has_stages),
            self.run.input.load.fed(),
        );

        let (mut fewest_uncommitted, mut last_commit) = (i64::MAX, self.run.now());
        let (mut fewest_unfinished, mut last_progress) = (u32::MAX, self.run.now());
        loop {
            let (uncommitted, now) = (self.run.uncommitted_input(ends).await, self.run.now());
            let unfinished = fed.saturating_sub(self.run.input.load.finished());
            let is_passed_on = !has_stages || unfinished <= records / 10;
            // An application that commits every so many records leaves a rest.
            if uncommitted <= i64::from(records / 20) && is_passed_on {
                return Ok(true);
            }
            if uncommitted < fewest_uncommitted {
                (fewest_uncommitted, last_commit, last_progress) = (uncommitted, now, now);
            }
            if unfinished < fewest_unfinished {
                (fewest_unfinished, last_progress) = (unfinished, now);
            }

            let (overruns, exits) = self.run.recorder.read(|it| failures_since(it, last_commit));
            let is_overdue = now > last_progress + patience;
            self.is_stuck = overruns > instances
                || exits >= EXITS_MAX * instances
                || is_overdue && overruns > 0;
            if self.is_stuck || is_overdue {
                return Ok(false);
            }
            self.run
                .remind("the application to catch up", last_progress + patience);
            self.run.sleep(REACTION_TIME / 4).await?;
        }
    }

    async fn ends(&self) -> Result<BTreeMap<Partition, i64>> {
        let ends = self.run.input_ends().await;
        ends.map_err(|error| format!("cannot read the input: {error}"))
    }

    /// Each repeated --input gets every id.
    fn ids_between(
        &self,
        before: &BTreeMap<Partition, i64>,
        after: &BTreeMap<Partition, i64>,
    ) -> u32 {
        let records = after.values().sum::<i64>() - before.values().sum::<i64>();
        u32::try_from(records).unwrap_or(0) / self.run.args.workload.inputs.len() as u32
    }
}

/// Counts the overruns and the exits. One batch may exceed several limits, so only the most frequent counts.
fn failures_since(history: &History, since: Duration) -> (usize, usize) {
    let events = history.events.iter();
    let exits = events.filter(|(at, _, event)| *event == Event::Exit && *at >= since);
    let overruns = history.limits.declared().map(|(limit, _)| {
        history
            .overruns_since(since)
            .filter(|it| it.limit == limit)
            .count()
    });
    (overruns.max().unwrap_or(0), exits.count())
}
