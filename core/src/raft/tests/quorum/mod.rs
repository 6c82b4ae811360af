//! Simulates a quorum deterministically, for scripted crashes and partitions. The network delays and reorders messages.

mod elections;
mod fencing;
mod membership;
mod model;
mod node;
mod replication;
mod snapshots;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    ids::{Epoch, NodeId},
    log::tests::disk::{Draw, Keep},
    planted::PlantedSet,
    raft::{CallId, LinkLost, PeerReply, PeerRequest, RaftConfig, ReplyBody, Voter, VoterSet},
};

use super::host::check;
use model::ReferenceModel;
use node::{Incarnation, Node, Outcome, StepContext};

#[derive(Clone, Debug)]
enum Message {
    Request(NodeId, NodeId, CallId, PeerRequest),
    Reply(NodeId, NodeId, CallId, Result<PeerReply, LinkLost>),
}

#[derive(Clone, Copy, Debug)]
enum End {
    Kill,
    Power,
    TotalPowerLoss,
}

#[derive(Debug)]
struct Quorum {
    nodes: Vec<Node>,
    /// The partitioned links, by direction.
    blocked: BTreeSet<(NodeId, NodeId)>,
    messages: BTreeMap<(u64, u64), Message>,
    sent: u64,
    now_us: u64,
    dice: Draw,
    planted: PlantedSet,
    model: ReferenceModel,
    appended: u32,
}

fn settings(voters: usize) -> RaftConfig {
    let set = VoterSet::new(
        (1..=voters).map(|id| Voter::without_endpoints(NodeId(i32::try_from(id).unwrap()), None)),
    );
    RaftConfig {
        cluster_id: None,
        ..RaftConfig::new(String::new(), check, set)
    }
}

impl Quorum {
    /// Makes a quorum of voters and observers that have not started.
    fn new(seed: u64, voters: usize, observers: usize) -> Self {
        let config = settings(voters);
        let nodes = (1..=voters + observers)
            .map(|id| Node::new(i32::try_from(id).unwrap(), config.clone(), seed))
            .collect();
        Self {
            nodes,
            blocked: BTreeSet::new(),
            messages: BTreeMap::new(),
            sent: 0,
            now_us: 1_000_000,
            dice: Draw::new(seed + 1),
            planted: PlantedSet::NONE,
            model: ReferenceModel::default(),
            appended: 0,
        }
    }

    fn with(mut self, change: impl Fn(&mut RaftConfig)) -> Self {
        for node in &mut self.nodes {
            change(&mut node.config);
        }
        self
    }

    /// Starts a quorum and runs it until the cluster is bootstrapped.
    fn bootstrapped(seed: u64, voters: usize, observers: usize) -> Self {
        Self::new(seed, voters, observers).found()
    }

    fn found(mut self) -> Self {
        for id in 1..=self.nodes.len() {
            self.start(id);
        }
        let leader = self.run_until(20_000, |quorum| quorum.leader().is_some());
        assert!(leader, "no leader: {:?}", self.probes());
        self
    }

    fn at(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id - 1]
    }

    fn live(&self, id: usize) -> &Incarnation {
        self.nodes[id - 1].live.as_ref().expect("it runs")
    }

    fn is_up(&self, id: usize) -> bool {
        self.nodes[id - 1].live.is_some()
    }

    fn start(&mut self, id: usize) {
        self.act(id, Node::start);
    }

    fn end(&mut self, id: usize, end: End) {
        let node = &mut self.nodes[id - 1];
        node.live = None;
        match end {
            End::Kill => node.disk.kill(),
            End::Power => node.disk.tear(&mut self.dice),
            End::TotalPowerLoss => node.disk.crash(Keep::None),
        }
    }

    /// Returns the replica that leads in the latest epoch, once it may append.
    fn leader(&self) -> Option<usize> {
        (1..=self.nodes.len())
            .filter(|id| self.is_up(*id) && self.live(*id).raft.is_leader())
            .max_by_key(|id| self.live(*id).raft.epoch())
    }

    /// Appends a unique record.
    fn append(&mut self, id: usize) -> bool {
        self.appended += 1;
        let record = Bytes::from(format!("record {} {}", self.appended, "x".repeat(40)));
        let mut is_taken = false;
        self.act(id, |node, moment| {
            node.call(moment, |raft, cx| {
                is_taken = raft.append(cx, vec![record]).is_ok();
            })
        });
        is_taken
    }

    /// Runs one step of a replica, sends its messages, and checks the invariants.
    fn act(&mut self, id: usize, act: impl FnOnce(&mut Node, &mut StepContext<'_>) -> Outcome) {
        let node = &mut self.nodes[id - 1];
        let mut moment = StepContext {
            now_us: self.now_us,
            dice: &mut self.dice,
            planted: self.planted,
        };
        let outcome = act(node, &mut moment);
        let key = node.key;
        for event in outcome.events {
            self.model.on_event(key.id, &event);
            if let Some(live) = &mut self.nodes[id - 1].live {
                live.events.push(event);
            }
        }
        for (to, call, request) in outcome.sends {
            if let PeerRequest::Vote(vote) = &request
                && !vote.is_pre_vote
            {
                self.model.on_vote(key, vote.epoch, key);
            }
            self.post(Message::Request(key.id, to, call, request));
        }
        for (requested, reply) in outcome.replies {
            if let (Some(vote), ReplyBody::Vote { granted: true }) = (&requested.vote, &reply.body)
            {
                self.model.on_vote(key, vote.epoch, vote.candidate);
            }
            self.post(Message::Reply(
                key.id,
                requested.from,
                requested.call,
                Ok(reply),
            ));
        }
        self.model.on_step(&mut self.nodes[id - 1]);
        self.model.check_commit(&self.nodes);
    }

    fn post(&mut self, message: Message) {
        let (from, to) = match &message {
            Message::Request(from, to, ..) | Message::Reply(from, to, ..) => (*from, *to),
        };
        if self.blocked.contains(&(from, to)) {
            // The sender may notice, or not.
            if let Message::Request(from, to, call, _) = message
                && self.dice.roll(2) == 0
            {
                self.put(Message::Reply(to, from, call, Err(LinkLost)));
            }
            return;
        }
        self.put(message);
    }

    fn put(&mut self, message: Message) {
        let delay = 50 + self.dice.roll(2_000);
        self.sent += 1;
        let at = self.now_us + delay as u64;
        self.messages.insert((at, self.sent), message);
    }

    fn deliver(&mut self, message: Message) {
        let index = |id: NodeId| usize::try_from(id.0).unwrap();
        match message {
            Message::Request(from, to, call, request) => {
                if self.is_up(index(to)) {
                    self.act(index(to), |node, moment| {
                        node.take_request(moment, (from, call), request)
                    });
                } else {
                    self.put(Message::Reply(to, from, call, Err(LinkLost)));
                }
            }
            Message::Reply(from, to, call, reply) => self.act(index(to), |node, moment| {
                node.call(moment, |raft, cx| raft.on_peer_reply(cx, from, call, reply))
            }),
        }
    }

    /// Runs the next event unless it is after `until_us`.
    fn step(&mut self, until_us: u64) -> bool {
        let message = self.messages.first_key_value().map(|((at, _), _)| *at);
        let node = (1..=self.nodes.len())
            .filter_map(|id| Some((self.nodes[id - 1].next_at()?, id)))
            .min();
        match (message, node) {
            (Some(at), node) if at <= until_us && node.is_none_or(|(next, _)| at <= next) => {
                let (_, message) = self.messages.pop_first().expect("it is there");
                self.now_us = self.now_us.max(at);
                self.deliver(message);
                true
            }
            (_, Some((at, id))) if at <= until_us => {
                self.now_us = self.now_us.max(at);
                self.act(id, Node::act);
                true
            }
            _ => false,
        }
    }

    fn run(&mut self, millis: u64) {
        let until_us = self.now_us + millis * 1_000;
        while self.model.violation.is_none() && self.step(until_us) {}
        self.now_us = self.now_us.max(until_us);
    }

    #[track_caller]
    fn assert_settles(&mut self, millis: u64) {
        let settled = self.run_until(millis, Self::is_settled);
        assert!(settled, "{:?}", self.probes());
    }

    /// Runs until the condition holds; returns false on timeout.
    fn run_until(&mut self, millis: u64, holds: impl Fn(&Self) -> bool) -> bool {
        let until_us = self.now_us + millis * 1_000;
        while !holds(self) {
            if self.model.violation.is_some() || !self.step(until_us) {
                self.now_us = self.now_us.max(until_us);
                return holds(self);
            }
        }
        true
    }

    fn isolate(&mut self, id: usize) {
        for other in 1..=self.nodes.len() {
            if other != id {
                self.block_link(id, other);
                self.block_link(other, id);
            }
        }
    }

    fn block_link(&mut self, from: usize, to: usize) {
        let pair = [from, to].map(|id| self.nodes[id - 1].key.id);
        self.blocked.insert((pair[0], pair[1]));
    }

    fn heal(&mut self) {
        self.blocked.clear();
    }

    fn epoch(&self) -> Epoch {
        let ids = (1..=self.nodes.len()).filter(|id| self.is_up(*id));
        ids.map(|id| self.live(id).raft.epoch())
            .max()
            .unwrap_or_default()
    }

    /// Returns whether there is a leader and every replica has committed its whole log.
    fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let end = self.live(leader).raft.probe().log_end;
        (1..=self.nodes.len())
            .filter(|id| self.is_up(*id))
            .all(|id| {
                let probe = self.live(id).raft.probe();
                probe.high_watermark == end && probe.epoch == self.epoch()
            })
    }

    fn probes(&self) -> Vec<(usize, Option<crate::raft::RaftProbe>, Option<String>)> {
        if let Some(violation) = &self.model.violation {
            println!("{violation:?}");
        }
        (1..=self.nodes.len())
            .map(|id| {
                let live = self.nodes[id - 1].live.as_ref();
                let probe = live.map(|live| live.raft.probe());
                (id, probe, live.and_then(|live| live.fatal.clone()))
            })
            .collect()
    }

    /// Fails the test if anything was violated.
    fn check(&self) {
        assert_eq!(self.model.violation, None, "{:#?}", self.probes());
        for (id, _, fatal) in self.probes() {
            assert_eq!(fatal, None, "node {id}");
        }
    }
}
