//! A group member that consumes at least once, written independently of the shipped client.

mod classic;
mod consumer;
mod coordinator;
mod fetcher;
mod offsets;
mod profile;
mod responses;
mod zombie;

use std::collections::BTreeSet;

use seedlog_core::{
    protocol::{ErrorCode, KafkaString, messages::SyncGroupRequestData},
    time::{Instant, Now},
};

use self::{
    consumer::Heartbeats,
    coordinator::Coordinator,
    fetcher::Fetcher,
    profile::{Identity, Profile},
    zombie::Zombie,
};
use super::Target;
use crate::{
    application::{Application, GroupObservation, Observation, Offsets},
    client::{Client, ClientInput, ClientOutput},
    group::{HEARTBEAT_INTERVAL_MS, MemberFault, MemberPlan, Protocol},
    history::PartitionRef,
    random::{Stream, Streams},
};

#[derive(Debug)]
pub(crate) struct Member {
    group: usize,
    commit_confirms_member: bool,
    profile: Profile,
    coordinator: Coordinator<(Instant, Request)>,
    fetcher: Fetcher,
    process: Process,
    zombie: Option<Zombie>,
    /// The member is down or stalled until then.
    wakes_at: Instant,
    stream: Stream,
    observations: Vec<Observation>,
}

/// The state that a restart loses.
#[derive(Debug)]
struct Process {
    identity: Identity,
    step: Step,
    heartbeats: Heartbeats,
    /// When a KIP-848 revocation completes, and what the member keeps.
    revoking: Option<(Instant, BTreeSet<PartitionRef>)>,
    /// The partitions claimed in the last JoinGroup.
    claimed: BTreeSet<PartitionRef>,
    committed: Offsets,
    heartbeat_at: Instant,
    commit_at: Instant,
    audit_at: Instant,
    /// The next request is a commit, if there is anything to commit.
    commits_first: bool,
    /// How long the member will be away once it has left.
    leaves_for_ms: Option<u64>,
    dies_joining: bool,
}

#[derive(Debug)]
enum Step {
    Join,
    Sync(Box<SyncGroupRequestData>),
    Stable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Commit,
    Leave,
    FetchOffsets,
    Membership,
    Revoke,
    ZombieCommit,
}

#[derive(Debug)]
enum Request {
    JoinGroup,
    SyncGroup { generation: i32 },
    Heartbeat,
    ConsumerGroupHeartbeat { is_full: bool },
    Leave,
    OffsetCommit { tenure: u32, offsets: Offsets },
    OffsetFetch,
}

enum Failure {
    Error(ErrorCode),
    Garbled(String),
}

impl From<String> for Failure {
    fn from(what: String) -> Self {
        Self::Garbled(what)
    }
}

fn check(code: i16) -> Result<(), Failure> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(error) => Err(Failure::Error(error)),
        None => Err(format!("unknown error code {code}").into()),
    }
}

impl Process {
    fn new(protocol: Protocol, tenure: u32, stream: &mut Stream) -> Self {
        let member_id = match protocol {
            Protocol::Consumer => format!("member-{:x}", stream.word()).into(),
            _ => KafkaString::default(),
        };
        Self {
            identity: Identity {
                member_id,
                epoch: -1,
                tenure,
            },
            step: Step::Join,
            heartbeats: Heartbeats::new(stream),
            revoking: None,
            claimed: BTreeSet::new(),
            committed: Offsets::new(),
            heartbeat_at: Instant::ORIGIN,
            commit_at: Instant::ORIGIN,
            audit_at: Instant::ORIGIN,
            commits_first: false,
            leaves_for_ms: None,
            dies_joining: false,
        }
    }
}

impl Member {
    pub(crate) fn new(
        (group, id): (usize, &str),
        commit_confirms_member: bool,
        plan: MemberPlan,
        nodes: usize,
        targets: &[Target],
        mut stream: Stream,
    ) -> Self {
        let streams = Streams::new(stream.word());
        let profile = Profile::new(id, plan, targets.to_vec(), &mut stream);
        let heartbeats = plan.protocol != Protocol::Manual;
        Self {
            group,
            commit_confirms_member,
            coordinator: Coordinator::new(
                profile.group.clone(),
                nodes,
                streams.stream("coordinator"),
            ),
            fetcher: Fetcher::new(nodes, targets.to_vec(), streams.stream("fetcher")),
            process: Process::new(plan.protocol, 0, &mut stream),
            profile,
            zombie: None,
            wakes_at: Instant::ORIGIN,
            stream,
            observations: vec![Observation::Group(
                group,
                GroupObservation::Subscribed { heartbeats },
            )],
        }
    }

    fn observe(&mut self, observation: GroupObservation) {
        self.observations
            .push(Observation::Group(self.group, observation));
    }

    fn own(&mut self, partition_refs: BTreeSet<PartitionRef>) {
        self.fetcher.assign(&partition_refs);
        let tenure = self.process.identity.tenure;
        self.observe(GroupObservation::Owns {
            tenure,
            partition_refs,
        });
    }

    /// Gives up all partitions.
    fn end_tenure(&mut self) {
        let tenure = self.process.identity.tenure;
        self.observe(GroupObservation::Ended { tenure });
        self.fetcher.assign(&BTreeSet::new());
        self.process.identity.tenure += 1;
        self.process.revoking = None;
    }

    fn restart(&mut self, now: Now, down_ms: u64) {
        self.end_tenure();
        self.start_process(now, down_ms);
    }

    fn start_process(&mut self, now: Now, after_ms: u64) {
        self.fetcher.assign(&BTreeSet::new());
        self.coordinator.disconnect(now);
        self.process = Process::new(
            self.profile.protocol,
            self.process.identity.tenure + 1,
            &mut self.stream,
        );
        self.wakes_at = now.instant.plus_millis(after_ms);
    }

    fn uncommitted(&self) -> impl Iterator<Item = (PartitionRef, i64)> {
        self.fetcher.positions().filter(|(partition_ref, offset)| {
            self.process.committed.get(partition_ref) != Some(offset)
        })
    }

    /// Returns the most urgent task, and when it can be done.
    fn next_task(&self) -> Option<(Instant, Task)> {
        let ready_at = self.coordinator.ready_at()?.max(self.wakes_at);
        self.profile
            .partition_refs()
            .try_for_each(|partition_ref| self.fetcher.topic_id(partition_ref).map(drop))?;
        let (process, at_once) = (&self.process, Instant::ORIGIN);
        let is_stable = matches!(process.step, Step::Stable);
        let commit = if process.commits_first {
            Some(at_once)
        } else {
            is_stable.then_some(process.commit_at)
        };
        let tasks = [
            (
                commit.filter(|_| self.uncommitted().next().is_some()),
                Task::Commit,
            ),
            (process.leaves_for_ms.map(|_| at_once), Task::Leave),
            (
                is_stable.then(|| {
                    if self.fetcher.needs_offsets() {
                        at_once
                    } else {
                        process.audit_at
                    }
                }),
                Task::FetchOffsets,
            ),
            (
                Some(if is_stable {
                    process.heartbeat_at
                } else {
                    at_once
                }),
                Task::Membership,
            ),
            (process.revoking.as_ref().map(|(at, _)| *at), Task::Revoke),
            (
                self.zombie.as_ref().map(|zombie| zombie.wakes_at),
                Task::ZombieCommit,
            ),
        ];
        let (at, task) = tasks
            .into_iter()
            .filter_map(|(at, task)| Some((at?, task)))
            .min()?;
        Some((at.max(ready_at), task))
    }

    fn perform(&mut self, now: Now, task: Task) {
        self.process.commits_first = false;
        match task {
            Task::Commit => {
                self.process.commit_at = now.instant.plus_millis(self.stream.within(100..=1_500));
                self.commit(
                    now,
                    &self.process.identity.clone(),
                    self.uncommitted().collect(),
                );
            }
            Task::ZombieCommit => {
                let zombie = self.zombie.as_ref().expect("a zombie is due");
                self.commit(now, &zombie.identity.clone(), zombie.offsets.clone());
            }
            Task::FetchOffsets => {
                self.process.audit_at = now.instant.plus_millis(self.stream.within(100..=2_000));
                let body = offsets::fetch_request(&self.profile, &self.process.identity);
                self.coordinator.send(
                    now,
                    (now.instant, Request::OffsetFetch),
                    self.profile.versions.fetch,
                    &body,
                );
            }
            Task::Revoke => {
                let (_, kept) = self.process.revoking.take().expect("a revocation is due");
                self.delay_commit(now, &kept);
                self.own(kept);
                self.process.heartbeat_at = now.instant;
            }
            Task::Leave => self.leave(now),
            Task::Membership => self.maintain_membership(now),
        }
    }

    fn commit(&mut self, now: Now, identity: &Identity, offsets: Offsets) {
        let body = offsets::commit_request(&self.profile, identity, &offsets);
        self.observe(GroupObservation::Committing {
            offsets: offsets.clone(),
            once: true,
        });
        let request = Request::OffsetCommit {
            tenure: identity.tenure,
            offsets,
        };
        self.coordinator.send(
            now,
            (now.instant, request),
            self.profile.versions.commit,
            &body,
        );
    }

    fn leave(&mut self, now: Now) {
        self.end_tenure();
        let (profile, identity) = (&self.profile, &self.process.identity);
        let purpose = (now.instant, Request::Leave);
        if profile.protocol == Protocol::Consumer {
            self.coordinator.send(
                now,
                purpose,
                consumer::VERSION,
                &consumer::leave_request(profile, identity),
            );
        } else {
            self.coordinator.send(
                now,
                purpose,
                profile.versions.leave,
                &classic::leave_request(profile, identity),
            );
        }
    }

    /// Sends the next JoinGroup, SyncGroup or heartbeat.
    fn maintain_membership(&mut self, now: Now) {
        let (sent, versions) = (now.instant, self.profile.versions);
        self.process.heartbeat_at = sent.plus_millis(HEARTBEAT_INTERVAL_MS.into());
        match (self.profile.protocol, &self.process.step) {
            (Protocol::Manual, _) => {
                self.own(self.profile.partition_refs().collect());
                self.process.step = Step::Stable;
                self.process.heartbeat_at = Instant::NEVER;
                self.observations
                    .push(Observation::Activity("manual-assignment"));
            }
            (Protocol::Consumer, _) => {
                let body = self.process.heartbeats.request(
                    &self.profile,
                    &self.process.identity,
                    &self.fetcher,
                );
                let is_full = body.rebalance_timeout_ms != -1;
                self.coordinator.send(
                    now,
                    (sent, Request::ConsumerGroupHeartbeat { is_full }),
                    consumer::VERSION,
                    &body,
                );
            }
            (protocol, Step::Join) => {
                if protocol == Protocol::Eager {
                    self.end_tenure();
                }
                self.process.claimed = self.fetcher.owned();
                let body = classic::join_request(
                    &self.profile,
                    &self.process.identity,
                    &self.process.claimed,
                );
                self.coordinator
                    .send(now, (sent, Request::JoinGroup), versions.join, &body);
            }
            (_, Step::Sync(body)) => {
                let request = Request::SyncGroup {
                    generation: body.generation_id,
                };
                self.coordinator
                    .send(now, (sent, request), versions.sync, &**body);
                // Unless it succeeds.
                self.process.step = Step::Join;
            }
            (_, Step::Stable) => {
                let body = classic::heartbeat_request(&self.profile, &self.process.identity);
                self.coordinator
                    .send(now, (sent, Request::Heartbeat), versions.heartbeat, &body);
            }
        }
    }
}

impl Client for Member {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if let Some(consumed) = self.fetcher.handle(now, input.clone()) {
            self.observe(consumed);
        }
        if let Some(((sent, request), response)) = self.coordinator.handle(now, input) {
            self.on_completed(now, sent, request, response);
        }
        while let Some((_, task)) = self.next_task().filter(|(at, _)| *at <= now.instant) {
            self.perform(now, task);
        }
        if self.wakes_at <= now.instant {
            self.fetcher.fetch(now);
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.coordinator
            .poll_output()
            .or_else(|| self.fetcher.poll_output())
    }

    fn deadline(&self) -> Option<Instant> {
        let task = self.next_task().map(|(at, _)| at);
        let fetch = self.fetcher.fetch_at().map(|at| at.max(self.wakes_at));
        [
            task,
            fetch,
            self.coordinator.deadline(),
            self.fetcher.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// A member stays to the end of the run, where GroupStable judges it.
    fn is_idle(&self) -> bool {
        true
    }

    fn status(&self) -> String {
        format!("member of {}", self.profile.group)
    }
}

impl Application for Member {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.observations)
    }

    fn inject(&mut self, now: Now, fault: MemberFault) -> bool {
        let is_member = self.profile.protocol != Protocol::Manual;
        match fault {
            _ if self.wakes_at > now.instant => return false,
            MemberFault::Crash { for_ms } => self.restart(now, for_ms),
            MemberFault::Stall { for_ms } => {
                self.wakes_at = now.instant.plus_millis(for_ms);
                self.process.commits_first = true;
            }
            _ if !is_member => return false,
            MemberFault::Leave { for_ms } => {
                self.process.leaves_for_ms = Some(for_ms);
                self.process.commits_first = true;
            }
            MemberFault::CrashWhileJoining => {
                self.restart(now, 0);
                self.process.dies_joining = true;
            }
            MemberFault::Zombie { for_ms } => {
                let offsets: Offsets = self.fetcher.positions().collect();
                if offsets.is_empty() || self.zombie.is_some() {
                    return false;
                }
                let (identity, wakes_at) = (
                    self.process.identity.clone(),
                    now.instant.plus_millis(for_ms),
                );
                self.zombie = Some(Zombie {
                    identity,
                    offsets,
                    wakes_at,
                });
                self.start_process(now, 0);
            }
        }
        true
    }
}
