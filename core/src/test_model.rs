//! Runs a small machine against a simple model, over many seeds.

use rand_chacha::{ChaCha8Rng, rand_core::SeedableRng};

use crate::planted::{Planted, PlantedSet};

/// Runs one case. The error says which guarantee the machine broke.
pub(crate) type Case = fn(&mut ChaCha8Rng, PlantedSet) -> Result<(), String>;

const SEEDS: u64 = 200;

/// Ends a case unless a condition holds.
macro_rules! require {
    ($holds:expr, $($message:tt)+) => {
        if !$holds {
            return Err(format!($($message)+));
        }
    };
}
pub(crate) use require;

fn first_failure(case: Case, planted: PlantedSet) -> Option<(u64, String)> {
    (0..SEEDS).find_map(|seed| {
        Some((
            seed,
            case(&mut ChaCha8Rng::seed_from_u64(seed), planted).err()?,
        ))
    })
}

pub(crate) fn assert_holds(case: Case) {
    assert_eq!(first_failure(case, PlantedSet::NONE), None);
}

/// The first failure with the bug must mention `symptom`.
pub(crate) fn assert_finds(case: Case, bug: Planted, symptom: &str) {
    let failure = first_failure(case, PlantedSet::only(bug));
    let is_found = failure
        .as_ref()
        .is_some_and(|(_, message)| message.contains(symptom));
    assert!(is_found, "{}: {failure:?}", bug.id());
}
