//! Reads committed records and stable offsets.

use seedlog_core::protocol::messages::{
    self as m,
    fetch_request::{FetchPartition, FetchTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
};

use super::brokers::Brokers;
use crate::{
    batch::{self, BatchHeader, ValueId},
    transaction::{LoopPlan, Read, TransactionObservation},
    workload::{
        Target,
        audit::{
            script::{Step, check, only, succeeded},
            text,
        },
    },
};

pub(super) struct Fetched {
    pub(super) read: Read,
    pub(super) batches: Vec<Batch>,
    pub(super) last_stable: i64,
    pub(super) high_watermark: i64,
}

pub(super) struct Batch {
    pub(super) offset: i64,
    pub(super) producer_id: i64,
    /// Only a marker has one.
    pub(super) coordinator_epoch: Option<i32>,
}

impl Brokers {
    pub(in crate::workload::audit) async fn request_records(
        &mut self,
        target: &Target,
        from: i64,
    ) -> Step<m::fetch_response::PartitionData> {
        let max_bytes = *self.stream.pick(&[300, 2_000, 20_000]);
        let partitions = vec![message!(FetchPartition {
            partition: target.partition,
            fetch_offset: from,
            partition_max_bytes: max_bytes
        })];
        let topics = vec![message!(FetchTopic {
            topic: text(&target.topic),
            partitions
        })];
        let request = message!(m::FetchRequestData {
            isolation_level: 1,
            max_bytes,
            topics
        });
        let version = *self.stream.pick(&[4, 11, 12]);
        let response = self
            .call(target, version, &request, |response| {
                response
                    .responses
                    .first()
                    .map_or(response.error_code, |topic| topic.partitions[0].error_code)
            })
            .await?;
        succeeded(response.error_code)?;
        let found = only(only(response.responses)?.partitions)?;
        succeeded(found.error_code)?;
        Ok(found)
    }

    pub(super) async fn fetch(&mut self, target: &Target, from: i64) -> Step<Fetched> {
        let found = self.request_records(target, from).await?;
        let (partition_ref, last_stable, high_watermark) = (
            target.partition_ref,
            found.last_stable_offset,
            found.high_watermark,
        );
        let mut aborted = found.aborted_transactions.unwrap_or_default();
        let mut bytes = found.records.unwrap_or_default();
        let mut read = Read {
            partition_ref,
            range: from..from,
            records: [].into(),
        };
        let mut batches = Vec::new();
        while let Some(header) = BatchHeader::read(&bytes) {
            check(
                header.last < last_stable,
                "read_committed stops at the last stable offset",
                (header.last, last_stable),
            )?;
            let whole = bytes.split_to(header.size);
            let producer_id = batch::producer_id(&whole);
            let covers = |aborted: &m::fetch_response::AbortedTransaction| {
                aborted.producer_id == producer_id && aborted.first_offset <= header.last
            };
            let marker = header.is_control().then(|| batch::marker(&whole));
            if marker.is_some_and(|(is_commit, _)| !is_commit) {
                aborted.retain(|aborted| !covers(aborted));
            } else if !aborted.iter().any(covers) {
                let records = batch::decode(&whole)
                    .into_iter()
                    .filter(|record| record.offset >= from);
                read.records.extend(
                    records.map(|record| (record.offset, record.value.unwrap_or(ValueId(0)))),
                );
            }
            read.range.end = read.range.end.max(header.last + 1);
            batches.push(Batch {
                offset: header.base,
                producer_id,
                coordinator_epoch: marker.map(|(_, epoch)| epoch),
            });
        }
        self.observe(TransactionObservation::Bounds {
            partition_ref,
            last_stable,
            high_watermark,
        });
        self.observe(TransactionObservation::Read(read.clone()));
        Ok(Fetched {
            read,
            batches,
            last_stable,
            high_watermark,
        })
    }

    /// Returns the offset at which a loop resumes.
    pub(super) async fn stable_offset(&mut self, plan: &LoopPlan) -> Step<i64> {
        let topics = Some(vec![message!(OffsetFetchRequestTopic {
            name: text(&plan.input().topic),
            partition_indexes: vec![0]
        })]);
        let request = message!(m::OffsetFetchRequestData {
            group_id: text(&plan.group),
            topics,
            require_stable: true
        });
        let code = |response: &m::OffsetFetchResponseData| match response.error_code {
            0 => response.topics[0].partitions[0].error_code,
            code => code,
        };
        let response = self.call(&plan.offsets, 7, &request, code).await?;
        succeeded(code(&response))?;
        Ok(response.topics[0].partitions[0].committed_offset.max(0))
    }
}
