//! A reader with manual assignment: follows partitions from their start, with long polls.

use std::collections::BTreeMap;

use seedlog_core::{
    ids::Uuid,
    time::{Instant, Now},
};

use super::{
    router::{Router, RouterEvent},
    wire::{FetchOptions, OUT_OF_RANGE, Target, Versions, is_stale_metadata},
};
use crate::{
    batch::{self, BatchHeader},
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// A reader's settings.
#[derive(Clone, Debug)]
pub(crate) struct ReaderProfile {
    /// The partitions to read.
    pub(crate) targets: Vec<Target>,
    /// `fetch.max.wait.ms`.
    pub(crate) max_wait_ms: u64,
    /// `max.partition.fetch.bytes`.
    pub(crate) max_bytes: u64,
    /// Milliseconds between polls that found something.
    pub(crate) pause_ms: (u64, u64),
    /// How many polls per thousand are preceded by ListOffsets for the log start and end.
    pub(crate) bounds_permille: u32,
    /// Its rack (`client.rack`): it reads from the replica that the leader names.
    pub(crate) rack: Option<String>,
    /// Whether it trusts OFFSET_OUT_OF_RANGE from a follower, as clients did before KIP-392.
    pub(crate) believes_followers: bool,
    /// Whether it uses topic ids. It then sends no ListOffsets, which takes only names.
    pub(crate) by_id: bool,
}

/// A reading client.
#[derive(Debug)]
pub(crate) struct Reader {
    profile: ReaderProfile,
    versions: Versions,
    router: Router<Job>,
    positions: Vec<i64>,
    /// The topic id of each position, if ids are used.
    topic_ids: Vec<Option<Uuid>>,
    /// Positions in other incarnations of recreated topics.
    left: BTreeMap<(usize, Option<Uuid>), i64>,
    /// The preferred read replicas.
    replicas: Vec<Option<usize>>,
    turn: usize,
    next_at: Instant,
    winding_down: bool,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Fetch {
        target: usize,
        node: usize,
        from: i64,
        requested: u64,
    },
    Start {
        target: usize,
        requested: u64,
    },
    End {
        target: usize,
        requested: u64,
    },
}

impl Reader {
    /// Creates a reader; `number` selects the bootstrap node.
    #[must_use]
    pub(crate) fn new(
        number: usize,
        nodes: usize,
        profile: ReaderProfile,
        mut stream: Stream,
    ) -> Self {
        let mut versions = Versions::for_nodes(nodes, &mut stream);
        if profile.rack.is_some() {
            versions = versions.with_racks();
        }
        let targets = profile.targets.clone();
        Self {
            versions,
            positions: vec![0; targets.len()],
            topic_ids: vec![None; targets.len()],
            left: BTreeMap::new(),
            replicas: vec![None; targets.len()],
            router: Router::new(nodes, number, targets, versions, stream),
            profile,
            turn: 0,
            next_at: Instant::ORIGIN,
            winding_down: false,
        }
    }

    fn on_event(&mut self, now: Now, event: RouterEvent<Job>) {
        match event {
            RouterEvent::Lost(Job::Fetch { target, .. }) => self.replicas[target] = None,
            RouterEvent::Lost(_) => {}
            RouterEvent::Response(
                Job::Fetch {
                    target,
                    node,
                    from,
                    requested,
                },
                bytes,
            ) => {
                let named = self.named(target);
                let read = self.versions.fetched(&bytes, &named);
                match read {
                    Ok(read) if read.code == 0 => {
                        self.polled(now, target, from, requested, &read);
                    }
                    Ok(read) => self.rejected(now, target, node, read.code),
                    Err(what) => self.router.note(Note::Garbled { what }),
                }
            }
            RouterEvent::Response(Job::Start { target, requested }, bytes) => {
                let partition_ref = self.profile.targets[target].partition_ref;
                match self.versions.listed(&bytes, &self.profile.targets[target]) {
                    Ok(Ok(start)) => {
                        self.positions[target] = self.positions[target].max(start);
                        if !self.profile.by_id {
                            self.router.note(Note::Bounds {
                                partition_ref,
                                start: Some(start),
                                end: None,
                                requested,
                            });
                        }
                    }
                    Ok(Err(code)) => self.put_off(now, code),
                    Err(what) => self.router.note(Note::Garbled { what }),
                }
            }
            RouterEvent::Response(Job::End { target, requested }, bytes) => {
                let partition_ref = self.profile.targets[target].partition_ref;
                match self.versions.listed(&bytes, &self.profile.targets[target]) {
                    Ok(Ok(end)) => self.router.note(Note::Bounds {
                        partition_ref,
                        start: None,
                        end: Some(end),
                        requested,
                    }),
                    Ok(Err(code)) => self.put_off(now, code),
                    Err(what) => self.router.note(Note::Garbled { what }),
                }
            }
        }
    }

    fn polled(
        &mut self,
        now: Now,
        target: usize,
        from: i64,
        requested: u64,
        read: &super::wire::Fetched,
    ) {
        if let Some(replica) = read.read_replica.filter(|node| *node < self.router.nodes()) {
            self.replicas[target] = Some(replica);
            self.router.begin(now, replica);
        }
        let mut records = batch::decode(&read.records);
        records.retain(|record| record.offset >= from);
        self.positions[target] = next_position(&read.records).max(from);
        if !records.is_empty() {
            let (low, high) = self.profile.pause_ms;
            self.wait(now, low, high);
        }
        let polled = Note::Polled {
            partition_ref: self.profile.targets[target].partition_ref,
            from,
            records,
            high_watermark: read.high_watermark,
            log_start: read.log_start,
            requested,
        };
        self.router.note_on(self.topic_ids[target], polled);
    }

    /// Returns a target with the topic id of its current position.
    fn named(&self, target: usize) -> Target {
        Target {
            topic_id: self.topic_ids[target],
            ..self.profile.targets[target].clone()
        }
    }

    /// Switches to a recreated topic, and reads it from the start.
    fn follow_name(&mut self, target: usize) {
        let topic_id = self.router.named(target, self.profile.by_id).topic_id;
        let before = std::mem::replace(&mut self.topic_ids[target], topic_id);
        if before != topic_id {
            // A broker with stale metadata may return the old topic id again.
            self.left.insert((target, before), self.positions[target]);
            self.positions[target] = self.left.remove(&(target, topic_id)).unwrap_or(0);
            self.replicas[target] = None;
        }
    }

    fn rejected(&mut self, now: Now, target: usize, node: usize, code: i16) {
        let was_leader = self.router.leader(target) == Some(node);
        self.replicas[target] = None;
        if code == OUT_OF_RANGE && (was_leader || self.profile.believes_followers) {
            // Kafka's `auto.offset.reset=earliest`.
            let partition_ref = self.profile.targets[target].partition_ref;
            let at = std::mem::take(&mut self.positions[target]);
            self.router
                .note_on(self.topic_ids[target], Note::Reset { partition_ref, at });
            let requested = now.instant.as_nanos();
            self.send_request(now, Job::Start { target, requested });
        }
        self.put_off(now, code);
    }

    fn put_off(&mut self, now: Now, code: i16) {
        if is_stale_metadata(code) {
            self.router.invalidate_metadata(now);
        }
        self.wait(now, 50, 200);
    }

    fn wait(&mut self, now: Now, low: u64, high: u64) {
        let pause = self.router.stream().within(low..=high.max(low));
        self.next_at = self.next_at.max(now.instant.plus_millis(pause));
    }

    /// Returns the next target that can be read.
    fn next_target(&self) -> Option<usize> {
        let count = self.router.targets();
        let mut targets = (1..=count).map(|step| (self.turn + step) % count);
        targets.find(|target| self.router.is_ready(*target))
    }

    fn go_on(&mut self, now: Now) {
        if self.router.working() > 0 || self.winding_down || self.next_at > now.instant {
            return;
        }
        let Some(target) = self.next_target() else {
            return;
        };
        self.turn = target;
        self.follow_name(target);
        let requested = now.instant.as_nanos();
        if self.router.stream().permille(self.profile.bounds_permille) {
            self.send_request(now, Job::Start { target, requested });
            self.send_request(now, Job::End { target, requested });
        }
        let leader = self.router.leader(target).unwrap_or_default();
        let replica = self.replicas[target].filter(|node| self.router.is_open(*node));
        let job = Job::Fetch {
            target,
            node: replica.unwrap_or(leader),
            from: self.positions[target],
            requested,
        };
        self.send_request(now, job);
    }

    fn send_request(&mut self, now: Now, job: Job) {
        let versions = self.versions;
        let (target, node) = match job {
            Job::Fetch { target, node, .. } => (target, Some(node)),
            Job::Start { target, .. } | Job::End { target, .. } => {
                (target, self.router.leader(target))
            }
        };
        let Some(node) = node else {
            return;
        };
        let found = self.router.found(target);
        let rack = self.profile.rack.clone();
        let options = FetchOptions {
            max_wait_ms: i32::try_from(self.profile.max_wait_ms).unwrap_or(i32::MAX),
            max_bytes: i32::try_from(self.profile.max_bytes).unwrap_or(i32::MAX),
            found,
            rack: rack.as_deref(),
        };
        let limit = self.profile.max_wait_ms + SLACK_MS;
        let target = self.named(target);
        self.router
            .send(now, node, limit, Some(job), |id| match job {
                Job::Fetch { from, .. } => versions.fetch(id, &target, from, options),
                Job::Start { .. } => versions.list_offsets(id, &target, found, EARLIEST),
                Job::End { .. } => versions.list_offsets(id, &target, found, LATEST),
            });
    }
}

/// Returns the offset after the last complete batch of a response.
pub(super) fn next_position(mut bytes: &[u8]) -> i64 {
    let mut next = 0;
    while let Some(header) = BatchHeader::read(bytes) {
        next = header.last + 1;
        bytes = &bytes[header.size..];
    }
    next
}

impl Client for Reader {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if matches!(input, ClientInput::WindDown) {
            self.winding_down = true;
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
        let may_send = self.router.working() == 0 && !self.winding_down;
        let next = (may_send && self.next_target().is_some()).then_some(self.next_at);
        self.router.deadline().into_iter().chain(next).min()
    }

    fn is_idle(&self) -> bool {
        self.winding_down && self.router.working() == 0
    }

    fn status(&self) -> String {
        format!("reader with {} requests in flight", self.router.working())
    }
}

/// ListOffsets' timestamp for the log start.
pub(super) const EARLIEST: i64 = -2;
/// ListOffsets' timestamp for the high watermark.
pub(super) const LATEST: i64 = -1;
const SLACK_MS: u64 = 3_000;
