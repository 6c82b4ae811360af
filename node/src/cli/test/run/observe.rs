//! Watches the application without faults.

use std::time::Duration;

use super::{
    super::{
        history::{History, Id},
        timing::{Burst, Timing},
    },
    Result, Run, SHORT_TIMEOUT,
};

const QUIET_MIN: Duration = Duration::from_secs(2);
/// The work of a burst.
const BUSY: Duration = Duration::from_secs(2);
/// A commit on a timer shows how far an instance has come in this time.
const LEAD: Duration = Duration::from_millis(500);
const BURST_MIN: u32 = 10;
/// In seconds of --rate.
const BURST_MAX: u32 = 40;
const BURST_BYTES_MAX: usize = 8 << 20;

impl Run<'_> {
    pub(super) async fn observe(&mut self) -> Result<()> {
        let (since, fed, args) = (self.now(), self.load.fed(), self.args);
        let needs_commits = !args.skip.iter().any(|it| it.kind == "kill-before-commit");
        let is_known = |run: &Self| {
            let now = run.now();
            // An interval can be as long as the timeout, and begins with its first request.
            let is_overdue =
                |first: Option<Duration>| now > first.unwrap_or(since) + args.timeout();
            run.recorder.read(|history| {
                let timing = Timing::between(history, since, now);
                let commits = history.should_commit() && (needs_commits || history.has_commits());
                let writes = !args.workload.outputs.is_empty()
                    || !history.uses_groups && !history.writes.is_empty();
                (!commits
                    || timing.commit_interval.is_some()
                    || is_overdue(history.commits_since(since).map(|it| it.at).min()))
                    && (!writes
                        || timing.write_interval.is_some()
                        || is_overdue(history.acknowledged_since(since).last().map(|it| it.at)))
            })
        };
        self.sleep(QUIET_MIN).await?;
        if !self.wait(SHORT_TIMEOUT, is_known).await? {
            self.progress("waiting to see how often the application writes and commits");
            self.wait(2 * args.timeout(), is_known).await?;
        }
        self.timing = self
            .recorder
            .read(|it| Timing::between(it, since, self.now()));
        if self.feeder.is_some() {
            self.measure_work(
                f64::from(self.load.fed() - fed) / (self.now() - since).as_secs_f64(),
            )
            .await?;
        }
        self.progress(format_args!("saw {}", self.timing));
        Ok(())
    }

    /// Sends a small burst. The application has kept up with `rate`.
    async fn measure_work(&mut self, mut rate: f64) -> Result<()> {
        let workload = &self.args.workload;
        if let Some(interval) = self.timing.commit_interval.filter(|it| *it > BUSY)
            && self.timing.write_interval.is_none_or(|it| it > BUSY)
        {
            // Rare commits have slowed the input down too.
            rate = rate.max(f64::from(workload.rate) / 2.0);
            let last = self
                .recorder
                .read(|it| it.commits_since(Duration::ZERO).map(|it| it.at).max());
            self.sleep((last.unwrap_or_default() + interval).saturating_sub(self.now() + LEAD))
                .await?;
        }
        let limit = (BURST_BYTES_MAX / self.template.text_bytes())
            .min((BURST_MAX * workload.rate) as usize) as u32;
        let bounded = |ids: f64| (ids as u32).min(limit).max(BURST_MIN);
        let (ids, backlog) = (bounded(4.0 * rate), self.load.backlog());
        let ends = self.input_ends().await.unwrap_or_default();
        let burst = Burst {
            at: self.now(),
            last_id: Id(self.load.fed()),
            ends,
        };
        self.load.set_burst(ids);
        self.sleep(LEAD).await?;
        self.wait(BUSY, |run| {
            !run.load.is_bursting() && run.load.backlog() <= backlog + ids / 10
        })
        .await?;
        self.load.set_burst(0);
        self.timing.work = self.recorder.read(|it| burst.work(it));
        // A later stage may be much slower than the first.
        let has_stages = |it: &History| {
            it.writes
                .iter()
                .any(|write| it.consumed.contains_key(&write.partition))
        };
        self.timing.burst = bounded(match self.timing.work {
            Some(work) if !self.recorder.read(has_stages) => {
                f64::from(self.args.instances) * BUSY.div_duration_f64(work)
            }
            None if !self.recorder.read(History::shows_progress) => {
                BUSY.as_secs_f64() * f64::from(workload.rate)
            }
            _ => f64::from(ids) * BUSY.div_duration_f64(self.now() - burst.at),
        });
        Ok(())
    }
}
