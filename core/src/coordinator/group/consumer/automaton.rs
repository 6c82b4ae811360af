//! A lazy DFA that counts its work.
//!
//! The lazy DFA of `regex-automata` limits memory but does not report time, and this runs on the event loop.

use std::{collections::BTreeMap, sync::Arc};

use regex_automata::{
    nfa::thompson::{NFA, State},
    util::primitives::StateID,
};

/// The states are discarded beyond this size, and built again as needed.
const CACHE_BYTES_MAX: usize = 4 << 20;
const UNKNOWN: u32 = u32::MAX;

/// A byte that assertions such as `\b` treat like the previous one, and the NFA states that it led to.
type Subset = Arc<(Option<u8>, Vec<StateID>)>;

#[derive(Debug)]
pub(super) struct Automaton {
    nfa: NFA,
    cache: Cache,
    /// A step visits one NFA state. Cached transitions are free.
    steps: usize,
}

#[derive(Debug, Default)]
struct Cache {
    rows: BTreeMap<Subset, u32>,
    subsets: Vec<Subset>,
    /// One row per state: the next state for each byte class, then whether it accepts.
    table: Vec<u32>,
    bytes: usize,
    /// The last round that reached each NFA state.
    visited: Vec<u32>,
    round: u32,
}

impl Automaton {
    /// `nfa` must have no Unicode word boundary.
    pub(super) fn new(nfa: NFA) -> Self {
        Self {
            nfa,
            cache: Cache::default(),
            steps: 0,
        }
    }

    pub(super) const fn steps(&self) -> usize {
        self.steps
    }

    pub(super) fn bytes(&self) -> usize {
        self.nfa.memory_usage() + self.cache.bytes
    }

    pub(super) fn clear_cache(&mut self) {
        self.cache = Cache::default();
    }

    /// Returns whether all of `text` matches, or `None` once [`Self::steps`] exceeds `steps_max`.
    pub(super) fn matches(&mut self, text: &str, steps_max: usize) -> Option<bool> {
        let width = self.nfa.byte_classes().alphabet_len();
        let mut state = self.intern(Arc::new((None, vec![self.nfa.start_anchored()])));
        for ahead in text.bytes().map(Some).chain([None]) {
            if self.steps > steps_max {
                return None;
            }
            if self.cache.bytes > CACHE_BYTES_MAX {
                let current = Arc::clone(&self.cache.subsets[state as usize]);
                self.clear_cache();
                state = self.intern(current);
            }
            let column = ahead.map_or(width - 1, |byte| self.nfa.byte_classes().get(byte).into());
            let cell = state as usize * width + column;
            if self.cache.table[cell] == UNKNOWN {
                self.cache.table[cell] = self.transition(state, ahead);
            }
            state = self.cache.table[cell];
        }
        Some(state == 1)
    }

    fn intern(&mut self, subset: Subset) -> u32 {
        let (cache, width) = (&mut self.cache, self.nfa.byte_classes().alphabet_len());

        *cache.rows.entry(subset).or_insert_with_key(|subset| {
            cache.bytes += 96 + 4 * (subset.1.capacity() + width);
            cache.subsets.push(Arc::clone(subset));
            cache.table.resize(cache.subsets.len() * width, UNKNOWN);
            u32::try_from(cache.subsets.len() - 1).expect("the cache is bounded")
        })
    }

    /// Returns the state after a byte; at the end of the text, 1 for a match and 0 otherwise.
    fn transition(&mut self, from: u32, ahead: Option<u8>) -> u32 {
        let (nfa, cache) = (&self.nfa, &mut self.cache);
        let (behind, mut stack) = (*cache.subsets[from as usize]).clone();
        let around: Vec<u8> = behind.into_iter().chain(ahead).collect();
        cache.visited.resize(nfa.states().len(), 0);
        cache.round += 1;
        let mut targets = Vec::new();
        while let Some(id) = stack.pop() {
            self.steps += 1;
            if std::mem::replace(&mut cache.visited[id.as_usize()], cache.round) == cache.round {
                continue;
            }
            match (nfa.state(id), ahead) {
                (State::Union { alternates }, _) => stack.extend_from_slice(alternates),
                (State::BinaryUnion { alt1, alt2 }, _) => stack.extend([*alt1, *alt2]),
                (State::Capture { next, .. }, _) => stack.push(*next),
                (State::Look { look, next }, _) => {
                    let holds = nfa
                        .look_matcher()
                        .matches(*look, &around, behind.is_some().into());
                    stack.extend(holds.then_some(*next));
                }
                (State::Match { .. }, None) => return 1,
                (State::ByteRange { trans }, Some(byte)) => {
                    targets.extend(trans.matches_byte(byte).then_some(trans.next))
                }
                (State::Sparse(it), Some(byte)) => targets.extend(it.matches_byte(byte)),
                (State::Dense(it), Some(byte)) => targets.extend(it.matches_byte(byte)),
                _ => {}
            }
        }
        let behind = match ahead {
            None => return 0,
            Some(b'\n') => b'\n',
            Some(b'0'..=b'9' | b'A'..=b'Z' | b'_' | b'a'..=b'z')
                if nfa.look_set_any().contains_word() =>
            {
                b'a'
            }
            Some(_) => b'-',
        };
        targets.sort();
        targets.dedup();
        targets.shrink_to_fit();
        self.steps += 16 + targets.len();
        self.intern(Arc::new((Some(behind), targets)))
    }
}

#[cfg(test)]
mod tests {
    use regex_automata::{
        Input,
        dfa::{Automaton as _, dense},
    };

    use super::*;

    #[test]
    fn agrees_with_the_library_dfa() {
        let atoms = [
            "a",
            "[a.]*",
            r"\b",
            r"\B",
            "(^|-)",
            "(?m:$)",
            r"(Z|\w-)+?",
            "[--z]{0,2}",
        ];
        let letters = ["", "a", "Z", "-", "."];
        let triples = |parts: &[&str]| -> Vec<String> {
            let n = parts.len();
            (0..n * n * n)
                .map(|at| {
                    [at % n, at / n % n, at / n / n]
                        .map(|at| parts[at])
                        .concat()
                })
                .collect()
        };
        let names = triples(&letters);
        for regex in triples(&atoms) {
            let mut ours = Automaton::new(NFA::new(&format!("(?-u){regex}")).unwrap());
            let library = dense::DFA::new(&format!("(?-u)^{regex}$")).unwrap();
            for name in &names {
                let expected = library.try_search_fwd(&Input::new(name)).unwrap().is_some();
                assert_eq!(
                    ours.matches(name, usize::MAX),
                    Some(expected),
                    "{regex} on {name}"
                );
            }
        }
    }

    #[test]
    fn exponential_dfa_takes_linear_time_and_bounded_memory() {
        let mut dfa = Automaton::new(NFA::new("(?-u)[01]*1[01]{40}").unwrap());
        let text: String = (0..5_000).map(|n| format!("{n:b}")).collect();
        assert_eq!(dfa.matches(&text, 1_000), None);
        for bit in [0, 1] {
            let text = format!("{text}{bit}{:040}", 0);
            assert_eq!(dfa.matches(&text, 200 * text.len()), Some(bit == 1));
            assert!(dfa.bytes() < CACHE_BYTES_MAX + 10_000);
        }
    }
}
