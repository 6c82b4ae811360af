//! The active controller's balancer: completes reassignments, and starts the moves of rebalances and decommissions.
//!
//! Only the goals are in the metadata log. A plan is derived from the image, so a new controller continues by planning again.
//! A requested rebalance is `is_rebalancing`. An automatic one lasts while an active broker is `joining`, and moves no partition that
//! has one replica: nobody has said that the new broker will stay.
//!
//! A disk that is nearly full, or much fuller than another, starts a *relief*: a run that moves only bytes. That is no goal in the
//! metadata, since the brokers' reports show it to a new controller too.
//!
//! The balancer runs after metadata changes and those reports, and has no timer while it has nothing to do.

mod commands;
mod growth;
mod handovers;
mod layout;
mod loads;
mod plan;
mod reports;
mod slices;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::{
    commands::Commands,
    handovers::Handovers,
    loads::Loads,
    plan::{Plan, Purpose, bytes_being_copied},
    slices::Sliced,
};
pub(crate) use self::{
    growth::internal_partitions_to_grow,
    loads::{NEARLY_FULL_PERCENT, RELIEVED_PERCENT},
};
use super::{
    Capability,
    decide::{DecisionContext, complete_reassignments, start_move, unregister_broker},
    image::{
        BrokerImage, MetadataImage, NO_LEADER, PartitionImage, published::is_cordoned, without,
    },
    records::{BalancingV1, Record},
};
use crate::{
    capacity::Capacity,
    config::{broker_keys, topic_keys},
    ids::{NodeId, TopicIdPartition, TopicPartition},
    time::Instant,
};

/// Metadata changes within this time share one step.
const STEP_DELAY_MS: u64 = 100;
/// The pause between two slices of a plan.
const SLICE_DELAY_MS: u64 = 1;
/// How long a drained broker stays fenced before it is unregistered, so that it can finish its shutdown.
const UNREGISTER_DELAY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Balancer {
    pub(super) handovers: Handovers,
    commands: Commands,
    loads: Loads,
    is_relieving: bool,
    /// When a report may next start a relief, or retry a goal that lacked disk space.
    review_at: Instant,
    /// Whether the last step found an automatic rebalance in progress.
    is_automatic_run: bool,
    /// Reassignments that may have become ready to complete.
    changed: BTreeSet<TopicIdPartition>,
    /// Brokers that registered for the first time in this turn.
    registered: Vec<NodeId>,
    /// Whether the internal topics may have become able to grow, without a new broker: their factor is read from a file.
    may_grow: bool,
    /// `None` once the goals have changed.
    plan: Option<Plan>,
    /// The plan that will replace it. No move starts meanwhile.
    next_plan: Option<Sliced<Plan>>,
    /// Whether the image changed in a way that may give a step something to do.
    is_dirty: bool,
    step_at: Option<Instant>,
    complete_at: Option<Instant>,
    command_at: Option<Instant>,
    unregister_at: BTreeMap<NodeId, Instant>,
}

impl Balancer {
    pub(super) fn new(image: &MetadataImage) -> Self {
        Self {
            changed: image.reassignments().map(|(key, _)| key).collect(),
            is_dirty: true,
            may_grow: true,
            ..Self::default()
        }
    }

    /// Notes a record that is about to be replayed into `image`.
    pub(super) fn observe(&mut self, image: &MetadataImage, record: &Record) {
        let goals = image.balancing();
        self.may_grow |=
            matches!(record, Record::BrokerRegistrationChange(it) if it.fenced == Some(false));
        match record {
            Record::PartitionChange(change) => {
                let key = TopicIdPartition::new(change.topic_id, change.partition_id);
                if let Some(partition) = image.partition_at(key) {
                    self.handovers.observe(partition, change);
                    if partition.is_reassigning() || change.replicas.is_some() {
                        self.changed.insert(key);
                    }
                }
                // A drained broker may stay registered for long, and then no partition concerns the balancer.
                self.is_dirty |= !self.is_done(goals);
                return;
            }
            Record::RegisterBroker(broker) => {
                self.unregister_at.remove(&broker.broker_id);
                self.loads.on_registration(broker.broker_id);
                let is_new = image.broker(broker.broker_id).is_none();
                if is_new && image.partition_count() > 0 && image.supports(Capability::Reassignment)
                {
                    self.registered.push(broker.broker_id);
                }
            }
            // A lower min ISR may complete a reassignment.
            Record::Config(config) if config.name == topic_keys::MIN_INSYNC_REPLICAS.name() => self
                .changed
                .extend(image.reassignments().map(|(key, _)| key)),
            // An ISR member is fit again.
            Record::BrokerRegistrationChange(change) => {
                self.changed
                    .extend(image.reassignments().map(|(key, _)| key));
                if goals.joining.contains(&change.broker_id) {
                    self.drop_plan();
                }
            }
            Record::Balancing(_) | Record::ManualAssignment(_) => self.drop_plan(),
            Record::RemoveTopic(topic) => self.loads.forget_topic(topic.topic_id),
            // These are frequent and move no replica. While a goal is out of reach, each would cause a new plan.
            Record::NoOp(_)
            | Record::Acl(_)
            | Record::LinkAcl(_)
            | Record::ClientQuota(_)
            | Record::RateQuota(_)
            | Record::ScramCredential(_)
            | Record::RemoveScramCredential(_)
            | Record::ProducerIds(_)
            | Record::GroupConfig(_)
            | Record::RemoteLog(_)
            | Record::RemoteSegments(_)
            | Record::StoreClaim(_)
            | Record::MirrorPartition(_)
            | Record::LinkCheckpoint(_) => return,
            _ => {}
        }
        self.is_dirty = true;
    }

    fn drop_plan(&mut self) {
        (self.plan, self.next_plan) = (None, None);
    }

    /// Runs a slice of the next plan, and returns that once it is whole.
    fn plan_slice(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        goals: &BalancingV1,
    ) -> Option<Plan> {
        let purpose = Purpose {
            goals,
            include_manual: false,
            relieves_disks: self.is_relieving,
        };
        let begin = || Plan::begin(image, context, &self.loads, purpose);
        let plan = self.next_plan.get_or_insert_with(begin).advance()?;
        self.next_plan = None;
        Some(plan)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        [self.complete_at, self.command_at, self.next_step()]
            .into_iter()
            .flatten()
            .min()
    }

    fn next_step(&self) -> Option<Instant> {
        self.unregister_at
            .values()
            .copied()
            .chain(self.step_at)
            .min()
    }

    fn is_done(&self, goals: &BalancingV1) -> bool {
        let drained = self.plan.as_ref().map_or(0, |plan| plan.drained.len());
        !goals.is_rebalancing
            && !self.is_automatic_run
            && !self.is_relieving
            && drained == goals.draining.len()
    }

    /// Returns the records that belong in the same batch as this turn's decisions.
    pub(super) fn follow_up(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        if !self.changed.is_empty() {
            let count = Capacity::BalancerSlice.fit(context.planted, self.changed.len());
            let keys = std::iter::from_fn(|| self.changed.pop_first());
            let completions = complete_reassignments(image, context, keys.take(count));
            records = self.handovers.defer(image, context, completions);
            records.extend(growth::raise_min_isr(
                image,
                &context.layers(image),
                &records,
            ));
        }
        if !self.registered.is_empty() {
            let mut goals = image.balancing().clone();
            goals.joining = without(&goals.joining, &self.registered);
            goals.joining.append(&mut self.registered);
            records.push(goals.into());
        } else if std::mem::take(&mut self.may_grow) && should_grow(image, context) {
            let mut goals = image.balancing().clone();
            begin_automatic_rebalance(image, &mut goals);
            records.push(goals.into());
        }
        records
    }

    /// Sets the timers at the end of a turn.
    pub(super) fn schedule(&mut self, now: Instant, image: &MetadataImage) {
        let goals = image.balancing();
        let has_goal = goals.is_rebalancing
            || self.is_relieving
            || !goals.joining.is_empty()
            || !goals.draining.is_empty();
        if std::mem::take(&mut self.is_dirty) && has_goal && self.step_at.is_none() {
            self.step_at = Some(now.plus_millis(STEP_DELAY_MS));
        }
        self.complete_at = (!self.changed.is_empty()).then_some(now);
        let next_slice = (self.command_at).unwrap_or_else(|| now.plus_millis(SLICE_DELAY_MS));
        self.command_at = (!self.commands.is_empty()).then_some(next_slice);
    }

    /// Takes the next step towards the goals, if one is due.
    pub(super) fn step(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
    ) -> Vec<Record> {
        if self.next_step().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.step_at = None;
        let mut goals = image.balancing().clone();
        goals.joining.retain(|id| image.broker(*id).is_some());
        self.review_automatic_run(image, context);

        let mut records = Vec::new();
        if self.loads.awaits_reports(now, image) {
            self.is_dirty = true;
        } else {
            records = self.pursue(image, context, &mut goals);
            self.step_at = (self.next_plan.as_ref()).map(|_| now.plus_millis(SLICE_DELAY_MS));
        }
        for broker in self.retired(now, image) {
            records.extend(unregister_broker(image, context, broker).unwrap_or_default());
            goals.draining.retain(|id| *id != broker);
        }
        if goals != *image.balancing() {
            records.push(goals.into());
        }
        records
    }

    /// Starts planned moves, or plans anew once they have ended. A run ends with a plan that has no moves.
    fn pursue(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        goals: &mut BalancingV1,
    ) -> Vec<Record> {
        let records = self.start_moves(image, context);
        let is_handing_over = !self.handovers.is_idle(image);
        let is_moving = || {
            is_handing_over
                || moves_in_progress(image)
                    .any(|(_, partition)| awaited_broker(image, partition).is_none())
        };
        let wants_plan = self.next_plan.is_some()
            || records.is_empty() && !self.is_done(goals) && (self.plan.is_none() || !is_moving());
        let Some(plan) = wants_plan
            .then(|| self.plan_slice(image, context, goals))
            .flatten()
        else {
            return records;
        };

        let has_ended =
            plan.moves.is_empty() && !is_handing_over && moves_in_progress(image).next().is_none();
        self.is_relieving &= !has_ended;
        if has_ended && (goals.is_rebalancing || self.is_automatic_run) {
            (goals.is_rebalancing, self.is_automatic_run) = (false, false);
            // Brokers that are down were left out of the plan.
            let brokers = image.brokers().keys().copied();
            goals.joining = brokers.filter(|id| !is_active(image, *id)).collect();
        }
        self.plan = Some(plan);
        self.start_moves(image, context)
    }

    /// An automatic rebalance also begins and ends with a setting or a fencing, which leave the goals as they are.
    fn review_automatic_run(&mut self, image: &MetadataImage, context: &DecisionContext<'_>) {
        let is_running = rebalances_automatically(image, context, image.balancing());
        let ends_relief = self.is_relieving && !is_automatic(image, context);
        self.is_relieving &= !ends_relief;
        if std::mem::replace(&mut self.is_automatic_run, is_running) != is_running || ends_relief {
            self.drop_plan();
        }
    }

    /// Starts the planned moves whose destinations are up and have a free slot. Drops those that no longer fit there.
    fn start_moves(&mut self, image: &MetadataImage, context: &DecisionContext<'_>) -> Vec<Record> {
        let mut records = Vec::new();
        let (Some(plan), None) = (&mut self.plan, &self.next_plan) else {
            return records;
        };
        let slots = context
            .layers(image)
            .get(broker_keys::SEEDLOG_BALANCE_MAX_MOVES_PER_BROKER)
            .unwrap_or(1);
        let mut incoming: BTreeMap<NodeId, i64> = BTreeMap::new();
        for (_, partition) in moves_in_progress(image).filter(|(_, it)| it.leader != NO_LEADER) {
            for broker in without(&partition.incoming_replicas(), &partition.isr) {
                *incoming.entry(broker).or_default() += 1;
            }
        }
        let mut copying = bytes_being_copied(image, &self.loads);

        plan.moves.retain(|planned| {
            let added = || planned.to.iter().filter(|id| !planned.from.contains(id));
            let is_busy = |id: &NodeId| {
                incoming.get(id).is_some_and(|count| *count >= slots) || !is_active(image, *id)
            };
            if added().any(is_busy)
                || Capacity::BalancerSlice.is_full(context.planted, records.len())
            {
                return true;
            }
            let Some(partition) = image
                .partition_at(planned.key)
                .filter(|it| it.target_replicas() == planned.from)
            else {
                return false;
            };
            if partition.leader == NO_LEADER {
                return true;
            }

            let bytes = self.loads.of(planned.key).bytes;
            let total = |id: &NodeId| bytes.saturating_add(copying.get(id).copied().unwrap_or(0));
            let totals = Vec::from_iter(added().map(|id| (*id, total(id))));
            if (totals.iter())
                .any(|(id, total)| is_cordoned(image, *id) || !self.loads.fits(*id, *total))
            {
                return false;
            }
            copying.extend(totals);
            for broker in added() {
                *incoming.entry(*broker).or_default() += 1;
            }
            records.extend(start_move(image, context, planned.key, &planned.to));
            false
        });
        self.handovers.defer(image, context, records)
    }

    /// Returns the drained brokers that have stopped. A voter stays registered: it would exit if it were only partitioned.
    fn retired(&mut self, now: Instant, image: &MetadataImage) -> Vec<NodeId> {
        let timers = std::mem::take(&mut self.unregister_at);
        let mut retired = Vec::new();
        for &id in self.plan.iter().flat_map(|plan| &plan.drained) {
            let at = match image.broker(id) {
                None => now,
                Some(broker)
                    if broker.fenced && image.voters().iter().all(|voter| voter.node_id != id) =>
                {
                    timers
                        .get(&id)
                        .copied()
                        .unwrap_or_else(|| now.plus_millis(UNREGISTER_DELAY_MS))
                }
                Some(_) => continue,
            };
            if at <= now {
                retired.push(id);
            } else {
                self.unregister_at.insert(id, at);
            }
        }
        retired
    }
}

fn should_grow(image: &MetadataImage, context: &DecisionContext<'_>) -> bool {
    let brokers = image.brokers().keys();
    let usable = brokers.filter(|id| is_active(image, **id) && !image.is_draining(**id));
    image.supports(Capability::Reassignment)
        && !image.balancing().is_rebalancing
        && !rebalances_automatically(image, context, image.balancing())
        && is_automatic(image, context)
        && growth::count_short(image, &context.layers(image), usable.count()) > 0
}

fn begin_automatic_rebalance(image: &MetadataImage, goals: &mut BalancingV1) {
    goals.joining = image.brokers().keys().copied().collect();
}

fn rebalances_automatically(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    goals: &BalancingV1,
) -> bool {
    goals.joining.iter().any(|id| is_active(image, *id)) && is_automatic(image, context)
}

fn moves_in_progress(
    image: &MetadataImage,
) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage)> {
    image
        .reassignments()
        .filter(|(key, partition)| image.is_balancer_move(*key, partition))
}

/// Returns a broker that is down and may block a reassignment.
fn awaited_broker(image: &MetadataImage, partition: &PartitionImage) -> Option<NodeId> {
    let mut awaited = without(&partition.incoming_replicas(), &partition.isr);
    if awaited.is_empty() || partition.leader == NO_LEADER {
        awaited.clone_from(&partition.replicas);
    }
    awaited.into_iter().find(|id| !is_active(image, *id))
}

fn is_active(image: &MetadataImage, broker: NodeId) -> bool {
    image.broker(broker).is_some_and(BrokerImage::is_active)
}

fn is_automatic(image: &MetadataImage, context: &DecisionContext<'_>) -> bool {
    let set = context
        .layers(image)
        .get(broker_keys::SEEDLOG_BALANCE_AUTO_ENABLE);
    set.unwrap_or_else(|| image.balancing().is_automatic)
}

/// Returns `None` if the topic is gone.
fn name(image: &MetadataImage, key: TopicIdPartition) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: image.topic_by_id(key.topic_id)?.name().clone(),
        partition: key.partition,
    })
}
