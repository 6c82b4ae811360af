//! Regex subscriptions.
//!
//! A regex is compiled to a DFA of bounded size, so matching costs one table lookup per byte of a
//! topic name whatever the client sent. Topic names are ASCII, so Unicode support is off.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
};

use regex_automata::{nfa::thompson, util::syntax};

use super::automaton::{Automaton, MAX_STEPS};
use crate::{
    acl::{Operation, Resource},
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

/// RE2's Unicode classes of letters and digits, restricted to ASCII.
const ASCII_CLASSES: [(&str, &str); 7] = [
    (r"\pL", "[A-Za-z]"),
    (r"\p{L}", "[A-Za-z]"),
    (r"\p{Lu}", "[A-Z]"),
    (r"\p{Ll}", "[a-z]"),
    (r"\pN", "[0-9]"),
    (r"\p{N}", "[0-9]"),
    (r"\p{Nd}", "[0-9]"),
];

#[derive(Debug)]
pub(crate) struct Matcher(Automaton);

impl Matcher {
    pub(super) fn compile(regex: &str) -> Result<Self, Rejection> {
        Self::build(regex, Automaton::build)
    }

    /// Compiles a regex for text other than topic names. It matches bytes, not characters.
    pub(crate) fn for_any_text(regex: &str) -> Result<Self, ErrorCode> {
        Ok(Self::build(regex, Automaton::build_for_any_text)?)
    }

    fn build(
        regex: &str,
        determinize: fn(&thompson::NFA) -> Option<Automaton>,
    ) -> Result<Self, Rejection> {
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
            .build(&from_re2(regex));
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
        determinize(&nfa)
            .map(Self)
            .ok_or_else(|| reject(&format!("compiling it takes more than {MAX_STEPS} steps")))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.matches(name)
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.bytes()
    }
}

/// Rewrites the RE2 syntax that the regex parser lacks or reads differently.
fn from_re2(mut regex: &str) -> String {
    let mut rewritten = String::new();
    while let Some(at) = regex.find('\\') {
        let (plain, escape) = regex.split_at(at);
        rewritten.push_str(plain);
        if let Some(quoted) = escape.strip_prefix(r"\Q") {
            let (literal, rest) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            rewritten.extend(literal.bytes().map(|byte| format!(r"\x{byte:02x}")));
            regex = rest;
        } else if let Some((name, class)) = ASCII_CLASSES
            .iter()
            .find(|(name, _)| escape.starts_with(name))
        {
            rewritten.push_str(class);
            regex = &escape[name.len()..];
        } else {
            let (pair, rest) = escape.split_at(escape.ceil_char_boundary(2));
            rewritten.push_str(pair);
            // In `[\w-.]` RE2 reads the dash as a literal, where the parser expects a range.
            if matches!(pair, r"\w" | r"\d" | r"\s") && rest.starts_with('-') {
                rewritten.push('\\');
            }
            regex = rest;
        }
    }
    rewritten + regex
}

#[derive(Debug, Default)]
struct Entry {
    /// After a load, compiled on first use.
    matcher: Option<Matcher>,
    topics: BTreeSet<Id>,
    /// The topics version and ACL fingerprint that `topics` reflects.
    version: Option<(u64, u64)>,
}

impl Entry {
    fn bytes(&self) -> usize {
        let names: usize = self.topics.iter().map(|name| 48 + name.len()).sum();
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
        let matcher = entry
            .matcher
            .take()
            .or_else(|| Matcher::compile(regex).ok());
        let names = step.image.topics().map(|topic| topic.name().as_str());
        let matching = names.filter(|name| {
            matcher
                .as_ref()
                .is_some_and(|matcher| matcher.0.matches(name))
                && step.subject.as_ref().is_none_or(|subject| {
                    subject.may(
                        step.image.acls(),
                        Operation::Describe,
                        Resource::Topic,
                        name,
                    )
                })
        });
        let resolved = ResolvedRegex {
            topics: matching.map(Id::from).collect(),
            version: 0,
            timestamp: step.now.wall.as_millis(),
        };
        let changed = resolved.topics != entry.topics;
        // A list that is too large to store only costs a rebalance after the next load.
        if changed && let Ok(record) = step.record(Key::Regex(regex), &resolved) {
            step.append([record]);
        }
        *entry = Entry {
            matcher,
            topics: resolved.topics,
            version,
        };
        self.bytes += entry.bytes();
        changed
    }
}
