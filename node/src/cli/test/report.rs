//! The verdict as text, JSON and JUnit XML.

use std::{fmt, ops::Range, path::PathBuf, time::Duration};

use serde_json::{Value, json};

use super::{
    history::History,
    instances::Exits,
    judge::{Cause, Finding},
};
use crate::cli::output::escaped;

/// Ordered by which one decides the verdict of several runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Passed,
    Inconclusive,
    Violated,
}

impl Verdict {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Inconclusive => "inconclusive",
            Self::Violated => "violated",
        }
    }

    pub(super) const fn exit_status(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Violated => 1,
            Self::Inconclusive => super::NO_VERDICT,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct FaultReport {
    pub(super) kind: &'static str,
    pub(super) has_fired: bool,
    pub(super) detail: String,
    pub(super) time: Range<Duration>,
}

impl fmt::Display for FaultReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.detail)
    }
}

/// In which slices of a run an instance fetched records, had writes acknowledged, committed offsets, and exited.
#[derive(Debug)]
pub(super) struct Activity(pub(super) [(&'static str, [bool; Self::SLICES]); 4]);

impl Activity {
    pub(super) const SLICES: usize = 300;

    pub(super) fn of(
        history: &History,
        instances: u16,
        length: Duration,
        exits: &[(Duration, u16)],
    ) -> Vec<Self> {
        let of_instance = |number: u16| {
            let slices = |events: &mut dyn Iterator<Item = (Duration, u16)>| {
                let mut slices = [false; Self::SLICES];
                for (at, _) in events.filter(|(_, instance)| *instance == number) {
                    slices[((at.div_duration_f64(length) * Self::SLICES as f64) as usize)
                        .min(Self::SLICES - 1)] = true;
                }
                slices
            };
            Self([
                (
                    "fetch",
                    slices(
                        &mut history
                            .fetches_since(Duration::ZERO)
                            .map(|it| (it.at, it.instance)),
                    ),
                ),
                (
                    "write",
                    slices(
                        &mut history
                            .acknowledged_since(Duration::ZERO)
                            .map(|it| (it.at, it.instance)),
                    ),
                ),
                (
                    "commit",
                    slices(
                        &mut history
                            .commits_since(Duration::ZERO)
                            .map(|it| (it.at, it.instance)),
                    ),
                ),
                ("exit", slices(&mut exits.iter().copied())),
            ])
        };
        (1..=instances).map(of_instance).collect()
    }
}

#[derive(Debug)]
pub(super) struct RunReport {
    pub(super) seconds: Duration,
    /// Why it cannot be judged, in one or more lines.
    pub(super) reason: Option<String>,
    pub(super) findings: Vec<Finding>,
    pub(super) totals: String,
    pub(super) faults: Vec<FaultReport>,
    /// One entry per instance.
    pub(super) activity: Vec<Activity>,
    pub(super) exits: Vec<(u16, Exits)>,
    /// Holds the instances' output and the brokers' recordings, unless the run passed.
    pub(super) directory: Option<PathBuf>,
}

impl RunReport {
    pub(super) const fn verdict(&self) -> Verdict {
        match (&self.reason, self.findings.is_empty()) {
            (Some(_), _) => Verdict::Inconclusive,
            (None, true) => Verdict::Passed,
            (None, false) => Verdict::Violated,
        }
    }

    pub(super) fn headline(&self) -> &str {
        let reason = self
            .reason
            .as_ref()
            .and_then(|reason| reason.lines().next());
        reason
            .or_else(|| Some(&self.findings.first()?.summary))
            .unwrap_or(&self.totals)
    }

    /// The lines below the headline. Only the first finding has its story, to fit one screen.
    pub(super) fn details(&self) -> Vec<String> {
        let mut lines: Vec<String> = self
            .reason
            .iter()
            .flat_map(|it| it.lines().skip(1))
            .map(|line| format!("  | {line}"))
            .collect();
        if let Some(first) = self.findings.first() {
            let [_, cause, fix] = first.cause.describe();
            lines.extend(first.story.iter().map(|line| format!("  {line}")));
            lines.extend([format!("cause:  {cause}"), format!("fix:    {fix}")]);
        }
        for [before, finding] in self.findings.array_windows() {
            let [name, _, fix] = finding.cause.describe();
            lines.push(format!("also:   {} ({name})", finding.summary));
            lines.extend((before.cause != finding.cause).then(|| format!("fix:    {fix}")));
        }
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
        let is_unexplained = self
            .findings
            .first()
            .is_some_and(|it| it.cause >= Cause::Stalled)
            || self.reason.as_ref().is_some_and(|it| !it.contains('\n'));
        if let Some((_, exits)) = self.exits.last().filter(|_| is_unexplained) {
            lines.extend(exits.output.iter().map(|line| format!("  | {line}")));
        }
        lines
    }

    fn text(&self) -> Vec<String> {
        const KINDS_PER_LINE: usize = 5;
        let mut lines = vec![format!(
            "{}: {}",
            self.verdict().name().to_uppercase(),
            self.headline()
        )];
        lines.extend(self.details());
        for (label, has_fired) in [("faults:", true), ("missed:", false)] {
            let kinds: Vec<&str> = self
                .faults
                .iter()
                .filter(|it| it.has_fired == has_fired)
                .map(|it| it.kind)
                .collect();
            for (index, kinds) in kinds.chunks(KINDS_PER_LINE).enumerate() {
                lines.push(format!(
                    "{:8}{}",
                    if index == 0 { label } else { "" },
                    kinds.join(" ")
                ));
            }
        }
        lines.extend(
            self.directory
                .iter()
                .map(|directory| format!("output: {}", directory.display())),
        );
        lines
    }

    fn json(&self, seed: u64) -> Value {
        let finding = |finding: &Finding| {
            let [cause, explanation, fix] = finding.cause.describe();
            let Finding {
                summary,
                count,
                story,
                ..
            } = finding;
            json!({ "cause": cause, "summary": summary, "count": count, "story": story, "explanation": explanation, "fix": fix })
        };
        let fault = |it: &FaultReport| json!({ "kind": it.kind, "fired": it.has_fired, "detail": it.detail, "at": seconds(it.time.start) });
        let exits = |(number, it): &(u16, Exits)| json!({ "instance": number, "count": it.count, "status": it.status.to_string(), "output": it.output });
        json!({
            "seed": seed,
            "verdict": self.verdict().name(),
            "seconds": seconds(self.seconds),
            "reason": self.reason,
            "findings": self.findings.iter().map(finding).collect::<Value>(),
            "faults": self.faults.iter().map(fault).collect::<Value>(),
            "exits": self.exits.iter().map(exits).collect::<Value>(),
            "directory": self.directory.as_ref().map(|directory| directory.to_string_lossy()),
        })
    }
}

fn seconds(duration: Duration) -> f64 {
    duration.as_millis() as f64 / 1000.0
}

#[derive(Debug)]
pub(super) struct Report {
    pub(super) seed: u64,
    pub(super) repeat: String,
    pub(super) runs: Vec<RunReport>,
}

impl Report {
    pub(super) const TIMING: &str = "A seed repeats the faults, not the application's timing; --runs N tells how often it fails.";

    pub(super) fn verdict(&self) -> Verdict {
        self.worst().verdict()
    }

    fn worst(&self) -> &RunReport {
        self.runs
            .iter()
            .rev()
            .max_by_key(|run| run.verdict())
            .expect("--runs is at least 1")
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.runs
            .iter()
            .filter(|run| run.verdict() == verdict)
            .count()
    }

    pub(super) fn text(&self) -> Vec<String> {
        let mut lines = self.worst().text();
        if self.runs.len() > 1 {
            let counts = [Verdict::Violated, Verdict::Passed, Verdict::Inconclusive]
                .map(|it| format!("{} {}", self.count(it), it.name()));
            lines.push(format!("runs:   {}", counts.join(", ")));
        }
        lines.extend([format!("repeat: {}", self.repeat), Self::TIMING.to_owned()]);
        lines
    }

    pub(super) fn json(&self) -> Value {
        let runs: Value = self.runs.iter().map(|run| run.json(self.seed)).collect();
        json!({ "verdict": self.verdict().name(), "repeat": self.repeat, "runs": runs })
    }

    pub(super) fn junit(&self) -> String {
        let case = |(number, run): (usize, &RunReport)| {
            let text: Vec<String> = run
                .text()
                .into_iter()
                .chain([format!("repeat: {}", self.repeat)])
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
            let (seed, time) = (self.seed, seconds(run.seconds));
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
pub(super) fn markup(text: impl fmt::Display) -> String {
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
