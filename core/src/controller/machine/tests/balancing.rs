//! The balancer with the brokers' reports, and with plans that take many turns.

use super::*;
use crate::{
    controller::{
        PlacementRequest,
        records::{BalancingV1, BrokerDefaultsV1},
    },
    ids::TopicIdPartition,
    protocol::{
        balancing::{BalanceCommand, BalanceReport},
        private::{Carrier, DiskUse, LoadReport, PartitionLoad},
    },
};

const GB: u64 = 1_000_000_000;
const REBALANCE: BalanceCommand = BalanceCommand::Rebalance {
    include_manual: false,
    dry_run: false,
};

/// Topic "t" is on the first brokers, which the others have then joined. The balancer is not automatic.
fn cluster(first: i32, brokers: i32, partitions: i32, factor: i16) -> Quorum {
    let mut quorum = Quorum::begun();
    quorum
        .controller
        .append_own(vec![BalancingV1::default().into()]);
    for id in 1..=brokers {
        quorum.join(id, 9);
        if id == first {
            quorum.create_placed("t", partitions, factor);
        }
    }
    quorum
}

impl Quorum {
    fn create_placed(&mut self, name: &str, partitions: i32, factor: i16) {
        let request = CreateTopicsRequestData::default()
            .with_topics(vec![creatable_topic(name, partitions, factor)]);
        self.submit(u64::MAX, ControllerRequest::CreateTopics(request));
        self.commit();
        assert_eq!(code(&self.replies.pop().unwrap().1), 0);
    }

    fn command(&mut self, command: BalanceCommand) {
        let request = AnyRequest::Placement(PlacementRequest::Alter(command.to_request()));
        (self.controller).handle_any(self.now, Ticket(1), request, &VoterFeatures::new());
        self.drain();
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now.plus_millis(1);
            self.turn();
            self.commit();
        }
    }

    fn response(&mut self) -> Result<BalanceReport, String> {
        self.commit();
        let Some((_, ResponseBody::AlterPartitionReassignments(response))) =
            self.controller.poll_response()
        else {
            panic!("no response");
        };
        BalanceReport::from_response(&response)
            .ok_or_else(|| response.error_message.unwrap().to_string())
    }

    /// Reports a disk, and the sizes of the partitions that the broker leads by their index.
    fn report(&mut self, id: i32, (used, capacity): (u64, u64), bytes: impl Fn(i32) -> u64) {
        let image = self.controller.committed();
        let load = |index| PartitionLoad {
            bytes: bytes(index),
            bytes_per_second: bytes(index) / 1_000,
        };
        let partitions = image.topics().flat_map(|topic| {
            (0..topic.partition_count())
                .map(|index| (TopicIdPartition::new(topic.id(), index), load(index)))
        });
        let report = LoadReport {
            disk: DiskUse::new(used, capacity - used, capacity),
            replicas: 1,
            surveyed: 1,
            partitions: partitions.collect(),
        };
        let epoch = image.broker(NodeId(id)).unwrap().epoch;
        self.beat(&heartbeat_of(id, epoch, self.end()).with_payload(&report));
    }

    fn set(&mut self, name: &str, value: &str) {
        self.submit(1, set_config("", name, value));
        self.commit();
    }

    fn publish(&mut self, id: i32, fact: &str) {
        let (broker_id, values) = (NodeId(id), vec![(fact.to_owned(), "true".to_owned())]);
        (self.controller).append_own(vec![BrokerDefaultsV1 { broker_id, values }.into()]);
        self.drain();
    }

    fn incoming(&self) -> Vec<NodeId> {
        let moving = self.controller.committed().reassignments();
        moving.flat_map(|(_, it)| it.incoming_replicas()).collect()
    }
}

#[test]
fn nearly_full_disk_sheds_replicas_until_the_target_runs_out_of_space() {
    let mut quorum = cluster(2, 3, 9, 2);
    // Ends the join, so that only the reports can start moves.
    quorum
        .controller
        .append_own(vec![BalancingV1::default().into()]);
    let report_all = |quorum: &mut Quorum| {
        for (id, disk) in [
            (3, (0, 100 * GB)),
            (2, (9 * GB, 100 * GB)),
            (1, (9 * GB, 10 * GB)),
        ] {
            quorum.report(id, disk, |_| GB);
        }
        quorum.run(6_000);
    };
    report_all(&mut quorum);
    report_all(&mut quorum);
    assert_eq!(quorum.incoming(), []);

    quorum.set("seedlog.balance.auto.enable", "true");
    report_all(&mut quorum);
    assert!(quorum.incoming().len() >= 2 && quorum.incoming().iter().all(|id| id.0 == 3));

    quorum.report(3, (GB, GB + 1), |_| GB);
    quorum.run(1_000);
    assert_eq!(quorum.incoming(), []);
    assert!((0..9).all(|index| !quorum.partition(index).replicas.contains(&NodeId(3))));
}

#[test]
fn no_move_starts_before_a_broker_has_reported_its_disk() {
    let mut quorum = cluster(2, 3, 6, 2);
    quorum.publish(3, "seedlog.reports.load");
    quorum.set("seedlog.balance.auto.enable", "true");
    for id in [1, 2] {
        quorum.report(id, (6 * GB, 100 * GB), |_| GB);
    }
    quorum.command(REBALANCE);
    quorum.run(5_000);
    assert!(
        quorum
            .response()
            .unwrap()
            .obstacle
            .unwrap()
            .contains("reporting")
    );
    assert_eq!(quorum.incoming(), []);

    quorum.report(3, (0, 3 * GB), |_| GB);
    quorum.run(1_000);
    assert_eq!(quorum.incoming(), [NodeId(3); 2]);
}

#[test]
fn no_bytes_move_while_a_broker_reports_no_sizes() {
    let mut quorum = cluster(3, 4, 9, 2);
    quorum
        .controller
        .append_own(vec![BalancingV1::default().into()]);
    quorum.set("seedlog.balance.auto.enable", "true");
    for _ in 0..2 {
        for (id, disk) in [
            (1, (6 * GB, 7 * GB)),
            (2, (6 * GB, 100 * GB)),
            (4, (0, 100 * GB)),
        ] {
            quorum.report(id, disk, |_| GB);
        }
        quorum.run(6_000);
        assert_eq!(quorum.incoming(), []);
    }
}

#[test]
fn decommission_is_rejected_while_its_replicas_fit_nowhere() {
    let mut quorum = cluster(2, 3, 4, 2);
    let decommission = BalanceCommand::Decommission {
        broker: NodeId(1),
        dry_run: true,
    };
    for (capacity, fits) in [(4 * GB, false), (5 * GB, true)] {
        quorum.report(1, (4 * GB, 100 * GB), |_| GB);
        quorum.report(2, (4 * GB, 100 * GB), |_| GB);
        quorum.report(3, (0, capacity), |_| GB);
        quorum.command(decommission);
        match quorum.response() {
            Ok(plan) => {
                let after = plan
                    .disks_after
                    .iter()
                    .map(|(_, disk)| disk.replica_bytes / GB);
                assert!(fits && after.eq([0, 4, 4]), "{plan:?}");
            }
            Err(reason) => assert!(!fits && reason.contains("disk space"), "{reason}"),
        }
    }
}

#[test]
fn new_partitions_avoid_a_nearly_full_disk_unless_they_need_it() {
    let mut quorum = cluster(0, 3, 0, 0);
    quorum.publish(2, "seedlog.disk.nearly.full");

    for (name, factor, expected) in [("two", 2, 0), ("three", 3, 12)] {
        quorum.create_placed(name, 12, factor);
        let partitions = quorum
            .controller
            .committed()
            .topic(name)
            .unwrap()
            .partitions();
        let on_full = partitions
            .iter()
            .filter(|it| it.replicas.contains(&NodeId(2)));
        assert_eq!(on_full.count(), expected);
    }
}

#[test]
fn commands_wait_in_order_for_a_long_plan_and_fail_if_the_controller_resigns() {
    let mut quorum = cluster(3, 4, 2_000, 3);
    quorum.command(REBALANCE);
    quorum.command(BalanceCommand::CancelRebalance);
    quorum.commit();
    assert!(quorum.controller.poll_response().is_none());

    quorum.run(1_000);
    assert!(quorum.response().unwrap().queued >= 1_500);
    assert_eq!(quorum.response(), Ok(BalanceReport::default()));
    assert!(!quorum.controller.committed().balancing().is_rebalancing);

    quorum.command(REBALANCE);
    quorum.controller.resign();
    quorum.drain();
    assert_eq!(
        quorum.replies.pop(),
        Some((1, ControllerReply::NotController))
    );
}
