use super::*;
use crate::{
    controller::{
        image::{LOST_DIRECTORY, NO_LEADER, io_error_marker},
        messages::{AlterPartitionRequestData, ElectLeadersRequestData, alter_partition_request},
        records::{ClearElrV1, RemoveTopicV1},
    },
    ids::TopicIdPartition,
    protocol::{
        messages::{
            AssignReplicasToDirsRequestData,
            assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
        },
        private::{Carrier, LogReport},
    },
    test_requests::reported_log,
};

const KEY: TopicIdPartition = TopicIdPartition::new(Uuid([99; 16]), 0);

struct Outage {
    fixture: Fixture,
    reports: LogReports,
}

impl Outage {
    fn new(min_isr: &str) -> Self {
        let fixture = Fixture::with_brokers(&[(1, None), (2, None), (3, None)]);
        let mut fixture = fixture.setting("min.insync.replicas", min_isr);
        let name = METADATA_VERSION.into();
        fixture.replay(&[FeatureLevelV1 { name, level: 4 }.into()]);
        add_topic(&mut fixture, &[1, 2, 3]);
        let reports = LogReports::default();
        Self { fixture, reports }
    }

    /// The controller learns of each death separately.
    fn of_all(min_isr: &str, order: [i32; 3]) -> Self {
        let mut outage = Self::new(min_isr);
        for id in order {
            outage.fixture.fence(id);
        }
        outage
    }

    fn restart(&mut self, id: i32) {
        let fixture = &mut self.fixture;
        fixture.fence(id);
        let records = sweep::restart_slice(&fixture.image, &fixture.context(), NodeId(id), false);
        fixture.replay(&records);
        let mut registration = broker(id, None, false);
        registration.broker_epoch = fixture.image.broker(NodeId(id)).unwrap().epoch + 100;
        fixture.replay(&[registration.into()]);
        self.elect();
    }

    fn request(
        &self,
        id: i32,
        to: Uuid,
        log: Option<LogReport>,
    ) -> AssignReplicasToDirsRequestData {
        let entry = PartitionData::default().with_optional_payload(log.as_ref());
        let topic = TopicData::default()
            .with_topic_id(wire_uuid(KEY.topic_id))
            .with_partitions(vec![entry]);
        let directory = DirectoryData::default()
            .with_id(wire_uuid(to))
            .with_topics(vec![topic]);
        AssignReplicasToDirsRequestData::default()
            .with_broker_id(id)
            .with_broker_epoch(self.fixture.image.broker(NodeId(id)).unwrap().epoch)
            .with_directories(vec![directory])
    }

    /// Returns the leader afterwards.
    fn report(&mut self, id: i32, end: i64, is_durable: bool) -> i32 {
        let report = LogReport {
            leader_epoch: partition(&self.fixture).leader_epoch,
            is_durable,
            ..reported_log(&[(0, 0)], end)
        };
        let request = self.request(id, directory(id), Some(report));
        self.reports.add(&self.fixture.image, &request);
        self.elect()
    }

    fn elect(&mut self) -> i32 {
        let (fixture, all) = (&mut self.fixture, (Sweep::Leaderless, None));
        let slice = sweep_slice(
            &fixture.image,
            &fixture.context(),
            Some(&self.reports),
            all,
            9,
        );
        fixture.replay(&slice.records);
        partition(fixture).leader.0
    }

    fn confirm(&mut self) {
        let state = partition(&self.fixture).clone();
        let entry = alter_partition_request::PartitionData::default()
            .with_leader_epoch(state.leader_epoch.0)
            .with_partition_epoch(state.partition_epoch)
            .with_new_isr(ids(&state.isr));
        let topic = alter_partition_request::TopicData::default()
            .with_topic_id(wire_uuid(KEY.topic_id))
            .with_partitions(vec![entry]);
        let request = AlterPartitionRequestData::default()
            .with_broker_id(state.leader.0)
            .with_broker_epoch(self.fixture.image.broker(state.leader).unwrap().epoch)
            .with_topics(vec![topic]);
        self.fixture.decide(|image, context, _| {
            alter_partition(image, context, &|_| None, &request, 2).unwrap()
        });
    }

    fn holders(&self) -> Vec<i32> {
        partition(&self.fixture).holders().map(|id| id.0).collect()
    }
}

#[test]
fn two_durable_reports_elect_the_longer_log_whoever_died_last() {
    for min_isr in ["1", "2"] {
        for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
            let mut outage = Outage::of_all(min_isr, order);
            outage.restart(1);
            assert_eq!(outage.report(1, 100, true), -1, "it may be rolled back");
            outage.restart(2);
            assert_eq!(outage.report(2, 200, true), 2);
            assert_eq!(outage.holders(), [1, 2, 3]);
            let state = partition(&outage.fixture);
            let recovery = outage.fixture.image.leader_recovery(KEY);
            assert!(!state.leader_recovering);
            assert_eq!(
                (recovery.epoch, recovery.unclean_epoch),
                (state.leader_epoch, Epoch(-1))
            );
        }
    }
}

#[test]
fn unflushed_logs_need_every_holder() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    for (id, end, leader) in [(1, 100, -1), (2, 100, -1), (3, 150, 3)] {
        outage.restart(id);
        assert_eq!(outage.report(id, end, id == 1), leader);
    }
}

#[test]
fn leader_that_confirmed_its_isr_may_have_committed_alone() {
    let mut outage = Outage::new("1");
    outage.fixture.fence(1);
    outage.fixture.fence(2);
    assert_eq!(outage.holders(), [1, 2, 3]);
    outage.confirm();
    assert_eq!(outage.holders(), [3]);
    outage.fixture.fence(3);
    for id in [1, 2] {
        outage.restart(id);
        assert_eq!(outage.report(id, 100, true), -1);
    }
    outage.restart(3);
    assert_eq!(outage.report(3, 50, true), 1, "it lost what 1 and 2 have");
}

#[test]
fn reordered_replicas_leave_the_last_known_elr_unchanged() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    for id in [1, 2, 3] {
        outage.restart(id);
    }
    let fixture = &mut outage.fixture;
    let target = [3, 2, 1].map(NodeId);
    let change = replica_set::retarget(&fixture.image, KEY, partition(fixture), &target);
    fixture.replay(&[change.unwrap().into()]);
    let before = partition(fixture).clone();
    assert_eq!(ids(&before.last_known_elr), [1, 2, 3]);

    assert_eq!(outage.elect(), -1);
    assert_eq!(*partition(&outage.fixture), before);
}

#[test]
fn report_of_an_earlier_incarnation_does_not_count() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    outage.restart(1);
    outage.report(1, 200, true);
    outage.restart(1);
    outage.restart(2);
    assert_eq!(outage.report(2, 150, true), -1);
    assert_eq!(outage.report(1, 100, true), 2);
}

#[test]
fn offline_replica_is_not_awaited_and_is_no_holder_once_there_is_a_leader() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    [1, 2, 3].into_iter().for_each(|id| outage.restart(id));
    outage.report(1, 100, false);
    assert_eq!(outage.report(2, 100, false), -1);
    let request = outage.request(3, LOST_DIRECTORY, None);
    outage
        .fixture
        .decide(|image, context, _| assign_replicas_to_dirs(image, context, &request));
    assert_eq!((outage.elect(), outage.holders()), (1, vec![1, 2]));
}

#[test]
fn replica_with_an_io_error_is_awaited_unless_it_turns_out_corrupt() {
    for is_corrupt in [false, true] {
        let mut outage = Outage::of_all("2", [1, 2, 3]);
        [1, 2, 3].into_iter().for_each(|id| outage.restart(id));
        let directory = outage.fixture.image.broker(NodeId(3)).unwrap().log_dirs[0];
        let assign = |outage: &mut Outage, to| {
            let request = outage.request(3, to, None);
            let fixture = &mut outage.fixture;
            fixture.decide(|image, context, _| assign_replicas_to_dirs(image, context, &request));
        };
        assign(&mut outage, io_error_marker(directory));
        outage.report(1, 100, false);
        assert_eq!(outage.report(2, 100, false), -1);
        if is_corrupt {
            assign(&mut outage, LOST_DIRECTORY);
            assert_eq!(outage.elect(), 1);
        } else {
            assign(&mut outage, directory);
            assert_eq!(outage.report(3, 200, false), 3);
        }
    }
}

#[test]
fn unclean_election_picks_the_best_live_log_and_survives_a_snapshot() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    outage.restart(1);
    outage.restart(2);
    outage.report(1, 100, false);
    let request = ElectLeadersRequestData::default()
        .with_election_type(1)
        .with_topic_partitions(None);
    let elect = |outage: &mut Outage| {
        let reports = Some(&outage.reports);
        let fixture = &mut outage.fixture;
        fixture.decide(|image, context, _| elect_leaders(image, context, reports, &request));
        partition(fixture).leader
    };
    assert_eq!(elect(&mut outage), NO_LEADER, "2 has yet to report");
    outage.report(2, 150, false);
    assert_eq!((elect(&mut outage), outage.holders()), (NodeId(2), vec![2]));

    let image = &outage.fixture.image;
    let epoch = partition(&outage.fixture).leader_epoch;
    assert_eq!(image.leader_recovery(KEY).unclean_epoch, epoch);
    let mut loaded = MetadataImage::new();
    for record in image.to_snapshot_records() {
        let _ = loaded.replay(&record).unwrap();
    }
    assert_eq!(&loaded, image);
}

#[test]
fn only_a_current_report_of_a_leaderless_partitions_replica_is_kept() {
    let is_kept = |outage: &Outage, id, epoch_lag, broker_epoch_lag| {
        let leader_epoch = Epoch(partition(&outage.fixture).leader_epoch.0 - epoch_lag);
        let report = LogReport {
            leader_epoch,
            ..reported_log(&[(0, 0)], 10)
        };
        let mut request = outage.request(id, directory(id), Some(report));
        request.broker_epoch -= broker_epoch_lag;
        let mut reports = LogReports::default();
        reports.add(&outage.fixture.image, &request);
        reports.is_awaiting()
    };
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    outage.fixture.replay(&[broker(4, None, false).into()]);
    assert!(is_kept(&outage, 1, 0, 0));
    assert!(!is_kept(&outage, 1, 1, 0), "of an earlier leader epoch");
    assert!(!is_kept(&outage, 1, 0, 1), "of an earlier process");
    assert!(!is_kept(&outage, 4, 0, 0), "of no replica");
    assert!(!is_kept(&Outage::new("2"), 1, 0, 0), "there is a leader");
}

#[test]
fn reports_go_with_their_own_topic() {
    let mut outage = Outage::of_all("2", [1, 2, 3]);
    outage.report(1, 10, true);
    for (topic_id, is_kept) in [(directory(98), true), (KEY.topic_id, false)] {
        outage.reports.observe(&RemoveTopicV1 { topic_id }.into());
        assert_eq!(outage.reports.is_awaiting(), is_kept);
    }
}

#[test]
fn elr_is_cleared_only_in_the_named_topic() {
    let mut fixture = Outage::new("2").fixture;
    fixture.fence(2);
    fixture.fence(3);
    let (topic_id, name) = (directory(98), "other".into());
    fixture.replay(&[TopicV1 { topic_id, name }.into()]);
    for (name, is_cleared) in [("other", false), ("t", true)] {
        let topic_name = Some(name.into());
        fixture.replay(&[ClearElrV1 { topic_name }.into()]);
        assert_eq!(partition(&fixture).elr.is_empty(), is_cleared, "{name}");
    }
}
