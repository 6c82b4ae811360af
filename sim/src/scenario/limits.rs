//! The sizes of a scenario that a plan can reduce with [`Fault::Limit`].

use std::num::NonZeroU8;

use super::Scenario;
use crate::plan::Fault;

impl Scenario {
    /// Returns the name and size of each part that [`Fault::Limit`] can reduce, before any limit applies.
    #[must_use]
    pub fn parts(&self) -> Vec<(String, usize)> {
        let mut parts = Vec::new();
        self.clone().resize(|name, size| {
            parts.push((name.to_owned(), size));
            size
        });
        parts
    }

    /// Applies the plan's limits and removes them from it.
    pub(crate) fn limited(&self) -> Self {
        let mut scenario = self.clone();
        scenario.resize(|name, size| {
            let limits = self
                .plan
                .faults
                .iter()
                .filter_map(|fault| match &fault.what {
                    Fault::Limit { part, to } if part == name => Some(*to),
                    _ => None,
                });
            limits.fold(size, usize::min)
        });
        // Without the feature, the core has no small limits.
        #[cfg(feature = "planted-bugs")]
        if let Some(limit) = self.small_limit() {
            scenario.planted = scenario.planted.with_small_limits(limit);
        }
        #[cfg(feature = "planted-bugs")]
        crate::capacities::apply(&mut scenario);
        // Such epochs imply a forced quorum, after which a tiered log's start may go back. A single broker's must not.
        #[cfg(feature = "planted-bugs")]
        if self.first_offset().is_some() && !(self.is_tiered() && self.nodes() == 1) {
            // Leaves room for the epochs that a forced quorum skips.
            scenario.planted = scenario.planted.with_first_epoch(i32::MAX - 1_100_000);
        }
        super::settings::fit_to_plan(&mut scenario);
        scenario
            .plan
            .faults
            .retain(|fault| !matches!(fault.what, Fault::Limit { .. }));
        scenario
    }

    pub(crate) fn small_limit(&self) -> Option<NonZeroU8> {
        self.plan.faults.iter().find_map(|fault| match fault.what {
            Fault::SmallLimits { to } => NonZeroU8::new(to),
            _ => None,
        })
    }

    pub(crate) fn first_offset(&self) -> Option<i64> {
        self.plan.faults.iter().find_map(|fault| match fault.what {
            Fault::StartHigh { offset } => Some(offset.clamp(1, i64::MAX / 2)),
            _ => None,
        })
    }

    fn resize(&mut self, mut size: impl FnMut(&str, usize) -> usize) {
        let overtime = usize::try_from(self.patience_ms).unwrap_or(usize::MAX);
        self.patience_ms = size("overtime-ms", overtime) as u64;
        let applications = &mut self.applications;
        applications.groups.retain_mut(|group| {
            let members = size(&format!("group {}", group.id), group.members.len());
            group.members.truncate(members);
            members > 0
        });
        for (index, (instances, _)) in applications.loops.iter_mut().enumerate().rev() {
            *instances = size(&format!("processors {index}"), *instances);
        }
        applications.loops.retain(|(instances, _)| *instances > 0);
        if let Some((members, _)) = &mut applications.share_group {
            *members = size("share-members", *members);
        }
        applications
            .share_group
            .take_if(|(members, _)| *members == 0);
        if let Some((clients, _)) = &mut applications.registry {
            *clients = size("schema-clients", *clients);
        }
        for (name, count) in [
            ("shipped-producers", &mut applications.shipped_producers),
            ("operators", &mut self.operators),
            ("follower-readers", &mut self.follower_readers),
            ("readers", &mut self.readers),
        ] {
            *count = size(name, *count);
        }
        for (name, kinds) in [
            ("idempotent-producers", &mut applications.idempotent),
            ("producers", &mut self.producers),
        ] {
            for (index, producers) in kinds.iter_mut().enumerate().rev() {
                producers.count = size(&format!("{name} {index}"), producers.count);
            }
        }
        for index in (0..self.topics.len()).rev() {
            // Clients need a partition.
            let least = usize::from(self.topics.len() == 1);
            let (topic, _) = &mut self.topics[index];
            let partitions = usize::try_from(topic.partitions).unwrap_or(0);
            match size(&format!("topic {}", topic.name), partitions).max(least) {
                0 => drop(self.topics.remove(index)),
                left => topic.partitions = i32::try_from(left).unwrap_or(i32::MAX),
            }
        }
    }

    /// Describes the scenario in one line.
    pub(crate) fn summary(&self, seed: u64) -> String {
        let count = |count: usize, noun: &str| {
            format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
        };
        let clients = self
            .parts()
            .into_iter()
            .filter(|(name, _)| !name.starts_with("topic ") && !name.ends_with("-ms"));
        let mut facts = vec![
            format!("seed {seed:#x}"),
            count(self.nodes(), "broker"),
            count(self.topics.len(), "topic"),
            count(self.targets().len(), "partition"),
            count(clients.map(|(_, size)| size).sum(), "client"),
        ];
        let dedicated = self.has_dedicated_controllers();
        facts.extend(dedicated.then(|| count(self.voters(), "dedicated controller")));
        facts.extend(
            self.plan
                .lasting_faults()
                .map(|fault| fault.kind().to_owned()),
        );
        facts.extend(self.small_limit().map(|to| format!("limits of {to}")));
        let small = self.plan.small_capacities().count();
        facts.extend((small > 0).then(|| format!("{small} of the capacities small")));
        facts.extend(self.first_offset().map(|it| format!("offsets from {it}")));
        let bugs = seedlog_core::planted::Planted::ALL
            .into_iter()
            .filter(|bug| self.planted.has(*bug));
        facts.extend(bugs.map(|bug| format!("planted {} ({})", bug.name(), bug.id())));
        facts.join(", ")
    }
}
