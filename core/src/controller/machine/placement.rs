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
        messages::UnregisterBrokerResponseData,
        private::{Carrier, linking::LinkCommand},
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
        let decision = self.decide_placement(now, request).unwrap_or_else(|error| {
            Decision::reply_only(request.rejected(error.code, error.message.as_deref()))
        });
        self.adopt(ticket, decision);
        self.work(now);
    }

    fn decide_placement(
        &mut self,
        now: Instant,
        request: &PlacementRequest,
    ) -> Result<Decision<AnyReply>, ApiError> {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let leading = self.leading.as_mut().expect("the caller checked the role");
        let image = &leading.speculative;
        match request {
            PlacementRequest::List(data) => Ok(Decision::reply_only(AnyReply::response(
                list_reassignments(image, data),
            ))),
            PlacementRequest::Unregister(data) => {
                let records = unregister_broker(image, &context, NodeId(data.broker_id))?;
                leading.sessions.forget(NodeId(data.broker_id));
                Ok(Decision {
                    records,
                    reply: AnyReply::response(UnregisterBrokerResponseData::default()),
                })
            }
            PlacementRequest::Alter(data) if data.has_payload::<LinkCommand>() => {
                self.command_link(now, data)
            }
            PlacementRequest::Alter(data) => {
                image
                    .require(Capability::Reassignment)
                    .map_err(|text| ApiError::new(ErrorCode::UnsupportedVersion, text))?;
                if let Some(command) = BalanceCommand::from_request(data) {
                    let command =
                        command.map_err(|text| ApiError::new(ErrorCode::InvalidRequest, text))?;
                    let decision = leading
                        .balancer
                        .command(image, &context, command)
                        .map_err(|text| ApiError::new(ErrorCode::InvalidReplicaAssignment, text))?;
                    return Ok(decision.map(|report| AnyReply::response(report.to_response())));
                }
                let decision = alter_reassignments(image, &context, data);
                if !BatchSize::of(&decision.records).fits() {
                    return Err(ApiError::new(ErrorCode::PolicyViolation, EXCESSIVELY_LARGE));
                }
                Ok(decision.map(AnyReply::response))
            }
        }
    }

    pub(super) fn balance(&mut self, now: Instant) {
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
