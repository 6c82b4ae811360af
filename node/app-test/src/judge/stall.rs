//! Explains an application that does not finish its input.

use std::time::Duration;

use super::{
    super::{
        history::Event,
        limits::{Limit, Overrun},
        story::line,
        table::Incident,
    },
    Cause, Evidence, FaultReport, Finding,
};

/// So many failures are a pattern, even if the application commits something in between.
const REPEATS: usize = 3;

impl Evidence<'_> {
    /// Reports why the application lags, or a hung instance, or else the lag, in preference to the missing records that it causes.
    pub(super) fn explain_stall(&self, findings: &mut Vec<Finding>) {
        let is_compared = self.guarantee.is_some() && !self.outputs.is_empty();
        let missing = findings
            .extract_if(.., |it| it.cause == Cause::Stalled)
            .map(|it| it.count)
            .max();
        let count = missing.unwrap_or(1);

        // Such an application may have written every id, but it writes them again and again.
        let explained = self.lag.and_then(|lag| {
            let finding = self.exceeded_limit(lag);
            finding.or_else(|| self.crash_on_backlog(lag))
        });
        if let Some(finding) = explained {
            return findings.push(Finding { count, ..finding });
        }

        if self.hung.is_empty() && self.lag.is_some() && (missing.is_some() || !is_compared) {
            let summary = "the application did not finish its input".to_owned();
            let story = Vec::from_iter(self.lag.map(str::to_owned));
            findings.push(Finding {
                count,
                suspects: Vec::from_iter(self.faults.iter().rposition(|it| it.has_fired)),
                ..Finding::new(Cause::Stalled, summary, story)
            });
        }
        findings.extend_from_slice(self.hung);

        // No fault follows one that the application has not recovered from.
        if let Some(fault) = self.faults.last().filter(|it| it.entry.name.is_bad_input()) {
            for finding in findings
                .iter_mut()
                .filter(|it| matches!(it.cause, Cause::Stalled | Cause::NotFetching))
            {
                finding.cause = Cause::of_bad_input(fault);
                if finding.at.is_none() {
                    let text = line(fault.time.start, &format!("fault {fault}"));
                    finding.story.insert(0, text);
                }
            }
        }
    }

    fn exceeded_limit(&self, lag: &str) -> Option<Finding> {
        // Any other fault may have made the instance wait.
        let is_own = |overrun: &&Overrun| {
            let mut others = self
                .faults
                .iter()
                .filter(|it| it.has_fired && !is_backlog(it));
            others.all(|it| it.time.end <= overrun.time.start || overrun.time.end <= it.time.start)
        };
        let mut overruns =
            Vec::from_iter(self.history.overruns_since(Duration::ZERO).filter(is_own));
        // One overrun can bring about others, as when a member's transaction is still open after it has left.
        let first = *overruns.first()?;
        overruns.retain(|it| it.limit == first.limit);
        let last = overruns.last()?;
        let mut later_commits = self.history.commits_since(last.time.end);
        if overruns.len() < REPEATS && later_commits.any(|it| it.instance == last.instance) {
            return None;
        }

        let timeout = self.history.limits.timeout(first.limit)?.as_secs_f64();
        let (instance, seconds) = (
            first.instance,
            (first.time.end - first.time.start).as_secs_f64(),
        );
        let (cause, what) = match first.limit {
            Limit::Session => (
                Cause::SessionTimeout,
                format!("had sent no heartbeat for {seconds:.1} s"),
            ),
            Limit::PollInterval => (
                Cause::PollInterval,
                "left its group while it was still running".to_owned(),
            ),
            Limit::Transaction => (
                Cause::TransactionTimeout,
                format!("had kept a transaction open for {seconds:.1} s"),
            ),
        };
        let limit = format!("its {} is {timeout} s", first.limit.name());
        let mut events = vec![(
            first.time.end,
            format!("instance {instance} {what}; {limit}"),
        )];

        let aftermath = first.time.end..first.time.end + (first.time.end - first.time.start);
        let mut rejections = self.history.limits.rejected_commits().iter();
        let rejection = rejections.find(|it| it.instance == instance && aftermath.contains(&it.at));
        events.extend(rejection.map(|it| {
            let text = format!(
                "the broker rejected a commit of instance {instance} with {}",
                it.error.name()
            );
            (it.at, text)
        }));
        events.extend(self.repeated_fetch(first));
        let ending = format!(
            "{} in all, and {lag}",
            times(
                &format!("the {} was exceeded", first.limit.name()),
                overruns.len()
            )
        );
        Some(self.never_caught_up(cause, events, &ending))
    }

    /// Returns the first fetch after an overrun of records that its instance had fetched before.
    fn repeated_fetch(&self, overrun: &Overrun) -> Option<(Duration, String)> {
        let repeated = self.history.consumed.iter().filter_map(|(partition, it)| {
            let (before, after) = it
                .fetches
                .split_at(it.fetches.partition_point(|it| it.at < overrun.time.end));
            let end = before
                .iter()
                .rfind(|it| it.instance == overrun.instance)?
                .offsets
                .end;
            let again = after.iter().find(|it| it.offsets.start < end - 1)?;
            let (instance, offset) = (again.instance, again.offsets.start);
            Some((
                again.at,
                format!("instance {instance} fetched {partition} from offset {offset} again"),
            ))
        });
        repeated.min()
    }

    fn crash_on_backlog(&self, lag: &str) -> Option<Finding> {
        let fault = self.faults.last().filter(|it| is_backlog(it))?;
        let events = self.history.events.iter();
        let exits =
            Vec::from_iter(events.filter(|it| it.2 == Event::Exit && it.0 >= fault.time.start));
        let (at, instance, _) = exits.first().filter(|_| exits.len() >= REPEATS)?;
        let events = vec![(*at, format!("instance {instance} exited by itself"))];
        let ending = format!("the instances kept exiting, and {lag}");
        Some(self.never_caught_up(Cause::CrashOnBacklog, events, &ending))
    }

    /// The backlog may also be one of --setup, or have grown during another fault.
    fn never_caught_up(
        &self,
        cause: Cause,
        mut events: Vec<(Duration, String)>,
        ending: &str,
    ) -> Finding {
        let at = events[0].0;
        let suspect = self
            .faults
            .iter()
            .rposition(|it| is_backlog(it) && it.time.start <= at);
        let fault = suspect.map(|it| &self.faults[it]);
        events.extend(fault.map(|it| (it.time.start, format!("fault: {}", it.detail))));
        events.sort_by_key(|(at, _)| *at);

        let mut story = Vec::from_iter(events.iter().map(|(at, text)| line(*at, text)));
        story.push(format!("     end  {ending}"));
        let summary = "the application did not catch up with a backlog".to_owned();
        Finding {
            at: Some(at),
            suspects: Vec::from_iter(suspect),
            ..Finding::new(cause, summary, story)
        }
    }
}

fn is_backlog(fault: &FaultReport) -> bool {
    fault.entry.is(Incident::LongBacklog)
}

fn times(what: &str, count: usize) -> String {
    match count {
        1 => format!("{what} once"),
        _ => format!("{what} {count} times"),
    }
}
