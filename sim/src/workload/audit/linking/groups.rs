//! Watches the mirrored offsets, and moves the early group while the source still commits for it.

use seedlog_core::protocol::messages::{self as m, offset_commit_request as commit};

use super::LinkClient;
use crate::{
    linking::{EARLY_GROUP, INPUT, LinkObservation, PARTITIONS, PIPELINE, STRAY_GROUP},
    workload::audit::{
        script::{Connection, Step, only, succeeded},
        text,
    },
};

const GROUP: i8 = 0;
const OWN: &str = "moved";

pub(super) async fn run(mut client: LinkClient) {
    let moves_at = client
        .io
        .now()
        .plus_millis(client.stream.within(0..=25_000));
    loop {
        let mut attempt = watch_pipeline(&mut client).await;
        attempt = attempt.and(watch_stray(&mut client).await);
        if moves_at <= client.io.now() && !client.plan.do_offsets_expire {
            attempt = attempt.and(commit_early(&mut client).await);
        }
        client.rest(attempt).await;
        client.io.sleep(1_000).await;
    }
}

pub(super) async fn watch_pipeline(client: &mut LinkClient) -> Step {
    let found = committed(&client.coordinator(PIPELINE, GROUP).await?, PIPELINE).await?;
    if found.is_some() {
        client.count("mirrored-offset");
    }
    client.observe(LinkObservation::PipelineOffset(found.map(
        |(offset, metadata)| (offset, metadata.parse().unwrap_or(usize::MAX)),
    )));
    Ok(())
}

async fn watch_stray(client: &mut LinkClient) -> Step {
    if client.plan.source.borrow().has_stray() {
        let coordinator = client.coordinator(STRAY_GROUP, GROUP).await?;
        if let Some((offset, _)) = committed(&coordinator, STRAY_GROUP).await? {
            client.observe(LinkObservation::StrayOffset(offset));
        }
    }
    Ok(())
}

/// The commit shows that the offset did not come from a deposed coordinator.
async fn commit_early(client: &mut LinkClient) -> Step {
    let coordinator = client.coordinator(EARLY_GROUP, GROUP).await?;
    let (offset, metadata) = committed(&coordinator, EARLY_GROUP)
        .await?
        .unwrap_or_default();
    let partitions = vec![message!(commit::OffsetCommitRequestPartition {
        committed_offset: offset + 1,
        committed_metadata: Some(text(OWN))
    })];
    let topics = vec![message!(commit::OffsetCommitRequestTopic {
        name: text(PARTITIONS[INPUT].0),
        partitions
    })];
    let request = message!(m::OffsetCommitRequestData {
        group_id: text(EARLY_GROUP),
        generation_id_or_member_epoch: -1,
        topics
    });
    succeeded(only(only(coordinator.call(8, &request).await?.topics)?.partitions)?.error_code)?;
    client.observe(LinkObservation::EarlyCommit {
        found_own: metadata == OWN,
        offset: offset + 1,
    });
    Ok(())
}

/// Returns a group's only offset, with its metadata.
async fn committed(coordinator: &Connection, group: &str) -> Step<Option<(i64, String)>> {
    let request = message!(m::OffsetFetchRequestData {
        group_id: text(group),
        topics: None
    });
    let response = coordinator.call(7, &request).await?;
    succeeded(response.error_code)?;
    let found = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    Ok(found.map(|it| {
        (
            it.committed_offset,
            it.metadata.unwrap_or_default().to_string(),
        )
    }))
}
