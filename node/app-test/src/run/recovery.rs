//! Detects when the application works again after a fault, and which instance hangs if it does not.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use seedlog_server::client;

use super::{
    super::{
        history::{History, Partition},
        incarnation::Incarnation,
        judge::{Cause, Finding},
        story,
    },
    POLL_INTERVAL, Result, Run, SHORT_TIMEOUT,
};

/// An instance that has sent records or offsets this often is expected to go on.
const REGULAR_OUTPUTS: usize = 5;
/// Just above the default session timeout, for which a rebalance may await a member that could not be expired.
const REBALANCE_TIME: Duration = Duration::from_secs(50);
/// Responses can still go to an instance that has just died.
const IN_FLIGHT: Duration = Duration::from_millis(100);

/// The application's work since the cluster recovered.
struct Progress<'a> {
    history: &'a History,
    inputs: &'a [String],
    since: Duration,
    now: Duration,
    /// Whether to wait for the next commit of a sink, which can take seconds.
    is_thorough: bool,
}

impl Progress<'_> {
    /// Returns what an instance has stopped doing, and when.
    fn silence(&self, number: u16, process: &Incarnation) -> Option<(&'static str, Duration)> {
        let history = self.history;
        let has_input = history.of_topics(self.inputs).any(|it| {
            it.fetches_since(process.since)
                .any(|it| it.instance == number)
        });
        let is_member = history
            .consumed
            .values()
            .any(|it| it.groups.keys().any(|group| process.groups.contains(group)));
        if let Some(at) = process
            .last_poll
            .filter(|at| *at < self.since && (has_input || is_member))
        {
            return Some(("fetching", at));
        }
        // A client library may go on fetching for an application that hangs.
        let at = process.last_output;
        let has_work = history
            .owned_by(number)
            .any(|(partition, fetch)| partition.is_in(self.inputs) && fetch.at > at);
        let is_due = at < self.since
            && (self.is_thorough || !history.writes.is_empty() || at + SHORT_TIMEOUT < self.now);
        (has_work && is_due && process.outputs >= REGULAR_OUTPUTS)
            .then_some(("writing and committing", at))
    }

    fn has_recovered(&self, ends: &BTreeMap<Partition, i64>) -> bool {
        let Self {
            history,
            since,
            now,
            ..
        } = *self;
        let is_read = |(partition, end): (&Partition, &i64)| {
            history.consumed.get(partition).is_some_and(|it| {
                it.fetches_since(since).next().is_some() || it.fetched_end() >= *end
            })
        };
        // A restarted instance may also stand by, and a filter may have nothing to write, so these waits expire.
        let is_starting = |number: u16, it: &Incarnation| {
            let has_consumed = history
                .consumed
                .values()
                .any(|it| it.positions.contains_key(&number));
            has_consumed && it.last_poll.is_none() && now < it.since + 2 * SHORT_TIMEOUT
                || !it.joining.is_empty() && now < since + REBALANCE_TIME
        };
        let writes = history.writes.is_empty()
            || history.acknowledged_since(since).next().is_some()
            || now > since + SHORT_TIMEOUT;
        writes
            && history.last_activity(|_| true) >= Some(since)
            && ends.iter().all(is_read)
            && history.incarnations.iter().all(|(number, it)| {
                !is_starting(*number, it) && self.silence(*number, it).is_none()
            })
    }
}

impl Run<'_> {
    /// Waits until the cluster and the application work again, so that the next fault finds its target. Returns whether they do.
    pub(crate) async fn await_recovery(&mut self, is_thorough: bool) -> Result<bool> {
        self.await_closed_connections().await?;
        let deadline = self.now() + self.args.timeout() + self.timing.period();
        let topics: BTreeSet<_> = self
            .args
            .workload
            .all_topics()
            .map(Arc::from)
            .chain(self.recorder.read(History::topics))
            .collect();
        while self.now() < deadline && !self.is_replicated(&topics).await {
            self.sleep(10 * POLL_INTERVAL).await?;
        }
        let (start, inputs) = (self.now(), &self.args.workload.input_topics());
        while self.now() < deadline {
            self.remind("the application to recover", deadline);
            self.sleep(25 * POLL_INTERVAL).await?;
            let Ok(ends) = self.input_ends().await else {
                continue;
            };
            let has_recovered = self.recorder.read(|history| {
                let exit = self
                    .exits
                    .iter()
                    .rfind(|(_, number)| history.last_activity(|it| it == *number).is_some());
                let since = exit.map_or(start, |(at, _)| start.max(*at)) + IN_FLIGHT;
                Progress {
                    history,
                    inputs,
                    since,
                    now: self.now(),
                    is_thorough,
                }
                .has_recovered(&ends)
            });
            if has_recovered && !self.may_crash_on_input() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Without a write or a commit, only a process that outlives its records shows that they are processed.
    fn may_crash_on_input(&self) -> bool {
        !self.exits.is_empty()
            && self.recorder.read(|history| {
                let has_survived = |(number, process): (&u16, &Incarnation)| {
                    history
                        .fetches_since(process.since)
                        .any(|it| it.instance == *number && it.at + SHORT_TIMEOUT / 3 < self.now())
                };
                history.writes.is_empty()
                    && !history.has_commits()
                    && !history.incarnations.iter().any(has_survived)
            })
    }

    /// Returns the instances that run, and have been silent for half of --timeout.
    pub(super) fn hung_instances(&self) -> Vec<Finding> {
        let (now, inputs) = (self.now(), &self.args.workload.input_topics());
        let describe = |number: u16, process: &Incarnation, (what, at): (&str, Duration)| {
            let line = |at: Duration, text: String| (at, story::line(at, &text));
            let suspect = self
                .faults
                .iter()
                .rposition(|it| it.has_fired && it.time.start <= at + IN_FLIGHT);
            let fault = suspect.map(|it| &self.faults[it]);
            let request = process.last_request.map(|(at, api)| {
                line(
                    at,
                    format!("its last request apart from fetches and heartbeats: {api}"),
                )
            });
            let events: BTreeSet<_> = request
                .into_iter()
                .chain(fault.map(|it| line(it.time.start, format!("fault {it}"))))
                .collect();
            let output = self.instances[usize::from(number - 1)].last_output();
            let summary = format!(
                "instance {number} runs, but stopped {what} for {} s",
                (now - at).as_secs()
            );
            let story = events
                .into_iter()
                .map(|(_, line)| line)
                .chain(output.iter().map(|line| format!("| {line}")));
            Finding {
                at: Some(at),
                suspects: Vec::from_iter(suspect),
                ..Finding::new(Cause::Stalled, summary, story.collect())
            }
        };
        self.recorder.read(|history| {
            let progress = Progress {
                history,
                inputs,
                since: now.saturating_sub(self.args.timeout() / 2 + self.timing.period()),
                now,
                is_thorough: true,
            };
            let processes = history
                .incarnations
                .iter()
                .filter(|(_, it)| it.joining.is_empty());
            processes
                .filter_map(|(number, it)| {
                    Some(describe(*number, it, progress.silence(*number, it)?))
                })
                .collect()
        })
    }

    /// A process that survives its kill would pass whatever it does.
    async fn await_closed_connections(&mut self) -> Result<()> {
        for (number, connections) in std::mem::take(&mut self.ended) {
            if !self
                .wait(2 * SHORT_TIMEOUT, |_| connections.strong_count() == 0)
                .await?
            {
                return Err(format!(
                    "instance {number} was killed, but its connections stayed open: a container, or a process outside its group, needs --signal"
                ));
            }
        }
        Ok(())
    }

    pub(crate) async fn input_ends(&self) -> client::Result<BTreeMap<Partition, i64>> {
        let mut ends = BTreeMap::new();
        for topic in self.args.workload.input_topics() {
            for (index, end) in self.admin.end_offsets(&topic).await? {
                ends.insert(
                    Partition {
                        topic: topic.as_str().into(),
                        index,
                    },
                    end,
                );
            }
        }
        Ok(ends)
    }

    async fn is_replicated(&self, topics: &BTreeSet<Arc<str>>) -> bool {
        for topic in topics {
            // An error means that the application has deleted the topic.
            let partitions = self.admin.partitions(topic).await.unwrap_or_default();
            if partitions
                .values()
                .any(|it| it.leader.is_none() || it.isr.len() < it.replicas.len())
            {
                return false;
            }
        }
        true
    }
}
