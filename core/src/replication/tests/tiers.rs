//! Tests a replica against the remote log in its metadata.

use std::sync::Arc;

use super::{
    following::{EPOCH, Follower, LOCAL},
    model::{Assigned, Record},
    node::now,
};
use crate::{
    config::tiering::{TierConfig, TierLimit},
    controller::{
        image::{FORCED_EPOCH_SKIP, Manifest},
        records::RemoteSegmentV1,
    },
    ids::{Epoch, Offset},
    planted::PlantedSet,
    protocol::ErrorCode,
    remote::tests::index,
    replication::{FetchedPartition, LeaderOffsetQuery, Partitions, Readiness, SlotId, Tiers},
};

/// Returns a segment from offset 0, whose records are of `epoch` and whose upload is of the follower's current one.
pub(crate) fn segment(end: Offset, epoch: i32) -> RemoteSegmentV1 {
    RemoteSegmentV1 {
        epoch: Epoch(epoch),
        ..index(0..end, EPOCH, 1).segment
    }
}

impl Follower {
    pub(crate) fn tiered(mut self, segment: Option<RemoteSegmentV1>) -> Self {
        let limit = TierLimit {
            total: None,
            local: None,
        };
        let config = TierConfig {
            is_copy_disabled: false,
            ms: limit,
            bytes: limit,
        };
        let mut manifest = Manifest::EMPTY.clone();
        let mut record = Tiers::of(self.partition()).header();
        record.segment = segment;
        manifest.apply(&record);
        let manifest = Some(Arc::new(manifest));
        self.act(|it, log, _| it.update_tiers(Some(config), manifest, Vec::new(), log.planted));
        self
    }

    /// Makes it the leader and the whole ISR, and completes any truncation that this needs.
    pub(crate) fn elected(mut self, epoch: i32) -> Self {
        let assigned = Assigned {
            leader: Some(LOCAL),
            epoch: Epoch(epoch),
            partition_epoch: 20,
            isr: vec![LOCAL],
        };
        (self.broker).apply(0, &self.disk, &Record::Partition(assigned));
        self.finish_truncation();
        self
    }

    pub(crate) const fn slot(&self) -> (&Partitions, SlotId) {
        (&self.broker.partitions, self.broker.slot)
    }

    fn finish_truncation(&mut self) {
        self.perform_all();
        self.act(|partition, log, effects| partition.truncate(log, effects));
        self.perform_all();
        self.act(|partition, log, effects| partition.start_is_durable(log, effects));
        self.perform_all();
    }

    fn perform_all(&mut self) {
        while !self.broker.waiting.is_empty() {
            self.broker.storage_step(0, &mut self.disk);
        }
    }

    fn query(&self) -> Option<LeaderOffsetQuery> {
        match (self.partition()).readiness(now(60_000).instant, PlantedSet::NONE) {
            Readiness::Query(query) => Some(query),
            _ => None,
        }
    }

    fn respond_with_offset(&mut self, offset: Offset) {
        let query = self.query().unwrap();
        self.act(|it, log, effects| it.on_leader_offset(log, query, Ok(offset), effects));
    }

    /// Learns that its leader ends at 10, and returns its request for the leader's start.
    fn fall_out_of_range(&mut self) -> LeaderOffsetQuery {
        let response = FetchedPartition {
            error: ErrorCode::OffsetOutOfRange,
            ..FetchedPartition::default()
        };
        self.respond(self.position, &response);
        self.respond_with_offset(10);
        self.query().unwrap()
    }

    /// Returns whether it takes the producer state.
    fn offer_producers(&mut self, query: LeaderOffsetQuery, leader_start: Offset) -> bool {
        self.act(|it, log, effects| {
            it.on_leader_producers(log, query, (leader_start, &[]), effects)
        });
        self.perform_all();
        self.query().is_none()
    }
}

#[test]
fn records_of_another_epoch_do_not_replace_a_lost_segment() {
    for (epoch, can_upload) in [(1, true), (2, false)] {
        let segment = segment(2, epoch);
        let follower = Follower::new(4).tiered(Some(segment));
        let tiers = Tiers::of(follower.partition());
        assert_eq!(tiers.can_upload_again(&segment), can_upload);
    }
}

#[test]
fn leader_that_lacks_uploaded_records_restarts_after_them_and_awaits_their_producers() {
    // A restored cluster does not wait for them.
    for (epoch, waits) in [(EPOCH + 1, true), (FORCED_EPOCH_SKIP + EPOCH, false)] {
        let leader = Follower::new(4).tiered(Some(segment(10, 4))).elected(epoch);
        let partition = leader.partition();
        assert_eq!((partition.log().start(), partition.log().end()), (10, 10));
        assert_eq!(Tiers::of(partition).awaits_producers(), waits);
        assert_eq!(partition.leadership().is_none(), waits);
    }
}

#[test]
fn leader_whose_records_differ_from_the_uploaded_ones_restarts_after_those() {
    for (epoch, start) in [(1, 0), (2, 2)] {
        let follower = Follower::new(0).tiered(Some(segment(2, epoch)));
        assert_eq!(follower.elected(EPOCH + 1).partition().log().start(), start);
    }
}

#[test]
fn only_a_forced_quorum_can_have_lost_the_commits_of_uploads() {
    for (epoch, has_unlisted) in [(EPOCH + 1, false), (FORCED_EPOCH_SKIP, true)] {
        let mut follower = Follower::new(4);
        follower.fall_out_of_range();
        follower.respond_with_offset(10);
        follower.finish_truncation();
        let leader = follower.tiered(None).elected(epoch);
        let tiers = Tiers::of(leader.partition());
        assert_eq!(tiers.has_unlisted_uploads(), has_unlisted);
    }
}

#[test]
fn tiered_follower_takes_the_producers_once_from_its_leader_for_a_start_that_it_has() {
    let mut plain = Follower::new(4);
    let query = plain.fall_out_of_range();
    assert!(!plain.offer_producers(query, 4));

    let mut follower = Follower::new(4).tiered(None);
    let query = follower.fall_out_of_range();
    let leader_epoch = Epoch(EPOCH - 1);
    assert!(!follower.offer_producers(
        LeaderOffsetQuery {
            leader_epoch,
            ..query
        },
        4
    ));
    assert!(!follower.offer_producers(query, 5));
    assert!(follower.offer_producers(query, 4));
    let query = follower.fall_out_of_range();
    assert!(!follower.offer_producers(query, 4));
}

#[test]
fn tiered_follower_takes_the_producers_again_after_each_restart_of_its_log() {
    let mut follower = Follower::new(4).tiered(None);
    let query = follower.fall_out_of_range();
    assert!(follower.offer_producers(query, 4));

    follower.fall_out_of_range();
    follower.respond_with_offset(8);
    follower.finish_truncation();
    assert_eq!(follower.partition().log().start(), 8);
    while !follower.broker.waiting.is_empty() {
        follower.broker.storage_step(0, &mut follower.disk);
    }
    assert!(follower.offer_producers(query, 8));
}
