//! Every admin API that changes a topic, in a random order, on each kind of topic. None of them may cost a record.

mod recreation;

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    protocol::{
        ErrorCode,
        messages::{self as m, alter_configs_request as replace},
    },
};

pub(super) use self::recreation::run as recreation;
use super::{
    Auditor,
    defaults::TOPIC,
    moves::reassign_partition,
    partition::Partition,
    reads::delete_before,
    script::{Step, Stop, check, equal, expect_error, only, require, succeeded},
    text, topics,
    writes::LAST_YEAR,
};
use crate::{application::Observation, audit::Basis, batch::BatchHeader};

const RECORDS: i64 = 6;
/// Where the part of a batch begins that no broker changes.
const CHECKSUMMED: usize = 21;
const LEADER_ATTEMPTS: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Compacted,
    Tiered,
}

impl Kind {
    const fn activity(self) -> &'static str {
        match self {
            Self::Plain => "admin-on-plain-topic",
            Self::Compacted => "admin-on-compacted-topic",
            Self::Tiered => "admin-on-tiered-topic",
        }
    }

    const fn configs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Plain => &[("cleanup.policy", "delete")],
            Self::Compacted => &[("cleanup.policy", "compact")],
            Self::Tiered => &[
                ("remote.storage.enable", "true"),
                ("local.retention.bytes", "0"),
            ],
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    AddPartition,
    DeleteRecords,
    MoveLeader,
    ElectPreferred,
    ReplaceConfigs,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let mut topic = Topic::with_records(auditor).await?;
    let mut operations = [
        Operation::AddPartition,
        Operation::DeleteRecords,
        Operation::MoveLeader,
        Operation::ElectPreferred,
        Operation::ReplaceConfigs,
    ];
    operations.sort_by_cached_key(|_| topic.auditor.stream.word());
    for operation in operations {
        // Without a pause, the next operation overtakes the work that this one starts.
        let pause_ms = topic.auditor.stream.magnitude(1..=2_000);
        topic.auditor.io.sleep(pause_ms).await;
        topic.apply(operation).await?;
        topic.check_records().await?;
    }
    let activity = Observation::Activity(topic.kind.activity());
    topic.auditor.io.observe(activity);
    Ok(())
}

/// A temporary topic whose first partition has one batch at each offset below [`RECORDS`].
struct Topic<'a> {
    auditor: &'a mut Auditor,
    kind: Kind,
    /// The records below this offset may be gone.
    deleted_before: i64,
}

impl<'a> Topic<'a> {
    async fn with_records(auditor: &'a mut Auditor) -> Step<Self> {
        let mut kinds = vec![Kind::Plain, Kind::Compacted];
        if auditor.plan.has_store {
            kinds.extend([Kind::Tiered; 3]);
        }
        let kind = *auditor.stream.pick(&kinds);
        (auditor.basis, auditor.has_topic) = (Basis::Unmodelled, true);
        let mut topic = Self {
            auditor,
            kind,
            deleted_before: 0,
        };
        let log = topic.create().await?;
        for offset in 0..RECORDS {
            let appended = log.append(batch_at(offset)).await?;
            equal(appended, offset, "offsets are assigned consecutively")?;
        }
        Ok(topic)
    }

    /// Returns the leader, once it serves the new topic.
    async fn create(&mut self) -> Step<Partition> {
        let factor = self.auditor.plan.nodes.min(3) as i16;
        let request = topics::creation(&self.auditor.name, 1, factor, &self.configs());
        succeeded(topics::create(&self.auditor.any_broker().await?, &request).await?)?;
        self.on_leader(async |log| log.end().await.map(drop)).await
    }

    fn configs(&self) -> Vec<(&'static str, &'static str)> {
        let min_isr = if self.auditor.plan.nodes > 1 {
            "2"
        } else {
            "1"
        };
        let common = [
            ("min.insync.replicas", min_isr),
            ("flush.messages", "1"),
            ("retention.ms", "-1"),
            ("internal.segment.bytes", "200"),
        ];
        [&common, self.kind.configs()].concat()
    }

    /// Repeats a step that changes nothing until it succeeds on a leader, and returns that leader.
    async fn on_leader(&mut self, step: impl AsyncFn(&Partition) -> Step) -> Step<Partition> {
        let name = self.auditor.name.clone();
        let mut attempt = 1;
        loop {
            let result = match Partition::leader(self.auditor, &name, 0).await {
                Ok(log) => step(&log).await.map(|()| log),
                Err(stop) => Err(stop),
            };
            if attempt == LEADER_ATTEMPTS || !matches!(result, Err(Stop::Interrupted(_))) {
                return result;
            }
            self.auditor.io.sleep(attempt * 60).await;
            attempt += 1;
        }
    }

    async fn apply(&mut self, operation: Operation) -> Step {
        let log = self
            .on_leader(async |log| log.end().await.map(drop))
            .await?;
        match operation {
            Operation::AddPartition => succeeded(topics::grow(&log.broker, &log.topic, 2).await?),
            Operation::DeleteRecords => self.delete_records(&log).await,
            Operation::MoveLeader => move_leader(&log).await,
            Operation::ElectPreferred => elect_preferred(&log).await,
            Operation::ReplaceConfigs => self.replace_configs(&log).await,
        }
    }

    async fn delete_records(&mut self, log: &Partition) -> Step {
        let offset = self.auditor.draw(1, RECORDS);
        let code = delete_before(log, offset).await?.error_code;
        if self.kind == Kind::Compacted {
            let guarantee = "DeleteRecords spares a compacted topic";
            return expect_error(code, ErrorCode::PolicyViolation, guarantee);
        }
        self.deleted_before = offset;
        succeeded(code)
    }

    async fn replace_configs(&self, log: &Partition) -> Step {
        let configs = self.configs().into_iter().chain([("segment.ms", "1000")]);
        let configs = configs.map(|(name, value)| {
            message!(replace::AlterableConfig {
                name: text(name),
                value: Some(text(value))
            })
        });
        let resources = vec![message!(replace::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: text(&log.topic),
            configs: configs.collect()
        })];
        let request = message!(m::AlterConfigsRequestData { resources });
        succeeded(only(log.broker.call(2, &request).await?.responses)?.error_code)
    }

    async fn check_records(&mut self) -> Step {
        const KEEPS: &str = "an admin operation removes only the records that it names";
        let deleted_before = self.deleted_before;
        let read = async |log: &Partition| {
            let start = log.start().await?;
            check(
                start <= deleted_before,
                KEEPS,
                format_args!("the log starts at {start}, above {deleted_before}"),
            )?;
            require(start == deleted_before, "deleted records are still there")?;
            for offset in start..RECORDS {
                let stored = log.read(offset, 1).await?;
                let base = BatchHeader::read(&stored).map(|header| header.base);
                let content = stored.get(CHECKSUMMED..);
                let is_same =
                    base == Some(offset) && content == batch_at(offset).get(CHECKSUMMED..);
                check(
                    is_same,
                    KEEPS,
                    format_args!("offset {offset} has {stored:?}"),
                )?;
            }
            Ok(())
        };
        self.on_leader(read).await.map(drop)
    }
}

/// Takes the partition away from its leader, or only makes another replica the preferred one.
async fn move_leader(log: &Partition) -> Step {
    let mut partitions = topics::describe(&log.broker, &log.topic).await?;
    partitions.retain(|it| it.partition_index == 0);
    require(!partitions.is_empty(), "the partition is unknown")?;
    let (leader, mut replicas) = (log.broker.node as i32 + 1, only(partitions)?.replica_nodes);
    replicas.retain(|id| *id != leader);
    if replicas.len() < 2 {
        replicas.push(leader);
    }
    succeeded(reassign_partition(&log.broker, &log.topic, 0, Some(replicas)).await?)
}

async fn elect_preferred(log: &Partition) -> Step {
    let partitions = message!(m::elect_leaders_request::TopicPartitions {
        topic: text(&log.topic),
        partitions: vec![0]
    });
    let request = message!(m::ElectLeadersRequestData {
        topic_partitions: Some(vec![partitions]),
        timeout_ms: 1_300
    });
    let response = log.broker.call(2, &request).await?;
    succeeded(response.error_code)?;
    let code = only(only(response.replica_election_results)?.partition_result)?.error_code;
    let is_needless = code == ErrorCode::ElectionNotNeeded.code();
    succeeded(if is_needless { 0 } else { code })
}

fn batch_at(offset: i64) -> Bytes {
    encode(BatchBuilder::new(Compression::None), offset)
}

/// Each number has its own key, so compaction removes nothing.
fn encode(mut builder: BatchBuilder, number: i64) -> Bytes {
    let bytes = number.to_be_bytes();
    let record = message!(NewRecord {
        timestamp: LAST_YEAR,
        key: Some(&bytes),
        value: Some(&bytes)
    });
    builder.append(&record).expect("the record is small");
    builder.build().expect("the batch has a record")
}
