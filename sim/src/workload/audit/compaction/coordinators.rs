//! Transactions and offset commits, while the coordinators' own logs are compacted.

use std::collections::BTreeMap;

use seedlog_core::{
    batch::{BatchBuilder, Compression, ProducerState},
    protocol::messages::{self as m, offset_commit_request as commit, produce_request as produce},
};

use super::{Writer, encode};
use crate::workload::audit::{
    Auditor,
    script::{Step, check, only, succeeded},
    text,
};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Ends a transaction that spans other writes, and so often segments. An interrupted one is fenced or times out.
///
/// Most abort. A commit exposes the aborted records of a replica that lacks their marker.
pub(super) async fn transact(writer: &mut Writer<'_>) -> Step {
    let name = text(&writer.auditor.name);
    let coordinator = writer.auditor.coordinator(&name, TRANSACTION).await?;
    let request = message!(m::InitProducerIdRequestData {
        transactional_id: Some(name.clone()),
        transaction_timeout_ms: 3_000
    });
    let granted = coordinator.call(2, &request).await?;
    succeeded(granted.error_code)?;
    let (producer_id, producer_epoch) = (granted.producer_id, granted.producer_epoch);
    let entries = writer.draw_entries();
    writer.model.aborted.extend(&entries);
    let producer = ProducerState {
        producer_id,
        producer_epoch,
        base_sequence: 0,
    };
    let batch = encode(
        BatchBuilder::new(Compression::None)
            .producer(producer)
            .transactional(true),
        &entries,
    );
    let partition_data = vec![message!(produce::PartitionProduceData {
        records: Some(batch)
    })];
    let topic_data = vec![message!(produce::TopicProduceData {
        name: name.clone(),
        partition_data
    })];
    let request = message!(m::ProduceRequestData {
        transactional_id: Some(name.clone()),
        acks: -1,
        timeout_ms: 5_000,
        topic_data
    });
    // Version 12 adds the partition to the transaction.
    let response = writer.leader().await?.broker.call(12, &request).await?;
    let appended = only(only(response.responses)?.partition_responses)?;
    writer.write().await?;
    let committed = appended.error_code == 0 && writer.auditor.stream.one_in(3);
    if committed {
        writer
            .model
            .aborted
            .retain(|entry| !entries.contains(entry));
        writer.model.unacknowledged.extend(&entries);
    }
    let request = message!(m::EndTxnRequestData {
        transactional_id: name,
        producer_id,
        producer_epoch,
        committed
    });
    succeeded(coordinator.call(5, &request).await?.error_code)?;
    if committed {
        writer.model.acknowledge(appended.base_offset, &entries)?;
    }
    Ok(())
}

/// The commits of a few groups that share the one partition of the offsets topic.
#[derive(Default)]
pub(super) struct Offsets {
    last: i64,
    acknowledged: BTreeMap<String, i64>,
    /// These may take effect at any later time.
    unacknowledged: BTreeMap<i64, String>,
}

impl Offsets {
    /// The commit shows that the coordinator is not a deposed one.
    pub(super) async fn commit_and_check(&mut self, auditor: &mut Auditor) -> Step {
        let coordinator = auditor.coordinator(&text(&auditor.name), GROUP).await?;
        let group = format!("{}-{}", auditor.name, auditor.stream.magnitude(1..=5));
        self.last += 1;
        self.unacknowledged.insert(self.last, group.clone());
        let partitions = vec![message!(commit::OffsetCommitRequestPartition {
            committed_offset: self.last
        })];
        let topics = vec![message!(commit::OffsetCommitRequestTopic {
            name: text(&auditor.name),
            partitions
        })];
        let request = message!(m::OffsetCommitRequestData {
            group_id: text(&group),
            generation_id_or_member_epoch: -1,
            topics
        });
        succeeded(only(only(coordinator.call(9, &request).await?.topics)?.partitions)?.error_code)?;
        self.unacknowledged.remove(&self.last);
        self.acknowledged.insert(group, self.last);
        for (group, expected) in &self.acknowledged {
            let request = message!(m::OffsetFetchRequestData {
                group_id: text(group),
                topics: None
            });
            let response = coordinator.call(7, &request).await?;
            succeeded(response.error_code)?;
            let found = response
                .topics
                .first()
                .and_then(|topic| topic.partitions.first());
            let found = found.map_or(-1, |partition| partition.committed_offset);
            check(
                found == *expected || self.unacknowledged.get(&found) == Some(group),
                "committed offsets survive compaction",
                format_args!("group {group} has {found}, expected {expected}"),
            )?;
        }
        Ok(())
    }
}
