//! Adapts this source tree's broker to the simulator's `Node` trait.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
};

use seedlog_core::{
    batch::Validator,
    broker::{self, Broker, Call, CheckedFrame, Effect},
    capacity::Capacity,
    ids::ConnectionId,
    protocol::health::Condition,
    remote::StoreRequest,
    replay_check::{Comparison, Perform, ReplicaProducers},
    replication::{FlushPolicy, PartitionState},
    storage::FetchReads,
    time::{Instant, Now},
};

use crate::{
    node::{AssignmentProbe, FramePart, Node, NodeFactory, PartitionProbe, Probe, QuorumProbe},
    sockets::Sockets,
};

/// How long after the end of its stream a connection fails, because a response cannot be sent.
const ENDED_MS: u64 = 500;

/// Starts the brokers that the node runs.
#[must_use]
pub fn real_brokers() -> NodeFactory {
    NodeFactory::new(|seat, identity, now| {
        let validator = identity.seed[0].is_multiple_of(2).then(Validator::default);
        let frames = Capacity::ConnectionFrames;
        let has_small_connections =
            frames.size_within(seat.config.planted, usize::MAX) < usize::MAX;
        Box::new(RealBroker {
            broker: Broker::new(seat.config.clone(), identity, now),
            sockets: Sockets::new(&seat.config),
            stalled: Vec::new(),
            ended: has_small_connections.then(BTreeMap::new),
            validator,
            store_requests: VecDeque::new(),
            now,
        })
    })
}

struct RealBroker {
    broker: Broker,
    sockets: Sockets,
    /// The connections that the last sweep has yet to close.
    stalled: Vec<ConnectionId>,
    /// If set, a close first looks like the end of a stream, as it does to a node. These are the times at which the connections
    /// then fail. It is set where few pending requests fill a connection, so that the two meet.
    ended: Option<BTreeMap<ConnectionId, Instant>>,
    /// Half of the processes prevalidate Produce requests, as a node's I/O threads do. The network delays and reorders those
    /// inputs as it does all frames.
    validator: Option<Validator>,
    /// These follow all other effects of a step.
    store_requests: VecDeque<StoreRequest>,
    /// The time of the last call.
    now: Now,
}

impl RealBroker {
    fn feed(&mut self, call: Call) {
        let call = self.as_a_node_reports(call);
        self.broker.call(self.now, call);
    }

    /// Turns a close into the end of a stream, and a Produce request into a checked one, where this process does so.
    fn as_a_node_reports(&mut self, call: Call) -> Call {
        if let (&Call::Closed { connection }, Some(ended)) = (&call, &mut self.ended)
            && !connection.is_dialled()
        {
            ended.insert(connection, self.now.instant.plus_millis(ENDED_MS));
            return Call::EndOfStream { connection };
        }

        if let (Some((connection, bytes)), Some(validator)) = (call.frame(), &mut self.validator)
            && !connection.is_dialled()
            && let Some(mut frame) = CheckedFrame::decode_all(bytes).map(Box::new)
        {
            frame.prevalidate(validator, usize::MAX);
            return Call::CheckedFrame { connection, frame };
        }
        call
    }

    /// Takes the next effect other than a store request. Once the broker has none, it gets the calls that the sockets held back.
    fn poll_local_effect(&mut self) -> Option<Effect> {
        loop {
            match self.broker.poll_effect() {
                Some(Effect::Store(request)) => self.store_requests.push_back(request),
                Some(effect) => {
                    self.on_effect(&effect);
                    return Some(effect);
                }
                None if let Some(connection) = self.stalled.pop() => {
                    let effect = Effect::Close { connection };
                    self.on_effect(&effect);
                    self.broker.call(self.now, Call::Closed { connection });
                    return Some(effect);
                }
                None => {
                    let call = self
                        .sockets
                        .poll_call(self.broker.pending_produce_bytes())?;
                    self.feed(call);
                }
            }
        }
    }

    fn on_effect(&mut self, effect: &Effect) {
        self.sockets.on_effect(self.now.instant, effect);
        if let Effect::Close { connection } = effect {
            self.stalled.retain(|other| other != connection);
            if let Some(ended) = &mut self.ended {
                ended.remove(connection);
            }
        }
    }
}

impl fmt::Debug for RealBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Today")
    }
}

impl Node for RealBroker {
    fn call(&mut self, now: Now, call: Call) {
        self.now = now;
        if matches!(call, Call::Timeout) {
            self.stalled = self.sockets.sweep(now, &mut self.broker);
            let ended = self.ended.iter().flatten();
            let failed = ended.filter(|(_, at)| **at <= now.instant);
            self.stalled
                .extend(failed.map(|(connection, _)| *connection));
        }

        let produce_bytes = self.broker.pending_produce_bytes();
        if let Some(call) = self.sockets.receive(call, produce_bytes) {
            self.feed(call);
        }
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        self.poll_local_effect()
            .or_else(|| self.store_requests.pop_front().map(Effect::Store))
    }

    fn conditions(&self) -> Vec<Condition> {
        self.broker.conditions()
    }

    fn on_frame_part(&mut self, now: Now, part: FramePart) {
        self.now = now;
        self.sockets.on_part(now.instant, part);
    }

    fn on_send_progress(&mut self, now: Now, connection: ConnectionId) {
        self.sockets.on_send_progress(now.instant, connection);
    }

    fn compare_with_replay(&mut self, perform: &mut Perform<'_>) -> Vec<Comparison> {
        self.broker.compare_with_replay(perform)
    }

    fn replica_producers(&self) -> Vec<ReplicaProducers> {
        self.broker.replica_producers()
    }

    fn fetch_reads(&self) -> FetchReads {
        self.broker.fetch_reads()
    }

    fn client_memory(&self) -> usize {
        self.sockets.buffered_bytes() + self.broker.client_bytes()
    }

    fn deadline(&self) -> Option<Instant> {
        let deadlines = [self.broker.deadline(), self.sockets.deadline()];
        let ended = self.ended.iter().flatten().map(|(_, at)| *at);
        deadlines.into_iter().flatten().chain(ended).min()
    }

    fn probe(&self, probe: &mut Probe) {
        let seen = self.broker.probe();
        probe.committed_metadata = seen.quorum.committed;
        probe.quorum = quorum(&seen.quorum);
        probe.voter_ends = seen.voter_ends;
        probe.partitions.clear();
        probe.assigned.clear();
        for partition in seen.partitions {
            // A new partition may have its name by now.
            if partition.state == PartitionState::Deleted {
                continue;
            }
            probe.assigned.push(AssignmentProbe {
                partition: partition.name.clone(),
                topic_id: partition.topic_id,
                partition_epoch: partition.partition_epoch,
                epoch: partition.assigned_epoch,
                isr: partition.isr.clone(),
            });
            let offline = match partition.state {
                PartitionState::Open if partition.is_truncating => continue,
                PartitionState::Open => false,
                PartitionState::Offline(_) => true,
                PartitionState::Closed | PartitionState::Opening | PartitionState::Deleted => {
                    continue;
                }
            };
            probe.partitions.push(PartitionProbe {
                partition: partition.name,
                topic_id: partition.topic_id,
                partition_ref: None,
                start: partition.start,
                end: partition.end,
                written: partition.written,
                flushed: partition.flushed,
                high_watermark: partition.high_watermark,
                leader_epoch: partition.leader_epoch.unwrap_or(partition.assigned_epoch),
                leads: partition.leader_epoch.is_some(),
                leader: partition.leader,
                partition_epoch: partition.partition_epoch,
                isr: partition.isr,
                maximal_isr: partition.maximal_isr,
                is_isr_changing: partition.is_isr_changing,
                follower_ends: partition.follower_ends,
                epochs: partition.epochs,
                offline,
                durable: partition.flush_policy == FlushPolicy::Durable,
            });
        }
    }

    fn state_hash(&self) -> u64 {
        self.broker.state_hash()
    }
}

fn quorum(seen: &broker::QuorumProbe) -> QuorumProbe {
    QuorumProbe {
        epoch: seen.epoch,
        leader: seen.leader,
        voted_epoch: seen.voted_epoch,
        voted: seen.voted,
        snapshot: seen.snapshot,
        log_start: seen.log_start,
        log_end: seen.log_end,
        flushed: seen.flushed,
    }
}
