//! The position and the cost of a traversal, including its pattern matches.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
};

use regex_lite::{Regex, RegexBuilder};

use crate::{Error, limits::Budget};

/// A JSON pointer that is only formatted for an error.
#[derive(Clone, Copy)]
pub(super) struct Path<'a> {
    parent: Option<&'a Self>,
    segment: &'a dyn Display,
    /// The innermost property.
    pub(super) field: Option<&'a str>,
    /// The recursion depth.
    pub(super) depth: usize,
}

impl<'a> Path<'a> {
    pub(super) fn root(name: &'a dyn Display) -> Self {
        Self {
            parent: None,
            segment: name,
            field: None,
            depth: 0,
        }
    }

    pub(super) fn join(&'a self, segment: &'a dyn Display) -> Self {
        Self {
            parent: Some(self),
            segment,
            ..*self
        }
    }

    pub(super) fn property(&'a self, name: &'a (impl AsRef<str> + Display)) -> Self {
        Self {
            field: Some(name.as_ref()),
            ..self.join(name)
        }
    }

    pub(super) fn deeper(self) -> Self {
        Self {
            depth: self.depth + 1,
            ..self
        }
    }
}

impl Display for Path<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let segment = format!("{:.200}", self.segment);
        let Some(parent) = self.parent else {
            return write!(out, "{segment}/");
        };
        let separator = if parent.parent.is_some() { "/" } else { "" };
        let segment = segment.replace('~', "~0").replace('/', "~1");
        write!(out, "{parent}{separator}{segment}")
    }
}

pub(super) const BYTES_PER_STEP: usize = 32;

/// The size limits under which a pattern is compiled in turn, as regex-lite does not report a size.
const PATTERN_KIB: [usize; 5] = [1, 4, 16, 64, 256];

#[derive(Default)]
pub(super) struct Work {
    budget: Budget,
    /// Compiled patterns and their sizes in KiB.
    patterns: BTreeMap<String, Option<(Regex, usize)>>,
}

impl Work {
    pub(super) fn step(&mut self, path: Path<'_>) -> Result<(), Error> {
        self.budget.step(path.depth)
    }

    /// Counts the reading or copying of some bytes, as at least one step.
    pub(super) fn scan(&mut self, bytes: usize) -> Result<(), Error> {
        (0..=bytes / BYTES_PER_STEP).try_for_each(|_| self.budget.step(0))
    }

    /// Returns `None` for a pattern that regex-lite cannot compile, such as one with lookahead.
    pub(super) fn matches(&mut self, pattern: &str, text: &str) -> Result<Option<bool>, Error> {
        self.scan(pattern.len())?;
        let entry = match self.patterns.remove_entry(pattern) {
            Some(entry) => entry,
            None => (pattern.to_owned(), self.compile(pattern)?),
        };
        let mut found = None;
        if let Some((regex, kib)) = &entry.1 {
            // The worst case is proportional to the product of the two sizes.
            self.scan(text.len().saturating_mul(kib * 4))?;
            found = Some(regex.is_match(text));
        }
        self.patterns.insert(entry.0, entry.1);
        Ok(found)
    }

    fn compile(&mut self, pattern: &str) -> Result<Option<(Regex, usize)>, Error> {
        for kib in PATTERN_KIB {
            self.scan((kib << 10) + pattern.len() * 8)?;
            if let Ok(regex) = RegexBuilder::new(pattern).size_limit(kib << 10).build() {
                // A search allocates a slot for each group in each state.
                self.scan((kib << 10) * regex.captures_len())?;
                return Ok(Some((regex, kib)));
            }
        }
        Ok(None)
    }
}
