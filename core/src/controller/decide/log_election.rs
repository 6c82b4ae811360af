//! Elects a leader by comparing logs, when no ISR or ELR member can lead.
//!
//! The *holders* are the ISR, the ELR and the last known ELR: each acknowledged every committed record, but may have lost some
//! since. An election waits for the reports of all live replicas, and then needs one of these:
//!
//! | condition | why it is enough |
//! | --- | --- |
//! | The best log contains those of two durable holders | One of the two is complete, even if a disk was rolled back |
//! | Every holder that has neither a new disk nor a corrupt log has reported | No better log can return |
//! | The election is unclean | The operator accepted a loss |

use std::collections::BTreeMap;

use super::election::Proposal;
use crate::{
    controller::{
        image::{BrokerImage, CutoverPoint, MetadataImage, NO_LEADER},
        messages::from_wire_uuid,
        records::Record,
    },
    ids::{Epoch, NodeId, TopicIdPartition},
    planted::Planted,
    protocol::{
        messages::AssignReplicasToDirsRequestData,
        private::{Carrier, LogReport},
    },
};

/// One more than the number of disks that may be rolled back or lying.
const DURABLE_REPORTS_MIN: usize = 2;

/// The logs of leaderless partitions. Only the active controller has them: brokers report again to its successor.
#[derive(Debug, Default)]
pub(in crate::controller) struct LogReports {
    /// With the broker epoch of each report.
    by_partition: BTreeMap<TopicIdPartition, BTreeMap<NodeId, (i64, LogReport)>>,
}

impl LogReports {
    /// Stores the current reports of a request.
    pub(in crate::controller) fn add(
        &mut self,
        image: &MetadataImage,
        request: &AssignReplicasToDirsRequestData,
    ) {
        let (id, broker_epoch) = (NodeId(request.broker_id), request.broker_epoch);
        if image.broker(id).is_none_or(|it| it.epoch != broker_epoch) {
            return;
        }
        for topic in request.directories.iter().flat_map(|it| &it.topics) {
            for entry in &topic.partitions {
                let key =
                    TopicIdPartition::new(from_wire_uuid(topic.topic_id), entry.partition_index);
                if let Some(partition) = image.partition_at(key)
                    && let Some(report) = entry.payload::<LogReport>()
                    && partition.leader == NO_LEADER
                    && partition.leader_epoch == report.leader_epoch
                    && partition.replicas.contains(&id)
                {
                    let reports = self.by_partition.entry(key).or_default();
                    reports.insert(id, (broker_epoch, report));
                }
            }
        }
    }

    /// Drops the reports that a record outdates.
    pub(in crate::controller) fn observe(&mut self, record: &Record) {
        if let Record::PartitionChange(change) = record
            && change.leader.is_some()
        {
            self.by_partition
                .remove(&TopicIdPartition::new(change.topic_id, change.partition_id));
        } else if let Record::RemoveTopic(topic) = record {
            self.by_partition
                .retain(|key, _| key.topic_id != topic.topic_id);
        }
    }

    pub(in crate::controller) fn is_awaiting(&self) -> bool {
        !self.by_partition.is_empty()
    }

    fn get(&self, key: TopicIdPartition, broker: &BrokerImage) -> Option<&LogReport> {
        let (epoch, report) = self.by_partition.get(&key)?.get(&broker.id)?;
        (*epoch == broker.epoch).then_some(report)
    }
}

/// The outcome of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// A live replica has yet to report.
    Pending,
    /// The replica with the best log among the live ones, and whether no absent replica can have more committed records.
    Best {
        replica: NodeId,
        is_complete: bool,
    },
    NoLiveReplica,
}

/// Compares the logs of a partition's live replicas.
pub(super) fn compare(proposal: &Proposal<'_>, key: TopicIdPartition) -> Comparison {
    let (image, partition) = (proposal.image, proposal.partition);
    let holders: Vec<NodeId> = partition
        .holders()
        .filter(|id| image.has_log(partition, *id))
        .collect();
    let mut reports = Vec::new();
    let mut silent = Vec::new();
    for &id in &partition.replicas {
        // A replica with a new directory id proves nothing, but one that was restored may have the best log.
        let report = image
            .broker(id)
            .filter(|broker| broker.is_active() && !image.is_reported_offline(partition, id))
            .and_then(|broker| proposal.reports?.get(key, broker));
        match report {
            Some(report) => reports.push((id, report)),
            None if (proposal.may_lead)(id) => silent.push(id),
            None => {}
        }
    }
    match (reports.as_slice(), silent.as_slice()) {
        // Nothing to compare. A single broker thus needs no extra commit to lead after a crash.
        ([], [only]) => {
            return Comparison::Best {
                replica: *only,
                is_complete: holders == [*only],
            };
        }
        (_, [_, ..]) => return Comparison::Pending,
        (_, []) => {}
    }
    let unclean_epoch = image.leader_recovery(key).unclean_epoch;
    let cutover = image.links.cutover_point(key);
    let Some((replica, is_proven)) = best(&reports, &holders, unclean_epoch, cutover) else {
        return Comparison::NoLiveReplica;
    };
    // Only a forced quorum leaves an unclean epoch without a leader. Its holders are all survivors, in sync or not.
    let is_proven = is_proven && unclean_epoch != partition.leader_epoch;
    let has_reported = |id: &NodeId| reports.iter().any(|(replica, _)| replica == id);
    let have_all_reported = !holders.is_empty() && holders.iter().all(has_reported);
    Comparison::Best {
        replica,
        is_complete: have_all_reported
            || is_proven && !proposal.planted.has(Planted::ELECTION_AWAITS_DEAD_REPLICA),
    }
}

/// Returns the replica with the best log, and whether the reports prove it complete. The first of equals wins.
fn best(
    reports: &[(NodeId, &LogReport)],
    holders: &[NodeId],
    unclean_epoch: Epoch,
    cutover: Option<CutoverPoint>,
) -> Option<(NodeId, bool)> {
    let rank = |id: &NodeId, log: &LogReport| {
        // An unclean election may have discarded earlier committed records.
        let has_committed = reports.iter().all(|(other_id, other)| {
            let committed = other.high_watermark;
            // The holders lost those records and went on. Going back would lose everything that they have committed since.
            let is_superseded = holders.contains(id)
                && !holders.contains(other_id)
                && log.latest_epoch() > other.latest_epoch();
            is_superseded
                || log.contains_up_to(other, committed)
                || other
                    .epoch_before(committed)
                    .is_none_or(|it| it < unclean_epoch)
        });
        let contains = |other: &LogReport| {
            log.contains(other) && (holders.contains(id) || !has_stale_tail(log, other))
        };
        let contained = || reports.iter().filter(|(_, other)| contains(other));
        let held = || contained().filter(|(id, _)| holders.contains(id));
        let durable = held().filter(|(_, other)| other.is_durable).count();
        // A former mirror's uncommitted tail would move the cutover offset that the operator was told.
        let passes_cutover = cutover.is_some_and(|cutover| {
            let epoch = log.epoch_before(cutover.offset + 1);
            log.end > cutover.offset && epoch.is_some_and(|epoch| epoch < cutover.epoch)
        });
        // The latest epoch comes late: a snapshot can revive an uncommitted tail that outranks committed records.
        (
            has_committed && durable >= DURABLE_REPORTS_MIN,
            has_committed,
            !passes_cutover,
            contained().count() == reports.len(),
            held().next().is_some(),
            log.latest_epoch(),
            log.end,
            log.start,
        )
    };
    let ranked = reports.iter().rev().map(|(id, log)| (*id, rank(id, log)));
    let (replica, (is_proven, ..)) = ranked.max_by_key(|(_, rank)| *rank)?;
    Some((replica, is_proven))
}

/// Returns whether `log` has probably missed a truncation below the end of an emptied log: its epoch is earlier, and it does not
/// know that end to be committed. This is no proof, since the two logs have no record to compare.
fn has_stale_tail(log: &LogReport, emptied: &LogReport) -> bool {
    emptied.start == emptied.end
        && log.high_watermark < emptied.end
        && log.latest_epoch() < emptied.latest_epoch()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_requests::reported_log;

    fn winner(logs: &[LogReport], holders: &[i32], unclean_epoch: i32) -> (i32, bool) {
        let reports: Vec<_> = (1..).map(NodeId).zip(logs).collect();
        let holders: Vec<_> = holders.iter().copied().map(NodeId).collect();
        let (replica, is_proven) = best(&reports, &holders, Epoch(unclean_epoch), None).unwrap();
        (replica.0, is_proven)
    }

    fn committed(mut log: LogReport, high_watermark: i64) -> LogReport {
        log.high_watermark = high_watermark;
        log
    }

    #[test]
    fn log_that_contains_two_durable_holders_is_proven() {
        let logs = [reported_log(&[(1, 0)], 100), reported_log(&[(1, 0)], 200)];
        assert_eq!(winner(&logs, &[1, 2, 3], -1), (2, true));
        assert_eq!(winner(&logs, &[1, 3], -1), (2, false));
        let mut unflushed = logs.clone();
        unflushed[0].is_durable = false;
        assert_eq!(winner(&unflushed, &[1, 2, 3], -1), (2, false));
        let equal = [logs[1].clone(), logs[1].clone()];
        assert_eq!(winner(&equal, &[1, 2], -1), (1, true));
    }

    #[test]
    fn revived_tail_of_a_later_epoch_does_not_outrank_committed_records() {
        let revived = reported_log(&[(1, 0), (2, 50)], 60);
        let intact = reported_log(&[(1, 0)], 100);
        let two = [revived.clone(), intact.clone()];
        assert!(!winner(&two, &[1, 2, 3], -1).1, "the third must report");
        let three = [revived.clone(), intact.clone(), intact.clone()];
        assert_eq!(winner(&three, &[1, 2, 3], -1), (2, true));
        let known = [revived.clone(), committed(intact, 70)];
        assert_eq!(winner(&known, &[1, 2], -1).0, 2);
        let led = [revived, reported_log(&[(1, 0), (3, 100)], 100)];
        assert_eq!(winner(&led, &[1, 2], -1).0, 2);
    }

    #[test]
    fn holders_that_went_on_after_a_loss_outrank_the_replica_that_kept_the_records() {
        let retained = committed(reported_log(&[(1, 0)], 365), 365);
        let holder = reported_log(&[(1, 0), (4, 42)], 2_255);
        assert_eq!(winner(&[retained, holder], &[2], -1).0, 2);
    }

    #[test]
    fn stale_tail_does_not_outrank_a_log_that_retention_has_emptied() {
        let emptied = reported_log(&[(1, 20)], 20);
        let stale = reported_log(&[(0, 0)], 158);
        for (other, holders, expected) in [
            (stale.clone(), &[][..], 1),
            (stale.clone(), &[1], 1),
            // Each of these may be the only copy of committed records.
            (stale.clone(), &[2], 2),
            (committed(stale, 20), &[], 2),
            (reported_log(&[(0, 0), (1, 6)], 158), &[], 2),
        ] {
            let logs = [emptied.clone(), other];
            assert_eq!(winner(&logs, holders, -1).0, expected, "{logs:?}");
        }
    }

    #[test]
    fn uncommitted_tail_of_a_former_mirror_does_not_move_its_cutover() {
        let cutover = CutoverPoint {
            epoch: Epoch(2),
            offset: 50,
        };
        let holder = reported_log(&[(1, 0)], 50);
        for (other, expected) in [
            (reported_log(&[(1, 0)], 90), 1),
            (committed(reported_log(&[(1, 0)], 90), 90), 2),
            (reported_log(&[(1, 0), (2, 50)], 90), 2),
            // Retention has passed the cutover.
            (reported_log(&[(2, 60)], 90), 2),
        ] {
            let reports = [(NodeId(1), &holder), (NodeId(2), &other)];
            let (replica, _) = best(&reports, &[NodeId(1)], Epoch(-1), Some(cutover)).unwrap();
            assert_eq!(replica.0, expected, "{other:?}");
        }
    }

    #[test]
    fn replica_outside_the_holders_wins_only_with_records_that_they_lost() {
        let holder = reported_log(&[(1, 0)], 50);
        let diverged = reported_log(&[(1, 0), (2, 40)], 90);
        assert_eq!(winner(&[holder.clone(), diverged.clone()], &[1], -1).0, 1);
        assert_eq!(
            winner(&[holder.clone(), reported_log(&[(1, 0)], 90)], &[1], -1).0,
            2
        );
        let logs = [holder, committed(diverged, 90)];
        assert_eq!(winner(&logs, &[1], -1).0, 2);
        assert_eq!(winner(&logs, &[1], 3).0, 1, "given up in epoch 3");
    }
}
