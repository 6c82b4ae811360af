//! UncleanExclusion for each decision of the controller: whoever is in sync by it, or leads, is neither fenced nor about to stop, and
//! whoever it lets in has again what it lost.
//!
//! Read from the committed records in their order, off the first disk that has them: an image shows only what came of several.

use std::collections::BTreeMap;

use seedlog_core::{
    controller::records::{PartitionChangeV1, Record},
    ids::NodeId,
};

use super::{Checker, NodeChange, Seen, Verdict, comebacks::Comebacks};
use crate::ghost::{Ghost, metadata_records};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct FitMembers {
    /// Up to where the committed records were read.
    read: i64,
    brokers: BTreeMap<NodeId, Standing>,
    comebacks: Comebacks,
}

/// What is recorded of a registered broker.
#[derive(Clone, Copy, Debug)]
struct Standing {
    is_fenced: bool,
    is_stopping: bool,
}

impl Checker for FitMembers {
    fn name(&self) -> &'static str {
        "UncleanExclusion"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let (node, probe, disk) = match seen {
            Seen::Probe { node, probe, disk } => (node, probe, disk),
            Seen::Node {
                node,
                change:
                    NodeChange::LostPower { .. }
                    | NodeChange::LostDirty { .. }
                    | NodeChange::Restored { .. },
                ..
            } => {
                self.comebacks.lose(*node);
                return;
            }
            _ => return,
        };
        let committed = probe.committed_metadata;
        if committed <= self.read || ghost.is_beyond(*node) {
            return;
        }
        if probe.quorum.log_start > self.read {
            // Nobody showed what is in the snapshot: what follows from it is not known.
            self.brokers.clear();
            self.comebacks.skip();
        }
        for (_, record) in metadata_records(disk, self.read, committed) {
            if let Some(unfit) = self.replay(&record) {
                verdict.fail(
                    "the controller lets only brokers lead and be in sync that are unfenced and stay",
                    format!("{unfit:?} by {record:?}, committed below {committed}"),
                );
                break;
            }
            if let Some(early) = self.comebacks.replay(ghost, &record) {
                verdict.fail(
                    "the controller lets a copy in sync again only when it has what it lost",
                    format!("{early}; by {record:?}, committed below {committed}"),
                );
                break;
            }
        }
        self.read = committed;
    }
}

impl FitMembers {
    /// Takes in a record; returns the broker that it should not have let in.
    fn replay(&mut self, record: &Record) -> Option<(NodeId, Standing)> {
        match record {
            Record::RegisterBroker(record) => {
                let standing = Standing {
                    is_fenced: record.fenced,
                    is_stopping: record.in_controlled_shutdown,
                };
                self.brokers.insert(record.broker_id, standing);
                None
            }
            Record::BrokerRegistrationChange(record) => {
                if let Some(known) = self.brokers.get_mut(&record.broker_id) {
                    known.is_fenced = record.fenced.unwrap_or(known.is_fenced);
                    known.is_stopping = record.in_controlled_shutdown.unwrap_or(known.is_stopping);
                }
                None
            }
            Record::UnregisterBroker(record) => {
                self.brokers.remove(&record.broker_id);
                None
            }
            Record::Partition(record) => self.find_unfit(&record.isr, Some(record.leader)),
            Record::PartitionChange(PartitionChangeV1 { isr, leader, .. }) => {
                self.find_unfit(isr.as_deref().unwrap_or_default(), *leader)
            }
            _ => None,
        }
    }

    fn find_unfit(&self, isr: &[NodeId], leader: Option<NodeId>) -> Option<(NodeId, Standing)> {
        let chosen = isr.iter().copied().chain(leader);
        let known = chosen.filter_map(|id| Some((id, *self.brokers.get(&id)?)));
        let is_unfit = |(_, known): &(NodeId, Standing)| known.is_fenced || known.is_stopping;
        known.into_iter().find(is_unfit)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use seedlog_core::{
        controller::records::{BrokerRegistrationChangeV1, RegisterBrokerV1},
        ids::Uuid,
    };

    use super::*;
    use crate::checker::bench::{Bench, REPLICATED, metadata_records};

    fn registered(id: i32, fenced: bool) -> Record {
        Record::from(RegisterBrokerV1 {
            broker_id: NodeId(id),
            broker_epoch: 1,
            incarnation_id: Uuid([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            features: Vec::new(),
            fenced,
            in_controlled_shutdown: false,
        })
    }

    fn changed(id: i32, fenced: Option<bool>, stopping: Option<bool>) -> Record {
        Record::from(BrokerRegistrationChangeV1 {
            broker_id: NodeId(id),
            broker_epoch: 1,
            fenced,
            in_controlled_shutdown: stopping,
            log_dirs: None,
        })
    }

    fn partition(isr: &[i32], leader: i32) -> Record {
        Record::from(PartitionChangeV1 {
            isr: Some(isr.iter().copied().map(NodeId).collect()),
            leader: Some(NodeId(leader)),
            ..PartitionChangeV1::none(Uuid([9; 16]), 0)
        })
    }

    fn is_accepted(records: &[Record]) -> bool {
        let mut bench = Bench::of(FitMembers::default(), REPLICATED);
        let encoded = records.iter().map(|record| record.encode().unwrap());
        let encoded: Vec<Bytes> = encoded.map(Bytes::from).collect();
        let end = metadata_records(&mut bench.disk, &encoded);
        bench.quorum_of((1, 1), end, end);
        bench.is_ok()
    }

    #[test]
    fn fenced_or_stopping_broker_that_is_let_in_is_rejected() {
        let both = [registered(1, false), registered(2, true)];
        let with = |more: &[Record]| is_accepted(&[&both[..], more].concat());
        assert!(with(&[partition(&[1], 1)]));
        assert!(!with(&[partition(&[1, 2], 1)]));
        assert!(!with(&[partition(&[1], 2)]));
        let unfenced = changed(2, Some(false), None);
        assert!(with(&[unfenced.clone(), partition(&[1, 2], 2)]));
        let stopping = changed(2, None, Some(true));
        assert!(!with(&[unfenced, stopping, partition(&[1, 2], 1)]));
    }

    #[test]
    fn broker_fenced_after_it_was_let_in_is_accepted() {
        let fenced = changed(1, Some(true), None);
        assert!(is_accepted(&[
            registered(1, false),
            partition(&[1], 1),
            fenced
        ]));
    }
}
