//! The operator's commands to the balancer.

use std::collections::VecDeque;

use super::{
    Balancer, awaited_broker, begin_automatic_rebalance, is_active, is_automatic,
    moves_in_progress, name,
    plan::{Plan, Purpose},
    slices::Sliced,
};
use crate::{
    controller::{
        Ticket,
        decide::{Decision, DecisionContext},
        image::MetadataImage,
        records::BalancingV1,
    },
    ids::NodeId,
    protocol::balancing::{BalanceCommand, BalanceReport, PlannedMove},
    time::Instant,
};

/// How long a command waits for the brokers' reports. It then plans with what is known, before its client gives up: the moves
/// themselves wait on.
const REPORTS_WAIT_MS: u64 = 4_000;

/// The error is the reason why the command cannot work.
type Outcome = Result<Decision<BalanceReport>, String>;

/// The commands that wait for their plans, or behind one that does.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// Each with the time at which it arrived.
    queue: VecDeque<(Ticket, BalanceCommand, Instant)>,
    /// The plan of the first.
    plan: Option<Sliced<Plan>>,
}

impl Commands {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

impl Balancer {
    pub(in crate::controller) fn queue(
        &mut self,
        now: Instant,
        ticket: Ticket,
        command: BalanceCommand,
    ) {
        self.commands.queue.push_back((ticket, command, now));
    }

    /// Works on the first command, and returns its outcome once it has one.
    pub(in crate::controller) fn poll_command(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
    ) -> Option<(Ticket, Outcome)> {
        // Otherwise every request to the controller would wait for a slice.
        if self.command_at.is_some_and(|at| now < at) {
            return None;
        }
        self.command_at = None;

        let (ticket, command, arrival) = *self.commands.queue.front()?;
        let is_planned = matches!(
            command,
            BalanceCommand::Rebalance { .. } | BalanceCommand::Decommission { .. }
        );
        let awaits_reports = self.loads.awaits_reports(now, image);
        if is_planned && awaits_reports && now < arrival.plus_millis(REPORTS_WAIT_MS) {
            self.commands.plan = None;
            return None;
        }

        let mut outcome = self.command(image, context, command).transpose()?;
        if let Ok(decision) = outcome.as_mut()
            && awaits_reports
        {
            let wait = || "the brokers are still reporting their replicas' sizes".to_owned();
            decision.reply.obstacle.get_or_insert_with(wait);
        }
        self.commands.queue.pop_front();
        self.commands.plan = None;
        Some((ticket, outcome))
    }

    pub(in crate::controller) fn into_tickets(self) -> impl Iterator<Item = Ticket> {
        self.commands.queue.into_iter().map(|(ticket, ..)| ticket)
    }

    /// Changes the goals, or returns `None` until the command's plan is whole. Repeating a command is harmless.
    #[deny(
        clippy::wildcard_enum_match_arm,
        clippy::match_wildcard_for_single_variants
    )]
    fn command(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        command: BalanceCommand,
    ) -> Result<Option<Decision<BalanceReport>>, String> {
        self.review_automatic_run(image, context);
        let mut goals = image.balancing().clone();
        let (include_manual, dry_run) = match command {
            BalanceCommand::Status => {
                if self.plan.is_none() {
                    self.plan = self.plan_slice(image, context, &goals);
                }
                return Ok((self.plan.as_ref()).map(|_| Decision::reply_only(self.status(image))));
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
                self.is_relieving = false;
                return Ok(Some(cancellation(goals)));
            }
            BalanceCommand::CancelDecommission { broker } => {
                if image.is_draining(broker) {
                    goals.draining.retain(|id| *id != broker);
                    goals.joining.push(broker);
                } else if image.broker(broker).is_none() {
                    return Err(format!("broker {broker} is not registered"));
                }
                return Ok(Some(cancellation(goals)));
            }
            _ => return Err("unknown command".to_owned()),
        };

        let purpose = Purpose {
            goals: &goals,
            include_manual,
            relieves_disks: false,
        };
        let begin = || Plan::begin(image, context, &self.loads, purpose);
        let Some(plan) = self.commands.plan.get_or_insert_with(begin).advance() else {
            return Ok(None);
        };
        if let Some(obstacle) = plan.obstacle(image) {
            return Err(obstacle);
        }
        let reply = self.preview(image, plan);
        let mut records = Vec::new();
        if include_manual {
            records.extend(image.release_manual());
        }
        records.push(goals.into());
        Ok(Some(Decision { records, reply }.unless(dry_run)))
    }

    fn preview(&self, image: &MetadataImage, plan: Plan) -> BalanceReport {
        let mut reply = self.status(image);
        (reply.queued, reply.obstacle) = (plan.moves.len(), None);
        let is_known = self.loads.is_complete(image);
        for (broker, before, after) in plan.disks.into_iter().filter(|_| is_known) {
            reply.disks_before.push((broker, before));
            reply.disks_after.push((broker, after));
        }
        let listed = plan.moves.into_iter().take(BalanceReport::MOVES_MAX);
        reply.moves.extend(
            listed.filter_map(|it| Some(PlannedMove::new(name(image, it.key)?, it.from, it.to))),
        );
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
                name(image, key)?
            ))
        });
        let mut report = BalanceReport::default();
        report.is_done = self.is_done(image.balancing());
        report.queued = plan.map_or(0, |plan| plan.moves.len());
        report.in_progress = moves_in_progress(image).count();
        report.manual = image.manual_count();
        report.registered = image.brokers().keys().copied().collect();
        report.draining = image.balancing().draining.clone();
        report.obstacle = plan.and_then(|plan| plan.obstacle(image)).or(blocked);
        report
    }
}

fn cancellation(goals: BalancingV1) -> Decision<BalanceReport> {
    Decision {
        records: vec![goals.into()],
        reply: BalanceReport::default(),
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
