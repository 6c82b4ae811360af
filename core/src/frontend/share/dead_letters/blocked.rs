//! Reports the share partitions whose letters keep failing: each in the log, and one as the broker's condition.

use std::collections::BTreeMap;

use super::Table;
use crate::{
    cluster::Source,
    effect::Effect,
    event::Event,
    frontend::Services,
    protocol::health::{Condition, ConditionKind},
};

/// The message of each such share partition.
#[derive(Debug, Default)]
pub(super) struct Blocked(BTreeMap<u64, String>);

impl Blocked {
    pub(super) fn insert(
        &mut self,
        services: &mut Services<'_>,
        table: &mut Table,
        id: u64,
        reason: String,
    ) {
        let Some(partition) = table.change(id) else {
            return;
        };
        let Some(replica) = services.partitions.get(partition.slot) else {
            return;
        };
        // If the group was deleted or reset, this write fails and ends the job.
        partition.write(None);
        let (group, name) = (partition.key.group.to_string(), replica.name().clone());
        // Clients choose the names, and all conditions must fit into a heartbeat.
        let message = format!(
            "share group {group:.200} cannot write the dead letters of {name}, so its deliveries stop: {reason:.600}; fix that, or \
             unset the group's dead-letter topic"
        );
        self.0.insert(id, message);
        self.publish(services);
        let event = Event::DeadLettersBlocked(group, name, reason);
        services.outputs.push_back(Effect::Event(event));
    }

    pub(super) fn remove(&mut self, services: &mut Services<'_>, id: u64) {
        if self.0.remove(&id).is_some() {
            self.publish(services);
        }
    }

    fn publish(&self, services: &mut Services<'_>) {
        let first = self.0.values().next().cloned();
        let condition = first.map(|it| Condition::new(ConditionKind::DeadLettersBlocked, it));
        let conditions = &mut services.cluster.conditions;
        conditions.set(Source::DeadLetters, Vec::from_iter(condition));
    }
}
