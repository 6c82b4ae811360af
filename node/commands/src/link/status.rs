//! `seedlog link list` and `seedlog link status`.

use std::{collections::VecDeque, time::Duration};

use seedlog_core::protocol::private::linking::{LinkStatus, MirrorState, Phase};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    Named, failure, print_notes,
    session::{LinkSession, require_topics},
};
use crate::{
    bootstrap::CommandError,
    json,
    listing::{Listing, print_listing},
    output::{cell, print, print_table},
};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const RATE_SAMPLES: usize = 30;

#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    #[command(flatten)]
    link: Named,
    /// Print the progress and the time left each second, until the link has caught up or needs attention
    #[arg(long, conflicts_with = "json")]
    watch: bool,
    /// Exit with status 1 unless the link has caught up and needs no attention
    #[arg(long)]
    check: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn list(listing: &Listing) -> Result<(), CommandError> {
    let links = LinkSession::new(&listing.bootstrap, None)?
        .report()
        .await?
        .links;
    let rows = links.iter().map(|it| {
        [
            json!(it.name),
            json!(state(it)),
            json!(source(it)),
            json!(it.spec.topics),
            json!(it.spec.groups),
            json!(it.partitions.len()),
            json!(lag(it)),
        ]
    });
    print_listing(
        listing,
        [
            "link",
            "state",
            "source",
            "topics",
            "groups",
            "partitions",
            "lag",
        ],
        rows,
    )
}

pub(super) async fn run(args: &StatusArgs) -> Result<(), CommandError> {
    let mut session = LinkSession::of(&args.link)?;
    let mut status = session.status().await?;
    let mut samples = VecDeque::new();
    let is_stuck = |link: &LinkStatus| {
        ["failed", "paused"].contains(&state(link))
            || (link.partitions.iter())
                .any(|it| it.state == MirrorState::Paused && it.phase != Phase::Resyncing)
    };
    while args.watch && !status.is_caught_up() && !is_stuck(&status) {
        print(progress(&status, &mut samples))?;
        sleep(WATCH_INTERVAL).await;
        status = session.status().await?;
    }
    if args.json {
        json::print(document(&status))?;
    } else {
        describe(&status)?;
    }
    if args.check {
        require_topics(&status)?;
    }
    if args.check && !status.is_green() {
        return Err(failure("the link has not caught up, or needs attention"));
    }
    Ok(())
}

fn state(link: &LinkStatus) -> &'static str {
    match link.phase {
        Phase::Promoted | Phase::FailedOver => MirrorState::Stopped,
        _ if link
            .partitions
            .iter()
            .any(|it| it.state == MirrorState::Failed) =>
        {
            MirrorState::Failed
        }
        _ if link.is_paused => MirrorState::Paused,
        Phase::Promoting => MirrorState::Promoting,
        Phase::Mirroring | Phase::Resyncing => MirrorState::Mirroring,
    }
    .name()
}

fn source(link: &LinkStatus) -> String {
    if link.spec.source.is_empty() {
        format!("{}.properties", link.name)
    } else {
        link.spec.source.clone()
    }
}

fn lag(link: &LinkStatus) -> Option<i64> {
    let mut mirrors = link
        .partitions
        .iter()
        .filter(|it| it.state != MirrorState::Stopped);
    mirrors.try_fold(0_i64, |sum, it| Some(sum.saturating_add(it.lag()?)))
}

/// The rate is that at which the lag shrinks, so the time left allows for new records.
fn progress(link: &LinkStatus, samples: &mut VecDeque<(Instant, i64)>) -> String {
    let current = link
        .partitions
        .iter()
        .filter(|it| it.is_caught_up())
        .count();
    let head = format!(
        "{current} of {} partitions caught up",
        link.partitions.len()
    );
    let error = link
        .partitions
        .iter()
        .find_map(|it| it.leader.as_ref()?.error.as_ref());
    let reason = error
        .or_else(|| link.notes.first().map(|it| &it.text))
        .map(|it| format!(": {it}"))
        .unwrap_or_default();
    let Some(lag) = lag(link) else {
        return format!("{head}, lag unknown{reason}");
    };
    if current == link.partitions.len() {
        return format!("{head}, waiting for the group offsets{reason}");
    }
    samples.truncate(RATE_SAMPLES);
    samples.push_front((Instant::now(), lag));
    match samples.back().filter(|(_, earlier)| *earlier > lag) {
        Some((since, earlier)) => {
            let rate = (earlier - lag) as f64 / since.elapsed().as_secs_f64();
            let seconds = (lag as f64 / rate).ceil() as u64;
            format!(
                "{head}, lag {lag}, gaining {rate:.0} offsets/s, {}:{:02}:{:02} left",
                seconds / 3_600,
                seconds / 60 % 60,
                seconds % 60
            )
        }
        None => format!("{head}, lag {lag}, time left unknown"),
    }
}

pub(super) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |it| it.to_string())
}

pub(super) fn offsets_age(link: &LinkStatus) -> String {
    or_unknown(
        link.sync
            .and_then(|it| it.offsets_age_ms)
            .map(|it| format!("{} s", it / 1_000)),
    )
}

fn describe(link: &LinkStatus) -> Result<(), CommandError> {
    print(format_args!(
        "Link {}: {}; source: {}; age of the group offsets: {}",
        link.name,
        state(link),
        source(link),
        offsets_age(link)
    ))?;
    let rows = link.partitions.iter().map(|it| {
        [
            it.topic.clone(),
            it.partition.to_string(),
            it.state.name().to_owned(),
            or_unknown(it.leader.as_ref().map(|it| it.end)),
            or_unknown(it.source_end),
            or_unknown(it.lag()),
            cell(it.behind_ms().map(|it| format!("{}s", it / 1_000))),
            cell(it.cutover.map(|it| it.offset)),
        ]
    });
    print_table(
        [
            "TOPIC",
            "PARTITION",
            "STATE",
            "END",
            "SOURCE-END",
            "LAG",
            "BEHIND",
            "CUTOVER",
        ],
        rows,
    )?;
    print_findings(link)
}

pub(super) fn print_findings(link: &LinkStatus) -> Result<(), CommandError> {
    for it in &link.partitions {
        let name = format!("{}-{}", it.topic, it.partition);
        match it.failure {
            Some(failure) if it.state == MirrorState::Failed => print(format_args!(
                "Failed: {name}: {failure}; {}",
                failure.kind.remedy()
            ))?,
            Some(failure) => print(format_args!("Warning: {name} had failed: {failure}"))?,
            None => {}
        }
        if let Some(skipped) = it.skipped {
            let remedy = match it.state {
                MirrorState::Stopped => String::new(),
                _ => format!(
                    "; accept that with `seedlog link resume {} --accept-skipped`",
                    link.name
                ),
            };
            print(format_args!(
                "Warning: {name}: the source deleted {} offsets before they were mirrored, last {} to {}{remedy}",
                skipped.total,
                skipped.from,
                skipped.to - 1
            ))?;
        }
        if let Some(error) = it.leader.as_ref().and_then(|it| it.error.as_ref()) {
            print(format_args!("Retrying: {name}: {error}"))?;
        }
    }
    if link.is_paused {
        print(
            "Warning: the link is paused, so it sees no writes at the source until `seedlog link resume`.",
        )?;
    }
    print_notes(&link.notes)
}

fn document(link: &LinkStatus) -> Value {
    let partitions = link.partitions.iter().map(|it| {
        let leader = it.leader.as_ref();
        json!({
            "topic": it.topic,
            "partition": it.partition,
            "state": it.state.name(),
            "start_offset": leader.map(|it| it.start),
            "end_offset": leader.map(|it| it.end),
            "source_end_offset": it.source_end,
            "lag": it.lag(),
            "behind_ms": it.behind_ms(),
            "error": leader.and_then(|it| it.error.as_ref()),
            "cause": it.failure.map(|it| it.kind.name()),
            "failed_at_offset": it.failure.map(|it| it.offset),
            "remedy": it.failure.map(|it| it.kind.remedy()),
            "skipped_offsets": it.skipped.map_or(0, |it| it.total),
            "cutover_offset": it.cutover.map(|it| it.offset),
        })
    });
    json!({
        "link": link.name,
        "state": state(link),
        "source": source(link),
        "source_cluster_id": link.cluster_id,
        "lag": lag(link),
        "group_offsets_age_ms": link.sync.and_then(|it| it.offsets_age_ms),
        "notes": Vec::from_iter(link.notes.iter().map(|it| &it.text)),
        "partitions": Vec::from_iter(partitions),
    })
}
