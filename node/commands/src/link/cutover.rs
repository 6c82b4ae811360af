//! `seedlog link promote`, `failover` and `resync`.

use std::{collections::BTreeSet, time::Duration};

use seedlog_core::protocol::private::linking::{
    LinkAction, LinkStatus, MirrorState, Note, NoteKind, Phase,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

use super::{
    SURVEY_TIMEOUT, Selection, failure,
    session::{LinkSession, POLL_INTERVAL},
    status::{offsets_age, or_unknown, print_findings},
};
use crate::{
    bootstrap::CommandError,
    output::{print, print_note, print_table},
};

/// How long the brokers may take to report.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long `--force` gives a promotion to complete by itself.
const FORCE_GRACE: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const PROGRESS_NOTES_MAX: usize = 5;

/// Why the command stops waiting for its promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Promoted,
    /// The mirrors have what the source had when it began, which is all that `--force` waits for.
    CaughtUp,
    Rejected(&'static str),
}

/// What the operator accepts in a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leniency {
    Nothing,
    WeakerMirrors,
    Everything,
}

impl Leniency {
    pub(super) const fn of(is_forced: bool, accepts_weaker: bool) -> Self {
        match (is_forced, accepts_weaker) {
            (true, _) => Self::Everything,
            (false, true) => Self::WeakerMirrors,
            (false, false) => Self::Nothing,
        }
    }
}

/// A promotion that the cluster has begun.
struct Promotion<'args> {
    selection: &'args Selection,
    began: Instant,
    wait: Duration,
    leniency: Leniency,
    /// The last status that showed it, since the findings end with it.
    status: LinkStatus,
    /// The last findings that held it up. The wait goes on for 5 s after they end.
    obstacles: Vec<Note>,
}

pub(super) async fn promote(
    selection: &Selection,
    wait: Duration,
    leniency: Leniency,
) -> Result<(), CommandError> {
    let mut session =
        LinkSession::of(&selection.link)?.accepting_weaker(leniency != Leniency::Nothing);
    let status = session
        .wait(RECORD_TIMEOUT, |link| {
            link.is_paused || link.sync.is_some_and(|sync| sync.has_surveyed)
        })
        .await?;
    let ids = selection.ids(&status)?;
    require_promotable(selection, &status, leniency)?;
    let mut interrupts = signal(SignalKind::interrupt())?;
    let mut promotion = Promotion {
        selection,
        began: Instant::now(),
        wait,
        leniency,
        status,
        obstacles: Vec::new(),
    };
    session
        .command_for(LinkAction::Promote(ids.clone()), Some(wait))
        .await?;
    print("Waiting until the source has stood still for 5 s. Stop its producers and consumers.")?;
    let ending = tokio::select! {
        ending = promotion.watch(&mut session) => ending?,
        _ = interrupts.recv() => Ending::Rejected("the command was interrupted"),
    };
    // The response to an interrupted request would be taken for the next one's.
    let mut session = session.renewed()?;
    match ending {
        Ending::Promoted => print_consequences(&promotion.status, |kind| kind == NoteKind::Weaker)?,
        Ending::CaughtUp => {
            print("Going on despite what follows, because of --force.")?;
            print_consequences(&promotion.status, |kind| kind != NoteKind::Differs)?;
            session.command(LinkAction::Failover(ids)).await?;
        }
        Ending::Rejected(reason) => promotion.cancel(&mut session, reason).await?,
    }
    let status = print_cutover(&mut session, selection).await?;
    if selection
        .of(&status)
        .any(|partition| partition.phase == Phase::FailedOver)
    {
        print("Warning: some of these topics were failed over, and may lack records.")?;
    }
    if let Some(excluded) = (status.spec.exclude_groups).filter(|regex| !regex.is_empty()) {
        print(format_args!(
            "Warning: the groups that match {excluded:?} are excluded. They may still run at the source, and lack offsets here."
        ))?;
    }
    Ok(print(
        "The topics are writable. Restart their clients against this cluster, and revoke Write at the source.",
    )?)
}

impl Promotion<'_> {
    async fn watch(&mut self, session: &mut LinkSession<'_>) -> Result<Ending, CommandError> {
        let mut progress_at = self.began + PROGRESS_INTERVAL;
        loop {
            let status = session.status().await?;
            if self.is_done(&status) {
                return Ok(Ending::Promoted);
            }
            let is_overdue = self.began.elapsed() >= self.wait;
            let is_active = self.selection.of(&status).all(|partition| {
                matches!(
                    partition.state,
                    MirrorState::Promoting | MirrorState::Stopped
                )
            });
            // The cluster cancels it at about the same time as this command gives up.
            if is_active || !is_overdue {
                self.status = status;
            }
            if obstacles(&self.status).next().is_some() {
                self.obstacles = obstacles(&self.status).cloned().collect();
            }
            if let Some(ending) = self.judge(is_active, is_overdue) {
                return Ok(ending);
            }
            if progress_at <= Instant::now() {
                progress_at += PROGRESS_INTERVAL;
                for note in obstacles(&self.status).take(PROGRESS_NOTES_MAX) {
                    print_note(format_args!("Waiting: {}", note.text));
                }
            }
            sleep(2 * POLL_INTERVAL).await;
        }
    }

    fn judge(&self, is_active: bool, is_overdue: bool) -> Option<Ending> {
        let (link, elapsed) = (&self.status, self.began.elapsed());
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let has_caught_up = self.selection.of(link).all(|partition| {
            partition.state == MirrorState::Stopped
                || partition.behind_ms().is_some_and(|ms| ms < elapsed_ms)
        });
        // With --topic, the group may be in the way of other topics only.
        let needs_choice = self.selection.topics.is_empty()
            && link
                .notes
                .iter()
                .any(|note| note.kind == NoteKind::Conflict);
        let is_forced = self.leniency == Leniency::Everything;
        let is_weaker = self.leniency == Leniency::Nothing && weakness(link).is_some();
        let is_due = is_overdue || is_active && elapsed >= FORCE_GRACE;
        let reason = if is_forced && has_caught_up && is_due {
            return Some(Ending::CaughtUp);
        } else if is_overdue && is_forced {
            "the mirrors have not caught up, and only `seedlog link failover` goes on without that"
        } else if is_weaker && (is_overdue || self.selection.topics.is_empty()) {
            "the mirrors are weaker than their source, which only --accept-weaker allows"
        } else if is_overdue {
            "the source has not stood still for 5 s with everything mirrored"
        } else if !is_active {
            self.interruption()
        } else if is_forced {
            return None;
        } else if needs_choice {
            "a group would skip or repeat records"
        } else if require_all_mirrored(self.selection, link).is_err() {
            "a topic is not mirrored"
        } else {
            return None;
        };
        Some(Ending::Rejected(reason))
    }

    fn interruption(&self) -> &'static str {
        let mut partitions = self.selection.of(&self.status);
        if partitions.any(|partition| partition.state == MirrorState::Failed) {
            "a mirror has failed"
        } else if self.status.is_paused {
            "the link was paused"
        } else {
            "another command has resumed or changed the link, or the controller has changed"
        }
    }

    /// Prints why the time ran out, if the last status names nothing.
    fn print_cause(&self) -> Result<(), CommandError> {
        if self.began.elapsed() < self.wait || obstacles(&self.status).next().is_some() {
            return Ok(());
        }
        for note in &self.obstacles {
            print(format_args!("Earlier: {}", note.text))?;
        }
        Ok(print(match self.status.sync {
            None => {
                "Waiting: the broker that reads the source does not report; see `seedlog cluster status`"
            }
            Some(sync) if !sync.has_surveyed => {
                "Waiting: the link has not finished reading the source, which takes time; see --wait"
            }
            Some(_) => {
                "Waiting: nothing was in the way at the end, but that must last for 5 s; see --wait"
            }
        })?)
    }

    /// Fails, unless the promotion turns out to have completed first.
    async fn cancel(
        &self,
        session: &mut LinkSession<'_>,
        reason: &str,
    ) -> Result<(), CommandError> {
        // A pause must stay, and the deadline ends the promotion then.
        if !session.status().await?.is_paused {
            session.command(LinkAction::Resume).await?;
        }
        let status = session.status().await?;
        if self.is_done(&status) {
            return Ok(());
        }
        print_findings(&self.status)?;
        self.print_cause()?;
        // A new controller may have cancelled it halfway.
        let mut partitions = self.selection.of(&status);
        if let Some(stopped) = partitions.find(|partition| partition.state == MirrorState::Stopped)
        {
            print(format_args!(
                "Warning: some topics are writable already, such as {}.",
                stopped.topic
            ))?;
        }
        Err(failure(format_args!(
            "{reason}, so the promotion is cancelled. Resolve what is named above and run it again, or add --force to go on anyway"
        )))
    }

    fn is_done(&self, link: &LinkStatus) -> bool {
        let mut partitions = self.selection.of(link);
        partitions.all(|partition| partition.state == MirrorState::Stopped)
            && (link.phase.is_stopped() || !self.selection.topics.is_empty())
    }
}

fn obstacles(link: &LinkStatus) -> impl Iterator<Item = &Note> {
    (link.notes.iter()).filter(|note| note.kind != NoteKind::Differs)
}

fn weakness(link: &LinkStatus) -> Option<&Note> {
    link.notes.iter().find(|it| it.kind == NoteKind::Weaker)
}

fn require_promotable(
    selection: &Selection,
    link: &LinkStatus,
    leniency: Leniency,
) -> Result<(), CommandError> {
    if leniency == Leniency::Everything {
        return Ok(());
    }
    // With --topic, the weakness may be that of other topics, which the brokers know.
    if let Some(note) =
        weakness(link).filter(|_| leniency == Leniency::Nothing && selection.topics.is_empty())
    {
        return Err(failure(format_args!(
            "{}. Fix that, or accept it with --accept-weaker, or with --force, which overrides every check.",
            note.text
        )));
    }
    require_all_mirrored(selection, link)?;
    if (selection.of(link)).all(|partition| partition.phase == Phase::FailedOver) {
        return Err(failure(
            "these topics were failed over, so they are writable already and may lack records",
        ));
    }
    Ok(())
}

fn require_all_mirrored(selection: &Selection, link: &LinkStatus) -> Result<(), CommandError> {
    match link
        .notes
        .iter()
        .find(|it| it.kind == NoteKind::NotMirrored)
    {
        Some(note) if selection.topics.is_empty() && !link.phase.is_stopped() => {
            Err(failure(format_args!(
                "{} Fix that, or leave it out with `seedlog link alter --exclude-topics`.",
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
    print(format_args!(
        "Groups repeat their latest work; age of their offsets: {}.",
        offsets_age(&before)
    ))?;
    print_consequences(&before, |kind| {
        matches!(
            kind,
            NoteKind::Weaker | NoteKind::Conflict | NoteKind::Stale
        )
    })
}

/// Prints the notes from before a cutover, without the remedies that need a mirror.
fn print_consequences(
    before: &LinkStatus,
    is_shown: fn(NoteKind) -> bool,
) -> Result<(), CommandError> {
    for note in before.notes.iter().filter(|note| is_shown(note.kind)) {
        match note.text.split_once(". To keep its offsets here") {
            Some((conflict, _)) => print(format_args!(
                "Warning: {conflict}. It goes on from its offsets here, unless you change them with `seedlog group reset-offsets`."
            )),
            None => print(format_args!("Warning: {}", note.text)),
        }?;
    }
    Ok(())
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
