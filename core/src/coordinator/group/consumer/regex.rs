//! Regex subscriptions.
//!
//! Matching takes linear time, and one heartbeat does a bounded part of it. Topic names are ASCII, so Unicode support is off.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
};

use regex_automata::{nfa::thompson, util::syntax};

use super::automaton::Automaton;
use crate::{
    acl::{Operation, Resource},
    capacity::Capacity,
    coordinator::group::{
        Id,
        counts::Counts,
        records::{Key, ResolvedRegex},
        responses::Rejection,
        step::Step,
    },
    protocol::ErrorCode,
};

const MAX_NFA_BYTES: usize = 1 << 20;

/// A request that filters a list fails after so many steps.
const STEPS_MAX: usize = 4_000_000;

#[derive(Debug)]
pub(crate) struct Matcher(Automaton);

impl Matcher {
    /// Compiles a regex for text other than topic names. It matches bytes, not characters.
    pub(crate) fn for_any_text(regex: &str) -> Result<Self, ErrorCode> {
        if super::re2::translate(regex).contains(super::re2::NOTHING) {
            // A class of other than ASCII characters would silently match nothing.
            return Err(ErrorCode::InvalidRegularExpression);
        }
        Ok(Self::compile(regex)?)
    }

    pub(super) fn compile(regex: &str) -> Result<Self, Rejection> {
        let reject = |reason: &str| {
            let message = format!("Invalid SubscribedTopicRegex ({reason}): {regex}");
            Rejection::new(ErrorCode::InvalidRegularExpression, message)
        };
        let config = thompson::Config::new()
            .utf8(false)
            .which_captures(thompson::WhichCaptures::None)
            .nfa_size_limit(Some(MAX_NFA_BYTES));
        let built = thompson::Compiler::new()
            .configure(config)
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .build(&super::re2::translate(regex));
        let nfa = built.map_err(|error| {
            let mut cause: &dyn Error = &error;
            while let Some(source) = cause.source() {
                cause = source;
            }
            let cause = cause.to_string();
            let reason = cause
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            reject(reason)
        })?;
        if nfa.look_set_any().contains_word_unicode() {
            return Err(reject("Unicode word boundaries are not supported"));
        }
        Ok(Self(Automaton::new(nfa)))
    }

    /// Keeps the items whose text matches. Keeps none and fails if that takes too long.
    pub(crate) fn retain<T>(
        mut self,
        items: &mut Vec<T>,
        text: fn(&T) -> &str,
    ) -> Result<(), ErrorCode> {
        items.retain(|item| self.0.matches(text(item), STEPS_MAX) == Some(true));
        if self.0.steps() > STEPS_MAX {
            items.clear();
            return Err(ErrorCode::InvalidRegularExpression);
        }
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

#[derive(Debug, Default)]
struct Entry {
    /// After a load, compiled on first use.
    matcher: Option<Matcher>,
    topics: BTreeSet<Id>,
    /// The topics version and ACL fingerprint that `topics` reflects.
    version: Option<(u64, u64)>,
    scan: Option<Scan>,
}

/// An unfinished pass over all topics, in the order of their names.
#[derive(Debug, Default)]
struct Scan {
    /// The topics version and ACL fingerprint when the scan started.
    version: Option<(u64, u64)>,
    next: String,
    matches: BTreeSet<Id>,
}

impl Entry {
    /// Starts or continues a scan, and returns it once it is complete.
    fn advance(
        &mut self,
        step: &Step<'_>,
        regex: &str,
        version: Option<(u64, u64)>,
    ) -> Option<Scan> {
        let mut scan = self.scan.take().unwrap_or_else(|| Scan {
            version,
            ..Scan::default()
        });
        self.matcher = self.matcher.take().or_else(|| Matcher::compile(regex).ok());
        let Some(Matcher(automaton)) = &mut self.matcher else {
            return Some(scan);
        };
        let (first, steps_max) = (
            std::mem::take(&mut scan.next),
            automaton.steps() + Capacity::RegexSteps.size(step.planted),
        );
        for name in step.image.topic_names_from(&first) {
            if automaton.steps() > steps_max {
                Capacity::RegexSteps.mark_full(step.planted);
                if automaton.bytes() > step.free_bytes {
                    automaton.clear_cache();
                }
                name.clone_into(&mut scan.next);
                self.scan = Some(scan);
                return None;
            }
            if automaton.matches(name, usize::MAX) == Some(true) {
                scan.matches.insert(name.into());
            }
        }
        automaton.clear_cache();
        Some(scan)
    }

    fn bytes(&self) -> usize {
        let pending = self.scan.iter().flat_map(|scan| &scan.matches);
        let names: usize = self
            .topics
            .iter()
            .chain(pending)
            .map(|name| 48 + name.len())
            .sum();
        names + self.matcher.as_ref().map_or(0, Matcher::bytes)
    }
}

/// The regexes of a group and the topics that they match.
#[derive(Debug, Default)]
pub(super) struct Regexes {
    entries: BTreeMap<Id, Entry>,
    bytes: usize,
}

impl Regexes {
    pub(super) fn restore(
        step: &mut Step<'_>,
        mut stored: BTreeMap<Id, ResolvedRegex>,
        used: &Counts<Id>,
    ) -> Self {
        let mut regexes = Self::default();
        for regex in used.keys().filter(|regex| !regex.is_empty()) {
            let topics = stored.remove(regex).unwrap_or_default().topics;
            regexes.insert(
                regex,
                Entry {
                    topics,
                    ..Entry::default()
                },
            );
        }
        for unused in stored.keys() {
            step.tombstone(Key::Regex(unused));
        }
        regexes
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn topics(&self, regex: &str) -> &BTreeSet<Id> {
        static NONE: BTreeSet<Id> = BTreeSet::new();
        self.entries.get(regex).map_or(&NONE, |entry| &entry.topics)
    }

    pub(super) fn add(&mut self, regex: &Id, matcher: Matcher) {
        self.insert(
            regex,
            Entry {
                matcher: Some(matcher),
                ..Entry::default()
            },
        );
    }

    fn insert(&mut self, regex: &Id, entry: Entry) {
        self.bytes += entry.bytes();
        let replaced = self.entries.insert(regex.clone(), entry);
        assert!(replaced.is_none(), "regex added twice");
    }

    pub(super) fn remove(&mut self, step: &mut Step<'_>, regex: &str) {
        if let Some(entry) = self.entries.remove(regex) {
            self.bytes -= entry.bytes();
            step.tombstone(Key::Regex(regex));
        }
    }

    /// Matches `regex` again if topics or ACLs changed. Returns whether the result changed.
    pub(super) fn refresh(&mut self, step: &mut Step<'_>, regex: &str) -> bool {
        let version = Some((step.topics_version, step.image.acls().fingerprint()));
        let Some(entry) = self
            .entries
            .get_mut(regex)
            .filter(|entry| entry.version != version)
        else {
            return false;
        };
        self.bytes -= entry.bytes();
        let Some(mut scan) = entry.advance(step, regex, version) else {
            self.bytes += entry.bytes();
            return false;
        };
        if let Some(subject) = &step.subject {
            scan.matches.retain(|name| {
                subject.may(
                    step.image.acls(),
                    Operation::Describe,
                    Resource::Topic,
                    name,
                )
            });
        }
        let resolved = ResolvedRegex {
            topics: scan.matches,
            version: 0,
            timestamp: step.now.wall.as_millis(),
        };
        let changed = resolved.topics != entry.topics;
        // A list that is too large to store only costs a rebalance after the next load.
        if changed && let Ok(record) = step.record(Key::Regex(regex), &resolved) {
            step.append([record]);
        }
        (entry.topics, entry.version) = (resolved.topics, scan.version);
        self.bytes += entry.bytes();
        changed
    }
}
