//! Compares what the nodes read from files with what they deliver.

use std::ops::RangeInclusive;

use crate::nodes::Cluster;

/// One read to verify a byte and one `sendfile`, and a tenth more for indexes and headers.
const RATIO_MAX: f64 = 2.2;

/// Below this range the records were cached after all, and the case shows nothing.
const COLD_RATIOS: RangeInclusive<f64> = 0.8..=1.2;

/// A pass of the cleaner reads the new bytes for their keys, and then the whole log. By default it waits until half of that is new.
const CLEANER_READS_PER_BYTE: f64 = 3.0;

/// Byte counts of all nodes of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reads {
    /// With `read`, `pread` and `sendfile`, cached or not, and without the scrub's. Linux does not count a socket's `recv` here.
    read: f64,
    /// What the disk delivered. Only this shows a read-ahead that nobody needed.
    from_disk: f64,
    /// Fetch and ShareFetch responses, to followers and links too.
    pub(crate) delivered: f64,
}

impl Reads {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        // The metrics come second, so that they have the responses that were being read meanwhile.
        let [read, from_disk] = ["rchar", "read_bytes"].map(|it| cluster.io_count(it));
        let [fetched, shared, scrubbed] = cluster.metrics([
            "seedlog_response_bytes_total{api=\"Fetch\"}",
            "seedlog_response_bytes_total{api=\"ShareFetch\"}",
            "seedlog_scrub_bytes_total",
        ]);
        Self {
            read: read - scrubbed,
            from_disk,
            delivered: fetched + shared,
        }
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            read: self.read - before.read,
            from_disk: self.from_disk - before.from_disk,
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

/// Checks a read of records that were not cached: the disk must have delivered them, and little else.
pub(crate) fn check_cold(reads: Reads) -> String {
    let ratio = reads.from_disk / reads.delivered;
    assert!(COLD_RATIOS.contains(&ratio), "from the disk: x{ratio:.2}");
    format!("{}, from the disk x{ratio:.2}", check(&[("read", reads)]))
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
