//! What an import tells the operator.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::disk::Disk;
use crate::{
    config::{StaticConfig, broker_keys},
    storage::StorageFault,
};

/// The most problems or notes that are listed.
const LINES_MAX: usize = 20;

/// Why a directory cannot be imported, each reason with its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportError {
    lines: Vec<String>,
    fault: Option<(String, StorageFault)>,
}

impl ImportError {
    pub(super) fn new(problem: String) -> Self {
        Self {
            lines: vec![problem],
            fault: None,
        }
    }

    pub(super) fn fault(path: &str, fault: StorageFault) -> Self {
        let shown = if path.is_empty() { "." } else { path };
        Self {
            lines: vec![format!("{shown}: {fault}")],
            fault: Some((path.to_owned(), fault)),
        }
    }

    pub(super) fn changed(path: &str) -> Self {
        Self::new(format!("{path} has changed during the import; stop Kafka"))
    }

    /// Returns the reasons. They may quote names that clients have chosen.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Returns the path and the error of the operation that failed, if that is the reason.
    #[must_use]
    pub const fn storage_fault(&self) -> Option<&(String, StorageFault)> {
        self.fault.as_ref()
    }
}

impl fmt::Display for ImportError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.lines.join("\n"))
    }
}

impl std::error::Error for ImportError {}

/// A kind of difference from Kafka that stops an import, unless the operator allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Difference {
    MissingRecords,
    ChangedAcls,
    NoStreamsGroups,
}

impl Difference {
    /// Returns its value in `seedlog.import.allow`, and the remedies up to that setting.
    const fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::MissingRecords => (
                "missing-records",
                "Restore what is missing: mount its disk, finish the copy, or move it here from Kafka's other log directory. To go on \
                 without it, and lose those records",
            ),
            Self::ChangedAcls => (
                "changed-acls",
                "Remove those ACLs with kafka-acls. To import them with their meaning here",
            ),
            Self::NoStreamsGroups => (
                "no-streams-groups",
                "Their applications need group.protocol=classic here. To import only the offsets of those groups",
            ),
        }
    }
}

/// Collects all reasons, so that the operator needs to go back to Kafka only once.
#[derive(Debug, Default)]
pub(super) struct Findings {
    allowed: String,
    problems: BTreeSet<String>,
    differences: BTreeMap<Difference, BTreeSet<String>>,
    unresolved: BTreeSet<String>,
    notes: BTreeSet<String>,
}

impl Findings {
    pub(super) fn new(settings: &StaticConfig) -> Self {
        let allowed = settings.get(broker_keys::SEEDLOG_IMPORT_ALLOW);
        Self {
            allowed: allowed.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Adds a reason to stop.
    pub(super) fn reject(&mut self, problem: String) {
        self.problems.insert(problem);
    }

    /// Adds a reason to stop, or a note if the operator allows that kind.
    pub(super) fn differ(&mut self, kind: Difference, what: &str) {
        let lines = self.differences.entry(kind).or_default();
        lines.insert(what.to_owned());
    }

    /// Adds records whose transaction is unknown. `is_commit` is the outcome that the operator has chosen for such records.
    pub(super) fn unresolved(&mut self, what: &str, is_commit: Option<bool>) {
        match is_commit {
            Some(true) => self.note(format!("{what}; they are committed, as chosen")),
            Some(false) => self.note(format!("{what}; they are aborted, as chosen")),
            None => drop(self.unresolved.insert(what.to_owned())),
        }
    }

    /// Adds a difference that is no reason to stop.
    pub(super) fn note(&mut self, note: String) {
        self.notes.insert(note);
    }

    /// Returns the notes, unless there is a problem. Each kind is shortened by itself, so that none hides another or its remedy.
    pub(super) fn finish(self) -> Result<Vec<String>, ImportError> {
        let (mut lines, mut notes) = (shortened(self.problems), Vec::new());
        for (kind, differences) in self.differences {
            let (value, remedies) = kind.texts();
            if self.allowed.split(',').any(|it| it.trim() == value) {
                notes.extend(shortened(differences));
                continue;
            }
            lines.extend(shortened(differences));
            lines.push(format!(
                "{remedies}, add {value} to seedlog.import.allow (KAFKA_SEEDLOG_IMPORT_ALLOW, or seedlog import --allow {value})"
            ));
        }
        if !self.unresolved.is_empty() {
            lines.extend(shortened(self.unresolved));
            lines.push(
                "Look at those records with seedlog dump, and set seedlog.import.unresolved.transactions \
                 (KAFKA_SEEDLOG_IMPORT_UNRESOLVED_TRANSACTIONS, or seedlog import --unresolved-transactions) to commit, which may \
                 publish aborted records, or to abort, which may lose committed ones"
                    .to_owned(),
            );
        }

        notes.extend(shortened(self.notes));
        match lines.is_empty() {
            true => Ok(notes),
            false => Err(ImportError { lines, fault: None }),
        }
    }
}

fn shortened(lines: BTreeSet<String>) -> Vec<String> {
    let more = lines.len().saturating_sub(LINES_MAX);
    let last = (more > 0).then(|| format!("and {more} more"));
    lines.into_iter().take(LINES_MAX).chain(last).collect()
}

/// Counts the bytes of one pass over the segments.
#[derive(Debug)]
pub(super) struct Progress {
    step: &'static str,
    done: u64,
    total: u64,
}

impl Progress {
    pub(super) const fn new(step: &'static str, total: u64) -> Self {
        Self {
            step,
            done: 0,
            total,
        }
    }

    pub(super) fn advance(&mut self, disk: &mut dyn Disk, bytes: u64) {
        self.done += bytes;
        disk.progress(self.step, self.done, self.total);
    }
}
