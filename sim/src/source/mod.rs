//! A model of the Kafka cluster that a link mirrors, with its producers and groups.
//!
//! It does what Seedlog's brokers never do: it leaves bare gaps, shows stale high watermarks, speaks old versions, loses
//! acknowledged tails, and uses the producer ids of this cluster's clients. It reports each change as its own clients would see it.

mod coordinator;
mod faults;
mod log;
mod responses;
mod server;
mod stray;

use std::{cell::RefCell, ops::Range, rc::Rc};

use seedlog_core::{ids::Uuid, protocol::private::linking::FailureKind};

pub(crate) use self::server::{Server, bootstrap_servers, broker_at};
use self::{faults::Outages, log::SourceLog, stray::Stray};
use crate::{
    linking::{BatchKind, INPUT, KEY_MAX, LinkObservation, OUTPUT, Record, SourceEvent, TABLE},
    random::Stream,
    time::SimTime,
};

const BROKERS: i32 = 3;
/// The producer of [`SourceFault::LongTransaction`](crate::linking::SourceFault::LongTransaction).
const SLOW_PRODUCER: i64 = 902;
/// Longer than any wrong clock is off.
const LONG_RETENTION_MS: u64 = 4_000 * 86_400_000;

pub(crate) type SharedSource = Rc<RefCell<Source>>;

/// How old the source's protocol is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Era {
    WithoutEpochs,
    WithoutTopicIds,
    Current,
}

/// What the source's consumers do.
#[derive(Clone, Copy, Debug)]
struct Groups {
    is_pipeline_running: bool,
    is_purging: bool,
    has_early_group: bool,
    stray: Option<Stray>,
    /// Whether the unmatched group has a member, if it exists.
    unmatched: Option<bool>,
    has_stale_listing: bool,
}

impl Groups {
    const AT_FIRST: Self = Self {
        is_pipeline_running: true,
        is_purging: false,
        has_early_group: true,
        stray: None,
        unmatched: None,
        has_stale_listing: false,
    };
}

#[derive(Debug)]
pub(crate) struct Source {
    era: Era,
    stream: Stream,
    logs: Vec<SourceLog>,
    recreations: u8,
    delete_retention_ms: u64,
    producers: Vec<(i64, BatchKind)>,
    last_value: u64,
    /// The groups' offset, and the number of that commit.
    committed: Option<(i64, usize)>,
    coordinator: i32,
    groups: Groups,
    /// When its clients act next; `None` once they have stopped.
    next_step: Option<SimTime>,
    outages: Outages,
    observations: Vec<LinkObservation>,
}

impl Source {
    /// Makes a source that already has records.
    pub(crate) fn new(now: SimTime, mut stream: Stream) -> Self {
        let mut source = Self {
            era: *stream.pick(&[
                Era::WithoutEpochs,
                Era::WithoutTopicIds,
                Era::Current,
                Era::Current,
            ]),
            delete_retention_ms: if stream.one_in(4) {
                stream.within(3_000..=15_000)
            } else {
                LONG_RETENTION_MS
            },
            stream,
            logs: Vec::new(),
            recreations: 0,
            producers: vec![
                (-1, BatchKind::Plain),
                (900, BatchKind::Transactional),
                (901, BatchKind::Transactional),
            ],
            last_value: 0,
            committed: None,
            coordinator: 1,
            groups: Groups::AT_FIRST,
            next_step: None,
            outages: Outages::default(),
            observations: Vec::new(),
        };
        for index in [INPUT, OUTPUT, TABLE] {
            let to = if index == TABLE {
                0
            } else {
                *source.stream.pick(&[0, 0, 7, (1 << 31) - 40, 5 << 32])
            };
            let epoch = *source.stream.pick(&[0, 3, 70_000]);
            let log = source.new_log(to, epoch);
            source.logs.push(log);
            source.report(
                index,
                SourceEvent::Trimmed {
                    to,
                    is_unfetched: false,
                },
            );
        }
        if source.delete_retention_ms < LONG_RETENTION_MS {
            source.report(TABLE, SourceEvent::Injected(FailureKind::Compacted));
        }
        for _ in 0..source.stream.magnitude(1..=150) {
            source.step(now);
        }
        source
    }

    /// Gives a producer of the source the id that this cluster has issued.
    pub(crate) fn collide(&mut self, id: i64, kind: BatchKind) {
        if self.producers.iter().all(|(known, _)| *known != id) {
            self.producers.push((id, kind));
        }
    }

    /// Stops the producers, and ends their transactions. The pipeline has nothing new to read, so it no longer commits.
    pub(crate) fn drain(&mut self, now: SimTime) {
        self.next_step = None;
        for index in 0..self.logs.len() {
            for producer in self.logs[index].open() {
                self.end_transaction(now, index, producer);
            }
        }
    }

    /// Opens a transaction that never ends, and then commits the groups' offsets.
    pub(crate) fn commit_behind_transaction(&mut self, now: SimTime) {
        self.produce(now, TABLE, (SLOW_PRODUCER, BatchKind::Transactional));
        self.commit(now);
    }

    /// Stops the pipeline's member, which commits as it leaves.
    pub(crate) fn stop_pipeline(&mut self, now: SimTime) {
        if std::mem::take(&mut self.groups.is_pipeline_running) {
            self.commit(now);
            self.observations.push(LinkObservation::PipelineStopped);
        }
    }

    pub(crate) fn delete_early_group(&mut self) {
        if std::mem::take(&mut self.groups.has_early_group) {
            self.observations.push(LinkObservation::EarlyGroupResolved);
        }
    }

    /// Creates the unmatched group, or stops its member.
    pub(crate) fn set_unmatched(&mut self, has_member: bool) {
        self.groups.unmatched = Some(has_member);
        self.observations
            .push(LinkObservation::Unmatched { has_member });
    }

    pub(crate) const fn has_stray(&self) -> bool {
        self.groups.stray.is_some()
    }

    /// Appends a batch outside any transaction, even if the clients have stopped.
    pub(crate) fn write(&mut self, now: SimTime, index: usize) {
        self.produce(now, index, (-1, BatchKind::Plain));
    }

    /// Returns the offsets of each partition.
    pub(crate) fn ranges(&self) -> Vec<Range<i64>> {
        self.logs.iter().map(|it| it.start..it.end).collect()
    }

    pub(crate) fn epoch(&self, index: usize) -> i32 {
        self.logs[index].epoch()
    }

    fn step(&mut self, now: SimTime) {
        self.next_step = Some(now.plus_millis(self.stream.magnitude(10..=500)));
        let index = self.stream.index(self.logs.len());
        let mut open = self.logs[index].open();
        open.retain(|producer| *producer != SLOW_PRODUCER || self.outages.slow_until <= now);
        if self.stream.one_in(6) {
            self.commit(now);
        } else if !open.is_empty() && self.stream.one_in(2) {
            let producer = *self.stream.pick(&open);
            self.end_transaction(now, index, producer);
        } else if index <= TABLE || self.logs[index].end > 0 || self.stream.one_in(8) {
            // An added partition stays empty for a while.
            let producer = *self.stream.pick(&self.producers);
            self.produce(now, index, producer);
        }
    }

    fn commit(&mut self, now: SimTime) {
        let offset = self.logs[INPUT].end;
        self.committed = Some((offset, self.committed.map_or(0, |(_, number)| number + 1)));
        self.observations
            .push(LinkObservation::SourceCommit { offset, at: now });
        if self.groups.is_purging {
            self.trim(INPUT, offset);
        }
    }

    fn trim(&mut self, index: usize, to: i64) {
        let is_unfetched = self.logs[index].trim(to);
        self.report(index, SourceEvent::Trimmed { to, is_unfetched });
    }

    fn produce(&mut self, now: SimTime, index: usize, (producer, kind): (i64, BatchKind)) {
        let records = Vec::from_iter((0..self.stream.magnitude(1..=5)).map(|_| {
            self.last_value += 1;
            let is_tombstone = index == TABLE && self.stream.one_in(4);
            Record {
                key: self.stream.magnitude(1..=KEY_MAX),
                value: (!is_tombstone).then_some(self.last_value),
            }
        }));
        let batch = self.logs[index].append(now, producer, kind, &records);
        self.report(index, SourceEvent::Appended(batch));
    }

    fn end_transaction(&mut self, now: SimTime, index: usize, producer: i64) {
        let kind = *self
            .stream
            .pick(&[BatchKind::Commit, BatchKind::Commit, BatchKind::Abort]);
        let batch = self.logs[index].append(now, producer, kind, &[]);
        self.report(index, SourceEvent::Appended(batch));
    }

    fn new_log(&mut self, start: i64, epoch: i32) -> SourceLog {
        SourceLog::new(
            start,
            self.any_broker(),
            (self.era != Era::WithoutEpochs).then_some(epoch),
        )
    }

    fn any_broker(&mut self) -> i32 {
        1 + self.stream.index(BROKERS as usize) as i32
    }

    fn report(&mut self, index: usize, event: SourceEvent) {
        self.observations
            .push(LinkObservation::Source(index, event));
    }

    const fn topic_id(&self, index: usize) -> Uuid {
        Uuid::from_random(match index {
            OUTPUT => [self.recreations.wrapping_add(3); 16],
            TABLE => [2; 16],
            _ => [1; 16],
        })
    }
}
