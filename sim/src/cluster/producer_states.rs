//! ProducerAgreement: each in-sync follower knows the last committed batch of each idempotent producer, as its leader does.
//!
//! Any of them may lead next, and would otherwise store that batch again when its producer retries. MemoryReplay cannot tell, since
//! a replica's own disk may lack the state too.

use seedlog_core::replay_check::ReplicaProducers;

use super::Cluster;
use crate::time::SimTime;

const NAME: &str = "ProducerAgreement";

impl Cluster {
    /// Compares the partitions that a node leads with their followers.
    pub(super) fn compare_producers(&mut self, leader: usize) {
        if !self.checkers.is_checking(NAME) || self.may_forget_producers() {
            return;
        }
        let mut led = self.replica_producers(leader);
        led.retain(|it| it.led_isr.len() > 1 && !it.last_batches.is_empty());

        for node in (0..self.hosts.len()).filter(|it| *it != leader && !led.is_empty()) {
            let (id, replicas) = (self.hosts[node].seat.id, self.replica_producers(node));
            for ours in led.iter().filter(|it| it.led_isr.contains(&id)) {
                let follower = replicas.iter().find(|it| is_same_epoch(it, ours));
                if let Some(seen) = follower.and_then(|it| missing_batch(it, ours)) {
                    let seen = format!("broker {} {}: {seen}", node + 1, ours.partition);
                    return self.fail(NAME, "every ISR member can recognise a retry", seen);
                }
            }
        }
    }

    fn replica_producers(&self, node: usize) -> Vec<ReplicaProducers> {
        let machine = self.hosts[node].machine.as_ref();
        let machine = machine.filter(|_| self.has_sound_disk(node));
        machine.map_or_else(Vec::new, |it| it.replica_producers())
    }

    /// Each replica expires producers at its own time.
    fn may_forget_producers(&self) -> bool {
        let health = &self.checkers.model().health;
        let limit_ms = health.longest("producer.id.expiration.ms", 86_400_000);
        health
            .clocks
            .may_expire(SimTime::START, self.now(), limit_ms)
    }
}

fn is_same_epoch(one: &ReplicaProducers, other: &ReplicaProducers) -> bool {
    let key = |it: &ReplicaProducers| (it.topic_id, it.partition.partition, it.partition_epoch);
    key(one) == key(other)
}

/// A producer is promised nothing once its batches are deleted. Above its high watermark, a follower may have other batches.
fn missing_batch(follower: &ReplicaProducers, leader: &ReplicaProducers) -> Option<String> {
    leader.last_batches.iter().find_map(|(id, batch)| {
        let is_committed = [follower, leader].iter().all(|it| it.committed.contains(&batch.1));
        let known = follower.last_batches.get(id);
        (is_committed && known < Some(batch))
            .then(|| format!("the epoch and last offset of producer {id} are {known:?}, and {batch:?} on the leader"))
    })
}
