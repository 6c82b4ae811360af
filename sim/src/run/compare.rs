//! Checks that a run is deterministic.

use std::fmt;

use super::{Watch, run};
use crate::{engine::first_difference, node::NodeFactory, scenario::Scenario};

/// The first event by which two runs differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Its number.
    pub step: u64,
    /// The event in the first run.
    pub first: String,
    /// The event in the second run.
    pub second: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "runs differ first at event {}:", self.step)?;
        writeln!(f, "  {}", self.first)?;
        write!(f, "  {}", self.second)
    }
}

/// Runs a scenario twice and finds the first event by which the runs differ; `None` if they are equal.
#[must_use]
pub fn compare(scenario: &Scenario, seed: u64, factory: &NodeFactory) -> Option<Difference> {
    let run = |describe| {
        let watch = Watch {
            journal: true,
            describe,
            ..Watch::default()
        };
        run(scenario, seed, factory, &watch)
    };
    let journal = || run(None).journal.unwrap_or_default();
    let step = first_difference(&journal(), &journal())?;
    let describe = || run(Some(step)).described.unwrap_or_default();
    Some(Difference {
        step,
        first: describe(),
        second: describe(),
    })
}
