//! Creates the link, watches it, and cuts over. Each command follows from the status, since an earlier one may apply late.

use seedlog_core::protocol::private::{
    Carrier,
    linking::{
        FailureKind, LinkAction, LinkCommand, LinkQuery, LinkReport, LinkSpec, LinkStatus,
        MirrorStatus, Phase,
    },
};

use super::{LinkClient, present};
use crate::{
    linking::{
        Cutover, EARLY_GROUP, GROUPS_PATTERN, LinkObservation, MirrorEvent, OUTPUT, PARTITIONS,
        PIPELINE, STILL_MS, STRAY_GROUP, UNMATCHED_GROUP, index_of,
    },
    source::bootstrap_servers,
    time::SimTime,
    workload::audit::{
        defaults::{TOPIC, set},
        script::{Step, Stop, require, succeeded},
    },
};

/// Long enough for most faults to pass. The operator asks again when a promotion has ended.
const WAIT_MS: u64 = 20_000;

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
    if client.plan.cutover == Cutover::Promote && client.stream.one_in(3) {
        abandon_promotion(&mut client).await;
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

/// The operator's command dies, and the source's clients pause only after its deadline.
pub(super) async fn abandon_promotion(client: &mut LinkClient) {
    let wait_ms = client.stream.within(0..=STILL_MS - 1_000);
    if promote(client, wait_ms).await.is_err() {
        return;
    }
    client.count("promotion-abandoned");
    client.io.sleep(wait_ms).await;
    {
        let (mut source, now) = (client.plan.source.borrow_mut(), client.io.now());
        source.drain(now);
        source.stop_pipeline(now);
        source.delete_early_group();
    }
    watch(client, 2 * STILL_MS).await;
}

/// Reads the status, and does nothing about it.
pub(super) async fn watch(client: &mut LinkClient, for_ms: u64) {
    let until = client.io.now().plus_millis(for_ms);
    while client.io.now() < until {
        let attempt = status(client).await;
        client.rest(attempt).await;
    }
}

async fn promote(client: &mut LinkClient, wait_ms: u64) -> Step {
    client.observe(LinkObservation::Deadline(wait_ms));
    if wait_ms >= STILL_MS {
        client.observe(LinkObservation::Requesting(Cutover::Promote));
    }
    send(client, LinkAction::Promote(None), Some(wait_ms)).await
}

fn is_named(link: &LinkStatus, group: &str, words: &str) -> bool {
    let mut texts = link.notes.iter().map(|note| &note.text);
    texts.any(|text| text.starts_with(&format!("group {group} {words}")))
}

/// The operator has forgotten all groups, and sees only to those that the status names.
fn resolve_named_groups(client: &mut LinkClient, link: &LinkStatus) {
    if link.phase != Phase::Promoting {
        client.decides_at = None;
        return;
    }
    let is_named = |group, words| is_named(link, group, words);
    let (mut source, now) = (client.plan.source.borrow_mut(), client.io.now());
    if is_named(PIPELINE, "still reads") {
        source.stop_pipeline(now);
        client.count("running-group-named");
        client.decides_at = None;
    } else if is_named(STRAY_GROUP, "commits regularly") {
        source.stop_stray();
        client.count("stray-consumer-named");
        client.decides_at = None;
    } else if is_named(UNMATCHED_GROUP, "still reads") {
        source.set_unmatched(false);
        client.decides_at = None;
    } else if is_named(EARLY_GROUP, "is in use here") {
        // Some think about the choice for longer than a promotion takes.
        let thinks_ms = *client.stream.pick(&[0, 2 * STILL_MS, 2 * STILL_MS]);
        let decides_at = client
            .decides_at
            .get_or_insert_with(|| now.plus_millis(thinks_ms));
        if *decides_at <= now {
            source.delete_early_group();
            client.count("moved-group-named");
        }
    }
}

/// Mirrors the unmatched group, or leaves it behind.
async fn correct_pattern(client: &mut LinkClient, mut spec: LinkSpec) -> Step {
    let is_excluded = client.stream.one_in(2);
    if is_excluded {
        spec.exclude_groups = Some(UNMATCHED_GROUP.to_owned());
    } else {
        spec.groups = ".*".to_owned();
    }
    client.observe(LinkObservation::UnmatchedChosen { is_excluded });
    client.count("unmatched-group-named");
    command(client, LinkAction::Alter(spec)).await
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
            groups: GROUPS_PATTERN.to_owned(),
            ..LinkSpec::default()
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
            resolve_named_groups(client, &link);
            if link.phase != Phase::Promoting {
                promote(client, WAIT_MS).await?;
            } else if is_named(&link, UNMATCHED_GROUP, "does not match") {
                correct_pattern(client, link.spec.clone()).await?;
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
    send(client, action, None).await
}

async fn send(client: &mut LinkClient, action: LinkAction, wait_ms: Option<u64>) -> Step {
    let request = LinkCommand {
        name: "move".to_owned(),
        action,
        wait_ms,
        accepts_weaker: false,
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
    let (mut reports, requested) = (Vec::new(), client.io.now());
    for node in 0..client.plan.nodes {
        if let Ok(broker) = client.io.connect(node).await
            && let Ok(response) = broker.call(0, &LinkQuery::default().to_request()).await
        {
            reports.extend(response.payload::<LinkReport>());
        }
    }
    let link = present(
        reports.into_iter().reduce(LinkReport::merge),
        "no broker reports",
    )?
    .links
    .pop();
    if let Some(link) = &link {
        let age_ms = link.sync.and_then(|sync| sync.offsets_age_ms);
        if link.phase.is_stopped() {
            client.observe(LinkObservation::Stopped(link.phase));
        } else if let Some(age_ms) = age_ms.filter(|_| link.is_green()) {
            client.observe(LinkObservation::Green { requested, age_ms });
            client.count("link-green");
        }
    }
    for status in link.iter().flat_map(|it| &it.partitions) {
        client.report(index(status), MirrorEvent::Status(status.clone().into()));
    }
    Ok(link)
}
