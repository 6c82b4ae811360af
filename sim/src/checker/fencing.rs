//! Leader epochs: each has one leader, and no broker acts on a response from a stale one.

use std::collections::BTreeMap;

use seedlog_core::{event::Event, ids::Epoch, protocol::ErrorCode};

use super::{Check, Checker, Seen, Verdict};
use crate::{history::PartitionRef, model::ReferenceModel};

#[derive(Debug, Default)]
pub(super) struct Fencing {
    leaders: BTreeMap<(PartitionRef, Epoch), usize>,
    /// The newest committed epoch in any broker's events. A broker may die before its probe shows it.
    newest: BTreeMap<PartitionRef, Epoch>,
}

impl Checker for Fencing {
    fn name(&self) -> &'static str {
        "ElectionSafety"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Event { node, event } = *seen
            && let Event::BecameLeader {
                partition, epoch, ..
            }
            | Event::PartitionChanged {
                partition, epoch, ..
            }
            | Event::IsrRejected {
                partition, epoch, ..
            }
            | Event::LogDiverged {
                partition, epoch, ..
            } = event
            && let Some(partition_ref) = model.partition_table().partition_ref(partition)
        {
            let result = self.check(model, (node, partition_ref, *epoch), event);
            verdict.check(result.map_err(|it| {
                it.within(format!(
                    "{partition} on broker {} in epoch {epoch}",
                    node + 1
                ))
            }));
        }
    }
}

impl Fencing {
    fn check(
        &mut self,
        model: &ReferenceModel,
        (node, partition_ref, epoch): (usize, PartitionRef, Epoch),
        event: &Event,
    ) -> Check {
        let newest = self.newest.entry(partition_ref).or_insert(epoch);
        *newest = epoch
            .max(*newest)
            .max(model.agreed_epoch(partition_ref).unwrap_or(epoch));
        match event {
            Event::BecameLeader { .. } => {
                let first = *self.leaders.entry((partition_ref, epoch)).or_insert(node);
                ensure!(first == node, "ElectionSafety": "a partition has at most one leader in an epoch", "broker {} led too", first + 1);
            }
            Event::IsrRejected {
                error: ErrorCode::FencedLeaderEpoch,
                ..
            } => {
                ensure!(epoch < *newest, "ZombieController": "a leader is fenced only by a committed epoch", "there is no newer one");
            }
            Event::LogDiverged { .. } => {
                let replicas = model.replicas(partition_ref);
                let own = replicas.get(&node).filter(|it| it.epoch == epoch);
                let leader = own.and_then(|it| replicas.get(&model.node(it.leader?)?));
                ensure!(leader.is_none_or(|it| !it.leads || it.epoch >= epoch),
                    "TruncConverges": "a follower truncates only on a response from its own leader epoch", "its leader is in an older one");
            }
            _ => {}
        }
        Ok(())
    }
}
