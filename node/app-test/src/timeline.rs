//! The page of `--html`: one file, without scripts.

use std::time::Duration;

use super::{
    activity::{Activity, Lane, SLICES},
    report::{Report, RunReport, markup},
};

const STYLE: &str = include_str!("timeline.css");

pub(crate) fn page(report: &Report) -> String {
    let runs: String = (1..)
        .zip(&report.runs)
        .map(|(number, run)| section(number, run))
        .collect();
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <title>seedlog test: {verdict}</title>\n<style>\n{STYLE}</style>\n\
         <h1>Seed {seed}: <span class=\"{verdict}\">{verdict}</span></h1>\n<pre>{repeat}</pre>\n<p>{timing}</p>\n{runs}</html>\n",
        verdict = report.verdict().name(),
        seed = report.seed,
        repeat = Vec::from_iter(
            [report.repeat.clone()]
                .into_iter()
                .chain(report.shrunk_lines())
                .map(markup)
        )
        .join("\n"),
        timing = markup(Report::TIMING),
    )
}

fn section(number: usize, run: &RunReport) -> String {
    let percent = |time: Duration| 100.0 * time.div_duration_f64(run.seconds);
    let example = run.findings.first().and_then(|finding| finding.at);
    let marker = example
        .map(|at| {
            format!(
                "<i class=\"example\" style=\"left:{:.2}%\"></i>",
                percent(at)
            )
        })
        .unwrap_or_default();
    let row = |label: &str, lane: &str| {
        format!("<div class=\"label\">{label}</div><div class=\"lane\">{lane}{marker}</div>\n")
    };
    let step = (run.seconds.as_secs() / 50 + 1) * 5;
    let ticks = (0..run.seconds.as_secs())
        .step_by(step as usize)
        .filter(|at| percent(Duration::from_secs(*at)) < 94.0);
    let axis: String = ticks
        .map(|at| {
            format!(
                "<b style=\"left:{:.2}%\">{at} s</b>",
                percent(Duration::from_secs(at))
            )
        })
        .collect();
    let mut rows = row("", &axis);
    for (label, lane) in activity_rows(&run.activity) {
        rows += &row(&label, &lane);
    }
    let suspect = run.findings.first().and_then(|it| it.suspects.first());
    for (index, fault) in run.faults.iter().enumerate() {
        let (left, width) = (
            percent(fault.time.start),
            percent(fault.time.end - fault.time.start),
        );
        let (class, note) = if suspect == Some(&index) {
            (" suspect", " <strong>suspected</strong>")
        } else {
            ("", "")
        };
        let bar =
            format!("<i class=\"fault{class}\" style=\"left:{left:.2}%;width:{width:.2}%\"></i>");
        rows += &row(
            &format!(
                "{}{note}<small>{}</small>",
                markup(&fault.entry.name),
                markup(&fault.detail)
            ),
            if fault.has_fired { &bar } else { "" },
        );
    }
    let details: Vec<String> = run.details().iter().map(markup).collect();
    let details = if details.is_empty() {
        String::new()
    } else {
        format!("<pre>{}</pre>\n", details.join("\n"))
    };
    format!(
        "<h2>Run {number}: {}</h2>\n{details}<p class=\"legend\"><i class=\"fetch\"></i>records fetched <i class=\"write\"></i>writes \
         acknowledged <i class=\"commit\"></i>offsets committed <i class=\"rebalance\"></i>rebalance \
         <i class=\"exit\"></i>exited by itself{}</p>\n\
         <div class=\"timeline\">\n{rows}</div>\n",
        markup(run.headline()),
        if example.is_some() {
            " <i class=\"example\"></i>the example record"
        } else {
            ""
        },
    )
}

/// Returns the label and the content of each row.
fn activity_rows(activity: &Activity) -> Vec<(String, String)> {
    let svg = |height: u32, bars: String| {
        format!("<svg viewBox=\"0 0 {SLICES} {height}\" preserveAspectRatio=\"none\">{bars}</svg>")
    };
    let mut rows = Vec::new();
    for (number, lanes) in (1..).zip(&activity.instances) {
        let bars = lanes.iter().enumerate().flat_map(|(y, (class, lane))| {
            streaks(lane).map(move |(x, width, _)| format!("<rect class=\"{class}\" x=\"{x}\" y=\"{y}.1\" width=\"{width}\" height=\"0.8\"/>"))
        });
        rows.push((
            format!("instance {number}"),
            svg(lanes.len() as u32, bars.collect()),
        ));
    }
    for (partition, lane) in &activity.owners {
        let owners = streaks(lane).map(|(x, width, instance)| {
            let [left, width] = [x, width].map(|it| 100.0 * it as f64 / SLICES as f64);
            format!("<i class=\"owner\" style=\"left:{left:.2}%;width:{width:.2}%;--instance:{instance}\">{instance}</i>")
        });
        rows.push((format!("owner of {}", markup(partition)), owners.collect()));
    }
    if let Some(most @ 1..) = activity.lag.into_iter().max() {
        let bars = streaks(&activity.lag).map(|(x, width, lag)| {
            format!(
                "<rect class=\"lag\" x=\"{x}\" y=\"{}\" width=\"{width}\" height=\"{lag}\"/>",
                most - lag
            )
        });
        rows.push((
            format!("lag<small>up to {most} ids neither written nor committed</small>"),
            svg(most, bars.collect()),
        ));
    }
    rows
}

/// Returns the start, the length and the value of each run of equal slices that have one.
fn streaks(lane: &Lane) -> impl Iterator<Item = (usize, usize, u32)> {
    let streaks = lane.chunk_by(PartialEq::eq).scan(0, |x, it| {
        Some((std::mem::replace(x, *x + it.len()), it.len(), it[0]))
    });
    streaks.filter(|it| it.2 > 0)
}
