//! Calls that succeed or fail as a whole: those about groups, feature levels and the balancer, and raw requests.
//!
//! Such a call begins as [`Unit::Unrouted`], which gives way to one [`Unit::Broker`] for each broker that must respond. After a
//! retriable error it starts over, because coordinators may have moved.

mod messages;
mod share;

use super::{Admin, AdminCall, AdminResult, ApiError, CallId, RawRequest, Tag, Unit, empty_result};
use crate::{
    client::{RequestError, group_requests, network::Peer, request::Response},
    ids::NodeId,
    protocol::{ApiKey, ErrorCode, messages::FindCoordinatorRequestData},
};

impl Admin {
    /// Replaces [`Unit::Unrouted`] with brokers, or sends the request that will tell which they are.
    pub(super) fn choose_brokers(&mut self, id: CallId) -> Result<(), RequestError> {
        let (now, network) = (self.now, &mut self.network);
        let open = self.calls.get_mut(&id).expect("the call is pending");
        if network.cluster.brokers.is_empty() {
            if network.refresh.is_settled() {
                network.refresh.request();
            }
            return Ok(());
        }

        let brokers = network.cluster.brokers.keys().copied().map(Unit::Broker);
        match &open.call {
            AdminCall::DescribeGroup { group }
            | AdminCall::FetchOffsets { group }
            | AdminCall::CommitOffsets { group, .. }
            | AdminCall::DescribeShareGroup { group }
            | AdminCall::FetchShareOffsets { group }
            | AdminCall::AlterShareOffsets { group, .. }
            | AdminCall::DeleteGroup { group } => {
                if let Some(peer) = open.lookup.next(now, network) {
                    let tag = Tag::FindCoordinator(id, peer);
                    group_requests::find_coordinator(network, now, peer, tag, group)?;
                }
            }
            AdminCall::ListGroups | AdminCall::DescribeFeatures => {
                // A broker that is missing from old metadata would be skipped silently.
                if network.refresh.updated_at >= open.started {
                    open.left = brokers.collect();
                }
            }
            AdminCall::Raw(RawRequest {
                broker: Some(broker),
                ..
            }) => open.left = [Unit::Broker(*broker)].into(),
            // Any broker forwards the others to the controller.
            _ => {
                open.left = brokers
                    .cycle()
                    .skip(open.failures as usize)
                    .take(1)
                    .collect()
            }
        }
        Ok(())
    }

    pub(super) fn on_coordinator(&mut self, id: CallId, peer: Peer, response: Option<&Response>) {
        let Some(open) = self.calls.get_mut(&id) else {
            return;
        };
        open.lookup.complete(self.now, peer, &mut self.network);
        // Another broker may have responded first.
        if !open.left.contains(&Unit::Unrouted) {
            return;
        }

        let found = self
            .network
            .read::<FindCoordinatorRequestData>(self.now, response);
        match found.and_then(|found| group_requests::coordinator(&found)) {
            Ok((broker, _)) => open.left = [Unit::Broker(broker)].into(),
            Err(error) => self.fail_attempt(id, error),
        }
    }

    /// Sends the call to one of its brokers, once that is connected.
    pub(super) fn send_whole(&mut self, id: CallId, broker: NodeId) -> Result<(), RequestError> {
        let peer = Peer::Broker(broker);
        if !self.network.ensure(self.now, peer) {
            if !self.network.is_responsive(self.now, peer) {
                let message = Some(format!("broker {broker} is unreachable"));
                self.fail_attempt(
                    id,
                    ApiError {
                        code: ErrorCode::NetworkException,
                        message,
                    },
                );
            }
            return Ok(());
        }

        let open = self.calls.get_mut(&id).expect("the call is pending");
        open.describes_classic |= self
            .network
            .version(peer, ApiKey::ConsumerGroupDescribe, i16::MAX)
            .is_none();
        open.send(self.now, &mut self.network, peer, Tag::Whole(id, broker))?;
        open.left.remove(&Unit::Broker(broker));
        open.in_flight.insert(Unit::Broker(broker));
        Ok(())
    }

    pub(super) fn on_whole_response(
        &mut self,
        id: CallId,
        broker: NodeId,
        response: Option<&Response>,
    ) {
        let Some(open) = self.calls.get_mut(&id) else {
            return;
        };
        open.in_flight.remove(&Unit::Broker(broker));

        match (
            open.read(self.now, &mut self.network, broker, response),
            &mut open.result,
        ) {
            (Ok(None), _) => drop(open.left.insert(Unit::Broker(broker))),
            (Ok(Some(AdminResult::Groups(more))), AdminResult::Groups(all)) => all.extend(more),
            (Ok(Some(AdminResult::Features(more))), AdminResult::Features(all)) => all.extend(more),
            (Ok(Some(only)), result) => *result = only,
            (Err(error), _) => {
                if group_requests::is_coordinator_lost(error.code) {
                    open.repeats = open.repeats.saturating_add(1);
                }
                self.fail_attempt(id, error);
            }
        }
    }

    /// Starts the call over after a backoff, or ends it if the error is final.
    fn fail_attempt(&mut self, id: CallId, error: ApiError) {
        let open = self.calls.get_mut(&id).expect("the call is pending");
        assert!(open.in_flight.is_empty(), "one request at a time");
        if !error.code.is_retriable() {
            return self.finish(id, Some(error.into()));
        }

        open.left = [Unit::Unrouted].into();
        open.result = empty_result(&open.call);
        open.describes_classic = false;
        open.last_error = Some(error);
        open.failures = open.failures.saturating_add(1);
        open.not_before = self
            .now
            .plus_millis(self.network.quick_backoff_ms(open.failures));
        self.network.refresh.request();
    }
}
