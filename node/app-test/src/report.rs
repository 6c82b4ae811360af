//! The verdict as text, JSON and JUnit XML.

use std::{collections::BTreeSet, fmt, ops::Range, path::PathBuf, time::Duration};

use seedlog_commands::output::escaped;
use serde_json::{Value, json};

use super::{
    TestArgs,
    activity::Activity,
    exercised::Exercised,
    history::Id,
    instances::Exits,
    judge::{Cause, Finding, Library, Symptom},
    plan::Coverage,
    shrink::{RUNS_MAX, Reproduction},
    summary,
    table::{Call, Entry, Selector},
    untried::Untried,
};

/// Ordered by which one decides the verdict of several runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Passed,
    Inconclusive,
    Violated,
}

impl Verdict {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Inconclusive => "inconclusive",
            Self::Violated => "violated",
        }
    }

    pub(crate) const fn exit_status(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Violated => 1,
            Self::Inconclusive => super::NO_VERDICT,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct FaultReport {
    pub(crate) entry: Entry,
    pub(crate) has_fired: bool,
    /// The run cannot pass unless it fires.
    pub(crate) is_required: bool,
    /// The running processes that it killed.
    pub(crate) kills: usize,
    /// The ids that it fed a second time.
    pub(crate) duplicates: Vec<Id>,
    /// The ids in the requests that a proxy refused.
    pub(crate) refused: BTreeSet<Id>,
    /// The instances whose calls it hit.
    pub(crate) victims: BTreeSet<u16>,
    pub(crate) aftermath: Aftermath,
    pub(crate) detail: String,
    pub(crate) time: Range<Duration>,
}

/// How the application went on after a fault at a call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Aftermath {
    /// Its victim stopped waiting for the call, and committed.
    pub(crate) has_timed_out: bool,
    /// It was long, and ended without a reaction.
    pub(crate) was_outlasted: bool,
    /// The next fault came before the application had committed.
    pub(crate) is_unfinished: bool,
}

impl fmt::Display for FaultReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.entry.name.kind, self.detail)
    }
}

impl FaultReport {
    fn json(&self) -> Value {
        let (name, cell) = (&self.entry.name, self.entry.cell());
        let target = match cell.map(|it| &it.call) {
            Some(Call::Step(step)) if name.is_proxied() => Some(&step.proxy),
            _ => name.target.as_ref(),
        };
        json!({
            "name": name.to_string(),
            "kind": name.kind,
            "target": target,
            "call": cell.map(|it| it.call.to_string()),
            "long": name.is_long,
            "backlog": name.has_backlog,
            "kills": self.kills,
            "fired": self.has_fired,
            "detail": self.detail,
            "at": seconds(self.time.start),
        })
    }
}

/// The time that missing ids were given at the end.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wait {
    pub(crate) length: Duration,
    /// When their number last fell, from the start of the wait.
    pub(crate) last_arrival: Duration,
}

#[derive(Debug)]
pub(crate) struct RunReport {
    pub(crate) seed: u64,
    /// The command that has the same faults.
    pub(crate) repeat: String,
    pub(crate) seconds: Duration,
    /// Why it cannot be judged, in one or more lines.
    pub(crate) reason: Option<String>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) totals: String,
    pub(crate) input_ids: usize,
    pub(crate) faults: Vec<FaultReport>,
    pub(crate) exercised: Exercised,
    /// Includes the earlier runs of --for.
    pub(crate) coverage: Coverage,
    pub(crate) untried: Untried,
    pub(crate) wait: Option<Wait>,
    pub(crate) libraries: BTreeSet<Library>,
    pub(crate) activity: Activity,
    pub(crate) exits: Vec<(u16, Exits)>,
    /// Holds the instances' output and the brokers' recordings, unless the run passed without --keep.
    pub(crate) directory: Option<PathBuf>,
}

impl RunReport {
    pub(crate) const fn verdict(&self) -> Verdict {
        match (&self.reason, self.findings.is_empty()) {
            (Some(_), _) => Verdict::Inconclusive,
            (None, true) => Verdict::Passed,
            (None, false) => Verdict::Violated,
        }
    }

    pub(crate) fn headline(&self) -> &str {
        let reason = self
            .reason
            .as_ref()
            .and_then(|reason| reason.lines().next());
        reason
            .or_else(|| Some(&self.findings.first()?.summary))
            .unwrap_or(&self.totals)
    }

    /// The lines below the headline. Only the first finding has its story, to fit one screen.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut lines: Vec<String> = self
            .reason
            .iter()
            .flat_map(|it| it.lines().skip(1))
            .map(|line| format!("  | {line}"))
            .collect();
        if let Some(first) = self.findings.first() {
            let [_, cause, fix] = first.describe(&self.libraries);
            lines.extend(first.story.iter().map(|line| format!("  {line}")));
            lines.push(format!("cause:  {cause}"));
            lines.extend(first.advice_line(fix));
        }
        for [before, finding] in self.findings.array_windows() {
            let [name, cause, fix] = finding.describe(&self.libraries);
            // A known cause often takes further records with it, whose requests do not prove that.
            if finding.cause == Cause::Unknown && self.findings[0].cause != Cause::Unknown {
                lines.push(format!(
                    "also:   {}, perhaps for the same reason; fix that first",
                    finding.summary
                ));
                continue;
            }
            lines.push(format!("also:   {} ({name})", finding.summary));
            if before.cause != finding.cause {
                lines.push(format!("cause:  {cause}"));
                lines.extend(finding.advice_line(fix));
            }
        }
        lines.extend(self.wait.map(|it| match self.verdict() {
            Verdict::Violated => format!(
                "waited: {} s for late records; raise --settle if the application needs longer",
                it.length.as_secs()
            ),
            _ => format!(
                "waited: the check passed only after a restart and {} s more",
                it.length.as_secs()
            ),
        }));
        for (number, Exits { count, status, .. }) in &self.exits {
            let times = if *count == 1 {
                "once,".to_owned()
            } else {
                format!("{count} times, last")
            };
            lines.push(format!(
                "exits:  instance {number} exited by itself {times} with {status}"
            ));
        }
        // Many correct applications exit on an error, so the output matters only when no other cause is known.
        let is_unexplained = self.findings.first().is_some_and(|it| {
            it.cause >= Cause::BadInput
                && !matches!(it.symptom, Symptom::Check(Some(likely)) if likely < Cause::BadInput)
        }) || self.reason.as_ref().is_some_and(|it| !it.contains('\n'));
        if let Some((_, exits)) = self.exits.last().filter(|_| is_unexplained) {
            lines.extend(exits.output.iter().map(|line| format!("  | {line}")));
        }
        if !self.faults.is_empty() {
            lines.extend(self.exercised.lines());
        }
        if self.verdict() == Verdict::Passed {
            lines.extend(self.untried.lines());
        }
        lines
    }

    fn text(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "{}: {}",
            self.verdict().name().to_uppercase(),
            self.headline()
        )];
        lines.extend(self.details());
        for (label, has_fired) in [("faults:", true), ("missed:", false)] {
            let mut kinds: Vec<String> = Vec::new();
            for fault in self.faults.iter().filter(|it| it.has_fired == has_fired) {
                let name = &fault.entry.name;
                let kind = match &name.target {
                    // These names have always stood without their topic or proxy.
                    Some(_) if has_fired && fault.entry.has_own_name() => Selector {
                        target: None,
                        ..name.clone()
                    }
                    .to_string(),
                    _ => name.to_string(),
                };
                if !kinds.contains(&kind) {
                    kinds.push(kind);
                }
            }
            lines.extend(wrapped(label, &kinds, " "));
        }
        lines.extend(self.directory_line());
        lines
    }

    fn directory_line(&self) -> Option<String> {
        Some(format!("output: {}", self.directory.as_ref()?.display()))
    }

    fn json(&self) -> Value {
        let finding = |finding: &Finding| {
            let [cause, explanation, fix] = finding.describe(&self.libraries);
            let Finding {
                summary,
                count,
                story,
                ..
            } = finding;
            json!({ "cause": cause, "summary": summary, "count": count, "story": story, "explanation": explanation, "fix": fix, "fault": finding.suspects.first() })
        };
        let exits = |(number, it): &(u16, Exits)| json!({ "instance": number, "count": it.count, "status": it.status.to_string(), "output": it.output });
        json!({
            "seed": self.seed,
            "verdict": self.verdict().name(),
            "seconds": seconds(self.seconds),
            "reason": self.reason,
            "findings": self.findings.iter().map(finding).collect::<Value>(),
            "faults": self.faults.iter().map(FaultReport::json).collect::<Value>(),
            "exercised": self.exercised.json(),
            "untried": self.untried.names_json(),
            "untried_backlog": self.untried.backlog().map(|it| it.json()),
            "weaker": self.untried.weaknesses_json(),
            "waited": self.wait.map(|it| seconds(it.length)),
            "exits": self.exits.iter().map(exits).collect::<Value>(),
            "directory": self.directory.as_ref().map(|directory| directory.to_string_lossy()),
        })
    }
}

/// Returns the lines of a list. The first has the label.
pub(crate) fn wrapped(label: &str, items: &[String], separator: &str) -> Vec<String> {
    const WIDTH: usize = 110;
    let mut lines: Vec<String> = Vec::new();
    for item in items {
        let label = if lines.is_empty() { label } else { "" };
        match lines.last_mut().filter(|it| it.len() + item.len() < WIDTH) {
            Some(line) => *line += &format!("{separator}{item}"),
            None => lines.push(format!("{label:8}{item}")),
        }
    }
    lines
}

fn seconds(duration: Duration) -> f64 {
    duration.as_millis() as f64 / 1000.0
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) seed: u64,
    pub(crate) repeat: String,
    pub(crate) runs: Vec<RunReport>,
    /// The result of --shrink, once it has run.
    pub(crate) shrunk: Option<Option<Reproduction>>,
}

impl Report {
    pub(crate) const TIMING: &str = "A seed repeats the faults, not the application's timing; --runs N tells how often it fails.";

    pub(crate) fn verdict(&self) -> Verdict {
        self.worst().verdict()
    }

    pub(crate) fn worst(&self) -> &RunReport {
        let failed = self
            .runs
            .iter()
            .filter(|run| run.verdict() != Verdict::Passed)
            .rev();
        // The last pass knows what all runs have left untried.
        let worst = failed
            .max_by_key(|run| run.verdict())
            .or_else(|| self.runs.last());
        worst.expect("--runs is at least 1")
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.runs
            .iter()
            .filter(|run| run.verdict() == verdict)
            .count()
    }

    pub(crate) fn text(&self, args: &TestArgs) -> Vec<String> {
        let mut lines = self.worst().text();
        if self.verdict() == Verdict::Passed {
            let mut brief = Vec::from(summary::lines(args, &self.runs));
            if !args.reports.details {
                // Only --keep leaves a directory.
                brief.extend(self.worst().directory_line());
                return brief;
            }
            brief.push(format!("total:  {}", self.worst().totals));
            lines.splice(..1, brief);
        }
        if self.runs.len() > 1 {
            let counts = [Verdict::Violated, Verdict::Passed, Verdict::Inconclusive]
                .map(|it| format!("{} {}", self.count(it), it.name()));
            lines.push(format!("runs:   {}", counts.join(", ")));
        }
        lines.extend([format!("repeat: {}", self.repeat), Self::TIMING.to_owned()]);
        lines
    }

    pub(crate) fn shrunk_lines(&self) -> Vec<String> {
        match &self.shrunk {
            None => Vec::new(),
            Some(None) => vec![format!(
                "shrunk: no shorter run failed, within the limit of {RUNS_MAX} runs"
            )],
            Some(Some(it)) => vec![
                format!("shrunk: {}", it.command),
                format!("        failed in {} of {} runs", it.failures, it.runs),
            ],
        }
    }

    pub(crate) fn json(&self) -> Value {
        let shrunk = self.shrunk.as_ref().and_then(Option::as_ref).map(|it| {
            json!({ "command": it.command, "faults": it.faults, "failures": it.failures, "runs": it.runs })
        });
        let runs: Value = self.runs.iter().map(RunReport::json).collect();
        json!({ "verdict": self.verdict().name(), "repeat": self.repeat, "runs": runs, "shrunk": shrunk })
    }

    pub(crate) fn junit(&self) -> String {
        let case = |(number, run): (usize, &RunReport)| {
            let text: Vec<String> = run
                .text()
                .into_iter()
                .chain([format!("repeat: {}", self.repeat)])
                .chain(self.shrunk_lines())
                .map(markup)
                .collect();
            let element = |name| {
                format!(
                    r#"<{name} message="{}">{}</{name}>"#,
                    markup(run.headline()),
                    text.join("\n")
                )
            };
            let body = match run.verdict() {
                Verdict::Passed => String::new(),
                Verdict::Violated => element("failure"),
                Verdict::Inconclusive => element("error"),
            };
            let (seed, time) = (run.seed, seconds(run.seconds));
            format!(
                "  <testcase classname=\"seedlog\" name=\"seed {seed}, run {number}\" time=\"{time}\">{body}</testcase>\n"
            )
        };
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
             <testsuite name=\"seedlog test\" tests=\"{}\" failures=\"{}\" errors=\"{}\" time=\"{}\">\n{}</testsuite>\n",
            self.runs.len(),
            self.count(Verdict::Violated),
            self.count(Verdict::Inconclusive),
            seconds(self.runs.iter().map(|run| run.seconds).sum()),
            (1..).zip(&self.runs).map(case).collect::<String>(),
        )
    }
}

/// Returns one line of text for XML or HTML.
pub(crate) fn markup(text: impl fmt::Display) -> String {
    let mut safe = String::new();
    for character in escaped(text).chars() {
        match character {
            '<' | '>' | '&' | '"' | '\'' => safe += &format!("&#{};", u32::from(character)),
            // XML has no way to write these.
            '\u{fffe}' | '\u{ffff}' => safe.push(char::REPLACEMENT_CHARACTER),
            _ => safe.push(character),
        }
    }
    safe
}
