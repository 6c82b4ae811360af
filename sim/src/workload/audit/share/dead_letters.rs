//! The clients that let the checker compare a group's progress with its dead-letter topic.

use seedlog_core::{
    batch::{BatchIter, Record, Records},
    protocol::messages as m,
};

use super::admin;
use crate::{
    application::Application,
    batch::{self, ValueId},
    random::Stream,
    share::{DeadLetter, GROUP, ShareObservation, SharePlan},
    workload::{
        Target,
        audit::{
            brokers::Brokers,
            script::{Script, Step, check, require, succeeded},
            text,
        },
    },
};

/// Starts a client that keeps reading the group's start offsets.
pub(crate) fn watcher(plan: SharePlan, stream: Stream) -> Box<dyn Application> {
    let mut brokers = Brokers::new(plan.nodes, stream);
    Box::new(Script::new(brokers.io.clone(), async move {
        loop {
            brokers.io.sleep(brokers.stream.within(1..=400)).await;
            let positions = admin::positions(&mut brokers, &plan, GROUP).await;
            for (target, position) in plan.data.iter().zip(positions.unwrap_or_default()) {
                if let Some((0, start, _)) = position {
                    brokers
                        .io
                        .observe_share(ShareObservation::StartOffset(target.partition_ref, start));
                }
            }
        }
    }))
}

/// Reads the whole dead-letter topic, if the group has one.
pub(super) async fn read(brokers: &mut Brokers, plan: &SharePlan) -> Step {
    let Some(target) = &plan.dead_letters else {
        return Ok(());
    };
    let end = end_offset(brokers, target).await?;
    let (mut letters, mut next) = (Vec::new(), 0);
    while next < end {
        let bytes = brokers
            .request_records(target, next)
            .await?
            .records
            .unwrap_or_default();
        require(!bytes.is_empty(), "the dead letters are not yet readable")?;
        for view in BatchIter::new(&bytes, 0).map(|it| it.expect("a whole batch")) {
            let records = Records::open(view.bytes(), 1 << 20).expect("a valid batch");
            for (record, seen) in records
                .iter()
                .flatten()
                .zip(batch::decode(&bytes.slice_ref(view.bytes())))
            {
                let letter = parse(plan, &record, seen.value);
                check(
                    letter.is_some(),
                    "a dead letter names its group and its record",
                    record.offset,
                )?;
                brokers.count("share-dead-letter");
                letters.extend(letter);
                next = record.offset + 1;
            }
        }
    }
    brokers
        .io
        .observe_share(ShareObservation::DeadLetters(letters));
    Ok(())
}

/// Unlike a Fetch, this fails until a new leader knows the high watermark.
async fn end_offset(brokers: &mut Brokers, target: &Target) -> Step<i64> {
    let partitions = vec![message!(m::ListOffsetsPartition { timestamp: -1 })];
    let topics = vec![message!(m::ListOffsetsTopic {
        name: text(&target.topic),
        partitions
    })];
    let request = message!(m::ListOffsetsRequestData {
        replica_id: -1,
        topics
    });
    let response = brokers
        .call(target, 7, &request, |it| {
            it.topics[0].partitions[0].error_code
        })
        .await?;
    let found = &response.topics[0].partitions[0];
    succeeded(found.error_code).map(|()| found.offset)
}

fn parse(plan: &SharePlan, record: &Record<'_>, value: Option<ValueId>) -> Option<DeadLetter> {
    let header = |name: &str| {
        let key = format!("__dlq.errors.{name}");
        let mut headers = record.headers;
        let found = headers.find(|it| it.key == key.as_bytes())?;
        str::from_utf8(found.value?).ok()
    };
    let source = (header("topic")?, header("partition")?.parse().ok()?);
    let target = plan
        .data
        .iter()
        .find(|it| (it.topic.as_str(), it.partition) == source)?;
    (header("group")? == GROUP).then_some(DeadLetter {
        position: record.offset,
        source: (target.partition_ref, header("offset")?.parse().ok()?),
        value,
        deliveries: header("delivery.count")?.parse().ok()?,
    })
}
