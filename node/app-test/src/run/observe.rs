//! Watches the application without faults.

use std::time::Duration;

use super::{
    super::{
        args::Faults,
        backlog::workers,
        history::{History, Id},
        table::Selector,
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

pub(super) async fn observe(run: &mut Run<'_>) -> Result<()> {
    let (since, fed, args) = (run.now(), run.input.load.fed(), run.args);
    let needs_commits = !args
        .faults
        .skip
        .iter()
        .any(|it| it.kind == "kill-before-commit");
    let is_known = |run: &Run<'_>| {
        let now = run.now();
        // An interval can be as long as the timeout, and begins with its first request.
        let is_overdue = |first: Option<Duration>| now > first.unwrap_or(since) + args.timeout();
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
    run.sleep(QUIET_MIN).await?;
    if !run.wait(SHORT_TIMEOUT, is_known).await? {
        run.progress("waiting to see how often the application writes and commits");
        run.wait(2 * args.timeout(), is_known).await?;
    }
    run.timing = run
        .recorder
        .read(|it| Timing::between(it, since, run.now()));
    if run.input.feeder.is_some() {
        measure_work(
            run,
            f64::from(run.input.load.fed() - fed) / (run.now() - since).as_secs_f64(),
        )
        .await?;
    }
    await_steps(run).await?;
    run.progress(format_args!("saw {}", run.timing));
    Ok(())
}

/// A --proxy without a step would get no fault.
async fn await_steps(run: &mut Run<'_>) -> Result<()> {
    let Faults { proxies, only, .. } = &run.args.faults;
    let have_steps = |run: &Run<'_>| {
        proxies
            .iter()
            .all(|(name, _)| !run.proxies[name].steps().is_empty())
    };
    if *only != [Selector::NONE] && !have_steps(run) {
        run.progress("waiting to see the application's requests through --proxy");
        run.wait(run.args.timeout(), have_steps).await?;
    }
    for (name, _) in proxies {
        run.proxies[name].settle_for_rare_steps();
    }
    Ok(())
}

/// Sends a small burst. The application has kept up with `rate`.
async fn measure_work(run: &mut Run<'_>, mut rate: f64) -> Result<()> {
    let workload = &run.args.workload;
    if let Some(interval) = run.timing.commit_interval.filter(|it| *it > BUSY)
        && run.timing.write_interval.is_none_or(|it| it > BUSY)
    {
        // Rare commits have slowed the input down too.
        rate = rate.max(f64::from(workload.rate) / 2.0);
        let last = run
            .recorder
            .read(|it| it.commits_since(Duration::ZERO).map(|it| it.at).max());
        run.sleep((last.unwrap_or_default() + interval).saturating_sub(run.now() + LEAD))
            .await?;
    }
    let limit = (BURST_BYTES_MAX / run.input.template.text_bytes())
        .min((BURST_MAX * workload.rate) as usize) as u32;
    let bounded = |ids: f64| (ids as u32).min(limit).max(BURST_MIN);
    let (ids, backlog) = (bounded(4.0 * rate), run.input.load.backlog());
    let ends = run.input_ends().await.unwrap_or_default();
    let burst = Burst {
        at: run.now(),
        last_id: Id(run.input.load.fed()),
        ends,
    };
    run.input.load.set_burst(ids);
    run.sleep(LEAD).await?;
    run.wait(BUSY, |run| {
        !run.input.load.is_bursting() && run.input.load.backlog() <= backlog + ids / 10
    })
    .await?;
    run.input.load.set_burst(0);
    run.timing.work = run.recorder.read(|it| burst.work(it));
    // A later stage may be much slower than the first.
    let ids_while_busy = match run.timing.work {
        Some(work) if !run.recorder.read(History::has_stages) => {
            f64::from(run.recorder.read(|it| workers(it, run.args))) * BUSY.div_duration_f64(work)
        }
        None if !run.recorder.read(History::shows_progress) => {
            BUSY.as_secs_f64() * f64::from(workload.rate)
        }
        _ => f64::from(ids) * BUSY.div_duration_f64(run.now() - burst.at),
    };
    run.timing.burst = bounded(ids_while_busy);
    run.timing.time_per_id = BUSY.div_f64(ids_while_busy);
    Ok(())
}
