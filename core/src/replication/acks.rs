//! Holds Produce requests until their `acks` condition is met, like Kafka's produce purgatory.

use std::collections::VecDeque;

use crate::ids::Offset;

/// Identifies one partition of a waiting Produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AckToken {
    /// The caller's id for the request.
    pub request: u64,
    /// The topic's index in the request.
    pub topic: u32,
    /// The partition's index within that topic's entry.
    pub partition: u32,
}

/// The condition for acknowledging an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// acks=0: no response.
    None,
    /// acks=1: the leader has stored the batch as its flush policy requires.
    Leader,
    /// A coordinator's append. It completes like acks=1, but promises nothing: its responses wait for the high watermark.
    Coordinator,
    /// acks=-1: the high watermark has passed it.
    All,
}

impl Acks {
    /// Parses the `acks` field of a Produce request.
    #[must_use]
    pub const fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// The offsets and timestamp assigned to an accepted append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The time the broker stamped, -1 with CreateTime.
    pub log_append_time: i64,
}

/// Waiting appends of one partition, in offset order.
#[derive(Debug, Default)]
pub(crate) struct ParkedAcks {
    leader: VecDeque<(Accepted, AckToken)>,
    all: VecDeque<(Accepted, AckToken)>,
}

impl ParkedAcks {
    /// Parks an append; nothing happens for acks=0.
    pub(crate) fn park(&mut self, acks: Acks, accepted: Accepted, token: AckToken) {
        let queue = match acks {
            Acks::None => return,
            Acks::Leader | Acks::Coordinator => &mut self.leader,
            Acks::All => &mut self.all,
        };
        if queue
            .back()
            .is_none_or(|(last, _)| last.last_offset <= accepted.last_offset)
        {
            return queue.push_back((accepted, token));
        }
        // A duplicate waits for its original's offset, which may precede other waiters.
        let at = queue.partition_point(|(other, _)| other.last_offset <= accepted.last_offset);
        queue.insert(at, (accepted, token));
    }

    /// Takes the oldest append that can be acknowledged. The leader has stored all records below `stored_end`.
    pub(crate) fn pop_done(
        &mut self,
        stored_end: Offset,
        high_watermark: Offset,
    ) -> Option<(Accepted, AckToken)> {
        let pop = |queue: &mut VecDeque<(Accepted, AckToken)>, up_to: Offset| {
            queue
                .front()
                .is_some_and(|(accepted, _)| accepted.last_offset < up_to)
                .then(|| queue.pop_front())?
        };
        pop(&mut self.leader, stored_end).or_else(|| pop(&mut self.all, high_watermark))
    }

    /// Takes the newest append with a record at or above `offset`, so that the caller can fail it.
    pub(crate) fn pop_undone(&mut self, offset: Offset) -> Option<AckToken> {
        let pop = |queue: &mut VecDeque<(Accepted, AckToken)>| {
            queue
                .back()
                .is_some_and(|(accepted, _)| accepted.last_offset >= offset)
                .then(|| queue.pop_back())?
        };
        pop(&mut self.leader)
            .or_else(|| pop(&mut self.all))
            .map(|(_, token)| token)
    }

    /// Returns how many appends wait.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.leader.len() + self.all.len()
    }

    /// Returns whether no append waits.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(base_offset: Offset, last_offset: Offset) -> Accepted {
        Accepted {
            base_offset,
            last_offset,
            log_append_time: -1,
        }
    }

    fn token(request: u64) -> AckToken {
        AckToken {
            request,
            topic: 0,
            partition: 0,
        }
    }

    #[test]
    fn leader_acks_follow_the_local_log_and_all_acks_the_high_watermark() {
        let mut parked = ParkedAcks::default();
        parked.park(Acks::Leader, accepted(0, 4), token(1));
        parked.park(Acks::All, accepted(5, 9), token(2));
        parked.park(Acks::None, accepted(10, 10), token(3));
        assert_eq!(parked.len(), 2);
        assert_eq!(
            parked.pop_done(4, 0),
            None,
            "offset 4 itself does not count yet"
        );
        assert_eq!(parked.pop_done(11, 5), Some((accepted(0, 4), token(1))));
        assert_eq!(parked.pop_done(11, 9), None);
        assert_eq!(parked.pop_done(11, 10), Some((accepted(5, 9), token(2))));
        assert!(parked.is_empty());
    }

    #[test]
    fn undone_appends_come_back_and_older_ones_stay() {
        let mut parked = ParkedAcks::default();
        parked.park(Acks::Leader, accepted(0, 4), token(1));
        parked.park(Acks::Leader, accepted(5, 9), token(2));
        parked.park(Acks::All, accepted(10, 12), token(3));
        assert_eq!(parked.pop_undone(5), Some(token(2)));
        assert_eq!(parked.pop_undone(5), Some(token(3)));
        assert_eq!(parked.pop_undone(5), None);
        assert_eq!(parked.len(), 1);
    }

    #[test]
    fn retries_are_acknowledged_after_their_original_and_before_later_appends() {
        let mut parked = ParkedAcks::default();
        for (request, offset) in (1..).zip([0, 1, 2, 1, 2]) {
            parked.park(Acks::All, accepted(offset, offset), token(request));
        }
        let done = std::iter::from_fn(|| parked.pop_done(3, 3));
        assert_eq!(Vec::from_iter(done.map(|it| it.1.request)), [1, 2, 4, 3, 5]);
    }
}
