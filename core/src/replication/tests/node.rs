//! A test broker: the real partition table, fetchers, fetch sessions and ISR proposals for one partition, on a model disk.

use std::sync::Arc;

use crate::{
    batch::{Batch, BatchBuilder, Compression, CompressionType, NewRecord, ProduceRules},
    config::LogConfig,
    event::Event,
    ids::{NodeId, Offset, TopicPartition, Uuid},
    log::{
        OpenHint,
        tests::disk::{Disk, Draw},
    },
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        AckToken, Acks, AlterPartitionCall, Context, FetchSessions, FetcherRequest, Fetchers,
        FlushPolicy, IsrProposals, KnownBroker, LeaderAssignment, NewPartition, Outcome, Partition,
        PartitionAction, PartitionAltered, Partitions, ReplicaFetchPartition, ReplicaFetchRequest,
        ReplicaFetchResponse, ReplicationConfig, SlotId, TopicIdPartition, TopicSettings,
    },
    storage::{Completion, FilePath, LogDirId, Owner, StorageOp, StorageQueue},
    time::{Instant, Now, Timestamp},
};

use super::{
    model::{Assigned, Record},
    serving::Serving,
};

pub(super) const KEY: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid([7; 16]),
    partition: 0,
};
pub(super) const FLUSHER: Owner = Owner(2);

pub(super) fn name() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

pub(super) fn config() -> ReplicationConfig {
    ReplicationConfig {
        replica_lag_time_max_ms: 1_500,
        replica_fetch_backoff_ms: 150,
        replica_fetch_wait_max_ms: 200,
    }
}

pub(super) fn settings(flush_policy: FlushPolicy) -> Arc<TopicSettings> {
    Arc::new(TopicSettings {
        log: Arc::new(LogConfig {
            segment_bytes: 900,
            index_interval_bytes: 200,
            file_delete_delay_ms: 100,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            ..LogConfig::default()
        }),
        produce_rules: ProduceRules::default(),
        flush_policy,
        min_insync_replicas: 2,
    })
}

/// The contents of a broker's checkpoint files.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checkpoints {
    pub(super) recovery_point: Offset,
    pub(super) synced: Offset,
    pub(super) log_start: Offset,
}

/// A broker's outgoing messages.
#[derive(Clone, Debug)]
pub(super) enum Out {
    Fetch(NodeId, ReplicaFetchRequest),
    Fetched(u64, ReplicaFetchResponse),
    Alter(AlterPartitionCall),
}

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) broker_epoch: i64,
}

pub(super) struct Broker {
    pub(super) id: NodeId,
    pub(super) epoch: i64,
    pub(super) partitions: Partitions,
    pub(super) slot: SlotId,
    pub(super) applied: usize,
    pub(super) out: Vec<Out>,
    pub(super) events: Vec<Event>,
    pub(super) storage: StorageQueue,
    pub(super) waiting: Vec<(u64, StorageOp)>,
    pub(super) fetchers: Fetchers,
    pub(super) sessions: FetchSessions<TopicIdPartition, ReplicaFetchPartition>,
    pub(super) proposals: IsrProposals,
    pub(super) serving: Vec<Serving>,
    pub(super) reads: u64,
    pub(super) draws: Draw,
    pub(super) replicas: Vec<NodeId>,
}

pub(super) struct Startup {
    pub(super) id: NodeId,
    pub(super) epoch: i64,
    pub(super) applied: usize,
    pub(super) checkpoints: Checkpoints,
}

pub(super) fn now(ms: u64) -> Now {
    Now {
        instant: Instant::ORIGIN.plus_millis(ms),
        wall: Timestamp::from_millis(1_000_000 + i64::try_from(ms).unwrap()),
    }
}

impl Broker {
    /// Starts with the metadata up to this broker's own registration.
    pub(super) fn new(startup: &Startup, log: &[Record], replicas: &[NodeId]) -> Self {
        let mut partitions = Partitions::new(FLUSHER);
        partitions.configure(config());
        let mut assigned = None;
        let mut brokers = Vec::new();
        for record in &log[..startup.applied] {
            match record {
                Record::Partition(partition) => assigned = Some(partition.clone()),
                Record::Broker { .. } => brokers.push(record),
            }
        }
        let assignment = assignment(assigned.as_ref().unwrap(), startup.id, replicas);
        let slot = partitions
            .add(NewPartition {
                name: name(),
                topic_id: KEY.topic_id,
                root: FilePath::root(LogDirId(0)),
                hint: OpenHint {
                    log_start: startup.checkpoints.log_start,
                    recovery_point: startup.checkpoints.recovery_point,
                    synced: startup.checkpoints.synced,
                    clean: false,
                    fresh: Some(KEY.topic_id),
                    shared_name: false,
                },
                settings: settings(FlushPolicy::Durable),
                assignment,
                vouched: false,
            })
            .unwrap();
        let mut broker = Self {
            id: startup.id,
            epoch: startup.epoch,
            partitions,
            slot,
            applied: startup.applied,
            out: Vec::new(),
            events: Vec::new(),
            storage: StorageQueue::default(),
            waiting: Vec::new(),
            fetchers: Fetchers::new(config()),
            sessions: FetchSessions::new(4),
            proposals: IsrProposals::default(),
            serving: Vec::new(),
            reads: 0,
            draws: Draw(1),
            replicas: replicas.to_vec(),
        };
        for record in brokers {
            broker.know(0, record);
        }
        broker
    }

    fn know(&mut self, ms: u64, record: &Record) {
        if let Record::Broker {
            node,
            epoch,
            is_active,
        } = record
        {
            let known = KnownBroker {
                epoch: *epoch,
                is_active: *is_active,
            };
            self.step(ms, |partitions, context, _| {
                partitions.set_broker(context, *node, Some(known));
            });
        }
    }

    pub(super) fn open(&mut self, ms: u64, disk: &Disk, high_watermark: Offset) {
        self.step(ms, |partitions, context, slot| {
            partitions.with(context, slot, |partition, _, _| {
                partition.seed_high_watermark(high_watermark);
            });
            partitions.open(context, slot);
        });
        self.turn(ms, disk);
    }

    pub(super) fn partition(&self) -> &Partition {
        self.partitions.get(self.slot).unwrap()
    }

    pub(super) fn step<R>(
        &mut self,
        ms: u64,
        step: impl FnOnce(&mut Partitions, &mut Context<'_>, SlotId) -> R,
    ) -> R {
        let mut context = Context {
            now: now(ms),
            storage: &mut self.storage,
            planted: PlantedSet::NONE,
        };
        step(&mut self.partitions, &mut context, self.slot)
    }

    /// Runs the broker until it is idle.
    pub(super) fn turn(&mut self, ms: u64, disk: &Disk) {
        loop {
            let mut is_busy = false;
            while let Some((_, action)) = self.partitions.poll_duty() {
                is_busy = true;
                self.on_action(ms, disk, action);
            }
            while let Some(outcome) = self.partitions.poll_outcome() {
                is_busy = true;
                self.on_outcome(ms, disk, outcome);
            }
            let (instant, planted) = (now(ms).instant, PlantedSet::NONE);
            let partition = self.partitions.get(self.slot).unwrap();
            let request = self
                .fetchers
                .poll(instant, |_| partition.readiness(instant, planted));
            if let Some((leader, request)) = request {
                is_busy = true;
                self.out.push(match request {
                    FetcherRequest::Fetch(request) => Out::Fetch(leader, request),
                    FetcherRequest::Offset(request) => panic!("unexpected {request:?}"),
                });
            }
            if let Some(request) =
                self.proposals
                    .poll(instant, self.id, self.epoch, PlantedSet::NONE)
            {
                is_busy = true;
                self.out.push(Out::Alter(request));
            }
            if !is_busy {
                break;
            }
        }
        self.partitions.flush(&mut self.storage, now(ms).instant);
        while let Some(op) = self.storage.pop() {
            self.waiting.push((disk.tick, op));
        }
    }

    fn on_action(&mut self, ms: u64, disk: &Disk, action: PartitionAction) {
        match action {
            PartitionAction::Open
            | PartitionAction::LowerRecoveryPoint(_)
            | PartitionAction::KeepLogStart
            | PartitionAction::KeepHighWatermark => {}
            PartitionAction::Follow { leader } => self.fetchers.follow(self.slot, KEY, leader),
            PartitionAction::Unfollow => self.fetchers.unfollow(self.slot),
            PartitionAction::WakeFetcher => self.fetchers.wake(self.slot),
            PartitionAction::ProposeIsr(proposal) => {
                self.proposals.submit(self.slot, KEY, proposal);
            }
            PartitionAction::Serve => self.serve_again(ms, disk),
        }
    }

    fn on_outcome(&mut self, ms: u64, disk: &Disk, outcome: Outcome) {
        match outcome {
            Outcome::Read(id, result) => self.on_read(ms, disk, id, result),
            Outcome::Moved(_) | Outcome::Changed(_) => {
                self.serve_again(ms, disk);
            }
            Outcome::RetentionDue(slot, start) => {
                self.step(ms, |partitions, context, _| {
                    partitions.with(context, slot, |partition, log, effects| {
                        partition.delete_before(log, start, effects);
                    });
                });
                self.serve_again(ms, disk);
            }
            Outcome::SyncFailed(path, fault) => panic!("{path}: {fault}"),
            Outcome::Foreign(_, directory) => panic!("unexpected foreign directory: {directory:?}"),
            Outcome::Acknowledged(..)
            | Outcome::Lookup(..)
            | Outcome::Opened(_)
            | Outcome::Closed(_)
            | Outcome::Unlinked(_) => {}
            Outcome::Told(event) => self.events.push(event),
        }
    }

    /// Applies the next record of the metadata log.
    pub(super) fn apply(&mut self, ms: u64, disk: &Disk, record: &Record) {
        self.applied += 1;
        match record {
            Record::Broker { .. } => self.know(ms, record),
            Record::Partition(assigned) => {
                let assignment = assignment(assigned, self.id, &self.replicas);
                self.step(ms, |partitions, context, slot| {
                    partitions.with(context, slot, |partition, log, effects| {
                        partition.assign(log, assignment, effects);
                    });
                });
                if self.partition().leadership().is_none() {
                    self.proposals.withdraw(self.slot);
                }
                self.serve_again(ms, disk);
            }
        }
        self.turn(ms, disk);
    }

    pub(super) fn on_timeout(&mut self, ms: u64, disk: &Disk) {
        self.step(ms, |partitions, context, _| partitions.on_timeout(context));
        self.serve_waiting(ms, disk);
        self.turn(ms, disk);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let parked = self.serving.iter().map(|serving| serving.deadline).min();
        let deadlines = [
            self.partitions.deadline(),
            self.fetchers.deadline(),
            self.proposals.deadline(),
            parked,
        ];
        deadlines.into_iter().flatten().min()
    }

    pub(super) fn produce(&mut self, ms: u64, disk: &Disk, acks: Acks, request: u64) -> bool {
        let batch = batch(request);
        let token = AckToken {
            request,
            topic: 0,
            partition: 0,
        };
        let taken = self.step(ms, |partitions, context, slot| {
            let Some(partition) = partitions
                .get(slot)
                .filter(|it| it.check_writable(acks).is_ok())
            else {
                return false;
            };
            let sequenced = partition
                .log()
                .producers()
                .check(batch.header(), context.planted)
                .unwrap();
            let batch = crate::replication::SequencedBatch::new(batch, sequenced);
            partitions
                .append_sequenced(context, slot, batch, acks, token)
                .is_ok()
        });
        self.turn(ms, disk);
        taken
    }

    pub(super) fn start_is_durable(&mut self, ms: u64, disk: &Disk) {
        self.step(ms, |partitions, context, slot| {
            partitions.with(context, slot, |partition, log, effects| {
                partition.start_is_durable(log, effects);
            });
        });
        self.turn(ms, disk);
    }

    pub(super) fn on_altered(
        &mut self,
        ms: u64,
        disk: &Disk,
        number: u64,
        response: Result<&[PartitionAltered], ErrorCode>,
    ) {
        for settled in self
            .proposals
            .on_response(now(ms).instant, number, response)
        {
            self.step(ms, |partitions, context, slot| {
                partitions.with(context, slot, |partition, log, effects| {
                    partition.on_isr_response(log, settled, effects);
                });
            });
        }
        self.turn(ms, disk);
    }

    pub(super) fn on_fetched(
        &mut self,
        ms: u64,
        disk: &Disk,
        leader: NodeId,
        number: u64,
        response: ReplicaFetchResponse,
    ) {
        let Some(fetcher) = self.fetchers.fetcher(leader) else {
            return;
        };
        for delivery in fetcher.on_fetched(now(ms).instant, number, response) {
            self.step(ms, |partitions, context, slot| {
                partitions.with(context, slot, |partition, log, effects| {
                    partition.on_fetched(log, &delivery.sent, &delivery.response, effects);
                });
            });
        }
        self.turn(ms, disk);
    }

    /// Performs the oldest waiting operation.
    pub(super) fn storage_step(&mut self, ms: u64, disk: &mut Disk) {
        let (submitted, op) = self.waiting.remove(0);
        let result = disk.perform(&op.op, submitted);
        let id = op.id;
        self.step(ms, |partitions, context, _| {
            if id.owner == FLUSHER {
                partitions
                    .on_flushed(context, id, result.map(|_| ()))
                    .unwrap();
            } else if let Some(slot) = SlotId::of(id.owner) {
                partitions.on_completion(context, slot, Completion { id, result });
            }
        });
        self.turn(ms, disk);
    }
}

pub(super) fn assignment(
    assigned: &Assigned,
    local: NodeId,
    replicas: &[NodeId],
) -> LeaderAssignment {
    LeaderAssignment {
        epoch: assigned.epoch,
        partition_epoch: assigned.partition_epoch,
        leader: assigned.leader,
        local,
        replicas: replicas.to_vec(),
        adding: 0,
        isr: assigned.isr.clone(),
    }
}

fn batch(value: u64) -> Batch {
    let mut builder = BatchBuilder::new(Compression::of(CompressionType::None));
    for at in 0..=value % 3 {
        let text = format!("value {value} {at}");
        builder
            .append(&NewRecord::new(1_000, None, Some(text.as_bytes())))
            .unwrap();
    }
    Batch::split(&builder.build().unwrap()).unwrap()
}
