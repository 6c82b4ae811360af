//! The timeouts that the application's requests declare, and the moments at which it exceeded one.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use seedlog_core::protocol::ErrorCode;

use super::history::{Event, History};

/// A process that closes its consumer before it exits is gone within this time.
const CLOSING_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    Session,
    /// Clients send it as their rebalance timeout.
    PollInterval,
    Transaction,
}

impl Limit {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Session => "session timeout",
            Self::PollInterval => "maximum poll interval",
            Self::Transaction => "transaction timeout",
        }
    }
}

/// An instance took longer than a limit.
#[derive(Clone, Debug)]
pub(crate) struct Overrun {
    pub(crate) limit: Limit,
    pub(crate) instance: u16,
    pub(crate) time: Range<Duration>,
}

impl Overrun {
    /// A member also leaves its group when it stops, and when it hangs for good. Only one that comes back was merely late.
    fn is_proven(&self, history: &History) -> bool {
        let (instance, at) = (self.instance, self.time.end);
        let has_event = |event, time| history.has_event(instance, event, time);
        let is_back = has_event(Event::Rebalance, at..Duration::MAX)
            || has_event(Event::Exit, at..Duration::MAX);
        let has_stopped = has_event(Event::Sigterm, history.started(instance, at)..at)
            || history.has_restarted(instance, at..at + CLOSING_TIME);
        self.limit != Limit::PollInterval || is_back && !has_stopped
    }
}

/// An offset commit that the coordinator rejected.
#[derive(Clone, Debug)]
pub(crate) struct RejectedCommit {
    pub(crate) at: Duration,
    pub(crate) instance: u16,
    pub(crate) error: ErrorCode,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Limits {
    /// The lowest value of each.
    declared: BTreeMap<Limit, Duration>,
    overruns: Vec<Overrun>,
    rejected_commits: Vec<RejectedCommit>,
}

impl Limits {
    /// A request without the timeout has -1.
    pub(crate) fn declare(&mut self, limit: Limit, timeout_ms: i32) {
        if let Ok(timeout_ms @ 1..) = u64::try_from(timeout_ms) {
            let timeout = Duration::from_millis(timeout_ms);
            let known = self.declared.entry(limit).or_insert(timeout);
            *known = timeout.min(*known);
        }
    }

    pub(crate) fn timeout(&self, limit: Limit) -> Option<Duration> {
        self.declared.get(&limit).copied()
    }

    pub(crate) fn declared(&self) -> impl Iterator<Item = (Limit, Duration)> {
        self.declared.iter().map(|(limit, it)| (*limit, *it))
    }

    /// Notes an overrun if `time` is longer than the limit, and returns whether it is.
    pub(crate) fn check(&mut self, limit: Limit, instance: u16, mut time: Range<Duration>) -> bool {
        let length = time.end.saturating_sub(time.start);
        let Some(timeout) = self.timeout(limit).filter(|it| length > *it) else {
            return false;
        };
        // No request shows a poll. The client leaves as soon as the last one is too long ago.
        if limit == Limit::PollInterval {
            time.start = time.end - timeout;
        }
        self.overruns.push(Overrun {
            limit,
            instance,
            time,
        });
        true
    }

    pub(crate) fn on_rejected_commit(&mut self, commit: RejectedCommit) {
        self.rejected_commits.push(commit);
    }

    pub(crate) fn rejected_commits(&self) -> &[RejectedCommit] {
        &self.rejected_commits
    }
}

impl History {
    /// Returns the overruns that ended at or after a time, in the order of time.
    pub(crate) fn overruns_since(&self, since: Duration) -> impl Iterator<Item = &Overrun> {
        let overruns = self.limits.overruns.iter();
        overruns.filter(move |it| it.time.end >= since && it.is_proven(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaving_is_an_overrun_only_for_a_process_that_lives_on_and_comes_back() {
        let count = |events: &[(u64, Event)]| {
            let mut history = History::default();
            history.limits.declare(Limit::PollInterval, 10_000);
            let membership = Duration::ZERO..Duration::from_secs(30);
            assert!(history.limits.check(Limit::PollInterval, 1, membership));
            for (seconds, event) in events {
                let at = Duration::from_secs(*seconds);
                history.events.push((at, 1, *event));
                history
                    .restarts
                    .extend((*event == Event::Exit).then_some((at, 1)));
            }
            history.overruns_since(Duration::ZERO).count()
        };
        assert_eq!(count(&[(33, Event::Rebalance)]), 1);
        assert_eq!(count(&[(33, Event::Exit)]), 1);
        assert_eq!(count(&[]), 0, "it hangs");
        assert_eq!(count(&[(30, Event::Exit)]), 0, "it closed its consumer");
        assert_eq!(count(&[(29, Event::Sigterm), (33, Event::Exit)]), 0);
    }
}
