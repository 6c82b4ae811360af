//! Waits until every group has consumed every topic that it reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{
    super::{
        brokers,
        history::{History, Partition},
        logs,
    },
    POLL_INTERVAL, Result, Run, SHORT_TIMEOUT,
};

/// The application has finished when it neither writes nor receives a record for this long.
const QUIET: Duration = Duration::from_secs(1);
/// A check also waits for output that a timer flushes.
const QUIET_BEFORE_CHECK: Duration = Duration::from_secs(6);

/// One past the last committed record, by topic and partition.
type Ends = BTreeMap<Arc<str>, BTreeMap<i32, i64>>;

impl Run<'_> {
    /// Returns a description of the lag if the application did not finish in time.
    pub(super) async fn drain(&mut self, timeout: Duration) -> Result<Option<String>> {
        self.progress("waiting for the application to finish its input");
        if !self.args.workload.is_fed() {
            // The last fault's retries.
            self.sleep(2 * QUIET).await?;
        }
        let (mut ends, start) = (self.consumed_ends().await?, self.now());
        for round in 1.. {
            let (mut deadline, mut left) = (self.now() + timeout, i64::MAX);
            while let Some(lag) = self.lag(&ends).await {
                // A stage that works off a backlog is not stalled.
                let now_left = self.recorder.read(|history| uncommitted(history, &ends));
                if now_left < left {
                    (deadline, left) = (self.now() + timeout, now_left);
                }
                if self.now() >= deadline {
                    return Ok(Some(lag));
                }
                self.remind("the application to finish its input", deadline);
                self.sleep(20 * POLL_INTERVAL).await?;
            }
            if self.args.workload.is_fed() {
                self.await_quiet().await?;
            }
            // A round moves the input through at least one stage. An application that feeds itself never runs out.
            let before = std::mem::replace(&mut ends, self.consumed_ends().await?);
            if ends == before || round >= ends.len() && self.now() > start + SHORT_TIMEOUT {
                break;
            }
        }
        Ok(None)
    }

    async fn await_quiet(&mut self) -> Result<()> {
        if !self.recorder.read(History::shows_progress) {
            self.sleep(SHORT_TIMEOUT).await?;
        }
        let quiet = if self.args.check.is_some() {
            QUIET_BEFORE_CHECK.max(self.timing.period() + QUIET)
        } else {
            QUIET
        };
        let is_quiet = |run: &Self| {
            run.recorder
                .read(|history| history.last_activity(|_| true))
                .is_none_or(|at| at + quiet < run.now())
        };
        self.wait(SHORT_TIMEOUT.max(quiet), is_quiet)
            .await
            .map(drop)
    }

    async fn consumed_ends(&mut self) -> Result<Ends> {
        let (inputs, client) = (self.args.workload.input_topics(), self.client.clone());
        let topics: BTreeSet<_> = self.recorder.read(|history| {
            let consumed = history
                .consumed
                .iter()
                .filter(|(partition, it)| partition.is_in(&inputs) || !it.groups.is_empty());
            consumed
                .map(|(partition, _)| Arc::clone(&partition.topic))
                .collect()
        });
        let logs = self
            .during(logs::read(&client, topics, &History::default()))
            .await?;
        let mut ends = Ends::new();
        for (partition, log) in logs.map_err(|error| format!("cannot read the input: {error}"))? {
            let end = log
                .committed()
                .next_back()
                .map(|(offset, _)| (partition.index, offset + 1));
            ends.entry(partition.topic).or_default().extend(end);
        }
        Ok(ends)
    }

    async fn lag(&self, ends: &Ends) -> Option<String> {
        for (topic, ends) in ends {
            for (reader, offsets) in self.offsets(topic).await {
                if let Some((index, end)) = ends
                    .iter()
                    .find(|(index, end)| offsets.get(index) < Some(end))
                {
                    return Some(format!(
                        "{reader} is at offset {} of {end} in {topic}-{index}",
                        offsets.get(index).unwrap_or(&0)
                    ));
                }
            }
        }
        None
    }

    /// Returns how many input records below these ends the readers have yet to commit.
    pub(crate) async fn uncommitted_input(&self, ends: &BTreeMap<Partition, i64>) -> i64 {
        let mut count = 0;
        for topic in self.args.workload.input_topics() {
            for (_, offsets) in self.offsets(&topic).await {
                for (partition, end) in ends.iter().filter(|(it, _)| *it.topic == topic) {
                    count += end
                        - offsets
                            .get(&partition.index)
                            .map_or(0, |it| (*it).clamp(0, *end));
                }
            }
        }
        count
    }

    /// Returns the offsets of each group that reads a topic, or the fetch offsets if none does.
    async fn offsets(&self, topic: &str) -> Vec<(String, BTreeMap<i32, i64>)> {
        let (groups, positions): (BTreeSet<_>, _) = self.recorder.read(|history| {
            let partitions = || {
                history
                    .consumed
                    .iter()
                    .filter(|(it, _)| *it.topic == *topic)
            };
            let groups = partitions()
                .flat_map(|(_, it)| it.groups.keys())
                .filter(|it| !history.is_abandoned(it));
            let positions = partitions().filter_map(|(partition, it)| {
                Some((partition.index, *it.positions.values().max()?))
            });
            (
                groups
                    .map(|it| (it.clone(), history.share_groups.contains(it)))
                    .collect(),
                positions.collect(),
            )
        });
        let mut readers = Vec::from_iter(
            groups
                .is_empty()
                .then(|| ("the application".to_owned(), positions)),
        );
        for (group, is_share_group) in groups {
            let offsets = if is_share_group {
                brokers::share_offsets(brokers::bootstrap(&self.cluster), group.clone(), topic)
                    .await
            } else {
                self.admin.committed_offsets(&group, topic).await.ok()
            };
            readers.push((format!("group {group:?}"), offsets.unwrap_or_default()));
        }
        readers
    }
}

fn uncommitted(history: &History, ends: &Ends) -> i64 {
    let lags = history.consumed.iter().filter_map(|(partition, it)| {
        let end = *ends.get(&partition.topic)?.get(&partition.index)?;
        Some(
            it.groups
                .values()
                .map(move |offset| end - (*offset).clamp(0, end)),
        )
    });
    lags.flatten().sum()
}
