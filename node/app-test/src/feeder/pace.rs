//! Slows the input down to the application's pace. It never stops, because faults need requests to aim at.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use super::super::{
    args::{Topics, Workload},
    feeder::Load,
    history::{Consumption, History, Id},
    recorder::Recorder,
};

/// The backlog may be the work of this long, which is just above the default of `auto.commit.interval.ms`.
const HORIZON: Duration = Duration::from_secs(6);
const BACKLOG_MIN: i64 = 25;
/// For each further record in the backlog.
const DELAY: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_secs(3);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Pace {
    recorder: Arc<Recorder>,
    load: Load,
    interval: Duration,
    /// The inputs that are known to get one record per id.
    inputs: Vec<Topics>,
    input_topics: Topics,
    start: Duration,
    last_tick: Duration,
    fed: i64,
    /// The highest average since the start, in ids per `HORIZON`. It outlasts a stall, after which a batch must still fill up.
    capacity: i64,
    /// Samples of the time and the number of finished ids.
    progress: VecDeque<(Duration, i64)>,
    /// The ids among the first `writes_seen` writes. They show progress between rare commits.
    written: BTreeSet<Id>,
    writes_seen: usize,
}

impl Pace {
    pub(super) fn new(workload: &Workload, recorder: Arc<Recorder>, load: Load) -> Self {
        let start = recorder.now();
        Self {
            recorder,
            load,
            interval: Duration::from_secs(1) / workload.rate,
            inputs: if workload.feed.is_none() {
                workload.inputs.clone()
            } else {
                Vec::new()
            },
            input_topics: workload.input_topics(),
            start,
            last_tick: start,
            fed: 0,
            capacity: 0,
            progress: [(start, 0)].into(),
            written: BTreeSet::new(),
            writes_seen: 0,
        }
    }

    /// Waits until the next id is due. Cancelling it loses nothing.
    pub(super) async fn tick(&mut self) {
        loop {
            let now = self.recorder.now();
            let due = self.last_tick + self.interval + self.delay(now);
            if now >= due || self.load.is_bursting() {
                self.load.on_fed();
                (self.last_tick, self.fed) = (
                    due.clamp(now.saturating_sub(SAMPLE_INTERVAL), now),
                    self.fed + 1,
                );
                return;
            }
            tokio::time::sleep(SAMPLE_INTERVAL.min(due - now)).await;
        }
    }

    fn delay(&mut self, now: Duration) -> Duration {
        let (at, mut finished) = *self.progress.back().expect("the latest sample stays");
        if now >= at + SAMPLE_INTERVAL {
            finished = Arc::clone(&self.recorder).read(|history| self.finished(history, now));
            self.progress.push_back((now, finished));
            self.load.on_backlog(now, self.fed - finished);
            let horizons = (now - self.start).div_duration_f64(HORIZON).max(1.0);
            self.capacity = self.capacity.max((finished as f64 / horizons) as i64);
            self.progress.retain(|(at, _)| *at + HORIZON > now);
        }
        let allowed = BACKLOG_MIN + (finished - self.progress[0].1).max(self.capacity);
        DELAY_MAX.min(DELAY * u32::try_from(self.fed - finished - allowed).unwrap_or(0))
    }

    fn finished(&mut self, history: &History, now: Duration) -> i64 {
        let writes = history.writes[self.writes_seen..]
            .iter()
            .filter(|it| !it.partition.is_in(&self.input_topics));
        self.written.extend(writes.flat_map(|it| &it.content.ids));
        self.writes_seen = history.writes.len();
        // A partition without a commit after that is a table, or the application stores its offsets itself.
        let expects_commits = history.uses_groups && now < self.start + 2 * HORIZON;
        let lag = |it: &Consumption| {
            let offsets = it
                .groups
                .iter()
                .filter(|(group, _)| !history.is_abandoned(group));
            let committed = offsets
                .map(|(_, offset)| *offset)
                .min()
                .or_else(|| it.start.filter(|_| expects_commits))?;
            Some(
                it.fetched_end()
                    .saturating_sub(committed)
                    .clamp(0, self.fed),
            )
        };
        let uncommitted = history.consumed.values().filter_map(lag);
        // An old commit says little about a later stage: Kafka Streams commits every 30 s.
        let stages = history.consumed.iter().filter(|(partition, it)| {
            !partition.is_in(&self.input_topics)
                && it
                    .commits_since(now.saturating_sub(HORIZON))
                    .next()
                    .is_some()
        });
        let passed_on =
            self.written.len() as i64 - stages.filter_map(|(_, it)| lag(it)).sum::<i64>();
        let fetched = self.inputs.iter().map(|topics| {
            history
                .of_topics(topics)
                .map(Consumption::fetched_end)
                .fold(0, i64::saturating_add)
        });
        (fetched.fold(self.fed, i64::min) - uncommitted.sum::<i64>()).max(passed_on)
    }
}
