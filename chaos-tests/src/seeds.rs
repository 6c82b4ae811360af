//! Selects a test's seeds, runs a scenario with each, and sums the reports' counters.

use seedlog_sim::{broker::real_brokers, report::Report, run::Watch, scenario::Scenario};

/// Replays one seed, decimal or `0x…`.
pub const SEED: &str = "SEEDLOG_SEED";
/// Overrides the number of seeds.
pub const SEEDS: &str = "SEEDLOG_SEEDS";
/// Prints this many trace lines, even if the run passes.
pub const LINES: &str = "SEEDLOG_LINES";
/// Writes the timeline of the last run to this file.
pub const HTML: &str = "SEEDLOG_HTML";

/// Returns the seeds of a test: `default` of them unless the environment overrides it.
///
/// # Panics
///
/// Panics if a variable is not a number, instead of silently running the wrong seeds.
#[must_use]
pub fn seeds(default: u64) -> Vec<u64> {
    if let Some(seed) = read(SEED) {
        return vec![seed];
    }
    (0..read(SEEDS).unwrap_or(default)).collect()
}

fn read(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = parse(&text);
    assert!(number.is_some(), "{name}={text} is no number");
    number
}

/// Returns the tracing options that the environment selects.
#[must_use]
pub fn watch() -> Watch {
    let mut watch = std::env::var_os(HTML).map_or_else(Watch::default, |_| Watch::timeline());
    if let Some(lines) = read(LINES) {
        let lines = usize::try_from(lines).unwrap_or(usize::MAX);
        watch.trace_lines = watch.trace_lines.max(lines);
        watch.shown_lines = lines;
        watch.always_shown = true;
    }
    watch
}

/// Parses a decimal or `0x…` seed.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim();
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

/// Runs a scenario with each of its seeds; all checkers must pass.
///
/// # Panics
///
/// Panics with the report of the first run that fails.
pub fn check(default: u64, scenario: &Scenario) -> Vec<Report> {
    let run = |seed| conclude(scenario.run_watched(seed, &real_brokers(), &watch()));
    seeds(default).into_iter().map(run).collect()
}

/// Writes the output that the environment requests, and panics if the run failed.
pub(crate) fn conclude(report: Report) -> Report {
    if let Some(file) = std::env::var_os(HTML)
        && let Some(page) = report.html()
    {
        std::fs::write(&file, page).unwrap_or_else(|error| panic!("{HTML}={file:?}: {error}"));
    }
    let explain = format!("{HTML}=\"$PWD/timeline.html\" {}", report.replay());
    let report = report.explained_by(explain);
    report.assert_ok();
    if !report.trace.is_empty() {
        println!("{report}");
    }
    report
}

/// Counts the faults of this kind that took effect.
#[must_use]
pub fn effective(reports: &[Report], kind: &str) -> u64 {
    let of = |report: &Report| report.tally.faults.get(kind).map_or(0, |f| f.effective);
    reports.iter().map(of).sum()
}

/// Counts the broker events with this name.
#[must_use]
pub fn events(reports: &[Report], name: &str) -> u64 {
    let of = |report: &Report| report.tally.events.get(name).copied().unwrap_or_default();
    reports.iter().map(of).sum()
}

/// Sums one of the [`ACTIVITIES`](seedlog_sim::report::ACTIVITIES) over reports.
#[must_use]
pub fn activity(reports: &[Report], name: &str) -> u64 {
    reports
        .iter()
        .filter_map(|report| report.activity.get(name))
        .sum()
}

/// Counts the Produce requests that were rejected with this error code.
#[must_use]
pub fn rejected(reports: &[Report], code: i16) -> u64 {
    let of = |report: &Report| report.tally.rejections.get(&code).copied();
    reports.iter().filter_map(of).sum()
}

/// Counts the occurrences of an anomaly that the guarantees allow.
#[must_use]
pub fn allowed(reports: &[Report], what: &str) -> u64 {
    let of = |report: &Report| {
        report
            .findings
            .allowed
            .get(what)
            .copied()
            .unwrap_or_default()
    };
    reports.iter().map(of).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_is_read_as_it_is_printed() {
        assert_eq!(parse("0x1f"), Some(31));
        assert_eq!(parse(" 31\n"), Some(31));
        assert_eq!(parse("1f"), None);
    }
}
