//! Tests what a follower does with stale responses, and which records it gives up for its leader.

use std::sync::Arc;

use super::{
    model::{Assigned, Record},
    node::{Broker, Checkpoints, Startup, now, settings},
};
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord},
    event::Event,
    ids::{Epoch, NodeId, Offset},
    log::{
        LogContext, Removals,
        tests::disk::{Disk, Keep},
    },
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        Effects, Elections, EpochEnd, FetchClaim, FetchGrant, FetchPosition, FetchRejection,
        FetchedPartition, FlushPolicy, Freshness, LeaderOffset, LeaderOffsetQuery, Partition,
        Reader, Readiness, following::Following,
    },
    storage::FileOp,
};

pub(super) const LOCAL: NodeId = NodeId(1);
const LEADER: NodeId = NodeId(2);
pub(super) const EPOCH: i32 = 5;

fn assigned(epoch: i32, partition_epoch: i32) -> Record {
    Record::Partition(Assigned {
        leader: Some(LEADER),
        epoch: Epoch(epoch),
        partition_epoch,
        isr: vec![LOCAL, LEADER],
    })
}

/// Returns a response with one record in each of these epochs.
fn records(from: Offset, epochs: &[i32], high_watermark: Offset) -> FetchedPartition {
    let mut bytes = Vec::new();
    for (offset, epoch) in (from..).zip(epochs) {
        let mut builder = BatchBuilder::new(Compression::None);
        let record = NewRecord::new(1_000, None, Some(b"value"));
        builder.append(&record).unwrap();
        let mut batch = Batch::split(&builder.build().unwrap()).unwrap();
        assert!(batch.assign(offset, Epoch(*epoch)));
        bytes.extend_from_slice(&batch.to_bytes());
    }
    FetchedPartition {
        records: bytes.into(),
        high_watermark,
        ..FetchedPartition::default()
    }
}

/// What a follower does about a divergence.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    None,
    Rejects,
    SavesTail,
    TruncatesTo(Offset),
}

/// Its log has offsets 0 and 1 of epoch 1, and 2 and 3 of epoch 3.
pub(crate) struct Follower {
    pub(super) broker: Broker,
    pub(super) disk: Disk,
    pub(super) position: FetchPosition,
}

impl Follower {
    /// Its log is empty.
    fn empty() -> Self {
        Self::opened(Disk::default(), 0)
    }

    fn opened(mut disk: Disk, checkpointed_high_watermark: Offset) -> Self {
        let startup = Startup {
            id: LOCAL,
            epoch: 1,
            applied: 1,
            checkpoints: Checkpoints::default(),
        };
        let mut broker = Broker::new(&startup, &[assigned(EPOCH, 10)], &[LOCAL, LEADER]);
        disk.crash(Keep::All);
        broker.open(0, &disk, checkpointed_high_watermark);
        while !broker.waiting.is_empty() {
            broker.storage_step(0, &mut disk);
        }
        // A log that has opened short waits for a lower checkpoint.
        broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, Partition::high_watermark_is_durable)
        });
        broker.turn(0, &disk);
        let position = settle(&mut broker, &mut disk);
        // The test takes the fetcher's place.
        broker.fetchers.unfollow(broker.slot);
        Self {
            broker,
            disk,
            position,
        }
    }

    pub(crate) fn new(high_watermark: Offset) -> Self {
        let mut follower = Self::empty();
        for response in [
            records(0, &[1, 1, 3, 3], 0),
            records(4, &[], high_watermark),
        ] {
            follower.respond(follower.position, &response);
            follower.position = settle(&mut follower.broker, &mut follower.disk);
        }
        assert_eq!(follower.partition().high_watermark(), high_watermark);
        follower
    }

    fn after(mut self, elections: Elections) -> Self {
        self.act(|partition, _, _| partition.set_elections(elections));
        self
    }

    pub(crate) fn partition(&self) -> &Partition {
        self.broker.partition()
    }

    pub(crate) fn act(
        &mut self,
        act: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects),
    ) -> Reaction {
        self.broker.events.clear();
        self.broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, act)
        });
        self.broker.turn(0, &self.disk);
        let mut operations = self.broker.waiting.iter();
        let saves = operations.any(|(_, it)| matches!(it.op, FileOp::CreateDir { .. }));
        let told = self.broker.events.iter().find_map(|event| match event {
            Event::TruncationRejected { .. } => Some(Reaction::Rejects),
            Event::LogDiverged { to, .. } => Some(Reaction::TruncatesTo(*to)),
            _ => None,
        });
        told.unwrap_or(if saves {
            Reaction::SavesTail
        } else {
            Reaction::None
        })
    }

    pub(super) fn respond(&mut self, sent: FetchPosition, response: &FetchedPartition) -> Reaction {
        self.act(|partition, log, effects| partition.on_fetched(log, &sent, response, effects))
    }

    fn diverge(&mut self, epoch: i32, end_offset: Offset) -> Reaction {
        let epoch = Epoch(epoch);
        let response = FetchedPartition {
            diverging: Some(EpochEnd { epoch, end_offset }),
            ..FetchedPartition::default()
        };
        self.respond(self.position, &response)
    }
}

/// Performs all file operations, and returns the position of the next fetch.
pub(super) fn settle(broker: &mut Broker, disk: &mut Disk) -> FetchPosition {
    while !broker.waiting.is_empty() {
        broker.storage_step(0, disk);
    }
    match broker
        .partition()
        .readiness(now(0).instant, PlantedSet::NONE)
    {
        Readiness::Fetch(position) => position,
        other => panic!("it is not ready to fetch: {other:?}"),
    }
}

fn elections(recovery_epoch: Option<i32>, unclean_epoch: i32) -> Elections {
    Elections {
        recovery_epoch: recovery_epoch.map(Epoch),
        unclean_epoch: Some(Epoch(unclean_epoch)),
        is_isr_unconfirmed: false,
    }
}

/// Found by seed 0x1131016 of the cluster swarm: a paused leader resumed as a follower, with its old view of the ISR.
#[test]
fn follower_that_has_left_the_isr_unawares_drops_what_its_leader_cannot_verify() {
    for (high_watermark, expected) in [(4, Reaction::None), (5, Reaction::TruncatesTo(4))] {
        let mut follower = Follower::new(2);
        let response = FetchedPartition {
            log_start: 4,
            ..records(4, &[EPOCH], high_watermark)
        };
        assert_eq!(follower.respond(follower.position, &response), expected);
    }
}

#[test]
fn response_to_a_fetch_of_another_epoch_or_another_log_is_dropped() {
    let mut follower = Follower::new(0);
    let current = follower.position;
    let (leader_epoch, last_fetched_epoch) = (Epoch(EPOCH - 1), Some(Epoch(2)));
    for (sent, end) in [
        (
            FetchPosition {
                leader_epoch,
                ..current
            },
            4,
        ),
        (
            FetchPosition {
                last_fetched_epoch,
                ..current
            },
            4,
        ),
        (current, 5),
    ] {
        follower.respond(sent, &records(4, &[EPOCH], 0));
        assert_eq!(follower.partition().log().end(), end, "{sent:?}");
    }
}

#[test]
fn follower_truncates_to_the_end_of_the_last_epoch_that_both_may_have() {
    for (epoch, end_offset, reaction) in [
        (1, 1, Reaction::TruncatesTo(1)),
        (1, 3, Reaction::TruncatesTo(2)),
        // The next exchange compares epoch 1.
        (2, 1, Reaction::TruncatesTo(2)),
        (-1, 1, Reaction::None),
        (1, -1, Reaction::None),
    ] {
        let seen = Follower::new(0).diverge(epoch, end_offset);
        assert_eq!(seen, reaction, "epoch {epoch} ends at {end_offset}");
    }
}

#[test]
fn log_that_opens_below_its_checkpointed_high_watermark_gives_up_its_tail_until_it_has_matched() {
    let restored = |checkpointed| {
        Follower::opened(Follower::new(0).disk, checkpointed).after(elections(None, -1))
    };
    assert_eq!(restored(4).diverge(1, 2), Reaction::Rejects);
    assert_eq!(restored(9).diverge(1, 2), Reaction::SavesTail);

    let mut matched = restored(9);
    matched.respond(matched.position, &records(4, &[], 4));
    matched.position = settle(&mut matched.broker, &mut matched.disk);
    assert_eq!(matched.diverge(1, 2), Reaction::Rejects);
}

#[test]
fn batch_whose_epoch_differs_from_the_checkpoint_does_not_count_as_committed() {
    let mut disk = Follower::new(0).disk;
    let segment = disk.paths().into_iter().find(|it| it.ends_with(".log"));
    // The last byte of the last batch's leader epoch. The four batches have one size.
    disk.tamper(&segment.unwrap(), |bytes| {
        let last = bytes.len() / 4 * 3;
        bytes[last + 15] = 4;
    });

    let mut follower = Follower::opened(disk, 4).after(elections(None, -1));
    assert_eq!(follower.partition().high_watermark_checkpoint(), 3);
    assert_eq!(follower.diverge(3, 9), Reaction::TruncatesTo(3));
}

#[test]
fn committed_records_go_only_after_a_later_unclean_election_and_a_backup() {
    let mut follower = Follower::new(4).after(elections(None, 3));
    assert_eq!(follower.diverge(1, 2), Reaction::Rejects);
    assert_eq!(
        follower.diverge(1, 2),
        Reaction::None,
        "it is reported once"
    );
    assert!(follower.partition().may_have_lost_records());

    let mut follower = Follower::new(4).after(elections(None, 4));
    assert_eq!(follower.diverge(1, 2), Reaction::SavesTail);
}

#[test]
fn uncommitted_records_are_saved_only_if_a_later_leader_came_from_outside_the_isr() {
    for (recovery_epoch, reaction) in [(3, Reaction::TruncatesTo(2)), (4, Reaction::SavesTail)] {
        let mut follower = Follower::new(2).after(elections(Some(recovery_epoch), 0));
        assert_eq!(follower.diverge(1, 2), reaction);
    }
}

#[test]
fn only_the_awaited_offset_of_the_current_leader_truncates() {
    let mut follower = Follower::new(0);
    let out_of_range = FetchedPartition {
        error: ErrorCode::OffsetOutOfRange,
        ..FetchedPartition::default()
    };
    follower.respond(follower.position, &out_of_range);
    let Readiness::Query(awaited) = follower
        .partition()
        .readiness(now(0).instant, PlantedSet::NONE)
    else {
        panic!("it does not ask for the leader's end");
    };
    let (leader_epoch, which) = (Epoch(EPOCH - 1), LeaderOffset::Start);
    for (query, offset, reaction) in [
        (
            LeaderOffsetQuery {
                leader_epoch,
                ..awaited
            },
            1,
            Reaction::None,
        ),
        (LeaderOffsetQuery { which, ..awaited }, 9, Reaction::None),
        (awaited, 1, Reaction::TruncatesTo(1)),
    ] {
        let seen = follower.act(|partition, log, effects| {
            partition.on_leader_offset(log, query, Ok(offset), effects);
        });
        assert_eq!(seen, reaction, "{query:?}");
    }
}

#[test]
fn older_assignment_is_ignored() {
    let mut follower = Follower::new(0);
    let current = follower.partition().assignment().clone();
    for older in [assigned(EPOCH - 1, 10), assigned(EPOCH, 9)] {
        follower.broker.apply(0, &follower.disk, &older);
        assert_eq!(*follower.partition().assignment(), current);
    }
}

#[test]
fn follower_serves_only_consumers_that_accept_one_and_shows_them_an_epoch_that_it_lacks() {
    let follower = Follower::new(4);
    let fetch = |leader_only| {
        let claim = FetchClaim {
            reader: Reader::Consumer { leader_only },
            current_leader_epoch: None,
            fetch_offset: 1,
            last_fetched_epoch: Some(Epoch(2)),
        };
        follower.partition().check_fetch(&claim, PlantedSet::NONE)
    };
    assert_eq!(fetch(true), Err(FetchRejection::NotLeader));
    let (epoch, end_offset) = (Epoch(1), 2);
    assert_eq!(
        fetch(false),
        Ok(FetchGrant::Diverging(EpochEnd { epoch, end_offset }))
    );
}

#[test]
fn compacted_log_that_loses_committed_records_is_saved_and_fetched_again_from_its_start() {
    for (compact, first_saved) in [(false, 2), (true, 0)] {
        let mut follower = Follower::new(4).after(elections(None, 4));
        let mut settings = (*settings(FlushPolicy::Durable)).clone();
        Arc::make_mut(&mut settings.log).cleanup_policy.compact = compact;
        follower.act(|partition, _, effects| partition.set_settings(settings.into(), effects));
        assert_eq!(follower.diverge(1, 2), Reaction::SavesTail);
        follower.broker.storage_step(0, &mut follower.disk);
        let name = format!("truncated/{first_saved:020}.log");
        let mut operations = follower.broker.waiting.iter();
        assert!(operations.any(|(_, it)| matches!(&it.op, FileOp::Open { path, .. } if path.relative().ends_with(&name))), "{:?}", follower.broker.waiting);
    }
}

#[test]
fn divergence_that_removes_nothing_is_retried_after_a_pause() {
    let mut follower = Follower::new(0);
    follower.diverge(3, 4);
    let readiness = |ms| {
        follower
            .partition()
            .readiness(now(ms).instant, PlantedSet::NONE)
    };
    assert_eq!(readiness(0), Readiness::Later);
    assert_eq!(readiness(1_000), Readiness::Fetch(follower.position));
}

#[test]
fn follower_pauses_for_a_leader_that_has_not_heard_of_its_election() {
    let mut follower = Follower::new(0);
    let response = FetchedPartition {
        error: ErrorCode::UnknownLeaderEpoch,
        ..FetchedPartition::default()
    };
    follower.respond(follower.position, &response);
    let readiness = follower
        .partition()
        .readiness(now(0).instant, PlantedSet::NONE);
    assert!(!matches!(readiness, Readiness::Fetch(_)), "{readiness:?}");
}

#[test]
fn only_an_empty_follower_takes_a_removal_offset_and_it_appends_once_that_is_durable() {
    let check = |follower: &mut Follower| {
        let (sent, leader) = (follower.position, Removals { end: 9, swaps: 1 });
        let mut freshness = None;
        follower.act(|partition, log, effects| {
            partition.enable_removal_offset();
            freshness = Some(partition.check_freshness(log, &sent, leader, effects));
        });
        freshness.unwrap()
    };
    assert_eq!(check(&mut Follower::new(0)), Freshness::Stale);
    assert_eq!(check(&mut Follower::empty()), Freshness::Retry);
}

#[test]
fn truncation_gives_up_the_recovery_point_only_of_the_records_that_it_removes() {
    let follower = Follower::new(0);
    let (log, epoch) = (follower.partition().log(), Epoch(1));
    let leader = EpochEnd {
        epoch,
        end_offset: 2,
    };
    let truncation = Following::on_diverging(log, leader, PlantedSet::NONE).unwrap();
    assert_eq!(truncation.intact_end(log), 2);
}

#[test]
fn deleted_replica_sends_its_clients_elsewhere() {
    let mut follower = Follower::new(0);
    let to = crate::storage::FilePath::root(crate::storage::LogDirId(0)).join("deleted");
    (follower.broker).step(0, |partitions, context, slot| {
        partitions.remove(context, slot, to)
    });
    let checked = follower.partition().check_epoch(None, false);
    assert_eq!(checked, Err(FetchRejection::NotLeader));
}
