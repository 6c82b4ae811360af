//! Tells from its requests when the application has started, has recovered, and has finished its input.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{
    super::{feeder::Feeder, history::History, logs},
    POLL_INTERVAL, Result, Run, SHORT_TIMEOUT,
};

/// The application has finished when it writes nothing for this long.
const QUIET: Duration = Duration::from_secs(1);
/// An instance that exits this often before it does any work crashes at every start.
const CRASHES_MAX: u32 = 5;

impl Run<'_> {
    /// Waits until the application consumes the input or, without one, does any work. Then starts the input.
    pub(in super::super) async fn await_start(
        &mut self,
        is_blocked: impl Fn(&Self) -> bool,
    ) -> Result<()> {
        let (workload, instances) = (&self.args.workload, self.args.instances);
        let has_started = |history: &History| match &workload.input {
            // A consumer that starts at the latest offset would miss earlier input through no fault of its own.
            Some(input) => {
                history
                    .of_topic(input)
                    .filter(|(_, it)| it.start.is_some())
                    .count()
                    >= workload.partitions as usize
            }
            None => history.last_activity(|_| true).is_some(),
        };
        let crashes = |run: &Self| {
            run.instances
                .iter()
                .all(|instance| instance.exits().0 >= CRASHES_MAX)
        };
        self.wait(self.args.timeout(), |run| {
            run.recorder.read(has_started) || is_blocked(run) || crashes(run)
        })
        .await?;
        if !self.recorder.read(has_started) && !is_blocked(self) {
            return Err(self.why_not_started());
        }
        if let Some(input) = &workload.input {
            let have_all_joined = |history: &History| {
                (1..=instances).all(|number| {
                    history
                        .of_topic(input)
                        .any(|(_, it)| it.positions.contains_key(&number))
                })
            };
            self.wait(SHORT_TIMEOUT, |run| {
                run.recorder.read(have_all_joined) || is_blocked(run)
            })
            .await?;
            self.feeder = Some(Feeder::start(
                &self.client,
                input,
                &workload.template,
                workload.rate,
            ));
        }
        self.progress("the application is running");
        Ok(())
    }

    fn why_not_started(&self) -> String {
        let (instance, seconds) = (&self.instances[0], self.args.timeout);
        let reason = match (instance.exits(), &self.args.workload.input) {
            ((count, Some(status)), _) => {
                format!("the application exited at every start ({count} times, last with {status})")
            }
            _ if self.recorder.read(|history| history.connected.is_empty()) => {
                format!(
                    "the application did not connect within {seconds} s: it must use KAFKA_BOOTSTRAP_SERVERS or {{bootstrap}}"
                )
            }
            (_, Some(input)) => format!(
                "the application did not fetch from every partition of {input:?} within {seconds} s"
            ),
            (_, None) => format!(
                "the application neither wrote nor received a record within {seconds} s; --input feeds it"
            ),
        };
        [vec![reason], instance.last_output()].concat().join("\n")
    }

    /// Waits until the cluster and the application work again, so that the next fault finds its target. Returns whether they do.
    pub(super) async fn await_recovery(&mut self) -> Result<bool> {
        let deadline = self.now() + self.args.timeout();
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
        let input = self.args.workload.input.as_deref();
        loop {
            // Responses can still go to an instance that has just died.
            let (since, exits) = (self.now() + 10 * POLL_INTERVAL, self.exits.len());
            let Some(input) = input else {
                return self
                    .wait_for(self.args.timeout(), |history| {
                        history.last_activity(|_| true) >= Some(since)
                    })
                    .await;
            };
            let is_consuming = |history: &History| {
                history
                    .of_topic(input)
                    .all(|(_, it)| it.fetches_since(since).next().is_some())
            };
            if !self
                .wait_for(deadline.saturating_sub(self.now()), is_consuming)
                .await?
            {
                return Ok(false);
            }
            let since = self.now();
            self.wait_for(SHORT_TIMEOUT, |it| {
                it.writes.is_empty() || it.acknowledged_since(since).next().is_some()
            })
            .await?;
            if self.exits.len() == exits {
                return Ok(true);
            }
        }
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

    /// Ends the input, and returns whether the application finished it in time.
    pub(super) async fn drain(&mut self, timeout: Duration) -> Result<bool> {
        let (Some(feeder), Some(input)) = (self.feeder.take(), self.args.workload.input.as_deref())
        else {
            // The last fault's retries.
            self.sleep(2 * QUIET).await?;
            return Ok(true);
        };
        self.progress("waiting for the application to finish its input");
        self.during(feeder.finish()).await??;
        let logs = logs::read(&self.client, [input.into()], &History::default()).await;
        let logs = logs.map_err(|error| format!("cannot read the input: {error}"))?;
        let ends: BTreeMap<i32, i64> = logs
            .iter()
            .filter_map(|(partition, log)| {
                Some((partition.index, log.committed().next_back()?.0 + 1))
            })
            .collect();
        let deadline = self.now() + timeout;
        while !self.has_consumed(input, &ends).await {
            if self.now() >= deadline {
                return Ok(false);
            }
            self.sleep(10 * POLL_INTERVAL).await?;
        }
        // Nothing tells when a sink that keeps its own offsets has processed what it fetched.
        if self.recorder.read(|history| {
            history.writes.is_empty() && history.commits_since(Duration::ZERO).next().is_none()
        }) {
            self.sleep(SHORT_TIMEOUT).await?;
        }
        let is_quiet = |run: &Self| {
            run.recorder.read(|history| {
                history
                    .writes
                    .last()
                    .is_none_or(|write| write.at + QUIET < run.now())
            })
        };
        self.wait(SHORT_TIMEOUT, is_quiet).await?;
        Ok(true)
    }

    /// Goes by the groups' offsets, or by the fetch offsets if the application commits none.
    async fn has_consumed(&self, input: &str, ends: &BTreeMap<i32, i64>) -> bool {
        let reaches_ends = |offsets: &BTreeMap<i32, i64>| {
            ends.iter()
                .all(|(index, end)| offsets.get(index) >= Some(end))
        };
        let (groups, positions): (BTreeSet<String>, _) = self.recorder.read(|history| {
            let groups = history
                .of_topic(input)
                .flat_map(|(_, it)| it.groups.clone());
            let positions = history
                .of_topic(input)
                .filter_map(|(index, it)| Some((index, *it.positions.values().max()?)));
            (groups.collect(), positions.collect())
        });
        for group in &groups {
            if !self
                .admin
                .committed_offsets(group, input)
                .await
                .is_ok_and(|offsets| reaches_ends(&offsets))
            {
                return false;
            }
        }
        !groups.is_empty() || reaches_ends(&positions)
    }
}
