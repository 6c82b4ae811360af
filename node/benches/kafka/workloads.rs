//! The workloads and their metrics.

use crate::sample::Sample;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Flush {
    Never,
    Always,
}

/// The flush policies of Seedlog and Kafka in one comparison.
pub(crate) struct Policy {
    pub(crate) name: &'static str,
    pub(crate) flush: [Flush; 2],
}

const NO_FSYNC: Policy = Policy {
    name: "no fsync",
    flush: [Flush::Never; 2],
};
const FSYNC: Policy = Policy {
    name: "both fsync",
    flush: [Flush::Always; 2],
};
const DEFAULTS: Policy = Policy {
    name: "defaults",
    flush: [Flush::Always, Flush::Never],
};

pub(crate) struct Metric {
    pub(crate) unit: &'static str,
    pub(crate) of: fn(&Sample) -> f64,
}

pub(crate) const THROUGHPUT: Metric = Metric {
    unit: "MB/s",
    of: |sample| sample.bytes / 1e6 / sample.seconds,
};
pub(crate) const DISK_SHARE: Metric = Metric {
    unit: "% of disk",
    of: |sample| 100.0 * (THROUGHPUT.of)(sample) / sample.disk_rate.unwrap(),
};
const CPU: Metric = Metric {
    unit: "CPU s/GB",
    of: |sample| sample.cpu_per_unit() * 1e9,
};
/// For workloads with records of 100 bytes.
const CPU_PER_RECORD: Metric = Metric {
    unit: "CPU µs/record",
    of: |sample| sample.cpu_per_unit() * 100.0 * 1e6,
};
const LOOKUPS: Metric = Metric {
    unit: "lookups/ms",
    of: |sample| sample.lookups / 1e3 / sample.seconds,
};
const CPU_PER_LOOKUP: Metric = Metric {
    unit: "CPU µs/lookup",
    of: |sample| sample.cpu_per_unit() * 1e6,
};
const RSS: Metric = Metric {
    unit: "RSS MiB",
    of: |sample| sample.rss_mib,
};
const P50: Metric = Metric {
    unit: "p50 ms",
    of: |sample| sample.quantile(0.5),
};
const P99: Metric = Metric {
    unit: "p99 ms",
    of: |sample| sample.quantile(0.99),
};
const P999: Metric = Metric {
    unit: "p99.9 ms",
    of: |sample| sample.quantile(0.999),
};

/// What the clients do. All but the first use the raw load, with which the broker is the limit.
#[derive(Clone, Copy)]
pub(crate) enum Load {
    FranzGo,
    Produce { batch_kib: usize },
    Backlog { batch_kib: usize },
    Lookups,
}

pub(crate) struct Workload {
    pub(crate) name: &'static str,
    pub(crate) load: Load,
    /// Also the replication factor.
    pub(crate) brokers: i16,
    pub(crate) partitions: i32,
    pub(crate) uses_tls: bool,
    /// Flags of the load generator.
    pub(crate) flags: &'static [&'static str],
    /// Flags that send more requests of the same kind, if the workload has too few to warm a JVM.
    pub(crate) warm_up_flags: Option<&'static [&'static str]>,
    pub(crate) policies: &'static [Policy],
    pub(crate) metrics: &'static [Metric],
}

pub(crate) const BASE: Workload = Workload {
    name: "",
    load: Load::FranzGo,
    brokers: 1,
    partitions: 6,
    uses_tls: false,
    flags: &[],
    warm_up_flags: None,
    policies: &[DEFAULTS],
    metrics: &[THROUGHPUT, CPU],
};

impl Workload {
    /// Whether franz-go produces as fast as it can, which is its mode unless a flag sets another.
    pub(crate) fn saturates_writes(&self) -> bool {
        !self.flags.iter().any(|flag| flag.starts_with("-mode="))
    }
}

/// Release 0.4.0, as a baseline, does not verify what it wrote in the last two seconds.
pub(crate) const ONE_CONSUMER: Workload = Workload {
    name: "Consume",
    flags: &["-mode=consume", "-age=2s"],
    warm_up_flags: Some(&["-mode=consume", "-consumers=3", "-fetch=20000"]),
    ..BASE
};
pub(crate) const THREE_CONSUMERS: Workload = Workload {
    name: "Consume, three consumers",
    flags: &["-mode=consume", "-age=2s", "-consumers=3"],
    ..ONE_CONSUMER
};
const FIXED_RATE: Workload = Workload {
    name: "Latency at 2,000 records/s",
    flags: &["-mode=latency"],
    metrics: &[P50, P99, P999, CPU],
    ..BASE
};

const fn produce(name: &'static str, partitions: i32, batch_kib: usize) -> Workload {
    Workload {
        name,
        load: Load::Produce { batch_kib },
        partitions,
        ..BASE
    }
}

const fn backlog(name: &'static str, partitions: i32, batch_kib: usize) -> Workload {
    Workload {
        name,
        load: Load::Backlog { batch_kib },
        partitions,
        ..BASE
    }
}

pub(crate) const WORKLOADS: &[Workload] = &[
    Workload {
        policies: &[DEFAULTS, FSYNC, NO_FSYNC],
        metrics: &[THROUGHPUT, DISK_SHARE, CPU],
        ..produce("raw produce, 6 partitions, 16 KiB", 6, 16)
    },
    produce("raw produce, 100 partitions, 16 KiB", 100, 16),
    produce("raw produce, 1,000 partitions, 16 KiB", 1000, 16),
    produce("raw produce, 6 partitions, 256 KiB", 6, 256),
    backlog("raw backlog, 6 partitions, 16 KiB", 6, 16),
    backlog("raw backlog, 6 partitions, 256 KiB", 6, 256),
    backlog("raw backlog, 100 partitions, 16 KiB", 100, 16),
    backlog("raw backlog, 100 partitions, 256 KiB", 100, 256),
    backlog("raw backlog, 1,000 partitions, 16 KiB", 1000, 16),
    backlog("raw backlog, 1,000 partitions, 256 KiB", 1000, 256),
    Workload {
        uses_tls: true,
        ..backlog("raw TLS backlog", 6, 16)
    },
    Workload {
        name: "raw lookups by time",
        load: Load::Lookups,
        partitions: 100,
        metrics: &[LOOKUPS, CPU_PER_LOOKUP],
        ..BASE
    },
    Workload {
        name: "Produce, 6 partitions",
        ..BASE
    },
    Workload {
        name: "Produce, 100 partitions",
        partitions: 100,
        ..BASE
    },
    Workload {
        name: "Produce, 100-byte records",
        flags: &["-size=100"],
        metrics: &[THROUGHPUT, CPU, RSS],
        ..BASE
    },
    Workload {
        name: "Produce, lz4",
        flags: &["-codec=lz4"],
        ..BASE
    },
    Workload {
        name: "Produce, zstd",
        flags: &["-codec=zstd"],
        ..BASE
    },
    Workload {
        name: "Produce, TLS",
        uses_tls: true,
        ..BASE
    },
    ONE_CONSUMER,
    THREE_CONSUMERS,
    Workload {
        name: "Accept in a share group",
        flags: &["-mode=share", "-size=100"],
        metrics: &[THROUGHPUT, CPU_PER_RECORD],
        ..BASE
    },
    FIXED_RATE,
    Workload {
        name: "End to end at 20 MB/s",
        flags: &["-mode=mixed"],
        metrics: &[P50, P99, CPU],
        ..BASE
    },
    Workload {
        name: "Transaction",
        partitions: 2,
        flags: &["-mode=commit"],
        metrics: &[P50],
        ..BASE
    },
    Workload {
        name: "Produce, 1,000 partitions",
        partitions: 1000,
        ..BASE
    },
    Workload {
        brokers: 3,
        ..produce("raw produce, three brokers", 6, 16)
    },
    Workload {
        name: "Latency at 2,000 records/s, three brokers",
        brokers: 3,
        ..FIXED_RATE
    },
];
