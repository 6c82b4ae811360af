//! A topic is deleted and created again under an idempotent producer, an open transaction, a consumer group and a share group.
//!
//! Each of them takes part if the scenario has its coordinator's topic. None may carry its state over to the new topic.

use seedlog_core::{
    batch::{BatchBuilder, Compression, ProducerState},
    protocol::{
        KafkaString, KafkaUuid,
        messages::{self as m, alter_share_group_offsets_request as alter},
    },
};

use super::{RECORDS, Topic, encode};
use crate::{
    batch::BatchHeader,
    group::OFFSETS_TOPIC,
    share, transaction,
    workload::audit::{
        Auditor, PREFIX,
        groups::Group,
        partition::Partition,
        script::{Connection, Step, check, equal, only, require, succeeded},
        text, topics,
        writes::producer_id,
    },
};

const TRANSACTION_KEY: i8 = 1;

pub(in crate::workload::audit) async fn run(auditor: &mut Auditor) -> Step {
    let mut topic = Topic::with_records(auditor).await?;
    let old = topic
        .on_leader(async |log| log.end().await.map(drop))
        .await?;
    let old_id = topic_id(&old.broker, &old.topic).await?;
    let producer = ProducerState {
        producer_id: producer_id(&old).await?,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let batch = encode(BatchBuilder::new(Compression::None).producer(producer), -1);
    old.append(batch.clone()).await?;
    let share_group = ShareGroup::start(topic.auditor, &old).await?;
    let consumer = Consumer::start(topic.auditor, old_id).await?;
    let transaction = Transaction::open(topic.auditor, &old).await?;

    succeeded(topics::delete(&old.broker, &old.topic).await?)?;
    let pause_ms = topic.auditor.stream.magnitude(1..=300);
    topic.auditor.io.sleep(pause_ms).await;
    topic.create().await?;
    let is_new = async |log: &Partition| {
        let id = topic_id(&log.broker, &log.topic).await?;
        require(id != old_id, "the broker still has the old topic")?;
        log.end().await.map(drop)
    };
    let new = topic.on_leader(is_new).await?;

    let offset = new.append(batch).await?;
    let guarantee = "a recreated topic has neither the old records nor their producers";
    check(
        offset < new.end().await?,
        guarantee,
        "a producer's first batch was not stored",
    )?;
    for earlier in 0..offset {
        // The marker of a transaction that has timed out.
        let header = BatchHeader::read(&new.read(earlier, 1).await?);
        let is_marker = header.is_some_and(|it| it.is_control());
        check(
            is_marker,
            guarantee,
            format_args!("offset {earlier} has a record"),
        )?;
    }
    if let Some(consumer) = consumer {
        let new_id = topic_id(&new.broker, &new.topic).await?;
        consumer.check(topic.auditor, new_id).await?;
    }
    if let Some(transaction) = transaction {
        transaction.check(topic.auditor).await?;
    }
    match share_group {
        Some(group) => group.check().await,
        None => Ok(()),
    }
}

async fn topic_id(broker: &Connection, name: &str) -> Step<KafkaUuid> {
    let found = topics::metadata(broker, name).await?;
    succeeded(found.error_code).map(|()| found.topic_id)
}

/// A member of a consumer group (KIP-848) that has committed the end of the old topic.
struct Consumer {
    group: Group,
}

impl Consumer {
    async fn start(auditor: &mut Auditor, old_id: KafkaUuid) -> Step<Option<Self>> {
        if !auditor.plan.has_topic(OFFSETS_TOPIC) {
            return Ok(None);
        }
        let group = Group::of_own_topic(auditor).await?;
        let epoch = group.await_assignment(old_id).await?;
        succeeded(group.commit("member", epoch, RECORDS).await?)?;
        Ok(Some(Self { group }))
    }

    async fn check(self, auditor: &mut Auditor, new_id: KafkaUuid) -> Step {
        const FORGETS: &str = "a group does not skip records by an offset in the deleted topic";
        self.group.await_assignment(new_id).await?;
        equal(self.group.offsets().await?, vec![], FORGETS)?;
        if auditor.plan.must_complete {
            return Ok(());
        }
        // Meanwhile another coordinator may replay the log.
        auditor.io.sleep(auditor.stream.within(1..=8_000)).await;
        let group = Group::of_own_topic(auditor).await?;
        group.await_assignment(new_id).await?;
        equal(group.offsets().await?, vec![], FORGETS)
    }
}

/// A transaction with a record in the old topic.
struct Transaction {
    coordinator: Connection,
    end: m::EndTxnRequestData,
}

impl Transaction {
    async fn open(auditor: &mut Auditor, log: &Partition) -> Step<Option<Self>> {
        if !auditor.plan.has_topic(transaction::STATE_TOPIC) {
            return Ok(None);
        }
        let id = text(&auditor.name);
        let coordinator = auditor.coordinator(&id, TRANSACTION_KEY).await?;
        let request = message!(m::InitProducerIdRequestData {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: transaction::TIMEOUT_MS.into()
        });
        let granted = coordinator.call(2, &request).await?;
        succeeded(granted.error_code)?;
        let producer = ProducerState {
            producer_id: granted.producer_id,
            producer_epoch: granted.producer_epoch,
            base_sequence: 0,
        };
        let builder = BatchBuilder::new(Compression::None).producer(producer);
        let mut request = log.produce_request(encode(builder.transactional(true), -2));
        request.transactional_id = Some(id.clone());
        // Version 12 adds the partition to the transaction.
        let response = log.broker.call(12, &request).await?;
        succeeded(only(only(response.responses)?.partition_responses)?.error_code)?;
        let end = message!(m::EndTxnRequestData {
            transactional_id: id,
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            committed: auditor.stream.one_in(2)
        });
        Ok(Some(Self { coordinator, end }))
    }

    /// The transaction ends, on request or by its timeout. In the healed cluster, so have those of all earlier attempts.
    async fn check(self, auditor: &Auditor) -> Step {
        self.coordinator.call(5, &self.end).await?;
        let state_filters = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(text);
        let request =
            m::ListTransactionsRequestData::default().with_state_filters(state_filters.into());
        let is_awaited = |id: &KafkaString| {
            *id == self.end.transactional_id
                || auditor.plan.must_complete && id.as_str().starts_with(PREFIX)
        };
        let have_ended = async || {
            let listed = self.coordinator.call(1, &request).await?;
            succeeded(listed.error_code)?;
            let mut open = listed.transaction_states.iter();
            Ok(!open.any(|it| is_awaited(&it.transactional_id)))
        };
        let otherwise = "a transaction waits for a deleted topic";
        self.coordinator.until(otherwise, have_ended).await
    }
}

/// A share group whose start offset is the end of the old topic.
struct ShareGroup {
    coordinator: Connection,
    id: String,
}

impl ShareGroup {
    async fn start(auditor: &mut Auditor, log: &Partition) -> Step<Option<Self>> {
        if !auditor.plan.has_topic(share::STATE_TOPIC) {
            return Ok(None);
        }
        let id = format!("{}-share", auditor.name);
        let coordinator = auditor.coordinator(&text(&id), 0).await?;
        topics::await_partitions(&coordinator, &log.topic, 1).await?;
        let partitions = vec![message!(alter::AlterShareGroupOffsetsRequestPartition {
            start_offset: RECORDS
        })];
        let topics = vec![message!(alter::AlterShareGroupOffsetsRequestTopic {
            topic_name: text(&log.topic),
            partitions
        })];
        let request = message!(m::AlterShareGroupOffsetsRequestData {
            group_id: text(&id),
            topics
        });
        succeeded(coordinator.call(0, &request).await?.error_code)?;
        let group = Self { coordinator, id };
        require(group.has_offset().await?, "the start offset was not stored")?;
        Ok(Some(group))
    }

    async fn has_offset(&self) -> Step<bool> {
        use m::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
        let groups = vec![message!(DescribeShareGroupOffsetsRequestGroup {
            group_id: text(&self.id),
            topics: None
        })];
        let request = message!(m::DescribeShareGroupOffsetsRequestData { groups });
        let group = only(self.coordinator.call(1, &request).await?.groups)?;
        succeeded(group.error_code)?;
        let mut partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.any(|partition| partition.start_offset == RECORDS))
    }

    async fn check(self) -> Step {
        let has_forgotten = async || Ok(!self.has_offset().await?);
        let otherwise = "a share group keeps its offset in the deleted topic";
        self.coordinator.until(otherwise, has_forgotten).await
    }
}
