//! A partition table on a model disk. The test plays the other brokers and the controller, and chooses when operations complete.

use std::sync::Arc;

use super::fixtures::{
    BROKER_EPOCH, FLUSHER, TOPIC_ID, assignment, at, batch, brokers, failed, nodes, records, root,
    settings, tier_config, unreplicated,
};
use crate::{
    batch::Batch,
    config::LogConfig,
    controller::{image::Manifest, records::RemoteSegmentV1},
    event::{Event, StartReason},
    ids::{Epoch, NodeId, Offset, TopicPartition},
    log::{
        Log, LogContext, OpenHint, PassBudget,
        tests::disk::{Disk, Keep},
    },
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        AckToken, Acknowledged, Acks, AppendFailure, AppendRejection, Context, Effects, Elections,
        FetchPosition, FetchedPartition, FlushPolicy, FollowerFetch, IsrProposal, LeaderAssignment,
        LeaderOffsetQuery, NewPartition, Outcome, Partition, PartitionAction, Partitions,
        Readiness, SequencedBatch, SlotId, Tiers, TopicSettings,
    },
    storage::{
        Completion, FaultKind, FileOp, OpId, OpResult, StorageFault, StorageOp, StorageQueue,
    },
    time::{Now, Timestamp},
};

pub(super) struct Replica {
    pub(super) partitions: Partitions,
    /// The partition that the methods address.
    pub(super) slot: SlotId,
    pub(super) disk: Disk,
    pub(super) ms: u64,
    storage: StorageQueue,
    /// The submitted operations, each with the disk's tick at that time.
    pub(super) waiting: Vec<(u64, StorageOp)>,
    /// The fsyncs that group commits have submitted.
    pub(super) commits: usize,
    pub(super) actions: Vec<PartitionAction>,
    pub(super) events: Vec<Event>,
    pub(super) acks: Vec<Result<Acknowledged, AppendFailure>>,
    /// The other outcomes.
    pub(super) outcomes: Vec<Outcome>,
}

impl Replica {
    /// Makes a table without partitions.
    pub(super) fn table(partitions: Partitions) -> Self {
        Self {
            partitions,
            slot: SlotId::new(0).unwrap(),
            disk: Disk::new(),
            ms: 0,
            storage: StorageQueue::default(),
            waiting: Vec::new(),
            commits: 0,
            actions: Vec::new(),
            events: Vec::new(),
            acks: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    /// Adds the topic's next partition, and addresses it.
    pub(super) fn add(&mut self, policy: FlushPolicy, assigned: LeaderAssignment, hint: OpenHint) {
        let index = i32::try_from(self.partitions.slot_count()).unwrap();
        let new = NewPartition {
            name: TopicPartition::new("orders", index),
            topic_id: TOPIC_ID,
            root: root(),
            hint: OpenHint {
                fresh: Some(TOPIC_ID),
                ..hint
            },
            settings: settings(policy).into(),
            assignment: assigned,
            vouched: hint.clean,
        };
        self.slot = self.partitions.add(new).unwrap();
        self.end_turn();
    }

    pub(super) fn closed(policy: FlushPolicy, assigned: LeaderAssignment) -> Self {
        let mut replica = Self::table(Partitions::new(FLUSHER));
        replica.add(policy, assigned, OpenHint::default());
        replica
    }

    pub(super) fn opened(mut self) -> Self {
        self.step(Partition::open);
        self.run();
        self.cleared()
    }

    /// Leads an empty log under the policy `replicated`.
    pub(super) fn leader(isr: &[i32]) -> Self {
        Self::closed(FlushPolicy::Replicated, assignment(1, isr)).opened()
    }

    /// Leads an empty log that has no other replica.
    pub(super) fn sole(policy: FlushPolicy) -> Self {
        Self::closed(policy, unreplicated()).opened()
    }

    /// Follows broker 2 from outside the ISR with an empty log, under the policy `durable`.
    pub(super) fn empty_follower() -> Self {
        Self::closed(FlushPolicy::Durable, assignment(2, &[2, 3])).opened()
    }

    /// As [`Self::empty_follower`], with offsets 0 and 1 of epoch 1, and 2 and 3 of epoch 3.
    pub(super) fn follower(high_watermark: Offset) -> Self {
        let mut follower = Self::empty_follower();
        follower.respond(&records(0, &[1, 1, 3, 3], high_watermark));
        follower.run();
        assert_eq!(follower.offsets(), [0, high_watermark, 4]);
        follower.cleared()
    }

    /// As [`Self::empty_follower`], with three segments of two records each, all of epoch 1.
    pub(super) fn segmented_follower(high_watermark: Offset) -> Self {
        let mut follower = Self::empty_follower();
        follower.configure(|it| it.segment_bytes = 200);
        follower.respond(&records(0, &[1; 6], high_watermark));
        follower.run();
        follower.cleared()
    }

    /// Returns the closed replica that a new process finds.
    pub(super) fn restarted(mut self, hint: OpenHint, high_watermark: Offset) -> Self {
        let mut next = Self::table(Partitions::new(FLUSHER));
        self.disk.crash(Keep::All);
        let old = self.partition();
        next.add(old.settings.flush_policy, old.assignment.clone(), hint);
        next.disk = self.disk;
        next.set(|it, _, _| it.seed_high_watermark(high_watermark));
        next.cleared()
    }

    /// Forgets the output so far.
    pub(super) fn cleared(mut self) -> Self {
        self.clear();
        self
    }

    pub(super) fn clear(&mut self) {
        self.commits = 0;
        self.actions.clear();
        self.events.clear();
        self.acks.clear();
        self.outcomes.clear();
    }

    pub(super) fn partition(&self) -> &Partition {
        self.partitions.get(self.slot).unwrap()
    }

    pub(super) fn log(&self) -> &Log {
        self.partition().log()
    }

    pub(super) fn tiers(&self) -> Tiers<'_> {
        Tiers::of(self.partition())
    }

    /// Returns the log start offset, the high watermark and the log end offset.
    pub(super) fn offsets(&self) -> [Offset; 3] {
        let high_watermark = self.partition().high_watermark();
        [self.log().start(), high_watermark, self.log().end()]
    }

    pub(super) fn call<R>(
        &mut self,
        call: impl FnOnce(&mut Partitions, &mut Context<'_>) -> R,
    ) -> R {
        let wall = Timestamp::from_millis(1_000_000 + self.ms.cast_signed());
        let instant = at(self.ms);
        let mut context = Context {
            now: Now { instant, wall },
            storage: &mut self.storage,
            planted: PlantedSet::NONE,
        };
        call(&mut self.partitions, &mut context)
    }

    /// Runs a step without ending the turn. The step must leave nothing for the next one, which may never come.
    pub(super) fn step_in_turn<R>(
        &mut self,
        step: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects) -> R,
    ) -> R {
        let slot = self.slot;
        let checked = |it: &mut Partition, log: &mut LogContext<'_>, effects: &mut Effects| {
            let result = step(it, log, effects);
            assert_eq!(*log.events, [], "the step has left log events");
            let (mut left, operations) = (Effects::default(), log.storage.len());
            it.settle(log, &mut left);
            let is_quiet = left.actions.is_empty() && left.events.is_empty() && !left.synced;
            assert!(is_quiet && left.acknowledged.is_empty(), "left: {left:?}");
            assert_eq!(log.storage.len(), operations, "the step has left I/O");
            result
        };
        self.call(|all, context| all.with(context, slot, checked))
            .unwrap()
    }

    pub(super) fn step<R>(
        &mut self,
        step: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects) -> R,
    ) -> R {
        let result = self.step_in_turn(step);
        self.end_turn();
        result
    }

    /// Runs a setter, which takes effect in the next step, and that step.
    pub(super) fn set(
        &mut self,
        set: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects),
    ) {
        self.step(|it, log, effects| {
            set(it, log, effects);
            it.settle(log, effects);
        });
    }

    pub(super) fn end_turn(&mut self) {
        self.partitions.flush(&mut self.storage, at(self.ms));
        while let Some(op) = self.storage.pop() {
            self.commits +=
                usize::from(op.id.owner == FLUSHER && matches!(op.op, FileOp::Sync { .. }));
            self.waiting.push((self.disk.tick, op));
        }
        while let Some((_, action)) = self.partitions.poll_duty() {
            self.actions.push(action);
        }
        while let Some(outcome) = self.partitions.poll_outcome() {
            match outcome {
                Outcome::Told(event) => self.events.push(event),
                Outcome::Acknowledged(_, result) => self.acks.push(result),
                other => self.outcomes.push(other),
            }
        }
    }

    /// Lets time pass, and runs the timers if one is due.
    pub(super) fn advance(&mut self, ms: u64) {
        self.ms += ms;
        if self
            .partitions
            .deadline()
            .is_some_and(|due| due <= at(self.ms))
        {
            self.call(Partitions::on_timeout);
            self.end_turn();
        }
    }

    /// Lets time pass, and runs only the partition's own timers.
    pub(super) fn tick(&mut self, ms: u64) {
        self.ms += ms;
        self.step(Partition::on_timeout);
    }

    fn deliver(
        &mut self,
        id: OpId,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), StorageFault> {
        self.call(|all, context| {
            if id.owner == FLUSHER {
                return all.on_flushed(context, id, result.map(drop));
            }
            if let Some(slot) = SlotId::of(id.owner) {
                all.on_completion(context, slot, Completion { id, result });
            }
            Ok(())
        })
    }

    /// Performs a waiting operation without ending the turn.
    pub(super) fn complete_in_turn(&mut self, index: usize) {
        let (submitted, op) = self.waiting.remove(index);
        let result = self.disk.perform(&op.op, submitted);
        self.deliver(op.id, result).unwrap();
    }

    pub(super) fn complete(&mut self, index: usize) {
        self.complete_in_turn(index);
        self.end_turn();
    }

    /// Fails a waiting operation. Returns the fault if it is fatal for the group commit.
    pub(super) fn fail(&mut self, index: usize, kind: FaultKind) -> Option<StorageFault> {
        let (_, op) = self.waiting.remove(index);
        let fatal = self.deliver(op.id, Err(StorageFault::new(kind))).err();
        self.end_turn();
        fatal
    }

    /// Performs the chosen operations in order, until none waits.
    pub(super) fn run_where(&mut self, is_chosen: impl Fn(&StorageOp) -> bool) {
        for _ in 0..5_000 {
            match self.waiting.iter().position(|(_, op)| is_chosen(op)) {
                Some(index) => self.complete(index),
                None => return,
            }
        }
        panic!("the I/O never ends: {:?}", self.waiting);
    }

    pub(super) fn run(&mut self) {
        self.run_where(|_| true);
    }

    /// Performs all operations but those of group commits.
    pub(super) fn write(&mut self) {
        self.run_where(|op| op.id.owner != FLUSHER);
    }

    /// Performs operations and timers until a condition holds.
    pub(super) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..1_000 {
            if is_done(self) {
                return;
            }
            match self.waiting.is_empty() {
                true => self.advance(1),
                false => self.complete(0),
            }
        }
        panic!("the condition never holds");
    }

    /// Returns the index of the first waiting operation of a group commit.
    pub(super) fn first_commit(&self) -> Option<usize> {
        self.waiting
            .iter()
            .position(|(_, op)| op.id.owner == FLUSHER)
    }

    /// Performs all operations and requested checkpoints.
    pub(super) fn finish(&mut self) {
        for _ in 0..20 {
            self.run();
            match self.take_checkpoints().first() {
                Some(PartitionAction::LowerRecoveryPoint(_)) => self.step(Partition::truncate),
                Some(PartitionAction::KeepLogStart) => self.step(Partition::start_is_durable),
                Some(_) => self.step(Partition::high_watermark_is_durable),
                None => return,
            }
        }
        panic!("the checkpoints never end");
    }

    /// Takes the requests for checkpoints.
    pub(super) fn take_checkpoints(&mut self) -> Vec<PartitionAction> {
        use PartitionAction::{KeepHighWatermark, KeepLogStart, LowerRecoveryPoint};
        let is_checkpoint = |it: &mut PartitionAction| {
            matches!(it, LowerRecoveryPoint(_) | KeepLogStart | KeepHighWatermark)
        };
        self.actions.extract_if(.., is_checkpoint).collect()
    }

    pub(super) fn take_proposals(&mut self) -> Vec<IsrProposal> {
        let proposals = self.actions.drain(..).filter_map(|action| match action {
            PartitionAction::ProposeIsr(proposal) => Some(proposal),
            _ => None,
        });
        proposals.collect()
    }

    pub(super) fn take_proposed_isrs(&mut self) -> Vec<Vec<i32>> {
        let members = |it: &IsrProposal| it.isr.iter().map(|member| member.node.0).collect();
        self.take_proposals().iter().map(members).collect()
    }

    /// Takes the base offset or the failure of each append that has ended.
    pub(super) fn take_acks(&mut self) -> Vec<Result<Offset, AppendFailure>> {
        self.acks
            .drain(..)
            .map(|it| it.map(|it| it.base_offset))
            .collect()
    }

    /// Returns whether an outcome matches.
    pub(super) fn has(&self, matches: impl Fn(&Outcome) -> bool) -> bool {
        self.outcomes.iter().any(matches)
    }

    /// Returns the last log start offset that was requested.
    pub(super) fn due_start(&self) -> Option<Offset> {
        self.outcomes
            .iter()
            .rev()
            .find_map(|outcome| match outcome {
                Outcome::RetentionDue(_, start) => Some(*start),
                _ => None,
            })
    }

    pub(super) fn start_reasons(&self) -> Vec<StartReason> {
        let reasons = self.events.iter().filter_map(|event| match event {
            Event::LogStartMoved { reason, .. } => Some(*reason),
            _ => None,
        });
        reasons.collect()
    }

    /// Applies a change of the assignment in the next partition epoch.
    pub(super) fn reassign(&mut self, change: impl FnOnce(&mut LeaderAssignment)) {
        let mut next = self.partition().assignment.clone();
        next.partition_epoch += 1;
        change(&mut next);
        self.step(|it, log, effects| it.assign(log, next, effects));
    }

    /// Begins the next leader epoch.
    pub(super) fn elect(&mut self, leader: i32, isr: &[i32]) {
        self.reassign(|it| {
            it.epoch.0 += 1;
            (it.leader, it.isr) = (assignment(leader, isr).leader, nodes(isr));
        });
    }

    pub(super) fn configure(&mut self, change: impl FnOnce(&mut LogConfig)) {
        let mut next = self.partition().settings().clone();
        change(Arc::make_mut(&mut next.log));
        self.set(|it, _, effects| it.set_settings(next.into(), effects));
    }

    pub(super) fn switch_to(&mut self, flush_policy: FlushPolicy) {
        let next = TopicSettings {
            flush_policy,
            ..self.partition().settings().clone()
        };
        self.set(|it, _, effects| it.set_settings(next.into(), effects));
    }

    /// Sets the latest epochs whose leaders came from outside the ISR and ELR: of any kind, and on request.
    pub(super) fn set_elections(&mut self, recovery_epoch: Option<i32>, unclean_epoch: i32) {
        let elections = Elections {
            recovery_epoch: recovery_epoch.map(Epoch),
            unclean_epoch: Some(Epoch(unclean_epoch)),
            is_isr_unconfirmed: false,
        };
        self.set(|it, _, _| it.set_elections(elections));
    }

    /// Sets the remote log. `uploads` is `None` for a topic whose remote storage is disabled.
    pub(super) fn set_tiers(
        &mut self,
        uploads: Option<bool>,
        start: Offset,
        segments: &[RemoteSegmentV1],
    ) {
        let (mut manifest, mut record) = (Manifest::EMPTY.clone(), self.tiers().header());
        record.start = start;
        for segment in segments.iter().copied().map(Some).chain([None]) {
            record.segment = segment;
            manifest.apply(&record);
        }
        let (config, manifest) = (uploads.map(tier_config), Some(Arc::new(manifest)));
        self.set(|it, log, _| it.update_tiers(config, manifest, Vec::new(), log.planted));
    }

    pub(super) fn append(&mut self, batch: Batch, acks: Acks) -> Result<(), AppendRejection> {
        let token = AckToken {
            request: 0,
            topic: 0,
            partition: 0,
        };
        self.step(|it, log, effects| {
            let sequenced = it.log.producers().check(batch.header(), log.planted);
            let batch = SequencedBatch::new(batch, sequenced.unwrap());
            it.append_sequenced(log, batch, acks, token, effects)
        })
    }

    /// Appends one record, and performs all operations.
    pub(super) fn produce(&mut self, acks: Acks) {
        self.append(batch(1, 5), acks).unwrap();
        self.run();
    }

    /// Notes the fetch of a follower whose log starts where this one does.
    pub(super) fn on_fetch(&mut self, node: i32, fetch_offset: Offset) {
        let fetch = FollowerFetch {
            node: NodeId(node),
            broker_epoch: BROKER_EPOCH,
            fetch_offset,
            log_start: self.log().start(),
        };
        let noted = self.step(|it, log, effects| it.note_fetch(log, &fetch, &brokers(), effects));
        noted.unwrap();
    }

    pub(super) fn delete_before(&mut self, offset: Offset) {
        self.step(|it, log, effects| it.delete_before(log, offset, effects));
        self.run();
    }

    pub(super) fn go_offline(&mut self) {
        self.set(|it, log, _| it.log.fail(log, StorageFault::new(FaultKind::Io)));
    }

    /// Starts a pass of the cleaner if one is due. `is_gone` applies to all brokers outside the ISR.
    pub(super) fn compact(&mut self, is_gone: bool) {
        self.step(|it, log, effects| {
            let config = Arc::clone(&it.settings.log);
            let budget = PassBudget {
                bytes: 4_096,
                load_ppm: 900_000,
                io_bytes_per_second: u64::MAX,
                expiry_time: log.now.wall,
            };
            it.compact(log, &config, budget, || [3; 16], |_| is_gone, effects);
        });
    }

    pub(super) fn readiness(&self) -> Readiness {
        self.partition().readiness(at(self.ms), PlantedSet::NONE)
    }

    pub(super) fn position(&self) -> FetchPosition {
        match self.readiness() {
            Readiness::Fetch(position) => position,
            other => panic!("it is not ready to fetch: {other:?}"),
        }
    }

    pub(super) fn query(&self) -> LeaderOffsetQuery {
        match self.readiness() {
            Readiness::Query(query) => query,
            other => panic!("it has no query: {other:?}"),
        }
    }

    pub(super) fn respond(&mut self, response: &FetchedPartition) {
        let sent = self.position();
        self.step(|it, log, effects| it.on_fetched(log, &sent, response, effects));
    }

    pub(super) fn respond_with_offset(&mut self, response: Result<Offset, ErrorCode>) {
        let query = self.query();
        self.step(|it, log, effects| it.on_leader_offset(log, query, response, effects));
    }

    /// Learns that the leader's log starts at `start`, beyond this one's end.
    pub(super) fn fall_behind(&mut self, start: Offset) {
        self.respond(&failed(ErrorCode::OffsetOutOfRange));
        self.respond_with_offset(Ok(start));
        self.respond_with_offset(Ok(start));
    }

    /// Checks that the follower sends nothing for exactly this long.
    #[track_caller]
    pub(super) fn wait_out_pause(&mut self, pause_ms: u64) {
        self.advance(pause_ms - 1);
        assert_eq!(self.readiness(), Readiness::Later, "the pause is too short");
        self.actions
            .retain(|it| *it != PartitionAction::WakeFetcher);
        self.advance(1);
        assert_ne!(self.readiness(), Readiness::Later, "the pause is too long");
        assert!(self.actions.contains(&PartitionAction::WakeFetcher));
    }
}
