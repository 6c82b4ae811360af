//! What UncleanExclusion wants of a copy that lost records: once the controller can know of the loss, it lets the copy in again only when
//! it has them.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    controller::records::Record,
    ids::{NodeId, Uuid},
};

use crate::ghost::Ghost;

/// See the module. Follows the committed records in their order.
#[derive(Debug, Default)]
pub(super) struct Comebacks {
    /// Who lost records, or power, since it registered: the controller cannot know yet.
    unheard: BTreeSet<usize>,
    /// The epoch in which each broker was registered last.
    epochs: BTreeMap<NodeId, i64>,
    /// Who is in sync, by topic and partition.
    isr: BTreeMap<(Uuid, i32), Vec<NodeId>>,
}

impl Comebacks {
    pub(super) fn lose(&mut self, node: usize) {
        self.unheard.insert(node);
    }

    /// Forgets who is in sync: changes were missed.
    pub(super) fn skip(&mut self) {
        self.isr.clear();
    }

    /// Takes in a record; says which member it should not have let in yet.
    pub(super) fn replay(&mut self, ghost: &Ghost, record: &Record) -> Option<String> {
        match record {
            Record::RegisterBroker(record) => {
                let epoch = record.broker_epoch;
                // The same incarnation may ask twice, and lose power in between.
                let is_new = self.epochs.insert(record.broker_id, epoch) != Some(epoch);
                if let Some(node) = ghost.node(record.broker_id).filter(|_| is_new) {
                    self.unheard.remove(&node);
                }
                None
            }
            Record::Partition(record) => {
                let partition = (record.topic_id, record.partition_id);
                self.isr.insert(partition, record.isr.clone());
                None
            }
            Record::PartitionChange(record) => {
                let partition = (record.topic_id, record.partition_id);
                let isr = record.isr.clone()?;
                let before = self.isr.insert(partition, isr.clone())?;
                // Who is let in to lead is judged as an election.
                if record.leader.is_some() {
                    return None;
                }
                let mut joining = isr.into_iter().filter(|member| !before.contains(member));
                joining.find_map(|member| self.judge(ghost, partition, member))
            }
            _ => None,
        }
    }

    fn judge(
        &self,
        ghost: &Ghost,
        (topic_id, partition): (Uuid, i32),
        member: NodeId,
    ) -> Option<String> {
        let places = ghost.places();
        let place = places.by_id(topic_id, partition)?;
        let node = ghost.node(member)?;
        let is_excused =
            ghost.is_beyond(node) || ghost.is_corrupt_on(node, place) || places.is_gone(place);
        if is_excused || self.unheard.contains(&node) {
            return None;
        }
        let committed = ghost.committed_end(place);
        let lost_from = ghost.gap(node, place)?;
        let end = ghost.log_end(node, place).filter(|end| *end < committed)?;
        Some(format!(
            "node {member} lost {} from {lost_from} on and is let in when it ends at {end}, committed up to {committed}",
            places.partition(place)
        ))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use seedlog_core::{
        controller::records::{PartitionChangeV1, PartitionV1, RegisterBrokerV1},
        ids::Epoch,
    };

    use super::*;
    use crate::{
        checker::{
            NodeChange,
            bench::{Bench, OLD_ID, REPLICATED, log_of_epochs, metadata_records, sound},
            fit_members::FitMembers,
        },
        disk::Disk,
        node::PartitionProbe,
    };

    fn registered() -> Record {
        Record::from(RegisterBrokerV1 {
            broker_id: NodeId(2),
            broker_epoch: 1,
            incarnation_id: Uuid([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: Vec::new(),
            features: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
        })
    }

    fn led_by_1() -> Record {
        Record::from(PartitionV1 {
            topic_id: OLD_ID,
            partition_id: 0,
            replicas: vec![NodeId(1), NodeId(2)],
            directories: vec![Uuid::ZERO; 2],
            isr: vec![NodeId(1)],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader: NodeId(1),
            leader_recovering: false,
            leader_epoch: Epoch(0),
            partition_epoch: 0,
        })
    }

    fn let_in(leader: Option<NodeId>) -> Record {
        Record::from(PartitionChangeV1 {
            isr: Some(vec![NodeId(1), NodeId(2)]),
            leader,
            ..PartitionChangeV1::none(OLD_ID, 0)
        })
    }

    fn commit(bench: &mut Bench<FitMembers>, records: &[Record]) {
        bench.on(2);
        let encoded = records.iter().map(|record| record.encode().unwrap());
        let encoded: Vec<Bytes> = encoded.map(Bytes::from).collect();
        let end = metadata_records(&mut bench.disk, &encoded);
        bench.quorum_of((1, 1), end, end);
    }

    /// Node 2 loses half of what is committed after the first records of the controller, and has it again if `is_whole`; then all of them
    /// are committed.
    fn after_a_loss(is_whole: bool, first: usize, records: &[Record]) -> Bench<FitMembers> {
        let mut bench = Bench::of(FitMembers::default(), REPLICATED);
        if first > 0 {
            commit(&mut bench, &records[..first]);
        }
        bench.on(0);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        bench.probe(sound());
        bench.on(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        let follower = || PartitionProbe {
            leads: false,
            ..sound()
        };
        bench.probe(follower());
        let before = bench.view();
        bench.disk = Disk::new(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
        bench.lose_power(&before);
        if is_whole {
            bench.disk = Disk::new(1);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
            bench.probe(follower());
        }
        bench.name();
        commit(&mut bench, records);
        bench
    }

    #[test]
    fn copy_that_misses_what_it_lost_must_not_be_let_in() {
        let records = [led_by_1(), registered(), let_in(None)];
        let early = after_a_loss(false, 0, &records);
        assert!(early.rejects("node 2 lost t-0 from 5 on"));
        assert!(after_a_loss(true, 0, &records).is_ok());
    }

    #[test]
    fn copy_that_was_let_in_before_the_controller_could_know_of_its_loss_is_accepted() {
        let records = [led_by_1(), let_in(None), registered()];
        assert!(after_a_loss(false, 0, &records).is_ok());
    }

    #[test]
    fn restored_replica_may_be_let_in_only_before_it_registers_again() {
        for has_registered in [false, true] {
            let mut bench = Bench::of(FitMembers::default(), REPLICATED);
            log_of_epochs(&mut bench.disk, &[(0, 10, 0)]);
            bench.probe(sound());
            bench.on(1);
            log_of_epochs(&mut bench.disk, &[(0, 10, 0)]);
            bench.probe(PartitionProbe {
                leads: false,
                ..sound()
            });
            let before = &bench.view();
            bench.disk = Disk::new(1);
            bench.node(NodeChange::Restored { before });
            bench.name();
            let mut records = vec![led_by_1(), let_in(None)];
            records.insert(if has_registered { 1 } else { 2 }, registered());
            commit(&mut bench, &records);
            assert_eq!(bench.is_ok(), !has_registered);
        }
    }

    #[test]
    fn registration_that_is_asked_for_twice_tells_the_controller_of_no_loss() {
        let records = [led_by_1(), registered(), registered(), let_in(None)];
        assert!(after_a_loss(false, 2, &records).is_ok());
    }

    #[test]
    fn copy_that_is_elected_is_judged_elsewhere() {
        let records = [led_by_1(), registered(), let_in(Some(NodeId(2)))];
        assert!(after_a_loss(false, 0, &records).is_ok());
    }
}
