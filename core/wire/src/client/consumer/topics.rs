//! Detects topics that are deleted or recreated while being consumed, which invalidates their positions.

use super::{ConsumeFault, Consumer, ConsumerEvent, Position};
use crate::{
    client::TopicMetadata,
    ids::{TopicName, Uuid},
    protocol::ErrorCode,
    time::Instant,
};

/// How long metadata must report a topic as missing. A lagging broker reports new topics as missing too.
const GONE_MS: u64 = 3_000;

/// The identity of a topic when it was first seen.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicIdentity {
    /// Zero if the broker is too old to report topic ids.
    id: Uuid,
    /// When metadata first reported the topic as missing or recreated.
    gone_since: Option<Instant>,
}

impl TopicIdentity {
    /// Returns whether `known` describes this topic; `None` if it is inconclusive.
    fn is(&self, known: &TopicMetadata) -> Option<bool> {
        match known.error {
            ErrorCode::None if self.id == Uuid::ZERO || known.id == Uuid::ZERO => Some(true),
            ErrorCode::None => Some(self.id == known.id),
            ErrorCode::UnknownTopicOrPartition => Some(false),
            _ => None,
        }
    }
}

impl Consumer {
    /// Returns whether a previously seen topic is now missing or recreated.
    #[must_use]
    pub fn is_gone(&self, topic: &TopicName) -> bool {
        let found = self.found.get(topic);
        found.is_some_and(|found| found.gone_since.is_some())
    }

    /// Stops reading topics whose deletion is confirmed.
    pub(super) fn watch_topics(&mut self, now: Instant) {
        let mut deleted = Vec::new();
        for (name, known) in &self.network.cluster.topics {
            let Some(found) = self.found.get_mut(name) else {
                if known.error == ErrorCode::None {
                    let found = TopicIdentity {
                        id: known.id,
                        gone_since: None,
                    };
                    self.found.insert(name.clone(), found);
                }
                continue;
            };
            match found.is(known) {
                Some(true) => found.gone_since = None,
                Some(false) => {
                    let since = *found.gone_since.get_or_insert(now);
                    if since.plus_millis(GONE_MS) <= now {
                        deleted.push(name.clone());
                    }
                    // Keep refreshing until the deletion is confirmed and buffered records are delivered.
                    self.network.refresh.request();
                }
                None => {}
            }
        }
        for topic in deleted {
            self.stop_deleted(&topic);
        }
    }

    fn stop_deleted(&mut self, topic: &TopicName) {
        let mut is_drained = true;
        let assigned = self.assigned.iter_mut();
        for (partition, assigned) in assigned.filter(|(partition, _)| partition.topic == *topic) {
            let offset = match assigned.position {
                Position::Stopped => continue,
                Position::At(offset) => Some(offset),
                Position::Unknown(_) => None,
            };
            if assigned.buffered {
                is_drained = false;
                continue;
            }
            assigned.position = Position::Stopped;
            // Invalidate in-flight responses.
            self.next_generation += 1;
            assigned.generation = self.next_generation;
            self.events.push_back(ConsumerEvent::Stopped {
                partition: partition.clone(),
                offset,
                fault: ConsumeFault::Deleted,
            });
        }
        // A later assignment reads whichever topic has the name then.
        if is_drained {
            self.found.remove(topic);
        }
    }
}
