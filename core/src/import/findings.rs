//! What an import tells the operator.

use std::fmt;

use super::disk::Disk;
use crate::{sorted::SortedSet, storage::StorageFault};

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

/// Collects all reasons, so that the operator needs to go back to Kafka only once.
#[derive(Debug, Default)]
pub(super) struct Findings {
    problems: SortedSet<String>,
    notes: SortedSet<String>,
}

impl Findings {
    /// Adds a reason to stop.
    pub(super) fn reject(&mut self, problem: String) {
        self.problems.insert(problem);
    }

    /// Adds a difference that is no reason to stop.
    pub(super) fn note(&mut self, note: String) {
        self.notes.insert(note);
    }

    /// Returns the notes, unless there is a problem.
    pub(super) fn finish(self) -> Result<Vec<String>, ImportError> {
        if self.problems.is_empty() {
            return Ok(shortened(self.notes));
        }
        Err(ImportError {
            lines: shortened(self.problems),
            fault: None,
        })
    }
}

fn shortened(lines: SortedSet<String>) -> Vec<String> {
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
