//! An idempotent producer that pipelines up to five batches per partition and retries until they are acknowledged.
//!
//! It also drops some of its own requests and responses, so that gaps and duplicates reach the broker in every run.

use std::collections::VecDeque;

use bytes::Bytes;
use seedlog_core::{
    protocol::{ErrorCode, messages::InitProducerIdRequestData},
    time::{Instant, Now},
};

use super::{
    ProducerProfile,
    router::{Router, RouterEvent},
    wire::{self, Versions},
};
use crate::{
    application::{Application, Observation},
    batch::{self, Sequence, ValueId},
    client::{Client, ClientInput, ClientOutput},
    history::{Acks, Note, Outcome, Values, WriteId},
    random::Stream,
};

#[derive(Debug)]
pub(crate) struct IdempotentProducer {
    profile: ProducerProfile,
    versions: Versions,
    router: Router<Request>,
    /// One for each target.
    queues: Vec<Queue>,
    next_value: u64,
    produce_at: Instant,
    /// When to request another producer id; `None` while a request is in flight.
    init_at: Option<Instant>,
    winding_down: bool,
    is_near_limits: bool,
    observations: Vec<Observation>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The numbering of the next batch.
    next: Option<Sequence>,
    /// From the oldest unacknowledged batch on, in order.
    batches: VecDeque<Batch>,
    /// The offset and creation time of the last batch of this epoch that has left the queue.
    previous: Option<(i64, Instant)>,
}

#[derive(Debug)]
struct Batch {
    write: WriteId,
    records: Bytes,
    state: State,
    was_sent: bool,
    created: Instant,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Due(Instant),
    InFlight { was_oldest: bool, is_retry: bool },
    Acknowledged(i64),
}

#[derive(Clone, Copy, Debug)]
enum Request {
    InitProducerId { version: i16 },
    Produce { target: usize, write: WriteId },
}

impl IdempotentProducer {
    pub(crate) fn new(
        number: u32,
        nodes: usize,
        profile: ProducerProfile,
        mut stream: Stream,
    ) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        let producer = u64::from(number) + 1;
        Self {
            versions,
            router: Router::new(
                nodes,
                number as usize,
                profile.targets.clone(),
                versions,
                stream,
            ),
            queues: profile.targets.iter().map(|_| Queue::default()).collect(),
            profile,
            next_value: producer << 32,
            produce_at: Instant::ORIGIN,
            init_at: Some(Instant::ORIGIN),
            winding_down: false,
            is_near_limits: false,
            observations: vec![Observation::Idempotent { producer }],
        }
    }

    /// Gives each new producer id one of the last epochs, and a sequence that soon wraps.
    pub(crate) const fn start_near_limits(&mut self, is_near_limits: bool) {
        self.is_near_limits = is_near_limits;
    }

    fn on_event(&mut self, now: Now, event: RouterEvent<Request>) -> Result<(), String> {
        match event {
            RouterEvent::Lost(Request::InitProducerId { .. }) => self.init_at = Some(now.instant),
            RouterEvent::Response(Request::InitProducerId { version }, bytes) => {
                self.init_at = Some(now.instant.plus_millis(200));
                let response = wire::decode::<InitProducerIdRequestData>(version, &bytes)?;
                if response.error_code == 0 {
                    self.on_producer_id(now, response.producer_id, response.producer_epoch);
                }
            }
            RouterEvent::Lost(Request::Produce { target, write }) => {
                self.on_outcome(now, target, write, LOST)
            }
            RouterEvent::Response(Request::Produce { target, write }, bytes) => {
                let outcome = self.versions.produced(&bytes, self.router.target(target))?;
                let outcome = if self.drops() { LOST } else { outcome };
                self.on_outcome(now, target, write, outcome);
            }
        }
        Ok(())
    }

    fn drops(&mut self) -> bool {
        !self.winding_down && self.router.stream().one_in(30)
    }

    /// Some idle partitions switch to the new id, as after a restart of the application.
    fn on_producer_id(&mut self, now: Now, id: i64, epoch: i16) {
        self.observations.extend([
            Observation::ProducerId { id },
            Observation::Activity("producer-id"),
        ]);
        let stream = self.router.stream();
        self.init_at = Some(now.instant.plus_millis(stream.within(500..=4_000)));
        for queue in &mut self.queues {
            if queue.next.is_none() || queue.batches.is_empty() && stream.one_in(8) {
                let (epoch, base) = if self.is_near_limits {
                    let epoch = i16::MAX - stream.pick(&[0, 1, 2]);
                    (epoch, i32::MAX - stream.pick(&[0, 1, 10, 50]))
                } else {
                    (epoch, 0)
                };
                queue.next = Some(Sequence { id, epoch, base });
                queue.previous = None;
            }
        }
    }

    fn on_outcome(&mut self, now: Now, target: usize, write: WriteId, outcome: Outcome) {
        self.router.note(Note::Responded { write, outcome });
        let queue = &mut self.queues[target];
        let Some(batch) = queue.batches.iter_mut().find(|batch| batch.write == write) else {
            return; // Abandoned with its epoch.
        };
        let State::InFlight {
            was_oldest,
            is_retry,
        } = batch.state
        else {
            unreachable!("a batch has one request in flight at most");
        };
        let code = match outcome {
            Outcome::Ok(acked) => {
                batch.state = State::Acknowledged(acked.base);
                self.router.note(Note::Settled {
                    write,
                    acknowledged: true,
                });
                let activity = if is_retry {
                    "idempotent-retry"
                } else {
                    "idempotent-write"
                };
                self.observations.push(Observation::Activity(activity));
                while let Some(&Batch {
                    state: State::Acknowledged(offset),
                    created,
                    ..
                }) = queue.batches.front()
                {
                    queue.previous = Some((offset, created));
                    queue.batches.pop_front();
                }
                return;
            }
            Outcome::Failed(code) | Outcome::Unknown(code) => code,
        };
        batch.state = State::Due(
            now.instant
                .plus_millis(self.router.stream().within(50..=300)),
        );
        let is_out_of_order = code == ErrorCode::OutOfOrderSequenceNumber.code();
        if wire::is_stale_metadata(code) {
            self.router.invalidate_metadata(now);
        } else if is_out_of_order && !was_oldest {
            self.observations
                .push(Observation::Activity("sequence-gap"));
        } else if outcome != LOST && !wire::is_retriable(code) {
            if is_out_of_order {
                let (previous, since) = queue.previous.unzip();
                self.observations.push(Observation::OutOfOrder {
                    partition_ref: self.router.target(target).partition_ref,
                    previous,
                    since: since.unwrap_or(now.instant),
                });
            }
            self.bump_epoch(target);
        }
    }

    /// Abandons the unacknowledged batches: they may be stored, so they must not be renumbered (KIP-360).
    fn bump_epoch(&mut self, target: usize) {
        let queue = &mut self.queues[target];
        for Batch { write, state, .. } in queue.batches.drain(..) {
            if !matches!(state, State::Acknowledged(_)) {
                self.router.note(Note::Settled {
                    write,
                    acknowledged: false,
                });
            }
        }
        queue.previous = None;
        queue.next = queue.next.and_then(|next| {
            Some(Sequence {
                epoch: next.epoch.checked_add(1)?,
                base: 0,
                ..next
            })
        });
    }

    /// Returns the targets that take another batch.
    fn available(&self) -> impl Iterator<Item = usize> {
        (0..self.queues.len()).filter(|target| {
            let queue = &self.queues[*target];
            // A broker without state for a producer accepts any sequence, so the first batch travels alone.
            let window = queue
                .previous
                .map_or(1, |_| self.profile.in_flight.min(WINDOW));
            !self.winding_down
                && queue.next.is_some()
                && queue.batches.len() < window
                && self.router.is_ready(*target)
        })
    }

    fn enqueue(&mut self, now: Now, target: usize) {
        let ProducerProfile {
            pause_ms,
            records,
            padding,
            ..
        } = self.profile;
        let is_dropped = self.drops();
        let stream = self.router.stream();
        self.produce_at = now
            .instant
            .plus_millis(stream.magnitude(pause_ms.0..=pause_ms.1));
        let count = u16::try_from(stream.within(records.0..=records.1))
            .unwrap_or(u16::MAX)
            .max(1);
        let padding = usize::try_from(stream.magnitude(padding.0..=padding.1)).unwrap_or_default();
        let write = WriteId(self.next_value);
        let values = Values {
            first: ValueId(write.0),
            count: count.into(),
        };
        self.next_value += u64::from(count);
        let (partition_ref, timestamp) = (
            self.router.target(target).partition_ref,
            now.wall.as_millis(),
        );
        self.router.note(Note::Invoked {
            write,
            partition_ref,
            acks: Acks::All,
            values,
            timestamp,
        });
        let queue = &mut self.queues[target];
        let sequence = queue
            .next
            .as_mut()
            .expect("an available target has a producer id");
        let values: Vec<ValueId> = values.iter().collect();
        queue.batches.push_back(Batch {
            write,
            records: batch::encode_sequenced(&values, padding, timestamp, *sequence),
            state: State::Due(now.instant.plus_millis(if is_dropped { 200 } else { 0 })),
            was_sent: false,
            created: now.instant,
        });
        sequence.base = sequence.base.wrapping_add(count.into()) & i32::MAX;
    }

    /// Returns when the next batch is due, its target and its position in the queue.
    fn next_due(&self) -> Option<(Instant, usize, usize)> {
        let ready = (0..self.queues.len()).filter(|target| self.router.is_ready(*target));
        let due = ready.flat_map(|target| {
            let batches = self.queues[target].batches.iter().enumerate();
            batches.filter_map(move |(index, batch)| match batch.state {
                State::Due(at) => Some((at, target, index)),
                State::InFlight { .. } | State::Acknowledged(_) => None,
            })
        });
        due.min()
    }

    fn transmit(&mut self, now: Now, target: usize, index: usize) {
        let batch = &mut self.queues[target].batches[index];
        let is_retry = std::mem::replace(&mut batch.was_sent, true);
        batch.state = State::InFlight {
            was_oldest: index == 0,
            is_retry,
        };
        let (write, timeout_ms) = (batch.write, self.profile.request_timeout_ms);
        self.router.note(Note::Transmitted { write });
        let node = self
            .router
            .leader(target)
            .expect("a ready target has a leader");
        let request = Some(Request::Produce { target, write });
        self.router
            .send(now, node, timeout_ms + SLACK_MS, request, |id| {
                let timeout_ms = i32::try_from(timeout_ms).unwrap_or(i32::MAX);
                self.versions.produce(
                    id,
                    &self.profile.targets[target],
                    Acks::All,
                    timeout_ms,
                    batch.records.clone(),
                )
            });
    }

    fn init_due(&self) -> Option<Instant> {
        self.init_at
            .filter(|_| !self.winding_down && self.router.any_node().is_some())
    }

    fn advance(&mut self, now: Now) {
        if self.init_due().is_some_and(|at| at <= now.instant)
            && let Some(node) = self.router.pick_open()
        {
            self.init_at = None;
            let version = *self.router.stream().pick(&[0, 2, 4, 5]);
            let limit_ms = self.profile.request_timeout_ms + SLACK_MS;
            let body = InitProducerIdRequestData {
                transactional_id: None,
                ..Default::default()
            };
            let request = Some(Request::InitProducerId { version });
            self.router.send(now, node, limit_ms, request, |id| {
                wire::frame(version, id, &body)
            });
        }
        if self.produce_at <= now.instant {
            let available: Vec<usize> = self.available().collect();
            if !available.is_empty() {
                let target = *self.router.stream().pick(&available);
                self.enqueue(now, target);
            }
        }
        while let Some((_, target, index)) = self.next_due().filter(|(at, ..)| *at <= now.instant) {
            self.transmit(now, target, index);
        }
    }
}

impl Client for IdempotentProducer {
    fn handle(&mut self, now: Now, input: ClientInput) {
        match input {
            ClientInput::Rest(millis) => self.produce_at = now.instant.plus_millis(millis),
            ClientInput::WindDown => self.winding_down = true,
            _ => {}
        }
        for event in self.router.handle(now, input) {
            if let Err(what) = self.on_event(now, event) {
                self.router.note(Note::Garbled { what });
            }
        }
        self.advance(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        let produce = self.available().next().map(|_| self.produce_at);
        let retry = self.next_due().map(|(at, ..)| at);
        [self.router.deadline(), self.init_due(), produce, retry]
            .into_iter()
            .flatten()
            .min()
    }

    fn is_idle(&self) -> bool {
        self.winding_down
            && self.router.working() == 0
            && self.queues.iter().all(|queue| queue.batches.is_empty())
    }

    fn status(&self) -> String {
        let batches: usize = self.queues.iter().map(|queue| queue.batches.len()).sum();
        format!("idempotent producer with {batches} batches queued")
    }
}

impl Application for IdempotentProducer {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.observations)
    }
}

/// How many batches of a producer a broker remembers.
const WINDOW: usize = 5;
const LOST: Outcome = Outcome::Unknown(super::producer::DISCONNECTED);
const SLACK_MS: u64 = 2_000;
