//! Appends the decisions about cluster links, one topic at a time, so that no request outgrows a metadata batch.

use super::Controller;
use crate::{
    controller::{
        AnyReply,
        decide::{ApiError, Decision, DecisionContext, links, mirrors},
    },
    ids::NodeId,
    planted::Planted,
    protocol::{
        messages::{
            AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
            AssignReplicasToDirsRequestData,
        },
        private::{
            Carrier,
            linking::{LinkAction, LinkCommand, LinkReport, MirrorProposals},
        },
    },
    time::Instant,
};

/// The wait of a promotion that names none, about 140 years.
const WAIT_MS_MAX: u64 = 1 << 42;

impl Controller {
    pub(super) fn command_link(
        &mut self,
        now: Instant,
        request: &AlterPartitionReassignmentsRequestData,
    ) -> Result<Decision<AnyReply>, ApiError> {
        // Otherwise this command could extend a promotion that is already over.
        self.cancel_overdue_promotions(now);
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let leading = self.leading.as_mut().expect("the caller checked the role");
        let command: LinkCommand = request
            .payload()
            .filter(|_| request.topics.is_empty())
            .ok_or_else(|| links::invalid("Unknown or malformed link command."))?;
        let image = &leading.speculative;
        let groups = links::command(image, &context, &mut self.rng, &command)?;
        let link = image.links.all().find(|link| link.name == command.name);
        match (link, &command.action) {
            (Some(link), LinkAction::Promote(topics)) => {
                let wait_ms = command
                    .wait_ms
                    .filter(|_| !self.planted.has(Planted::PROMOTION_OUTLIVES_DEADLINE));
                let deadline = now.plus_millis(wait_ms.unwrap_or(u64::MAX).min(WAIT_MS_MAX));
                self.link_leases
                    .on_promote(link.id, topics.as_deref(), deadline);
            }
            (Some(link), LinkAction::Checkpoint(update)) => {
                self.link_leases.on_checkpoint(now, link.id, update)?;
            }
            _ => {}
        }
        for records in groups {
            leading.append(records, &mut self.outputs);
        }
        let report = LinkReport {
            metadata_offset: leading.last_to_read(&mut self.outputs) + 1,
            ..Default::default()
        };
        Ok(Decision::reply_only(AnyReply::response(
            AlterPartitionReassignmentsResponseData::default().with_payload(&report),
        )))
    }

    /// Call this before any decision that could complete a promotion.
    pub(super) fn cancel_overdue_promotions(&mut self, now: Instant) {
        let leases = &mut self.link_leases;
        if let Some(leading) = &mut self.leading
            && leases.deadline().is_some_and(|deadline| deadline <= now)
        {
            let has_ended = |link, topic| leases.has_promotion_ended(now, link, topic);
            for records in links::cancel_promotions(&leading.speculative, &has_ended) {
                leading.append(records, &mut self.outputs);
            }
            leases.forget_ended(now);
        }
    }

    pub(super) fn commit_mirrors(&mut self, request: &AssignReplicasToDirsRequestData) {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let broker = NodeId(request.broker_id);
        if let Some(leading) = &mut self.leading
            && let Some(MirrorProposals(proposals)) = request.payload()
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
