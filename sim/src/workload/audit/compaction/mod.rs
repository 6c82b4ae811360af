//! Writes keys and tombstones to a replicated compacted topic, and compares every replica with the [`Model`].
//!
//! An interrupted request does not end the audit, so one log lives through all faults of the run.

mod coordinators;
mod model;

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, Records},
    protocol::ErrorCode,
};

use self::{
    coordinators::Offsets,
    model::{Entries, Entry, Model},
};
use super::{
    Auditor,
    partition::Partition,
    script::{Step, Stop, check, rejected, require, succeeded},
    topics,
    writes::CODECS,
};
use crate::{
    audit::{Audit, Basis},
    batch::BatchHeader,
    group::OFFSETS_TOPIC,
};

/// More than the clock faults of a run add up to, and less than the age of the records' timestamps.
const YEAR_MS: &str = "31536000000";

struct Writer<'a> {
    auditor: &'a mut Auditor,
    model: Model,
    offsets: Offsets,
    records: i64,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    auditor.basis = Basis::Compacted;
    let uses_coordinators = auditor.plan.audit == Audit::CoordinatorCompaction;
    let must_complete = auditor.plan.must_complete;
    let model = Model {
        tombstones_expire: auditor.stream.one_in(2),
        ..Model::default()
    };
    let name = auditor.name.clone();
    let mut writer = Writer {
        auditor,
        model,
        offsets: Offsets::default(),
        records: 0,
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
            tolerate(coordinators::abort(&mut writer).await)?;
            tolerate(writer.offsets.commit_and_check(writer.auditor).await)?;
        }
        writer
            .auditor
            .io
            .sleep(writer.auditor.stream.within(50..=2_000))
            .await;
        tolerate(writer.compare().await)?;
    }
    require(writer.model.end() > 0, "no write was acknowledged")?;
    for _ in 0..30 {
        if tolerate(writer.compare().await)? == Some(true) {
            return Ok(());
        }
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
                    YEAR_MS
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

    /// Low keys are overwritten often, and high ones outlive many passes.
    fn draw_entries(&mut self) -> Vec<Entry> {
        let stream = &mut self.auditor.stream;
        (0..stream.within(1..=4))
            .map(|_| {
                self.records += 1;
                let value = (!stream.one_in(4)).then(|| stream.below(256) as u8);
                Entry {
                    timestamp: self.records,
                    key: Some(stream.magnitude(1..=24) as u8),
                    value,
                }
            })
            .collect()
    }

    async fn write(&mut self) -> Step {
        let leader = self.leader().await?;
        for _ in 0..self.auditor.draw(1, 6) {
            let entries = self.draw_entries();
            let builder = BatchBuilder::new(*self.auditor.stream.pick(&CODECS));
            self.model.unacknowledged.extend(&entries);
            for (offset, entry) in (leader.append(encode(builder, &entries)).await?..).zip(entries)
            {
                self.model.unacknowledged.remove(&entry);
                check(
                    self.model.committed.insert(offset, entry).is_none(),
                    "an offset is acknowledged once",
                    offset,
                )?;
            }
        }
        let keyless = Entry {
            timestamp: 0,
            key: None,
            value: Some(0),
        };
        let (code, _) = leader
            .produce(encode(BatchBuilder::new(Compression::None), &[keyless]))
            .await?;
        rejected(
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
        let replica = self.replica(id).await?;
        let log = read(
            &replica,
            self.model.end(),
            self.auditor.draw(200, 2_000) as i32,
        )
        .await?;
        // A reader that a pass overtakes may see a value and miss its tombstone. Two equal reads are a snapshot.
        require(
            log == read(&replica, self.model.end(), 1 << 20).await?,
            "the log changed",
        )?;
        self.model.judge(&log)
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

/// Reads to the high watermark, which must be at least `end`.
async fn read(replica: &Partition, end: i64, max_bytes: i32) -> Step<Entries> {
    let (mut log, mut position) = (Entries::new(), 0);
    loop {
        let response = replica.fetch(position, max_bytes).await?;
        succeeded(response.error_code)?;
        require(response.high_watermark >= end, "the replica lags")?;
        let mut bytes = response.records.unwrap_or_default();
        require(!bytes.is_empty(), "no batch below the high watermark")?;
        while let Some(header) = BatchHeader::read(&bytes) {
            let batch = bytes.split_to(header.size);
            let entries = decode(&batch)
                .filter(|_| header.base >= position && BatchHeader::is_intact(&batch));
            check(
                entries.is_some(),
                "compacted batches are valid and in order",
                header,
            )?;
            log.extend(entries.filter(|_| !header.is_control()).unwrap_or_default());
            position = header.last + 1;
        }
        if position >= response.high_watermark {
            return Ok(log);
        }
    }
}

fn decode(batch: &[u8]) -> Option<Entries> {
    let mut entries = Entries::new();
    for record in &Records::open(batch, 1 << 20).ok()? {
        let record = record.ok()?;
        let [key, value] = [record.key, record.value].map(|field| field?.first().copied());
        entries.insert(
            record.offset,
            Entry {
                timestamp: record.timestamp,
                key,
                value,
            },
        );
    }
    Some(entries)
}
