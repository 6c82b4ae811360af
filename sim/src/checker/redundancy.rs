//! Redundancy: in a healed cluster, the internal topics have as many replicas as are configured and as there are brokers for.

use seedlog_core::controller::decide::is_internal_topic;

use super::{Checker, Seen, Verdict};
use crate::ghost::Ghost;

/// Kafka's default, which no scenario changes.
const FACTOR: usize = 3;

#[derive(Debug)]
pub(super) struct Redundancy;

impl Checker for Redundancy {
    fn name(&self) -> &'static str {
        "Redundancy"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, _: &Ghost, _: &Seen<'_>, _: &mut Verdict<'_>) {}

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        let (image, sets) = (ghost.committed_image(), &ghost.replica_sets);
        let is_automatic = !ghost
            .health
            .of(0)
            .properties
            .contains_key("seedlog.balance.auto.enable");
        if !ghost.is_whole() || !is_automatic || sets.has_manual {
            return;
        }
        let brokers = image
            .brokers()
            .keys()
            .filter(|id| !sets.draining.contains(id));
        let wanted = FACTOR.min(brokers.count());
        for topic in image
            .topics()
            .filter(|topic| is_internal_topic(topic.name().as_str()))
        {
            if let Some(short) = topic
                .partitions()
                .iter()
                .find(|it| it.replicas.len() < wanted)
            {
                verdict.fail(
                    "internal topics grow to their configured replication factor",
                    format!("{} should have {wanted} replicas: {short:?}", topic.name()),
                );
            }
        }
    }
}
