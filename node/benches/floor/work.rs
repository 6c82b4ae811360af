//! The benchmark's workloads and options.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Produce without an fsync.
    Produce,
    /// Produce round-robin to many partitions, acknowledged after the fsync.
    Durable { partitions: usize },
    /// Fetch from the log start, at most `chunk` bytes per response.
    Fetch { chunk: usize },
}

impl Work {
    /// Returns how many bytes one run moves.
    pub(crate) const fn bytes(self, plan: &Plan) -> u64 {
        match self {
            Self::Produce => plan.bytes,
            // A flush takes about as long as writing some hundred batches.
            Self::Durable { .. } => plan.bytes / 8,
            Self::Fetch { .. } => plan.bytes * 2,
        }
    }

    /// Kafka's clients keep five requests in flight per connection.
    pub(crate) fn in_flight(self) -> usize {
        match self {
            Self::Produce => 5,
            Self::Durable { partitions } => partitions.clamp(5, 128),
            Self::Fetch { .. } => 1,
        }
    }

    pub(crate) const fn partitions(self) -> usize {
        match self {
            Self::Produce | Self::Fetch { .. } => 1,
            Self::Durable { partitions } => partitions,
        }
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Produce => f.write_str("produce, answered when written"),
            Self::Durable { partitions } => {
                write!(
                    f,
                    "produce to {partitions} partitions, answered when flushed"
                )
            }
            Self::Fetch { chunk } => write!(f, "fetch, {} KiB at a time", chunk >> 10),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) rounds: usize,
    pub(crate) bytes: u64,
    pub(crate) request_bytes: usize,
    pub(crate) tls_request_bytes: Vec<usize>,
    /// The partition counts of the durable workload.
    pub(crate) partitions: Vec<usize>,
    /// The partition count of the failover workload.
    pub(crate) failover: usize,
    /// The number of extra idle connections.
    pub(crate) idle: usize,
    /// The largest ratio to the floor that passes.
    pub(crate) gate: Option<f64>,
    names: Vec<String>,
}

impl Plan {
    pub(crate) fn from_arguments() -> Self {
        let mut plan = Self {
            rounds: std::env::var("SEEDLOG_BENCH_ROUNDS").map_or(7, |it| it.parse().unwrap()),
            bytes: 512 << 20,
            request_bytes: 16 << 10,
            tls_request_bytes: vec![16 << 10, 256 << 10],
            partitions: vec![1, 10, 100, 1000],
            failover: 1000,
            idle: 0,
            gate: None,
            names: Vec::new(),
        };
        let mut arguments = std::env::args().skip(1);
        while let Some(name) = arguments.next() {
            let mut number = || -> f64 {
                let value = arguments.next().unwrap_or_default();
                value.parse().expect("a number follows the option")
            };
            match name.as_str() {
                "--rounds" => plan.rounds = number() as usize,
                "--mebibytes" => plan.bytes = (number() as u64) << 20,
                "--request" => {
                    plan.request_bytes = number() as usize;
                    plan.tls_request_bytes = vec![plan.request_bytes];
                }
                "--partitions" => {
                    plan.partitions = vec![number() as usize];
                    plan.failover = plan.partitions[0];
                }
                "--idle" => plan.idle = number() as usize,
                "--gate" => plan.gate = Some(number()),
                // Cargo passes this to every benchmark.
                "--bench" => {}
                "produce" | "durable" | "fetch" | "fsync" | "loop" | "threads" | "tls"
                | "embedded" | "compaction" | "failover" | "quorum" | "turns" | "plans" => {
                    plan.names.push(name)
                }
                _ => panic!("unknown benchmark or option: {name}"),
            }
        }
        plan
    }

    /// Without names on the command line, every workload is selected.
    pub(crate) fn selects(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|selected| selected == name)
    }

    /// Returns the kinds of work that are compared with a floor.
    pub(crate) fn works(&self) -> Vec<Work> {
        let mut works = Vec::new();
        if self.selects("produce") {
            works.push(Work::Produce);
        }
        if self.selects("durable") {
            let partitions = self.partitions.iter();
            works.extend(partitions.map(|&partitions| Work::Durable { partitions }));
        }
        if self.selects("fetch") {
            works.extend([128 << 10, 1 << 20].map(|chunk| Work::Fetch { chunk }));
        }
        works
    }
}
