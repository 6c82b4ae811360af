//! Runs the balancer, and the requests that change where replicas are.

use super::Controller;
use crate::{
    controller::{
        AnyReply, Capability, PlacementRequest, Ticket,
        batch_size::BatchSize,
        decide::{
            ApiError, Decision, DecisionContext, EXCESSIVELY_LARGE, alter_reassignments,
            list_reassignments, unregister_broker,
        },
    },
    ids::NodeId,
    protocol::{
        ErrorCode,
        balancing::BalanceCommand,
        messages::{BrokerHeartbeatRequestData, UnregisterBrokerResponseData},
        private::{Carrier, DiskUse, LoadReport, linking::LinkCommand},
    },
    time::Instant,
};

impl Controller {
    pub(super) fn handle_placement(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: &PlacementRequest,
    ) {
        match self.decide_placement(now, ticket, request) {
            Ok(Some(decision)) => self.adopt(ticket, decision),
            Ok(None) => self.serve_balancer_command(now),
            Err(error) => {
                let reply = request.rejected(error.code, error.message.as_deref());
                self.adopt(ticket, Decision::reply_only(reply));
            }
        }
        self.work(now);
    }

    /// Returns `None` for a command that the balancer has queued.
    fn decide_placement(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: &PlacementRequest,
    ) -> Result<Option<Decision<AnyReply>>, ApiError> {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let leading = self.leading.as_mut().expect("the caller checked the role");
        let image = &leading.speculative;
        match request {
            PlacementRequest::List(data) => Ok(Some(Decision::reply_only(AnyReply::response(
                list_reassignments(image, data),
            )))),
            PlacementRequest::Unregister(data) => {
                let records = unregister_broker(image, &context, NodeId(data.broker_id))?;
                leading.sessions.forget(NodeId(data.broker_id));
                Ok(Some(Decision {
                    records,
                    reply: AnyReply::response(UnregisterBrokerResponseData::default()),
                }))
            }
            PlacementRequest::Alter(data) if data.has_payload::<LinkCommand>() => {
                self.command_link(now, data).map(Some)
            }
            PlacementRequest::Alter(data) => {
                image
                    .require(Capability::Reassignment)
                    .map_err(|text| ApiError::new(ErrorCode::UnsupportedVersion, text))?;
                if let Some(command) = BalanceCommand::from_request(data) {
                    let command =
                        command.map_err(|text| ApiError::new(ErrorCode::InvalidRequest, text))?;
                    leading.balancer.queue(now, ticket, command);
                    return Ok(None);
                }
                let decision = alter_reassignments(image, &context, data);
                if !BatchSize::of(&decision.records).fits() {
                    return Err(ApiError::new(ErrorCode::PolicyViolation, EXCESSIVELY_LARGE));
                }
                Ok(Some(decision.map(AnyReply::response)))
            }
        }
    }

    fn serve_balancer_command(&mut self, now: Instant) {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let leading = self.leading.as_mut();
        let Some((ticket, outcome)) =
            leading.and_then(|it| it.balancer.poll_command(now, &it.speculative, &context))
        else {
            return;
        };

        let decision = match outcome {
            Ok(decision) => decision.map(|report| AnyReply::response(report.to_response())),
            Err(reason) => {
                let request = PlacementRequest::Alter(BalanceCommand::Status.to_request());
                Decision::reply_only(
                    request.rejected(ErrorCode::InvalidReplicaAssignment, Some(&reason)),
                )
            }
        };
        self.adopt(ticket, decision);
    }

    /// Takes the load in a valid heartbeat.
    pub(super) fn on_load(&mut self, now: Instant, request: &BrokerHeartbeatRequestData) {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        if let (Some(leading), Some(report)) = (&mut self.leading, request.payload::<LoadReport>())
        {
            let (state, broker) = ((now, &leading.speculative), NodeId(request.broker_id));
            let records = leading.balancer.on_load(state, &context, broker, &report);
            leading.append(records, &mut self.outputs);
        }
    }

    /// Returns the disks of the active brokers, while this node leads.
    pub(crate) fn disks(&self) -> Vec<(NodeId, DiskUse)> {
        (self.leading.as_ref()).map_or_default(|it| it.balancer.disks(&it.speculative))
    }

    pub(super) fn balance(&mut self, now: Instant) {
        self.serve_balancer_command(now);
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        if let Some(leading) = &mut self.leading {
            let records = leading.balancer.follow_up(&leading.speculative, &context);
            leading.append(records, &mut self.outputs);
            let records = leading.balancer.step(now, &leading.speculative, &context);
            leading.append(records, &mut self.outputs);
            leading.balancer.schedule(now, &leading.speculative);
        }
    }
}
