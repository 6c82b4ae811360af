//! Tells a mirror's leader when the syncer has stored group offsets that it read after a moment on the leader's clock.
//!
//! The age of the offsets cannot show this: it is too low if the syncer's clock has stood still, as in a paused virtual machine.
//! The order of messages can. If the syncer responds that it has begun reading 7, then its reading 8 begins after the request.

use crate::{ids::NodeId, protocol::private::linking::Readings, time::Instant};

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    call: u64,
    syncer: NodeId,
    sent_at: Instant,
}

/// The syncer's readings above `begun` began after the request.
#[derive(Clone, Copy, Debug)]
struct Completed {
    request: Request,
    begun: u64,
}

#[derive(Debug, Default)]
pub(super) struct OffsetsPoll {
    in_flight: Option<Request>,
    last_sent_at: Instant,
    /// The request that waits for a later reading to be stored.
    waiting: Option<Completed>,
}

impl OffsetsPoll {
    pub(super) fn is_due(&self, now: Instant, pause_ms: u64) -> bool {
        self.in_flight.is_none() && self.last_sent_at.plus_millis(pause_ms) <= now
    }

    pub(super) fn on_sent(&mut self, now: Instant, syncer: NodeId, call: u64) {
        assert!(self.in_flight.is_none(), "responses must come in order");
        self.last_sent_at = now;
        self.in_flight = Some(Request {
            call,
            syncer,
            sent_at: now,
        });
    }

    /// Ends the call, if it is this poll's.
    pub(super) fn take_request(&mut self, call: u64) -> Option<Request> {
        self.in_flight.take_if(|request| request.call == call)
    }

    /// Returns a time after which the stored offsets were read, if the response proves a new one.
    pub(super) fn on_response(&mut self, request: Request, readings: Readings) -> Option<Instant> {
        let Readings { begun, stored } = readings;
        // Two brokers' numbers do not compare. A restarted syncer counts from 1 again, but all its readings began after the request.
        self.waiting
            .take_if(|earlier| earlier.request.syncer != request.syncer);
        let passed = self.waiting.take_if(|earlier| stored > earlier.begun);
        // An earlier request stays while a reading that can pass it is under way, or a busy syncer would never pass one.
        if self.waiting.is_none_or(|earlier| begun <= earlier.begun) {
            self.waiting = Some(Completed { request, begun });
        }
        passed.map(|earlier| earlier.request.sent_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks at a second, and returns the second after which the response proves the offsets were read.
    fn request(
        poll: &mut OffsetsPoll,
        second: u64,
        syncer: i32,
        begun: u64,
        stored: u64,
    ) -> Option<u64> {
        let now = Instant::ORIGIN.plus_millis(1_000 * second);
        assert!(poll.is_due(now, 1_000));
        poll.on_sent(now, NodeId(syncer), second);
        assert!(!poll.is_due(now.plus_millis(5_000), 1_000));
        assert!(poll.take_request(second + 1).is_none());
        let request = poll.take_request(second).unwrap();
        let time = poll.on_response(request, Readings { begun, stored })?;
        Some(time.since(Instant::ORIGIN).as_secs())
    }

    #[test]
    fn only_a_reading_that_begins_after_a_request_passes_it() {
        let poll = &mut OffsetsPoll::default();
        assert_eq!(request(poll, 1, 1, 7, 6), None);
        assert_eq!(request(poll, 2, 1, 7, 7), None, "7 began before");
        assert_eq!(request(poll, 3, 1, 8, 7), None);
        assert_eq!(request(poll, 4, 1, 8, 8), Some(2));
        assert_eq!(request(poll, 5, 1, 8, 8), None);
        assert_eq!(request(poll, 6, 1, 9, 9), Some(5));
    }

    #[test]
    fn syncer_that_is_always_reading_still_passes_requests() {
        let poll = &mut OffsetsPoll::default();
        let responses = [1, 2, 3, 4, 5].map(|step| request(poll, step, 1, step, step - 1));
        assert_eq!(responses, [None, None, Some(1), None, Some(3)]);
    }

    #[test]
    fn another_or_a_restarted_syncer_is_asked_anew() {
        let poll = &mut OffsetsPoll::default();
        assert_eq!(request(poll, 1, 1, 7, 7), None);
        assert_eq!(request(poll, 2, 2, 90, 90), None, "90 may be older");
        assert_eq!(request(poll, 3, 2, 1, 0), None);
        assert_eq!(request(poll, 4, 2, 2, 2), Some(3));
    }
}
