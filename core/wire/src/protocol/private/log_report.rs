//! The log summary that a replica of a leaderless partition reports, and the comparison of two such logs.

use bytes::{Buf, BufMut, Bytes};

use super::Payload;
use crate::ids::{Epoch, Offset};

/// A log is never found to contain records from before its last this many leader epochs.
const EPOCHS_MAX: usize = 256;
const EPOCH_BYTES: usize = 12;

/// One replica's log, which cannot change until the partition has a leader again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The leaderless epoch.
    pub leader_epoch: Epoch,
    pub start: Offset,
    pub end: Offset,
    /// A lower bound: after a restart it comes from a checkpoint.
    pub high_watermark: Offset,
    /// Whether the replica fsynced every record before acknowledging it.
    pub is_durable: bool,
    /// The leader epoch cache.
    pub epochs: Vec<(Epoch, Offset)>,
}

impl Payload for LogReport {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        data.put_i32(self.leader_epoch.0);
        for offset in [self.start, self.end, self.high_watermark] {
            data.put_i64(offset);
        }
        data.put_u8(self.is_durable.into());
        for (epoch, start) in &self.epochs[self.epochs.len().saturating_sub(EPOCHS_MAX)..] {
            data.put_i32(epoch.0);
            data.put_i64(*start);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let mut report = Self {
            leader_epoch: Epoch(data.try_get_i32().ok()?),
            start: data.try_get_i64().ok()?,
            end: data.try_get_i64().ok()?,
            high_watermark: data.try_get_i64().ok()?,
            is_durable: data.try_get_u8().ok()? == 1,
            epochs: Vec::new(),
        };
        if data.len() > EPOCHS_MAX * EPOCH_BYTES {
            return None;
        }
        while data.has_remaining() {
            let epoch = Epoch(data.try_get_i32().ok()?);
            report.epochs.push((epoch, data.try_get_i64().ok()?));
        }
        [0, report.start, report.high_watermark, report.end]
            .is_sorted()
            .then_some(report)
    }
}

impl LogReport {
    /// Returns the leader epoch of the record before `end`.
    pub fn epoch_before(&self, end: Offset) -> Option<Epoch> {
        let entry = self.epochs.iter().rfind(|(_, start)| *start < end);
        entry.map(|(epoch, _)| *epoch)
    }

    /// Returns the latest epoch, including one that the replica led without appending.
    pub fn latest_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// Returns whether this log has, or has deleted, all of `other` below `end`. Logs that agree on the epoch of one offset
    /// agree on everything before it.
    pub fn contains_up_to(&self, other: &Self, end: Offset) -> bool {
        let is_deleted = end <= self.start.max(other.start);
        let epoch = other.epoch_before(end);
        end <= self.end && (is_deleted || epoch.is_some() && self.epoch_before(end) == epoch)
    }

    pub fn contains(&self, other: &Self) -> bool {
        self.contains_up_to(other, other.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(epochs: &[(i32, Offset)], end: Offset) -> LogReport {
        let start = epochs.first().map_or(end, |(_, start)| *start);
        LogReport {
            leader_epoch: Epoch(9),
            start,
            end,
            high_watermark: start,
            is_durable: true,
            epochs: epochs.iter().map(|(id, at)| (Epoch(*id), *at)).collect(),
        }
    }

    #[test]
    fn log_contains_its_prefixes_and_no_diverged_log() {
        let whole = log(&[(1, 10), (3, 50)], 80);
        for (other, expected) in [
            (log(&[(1, 0), (3, 50)], 80), true),
            (log(&[(1, 0)], 50), true),
            (log(&[(1, 0), (2, 40)], 40), true),
            (log(&[(0, 0)], 10), true),
            (log(&[], 0), true),
            (log(&[(1, 0)], 51), false),
            (log(&[(1, 0), (2, 40)], 45), false),
            (log(&[(1, 0), (3, 50)], 81), false),
            (log(&[], 81), false),
        ] {
            assert_eq!(whole.contains(&other), expected, "{other:?}");
        }
    }

    #[test]
    fn malformed_report_is_rejected() {
        let report = log(&[(1, 2)], 3);
        let data = report.encode();

        assert_eq!(LogReport::decode(data.clone()), Some(report));
        for len in (0..data.len()).filter(|len| *len != 29) {
            assert_eq!(LogReport::decode(data.slice(..len)), None);
        }
        assert_eq!(LogReport::decode(log(&[(1, 5)], 3).encode()), None);
    }

    #[test]
    fn long_epoch_cache_is_reported_from_its_end() {
        let epochs: Vec<_> = (0..1_000).map(|at| (at, Offset::from(at))).collect();
        let report = LogReport::decode(log(&epochs, 1_000).encode()).unwrap();
        assert_eq!(report.epochs.len(), EPOCHS_MAX);
        assert!(report.contains(&log(&epochs[..900], 900)));
        assert!(!report.contains(&log(&epochs[..5], 5)));
    }
}
