//! Completes the move in the healed cluster. A step that never succeeds fails the run with its guarantee.

use seedlog_core::protocol::private::linking::{NoteKind, Phase};

use super::{LinkClient, groups, operator, reading::read_all, writing::transact};
use crate::{
    linking::{Cutover, INPUT, LinkObservation, MirrorEvent, OFFSETS_AGE_MS_MAX, SourceFault},
    workload::audit::script::{Step, Stop, require},
};

/// A checker, and its guarantee.
type Goal = (&'static str, &'static str);

const CAUGHT_UP: Goal = (
    "MirrorProgress",
    "a mirror reaches its source's start and end, or reports a failure",
);
const STOPPED: Goal = (
    "CutoverCompletes",
    "a cutover completes, and leaves no transaction open",
);
const SERVING: Goal = (
    "TxnCompletes",
    "a former mirror serves transactions, consumers and groups",
);
const REPORTED: Goal = (
    "CutoverKeeps",
    "a link reports the writes that its cutover missed",
);

pub(super) async fn run(mut client: LinkClient) {
    let client = &mut client;
    {
        // The source's transactions time out, and no record follows this deletion.
        let (mut source, now) = (client.plan.source.borrow_mut(), client.io.now());
        source.drain(now);
        source.inject(now, SourceFault::Trim(INPUT));
    }
    let phase = until(client, CAUGHT_UP, catch_up).await;
    if phase == Phase::Mirroring {
        delay_cutover(client).await;
    }
    let link = until(client, STOPPED, operator::cut_over).await;
    client.count(if link.phase == Phase::Promoted {
        "link-promoted"
    } else {
        "link-failed-over"
    });
    for status in &link.partitions {
        let index = operator::index(status);
        until(client, SERVING, async |it| transact(it, index, true).await).await;
        for is_committed in [true, false] {
            until(client, SERVING, async |it| {
                read_all(it, index, is_committed).await
            })
            .await;
        }
        let outcomes = [
            status.failure.map(|_| "mirror-failed"),
            status.skipped.map(|_| "mirror-skipped"),
            status
                .cutover
                .filter(|it| it.aborted > 0)
                .map(|_| "failover-abort"),
        ];
        outcomes
            .into_iter()
            .flatten()
            .for_each(|it| client.count(it));
    }
    until(client, SERVING, groups::watch_pipeline).await;
    until(client, REPORTED, find_late_writes).await;
    client.observe(LinkObservation::Final);
}

async fn until<T>(
    client: &mut LinkClient,
    (checker, guarantee): Goal,
    step: impl AsyncFn(&mut LinkClient) -> Step<T>,
) -> T {
    loop {
        let attempt = step(client).await;
        if let Err(Stop::Interrupted(reason)) = &attempt {
            client.observe(LinkObservation::Waiting(checker, guarantee, reason.clone()));
        }
        if let Some(result) = client.rest(attempt).await {
            return result;
        }
    }
}

/// Faults often end a promotion or replace the syncer, so these two mistakes also need a quiet cluster to show their harm.
async fn delay_cutover(client: &mut LinkClient) {
    match client.plan.cutover {
        Cutover::Promote if client.stream.one_in(2) => operator::abandon_promotion(client).await,
        Cutover::Promote => {}
        Cutover::Failover => {
            client
                .plan
                .source
                .borrow_mut()
                .commit_behind_transaction(client.io.now());
            operator::watch(client, 2 * OFFSETS_AGE_MS_MAX).await;
        }
    }
}

/// Returns the link's phase.
async fn catch_up(client: &mut LinkClient) -> Step<Phase> {
    let (link, ranges) = (
        operator::tend(client).await?,
        client.plan.source.borrow().ranges(),
    );
    if link.phase.is_stopped() {
        return Ok(link.phase);
    }
    let has_failed = link.partitions.iter().any(|it| it.failure.is_some());
    require(
        has_failed || link.partitions.len() == ranges.len(),
        &format!("a partition is missing: {:?}", link.notes),
    )?;
    for status in link
        .partitions
        .iter()
        .filter(|it| it.failure.is_none() && it.cutover.is_none())
    {
        let index = operator::index(status);
        let is_equal = status
            .leader
            .as_ref()
            // Group offsets wait for a failed mirror, and deletions wait for them.
            .is_some_and(|it| {
                it.end == ranges[index].end && (it.start == ranges[index].start || has_failed)
            });
        require(
            is_equal && status.lag() == Some(0),
            &format!("the source has {:?}: {status:?}", ranges[index]),
        )?;
        read_all(client, index, false).await?;
        client.report(index, MirrorEvent::CaughtUp);
    }
    Ok(link.phase)
}

async fn find_late_writes(client: &mut LinkClient) -> Step {
    let (link, ranges) = (
        operator::tend(client).await?,
        client.plan.source.borrow().ranges(),
    );
    for (index, range) in ranges.iter().enumerate() {
        let status = link
            .partitions
            .iter()
            .find(|it| operator::index(it) == index);
        if range.end > status.and_then(|it| it.cutover).map_or(0, |it| it.offset) {
            let is_noted = link.notes.iter().any(|it| {
                let is_about_topic = !it.text.starts_with("group ");
                it.kind == NoteKind::LateWrites && is_about_topic
                    || status.is_none() && it.kind == NoteKind::NotMirrored
            });
            require(
                is_noted,
                &format!("the source has {range:?}: {status:?}, {:?}", link.notes),
            )?;
            client.count("late-write-reported");
        }
    }
    Ok(())
}
