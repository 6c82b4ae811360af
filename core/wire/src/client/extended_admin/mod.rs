//! The admin client for groups and feature levels.

mod api;
mod messages;
mod raw;
mod share;

use std::collections::VecDeque;

pub use self::api::{
    AdminCompletion, AdminRequest, AdminResponse, BrokerFeatures, GroupDescription, GroupListing,
    MemberDescription, ShareOffset,
};
pub use self::raw::{RawRequest, RawResponse};
use super::{
    ApiError, CallId, ClientConfig, ClientInput, ClientMachine, ClientOutput, Cluster,
    RequestError, group_requests,
    hedge::Hedge,
    network::{Network, Peer},
    request::Response,
};
use crate::{
    ids::NodeId,
    protocol::{ApiKey, ErrorCode, messages::FindCoordinatorRequestData},
    sorted::SortedMap,
    time::{Instant, Now},
};

/// An admin client for the operations that [`AdminCall`](super::AdminCall), an exhaustive enum, cannot be extended with.
///
/// A call chooses its brokers, then sends to each in turn. After a retriable error it starts over, because coordinators may have moved.
#[derive(Debug)]
pub struct ExtendedAdmin {
    network: Network<Tag>,
    timeout_ms: u64,
    calls: SortedMap<CallId, Call>,
    completions: VecDeque<AdminCompletion>,
    next_call: u64,
    needs_pump: bool,
    now: Instant,
}

type Tag = (CallId, Step);

#[derive(Clone, Copy, Debug)]
enum Step {
    FindCoordinator(Peer),
    Request(NodeId),
}

/// `None` while the call continues.
type Progress = Result<Option<AdminResponse>, RequestError>;

#[derive(Debug)]
struct Call {
    id: CallId,
    request: AdminRequest,
    lookup: Hedge,
    /// The brokers that have yet to respond; the last is next.
    targets: Vec<NodeId>,
    /// The merged responses of the others.
    partial: Option<AdminResponse>,
    /// ConsumerGroupDescribe is unsupported or did not find the group.
    describes_classic: bool,
    is_in_flight: bool,
    not_before: Instant,
    started: Instant,
    deadline: Instant,
    failures: u32,
    repeats: u32,
    last_error: Option<ApiError>,
}

impl ExtendedAdmin {
    /// Creates an admin client whose calls time out after `timeout_ms`.
    #[must_use]
    pub fn new(client: ClientConfig, timeout_ms: u64) -> Self {
        Self {
            network: Network::new(client),
            timeout_ms,
            calls: SortedMap::new(),
            completions: VecDeque::new(),
            next_call: 0,
            needs_pump: false,
            now: Instant::ORIGIN,
        }
    }

    /// Starts a call, which ends with one [`AdminCompletion`].
    pub fn call(&mut self, now: Now, request: AdminRequest) -> CallId {
        self.now = self.now.max(now.instant);
        self.next_call += 1;
        self.needs_pump = true;
        if matches!(
            request,
            AdminRequest::ListGroups | AdminRequest::DescribeFeatures
        ) {
            self.network.refresh.request();
        }
        let id = CallId(self.next_call);
        let call = Call {
            id,
            request,
            lookup: Hedge::default(),
            targets: Vec::new(),
            partial: None,
            describes_classic: false,
            is_in_flight: false,
            not_before: Instant::ORIGIN,
            started: self.now,
            deadline: self.now.plus_millis(self.timeout_ms),
            failures: 0,
            repeats: 0,
            last_error: None,
        };
        self.calls.insert(id, call);
        id
    }

    /// Returns the known brokers; there are none until one has responded.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.network.cluster
    }

    /// Runs one step of a call, unless the call has ended.
    fn step(&mut self, id: CallId, step: impl FnOnce(&mut Call, &mut Network<Tag>) -> Progress) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        match step(call, &mut self.network).transpose() {
            None => {}
            Some(Err(RequestError::Rejected(error))) if error.code.is_retriable() => {
                call.restart(self.now, &mut self.network, error)
            }
            Some(result) => {
                let repeats = call.repeats.saturating_add(call.is_in_flight.into());
                self.completions.push_back(AdminCompletion {
                    id,
                    result,
                    repeats,
                });
                self.calls.remove(&id);
            }
        }
    }
}

impl Call {
    fn advance(&mut self, now: Instant, network: &mut Network<Tag>) -> Progress {
        if now >= self.deadline {
            return Err(RequestError::TimedOut(self.last_error.take()));
        }
        if network.cluster.brokers.is_empty() {
            if network.refresh.is_settled() {
                network.refresh.request();
            }
            return Ok(None);
        }
        if self.is_in_flight || now < self.not_before {
            return Ok(None);
        }
        if self.targets.is_empty() {
            self.choose_targets(now, network)?;
        }
        let Some(&broker) = self.targets.last() else {
            return Ok(None);
        };
        let peer = Peer::Broker(broker);
        if network.ensure(now, peer) {
            self.describes_classic |= network
                .version(peer, ApiKey::ConsumerGroupDescribe, i16::MAX)
                .is_none();
            self.send(now, network, broker)?;
            self.is_in_flight = true;
        } else if !network.is_responsive(now, peer) {
            let message = Some(format!("broker {broker} is unreachable"));
            return Err(ApiError {
                code: ErrorCode::NetworkException,
                message,
            }
            .into());
        }
        Ok(None)
    }

    fn choose_targets(
        &mut self,
        now: Instant,
        network: &mut Network<Tag>,
    ) -> Result<(), RequestError> {
        match &self.request {
            AdminRequest::ListGroups | AdminRequest::DescribeFeatures => {
                // A broker that is missing from old metadata would be skipped silently.
                if network.refresh.updated_at >= self.started {
                    self.targets.extend(network.cluster.brokers.keys());
                }
            }
            AdminRequest::Raw(RawRequest {
                broker: Some(broker),
                ..
            }) => self.targets.push(*broker),
            AdminRequest::Balance(_)
            | AdminRequest::UpdateFeatures { .. }
            | AdminRequest::Raw(_) => {
                // Any broker forwards it to the controller.
                let brokers = network.cluster.brokers.keys();
                let turn = usize::try_from(self.failures).unwrap_or_default();
                self.targets.extend(brokers.cycle().nth(turn));
            }
            AdminRequest::DescribeGroup { group }
            | AdminRequest::FetchOffsets { group }
            | AdminRequest::CommitOffsets { group, .. }
            | AdminRequest::DescribeShareGroup { group }
            | AdminRequest::FetchShareOffsets { group }
            | AdminRequest::AlterShareOffsets { group, .. }
            | AdminRequest::DeleteGroup { group } => {
                if let Some(peer) = self.lookup.next(now, network) {
                    group_requests::find_coordinator(
                        network,
                        now,
                        peer,
                        (self.id, Step::FindCoordinator(peer)),
                        group,
                    )?;
                }
            }
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        now: Instant,
        network: &mut Network<Tag>,
        step: Step,
        response: Option<&Response>,
    ) -> Progress {
        let broker = match step {
            Step::Request(broker) => broker,
            Step::FindCoordinator(peer) => {
                self.lookup.complete(now, peer, network);
                // Another broker may have responded first.
                if self.targets.is_empty() {
                    let (broker, _) = group_requests::coordinator(
                        &network.read::<FindCoordinatorRequestData>(now, response)?,
                    )?;
                    self.targets.push(broker);
                }
                return Ok(None);
            }
        };
        self.is_in_flight = false;
        let result = self.read(now, network, broker, response);
        if result
            .as_ref()
            .is_err_and(|error| group_requests::is_coordinator_lost(error.code))
        {
            self.repeats = self.repeats.saturating_add(1);
        }
        let Some(response) = result? else {
            return Ok(None);
        };
        match (&mut self.partial, response) {
            (Some(AdminResponse::Groups(all)), AdminResponse::Groups(more)) => all.extend(more),
            (Some(AdminResponse::Features(all)), AdminResponse::Features(more)) => all.extend(more),
            (partial, response) => *partial = Some(response),
        }
        self.targets.pop();
        Ok(self.partial.take_if(|_| self.targets.is_empty()))
    }

    fn restart(&mut self, now: Instant, network: &mut Network<Tag>, error: ApiError) {
        self.targets.clear();
        self.partial = None;
        self.describes_classic = false;
        self.last_error = Some(error);
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.plus_millis(network.quick_backoff_ms(self.failures));
        network.refresh.request();
    }
}

impl ClientMachine for ExtendedAdmin {
    type Event = AdminCompletion;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = self.now.max(now.instant);
        self.needs_pump = false;
        let now = self.now;
        self.network.handle(now, input);
        while let Some(((id, step), response)) = self.network.poll_response() {
            self.step(id, |call, network| {
                call.on_response(now, network, step, response.as_ref())
            });
        }
        let ids: Vec<CallId> = self.calls.keys().copied().collect();
        for id in ids {
            self.step(id, |call, network| call.advance(now, network));
        }
        self.network.pump(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput<AdminCompletion>> {
        self.network
            .poll_output()
            .or_else(|| self.completions.pop_front().map(ClientOutput::Event))
    }

    fn deadline(&self) -> Option<Instant> {
        if self.needs_pump {
            return Some(self.now);
        }
        let timers = self.calls.values().flat_map(|call| {
            [
                Some(call.deadline),
                Some(call.not_before),
                call.lookup.deadline(self.now),
            ]
        });
        timers
            .flatten()
            .filter(|at| *at > self.now)
            .chain(self.network.deadline(self.now))
            .min()
    }
}
