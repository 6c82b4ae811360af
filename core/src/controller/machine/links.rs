//! Appends the decisions about cluster links, one topic at a time, so that no request outgrows a metadata batch.

use super::Controller;
use crate::{
    controller::{
        AnyReply,
        decide::{
            ApiError, Decision, DecisionContext, links,
            mirrors::{self, Proposal},
        },
    },
    ids::NodeId,
    protocol::{
        ErrorCode,
        linking::{LinkReport, attach, attached},
        messages::{
            AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
            AssignReplicasToDirsRequestData,
        },
    },
};

impl Controller {
    pub(super) fn command_link(
        &mut self,
        request: &AlterPartitionReassignmentsRequestData,
    ) -> Result<Decision<AnyReply>, ApiError> {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let leading = self.leading.as_mut().expect("the caller checked the role");
        let command = attached(&request._unknown_tagged_fields)
            .filter(|_| request.topics.is_empty())
            .ok_or_else(|| {
                ApiError::new(
                    ErrorCode::InvalidRequest,
                    "Unknown or malformed link command.",
                )
            })?;
        for records in links::command(&leading.speculative, &context, &mut self.rng, command)? {
            leading.append(records, &mut self.outputs);
        }
        let report = LinkReport {
            metadata_offset: leading.last_to_read(&mut self.outputs) + 1,
            ..Default::default()
        };
        Ok(Decision::answer(AnyReply::response(
            AlterPartitionReassignmentsResponseData {
                _unknown_tagged_fields: attach(&report),
                ..Default::default()
            },
        )))
    }

    pub(super) fn commit_mirrors(&mut self, request: &AssignReplicasToDirsRequestData) {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let broker = NodeId(request.broker_id);
        if let Some(leading) = &mut self.leading
            && let Some(proposals) = attached::<Vec<Proposal>>(&request._unknown_tagged_fields)
            && leading
                .speculative
                .broker(broker)
                .is_some_and(|it| it.epoch == request.broker_epoch)
        {
            for proposal in proposals {
                let records = mirrors::commit(
                    &leading.speculative,
                    &context,
                    &mut self.rng,
                    broker,
                    proposal,
                );
                leading.append(records.unwrap_or_default(), &mut self.outputs);
            }
        }
    }
}
