//! A run in slices of time, for its timeline.

use std::time::Duration;

use super::{
    TestArgs,
    history::{Event, History},
};

pub(crate) const SLICES: usize = 300;
const PARTITIONS_MAX: usize = 12;

/// A value for each slice; 0 for none.
pub(crate) type Lane = [u32; SLICES];

#[derive(Debug)]
pub(crate) struct Activity {
    /// When each instance fetched records, had writes acknowledged, committed offsets, joined a rebalance, and exited.
    pub(crate) instances: Vec<[(&'static str, Lane); 5]>,
    /// The instance that last fetched from each of the first partitions.
    pub(crate) owners: Vec<(String, Lane)>,
    pub(crate) lag: Lane,
}

impl Activity {
    pub(crate) fn of(
        history: &History,
        args: &TestArgs,
        length: Duration,
        backlogs: &[(Duration, u32)],
    ) -> Self {
        let slice =
            |at: Duration| ((at.div_duration_f64(length) * SLICES as f64) as usize).min(SLICES - 1);
        let of_instance = |number: u16| {
            let lane = |events: &mut dyn Iterator<Item = (Duration, u16)>| {
                let mut lane = [0; SLICES];
                events
                    .filter(|it| it.1 == number)
                    .for_each(|it| lane[slice(it.0)] = 1);
                lane
            };
            let events = |kind| {
                history
                    .events
                    .iter()
                    .filter(move |it| it.2 == kind)
                    .map(|it| (it.0, it.1))
            };
            let start = Duration::ZERO;
            [
                (
                    "fetch",
                    lane(&mut history.fetches_since(start).map(|it| (it.at, it.instance))),
                ),
                (
                    "write",
                    lane(
                        &mut history
                            .acknowledged_since(start)
                            .map(|it| (it.at, it.instance)),
                    ),
                ),
                (
                    "commit",
                    lane(&mut history.commits_since(start).map(|it| (it.at, it.instance))),
                ),
                ("rebalance", lane(&mut events(Event::Rebalance))),
                ("exit", lane(&mut events(Event::Exit))),
            ]
        };
        let mut read = Vec::from_iter(
            history
                .consumed
                .iter()
                .filter(|(_, it)| !it.fetches.is_empty()),
        );
        read.sort_by_key(|(partition, _)| !partition.is_in(&args.workload.input_topics()));
        let owners = read.iter().take(PARTITIONS_MAX).map(|(partition, it)| {
            let mut lane = [0; SLICES];
            it.fetches
                .iter()
                .for_each(|it| lane[slice(it.at)..].fill(it.instance.into()));
            (partition.to_string(), lane)
        });
        let mut lag = [0; SLICES];
        for [(from, ids), (to, _)] in backlogs.array_windows() {
            lag[slice(*from)..=slice(*to)]
                .iter_mut()
                .for_each(|it| *it = (*it).max(*ids));
        }
        Self {
            instances: (1..=args.instances).map(of_instance).collect(),
            owners: owners.collect(),
            lag,
        }
    }
}
