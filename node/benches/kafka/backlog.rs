//! The first read of a cached backlog with the raw load, and then a read of the same records from the disk.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    data::now_ms,
    load::{self, Amount, BACKLOG_AGE, Consumer, FetchLimits, Topic},
    page_cache::Segments,
};

use crate::{
    cluster::{Cluster, TICKS_PER_SECOND},
    raw::CONNECTIONS,
    report::Report,
    round_count,
    sample::{Meter, Sample},
    setting, warm_up,
    workloads::{Flush, Workload},
};

/// Enough for a batch in each partition.
const WARM_UP_BYTES: usize = 270_000_000;
const WARM_UP_ROUNDS_MAX: usize = 24;
/// For each of the two fetch sizes.
const WARM_UP_TIME: Duration = Duration::from_secs(1);
/// A virtual machine reuses just-freed pages much faster than others, until its host takes them back. A real backlog finds none.
const EVICTION_AGE: Duration = Duration::from_secs(5);
/// With Java's sizes, a backlog takes too few requests to warm a JVM.
const SMALL_FETCHES: FetchLimits = FetchLimits {
    max_bytes: 512 << 10,
    partition_max_bytes: 64 << 10,
    ..FetchLimits::JAVA
};

pub(crate) fn compare(
    clusters: &[Cluster],
    workload: &Workload,
    batch_kib: usize,
    report: &Report,
) {
    // Every round appends to the same topics, because 1,000 partitions take longer to create and delete than to read.
    let create = |it: &Cluster| it.create_topic(workload.partitions, Flush::Never, &[]);
    let topics = Vec::from_iter(clusters.iter().map(create));
    let sides = clusters.iter().zip(&topics);
    let mut sides = Vec::from_iter(sides.map(|(it, topic)| Side::new(it, topic, workload)));
    let batch = load::batch(batch_kib << 10, now_ms());
    for side in &mut sides {
        side.write(&batch, WARM_UP_BYTES);
        if side.cluster.is_kafka {
            warm_up(workload, WARM_UP_ROUNDS_MAX, || side.read_repeatedly());
        }
    }

    // The sides take turns in each step, so that one's backlog ages while another works.
    let bytes = setting("SEEDLOG_BENCH_BACKLOG_MB", 1_500) * 1_000_000;
    let mut order = Vec::from_iter(&mut sides);
    for _ in 0..round_count() {
        order.iter_mut().for_each(|side| side.write(&batch, bytes));
        order.iter_mut().for_each(|side| side.read_cached());
        if !workload.uses_tls {
            order.iter().for_each(|side| side.segments().evict());
            thread::sleep(EVICTION_AGE);
            order.iter_mut().for_each(|side| side.read_cold());
        }
        order.reverse();
    }

    let cached = Vec::from_iter(sides.iter().map(|it| Vec::from_iter(&it.cached)));
    let cold = Vec::from_iter(sides.iter().map(|it| Vec::from_iter(&it.cold)));
    for (state, samples) in [("cached", cached), ("cold", cold)] {
        for metric in workload.metrics.iter().filter(|_| !samples[0].is_empty()) {
            report.add(workload.name, state, metric, &samples);
        }
    }

    for side in &sides {
        side.cluster.delete_topic(side.name);
    }
    rustix::fs::sync();
}

/// One product's topic, whose newest records are the backlog.
struct Side<'a> {
    cluster: &'a Cluster,
    workload: &'a Workload,
    name: &'a str,
    topic: Topic<'a>,
    /// The backlog's first offset in each partition.
    starts: Vec<i64>,
    /// The segments before the backlog was written.
    earlier: Segments,
    bytes: u64,
    /// When the backlog was last written or read.
    used_at: Instant,
    cached: Vec<Sample>,
    cold: Vec<Sample>,
}

impl<'a> Side<'a> {
    fn new(cluster: &'a Cluster, name: &'a str, workload: &'a Workload) -> Self {
        Self {
            cluster,
            workload,
            name,
            topic: cluster.locate(name, workload),
            starts: Vec::new(),
            earlier: Segments::default(),
            bytes: 0,
            used_at: Instant::now(),
            cached: Vec::new(),
            cold: Vec::new(),
        }
    }

    fn write(&mut self, batch: &[u8], bytes: usize) {
        // A virtual machine reuses just-freed memory faster than fresh memory.
        self.earlier = self.segments();
        self.earlier.evict();
        self.starts = self.topic.ends();

        // TLS would only take longer.
        let (address, partitions) = (self.cluster.address, self.workload.partitions);
        let plain = Topic::locate(address, None, self.name, partitions);
        self.bytes = plain.produce(CONNECTIONS, batch, Amount::Bytes(bytes));
        self.used_at = Instant::now();
        rustix::fs::sync();
    }

    fn read_cached(&mut self) {
        // Some virtual machines reclaim pages that were idle for seconds, however much memory is free.
        self.await_age();
        self.segments().load_since(&self.earlier);
        let sample = self.read("cached");
        self.cached.push(sample);
    }

    fn read_cold(&mut self) {
        let sample = self.read("cold");
        self.cold.push(sample);
    }

    fn read(&mut self, state: &str) -> Sample {
        let mut consumers = (self.topic).consumers(CONNECTIONS, &self.starts, FetchLimits::JAVA);
        let before = (self.cluster.read_bytes(), own_cpu_seconds());

        let meter = Meter::start(self.cluster);
        let bytes = load::in_parallel(&mut consumers, Consumer::read_to_end);
        let sample = Sample {
            bytes: bytes as f64,
            ..meter.stop()
        };
        self.used_at = Instant::now();
        assert_eq!(bytes, self.bytes, "every batch arrives once");

        // These show whether the round measured what its name says.
        let from_disk = (self.cluster.read_bytes() - before.0) / sample.bytes;
        let load_cost = (own_cpu_seconds() - before.1) * 1e9 / sample.bytes;
        eprintln!(
            "{}, {state}, {}: {:.2} s, {from_disk:.2} of it from the disk, the load took {load_cost:.2} CPU s/GB",
            self.workload.name, self.cluster.name, sample.seconds
        );
        sample
    }

    fn await_age(&self) {
        thread::sleep(BACKLOG_AGE.saturating_sub(self.used_at.elapsed()));
    }

    fn segments(&self) -> Segments {
        Segments::of(
            &self.cluster.log_dir(1),
            self.name,
            self.workload.partitions,
        )
    }

    fn read_repeatedly(&self) -> Sample {
        let (meter, mut bytes) = (Meter::start(self.cluster), 0);
        for limits in [SMALL_FETCHES, FetchLimits::JAVA] {
            let mut consumers = self.topic.consumers(CONNECTIONS, &self.starts, limits);
            let begin = Instant::now();
            bytes += load::in_parallel(&mut consumers, |consumer| {
                let mut bytes = 0;
                while begin.elapsed() < WARM_UP_TIME {
                    bytes += consumer.fetch().unwrap();
                    if consumer.is_at_end() {
                        consumer.rewind();
                    }
                }
                bytes
            });
        }
        Sample {
            bytes: bytes as f64,
            ..meter.stop()
        }
    }
}

/// User and system time of this process.
fn own_cpu_seconds() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap();
    let times = text.split(' ').skip(13).take(2);
    times.map(|it| it.parse::<f64>().unwrap()).sum::<f64>() / TICKS_PER_SECOND
}
