//! Sizes the long backlog from the application's pace and its own limits.

use std::{collections::BTreeSet, fmt, time::Duration};

use serde_json::{Value, json};

use super::{TestArgs, history::History, judge::Library, limits::Limit, timing::Timing};

/// With its output, that many records still fit the limits of a run.
pub(crate) const RECORDS_MAX: u32 = 400_000;
/// The work of a backlog that only shows the application's pace under load.
const PROBE_TIME: Duration = Duration::from_secs(6);
const PROBE_RECORDS_MAX: u32 = 20_000;
/// What a run spends on a backlog without --backlog.
const DEFAULT_TIME_MAX: Duration = Duration::from_secs(180);
const DEFAULT_RECORDS_MAX: u32 = 50_000;
const DEFAULT_BYTES_MAX: usize = 32 << 20;
/// Partitions are uneven, and the pace varies.
const MARGIN: f64 = 1.5;

/// The backlog that outlasts one limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Need {
    limit: Limit,
    timeout: Duration,
    records: u32,
    /// How long the application takes for it.
    time: Duration,
    is_input_slow: bool,
}

impl Need {
    pub(crate) fn json(&self) -> Value {
        json!({ "records": self.records, "limit": self.limit.name(), "timeout": self.timeout.as_secs_f64(), "seconds": self.time.as_secs() })
    }
}

/// Names the size, and the way to try it.
impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (records, limit, timeout) = (self.records, self.limit.name(), self.timeout.as_secs());
        write!(
            f,
            "a backlog of {records} records, which takes the application longer than its {limit} of {timeout} s; "
        )?;
        if self.is_input_slow || records > RECORDS_MAX {
            return f.write_str("a test with a lower value of that setting needs fewer");
        }
        let minutes = self.time.as_secs().div_ceil(60);
        write!(f, "--backlog {records} tries it in about {minutes} min")
    }
}

/// What is known of an application's pace and limits at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sizing {
    /// The limits that no backlog has outlasted yet, the smallest need first.
    needs: Vec<Need>,
    /// The time of all instances together for one id.
    time_per_id: Duration,
    records_max: u32,
    /// The largest backlog so far.
    largest: u32,
}

impl Sizing {
    pub(crate) fn new(
        history: &History,
        timing: &Timing,
        args: &TestArgs,
        record_bytes: usize,
    ) -> Self {
        let workload = &args.workload;
        let (partitions, workers) = (partitions(history, args), workers(history, args));

        // An application that lags may not have reached the burst by which its work is measured.
        let overall = timing.time_per_id * workers;
        let work = timing
            .work
            .or_else(|| history.shows_progress().then_some(overall));

        let mut needs = Vec::from_iter(history.limits.declared().filter_map(|(limit, timeout)| {
            let batches = batches(limit, &history.libraries, partitions, workers)?;
            let exact = f64::from(batches) * timeout.div_duration_f64(work?);
            let records = round_up(exact * MARGIN);
            (f64::from(timing.backlog) < exact).then(|| Need {
                limit,
                timeout,
                records,
                time: timing.time_per_id.saturating_mul(records),
                is_input_slow: timing.is_input_slow,
            })
        }));
        needs.sort_by_key(|it| it.records);

        let fitting = DEFAULT_BYTES_MAX / record_bytes.max(1) / workload.inputs.len().max(1);
        Self {
            needs,
            time_per_id: timing.time_per_id,
            records_max: DEFAULT_RECORDS_MAX.min(fitting as u32),
            largest: timing.backlog,
        }
    }

    /// Returns the size of the next backlog. A short one overstates the time per record, so the probe grows until it fills its time.
    pub(crate) fn next(&self) -> Option<u32> {
        self.probe().or_else(|| self.affordable())
    }

    fn probe(&self) -> Option<u32> {
        let records = PROBE_TIME.div_duration_f64(self.time_per_id) as u32;
        let records = records.min(PROBE_RECORDS_MAX).min(self.records_max).max(1);
        (f64::from(records) > MARGIN * f64::from(self.largest)).then_some(records)
    }

    /// Returns the size that outlasts the most limits in the time of a default run.
    fn affordable(&self) -> Option<u32> {
        let fits = |it: &&Need| it.time <= DEFAULT_TIME_MAX && it.records <= self.records_max;
        self.needs.iter().rfind(fits).map(|it| it.records)
    }

    /// Returns how long the whole fault may take, with --backlog or without.
    pub(crate) fn time(&self, wanted: Option<u32>) -> Duration {
        let records =
            wanted.unwrap_or_else(|| self.probe().into_iter().chain(self.affordable()).sum());
        self.time_per_id.saturating_mul(records)
    }

    /// Returns the smallest backlog that would outlast a further limit.
    pub(crate) fn untried(&self) -> Option<Need> {
        self.needs.first().copied()
    }
}

/// Returns into how many batches the application divides a backlog, each of which must outlast the limit; `None` if no batch can
/// make it exceed that limit.
fn batches(
    limit: Limit,
    libraries: &BTreeSet<Library>,
    partitions: u32,
    workers: u32,
) -> Option<u32> {
    match limit {
        // Such a client can send a heartbeat between the records of two partitions.
        Limit::Session => {
            Library::any_may(libraries, Library::shares_its_thread).then_some(partitions)
        }
        Limit::PollInterval => {
            Library::any_may(libraries, Library::limits_its_polls).then_some(workers)
        }
        Limit::Transaction if libraries.contains(&Library::KafkaJs) => Some(partitions),
        Limit::Transaction => Some(workers),
    }
}

/// Returns the partitions among which the ids are divided. Each repeated --input gets every id.
fn partitions(history: &History, args: &TestArgs) -> u32 {
    let workload = &args.workload;
    let read = history.of_topics(&workload.input_topics()).count();
    match read.checked_div(workload.inputs.len()) {
        Some(count) => count.max(1) as u32,
        None => workload.partitions.unsigned_abs(),
    }
}

/// Returns the instances that get a partition.
pub(crate) fn workers(history: &History, args: &TestArgs) -> u32 {
    partitions(history, args).min(args.instances.into())
}

/// Keeps two significant digits, since the figure is an estimate that users retype.
fn round_up(records: f64) -> u32 {
    let unit = 10_f64.powf((records.log10().floor() - 1.0).max(0.0));
    ((records / unit).ceil() * unit) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::Partition, table::tests::args};

    fn sizing(library: &str, work_ms: u64, backlog: u32) -> Sizing {
        let mut history = History::default();
        history.libraries.extend(Library::named(library));
        history.limits.declare(Limit::Session, 30_000);
        history.limits.declare(Limit::PollInterval, 300_000);
        for index in 0..6 {
            let topic = "in".into();
            history
                .consumed
                .entry(Partition { topic, index })
                .or_default();
        }
        let work = Duration::from_millis(work_ms);
        let timing = Timing {
            work: Some(work),
            time_per_id: work / 2,
            backlog,
            ..Timing::default()
        };
        Sizing::new(&history, &timing, &args(""), 20)
    }

    #[test]
    fn each_partition_outlasts_the_session_of_a_client_without_a_heartbeat_thread() {
        assert_eq!(sizing("kafkajs", 100, 120).next(), Some(2700));
        assert_eq!(sizing("kafkajs", 100, 2700).untried(), None);
        assert_eq!(sizing("kgo", 100, 120).untried(), None);
    }

    #[test]
    fn backlog_that_takes_too_long_is_named_with_its_flag() {
        let slow = sizing("rdkafka", 100, 120);
        assert_eq!(
            (sizing("rdkafka", 100, 60).next(), slow.next()),
            (Some(120), None)
        );
        assert_eq!(
            slow.untried().unwrap().to_string(),
            "a backlog of 9000 records, which takes the application longer than its maximum poll interval of 300 s; --backlog 9000 tries it in about 8 min"
        );
        let fast = sizing("rdkafka", 1, 120).untried().unwrap().to_string();
        assert!(fast.contains("900000 records") && fast.contains("a lower value"));
    }
}
