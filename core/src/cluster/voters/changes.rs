//! The leader's queue of voter requests. The first one waits for its preconditions, probes a new voter, appends its change and
//! responds when that is committed.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{
    addresses::NEW_VOTER,
    plan::{Rejection, Step},
};
use crate::{
    cluster::{
        Cluster, ClusterEvent, ControllerRequestId, bootstrap, raft_context,
        voter_probe::VoterProbe,
    },
    controller::{
        AnyReply, ControllerReply, Ticket, VoterRequest,
        features::supported_levels,
        image::formation::{self, AWAITS_VOTERS},
        records::{VoterV1, VotersV1},
    },
    ids::{Epoch, NodeId, Offset},
    peer::CallError,
    planted::Planted,
    protocol::{ErrorCode, ResponseBody},
    raft::Voter,
    storage::StorageQueue,
    time::{Instant, Now},
};

const QUEUED_MAX: usize = 32;
const BUSY: &str = "An earlier voter change, or the leader's epoch, is not committed yet.";

#[derive(Debug)]
enum State {
    Waiting,
    Probing(VoterProbe),
    Probed,
    /// With the log end that must be committed.
    Appended(Step, Offset),
}

#[derive(Debug)]
struct Change {
    ticket: Ticket,
    request: VoterRequest,
    voter: Voter,
    epoch: Epoch,
    deadline: Instant,
    state: State,
}

/// How far a change got in one turn.
enum Progress {
    Blocked(String),
    Advanced,
    Done,
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct VoterChanges {
    queue: VecDeque<Change>,
}

impl VoterChanges {
    pub(in crate::cluster) fn deadline(&self) -> Option<Instant> {
        self.queue.iter().map(|change| change.deadline).min()
    }

    /// Takes the outcome of a call; returns false if the call is not the probe of a new voter.
    pub(in crate::cluster) fn on_response(
        &mut self,
        id: ControllerRequestId,
        outcome: &Result<Bytes, CallError>,
    ) -> bool {
        match self.queue.front_mut().map(|change| &mut change.state) {
            Some(State::Probing(probe)) => probe.on_response(id, outcome),
            _ => false,
        }
    }
}

impl Cluster {
    pub(in crate::cluster) fn queue_voter_change(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: VoterRequest,
    ) {
        let rejection = match self.validate_voter(&request) {
            Err(rejection) => rejection,
            Ok(_) if self.voter_changes.queue.len() >= QUEUED_MAX => (
                ErrorCode::RequestTimedOut,
                format!("{QUEUED_MAX} voter changes are already waiting."),
            ),
            Ok(voter) => {
                return self.voter_changes.queue.push_back(Change {
                    ticket,
                    request,
                    voter,
                    epoch: self.raft.epoch(),
                    // Short, because a waiting request holds up everything else that its broker forwards.
                    deadline: now.instant.plus_millis(self.quorum_timeout_ms),
                    state: State::Waiting,
                });
            }
        };
        self.respond(now, ticket, &request, Some(rejection));
    }

    /// Returns whether anything happened. The controller must have no output pending.
    pub(in crate::cluster) fn advance_voter_changes(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
    ) -> bool {
        let Some(mut change) = self.voter_changes.queue.pop_front() else {
            return false;
        };
        let rejection = match self.advance_change(now, storage, &mut change) {
            Ok(Progress::Done) => None,
            Err(rejection) => Some(rejection),
            Ok(Progress::Blocked(reason)) if change.deadline <= now.instant => {
                Some((ErrorCode::RequestTimedOut, reason))
            }
            Ok(progress) => {
                let queue = &mut self.voter_changes.queue;
                let overdue = queue.pop_front_if(|next| next.deadline <= now.instant);
                queue.push_front(change);
                let Some(overdue) = overdue else {
                    return matches!(progress, Progress::Advanced);
                };
                change = overdue;
                Some((ErrorCode::RequestTimedOut, BUSY.to_owned()))
            }
        };
        self.respond(now, change.ticket, &change.request, rejection);
        true
    }

    fn advance_change(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        change: &mut Change,
    ) -> Result<Progress, Rejection> {
        let is_same_epoch = change.epoch == self.raft.epoch();
        let is_hasty = self.planted.has(Planted::OVERLAPPING_VOTER_CHANGES);
        // This comes first, because a leader resigns as soon as its own removal is committed.
        if let State::Appended(step, end) = change.state
            && is_same_epoch
            && (self.raft.high_watermark() >= end || is_hasty)
        {
            change.state = State::Probed;
            return Ok(if step == Step::RemoveOldDirectory {
                Progress::Advanced
            } else {
                Progress::Done
            });
        }
        if !is_same_epoch || !self.raft.is_elected() {
            return Err((ErrorCode::NotController, String::new()));
        }
        match &mut change.state {
            State::Appended(..) => {
                return Ok(Progress::Blocked(
                    "The change is not committed yet, and may still take effect.".to_owned(),
                ));
            }
            State::Probing(probe) if !probe.is_complete() => {
                return Ok(Progress::Blocked(self.unreachable(&change.voter)));
            }
            State::Probing(probe) => {
                self.check_probe(std::mem::take(probe), &change.voter)?;
                change.state = State::Probed;
            }
            State::Waiting | State::Probed => {}
        }
        if !self.raft.may_change_voters() && !is_hasty {
            return Ok(Progress::Blocked(BUSY.to_owned()));
        }
        let step = match self.plan_step(now.instant, &change.request, &change.voter) {
            Ok(Some(step)) => step,
            Ok(None) => return Ok(Progress::Done),
            Err((ErrorCode::RequestTimedOut, reason)) => return Ok(Progress::Blocked(reason)),
            Err(rejection) => return Err(rejection),
        };
        if matches!(
            (step, &change.state),
            (Step::Add | Step::RemoveOldDirectory, State::Waiting)
        ) {
            change.state = State::Probing(self.probe_new_voter(&change.voter));
            return Ok(Progress::Advanced);
        }
        change.state = State::Appended(step, self.append_step(now, storage, step, &change.voter)?);
        let timeout_ms = match &change.request {
            VoterRequest::Add(data) if !data.ack_when_committed => return Ok(Progress::Done),
            VoterRequest::Add(data) => u64::try_from(data.timeout_ms).unwrap_or(0),
            VoterRequest::Remove(_) | VoterRequest::Update(_) => self.quorum_timeout_ms,
        };
        change.deadline = now.instant.plus_millis(timeout_ms);
        Ok(Progress::Advanced)
    }

    fn probe_new_voter(&mut self, voter: &Voter) -> VoterProbe {
        self.addresses.set_new_voter(voter);
        let (mut probe, id) = (VoterProbe::default(), self.controller_requests.next_id());
        let call = probe.request(id, voter.id, self.quorum_timeout_ms);
        self.events
            .push_back(ClusterEvent::CallController(NEW_VOTER, id, call));
        probe
    }

    fn check_probe(&self, probe: VoterProbe, voter: &Voter) -> Result<(), Rejection> {
        let ranges = probe.into_features().remove(&voter.id).flatten();
        let ranges = ranges.ok_or_else(|| (ErrorCode::RequestTimedOut, self.unreachable(voter)))?;
        for (name, level) in self.image().features() {
            if !supported_levels(&ranges, name).contains(level) {
                return Err((
                    ErrorCode::InvalidRequest,
                    format!("Node {} does not support {name}={level}.", voter.id),
                ));
            }
        }
        Ok(())
    }

    fn unreachable(&self, voter: &Voter) -> String {
        let address = self.addresses.of(voter).map(|address| address.to_string());
        format!(
            "Node {} does not respond at {}.",
            voter.id,
            address.unwrap_or_default()
        )
    }

    /// Appends the roster and then the voter set, and returns the log end.
    fn append_step(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        step: Step,
        voter: &Voter,
    ) -> Result<Offset, Rejection> {
        let entries = self
            .raft
            .voters()
            .iter()
            .chain([voter])
            .map(bootstrap::voter_record);
        let entries = self.image().voters().iter().cloned().chain(entries);
        let mut roster: BTreeMap<NodeId, VoterV1> = BTreeMap::new();
        roster.extend(entries.map(|entry| (entry.node_id, entry)));
        if step == Step::Remove {
            roster.remove(&voter.id);
        }
        // A removed controller must not add itself again.
        let is_formed = |awaited| step == Step::Remove || roster.len() >= awaited;
        let formed = (self.image().awaited_voters().is_some_and(is_formed))
            .then(|| formation::record(AWAITS_VOTERS, None));
        let voters = roster.into_values().collect();
        let records = [VotersV1 { voters }.into()].into_iter().chain(formed);
        self.controller.append_own(records.collect());
        while let Some(output) = self.controller.poll_output() {
            if let Err(message) = self.on_controller_output(now, storage, output) {
                self.events.push_back(ClusterEvent::Fatal(message));
                return Err((ErrorCode::NotController, String::new()));
            }
        }
        if !self.raft.is_elected() {
            return Err((ErrorCode::NotController, String::new()));
        }
        let next = step.apply(self.raft.voters(), voter);
        let end = self
            .raft
            .change_voters(&mut raft_context(self.planted, now, storage), next);
        self.controller.on_control_records(end);
        Ok(end)
    }

    fn respond(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &VoterRequest,
        rejection: Option<Rejection>,
    ) {
        let mut reply = match rejection {
            // A client's request is then forwarded to the next leader.
            Some((ErrorCode::NotController, _)) if !matches!(request, VoterRequest::Update(_)) => {
                ControllerReply::NotController.into()
            }
            Some((error, message)) => request.response(error, Some(&message)),
            None => request.response(ErrorCode::None, None),
        };
        if let AnyReply::Response(ResponseBody::UpdateRaftVoter(response)) = &mut reply {
            let (current, leader) = (&mut response.current_leader, self.raft.leader_id());
            current.leader_epoch = self.raft.epoch().0;
            current.leader_id = leader.map_or(-1, |id| id.0);
            if let Some(address) =
                leader.and_then(|id| self.addresses.select(&self.leader_endpoints(id)))
            {
                (current.host, current.port) =
                    (address.host.to_string().into(), address.port.into());
            }
        }
        self.on_decided(now, ticket, reply);
    }
}
