//! Adapts this source tree's broker to the simulator's `Node` trait.

use std::fmt;

use seedlog_core::{
    batch::Validator,
    broker::{self, Broker, CompressedProduce, Input, Output},
    protocol::health::Condition,
    remote::{StoreRequest, StoreResult},
    replication::{FlushPolicy, PartitionState},
    time::{Instant, Now},
};

use crate::node::{AssignmentProbe, Node, PartitionProbe, Probe, QuorumProbe, Release};

/// The release built from this source tree.
#[must_use]
pub fn today() -> Release {
    Release::new("today", |seat, identity, now| {
        let validator = identity.seed[0].is_multiple_of(2).then(Validator::default);
        Box::new(Today(
            Broker::new(seat.config.clone(), identity, now),
            validator,
        ))
    })
}

/// Half of the processes prevalidate Produce requests, as a node's I/O threads do. The network delays and reorders those inputs
/// as it does all frames.
struct Today(Broker, Option<Validator>);

impl fmt::Debug for Today {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Today")
    }
}

impl Node for Today {
    fn handle(&mut self, now: Now, input: Input) {
        if let (Input::Frame { connection, bytes }, Some(validator)) = (&input, &mut self.1)
            && !connection.is_dialled()
            && let Some(mut request) = CompressedProduce::decode(bytes, 0)
        {
            request.prevalidate(validator, usize::MAX);
            return self.0.handle_prevalidated(now, *connection, request);
        }
        self.0.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.0.poll_output()
    }

    fn conditions(&self) -> Vec<Condition> {
        self.0.conditions()
    }

    fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.0.poll_store_request()
    }

    fn on_store_result(&mut self, now: Now, id: u64, result: &StoreResult) {
        self.0.on_store_result(now, id, result);
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }

    fn probe(&self, probe: &mut Probe) {
        let seen = self.0.probe();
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
                PartitionState::Open if partition.is_cutting => continue,
                PartitionState::Open => false,
                PartitionState::Offline(_) => true,
                PartitionState::Closed | PartitionState::Opening | PartitionState::Deleted => {
                    continue;
                }
            };
            probe.partitions.push(PartitionProbe {
                partition: partition.name,
                topic_id: partition.topic_id,
                place: None,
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
                durable: partition.rule == FlushPolicy::Durable,
            });
        }
    }

    fn state_hash(&self) -> u64 {
        self.0.state_hash()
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
