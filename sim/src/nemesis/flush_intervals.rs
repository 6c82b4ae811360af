//! `flush.messages` and `flush.ms` on some of a swarm's `replicated` topics.

use crate::{
    random::Streams,
    scenario::{FlushPolicy, Scenario},
};

pub(super) fn with_flush_intervals(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("flush-intervals");
    for (topic, _) in scenario
        .topics
        .iter_mut()
        .filter(|(_, policy)| *policy == FlushPolicy::Replicated)
    {
        for (name, range) in [("flush.messages", 2..=500), ("flush.ms", 1..=2_000)] {
            if stream.one_in(2) {
                topic.configs.retain(|(known, _)| known != name);
                topic
                    .configs
                    .push((name.to_owned(), stream.magnitude(range).to_string()));
            }
        }
    }
    scenario
}
