//! A non-idempotent producer that writes unique values with any `acks` setting, and can retry.

use std::collections::VecDeque;

use bytes::Bytes;
use seedlog_core::time::{Instant, Now};

use super::{
    router::{Router, RouterEvent},
    wire::{self, Target, Versions},
};
use crate::{
    batch::{self, ValueId},
    client::{Client, ClientInput, ClientOutput},
    history::{Acks, Note, Outcome, Values, WriteId},
    random::Stream,
};

/// A producer's settings.
#[derive(Clone, Debug)]
pub struct ProducerProfile {
    /// The partitions to write to.
    pub targets: Vec<Target>,
    /// The `acks` setting.
    pub acks: Acks,
    /// Records of a batch.
    pub records: (u64, u64),
    /// Bytes added to each value.
    pub padding: (u64, u64),
    /// Milliseconds between batches.
    pub pause_ms: (u64, u64),
    /// `max.in.flight.requests.per.connection`.
    pub in_flight: usize,
    /// `request.timeout.ms`.
    pub request_timeout_ms: u64,
    /// `delivery.timeout.ms`.
    pub delivery_timeout_ms: u64,
    /// Whether it retries rejected and indeterminate writes.
    pub retries: bool,
    /// Whether it uses topic ids. Batches for a deleted topic are then dropped instead of written to its successor.
    pub by_id: bool,
}

/// A producing client.
#[derive(Debug)]
pub struct Producer {
    profile: ProducerProfile,
    versions: Versions,
    router: Router<Job>,
    number: u64,
    next: u64,
    retry: VecDeque<Job>,
    next_at: Instant,
    /// The producer is paused until then.
    rests_until: Instant,
    winding_down: bool,
}

#[derive(Clone)]
struct Job {
    write: WriteId,
    target: usize,
    named: Target,
    records: Bytes,
    not_before: Instant,
    expires: Instant,
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "produce of write {}", self.write.0)
    }
}

impl Producer {
    /// Creates a producer; `number` makes its values unique and selects the bootstrap node.
    #[must_use]
    pub fn new(number: u32, nodes: usize, profile: ProducerProfile, mut stream: Stream) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        let targets = profile.targets.clone();
        let home = usize::try_from(number).unwrap_or_default();
        Self {
            versions,
            router: Router::new(nodes, home, targets, versions, stream),
            profile,
            number: u64::from(number) + 1,
            next: 0,
            retry: VecDeque::new(),
            next_at: Instant::ORIGIN,
            rests_until: Instant::ORIGIN,
            winding_down: false,
        }
    }

    fn on_event(&mut self, now: Now, event: RouterEvent<Job>) {
        match event {
            RouterEvent::Response(job, bytes) => {
                let outcome = match self.versions.produced(&bytes, &job.named) {
                    Ok(outcome) => outcome,
                    Err(what) => {
                        self.router.note(Note::Garbled { what });
                        Outcome::Unknown(-1)
                    }
                };
                if let Outcome::Failed(code) | Outcome::Unknown(code) = outcome
                    && wire::is_stale_metadata(code)
                {
                    self.router.invalidate_metadata(now);
                }
                self.ended(now, job, outcome);
            }
            RouterEvent::Lost(job) => self.ended(now, job, Outcome::Unknown(DISCONNECTED)),
        }
    }

    fn ended(&mut self, now: Now, mut job: Job, outcome: Outcome) {
        let write = job.write;
        self.router.note(Note::Responded { write, outcome });
        let acknowledged = matches!(outcome, Outcome::Ok(_));
        let rejected = matches!(outcome, Outcome::Failed(code) if !wire::is_retriable(code));
        let expired = job.expires <= now.instant;
        if acknowledged || rejected || expired || !self.profile.retries {
            self.router.note(Note::Settled {
                write,
                acknowledged,
            });
            return;
        }
        let pause = self.router.stream().within(20..=200);
        job.not_before = now.instant.plus_millis(pause);
        self.retry.push_back(job);
    }

    /// Returns the next batch to retry for each node that has room for a request.
    fn next_retries(&self) -> impl Iterator<Item = (usize, &Job)> {
        let mut nodes = Vec::new();
        self.retry.iter().enumerate().filter(move |(_, job)| {
            // Batches for one node keep their order.
            let node = self.router.leader(job.target);
            let is_first = node.is_some_and(|node| !nodes.contains(&node));
            nodes.extend(node);
            is_first && self.has_room(job.target)
        })
    }

    fn has_room(&self, target: usize) -> bool {
        let Some(node) = self.router.leader(target) else {
            return false;
        };
        self.router.is_open(node) && self.router.in_flight(node) < self.profile.in_flight
    }

    fn go_on(&mut self, now: Now) {
        while self.rests_until <= now.instant {
            let due = self
                .next_retries()
                .find(|(_, job)| job.not_before <= now.instant)
                .map(|(partition_ref, _)| partition_ref);
            if let Some(job) = due.and_then(|partition_ref| self.retry.remove(partition_ref)) {
                if self.is_over(&job) {
                    let (write, acknowledged) = (job.write, false);
                    self.router.note(Note::Settled {
                        write,
                        acknowledged,
                    });
                } else {
                    self.transmit(now, job);
                }
            } else if !self.winding_down && self.next_at <= now.instant {
                let Some(job) = self.invent(now) else {
                    return;
                };
                self.transmit(now, job);
            } else {
                return;
            }
        }
    }

    /// Whether a batch's topic has been deleted and recreated.
    fn is_over(&self, job: &Job) -> bool {
        let named = self.router.named(job.target, self.profile.by_id);
        named.topic_id != job.named.topic_id
    }

    /// Returns the partitions with a reachable leader and a short backlog, like Kafka's adaptive partitioning.
    fn available(&self) -> Vec<usize> {
        let waiting = |target| self.retry.iter().filter(|job| job.target == target).count();
        let targets = 0..self.profile.targets.len();
        targets
            .filter(|target| self.has_room(*target) && waiting(*target) < RETRIES_WAITING_MAX)
            .collect()
    }

    fn invent(&mut self, now: Now) -> Option<Job> {
        let available = self.available();
        if available.is_empty() {
            return None;
        }
        let (low, high) = self.profile.pause_ms;
        let stream = self.router.stream();
        let pause = stream.magnitude(low.max(1)..=high.max(1));
        let target = *stream.pick(&available);
        let (low, high) = self.profile.records;
        let count = u32::try_from(stream.within(low..=high)).unwrap_or(1).max(1);
        let (low, high) = self.profile.padding;
        let padding = usize::try_from(stream.magnitude(low..=high)).unwrap_or_default();
        self.next_at = now.instant.plus_millis(pause);
        let first = ValueId(self.number << 32 | self.next);
        let write = WriteId(first.0);
        self.next += u64::from(count);
        let values = Values { first, count };
        let all: Vec<ValueId> = values.iter().collect();
        let timestamp = now.wall.as_millis();
        let named = self.router.named(target, self.profile.by_id);
        let invoked = Note::Invoked {
            write,
            partition_ref: named.partition_ref,
            acks: self.profile.acks,
            values,
            timestamp,
        };
        self.router.note_on(named.topic_id, invoked);
        Some(Job {
            write,
            target,
            named,
            records: batch::encode(&all, padding, timestamp),
            not_before: now.instant,
            expires: now.instant.plus_millis(self.profile.delivery_timeout_ms),
        })
    }

    fn transmit(&mut self, now: Now, job: Job) {
        let write = job.write;
        self.router.note(Note::Transmitted { write });
        let (versions, acks) = (self.versions, self.profile.acks);
        let target = job.named.clone();
        let records = job.records.clone();
        let limit = self.profile.request_timeout_ms;
        let timeout_ms = i32::try_from(limit).unwrap_or(i32::MAX);
        let expects_response = acks != Acks::None;
        let node = self.router.leader(job.target).unwrap_or_default();
        // The broker must respond by its timeout; the slack covers network delay.
        let purpose = expects_response.then_some(job);
        self.router
            .send(now, node, limit + SLACK_MS, purpose, |id| {
                versions.produce(id, &target, acks, timeout_ms, records)
            });
        if !expects_response {
            let outcome = Outcome::Unknown(0);
            self.router.note(Note::Responded { write, outcome });
            self.router.note(Note::Settled {
                write,
                acknowledged: false,
            });
        }
    }
}

impl Client for Producer {
    fn handle(&mut self, now: Now, input: ClientInput) {
        match input {
            ClientInput::Rest(millis) => self.rests_until = now.instant.plus_millis(millis),
            ClientInput::WindDown => {
                self.winding_down = true;
                self.rests_until = Instant::ORIGIN;
            }
            _ => {}
        }
        for event in self.router.handle(now, input) {
            self.on_event(now, event);
        }
        self.go_on(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        let retries = self.next_retries().map(|(_, job)| job.not_before);
        let may_invent = !self.winding_down && !self.available().is_empty();
        let next = may_invent.then_some(self.next_at);
        let work = retries.chain(next).min();
        let work = work.map(|at| at.max(self.rests_until));
        self.router.deadline().into_iter().chain(work).min()
    }

    fn is_idle(&self) -> bool {
        self.winding_down && self.retry.is_empty() && self.router.working() == 0
    }

    fn status(&self) -> String {
        format!(
            "producer with {} requests in flight, {} to retry",
            self.router.working(),
            self.retry.len()
        )
    }
}

/// A pseudo error code for a disconnect.
pub(super) const DISCONNECTED: i16 = -2;
const SLACK_MS: u64 = 2_000;
/// How many batches of one partition may wait to be sent again.
const RETRIES_WAITING_MAX: usize = 4;
