//! Brokers and their sessions: registrations and heartbeats.

use super::Controller;
use crate::{
    controller::{
        Evidence,
        decide::{
            ApiError, RegistrationStep, Sweep, broker_heartbeat, fence_broker, register_broker,
        },
        image::BrokerImage,
        messages::{
            BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, BrokerRegistrationRequestData,
            BrokerRegistrationResponseData, from_wire_uuid,
        },
        records::Record,
        request::{ControllerReply, Ticket},
    },
    ids::NodeId,
    protocol::private::{BrokerHealth, Carrier, CurrentEpoch, ReplacedEpoch},
    time::Instant,
};

impl Controller {
    /// Advances a registration: parks its reply, or returns the cleanup records that must come first.
    pub(super) fn registration_step(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: &BrokerRegistrationRequestData,
    ) -> Option<Vec<Record>> {
        let id = NodeId(request.broker_id);
        let context = self.context();
        let leading = self.leading.as_ref()?;
        let image = &leading.speculative;
        if let Some(reply) = image.broker(id).and_then(|it| reject_if_late(it, request)) {
            self.leading.as_mut()?.park(ticket, reply);
            return None;
        }
        let mut session = leading.sessions.of(image, id, now);
        // This process's own broker has no live predecessor: that ended together with the previous controller.
        session.is_valid &= id != self.node_id;
        // A broker that completed a controlled shutdown sends no more heartbeats, so its next incarnation need not wait.
        let has_left = |known: &BrokerImage| known.fenced && known.in_controlled_shutdown;
        session.is_valid &= !image.broker(id).is_some_and(has_left);
        // A confirmed session also protects a live broker from the delayed registration of a dead incarnation.
        let has_restarted = |known: &BrokerImage| {
            known.epoch == request.previous_broker_epoch
                || (!leading.sessions.is_confirmed(id) && is_same_node(known, request))
        };
        session.is_valid &= !image.broker(id).is_some_and(has_restarted);
        // Before its first heartbeat a broker is protected only from such delayed registrations, not from another node, as in
        // Kafka.
        let is_other_node = |known: &BrokerImage| !is_same_node(known, request);
        session.is_valid &=
            !(leading.sessions.is_new(id) && image.broker(id).is_some_and(is_other_node));
        let expires = self.session_end(now);
        let step = register_broker(image, &context, request, leading.log_end, Some(session));
        let is_amended = image
            .broker(id)
            .is_some_and(|known| from_wire_uuid(request.incarnation_id) == known.incarnation_id);
        let leading = self.leading.as_mut()?;
        let reply = match step {
            Ok(RegistrationStep::Cleanup(records)) => return Some(records),
            Ok(RegistrationStep::Registered(decision)) => {
                if !is_amended {
                    leading
                        .sessions
                        .register(id, decision.reply.broker_epoch, expires);
                }
                leading.append(decision.records, &mut self.outputs);
                if leading.log_reports.is_awaiting() {
                    // An election may have waited for the previous incarnation, and this one may never report.
                    leading.work.sweep(Sweep::Leaderless);
                }
                decision.reply
            }
            Err(ApiError { code, .. }) => BrokerRegistrationResponseData {
                error_code: code.code(),
                broker_epoch: -1,
                ..BrokerRegistrationResponseData::default()
            },
        };
        leading.park(ticket, ControllerReply::RegisterBroker(reply));
        None
    }

    /// Fences a dead broker without waiting for its session. If it is alive after all, its next heartbeat unfences it.
    pub(crate) fn on_broker_failure(
        &mut self,
        now: Instant,
        id: NodeId,
        epoch: i64,
        evidence: Evidence,
    ) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        if leading
            .speculative
            .broker(id)
            .is_none_or(|broker| broker.epoch != epoch)
        {
            return;
        }
        match evidence {
            Evidence::Reset => return leading.sessions.doubt(id),
            Evidence::Absent if !leading.sessions.is_inherited(id) => return,
            Evidence::Absent | Evidence::Dead => {}
        }
        leading.sessions.forget(id);
        if let Some(record) = fence_broker(&leading.speculative, id) {
            leading.append(vec![record], &mut self.outputs);
            leading.work.sweep(Sweep::Unfit(id));
            self.work(now);
        }
    }

    pub(super) fn heartbeat(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: &BrokerHeartbeatRequestData,
    ) {
        let id = NodeId(request.broker_id);
        let expires = self.session_end(now);
        let is_stalled = request
            .payload::<BrokerHealth>()
            .is_some_and(|health| health.is_disk_stalled);
        let retained = (is_stalled && self.keeps_stalled_broker(id))
            .then(|| request.clone().with_want_fence(false));
        let request = retained.as_ref().unwrap_or(request);
        let Some(leading) = &mut self.leading else {
            return;
        };
        let session = leading.sessions.of(&leading.speculative, id, now);
        let mut outcome = broker_heartbeat(&leading.speculative, request, session);
        if let Ok(outcome) = &mut outcome {
            self.on_report(request, &mut outcome.decision.reply);
            self.on_load(now, request);
            self.request_handovers(request, &mut outcome.decision.reply);
        }
        let leading = self.leading.as_mut().expect("it still leads");
        let reply = match outcome {
            Ok(outcome) => {
                let offset = request.current_metadata_offset;
                let epoch = request.broker_epoch;
                leading.sessions.touch(id, epoch, expires, offset);
                if is_stalled {
                    leading.sessions.stall(id);
                }
                // A broker that leads nothing is fenced without a controlled shutdown, and a successor on a new disk cannot
                // prove that it stopped.
                if outcome.decision.reply.should_shut_down {
                    leading.sessions.forget(id);
                }
                leading.append(outcome.decision.records, &mut self.outputs);
                if let Some(sweep) = outcome.sweep {
                    leading.work.sweep(sweep);
                }
                outcome.decision.reply
            }
            Err(ApiError { code, .. }) => BrokerHeartbeatResponseData {
                error_code: code.code(),
                is_caught_up: false,
                is_fenced: true,
                ..BrokerHeartbeatResponseData::default()
            },
        };
        leading.park(ticket, ControllerReply::BrokerHeartbeat(reply));
    }
}

/// Two live processes cannot share both a log directory and their listeners.
fn is_same_node(known: &BrokerImage, request: &BrokerRegistrationRequestData) -> bool {
    let endpoints = known.endpoints.iter().map(|it| (it.host.as_str(), it.port));
    let directories = request.log_dirs.iter().copied().map(from_wire_uuid);
    endpoints.eq(request
        .listeners
        .iter()
        .map(|it| (it.host.as_str(), it.port)))
        && directories.eq(known.log_dirs.iter().copied())
}

/// Rejects a registration that does not name the one it would replace. A live sender retries with the epoch in the reply.
fn reject_if_late(
    known: &BrokerImage,
    request: &BrokerRegistrationRequestData,
) -> Option<ControllerReply> {
    let ReplacedEpoch(replaced) = request.payload()?;
    let is_late =
        replaced != known.epoch && from_wire_uuid(request.incarnation_id) != known.incarnation_id;
    is_late.then(|| ControllerReply::RegisterBroker(CurrentEpoch(known.epoch).to_response()))
}
