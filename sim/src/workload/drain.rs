//! The final drain: a fresh reader reads one partition from its start to its high watermark.

use seedlog_core::time::{Instant, Now};

use super::{
    reader::{EARLIEST, LATEST, next_position},
    router::{Router, RouterEvent},
    wire::{FetchOptions, Target, Versions, is_stale_metadata},
};
use crate::{
    batch,
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// A reader of the final read.
#[derive(Debug)]
pub struct Drain {
    target: Target,
    versions: Versions,
    router: Router<Job>,
    start: Option<i64>,
    end: Option<i64>,
    position: i64,
    next_at: Instant,
    rejections: u32,
    done: bool,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Start { requested: u64 },
    End { requested: u64 },
    Fetch { requested: u64 },
}

impl Drain {
    /// Creates a reader of one partition, whose index selects the bootstrap node.
    #[must_use]
    pub fn new(nodes: usize, target: Target, mut stream: Stream) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        let targets = vec![target.clone()];
        Self {
            versions,
            router: Router::new(nodes, target.partition_ref.0, targets, versions, stream),
            target,
            start: None,
            end: None,
            position: 0,
            next_at: Instant::ORIGIN,
            rejections: 0,
            done: false,
        }
    }

    fn on_response(&mut self, now: Now, job: Job, bytes: &bytes::Bytes) -> Result<(), String> {
        match job {
            Job::Start { requested } => match self.versions.listed(bytes, &self.target)? {
                Ok(start) => {
                    self.start = Some(start);
                    self.position = start;
                    self.bounds(requested);
                }
                Err(code) => self.rejected(now, code),
            },
            Job::End { requested } => match self.versions.listed(bytes, &self.target)? {
                Ok(end) => {
                    self.end = Some(end);
                    self.bounds(requested);
                }
                Err(code) => self.rejected(now, code),
            },
            Job::Fetch { requested } => {
                let read = self.versions.fetched(bytes, &self.target)?;
                if read.code != 0 {
                    self.start = None;
                    self.end = None;
                    self.rejected(now, read.code);
                    return Ok(());
                }
                let from = self.position;
                let mut records = batch::decode(&read.records);
                records.retain(|record| record.offset >= from);
                self.position = next_position(&read.records).max(from);
                self.note(Note::Polled {
                    partition_ref: self.target.partition_ref,
                    from,
                    records,
                    high_watermark: read.high_watermark,
                    log_start: read.log_start,
                    requested,
                });
            }
        }
        Ok(())
    }

    /// Records a history entry for the topic's current incarnation.
    fn note(&mut self, note: Note) {
        let topic_id = self.router.found(0).map(|found| found.topic_id);
        self.router.note_on(topic_id, note);
    }

    fn bounds(&mut self, requested: u64) {
        self.note(Note::Bounds {
            partition_ref: self.target.partition_ref,
            start: self.start,
            end: self.end,
            requested,
        });
    }

    fn rejected(&mut self, now: Now, code: i16) {
        self.rejections += 1;
        if self.rejections.is_multiple_of(REJECTIONS_NOTED) {
            self.note(Note::Unreadable {
                partition_ref: self.target.partition_ref,
                code,
            });
        }
        if is_stale_metadata(code) {
            self.router.invalidate_metadata(now);
        }
        self.next_at = now.instant.plus_millis(100);
    }

    /// Whether the next request can be sent.
    fn is_free(&self) -> bool {
        self.router.is_ready(0) && self.router.working() == 0
    }

    fn go_on(&mut self, now: Now) {
        if self.done || !self.is_free() || self.next_at > now.instant {
            return;
        }
        let requested = now.instant.as_nanos();
        let job = match (self.start, self.end) {
            (None, _) => Job::Start { requested },
            (Some(_), None) => Job::End { requested },
            (Some(start), Some(end)) if self.position >= end => {
                self.done = true;
                self.note(Note::Drained {
                    partition_ref: self.target.partition_ref,
                    start,
                    end,
                });
                return;
            }
            (Some(_), Some(_)) => Job::Fetch { requested },
        };
        let (versions, target, from) = (self.versions, self.target.clone(), self.position);
        let found = self.router.found(0);
        let options = FetchOptions {
            max_wait_ms: 500,
            max_bytes: 1 << 20,
            found,
            rack: None,
        };
        let node = self.router.leader(0).unwrap_or_default();
        self.router
            .send(now, node, LIMIT_MS, Some(job), |id| match job {
                Job::Start { .. } => versions.list_offsets(id, &target, found, EARLIEST),
                Job::End { .. } => versions.list_offsets(id, &target, found, LATEST),
                Job::Fetch { .. } => versions.fetch(id, &target, from, options),
            });
    }
}

impl Client for Drain {
    fn handle(&mut self, now: Now, input: ClientInput) {
        for event in self.router.handle(now, input) {
            if let RouterEvent::Response(job, bytes) = event
                && let Err(what) = self.on_response(now, job, &bytes)
            {
                self.router.note(Note::Garbled { what });
            }
        }
        self.go_on(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        if self.done {
            return None;
        }
        let next = self.is_free().then_some(self.next_at);
        self.router.deadline().into_iter().chain(next).min()
    }

    fn is_idle(&self) -> bool {
        self.done
    }

    fn status(&self) -> String {
        format!(
            "drain of {}-{} at {} of {:?}..{:?} after {} refusals",
            self.target.topic,
            self.target.partition,
            self.position,
            self.start,
            self.end,
            self.rejections
        )
    }
}

const LIMIT_MS: u64 = 5_000;
const REJECTIONS_NOTED: u32 = 10;
