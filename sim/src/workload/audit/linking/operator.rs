//! Creates the link, watches it, and cuts over. Each command follows from the status, since an earlier one may apply late.

use seedlog_core::protocol::linking::{
    FailureKind, LinkAction, LinkCommand, LinkQuery, LinkReport, LinkSpec, LinkStatus,
    MirrorStatus, Phase,
};

use super::{LinkClient, present};
use crate::{
    linking::{Cutover, LinkObservation, MirrorEvent, OUTPUT, PARTITIONS, index_of},
    source::bootstrap_servers,
    time::SimTime,
    workload::audit::{
        defaults::{TOPIC, set},
        script::{Step, Stop, require, succeeded},
    },
};

pub(super) async fn run(mut client: LinkClient, cutover_at: SimTime) {
    let mut is_configured = false;
    while client.io.now() < cutover_at {
        let mut attempt = tend(&mut client).await.map(drop);
        is_configured = is_configured || configure(&mut client).await.is_ok();
        if client.stream.one_in(60) {
            attempt = attempt.and(command(&mut client, LinkAction::Pause).await);
        }
        client.rest(attempt).await;
    }
    let mut late_writes = client.stream.below(2);
    loop {
        let attempt = cut_over(&mut client).await;
        if client.rest(attempt).await.is_some() {
            client.io.sleep(2_000).await;
        }
        // A producer that the operator forgot.
        if late_writes > 0 && client.stream.one_in(10) {
            late_writes -= 1;
            let index = client.any_partition();
            client
                .plan
                .source
                .borrow_mut()
                .write(client.io.now(), index);
        }
    }
}

/// Returns the status of a link that runs, or else creates or resumes it.
pub(super) async fn tend(client: &mut LinkClient) -> Step<LinkStatus> {
    let is_fixable = |it: &MirrorStatus| {
        it.failure
            .is_some_and(|it| matches!(it.kind, FailureKind::Corrupt | FailureKind::ClusterChanged))
    };
    let action = match status(client).await? {
        None => LinkAction::Create(LinkSpec {
            source: bootstrap_servers(),
            topics: ".*".to_owned(),
            groups: ".*".to_owned(),
        }),
        Some(link)
            if link.is_paused
                || !link.phase.is_stopped() && link.partitions.iter().any(is_fixable) =>
        {
            LinkAction::Resume
        }
        Some(link) => return Ok(link),
    };
    let reason = format!("the link needed {action:?}");
    command(client, action).await?;
    Err(Stop::Interrupted(reason))
}

/// Takes the next step of the cutover, and succeeds once it is complete.
pub(super) async fn cut_over(client: &mut LinkClient) -> Step<LinkStatus> {
    let link = tend(client).await?;
    if !link.phase.is_stopped() {
        if client.plan.cutover == Cutover::Failover
            || link.partitions.iter().any(|it| it.failure.is_some())
        {
            require(!link.partitions.is_empty(), "nothing is mirrored")?;
            client.observe(LinkObservation::Requesting(Cutover::Failover));
            command(client, LinkAction::Failover(None)).await?;
        } else {
            client.plan.source.borrow_mut().drain(client.io.now());
            if link.phase != Phase::Promoting {
                client.observe(LinkObservation::Requesting(Cutover::Promote));
                command(client, LinkAction::Promote(None)).await?;
            }
        }
    }
    let unfinished = link.partitions.iter().find(|it| it.cutover.is_none());
    require(
        link.phase.is_stopped() && unfinished.is_none(),
        &format!("{:?}, {:?}, {unfinished:?}", link.phase, link.notes),
    )?;
    Ok(link)
}

pub(super) fn index(status: &MirrorStatus) -> usize {
    index_of(&status.topic, status.partition).expect("a link mirrors only the source's partitions")
}

/// Gives one mirror the configs that no source can: small segments, and tiering if the cluster has a store.
async fn configure(client: &mut LinkClient) -> Step {
    let (broker, topic) = (client.any_broker().await?, (TOPIC, PARTITIONS[OUTPUT].0));
    succeeded(set(&broker, topic, "internal.segment.bytes", "1024").await?)?;
    succeeded(
        set(
            &broker,
            topic,
            "remote.storage.enable",
            &client.plan.is_tiered.to_string(),
        )
        .await?,
    )
}

async fn command(client: &mut LinkClient, action: LinkAction) -> Step {
    let request = LinkCommand {
        name: "move".to_owned(),
        action,
    }
    .to_request();
    succeeded(
        client
            .any_broker()
            .await?
            .call(0, &request)
            .await?
            .error_code,
    )
}

/// Merges the reports of the brokers that respond.
async fn status(client: &LinkClient) -> Step<Option<LinkStatus>> {
    let mut reports = Vec::new();
    for node in 0..client.plan.nodes {
        if let Ok(broker) = client.io.connect(node).await
            && let Ok(response) = broker.call(0, &LinkQuery::default().to_request()).await
        {
            reports.extend(LinkReport::from_fields(&response._unknown_tagged_fields));
        }
    }
    let link = present(
        reports.into_iter().reduce(LinkReport::merge),
        "no broker reports",
    )?
    .links
    .pop();
    for status in link.iter().flat_map(|it| &it.partitions) {
        client.report(index(status), MirrorEvent::Status(status.clone().into()));
    }
    Ok(link)
}
