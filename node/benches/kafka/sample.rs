//! The result of one round, and the meter that takes the brokers' part of it.

use std::{collections::BTreeMap, path::PathBuf, time::Instant};

use crate::cluster::{Cluster, TICKS_PER_SECOND};

#[derive(Default)]
pub(crate) struct Sample {
    /// With franz-go, of record values before compression. With the raw load, of whole batches.
    pub(crate) bytes: f64,
    pub(crate) seconds: f64,
    pub(crate) rss_mib: f64,
    pub(crate) requests: f64,
    pub(crate) lookups: f64,
    /// The share of the CPU time that the JVM spent compiling.
    pub(crate) compiler_share: f64,
    /// The MB/s of the disk alone in the same round, divided among the brokers that share it.
    pub(crate) disk_rate: Option<f64>,
    pub(crate) cpu_seconds: f64,
    /// Latencies in ascending order.
    pub(crate) millis: Vec<f64>,
}

impl Sample {
    /// CPU seconds per byte, per lookup or per timed operation.
    pub(crate) fn cpu_per_unit(&self) -> f64 {
        self.cpu_seconds / self.bytes.max(self.lookups).max(self.millis.len() as f64)
    }

    pub(crate) fn max_millis(&self) -> f64 {
        self.millis[self.millis.len() - 1]
    }

    pub(crate) fn quantile(&self, share: f64) -> f64 {
        self.millis[(self.millis.len() as f64 * share) as usize]
    }
}

pub(crate) struct Meter<'a> {
    cluster: &'a Cluster,
    cpu_seconds: f64,
    compiler_seconds: f64,
    thread_seconds: BTreeMap<PathBuf, f64>,
    begin: Instant,
}

impl<'a> Meter<'a> {
    pub(crate) fn start(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            cpu_seconds: cluster.cpu_seconds(),
            compiler_seconds: cluster.compiler_seconds(),
            thread_seconds: cluster.thread_seconds(),
            begin: Instant::now(),
        }
    }

    /// Returns a sample without the client's counts.
    pub(crate) fn stop(self) -> Sample {
        let seconds = self.begin.elapsed().as_secs_f64();
        let cpu_seconds = self.cpu_seconds();
        let compiler_seconds = self.cluster.compiler_seconds() - self.compiler_seconds;
        Sample {
            seconds,
            cpu_seconds,
            compiler_share: compiler_seconds / cpu_seconds,
            rss_mib: self.cluster.rss_mib(),
            ..Sample::default()
        }
    }

    fn cpu_seconds(&self) -> f64 {
        let threads = self.cluster.thread_seconds().into_iter();
        let of_threads: f64 = threads
            .map(|(thread, now)| now - self.thread_seconds.get(&thread).unwrap_or(&0.0))
            .sum();

        // That sum lacks the threads that have exited. A process's time has them, but its two parts are each rounded to a tick.
        let rounding = 2.0 * self.cluster.pids().len() as f64 / TICKS_PER_SECOND;
        of_threads.max(self.cluster.cpu_seconds() - self.cpu_seconds - rounding)
    }
}
