//! One client connection: it reconnects, matches responses to requests in order, and enforces request timeouts.

use std::collections::VecDeque;

use bytes::Bytes;
use seedlog_core::time::{Instant, Now};

use super::router::links_of;
use crate::{
    client::{ClientInput, ClientLink, ClientOutput},
    history::Note,
    random::Stream,
};

/// A connection to one node; `T` is the context of a request.
#[derive(Debug)]
pub(super) struct Session<T> {
    node: usize,
    link: Option<ClientLink>,
    open: bool,
    connected: Instant,
    last_response: Instant,
    /// The connect timeout, or the end of the reconnect backoff.
    turn: Instant,
    next_link: u32,
    next_correlation: i32,
    in_flight: VecDeque<Request<T>>,
    out: VecDeque<ClientOutput>,
    failures: u32,
    begun: bool,
    /// The number of disconnects and failed connects.
    losses: u64,
}

#[derive(Debug)]
struct Request<T> {
    correlation: i32,
    purpose: T,
    sent: Instant,
    deadline: Instant,
}

#[derive(Debug)]
pub(super) enum SessionEvent<T> {
    /// Requests can be sent.
    Open,
    Response(T, Bytes),
    /// The connection was lost, so the request may or may not have been executed.
    Lost(T),
}

impl<T: std::fmt::Debug> Session<T> {
    pub(super) fn new(node: usize) -> Self {
        Self {
            node,
            link: None,
            open: false,
            connected: Instant::ORIGIN,
            last_response: Instant::ORIGIN,
            turn: Instant::ORIGIN,
            next_link: links_of(node),
            next_correlation: 0,
            in_flight: VecDeque::new(),
            out: VecDeque::new(),
            failures: 0,
            begun: false,
            losses: 0,
        }
    }

    /// Leaves so many link numbers to another session with the same node.
    pub(super) const fn skip_links(&mut self, count: u32) {
        self.next_link += count;
    }

    pub(super) const fn link(&self) -> Option<ClientLink> {
        self.link
    }

    pub(super) const fn is_open(&self) -> bool {
        self.open
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.begun
    }

    pub(super) const fn losses(&self) -> u64 {
        self.losses
    }

    /// Dials, and dials again after each loss from now on.
    pub(super) fn begin(&mut self, now: Now) {
        self.begun = true;
        self.dial(now);
    }

    /// Closes the connection for good.
    pub(super) fn end(&mut self) {
        self.out.extend(self.link.take().map(ClientOutput::Close));
        self.open = false;
        self.begun = false;
    }

    fn note(&mut self, note: Note) {
        self.out.push_back(ClientOutput::Note(note));
    }

    pub(super) fn poll_output(&mut self) -> Option<ClientOutput> {
        self.out.pop_front()
    }

    /// Sends the request that `frame` encodes with a correlation id. `purpose` is `None` if no response is expected.
    pub(super) fn send(
        &mut self,
        now: Now,
        limit_ms: u64,
        purpose: Option<T>,
        frame: impl FnOnce(i32) -> Bytes,
    ) {
        let Some(link) = self.link.filter(|_| self.open) else {
            return;
        };
        self.next_correlation = self.next_correlation.wrapping_add(1);
        let frame = frame(self.next_correlation);
        if let Some(purpose) = purpose {
            self.in_flight.push_back(Request {
                correlation: self.next_correlation,
                purpose,
                sent: now.instant,
                deadline: now.instant.plus_millis(limit_ms),
            });
        }
        self.out.push_back(ClientOutput::Send(link, frame));
    }

    pub(super) fn handle(
        &mut self,
        now: Now,
        input: ClientInput,
        stream: &mut Stream,
    ) -> Vec<SessionEvent<T>> {
        match input {
            ClientInput::Opened(link) if Some(link) == self.link => {
                self.open = true;
                self.connected = now.instant;
                self.failures = 0;
                vec![SessionEvent::Open]
            }
            ClientInput::Frame(link, bytes) if Some(link) == self.link => {
                self.response(now, bytes, stream)
            }
            ClientInput::Closed(link) if Some(link) == self.link => self.lose(now, stream),
            ClientInput::Timeout => self.time_out(now, stream),
            ClientInput::Start
            | ClientInput::Opened(_)
            | ClientInput::Frame(..)
            | ClientInput::Closed(_)
            | ClientInput::Rest(_)
            | ClientInput::WindDown => Vec::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let request = self.in_flight.iter().map(|request| request.deadline).min();
        let turn = (self.begun && !self.open).then_some(self.turn);
        request.into_iter().chain(turn).min()
    }

    /// Closes the connection and dials again after a while.
    fn lose(&mut self, now: Now, stream: &mut Stream) -> Vec<SessionEvent<T>> {
        if let Some(link) = self.link.take() {
            self.out.push_back(ClientOutput::Close(link));
        }
        self.open = false;
        self.losses += 1;
        self.failures = (self.failures + 1).min(6);
        let backoff = stream.within(20..=60) << self.failures.saturating_sub(1);
        self.turn = now.instant.plus_millis(backoff);
        let lost = std::mem::take(&mut self.in_flight);
        lost.into_iter()
            .map(|request| SessionEvent::Lost(request.purpose))
            .collect()
    }

    fn dial(&mut self, now: Now) {
        self.next_link += 1;
        let link = ClientLink(self.next_link);
        self.link = Some(link);
        self.open = false;
        self.turn = now.instant.plus_millis(DIAL_LIMIT_MS);
        self.out.push_back(ClientOutput::Dial(link, self.node));
    }

    fn response(&mut self, now: Now, bytes: Bytes, stream: &mut Stream) -> Vec<SessionEvent<T>> {
        let correlation = bytes.first_chunk().map(|id| i32::from_be_bytes(*id));
        let expected = self.in_flight.front().map(|request| request.correlation);
        if correlation.is_none() || correlation != expected {
            let what = format!("correlation id {correlation:?} where {expected:?} was due");
            self.note(Note::Garbled { what });
            return self.lose(now, stream);
        }
        self.last_response = now.instant;
        let request = self.in_flight.pop_front();
        request
            .map(|request| SessionEvent::Response(request.purpose, bytes))
            .into_iter()
            .collect()
    }

    fn time_out(&mut self, now: Now, stream: &mut Stream) -> Vec<SessionEvent<T>> {
        if !self.open {
            if self.turn > now.instant {
                return Vec::new();
            }
            if self.link.is_some() {
                return self.lose(now, stream);
            }
            self.dial(now);
            return Vec::new();
        }
        let overdue = self
            .in_flight
            .iter()
            .find(|request| request.deadline <= now.instant);
        let Some(overdue) = overdue else {
            return Vec::new();
        };
        // A broker may handle a connection's requests one at a time, so a request that was queued has not had its time.
        if self.last_response > overdue.sent.plus_millis(QUEUE_SLACK_MS) {
            return self.lose(now, stream);
        }
        let what = format!("no answer to {:?}", overdue.purpose);
        let sent = overdue.sent.as_nanos();
        let connected = self.connected.as_nanos();
        let node = self.node;
        self.note(Note::Overdue {
            what,
            node,
            connected,
            requested: sent,
        });
        self.lose(now, stream)
    }
}

const DIAL_LIMIT_MS: u64 = 3_000;
/// The time behind earlier requests that a request's limit allows for.
const QUEUE_SLACK_MS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use seedlog_core::time::Timestamp;

    use super::*;
    use crate::random::Streams;

    /// Cluster seed 0xb4116.
    #[test]
    fn request_is_overdue_unless_it_spent_its_limit_behind_another() {
        let at = |millis| Now {
            instant: Instant::ORIGIN.plus_millis(millis),
            wall: Timestamp::from_millis(0),
        };
        for (responded_ms, is_overdue) in [(1_000, true), (3_000, false)] {
            let stream = &mut Streams::new(1).stream("session");
            let mut session = Session::new(0);
            session.begin(at(0));
            let link = session.link().unwrap();
            session.handle(at(0), ClientInput::Opened(link), stream);
            for purpose in ["first", "second"] {
                session.send(at(0), 5_000, Some(purpose), |_| Bytes::new());
            }
            let response = ClientInput::Frame(link, Bytes::from_static(&[0, 0, 0, 1]));
            session.handle(at(responded_ms), response, stream);
            let event = session.handle(at(5_000), ClientInput::Timeout, stream);
            assert!(matches!(event[..], [SessionEvent::Lost("second")]));
            let is_note = |out: &_| matches!(out, ClientOutput::Note(Note::Overdue { .. }));
            assert_eq!(session.out.iter().any(is_note), is_overdue);
        }
    }
}
