//! The prefix of a log that may be deleted, computed from the intended configs, its batches, true time and DeleteRecords requests.
//!
//! The bound is per batch and ignores segments, so it does not depend on where a broker rolls them. Batches that were
//! truncated or written by a deposed leader still count, which can only raise it.

use std::collections::{BTreeMap, btree_map::Entry};

use seedlog_core::config::OverrideMap;

use super::{ReferenceModel, setting::Setting};
use crate::{batch::HEADER, history::PartitionRef, time::SimTime};

/// The bit of a batch's attributes.
const LOG_APPEND_TIME: i64 = 1 << 3;

/// Negative limits are unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Retention {
    ms: i64,
    bytes: i64,
}

impl Retention {
    const FOREVER: Self = Self { ms: -1, bytes: -1 };

    pub(super) fn of(topic: &OverrideMap, broker: &OverrideMap) -> Self {
        let number = |configs: &OverrideMap, name: &str| configs.get(name)?.parse::<i64>().ok();
        let policy = topic
            .get("cleanup.policy")
            .or_else(|| broker.get("log.cleanup.policy"));
        if policy.is_some_and(|policy| !policy.contains("delete")) {
            return Self::FOREVER;
        }
        let times = [
            (topic, "retention.ms", 1),
            (broker, "log.retention.ms", 1),
            (broker, "log.retention.minutes", 60_000),
            (broker, "log.retention.hours", 3_600_000),
        ];
        let ms = times
            .into_iter()
            .find_map(|(configs, name, unit)| Some(number(configs, name)?.saturating_mul(unit)));
        let bytes =
            number(topic, "retention.bytes").or_else(|| number(broker, "log.retention.bytes"));
        Self {
            ms: ms.unwrap_or(7 * 86_400_000),
            bytes: bytes.unwrap_or(-1),
        }
    }

    /// Takes each limit from the side that keeps more.
    pub(super) fn max_of(self, other: Self) -> Self {
        let longer = |a: i64, b: i64| if a < 0 || b < 0 { -1 } else { a.max(b) };
        Self {
            ms: longer(self.ms, other.ms),
            bytes: longer(self.bytes, other.bytes),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    end: i64,
    bytes: i64,
    timestamp: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Deletion {
    /// By node.
    retention: BTreeMap<usize, Setting<Retention>>,
    /// Batches that reach past `bound`, by base offset, leader epoch and checksum.
    retained: BTreeMap<(i64, i64, i64), Batch>,
    bytes: i64,
    pub(super) bound: i64,
    /// The highest log end that any replica ever had.
    pub(super) end: i64,
    pub(super) uploads: super::uploads::Uploads,
}

impl Deletion {
    pub(super) fn configure(&mut self, node: usize, retention: Retention, metadata_end: i64) {
        self.retention
            .entry(node)
            .or_insert_with(|| Setting::new(retention))
            .change(retention, metadata_end);
    }

    /// A batch that the broker stamps is no older than `earliest_ms`, whatever its timestamp says.
    fn append(&mut self, header: &[u8; HEADER], earliest_ms: i64) {
        let field = |at: usize, len: usize| {
            header[at..at + len]
                .iter()
                .fold(0, |value, byte| value << 8 | i64::from(*byte))
        };
        let (base, timestamp) = (field(0, 8), field(35, 8));
        let is_stamped = timestamp < 0 || field(21, 2) & LOG_APPEND_TIME != 0;
        let batch = Batch {
            end: base + field(23, 4) + 1,
            bytes: field(8, 4) + 12,
            timestamp: if is_stamped {
                timestamp.max(earliest_ms)
            } else {
                timestamp
            },
        };
        self.end = self.end.max(batch.end);
        if batch.end > self.bound
            && let Entry::Vacant(entry) = self.retained.entry((base, field(12, 4), field(17, 4)))
        {
            entry.insert(batch);
            self.bytes += batch.bytes;
        }
    }

    /// Applies any retention config that may be in effect on a node that has read the metadata log up to `metadata_end`.
    fn expire(&mut self, node: usize, metadata_end: i64, now_ms: i64) {
        while let Some(setting) = self.retention.get(&node) {
            let is_due = |batch: &&Batch| {
                setting.possible(metadata_end).any(|limit| {
                    (0..now_ms - batch.timestamp).contains(&limit.ms)
                        || (0..=self.bytes - batch.bytes).contains(&limit.bytes)
                })
            };
            let first = self
                .retained
                .iter()
                .take_while(|((base, ..), _)| *base <= self.bound);
            let Some(batch) = first.map(|(_, batch)| batch).find(is_due) else {
                return;
            };
            self.allow(batch.end);
        }
    }

    fn allow(&mut self, offset: i64) {
        self.bound = self.bound.max(offset);
        self.uploads.see_deletable(self.bound);
        let below = self.retained.range(..(offset, 0, 0));
        let deleted: Vec<_> = below
            .filter(|(_, batch)| batch.end <= offset)
            .map(|(key, _)| *key)
            .collect();
        for key in deleted {
            self.bytes -= self.retained.remove(&key).map_or(0, |batch| batch.bytes);
        }
    }
}

/// The retention configs of all partitions, as one node had them at some time.
#[derive(Clone, Debug)]
pub(crate) struct RetentionConfigs(Vec<Vec<Retention>>);

impl ReferenceModel {
    /// Returns the retention configs that a copy of a node's metadata may have now.
    pub(crate) fn retention_configs(&self, node: usize) -> RetentionConfigs {
        let end = self.health.of(node).metadata_end;
        let of = |deletion: &Deletion| {
            let setting = deletion.retention.get(&node).into_iter();
            setting.flat_map(|it| it.possible(end)).collect()
        };
        RetentionConfigs(self.partitions.iter().map(|it| of(&it.deletion)).collect())
    }

    /// The operator has brought old metadata back, and with it the retention of that time.
    pub(crate) fn restore_retention(&mut self, node: usize, configs: &RetentionConfigs) {
        for (state, configs) in self.partitions.iter_mut().zip(&configs.0) {
            for config in configs {
                state.deletion.configure(node, *config, i64::MAX);
            }
        }
    }

    /// Returns the offset below which retention or a DeleteRecords request allows records to be deleted.
    pub(crate) fn deletable(&self, partition_ref: PartitionRef) -> i64 {
        self.partitions[partition_ref.0].deletion.bound
    }

    /// A node submits the write of a batch.
    pub(crate) fn see_append(
        &mut self,
        node: usize,
        partition_ref: PartitionRef,
        batch: &[u8],
        at: SimTime,
    ) {
        self.partitions[partition_ref.0]
            .replicas
            .batches
            .see_append(node, batch);
        let header = batch.first_chunk().expect("a batch has a header");
        let deletion = &mut self.partitions[partition_ref.0].deletion;
        let clocks = self.health.clocks;
        deletion.append(header, clocks.earliest_ms(at));
        deletion.expire(
            node,
            self.health.of(node).metadata_end,
            clocks.latest_ms(at),
        );
    }

    /// A node's timer fires, so it may run retention.
    pub(crate) fn see_timer(&mut self, node: usize, at: SimTime) {
        let now_ms = self.health.clocks.latest_ms(at);
        for state in &mut self.partitions {
            state
                .deletion
                .expire(node, self.health.of(node).metadata_end, now_ms);
        }
    }

    /// A DeleteRecords request reaches a broker; -1 stands for the high watermark.
    pub(crate) fn see_delete_records(&mut self, partition_ref: PartitionRef, offset: i64) {
        let deletion = &mut self.partitions[partition_ref.0].deletion;
        if offset <= deletion.end {
            deletion.allow(if offset == -1 { deletion.end } else { offset });
        }
    }

    /// A replica reports its log start. Only the part that the model allows counts as deleted.
    pub(super) fn see_start(&mut self, partition_ref: PartitionRef, start: i64) {
        let state = &mut self.partitions[partition_ref.0];
        state.start = state.start.max(start.min(state.deletion.bound));
        let uploads = &mut state.deletion.uploads;
        uploads.local_start = uploads.local_start.max(start.min(uploads.end));
    }

    /// The scenario has moved an empty partition to an offset.
    pub(crate) fn start_at(&mut self, partition_ref: PartitionRef, offset: i64) {
        let deletion = &mut self.partitions[partition_ref.0].deletion;
        (deletion.end, deletion.uploads.committed_start) = (offset, offset);
        self.see_delete_records(partition_ref, offset);
        self.see_start(partition_ref, offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{ValueId, encode};

    /// Three batches of 76 bytes and one record, with timestamps 100, 300 and 200.
    fn log(ms: i64, bytes: i64) -> Deletion {
        let mut deletion = Deletion::default();
        deletion.configure(0, Retention { ms, bytes }, 0);
        for (base, timestamp) in [(0, 100), (1, 300), (2, 200)] {
            let mut header: [u8; HEADER] =
                *encode(&[ValueId(0)], 0, timestamp).first_chunk().unwrap();
            header[7] = base;
            // The leader's write and a follower's.
            deletion.append(&header, 0);
            deletion.append(&header, 0);
        }
        deletion
    }

    #[test]
    fn only_an_expired_or_excess_prefix_may_be_deleted() {
        for (ms, bytes, now, bound) in [
            (-1, -1, 999, 0),
            (50, -1, 150, 0),
            (50, -1, 151, 1),
            (50, -1, 350, 1),
            (50, -1, 351, 3),
            (-1, 153, 0, 0),
            (-1, 152, 0, 1),
            (-1, 0, 0, 3),
        ] {
            let mut deletion = log(ms, bytes);
            deletion.expire(0, 0, now);
            assert_eq!(deletion.bound, bound, "{ms} ms, {bytes} bytes at {now}");
        }
    }

    #[test]
    fn a_broker_with_a_clock_behind_cannot_age_a_batch() {
        let mut deletion = Deletion::default();
        deletion.configure(0, Retention { ms: 50, bytes: -1 }, 0);
        let mut header: [u8; HEADER] = *encode(&[ValueId(0)], 0, 100).first_chunk().unwrap();
        header[22] |= LOG_APPEND_TIME as u8;
        // The leader's write, and a follower's that comes later.
        deletion.append(&header, 900);
        deletion.append(&header, 990);
        for (now, bound) in [(950, 0), (951, 1)] {
            deletion.expire(0, 0, now);
            assert_eq!(deletion.bound, bound);
        }
    }

    #[test]
    fn an_old_limit_ends_when_the_node_has_read_the_change() {
        let mut deletion = log(50, -1);
        deletion.configure(0, Retention::FOREVER, 10);
        deletion.expire(0, 10, 999);
        assert_eq!(deletion.bound, 0);
        deletion.expire(0, 9, 999);
        assert_eq!(deletion.bound, 3);
    }
}
