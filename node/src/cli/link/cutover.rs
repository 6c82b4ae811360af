//! `seedlog link promote`, `failover` and `resync`.

use std::{collections::BTreeSet, time::Duration};

use seedlog_core::protocol::linking::{LinkAction, LinkStatus, MirrorState, NoteKind, Phase};

use super::{
    SURVEY_TIMEOUT, Selection, failure,
    session::LinkSession,
    status::{offsets_age, or_unknown, print_findings},
};
use crate::cli::{
    bootstrap::CommandError,
    output::{print, print_table},
};

/// How long the brokers may take to report.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn promote(selection: &Selection, wait: Duration) -> Result<(), CommandError> {
    let mut session = LinkSession::of(&selection.link)?;
    let before = session
        .wait(RECORD_TIMEOUT, |it| {
            it.is_paused || it.sync.is_some_and(|it| it.has_surveyed)
        })
        .await?;
    let ids = selection.ids(&before)?;
    require_all_mirrored(selection, &before)?;
    session.command(LinkAction::Promote(ids)).await?;
    print("Waiting until the source has stood still for 5 s. Stop its producers and consumers.")?;
    let is_done = |link: &LinkStatus| {
        selection
            .of(link)
            .all(|it| it.state == MirrorState::Stopped)
            && (link.phase.is_stopped() || !selection.topics.is_empty())
    };
    let is_stuck = |link: &LinkStatus| {
        selection
            .of(link)
            .any(|it| !matches!(it.state, MirrorState::Promoting | MirrorState::Stopped))
            || require_all_mirrored(selection, link).is_err()
    };
    let status = session.wait(wait, |it| is_done(it) || is_stuck(it)).await?;
    // Otherwise any later pause of the source's producers would complete it.
    if !is_done(&status) && !status.is_paused {
        session.command(LinkAction::Resume).await?;
    }
    if !is_done(&session.status().await?) {
        print_findings(&status)?;
        return Err(failure(
            "the source has not stood still for 5 s with everything mirrored, so the promotion is cancelled",
        ));
    }
    let status = print_cutover(&mut session, selection).await?;
    if selection
        .of(&status)
        .any(|it| it.phase == Phase::FailedOver)
    {
        print("Warning: some of these topics were failed over, and may lack records.")?;
    }
    Ok(print(
        "The topics are writable. Restart their clients against this cluster, and revoke Write at the source.",
    )?)
}

fn require_all_mirrored(selection: &Selection, link: &LinkStatus) -> Result<(), CommandError> {
    match link
        .notes
        .iter()
        .find(|it| it.kind == NoteKind::NotMirrored)
    {
        Some(note) if selection.topics.is_empty() && !link.phase.is_stopped() => {
            Err(failure(format_args!(
                "{} Fix that, or leave it out with `seedlog link alter --topics`.",
                note.text
            )))
        }
        _ => Ok(()),
    }
}

pub(super) async fn fail_over(selection: &Selection) -> Result<(), CommandError> {
    let mut session = LinkSession::of(&selection.link)?;
    let before = session.status().await?;
    session
        .command(LinkAction::Failover(selection.ids(&before)?))
        .await?;
    print_cutover(&mut session, selection).await?;
    print(
        "The topics are writable. The source's records from each cutover offset on are missing, and may exceed the last known lag.",
    )?;
    Ok(print(format_args!(
        "Groups repeat their latest work; age of their offsets: {}.",
        offsets_age(&before)
    ))?)
}

async fn print_cutover(
    session: &mut LinkSession<'_>,
    selection: &Selection,
) -> Result<LinkStatus, CommandError> {
    let status = session
        .wait(RECORD_TIMEOUT, |link| {
            selection.of(link).all(|it| it.cutover.is_some())
        })
        .await?;
    let rows = selection.of(&status).map(|partition| {
        let cutover = partition.cutover;
        [
            partition.topic.clone(),
            partition.partition.to_string(),
            or_unknown(cutover.map(|it| it.offset)),
            or_unknown(cutover.and_then(|it| {
                Some((it.source_end.max(partition.source_end)? - it.offset).max(0))
            })),
            or_unknown(cutover.map(|it| it.aborted)),
        ]
    });
    print_table(
        [
            "TOPIC",
            "PARTITION",
            "CUTOVER",
            "LAST-KNOWN-LAG",
            "ABORTED-TRANSACTIONS",
        ],
        rows,
    )?;
    print_findings(&status)?;
    Ok(status)
}

pub(super) async fn resync(selection: &Selection, is_confirmed: bool) -> Result<(), CommandError> {
    let mut session = LinkSession::of(&selection.link)?;
    let status = session.status().await?;
    let failed = status
        .partitions
        .iter()
        .filter(|it| it.state == MirrorState::Failed)
        .map(|it| it.topic_id);
    let ids = BTreeSet::from_iter(selection.ids(&status)?.unwrap_or_else(|| failed.collect()));
    if ids.is_empty() {
        return Err(failure("no mirror has failed; name one with --topic"));
    }
    let mut chosen = status
        .partitions
        .iter()
        .filter(|it| ids.contains(&it.topic_id));
    if let Some(it) = chosen.find(|it| it.phase.is_stopped()) {
        return Err(failure(format_args!(
            "topic {} is no longer a mirror",
            it.topic
        )));
    }
    let rows = status
        .partitions
        .iter()
        .filter(|it| ids.contains(&it.topic_id))
        .map(|it| {
            let range = it.leader.as_ref().map(|it| {
                if it.start < it.end {
                    format!("{}-{}", it.start, it.end - 1)
                } else {
                    String::new()
                }
            });
            [
                it.topic.clone(),
                it.partition.to_string(),
                or_unknown(range),
                it.failure.map(|it| it.to_string()).unwrap_or_default(),
            ]
        });
    print_table(["TOPIC", "PARTITION", "OFFSETS-TO-DELETE", "CAUSE"], rows)?;
    if !is_confirmed {
        return Err(failure(
            "the source may no longer have these records; to delete them and their group offsets, add --accept-data-loss",
        ));
    }
    session
        .command(LinkAction::Resync(ids.iter().copied().collect()))
        .await?;
    let is_done = |link: &LinkStatus| link.partitions.iter().all(|it| !ids.contains(&it.topic_id));
    let status = session
        .wait(SURVEY_TIMEOUT, |it| {
            is_done(it) || it.sync.is_some_and(|it| it.has_surveyed)
        })
        .await?;
    if is_done(&status) {
        return Ok(print("The topics are being mirrored anew.")?);
    }
    // Otherwise a topic that the source creates much later would replace these records.
    if !status.is_paused {
        session.command(LinkAction::Resume).await?;
    }
    print_findings(&status)?;
    Err(failure(
        "the source does not offer all of these topics; the others keep their records",
    ))
}
