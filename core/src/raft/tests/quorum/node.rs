//! One replica of a simulated quorum: its disk, its incarnation, and the order in which its storage works.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    ids::{NodeId, Offset, Uuid},
    log::tests::disk::{Disk, Draw},
    planted::PlantedSet,
    raft::{
        CallId, LocalReplica, PeerReply, PeerRequest, PeerTicket, Raft, RaftConfig, RaftContext,
        RaftEvent, RaftProbe, ReplicaKey, ReplyBody, VoteRequest,
    },
    storage::{Completion, FileId, FileOp, LogDirId, OpId, Owner, Part, StorageQueue},
    time::{Instant, Now, Timestamp},
};

use super::super::host::{DIRECTORY, ordering_key};

const OWNER: Owner = Owner(7);

/// The state of a replica that survives restarts.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) key: ReplicaKey,
    pub(super) disk: Disk,
    pub(super) config: RaftConfig,
    /// The cluster id in `meta.properties`.
    pub(super) cluster_id: Option<String>,
    pub(super) live: Option<Box<Incarnation>>,
    pub(super) incarnations: u64,
    /// How much longer than usual a sync of the log takes.
    pub(super) log_sync_us: u64,
    pub(super) seed: u64,
}

#[derive(Debug)]
pub(super) struct Incarnation {
    pub(super) raft: Raft,
    storage: StorageQueue,
    queue: Vec<Queued>,
    paths: BTreeMap<FileId, String>,
    pub(super) tickets: BTreeMap<PeerTicket, PendingRequest>,
    next_ticket: u64,
    /// The state machine: all committed records.
    pub(super) state: Vec<Bytes>,
    pub(super) applied: Offset,
    pub(super) events: Vec<RaftEvent>,
    pub(super) fatal: Option<String>,
    pub(super) is_closed: bool,
    /// The probe after the last input.
    pub(super) seen: Option<RaftProbe>,
    /// The batches that were not committed then, by their ends.
    pub(super) batches: BTreeMap<Offset, crate::ids::Epoch>,
}

/// An inbound request that awaits its response.
#[derive(Clone, Debug)]
pub(super) struct PendingRequest {
    pub(super) from: NodeId,
    pub(super) call: CallId,
    /// Set for a binding vote, but not for a pre-vote.
    pub(super) vote: Option<VoteRequest>,
}

#[derive(Debug)]
struct Queued {
    id: OpId,
    op: FileOp,
    key: Option<String>,
    submitted: u64,
    ready_at: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) events: Vec<RaftEvent>,
    pub(super) sends: Vec<(NodeId, CallId, PeerRequest)>,
    pub(super) replies: Vec<(PendingRequest, PeerReply)>,
}

pub(super) struct StepContext<'a> {
    pub(super) now_us: u64,
    pub(super) dice: &'a mut Draw,
    pub(super) planted: PlantedSet,
}

impl Node {
    pub(super) fn new(id: i32, config: RaftConfig, seed: u64) -> Self {
        Self {
            key: ReplicaKey {
                id: NodeId(id),
                directory: Uuid([u8::try_from(id).unwrap(); 16]),
            },
            disk: Disk::default(),
            config,
            cluster_id: None,
            live: None,
            incarnations: 0,
            log_sync_us: 0,
            seed,
        }
    }

    pub(super) fn start(&mut self, moment: &mut StepContext<'_>) -> Outcome {
        self.disk.kill();
        self.incarnations += 1;
        let mut config = self.config.clone();
        config.cluster_id.clone_from(&self.cluster_id);
        let own = format!("cluster=of-{}", self.key.id);
        config.bootstrap_records = vec![Bytes::from(own), Bytes::from_static(b"feature")];
        config.seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        config.seed[8] = u8::try_from(self.key.id.0).unwrap();
        config.seed[16..24].copy_from_slice(&self.incarnations.to_le_bytes());
        let local = LocalReplica {
            key: self.key,
            log_dir: LogDirId(0),
            owner: OWNER,
        };
        self.live = Some(Box::new(Incarnation {
            raft: Raft::new(config, local),
            storage: StorageQueue::default(),
            queue: Vec::new(),
            paths: BTreeMap::new(),
            tickets: BTreeMap::new(),
            next_ticket: 0,
            state: Vec::new(),
            applied: 0,
            events: Vec::new(),
            fatal: None,
            is_closed: false,
            seen: None,
            batches: BTreeMap::new(),
        }));
        self.call(moment, |raft, cx| raft.start(cx))
    }

    /// Delivers an input and collects its outputs.
    pub(super) fn call(
        &mut self,
        moment: &mut StepContext<'_>,
        act: impl FnOnce(&mut Raft, &mut RaftContext<'_>),
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(live) = &mut self.live else {
            return outcome;
        };
        act(&mut live.raft, &mut context(moment, &mut live.storage));
        while let Some(event) = live.raft.poll_event() {
            live.on_event(moment, &event, &mut self.cluster_id);
            outcome.events.push(event);
        }
        while let Some(send) = live.raft.poll_send() {
            outcome.sends.push(send);
        }
        while let Some((ticket, reply)) = live.raft.poll_reply() {
            let requested = live.tickets.remove(&ticket).expect("one reply per request");
            let reply = read_files(&self.disk, reply);
            outcome.replies.push((requested, reply));
        }
        live.submit(&self.disk, moment, self.log_sync_us);
        outcome
    }

    pub(super) fn take_request(
        &mut self,
        moment: &mut StepContext<'_>,
        (from, call): (NodeId, CallId),
        request: PeerRequest,
    ) -> Outcome {
        let Some(live) = &mut self.live else {
            return Outcome::default();
        };
        live.next_ticket += 1;
        let ticket = PeerTicket(live.next_ticket);
        let vote = match &request {
            PeerRequest::Vote(vote) if !vote.is_pre_vote => Some(vote.clone()),
            _ => None,
        };
        live.tickets
            .insert(ticket, PendingRequest { from, call, vote });
        self.call(moment, |raft, cx| raft.on_peer_request(cx, request, ticket))
    }

    /// Returns when this replica has something to do on its own: an operation that ends, or a deadline.
    pub(super) fn next_at(&self) -> Option<u64> {
        let live = self.live.as_ref()?;
        let storage = live.first_ready().map(|at| live.queue[at].ready_at);
        let deadline = live.raft.deadline().map(|due| due.as_nanos() / 1_000);
        storage.into_iter().chain(deadline).min()
    }

    /// Completes the next operation or fires the next timer.
    pub(super) fn act(&mut self, moment: &mut StepContext<'_>) -> Outcome {
        let Some(live) = &mut self.live else {
            return Outcome::default();
        };
        let ready = live
            .first_ready()
            .filter(|at| live.queue[*at].ready_at <= moment.now_us);
        let Some(at) = ready else {
            return self.call(moment, |raft, cx| raft.on_timeout(cx));
        };
        let queued = live.queue.remove(at);
        let result = self.disk.perform(&queued.op, queued.submitted);
        let id = queued.id;
        if id.owner != OWNER {
            return Outcome::default();
        }
        self.call(moment, |raft, cx| {
            raft.on_completion(cx, Completion { id, result });
        })
    }

    /// Returns the batches that are durable here, as epoch and end of each, and the end of the latest durable snapshot.
    pub(super) fn durable_log(&self) -> (Vec<(crate::ids::Epoch, Offset)>, Offset) {
        let files = self.disk.paths_in(DIRECTORY);
        let mut batches = Vec::new();
        let mut snapshot = 0;
        for path in files {
            let Some(content) = self.disk.durable_content(&path) else {
                continue;
            };
            let name = path.rsplit('/').next().unwrap_or_default();
            if let Some(id) = crate::raft::SnapshotId::from_file_name(name) {
                snapshot = snapshot.max(id.end_offset);
            }
            if name.ends_with(".log") {
                for view in crate::batch::BatchIter::new(content, 0) {
                    let Ok(view) = view else { break };
                    let header = view.header();
                    if view.check_crc().is_err() {
                        break;
                    }
                    let end = header.next_offset().unwrap_or(0);
                    batches.push((header.partition_leader_epoch(), end));
                }
            }
        }
        (batches, snapshot)
    }
}

impl Incarnation {
    fn on_event(
        &mut self,
        moment: &StepContext<'_>,
        event: &RaftEvent,
        cluster_id: &mut Option<String>,
    ) {
        match event {
            RaftEvent::SnapshotLoaded {
                end_offset,
                records,
                ..
            } => {
                self.state.clone_from(records);
                self.applied = *end_offset;
            }
            RaftEvent::Committed {
                base_offset,
                records,
                ..
            } => {
                assert!(*base_offset >= self.applied, "applied twice");
                self.applied = *base_offset + records.len() as Offset;
                self.state.extend(records.iter().cloned());
            }
            RaftEvent::SnapshotNeeded { at } => {
                let state = self.state.clone();
                self.raft
                    .write_snapshot(&mut context(moment, &mut self.storage), *at, state);
            }
            RaftEvent::Fatal { message } => self.fatal = Some(message.clone()),
            RaftEvent::Closed => self.is_closed = true,
            RaftEvent::Bootstrapping
            | RaftEvent::BecameLeader { .. }
            | RaftEvent::LostLeadership { .. }
            | RaftEvent::LeaderChanged { .. }
            | RaftEvent::Warning { .. }
            | RaftEvent::Notice(_) => {}
        }
        if cluster_id.is_none()
            && let Some(first) = self.state.first()
        {
            let text = String::from_utf8_lossy(first);
            let id = text.strip_prefix("cluster=").expect("the first record");
            *cluster_id = Some(id.to_owned());
            self.raft.join_cluster(id.to_owned());
        }
    }

    /// Queues the submitted operations. Those on one file keep their order, even across file ids.
    fn submit(&mut self, disk: &Disk, moment: &mut StepContext<'_>, log_sync_us: u64) {
        while let Some(submitted) = self.storage.pop() {
            let key = ordering_key(&mut self.paths, &submitted.op);
            let takes_us = match &submitted.op {
                FileOp::Sync { .. } => 500 + moment.dice.roll(4_000),
                _ => moment.dice.roll(150),
            };
            let held_us = if self.syncs_log(&submitted.op) {
                log_sync_us
            } else {
                0
            };
            self.queue.push(Queued {
                id: submitted.id,
                submitted: disk.tick,
                op: submitted.op,
                key,
                ready_at: moment.now_us + takes_us as u64 + held_us,
            });
        }
    }

    fn syncs_log(&self, op: &FileOp) -> bool {
        let FileOp::Sync { files, .. } = op else {
            return false;
        };
        let mut paths = files.iter().filter_map(|it| self.paths.get(&it.file));
        paths.any(|path| path.ends_with(".log"))
    }

    /// Finds the earliest operation that has no predecessor on its file.
    fn first_ready(&self) -> Option<usize> {
        let mut busy: Vec<&str> = Vec::new();
        let mut first: Option<usize> = None;
        for (at, queued) in self.queue.iter().enumerate() {
            if let Some(key) = &queued.key {
                if busy.contains(&key.as_str()) {
                    continue;
                }
                busy.push(key);
            }
            if first.is_none_or(|first| queued.ready_at < self.queue[first].ready_at) {
                first = Some(at);
            }
        }
        first
    }
}

/// Reads the ranges of files in a reply, as a link does when it sends them.
fn read_files(disk: &Disk, mut reply: PeerReply) -> PeerReply {
    if let ReplyBody::Fetch(fetch) = &mut reply.body
        && let crate::raft::FetchOutcome::Records(parts) = &mut fetch.news
    {
        for part in parts {
            *part = Part::Bytes(disk.send(std::slice::from_ref(part)).unwrap().into());
        }
    }
    reply
}

fn context<'a>(moment: &StepContext<'_>, storage: &'a mut StorageQueue) -> RaftContext<'a> {
    RaftContext {
        now: Now {
            instant: Instant::from_nanos(moment.now_us * 1_000),
            wall: Timestamp::from_millis(i64::try_from(moment.now_us / 1_000).unwrap()),
        },
        storage,
        planted: moment.planted,
    }
}
