//! Chooses the faults of a run from the table, and their order and details from the seed.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    TestArgs,
    table::{Entry, Incident, Priority, Selector},
};

/// The estimated time of all faults of a run with --quick.
const QUICK_BUDGET: Duration = Duration::from_secs(56);
/// That of the faults that a first default run adds to the usual ones.
const EXTRA_BUDGET: Duration = Duration::from_secs(15);
/// That of a later run of --for.
const LATER_BUDGET: Duration = Duration::from_secs(200);

/// What the earlier runs of --for have done.
#[derive(Clone, Debug, Default)]
pub(crate) struct Coverage {
    /// Since the table was last exhausted.
    attempted: BTreeSet<Selector>,
    fired: BTreeSet<Selector>,
}

impl Coverage {
    pub(crate) fn is_new(&self) -> bool {
        self.attempted.is_empty()
    }

    pub(crate) fn has_fired(&self, name: &Selector) -> bool {
        self.fired.contains(name)
    }

    pub(crate) fn add(&mut self, name: &Selector, has_fired: bool) {
        self.attempted.insert(name.clone());
        self.fired.extend(has_fired.then(|| name.clone()));
    }

    /// Lets the next run begin with the first faults again, if none is left.
    pub(crate) fn wrap_around(&mut self, table: &[Entry], args: &TestArgs) {
        if table
            .iter()
            .all(|it| self.attempted.contains(&it.name) || args.skips(it))
        {
            self.attempted.clear();
        }
    }
}

/// Returns the faults in their order. One that --only names twice is there twice.
pub(crate) fn choose(
    table: &[Entry],
    args: &TestArgs,
    seed: u64,
    earlier: &Coverage,
) -> Vec<Entry> {
    let mut entries = Vec::from_iter(table.iter().filter(|it| !args.skips(it)));
    entries.sort_by_key(|it| (it.priority, stream(seed, &it.name, 0).random::<u64>()));
    if !args.faults.only.is_empty() {
        let named = args.faults.only.iter().flat_map(|it| named(&entries, it));
        return named.cloned().collect();
    }
    entries.retain(|it| !earlier.attempted.contains(&it.name));
    let mut budget = match (args.search.quick, earlier.is_new()) {
        (true, _) => QUICK_BUDGET,
        (false, true) => EXTRA_BUDGET,
        (false, false) => LATER_BUDGET,
    };
    // The clock has no part in this, so that a seed has the same faults on every machine.
    let mut fits = |entry: &Entry| {
        let left = budget.checked_sub(entry.cost(args.default_patience()));
        budget = left.unwrap_or(budget);
        left.is_some()
    };
    let is_requested = |it: &Entry| args.faults.backlog.is_some() && it.is(Incident::LongBacklog);
    entries.retain(|it| match (args.search.quick, earlier.is_new()) {
        _ if is_requested(it) => true,
        // It is in the table only once the application has given a reason for it.
        _ if it.is(Incident::KillAtEarlyCommit) => true,
        (true, true) => it.priority <= Priority::Medium && fits(it),
        (false, true) => it.priority <= Priority::Usual || fits(it),
        (_, false) => fits(it),
    });
    // It makes the history large, and an application that does not catch up gets no further fault.
    entries.sort_by_key(|it| it.is(Incident::LongBacklog));
    entries.into_iter().cloned().collect()
}

/// Returns the fault with exactly this name, or else those that differ from it only in their target.
pub(crate) fn named<'a>(entries: &[&'a Entry], wanted: &Selector) -> Vec<&'a Entry> {
    if let Some(exact) = entries.iter().find(|it| it.names().any(|it| it == *wanted)) {
        return vec![exact];
    }
    let is_named = |name: Selector| {
        wanted.covers(&name)
            && (name.is_long, name.has_backlog) == (wanted.is_long, wanted.has_backlog)
    };
    entries
        .iter()
        .copied()
        .filter(|it| it.names().any(is_named))
        .collect()
}

/// The seed's choices for one fault. They do not depend on the other faults, so --only keeps them.
#[derive(Clone, Debug)]
pub(crate) struct Choices {
    /// The preferred victims.
    pub(crate) instance: u16,
    pub(crate) broker: i32,
    /// Which of the matching requests triggers it.
    pub(crate) nth: u64,
    /// How long it lasts beyond what it needs.
    pub(crate) extra: Duration,
    pub(crate) rng: ChaCha8Rng,
}

impl Choices {
    /// `round` counts the earlier injections of the same fault.
    pub(crate) fn draw(seed: u64, name: &Selector, round: usize, args: &TestArgs) -> Self {
        let mut rng = stream(seed, name, 1 + round as u64);
        Self {
            instance: rng.random_range(1..=args.instances),
            broker: rng.random_range(1..=i32::from(args.brokers)),
            nth: rng.random_range(1..=3),
            extra: Duration::from_millis(rng.random_range(100..=800)),
            rng,
        }
    }
}

fn stream(seed: u64, name: &Selector, purpose: u64) -> ChaCha8Rng {
    // The standard hasher may change with the compiler.
    let mix = |hash: u64, byte: u8| hash.wrapping_mul(257).wrapping_add(byte.into());
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(name.to_string().bytes().fold(purpose, mix));
    rng
}
