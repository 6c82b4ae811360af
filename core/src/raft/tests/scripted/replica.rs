//! Runs node 1 alone. The test plays its peers, moves its clock, and holds back or fails its file operations.

use std::{collections::BTreeMap, mem};

use bytes::Bytes;

use super::{NODE, batch, config, data, first_entries, key, position, vote};
use crate::{
    ids::{Epoch, NodeId, Offset},
    log::tests::disk::Disk,
    planted::PlantedSet,
    protocol::ErrorCode,
    raft::{
        CallId, FetchLogReply, FetchLogRequest, FetchOutcome, LinkLost, LocalReplica, PeerReply,
        PeerRequest, PeerTicket, Raft, RaftConfig, RaftContext, RaftEvent, ReplyBody, SnapshotId,
        SnapshotPiece, messages::BeginQuorumEpochRequest, tests::host::ordering_key,
    },
    storage::{
        Completion, FaultKind, FileId, FileOp, LogDirId, Owner, Part, StorageFault, StorageOp,
        StorageQueue,
    },
    time::{Instant, Now, Timestamp},
};

const LOCAL: Owner = Owner(7);

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) raft: Raft,
    pub(super) disk: Disk,
    pub(super) now_ms: u64,
    pub(super) events: Vec<RaftEvent>,
    /// The last request to each peer.
    pub(super) requests: BTreeMap<i32, (CallId, PeerRequest)>,
    /// The descriptions of the performed file operations.
    pub(super) performed: Vec<String>,
    /// File operations whose description contains this text fail.
    pub(super) failing: Option<(&'static str, FaultKind)>,
    held: Option<&'static str>,
    sent: Vec<String>,
    replies: BTreeMap<PeerTicket, PeerReply>,
    tickets: u64,
    storage: StorageQueue,
    queue: Vec<Queued>,
    paths: BTreeMap<FileId, String>,
}

#[derive(Debug)]
struct Queued {
    op: StorageOp,
    description: String,
    key: Option<String>,
    submitted: u64,
}

/// The host's side.
impl Replica {
    /// Makes a replica with an empty disk that has not started.
    pub(super) fn new(config: RaftConfig) -> Self {
        let local = LocalReplica {
            key: key(NODE),
            log_dir: LogDirId(0),
            owner: LOCAL,
        };
        Self {
            raft: Raft::new(config, local),
            disk: Disk::default(),
            now_ms: 1_000,
            events: Vec::new(),
            requests: BTreeMap::new(),
            performed: Vec::new(),
            failing: None,
            held: None,
            sent: Vec::new(),
            replies: BTreeMap::new(),
            tickets: 0,
            storage: StorageQueue::default(),
            queue: Vec::new(),
            paths: BTreeMap::new(),
        }
    }

    pub(super) fn start(mut self) -> Self {
        self.call(Raft::start);
        self
    }

    /// Kills the process, and returns its successor, which has the same settings and has not started.
    pub(super) fn kill(mut self) -> Self {
        self.disk.kill();
        let mut next = Self::new(self.raft.config);
        next.raft.configure_peers(self.raft.peers);
        (next.disk, next.now_ms) = (self.disk, self.now_ms);
        next
    }

    pub(super) fn now(&self) -> Now {
        Now {
            instant: Instant::ORIGIN.plus_millis(self.now_ms),
            wall: Timestamp::from_millis(self.now_ms.cast_signed()),
        }
    }

    /// Delivers an input, and performs the file operations that are not held back.
    pub(super) fn call<T>(&mut self, act: impl FnOnce(&mut Raft, &mut RaftContext<'_>) -> T) -> T {
        let result = self.deliver(act);
        while let Some(queued) = self.next_operation() {
            let StorageOp { id, op } = queued.op;
            let result = match self.failing {
                Some((text, kind)) if queued.description.contains(text) => {
                    Err(StorageFault::new(kind))
                }
                _ => self.disk.perform(&op, queued.submitted),
            };
            self.performed.push(queued.description);
            assert!(self.performed.len() < 5_000, "endless I/O");
            if id.owner == LOCAL {
                self.deliver(|raft, cx| raft.on_completion(cx, Completion { id, result }));
            }
        }
        result
    }

    fn deliver<T>(&mut self, act: impl FnOnce(&mut Raft, &mut RaftContext<'_>) -> T) -> T {
        let mut cx = RaftContext {
            now: self.now(),
            storage: &mut self.storage,
            planted: PlantedSet::NONE,
        };
        let result = act(&mut self.raft, &mut cx);
        while let Some(event) = self.raft.poll_event() {
            self.events.push(event);
        }
        while let Some((to, call, request)) = self.raft.poll_send() {
            self.sent.push(format!("{} {to}", name(&request)));
            self.requests.insert(to.0, (call, request));
        }
        while let Some((ticket, reply)) = self.raft.poll_reply() {
            assert_eq!(self.replies.insert(ticket, reply), None, "two responses");
        }
        while let Some(op) = self.storage.pop() {
            let key = ordering_key(&mut self.paths, &op.op);
            self.queue.push(Queued {
                description: describe(&self.paths, &op.op),
                op,
                key,
                submitted: self.disk.tick,
            });
        }
        result
    }

    fn next_operation(&mut self) -> Option<Queued> {
        let at = self.queue.iter().enumerate().position(|(at, it)| {
            let is_held = self.held.is_some_and(|text| it.description.contains(text));
            let mut earlier = self.queue[..at].iter();
            !is_held && (it.key.is_none() || earlier.all(|other| other.key != it.key))
        })?;
        Some(self.queue.remove(at))
    }

    /// Holds back the file operations whose description contains `text`, and releases all others.
    pub(super) fn hold(&mut self, text: &'static str) {
        self.held = Some(text);
        self.call(|_, _| ());
    }

    pub(super) fn release(&mut self) {
        self.held = None;
        self.call(|_, _| ());
    }

    /// Returns the descriptions of the file operations that wait.
    pub(super) fn pending(&self) -> Vec<&str> {
        self.queue.iter().map(|it| &*it.description).collect()
    }

    /// Advances the clock, and fires each timer at its deadline.
    pub(super) fn pass(&mut self, millis: u64) {
        let until = self.now_ms + millis;
        while let Some(due) = self.deadline_ms().filter(|due| *due <= until) {
            self.now_ms = self.now_ms.max(due);
            self.call(Raft::on_timeout);
            assert!(self.deadline_ms().is_none_or(|next| next > self.now_ms));
        }
        self.now_ms = until;
    }

    /// Fires timers until the condition holds, and returns how long that took.
    #[track_caller]
    pub(super) fn wait(&mut self, holds: impl Fn(&Self) -> bool) -> u64 {
        let since = self.now_ms;
        while !holds(self) {
            let due = self.deadline_ms().filter(|due| *due < since + 20_000);
            let due = due.unwrap_or_else(|| panic!("timed out: {:?}", self.raft.probe()));
            self.pass(due.saturating_sub(self.now_ms));
        }
        self.now_ms - since
    }

    #[track_caller]
    pub(super) fn wait_for_role(&mut self, role: &str) -> u64 {
        self.wait(|it| it.role() == role)
    }

    /// Returns how long it takes until the next request.
    #[track_caller]
    pub(super) fn wait_for_request(&mut self) -> u64 {
        self.wait(|it| !it.sent.is_empty())
    }

    fn deadline_ms(&self) -> Option<u64> {
        self.raft.deadline().map(|due| due.as_nanos() / 1_000_000)
    }

    pub(super) fn role(&self) -> &'static str {
        self.raft.probe().role
    }

    pub(super) fn log_end(&self) -> Offset {
        self.raft.probe().log_end
    }

    /// Takes the requests since the last call, as "API recipient, …".
    pub(super) fn sent(&mut self) -> String {
        mem::take(&mut self.sent).join(", ")
    }

    /// Returns the fatal error, or an empty string.
    pub(super) fn fatal(&self) -> String {
        let messages = self.events.iter().filter_map(|event| match event {
            RaftEvent::Fatal { message } => Some(message.as_str()),
            _ => None,
        });
        let messages = Vec::from_iter(messages);
        assert!(messages.len() <= 1, "{messages:?}");
        messages.concat()
    }

    #[track_caller]
    pub(super) fn assert_fails(&self, words: &str) {
        let fatal = self.fatal();
        assert!(fatal.contains(words), "{fatal:?}: {:?}", self.raft.probe());
    }

    /// Returns all warnings, one per line.
    pub(super) fn warnings(&self) -> String {
        let messages = self.events.iter().filter_map(|event| match event {
            RaftEvent::Warning { message } => Some(message.as_str()),
            _ => None,
        });
        Vec::from_iter(messages).join("\n")
    }

    /// Returns the offsets of all snapshot requests.
    pub(super) fn snapshot_requests(&self) -> Vec<Offset> {
        let offsets = self.events.iter().filter_map(|event| match event {
            RaftEvent::SnapshotNeeded { at } => Some(*at),
            _ => None,
        });
        offsets.collect()
    }

    pub(super) fn write_snapshot(&mut self, at: Offset) {
        self.call(|raft, cx| raft.write_snapshot(cx, at, vec![Bytes::from_static(b"state")]));
    }

    /// Takes a snapshot at the high watermark.
    pub(super) fn snapshot(&mut self) -> SnapshotId {
        self.call(|raft, cx| {
            raft.snapshots.make_due();
            raft.maybe_request_snapshot(cx);
        });
        self.write_snapshot(self.raft.high_watermark());
        self.raft.probe().latest_snapshot.expect("a snapshot")
    }

    pub(super) fn append(&mut self) {
        self.call(|raft, cx| raft.append(cx, vec![Bytes::from_static(b"record")]))
            .expect("a leader");
    }

    /// Returns the paths of the files with a suffix.
    pub(super) fn files(&self, suffix: &str) -> Vec<String> {
        let mut paths = self.disk.paths();
        paths.retain(|path| path.ends_with(suffix));
        paths
    }
}

/// The peers' side.
impl Replica {
    pub(super) fn submit(&mut self, request: PeerRequest) -> PeerTicket {
        self.tickets += 1;
        let ticket = PeerTicket(self.tickets);
        self.call(|raft, cx| raft.on_peer_request(cx, request, ticket));
        ticket
    }

    pub(super) fn response(&self, ticket: PeerTicket) -> Option<PeerReply> {
        self.replies.get(&ticket).cloned()
    }

    #[track_caller]
    pub(super) fn round_trip(&mut self, request: PeerRequest) -> PeerReply {
        let ticket = self.submit(request);
        self.response(ticket).expect("a response")
    }

    /// Responds to the last request to a peer, which knows an epoch and its leader.
    pub(super) fn respond_in(
        &mut self,
        (from, epoch, leader): (i32, i32, Option<i32>),
        error: ErrorCode,
        body: Option<ReplyBody>,
    ) {
        let (call, request) = self.requests.remove(&from).expect("a request");
        let reply = PeerReply {
            error,
            epoch: Some(Epoch(epoch)),
            leader: leader.map(NodeId),
            body: body.unwrap_or_else(|| request.empty_body()),
        };
        self.call(|raft, cx| raft.on_peer_reply(cx, NodeId(from), call, Ok(reply)));
    }

    pub(super) fn respond(&mut self, from: i32, body: ReplyBody) {
        let peer = (from, self.raft.epoch().0, None);
        self.respond_in(peer, ErrorCode::None, Some(body));
    }

    pub(super) fn reject(&mut self, from: i32, error: ErrorCode) {
        self.respond_in((from, self.raft.epoch().0, None), error, None);
    }

    pub(super) fn disconnect(&mut self, from: i32) {
        let (call, _) = self.requests.remove(&from).expect("a request");
        self.call(|raft, cx| raft.on_peer_reply(cx, NodeId(from), call, Err(LinkLost)));
    }

    pub(super) fn grant(&mut self, from: i32, granted: bool) {
        self.respond(from, ReplyBody::Vote { granted });
    }

    pub(super) fn begin_epoch(&mut self, leader: i32, epoch: i32) -> ErrorCode {
        let request = BeginQuorumEpochRequest {
            cluster_id: self.raft.config.cluster_id.clone(),
            voter: None,
            leader: NodeId(leader),
            epoch: Epoch(epoch),
            endpoints: Vec::new(),
        };
        self.round_trip(PeerRequest::BeginQuorumEpoch(request))
            .error
    }

    /// Responds to the fetch as the leader.
    pub(super) fn serve(&mut self, news: FetchOutcome, high_watermark: Offset) {
        let body = FetchLogReply {
            high_watermark: Some(high_watermark),
            log_start: 0,
            news,
        };
        let leader = self.raft.leader_id().expect("a leader");
        self.respond(leader.0, ReplyBody::Fetch(body));
    }

    pub(super) fn serve_batches(&mut self, batches: &[Bytes], high_watermark: Offset) {
        let parts = batches.iter().cloned().map(Part::Bytes).collect();
        self.serve(FetchOutcome::Records(parts), high_watermark);
    }

    /// Serves one record in the current epoch.
    pub(super) fn serve_record(&mut self, high_watermark: Offset) {
        let next = batch(self.log_end(), self.raft.epoch().0, data(&["record"]));
        self.serve_batches(&[next], high_watermark);
    }

    /// Serves a snapshot in one chunk.
    pub(super) fn serve_snapshot(&mut self, snapshot: SnapshotId, content: Bytes) {
        self.serve(FetchOutcome::Snapshot(snapshot), snapshot.end_offset);
        let piece = SnapshotPiece {
            snapshot,
            size: content.len() as u64,
            position: 0,
            bytes: vec![Part::Bytes(content)],
        };
        let leader = self.raft.leader_id().expect("a leader");
        self.respond(leader.0, ReplyBody::FetchSnapshot(piece));
    }

    /// Returns a peer's fetch from the log end, which does not wait.
    pub(super) fn fetch_request(&self, from: i32) -> FetchLogRequest {
        FetchLogRequest {
            cluster_id: None,
            replica: key(from),
            epoch: self.raft.epoch(),
            fetch: self.raft.last_position(),
            high_watermark: None,
            max_wait_ms: 0,
            max_bytes: 1 << 20,
        }
    }

    /// Lets a peer acknowledge the whole log.
    pub(super) fn acknowledge(&mut self, from: i32) {
        let reply = self.round_trip(PeerRequest::Fetch(self.fetch_request(from)));
        assert_eq!(reply.error, ErrorCode::None);
    }
}

/// Replicas in each role. Their configured voters are 1, 2 and 3.
impl Replica {
    pub(super) fn empty() -> Self {
        Self::new(config(&[1, 2, 3])).start()
    }

    /// Makes a new replica vote for node 2 in the bootstrap election, and follow it in epoch 1.
    pub(super) fn join(mut self) -> Self {
        self.round_trip(PeerRequest::Vote(vote(2, 1, position(0, 0))));
        self.begin_epoch(2, 1);
        self
    }

    /// Has committed the offsets 0 to 3 under node 2 in epoch 1, and has a fetch in flight.
    pub(super) fn follower() -> Self {
        Self::empty().join().catch_up(&[1, 2, 3])
    }

    pub(super) fn catch_up(mut self, voters: &[i32]) -> Self {
        self.serve_batches(&first_entries(voters), 4);
        assert_eq!(self.raft.high_watermark(), 4, "{}", self.fatal());
        self.forget()
    }

    /// Like a follower, but the voters in its log are 2, 3 and 4.
    pub(super) fn observer() -> Self {
        Self::empty().join().catch_up(&[2, 3, 4])
    }

    /// Has timed out as a follower, and has pre-votes in flight.
    pub(super) fn prospective() -> Self {
        let mut replica = Self::follower();
        replica.wait_for_role("Prospective");
        replica.forget()
    }

    /// Has votes for epoch 2 in flight.
    pub(super) fn candidate() -> Self {
        let mut replica = Self::prospective();
        replica.grant(2, true);
        replica.forget()
    }

    /// Leads epoch 2, whose first entry at offset 4 is not committed.
    pub(super) fn elected() -> Self {
        let mut replica = Self::candidate();
        replica.grant(2, true);
        assert_eq!(replica.role(), "Leader");
        replica.forget()
    }

    /// Leads epoch 2. All voters have just acknowledged the offsets 0 to 4.
    pub(super) fn leader() -> Self {
        let mut replica = Self::elected();
        for voter in [2, 3] {
            replica.respond(voter, ReplyBody::BeginQuorumEpoch);
        }
        replica.pass(10);
        replica.acknowledge(2);
        replica.acknowledge(3);
        assert!(replica.raft.is_leader());
        replica.forget()
    }

    /// Is the only voter, and has committed the offsets 0 to 4 in epoch 1.
    pub(super) fn sole_voter() -> Self {
        Self::new(config(&[1])).start().forget()
    }

    /// Forgets all outputs so far.
    pub(super) fn forget(mut self) -> Self {
        assert_eq!(self.fatal(), "");
        self.sent.clear();
        self.events.clear();
        self.performed.clear();
        self
    }
}

const fn name(request: &PeerRequest) -> &'static str {
    match request {
        PeerRequest::Vote(vote) if vote.is_pre_vote => "PreVote",
        PeerRequest::Vote(_) => "Vote",
        PeerRequest::BeginQuorumEpoch(_) => "Begin",
        PeerRequest::EndQuorumEpoch(_) => "End",
        PeerRequest::Fetch(_) => "Fetch",
        PeerRequest::FetchSnapshot(_) => "FetchSnapshot",
    }
}

/// Returns a line such as "sync log synced-mark", which names files by their extension. The parent directory is "root".
fn describe(paths: &BTreeMap<FileId, String>, op: &FileOp) -> String {
    let short = |path: &str| match path.rsplit(['/', '.']).next() {
        Some("") | None => "root".to_owned(),
        Some("tmp") if path.contains("quorum-state") => "quorum-state".to_owned(),
        Some(name) => name.to_owned(),
    };
    let file = |id: &FileId| paths.get(id).map_or_else(String::new, |path| short(path));
    match op {
        FileOp::List { .. } => "list".to_owned(),
        FileOp::CreateDir { .. } => "create directory".to_owned(),
        FileOp::RemoveDir { .. } => "remove directory".to_owned(),
        FileOp::Open { file: id, .. } => format!("open {}", file(id)),
        FileOp::Write { file: id, .. } | FileOp::WriteMany { file: id, .. } => {
            format!("write {}", file(id))
        }
        FileOp::Reserve { file: id, .. } => format!("reserve {}", file(id)),
        FileOp::Read { file: id, .. } => format!("read {}", file(id)),
        FileOp::Truncate { file: id, .. } => format!("truncate {}", file(id)),
        FileOp::Close { file: id } => format!("close {}", file(id)),
        FileOp::Rename { to, .. } => format!("rename {}", short(to.relative())),
        FileOp::Remove { path } => format!("remove {}", short(path.relative())),
        FileOp::Sync { files, dirs } => {
            let files = files.iter().map(|target| file(&target.file));
            let names = files.chain(dirs.iter().map(|dir| short(dir.relative())));
            format!("sync {}", Vec::from_iter(names).join(" "))
        }
    }
}
