//! What a run saw of the application, and what it tried.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::{Value, json};

use super::{
    history::History,
    report::FaultReport,
    table::{Call, Cell, Outcome},
    timing::Timing,
};

/// A fault learns of its request up to this much later.
const DETECTION: Duration = Duration::from_millis(500);
const TOPICS_SHOWN: usize = 10;

#[derive(Debug)]
pub(crate) struct Exercised {
    timing: Timing,
    kills: usize,
    rebalances: usize,
    /// The acknowledged records of each written topic, and the faults that hit its writes.
    topics: BTreeMap<String, (usize, BTreeSet<&'static str>)>,
}

impl Exercised {
    pub(crate) fn new(
        history: &History,
        faults: &[FaultReport],
        timing: Timing,
        outputs: Vec<String>,
    ) -> Self {
        let mut topics =
            BTreeMap::from_iter(outputs.into_iter().map(|it| (it, (0, BTreeSet::new()))));
        for write in history.acknowledged_since(Duration::ZERO) {
            topics
                .entry(write.partition.topic.to_string())
                .or_default()
                .0 += 1;
        }
        for FaultReport { entry, time, .. } in faults.iter().filter(|it| it.has_fired) {
            let reaches_broker = |cell: &Cell| {
                matches!(cell.call, Call::Produce(_))
                    && matches!(
                        cell.outcome,
                        Outcome::LoseResponse | Outcome::KillAfter | Outcome::Failover
                    )
            };
            let writes = if entry.cell().is_some_and(reaches_broker) {
                &history.writes
            } else {
                &history.held
            };
            let hit = writes.iter().filter(|it| {
                it.acknowledged.is_none()
                    && (time.start.saturating_sub(DETECTION)..time.end).contains(&it.at)
            });
            let target = entry.name.topic().map(str::to_owned);
            for topic in hit.map(|it| it.partition.topic.to_string()).chain(target) {
                topics.entry(topic).or_default().1.insert(entry.name.kind);
            }
        }
        Self {
            timing,
            kills: faults.iter().map(|it| it.kills).sum(),
            rebalances: history.generations.len(),
            topics,
        }
    }

    /// Returns the ids of the largest long backlog.
    pub(crate) const fn backlog(&self) -> u32 {
        self.timing.backlog
    }

    pub(crate) const fn was_input_slow(&self) -> bool {
        self.timing.is_input_slow
    }

    /// Returns the outputs that got no record.
    pub(crate) fn unwritten_topics(&self) -> impl Iterator<Item = &String> {
        let unwritten = self
            .topics
            .iter()
            .filter(|(_, (records, faults))| *records == 0 && faults.is_empty());
        unwritten.map(|(topic, _)| topic)
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let count =
            |count: usize, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let mut lines = vec![
            format!("saw:    {}", self.timing),
            format!(
                "tried:  {}, {}",
                count(self.kills, "kill"),
                count(self.rebalances, "rebalance")
            ),
        ];
        for (topic, (records, faults)) in self.topics.iter().take(TOPICS_SHOWN) {
            let faults = Vec::from_iter(faults.iter().copied()).join(" ");
            let faults = if faults.is_empty() {
                "no fault hit its writes"
            } else {
                &faults
            };
            lines.push(format!(
                "        {topic}, {}: {faults}",
                count(*records, "record")
            ));
        }
        lines.extend(
            (self.topics.len() > TOPICS_SHOWN)
                .then(|| "        --json has the other topics".to_owned()),
        );
        lines
    }

    pub(crate) fn json(&self) -> Value {
        let seconds = |it: Option<Duration>| it.map(|it| it.as_micros() as f64 / 1e6);
        let topics = self.topics.iter().map(|(topic, (records, faults))| {
            json!({ "topic": topic, "records": records, "records_per_second": self.timing.topics.get(&**topic), "faults": faults })
        });
        json!({
            "commit_interval": seconds(self.timing.commit_interval),
            "write_interval": seconds(self.timing.write_interval),
            "seconds_per_record": seconds(self.timing.work),
            "backlog": self.timing.backlog,
            "kills": self.kills,
            "rebalances": self.rebalances,
            "topics": topics.collect::<Value>(),
        })
    }
}
