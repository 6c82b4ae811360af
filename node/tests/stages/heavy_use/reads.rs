//! Compares what the nodes read from files with what they deliver.

use crate::nodes::Cluster;

/// One read to verify a byte and one `sendfile`, and a tenth more for indexes and headers.
const RATIO_MAX: f64 = 2.2;

/// A pass of the cleaner reads the new bytes for their keys, and then the whole log. By default it waits until half of that is new.
const CLEANER_READS_PER_BYTE: f64 = 3.0;

/// Byte counts of all nodes of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reads {
    /// Without the scrub's.
    read: f64,
    /// Fetch and ShareFetch responses, to followers and links too.
    pub(crate) delivered: f64,
}

impl Reads {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        // The metrics come second, so that they have the responses that were being read meanwhile.
        let read = cluster.read_bytes();
        let [fetched, shared, scrubbed] = cluster.metrics([
            "seedlog_response_bytes_total{api=\"Fetch\"}",
            "seedlog_response_bytes_total{api=\"ShareFetch\"}",
            "seedlog_scrub_bytes_total",
        ]);
        Self {
            read: read - scrubbed,
            delivered: fetched + shared,
        }
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            read: self.read - before.read,
            delivered: self.delivered - before.delivered,
        }
    }

    /// Takes off what the cleaner may read if the replicas of compacted topics got `written` bytes. No metric counts that.
    pub(crate) fn without_cleaner(self, written: f64) -> Self {
        Self {
            read: (self.read - CLEANER_READS_PER_BYTE * written).max(0.0),
            ..self
        }
    }

    fn ratio(self) -> f64 {
        self.read / self.delivered
    }
}

/// Checks the ratio of each named measurement, and returns a summary of all.
pub(crate) fn check(measurements: &[(&str, Reads)]) -> String {
    let summary =
        Vec::from_iter(measurements.iter().map(|(what, it)| {
            format!("{what} x{:.2} of {:.0} MB", it.ratio(), it.delivered / 1e6)
        }));
    let summary = summary.join(", ");
    let is_thrifty = measurements.iter().all(|(_, it)| it.ratio() <= RATIO_MAX);
    assert!(is_thrifty, "wasted reads: {summary}");
    summary
}
