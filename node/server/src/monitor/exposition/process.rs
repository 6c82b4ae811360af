//! The metrics that Prometheus's own libraries report for a process, under their usual names.

use std::{fmt, fs, time::Duration};

use prometheus_client::{
    collector::Collector, encoding::DescriptorEncoder, metrics::counter::ConstCounter,
};
use rustix::{
    param::{clock_ticks_per_second, page_size},
    process::{Resource, getrlimit},
    time::{ClockId, clock_gettime},
};

use super::Writer;

// Positions in /proc/self/stat, counted from the field after the program's name.
const THREADS: usize = 17;
const START_TICKS: usize = 19;
const VIRTUAL_BYTES: usize = 20;
const RESIDENT_PAGES: usize = 21;

#[derive(Debug)]
pub(super) struct Process;

impl Collector for Process {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Writer(encoder);
        let cpu = ConstCounter::new(cpu_time(ClockId::ProcessCPUTime).as_secs_f64());
        out.single("cpu_seconds", "User and system CPU time", &cpu)?;

        // Only Linux has /proc.
        let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let fields = stat.rsplit_once(')').unwrap_or_default().1;
        let field = |at: usize| -> Option<u64> { fields.split_whitespace().nth(at)?.parse().ok() };
        let started = field(START_TICKS).map(|ticks| ticks / clock_ticks_per_second());
        let descriptors = fs::read_dir("/proc/self/fd").ok();

        let gauges = [
            (
                "resident_memory_bytes",
                "Resident memory",
                field(RESIDENT_PAGES).map(|pages| pages * page_size() as u64),
            ),
            (
                "virtual_memory_bytes",
                "Virtual memory",
                field(VIRTUAL_BYTES),
            ),
            ("threads", "Threads", field(THREADS)),
            (
                "open_fds",
                "Open file descriptors",
                descriptors.map(|it| it.count() as u64),
            ),
            (
                "max_fds",
                "The limit of file descriptors",
                getrlimit(Resource::Nofile).current,
            ),
            (
                "start_time_seconds",
                "The start, since the Unix epoch",
                started.zip(boot_time()).map(|(after, boot)| boot + after),
            ),
        ];
        gauges.into_iter().try_for_each(|(name, help, value)| {
            value.map_or(Ok(()), |value| out.gauge(name, help, value))
        })
    }
}

pub(crate) fn cpu_time(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}

fn boot_time() -> Option<u64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines()
        .find_map(|line| line.strip_prefix("btime ")?.parse().ok())
}
