//! Writes keys and tombstones to a replicated compacted topic, and compares every replica with the [`Model`].
//!
//! An interrupted request does not end the audit, so one log lives through all faults of the run.

mod absence;
mod coordinators;
mod model;
mod reader;

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    protocol::ErrorCode,
};

use self::{
    absence::Absence,
    coordinators::Offsets,
    model::{Entry, Model},
    reader::{Snapshot, read},
};
use super::{
    Auditor,
    partition::Partition,
    script::{Step, Stop, expect_error, require, succeeded},
    topics,
    writes::CODECS,
};
use crate::{
    audit::{Audit, Basis},
    group::OFFSETS_TOPIC,
};

/// 50 days: more than the clock faults of a lossy run add up to, and less than most errors of a wrong clock or the age of the
/// records' timestamps.
const LONG_MS: &str = "4320000000";
const REUSED_KEYS: u8 = 24;

struct Writer<'a> {
    auditor: &'a mut Auditor,
    model: Model,
    offsets: Offsets,
    records: i64,
    last_key: u8,
    written_once: Vec<u8>,
    /// The number of records that each replica showed last.
    visible: BTreeMap<i32, usize>,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    auditor.basis = Basis::Unmodelled;
    let uses_coordinators = auditor.plan.audit == Audit::CoordinatorCompaction;
    let must_complete = auditor.plan.must_complete;
    let model = Model {
        tombstones_expire: auditor.stream.permille(600),
        ..Model::default()
    };
    auditor.name.push_str("-compacted");
    let (name, mut absence) = (auditor.name.clone(), Absence::default());
    let mut writer = Writer {
        auditor,
        model,
        offsets: Offsets::default(),
        records: 0,
        last_key: REUSED_KEYS,
        written_once: Vec::new(),
        visible: BTreeMap::new(),
    };
    if uses_coordinators {
        writer.create(OFFSETS_TOPIC).await?;
        writer.create("__transaction_state").await?;
    }
    writer.auditor.has_topic = true;
    writer.create(&name).await?;
    for _ in 0..if must_complete { 3 } else { 25 } {
        tolerate(writer.write().await)?;
        if uses_coordinators {
            tolerate(coordinators::transact(&mut writer).await)?;
            tolerate(writer.offsets.commit_and_check(writer.auditor).await)?;
        }
        if !must_complete {
            tolerate(absence.advance(writer.auditor).await)?;
        }
        writer
            .auditor
            .io
            .sleep(writer.auditor.stream.within(50..=2_000))
            .await;
        tolerate(writer.compare().await)?;
    }
    require(writer.model.end() > 0, "no write was acknowledged")?;
    // A tombstone's horizon has the clock of its replica, and passes by the majority's time.
    let awaits_horizon = must_complete && writer.model.tombstones_expire;
    let delay_ms = u64::from(awaits_horizon) * writer.auditor.plan.clock_spread_ms;
    let (mut polls, mut fewest) = (0, usize::MAX);
    while polls < 30 + delay_ms / 500 {
        if tolerate(writer.compare().await)? == Some(true) {
            return Ok(());
        }
        // A cleaner with a small offset map needs many passes, between those of other logs: only a standstill counts.
        let visible = writer.visible.values().sum();
        let has_shrunk = must_complete && visible < fewest;
        (polls, fewest) = (if has_shrunk { 0 } else { polls + 1 }, fewest.min(visible));
        writer.auditor.io.sleep(500).await;
    }
    require(false, "an idle log was not fully compacted")
}

fn tolerate<T>(step: Step<T>) -> Step<Option<T>> {
    match step {
        Err(Stop::Interrupted(_)) => Ok(None),
        other => other.map(Some),
    }
}

impl Writer<'_> {
    /// Retries, so that an early fault does not leave the run without a compacted topic.
    async fn create(&mut self, name: &str) -> Step {
        for _ in 0..if self.auditor.plan.must_complete {
            0
        } else {
            40
        } {
            if tolerate(self.try_create(name).await)?.is_some() {
                return Ok(());
            }
            self.auditor.io.sleep(500).await;
        }
        self.try_create(name).await
    }

    async fn try_create(&mut self, name: &str) -> Step {
        let factor = self.auditor.plan.nodes.min(3);
        let (min_isr, segment_bytes) = (
            factor.min(2).to_string(),
            self.auditor.draw(400, 2_000).to_string(),
        );
        let configs = [
            (
                "cleanup.policy",
                *self.auditor.stream.pick(&["compact", "compact,delete"]),
            ),
            ("retention.ms", "-1"),
            ("flush.messages", "1"),
            ("min.insync.replicas", &min_isr),
            ("internal.segment.bytes", &segment_bytes),
            ("index.interval.bytes", "100"),
            ("max.compaction.lag.ms", "2000"),
            (
                "delete.retention.ms",
                if self.model.tombstones_expire {
                    "2000"
                } else {
                    LONG_MS
                },
            ),
        ];
        let broker = self.auditor.any_broker().await?;
        let code =
            topics::create(&broker, &topics::creation(name, 1, factor as i16, &configs)).await?;
        if code != ErrorCode::TopicAlreadyExists.code() {
            succeeded(code)?;
        }
        topics::await_partitions(&broker, name, 1).await
    }

    /// Returns the broker ids of the replicas, the leader's first.
    async fn replicas(&mut self) -> Step<Vec<i32>> {
        let found = topics::describe(&self.auditor.any_broker().await?, &self.auditor.name)
            .await?
            .pop();
        let mut found =
            found.ok_or_else(|| Stop::Interrupted("the topic is unknown".to_owned()))?;
        found.replica_nodes.sort_by_key(|id| *id != found.leader_id);
        Ok(found.replica_nodes)
    }

    async fn replica(&self, id: i32) -> Step<Partition> {
        Ok(Partition {
            broker: self.auditor.broker(id).await?,
            topic: self.auditor.name.clone(),
            index: 0,
            epoch: -1,
        })
    }

    async fn leader(&mut self) -> Step<Partition> {
        let id = self.replicas().await?[0];
        self.replica(id).await
    }

    fn draw_entries(&mut self) -> Vec<Entry> {
        (0..self.auditor.stream.within(1..=4))
            .map(|_| {
                self.records += 1;
                let (key, is_deleted) = self.draw_key();
                Entry {
                    timestamp: self.records,
                    key: Some(key),
                    value: (!is_deleted).then(|| self.auditor.stream.below(256) as u8),
                }
            })
            .collect()
    }

    /// Returns a key, and whether to delete it. Low keys are overwritten often, and high ones outlive many passes.
    ///
    /// Some keys get one value and at most one tombstone, so that no later write hides a replica's loss of either.
    fn draw_key(&mut self) -> (u8, bool) {
        let stream = &mut self.auditor.stream;
        match stream.below(7) {
            0 if !self.written_once.is_empty() => {
                let at = stream.index(self.written_once.len());
                (self.written_once.swap_remove(at), true)
            }
            1 | 2 if self.last_key < u8::MAX => {
                self.last_key += 1;
                self.written_once.push(self.last_key);
                (self.last_key, false)
            }
            _ => (
                stream.magnitude(1..=REUSED_KEYS.into()) as u8,
                stream.one_in(4),
            ),
        }
    }

    async fn write(&mut self) -> Step {
        let leader = self.leader().await?;
        for _ in 0..self.auditor.draw(1, 6) {
            let entries = self.draw_entries();
            let builder = BatchBuilder::new(*self.auditor.stream.pick(&CODECS));
            self.model.unacknowledged.extend(&entries);
            self.model
                .acknowledge(leader.append(encode(builder, &entries)).await?, &entries)?;
        }
        let keyless = Entry {
            timestamp: 0,
            key: None,
            value: Some(0),
        };
        let (code, _) = leader
            .produce(encode(BatchBuilder::new(Compression::None), &[keyless]))
            .await?;
        expect_error(
            code,
            ErrorCode::InvalidRecord,
            "a compacted topic rejects a null key",
        )
    }

    /// Returns whether all replicas are fully compacted.
    async fn compare(&mut self) -> Step<bool> {
        let mut are_compacted = true;
        for id in self.replicas().await? {
            are_compacted &= tolerate(self.compare_replica(id).await)? == Some(true);
        }
        Ok(are_compacted)
    }

    async fn compare_replica(&mut self, id: i32) -> Step<bool> {
        let snapshot = self.snapshot(id).await?;
        self.visible.insert(id, snapshot.visible.len());
        self.model.judge(&snapshot)
    }

    async fn snapshot(&mut self, id: i32) -> Step<Snapshot> {
        let (replica, end) = (self.replica(id).await?, self.model.end());
        let snapshot = read(&replica, end, self.auditor.draw(200, 2_000) as i32).await?;
        // A reader that a pass overtakes may see a value and miss its tombstone. Two equal reads are a snapshot.
        require(
            snapshot == read(&replica, end, 1 << 20).await?,
            "the log changed",
        )?;
        self.model.identify(&snapshot)?;
        Ok(snapshot)
    }
}

fn encode(mut builder: BatchBuilder, entries: &[Entry]) -> Bytes {
    for entry in entries {
        let [key, value] =
            [&entry.key, &entry.value].map(|field| field.as_ref().map(std::slice::from_ref));
        builder
            .append(&NewRecord {
                timestamp: entry.timestamp,
                key,
                value,
                headers: &[],
            })
            .expect("a small record");
    }
    builder.build().expect("at least one record")
}
