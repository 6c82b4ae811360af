//! The traffic of the busiest topics and partitions.

use super::ranking::{Handle, Ranking};
use crate::{
    ids::{TopicName, TopicPartition, Uuid},
    protocol::private::{Ranked, Traffic},
    replication::{Partitions, SlotId},
};

#[derive(Clone, Copy, Debug)]
pub(in crate::frontend) enum Flow {
    Produced,
    Consumed,
    Replicated,
}

#[derive(Debug, Default)]
pub(in crate::frontend) struct TopicUsage {
    topics: Ranking<TopicName>,
    partitions: Ranking<TopicPartition>,
    /// By slot.
    handles: Vec<Handles>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Handles {
    /// Another partition may take over the slot.
    owner: (Uuid, i32),
    topic: Handle,
    partition: Handle,
    /// What clients have written and read since the last survey.
    client_bytes: u64,
}

impl TopicUsage {
    /// Counts `bytes` of batches that span `records` offsets.
    pub(in crate::frontend) fn count(
        &mut self,
        partitions: &Partitions,
        slot: SlotId,
        flow: Flow,
        (bytes, records): (usize, i64),
    ) {
        let Some(partition) = partitions.get(slot).filter(|_| bytes > 0) else {
            return;
        };
        let (bytes, records) = (bytes as u64, records.max(0).cast_unsigned());
        let add = |traffic: &mut Traffic| match flow {
            Flow::Produced => {
                traffic.bytes_in += bytes;
                traffic.records_in += records;
            }
            Flow::Consumed => {
                traffic.bytes_out += bytes;
                traffic.records_out += records;
            }
            Flow::Replicated => traffic.replication_bytes_out += bytes,
        };

        if self.handles.len() <= slot.as_usize() {
            self.handles.resize(slot.as_usize() + 1, Handles::default());
        }
        let (handles, name) = (&mut self.handles[slot.as_usize()], partition.name());
        let owner = (partition.topic_id(), name.partition);
        if handles.owner != owner {
            *handles = Handles {
                owner,
                ..Handles::default()
            };
        }

        if !matches!(flow, Flow::Replicated) {
            handles.client_bytes += bytes;
        }
        add(self.topics.count(&mut handles.topic, &name.topic, bytes));
        add(self.partitions.count(&mut handles.partition, name, bytes));
    }

    pub(super) fn take_client_bytes(&mut self, slot: SlotId) -> u64 {
        let handles = self.handles.get_mut(slot.as_usize());
        handles.map_or(0, |it| std::mem::take(&mut it.client_bytes))
    }

    pub(super) fn decay(&mut self) {
        self.topics.decay();
        self.partitions.decay();
    }

    pub(super) fn topics(&self) -> Ranked<TopicName> {
        self.topics.report(TopicName::clone)
    }

    pub(super) fn partitions(&self) -> Ranked<(TopicName, i32)> {
        (self.partitions).report(|it| (it.topic.clone(), it.partition))
    }
}
