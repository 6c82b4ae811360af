//! A consumer's partitions as the application sees them, and their messages that it has not received yet.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use seedlog_wire::{
    client::ConsumeFault,
    ids::{Offset, TopicPartition},
};

use crate::{
    Message,
    record::{Ownership, list},
};

/// How much the application knows of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its assignment is not reported yet.
    Assigned,
    Active,
    /// Its revocation is not reported yet.
    Revoked,
    /// It is released at the next call that receives.
    Releasing,
}

pub(super) struct Partition {
    pub(super) stage: Stage,
    /// `None` without a group.
    pub(super) ownership: Option<Arc<Ownership>>,
    /// The offset after the last fetched record, once it is known.
    pub(super) position: Option<Offset>,
    /// The offset that `auto.offset.reset` chose.
    pub(super) reset_offset: Option<Offset>,
    /// The position is being looked up for a seek.
    pub(super) is_seeking: bool,
    pub(super) is_paused: bool,
    /// Returned once the buffer is empty.
    pub(super) fault: Option<ConsumeFault>,
}

impl Partition {
    pub(super) const fn new(ownership: Option<Arc<Ownership>>, position: Option<Offset>) -> Self {
        Self {
            stage: Stage::Assigned,
            ownership,
            position,
            reset_offset: None,
            is_seeking: false,
            is_paused: false,
            fault: None,
        }
    }
}

#[derive(Default)]
pub(super) struct Assignment {
    pub(super) partitions: BTreeMap<TopicPartition, Partition>,
    /// Some partition may have a stage or a fault to report. It spares a scan of all partitions for each message.
    pub(super) has_changes: bool,
    buffer: VecDeque<Message>,
    buffer_bytes: usize,
}

impl Assignment {
    pub(super) fn push(&mut self, message: Message) {
        self.buffer_bytes += message.size();
        self.buffer.push_back(message);
    }

    pub(super) fn take(&mut self, max: usize) -> Vec<Message> {
        let messages: Vec<Message> = self.buffer.drain(..max.min(self.buffer.len())).collect();
        self.buffer_bytes -= messages.iter().map(Message::size).sum::<usize>();
        messages
    }

    /// Drops the buffered messages of a partition, and returns the offset of the first.
    pub(super) fn discard(&mut self, partition: &TopicPartition) -> Option<Offset> {
        let mut first = None;
        self.buffer.retain(|message| {
            let is_dropped =
                message.partition == partition.partition && message.topic == partition.topic;
            if is_dropped {
                first.get_or_insert(message.offset);
                self.buffer_bytes -= message.size();
            }
            !is_dropped
        });
        first
    }

    pub(super) fn revoke(&mut self, is_revoked: impl Fn(&TopicPartition) -> bool) {
        let revoked: Vec<TopicPartition> = self
            .partitions
            .iter_mut()
            .filter(|(name, _)| is_revoked(name))
            .map(|(name, partition)| {
                partition.fault = None;
                partition.stage = match partition.stage {
                    Stage::Active | Stage::Revoked => Stage::Revoked,
                    Stage::Assigned | Stage::Releasing => Stage::Releasing,
                };
                name.clone()
            })
            .collect();
        for name in &revoked {
            self.discard(name);
        }
        self.has_changes = true;
    }

    /// Moves the partitions of one stage to another, and returns them if there are any.
    pub(super) fn advance(&mut self, from: Stage, to: Stage) -> Option<Vec<TopicPartition>> {
        let mut moved = Vec::new();
        for (name, partition) in &mut self.partitions {
            if partition.stage == from {
                partition.stage = to;
                moved.push(name.clone());
            }
        }
        (!moved.is_empty()).then_some(moved)
    }

    /// A paused partition reports its fault once it is resumed.
    pub(super) fn fault(&self) -> Option<(&TopicPartition, ConsumeFault)> {
        if !self.has_changes {
            return None;
        }
        self.partitions
            .iter()
            .filter(|(_, partition)| !partition.is_paused)
            .find_map(|(name, partition)| Some((name, partition.fault?)))
    }

    pub(super) fn holds_at_least(&self, messages: usize, bytes: usize) -> bool {
        self.buffer.len() >= messages || self.buffer_bytes >= bytes
    }

    pub(super) fn describe(&self) -> String {
        list(self.partitions.iter().map(|(name, partition)| {
            let position = partition.position.map(|offset| format!("@{offset}"));
            let paused = if partition.is_paused { " paused" } else { "" };
            format!("{name}{}{paused}", position.unwrap_or_default())
        }))
    }
}
