//! A DFA over the characters of topic names, built in a bounded number of steps.
//!
//! The DFA builder of `regex-automata` limits memory but not time, and this runs on the event loop.

use std::collections::{BTreeMap, VecDeque};

use regex_automata::{
    nfa::thompson::{NFA, State},
    util::primitives::StateID,
};

/// A step visits one NFA state or fills one table cell, so this also bounds memory.
pub(super) const MAX_STEPS: usize = 4_000_000;

/// The cost of looking up a DFA state, in steps.
const LOOKUP_STEPS: usize = 16;

/// The characters of topic names. Assertions such as `\b` treat those of one kind alike.
const KINDS: [&[u8]; 2] = [
    b"-.",
    b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz",
];

/// The kind of the previous character, and the NFA states that it led to.
type Subset = (Option<u8>, Vec<StateID>);

#[derive(Debug)]
pub(super) struct Automaton {
    /// The table column of each byte.
    columns: Vec<Option<u8>>,
    width: usize,
    /// One row per state. No transition returns to the start state, so 0 means no match.
    table: Vec<u32>,
    accepts: Vec<bool>,
}

impl Automaton {
    /// Returns `None` after [`MAX_STEPS`]. `nfa` must have no Unicode word boundary.
    pub(super) fn build(nfa: &NFA) -> Option<Self> {
        Self::over(nfa, KINDS)
    }

    /// Like [`Self::build`], for names that may contain any byte.
    pub(super) fn build_for_any_text(nfa: &NFA) -> Option<Self> {
        let others: Vec<u8> = (0..=u8::MAX)
            .filter(|byte| !KINDS[1].contains(byte))
            .collect();
        Self::over(nfa, [&others, KINDS[1]])
    }

    fn over(nfa: &NFA, kinds: [&[u8]; 2]) -> Option<Self> {
        let mut dfa = Self {
            columns: vec![None; 256],
            width: 0,
            table: Vec::new(),
            accepts: Vec::new(),
        };
        let samples = kinds.map(|kind| dfa.add_columns(nfa, kind));
        let mut walk = Walk {
            nfa,
            steps_left: MAX_STEPS,
            visited: vec![0; nfa.states().len()],
            round: 0,
        };
        let mut rows: BTreeMap<Subset, u32> = BTreeMap::new();
        let mut queue: VecDeque<Subset> = VecDeque::from([(None, vec![nfa.start_anchored()])]);
        while let Some(subset) = queue.pop_front() {
            let at_end = walk.closure(&subset, None)?;
            dfa.accepts.push(
                at_end
                    .iter()
                    .any(|state| matches!(state, State::Match { .. })),
            );
            for bytes in &samples {
                let kind = bytes.first().copied();
                let live = walk.closure(&subset, kind)?;
                for byte in bytes {
                    let next = walk.consume(&live, *byte)?;
                    let new_row = u32::try_from(rows.len() + 1).ok()?;
                    dfa.table.push(if next.is_empty() {
                        0
                    } else {
                        let kind = kind.filter(|_| !nfa.look_set_any().is_empty());
                        *rows.entry((kind, next)).or_insert_with_key(|subset| {
                            queue.push_back(subset.clone());
                            new_row
                        })
                    });
                }
            }
        }
        dfa.table.shrink_to_fit();
        Some(dfa)
    }

    /// Adds a column for each run of `bytes` that the NFA treats alike. Returns one byte of each.
    fn add_columns(&mut self, nfa: &NFA, bytes: &[u8]) -> Vec<u8> {
        let classes = nfa.byte_classes();
        let mut samples = Vec::new();
        for run in bytes.chunk_by(|a, b| classes.get(*a) == classes.get(*b)) {
            for byte in run {
                self.columns[usize::from(*byte)] = u8::try_from(self.width).ok();
            }
            self.width += 1;
            samples.push(run[0]);
        }
        samples
    }

    /// Returns whether all of `name` matches.
    pub(super) fn matches(&self, name: &str) -> bool {
        let end = name.bytes().try_fold(0, |row: usize, byte| {
            let column = usize::from(self.columns[usize::from(byte)]?);
            let next = self.table[row * self.width + column];
            (next != 0).then_some(next as usize)
        });
        end.is_some_and(|row| self.accepts[row])
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.columns) + size_of_val(&*self.table) + self.accepts.len()
    }
}

/// Traverses the NFA. Each method returns `None` when the steps are used up.
struct Walk<'nfa> {
    nfa: &'nfa NFA,
    steps_left: usize,
    /// The last round that reached each state.
    visited: Vec<u32>,
    round: u32,
}

impl<'nfa> Walk<'nfa> {
    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(steps)?;
        Some(())
    }

    /// Follows the empty transitions that hold before the character `ahead`.
    fn closure(
        &mut self,
        (behind, states): &Subset,
        ahead: Option<u8>,
    ) -> Option<Vec<&'nfa State>> {
        self.round += 1;
        let around: Vec<u8> = behind.iter().copied().chain(ahead).collect();
        let at = usize::from(behind.is_some());
        let (mut stack, mut live) = (states.clone(), Vec::new());
        while let Some(id) = stack.pop() {
            self.spend(1)?;
            if std::mem::replace(&mut self.visited[id.as_usize()], self.round) == self.round {
                continue;
            }
            match self.nfa.state(id) {
                State::Union { alternates } => stack.extend_from_slice(alternates),
                State::BinaryUnion { alt1, alt2 } => stack.extend([*alt1, *alt2]),
                State::Capture { next, .. } => stack.push(*next),
                State::Look { look, next } => {
                    let holds = self.nfa.look_matcher().matches(*look, &around, at);
                    stack.extend(holds.then_some(*next));
                }
                state => live.push(state),
            }
        }
        Some(live)
    }

    fn consume(&mut self, live: &[&State], byte: u8) -> Option<Vec<StateID>> {
        let targets = live.iter().filter_map(|state| match state {
            State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
            State::Sparse(transitions) => transitions.matches_byte(byte),
            State::Dense(transitions) => transitions.matches_byte(byte),
            _ => None,
        });
        let mut next: Vec<StateID> = targets.collect();
        let lookup = if next.is_empty() {
            0
        } else {
            LOOKUP_STEPS + next.len()
        };
        self.spend(live.len().max(1) + lookup)?;
        next.sort_unstable();
        next.dedup();
        Some(next)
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
            let ours = Automaton::build(&NFA::new(&format!("(?-u){regex}")).unwrap()).unwrap();
            let library = dense::DFA::new(&format!("(?-u)^{regex}$")).unwrap();
            for name in &names {
                let expected = library.try_search_fwd(&Input::new(name)).unwrap().is_some();
                assert_eq!(ours.matches(name), expected, "{regex} on {name}");
            }
        }
    }

    #[test]
    fn small_dfa_that_is_slow_to_build_is_rejected() {
        // About 2,000 states, each with a closure of thousands of NFA states.
        let nfa = NFA::new(r"(?-u)(?:\w?){2000}").unwrap();
        assert!(Automaton::build(&nfa).is_none());
    }
}
