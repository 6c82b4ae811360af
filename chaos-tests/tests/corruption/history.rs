//! The workload, and an oracle built only from the responses that the client received.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord, ProducerState};
use seedlog_sim::{
    batch::{self, BatchHeader, SeenRecord, ValueId},
    scenario::{FlushPolicy, Scenario},
};

use crate::world::{Step, World, equal, require};

const PLAIN: &str = "plain";
const COMPACTED: &str = "compacted";
const TRANSACTIONAL: &str = "transactional";
const TOPICS: [&str; 3] = [PLAIN, COMPACTED, TRANSACTIONAL];
/// Inside the second segment of the plain topic.
const LOG_START: i64 = 4;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

/// The scrub is off, so that no case passes because the scrub happened to find the corruption.
pub(crate) fn scenario(nodes: u8) -> Scenario {
    let mut scenario = Scenario::new("corruption", "enumeration").brokers(nodes.into());
    for (topic, policy, segment_bytes) in [
        (PLAIN, "delete", "240"),
        (COMPACTED, "compact", "800"),
        (TRANSACTIONAL, "delete", "400"),
    ] {
        scenario = scenario
            .topic(topic, 1, FlushPolicy::Durable)
            .replication(nodes, nodes.min(2))
            .config("cleanup.policy", policy)
            .config("min.cleanable.dirty.ratio", "0")
            .config("internal.segment.bytes", segment_bytes)
            .config("index.interval.bytes", "100");
    }
    let (replicas, min_isr) = (nodes.to_string(), nodes.min(2).to_string());
    let properties = [
        ("offsets.topic.replication.factor", replicas.as_str()),
        ("transaction.state.log.replication.factor", &replicas),
        (
            "share.coordinator.state.topic.replication.factor",
            &replicas,
        ),
        ("min.insync.replicas", &min_isr),
        ("transaction.state.log.min.isr", &min_isr),
        ("share.coordinator.state.topic.min.isr", &min_isr),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("auto.leader.rebalance.enable", "false"),
        ("seedlog.scrub.bytes.per.second", "0"),
        ("log.cleaner.backoff.ms", "1000"),
        ("log.segment.delete.delay.ms", "0"),
        ("replica.high.watermark.checkpoint.interval.ms", "1000"),
        ("metadata.log.max.record.bytes.between.snapshots", "4000"),
    ];
    let set = |scenario: Scenario, (name, value)| scenario.property(name, value);
    properties.into_iter().fold(scenario, set)
}

struct Written {
    key: u8,
    record: SeenRecord,
    /// Compaction may have removed it.
    is_superseded: bool,
}

#[derive(Default)]
pub(crate) struct History {
    /// The committed records of each topic, by offset.
    records: BTreeMap<&'static str, BTreeMap<i64, Written>>,
    values: u64,
    producer: (i64, i16),
    committed: i64,
    share_start: i64,
    /// The topics in which the operator has accepted a loss.
    lossy: BTreeSet<String>,
}

impl History {
    pub(crate) fn start(world: &mut World) -> Step<Self> {
        let coordinator = world.retry(World::find_coordinators)?;
        world.retry(|world| world.create_share_group(coordinator, PLAIN))?;
        Ok(Self::default())
    }

    /// Writes half of the data through `leader`.
    pub(crate) fn write(&mut self, world: &mut World, leader: usize) -> Step {
        let is_first = self.values == 0;
        for _ in 0..5 + usize::from(!is_first) {
            self.append(world, leader, PLAIN, 0)?;
        }
        // Compaction leaves `b` and `c` with a gap on each side.
        for key in if is_first { b"aaabaa" } else { b"acaaad" } {
            self.append(world, leader, COMPACTED, *key)?;
        }
        self.producer = world.retry(|world| world.init_transactions(leader))?;
        for commits in [false, true] {
            let offset = self.append(world, leader, TRANSACTIONAL, 0)?;
            self.producer =
                world.retry(|world| world.end_transaction(leader, self.producer, commits))?;
            self.records
                .entry(TRANSACTIONAL)
                .or_default()
                .retain(|at, _| commits || *at != offset);
        }
        if is_first {
            world.retry(|world| world.delete_records(leader, PLAIN, LOG_START))?;
            self.records
                .entry(PLAIN)
                .or_default()
                .retain(|at, _| *at >= LOG_START);
        }
        self.committed += 5;
        world.retry(|world| world.commit(leader, PLAIN, self.committed))?;
        self.share_start = world.retry(|world| world.accept_shared(leader, PLAIN))?;
        Ok(())
    }

    /// `seedlog recover` has reported that only the `valid` offsets remain.
    pub(crate) fn accept_loss(&mut self, topic: &str, valid: Range<i64>) {
        if let Some(records) = self.records.get_mut(topic) {
            // A transaction needs its marker too.
            let markers = i64::from(topic == TRANSACTIONAL);
            records.retain(|at, _| valid.contains(at) && valid.contains(&(at + markers)));
        }
        self.lossy.insert(topic.to_owned());
    }

    /// Lets `node` lead with a full ISR, compares everything that it serves with the history, and writes through it.
    pub(crate) fn verify(&mut self, world: &mut World, node: usize) -> Step {
        world.retry(|world| {
            world.lead(node)?;
            TOPICS
                .iter()
                .try_for_each(|topic| self.verify_topic(world, node, topic))?;
            self.verify_coordinators(world, node)
        })?;
        self.append(world, node, PLAIN, 0).map(drop)
    }

    fn append(
        &mut self,
        world: &mut World,
        node: usize,
        topic: &'static str,
        key: u8,
    ) -> Step<i64> {
        self.values += 1;
        // Every third timestamp is out of order.
        let timestamp = world.wall_ms() - if self.values.is_multiple_of(3) { 50 } else { 0 };
        let mut builder = BatchBuilder::new(Compression::None);
        if topic == TRANSACTIONAL {
            let (producer_id, producer_epoch) = self.producer;
            builder = builder.transactional(true).producer(ProducerState {
                producer_id,
                producer_epoch,
                base_sequence: 0,
            });
        }
        let record = NewRecord {
            timestamp,
            key: Some(&[key]),
            value: Some(&self.values.to_be_bytes()),
            headers: &[],
        };
        builder.append(&record).expect("the record is valid");
        let batch = builder.build().expect("the batch has a record");
        let offset =
            world.retry(|world| world.produce(node, topic, &batch, topic == TRANSACTIONAL))?;
        let record = SeenRecord {
            offset,
            value: Some(ValueId(self.values)),
            timestamp,
            leader_epoch: world.leader_epoch(node, topic)?,
        };
        let records = self.records.entry(topic).or_default();
        for earlier in records.values_mut() {
            earlier.is_superseded |= topic == COMPACTED && earlier.key == key;
        }
        let replaced = records.insert(
            offset,
            Written {
                key,
                record,
                is_superseded: false,
            },
        );
        equal(replaced.is_some(), false, "an offset is reused")?;
        Ok(offset)
    }

    fn verify_topic(&self, world: &mut World, node: usize, topic: &str) -> Step {
        let written = &self.records[topic];
        let start = world.list_offset(node, topic, EARLIEST)?;
        let end = world.list_offset(node, topic, LATEST)?;
        let mut seen = Vec::new();
        let mut next = start;
        while next < end {
            next = read(world, node, topic, next, &mut seen)?;
            // A later error must not hide what a consumer has already received.
            for record in &seen {
                equal(
                    Some(record),
                    written.get(&record.offset).map(|it| &it.record),
                    topic,
                )?;
            }
        }
        if !self.lossy.contains(topic) {
            equal(
                start,
                if topic == PLAIN { LOG_START } else { 0 },
                "the log start offset",
            )?;
        }
        let expected = written
            .values()
            .filter(|it| seen.contains(&it.record) || !it.is_superseded);
        let offsets: Vec<i64> = seen.iter().map(|it| it.offset).collect();
        equal(
            offsets,
            expected.map(|it| it.record.offset).collect(),
            topic,
        )?;
        if topic == PLAIN && !seen.is_empty() {
            verify_lookups(world, node, &seen)?;
        }
        Ok(())
    }

    fn verify_coordinators(&mut self, world: &mut World, node: usize) -> Step {
        let (committed, share_start) = (world.committed(node)?, world.share_start(node)?);
        let producer = world.init_transactions(node)?;
        let is_whole = |topic: &str| !self.lossy.contains(topic);
        if is_whole("__consumer_offsets") {
            equal(committed, Some(self.committed), "the committed offset")?;
        }
        if ["__consumer_offsets", "__share_group_state", PLAIN]
            .into_iter()
            .all(is_whole)
        {
            equal(
                share_start,
                Some(self.share_start),
                "the share group's start offset",
            )?;
        }
        if is_whole("__transaction_state") {
            equal(
                (producer.0, producer.1 > self.producer.1),
                (self.producer.0, true),
                "the producer id, and a higher epoch",
            )?;
        }
        self.producer = producer;
        Ok(())
    }
}

/// Adds the committed records of one fetch to `seen`, and returns the next offset. Each transaction has one batch.
fn read(
    world: &mut World,
    node: usize,
    topic: &str,
    from: i64,
    seen: &mut Vec<SeenRecord>,
) -> Step<i64> {
    let response = world.fetch(node, topic, from)?;
    let aborted = response.aborted_transactions.unwrap_or_default();
    let (mut bytes, mut next) = (response.records.unwrap_or_default(), from);
    while let Some(header) = BatchHeader::read(&bytes) {
        let batch = bytes.split_to(header.size);
        equal(
            BatchHeader::is_intact(&batch) && header.last >= next,
            true,
            "a valid batch, in order",
        )?;
        if aborted.iter().all(|it| it.first_offset != header.base) {
            seen.extend(batch::decode(&batch));
        }
        next = header.last + 1;
    }
    equal(bytes.len(), 0, "bytes that are no batch")?;
    require(
        next > from,
        format_args!("{topic} has no records at {from}"),
    )
    .map(|()| next)
}

/// Uses the indexes: finds each record by its offset and by its timestamp.
fn verify_lookups(world: &mut World, node: usize, records: &[SeenRecord]) -> Step {
    let first_at = |time| {
        records
            .iter()
            .find(|it| it.timestamp >= time)
            .map(|it| it.offset)
    };
    let largest = records.iter().map(|it| it.timestamp).max();
    let found = world.list_offset(node, PLAIN, MAX_TIMESTAMP)?;
    equal(
        Some(found),
        largest.and_then(first_at),
        "the largest timestamp",
    )?;
    for record in records {
        let found = world.list_offset(node, PLAIN, record.timestamp)?;
        equal(Some(found), first_at(record.timestamp), "a lookup by time")?;
        let mut seen = Vec::new();
        read(world, node, PLAIN, record.offset, &mut seen)?;
        equal(seen.first(), Some(record), "a fetch by offset")?;
    }
    Ok(())
}
