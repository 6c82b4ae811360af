//! The operator's commands to the balancer.

use super::{
    Balancer, awaited_broker, begin_automatic_rebalance, is_active, is_automatic,
    moves_in_progress, name, plan::Plan,
};
use crate::{
    controller::{
        decide::{Decision, DecisionContext},
        image::MetadataImage,
        records::BalancingV1,
    },
    ids::NodeId,
    protocol::balancing::{BalanceCommand, BalanceReport, PlannedMove},
};

impl Balancer {
    /// Changes the goals. The error is the reason why the command cannot work. Repeating a command is harmless.
    #[deny(
        clippy::wildcard_enum_match_arm,
        clippy::match_wildcard_for_single_variants
    )]
    pub(in crate::controller) fn command(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        command: BalanceCommand,
    ) -> Result<Decision<BalanceReport>, String> {
        self.review_automatic_run(image, context);
        let mut goals = image.balancing().clone();
        let (include_manual, dry_run) = match command {
            BalanceCommand::Status => {
                if self.plan.is_none() {
                    self.plan = Some(Plan::new(image, context, &goals, false));
                }
                return Ok(Decision::reply_only(self.status(image)));
            }
            BalanceCommand::Rebalance {
                include_manual,
                dry_run,
            } => {
                if let Some(down) = image
                    .brokers()
                    .keys()
                    .find(|id| !is_active(image, **id) && !image.is_draining(**id))
                {
                    return Err(format!(
                        "broker {down} is down; start it or decommission it first"
                    ));
                }
                goals.is_rebalancing = true;
                (include_manual, dry_run)
            }
            BalanceCommand::Decommission { broker, dry_run } => {
                drain(image, &mut goals, broker)?;
                if is_automatic(image, context) {
                    begin_automatic_rebalance(image, &mut goals);
                }
                (false, dry_run)
            }
            BalanceCommand::CancelRebalance => {
                goals.is_rebalancing = false;
                goals.joining.clear();
                return Ok(Decision {
                    records: vec![goals.into()],
                    reply: BalanceReport::default(),
                });
            }
            BalanceCommand::CancelDecommission { broker } => {
                if image.is_draining(broker) {
                    goals.draining.retain(|id| *id != broker);
                    goals.joining.push(broker);
                } else if image.broker(broker).is_none() {
                    return Err(format!("broker {broker} is not registered"));
                }
                return Ok(Decision {
                    records: vec![goals.into()],
                    reply: BalanceReport::default(),
                });
            }
            _ => return Err("unknown command".to_owned()),
        };
        let plan = Plan::new(image, context, &goals, include_manual);
        if let Some(obstacle) = plan.obstacle {
            return Err(obstacle);
        }
        let reply = self.preview(image, plan);
        let mut records = Vec::new();
        if include_manual {
            records.extend(image.release_manual());
        }
        records.push(goals.into());
        Ok(Decision { records, reply }.unless(dry_run))
    }

    fn preview(&self, image: &MetadataImage, plan: Plan) -> BalanceReport {
        let mut reply = self.status(image);
        (reply.queued, reply.obstacle) = (plan.moves.len(), None);
        let listed = plan.moves.into_iter().take(BalanceReport::MOVES_MAX);
        reply
            .moves
            .extend(listed.map(|it| PlannedMove::new(name(image, it.key), it.from, it.to)));
        reply
            .moves
            .sort_by(|one, other| one.partition.cmp(&other.partition));
        reply
    }

    fn status(&self, image: &MetadataImage) -> BalanceReport {
        let plan = self.plan.as_ref();
        let blocked = moves_in_progress(image).find_map(|(key, partition)| {
            let broker = awaited_broker(image, partition)?;
            Some(format!(
                "{} waits for broker {broker}, which is down; start it or decommission it",
                name(image, key)
            ))
        });
        let mut report = BalanceReport::default();
        report.is_done = self.is_done(image.balancing());
        report.queued = plan.map_or(0, |plan| plan.moves.len());
        report.in_progress = moves_in_progress(image).count();
        report.manual = image.manual_count();
        report.registered = image.brokers().keys().copied().collect();
        report.draining = image.balancing().draining.clone();
        report.obstacle = plan.and_then(|plan| plan.obstacle.clone()).or(blocked);
        report
    }
}

/// An unregistered broker can be drained too, while partitions still list it.
fn drain(image: &MetadataImage, goals: &mut BalancingV1, broker: NodeId) -> Result<(), String> {
    let mut partitions = image.topics().flat_map(|topic| topic.partitions());
    if image.broker(broker).is_none() && !partitions.any(|it| it.replicas.contains(&broker)) {
        return Err(format!(
            "broker {broker} is not registered and has no replicas"
        ));
    }
    if !goals.draining.contains(&broker) {
        goals.draining.push(broker);
    }
    if image.brokers().keys().all(|id| goals.draining.contains(id)) {
        return Err(format!("broker {broker} is the last broker"));
    }
    Ok(())
}
