//! Starts admin operations and audits during a run, and pauses producers.

use super::{ClientId, Cluster, brokers, inject::Effect};
use crate::{
    admin_operation::Order,
    client::ClientInput,
    history::PartitionRef,
    plan::{Audit, Fault},
    random::Stream,
    scenario::ENABLE_STORE,
    workload::AuditPlan,
    workload::{AdminCommand, Recreation, Target, TopicPlan},
};

impl Cluster {
    /// Starts an admin client. The operation counts as effective once it succeeds.
    pub(super) fn order(&mut self, order: &Order) -> Effect {
        let Some((target, number, stream)) = self.new_admin_client(order.partition_ref()) else {
            return Effect::None;
        };
        let command = AdminCommand::new(number, brokers(self), order.clone(), target, stream);
        self.add_client(Box::new(command));
        Effect::Later
    }

    /// Starts an admin client that deletes and recreates a topic.
    pub(super) fn recreate(&mut self, partition_ref: usize, pause_ms: u64) -> Effect {
        // With one broker, clients request no topic ids and could not distinguish the two topics.
        let nodes = brokers(self);
        let Some((target, number, stream)) =
            self.new_admin_client(partition_ref).filter(|_| nodes > 1)
        else {
            return Effect::None;
        };
        let mut topics = self.topics.iter();
        let Some(topic) = topics.find(|topic| topic.name == target.topic).cloned() else {
            return Effect::None;
        };
        let recreation = Recreation::new((number, nodes), (topic, target), pause_ms, stream);
        self.add_client(Box::new(recreation));
        Effect::Later
    }

    /// Starts an audit and returns its client, unless the scenario has no partition.
    pub(crate) fn audit(
        &mut self,
        audit: Audit,
        partition_ref: usize,
        must_complete: bool,
    ) -> Option<ClientId> {
        let (target, number, stream) = self.new_admin_client(partition_ref)?;
        let nodes = brokers(self);
        let model = self.checkers.model_mut();
        if audit == Audit::Voters {
            model.expect_voter_removals();
        }
        let has_fixed_voters = !model.starts_with_one_voter()
            && !self
                .plan
                .faults
                .iter()
                .any(|fault| changes_voters(&fault.planned.what));
        let partition_table = self.checkers.model().partition_table();
        let name = |partition_ref| Target::new(partition_table, partition_ref).topic;
        let plan = AuditPlan {
            audit,
            number,
            nodes,
            voters: self.checkers.model().voters.clone(),
            has_fixed_voters,
            target,
            must_complete,
            first_epoch: self.hosts[0].seat.config.planted.first_epoch(),
            clock_spread_ms: super::clock_budget::spread_ms(self),
            topics: partition_table.all().map(name).collect(),
            has_store: (self.hosts[0].seat.config.properties).contains_key(ENABLE_STORE),
            downloaded: self.transfers.downloaded.clone(),
        };
        let client = self.visitors.len();
        self.request_faults.late.never_copy(client);
        self.add_application(plan.start(stream));
        Some(ClientId(client))
    }

    /// Stores the scenario's topic definitions, for recreating topics.
    pub(crate) fn know_topics(&mut self, topics: Vec<TopicPlan>) {
        self.topics = topics;
    }

    /// Allocates the target, number and random stream of a new admin client. The partition index wraps around.
    fn new_admin_client(&mut self, partition_ref: usize) -> Option<(Target, usize, Stream)> {
        let partition_table = self.checkers.model().partition_table();
        let partition_ref = partition_ref.checked_rem(partition_table.len())?;
        let target = Target::new(partition_table, PartitionRef(partition_ref));
        self.orders += 1;
        let stream = u64::try_from(self.orders).unwrap_or(u64::MAX);
        let stream = self.streams.numbered("order", stream);
        Some((target, self.orders, stream))
    }

    /// Pauses all producers.
    pub(super) fn rest(&mut self, for_ms: u64) -> Effect {
        for client in 0..self.visitors.len() {
            self.feed_client(client, ClientInput::Rest(for_ms));
        }
        Effect::Now
    }
}

fn changes_voters(fault: &Fault) -> bool {
    match fault {
        Fault::Aimed { fault, .. } => changes_voters(fault),
        _ => matches!(
            fault,
            Fault::Wipe { .. }
                | Fault::Audit {
                    audit: Audit::Voters,
                    ..
                }
        ),
    }
}
