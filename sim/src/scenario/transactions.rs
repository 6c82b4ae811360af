//! The read-process-write loops of a scenario.

use super::{FlushPolicy, Scenario};
use crate::{
    cluster::Cluster,
    group::{OFFSETS_TOPIC, offsets_partition},
    plan::Aim,
    random::Streams,
    transaction::{LoopPlan, Processor, STATE_TOPIC, TOPICS, TransactionId},
    workload::{ShippedProcessor, Target, final_read, processor},
};

/// Broker properties of a scenario with transactions, unless it sets them itself.
pub(super) const PROPERTIES: &[(&str, u32)] = &[("transaction.state.log.num.partitions", 1)];

impl Scenario {
    /// Adds a read-process-write loop whose instances compete for its input. See [`crate::transaction`].
    ///
    /// # Panics
    ///
    /// Panics without an instance.
    #[must_use]
    pub fn processors(mut self, instances: usize, processor: Processor) -> Self {
        assert!(instances > 0, "a loop has an instance");
        self.applications.loops.push((instances, processor));
        self
    }

    /// Aims a fault at the transaction coordinator. Call it after the last topic is added.
    ///
    /// # Panics
    ///
    /// Panics unless the scenario has [processors](Self::processors).
    #[must_use]
    pub fn transaction_coordinator(&self) -> Aim {
        Aim::Leader {
            partition_ref: self.loops()[0].state.partition_ref.0,
        }
    }

    pub(super) fn with_transaction_topics(mut self, factor: u8) -> Self {
        if !self.applications.loops.is_empty() {
            for (name, partitions) in TOPICS {
                self = self
                    .topic(name, partitions, FlushPolicy::Durable)
                    .replication(factor, factor.min(2))
                    .config("retention.ms", "-1")
                    .config(
                        "internal.segment.bytes",
                        if name == STATE_TOPIC { "16384" } else { "2048" },
                    );
            }
        }
        self
    }

    pub(crate) fn loops(&self) -> Vec<LoopPlan> {
        let partition_table = self.partition_table();
        let targets = |topic: &str| -> Vec<Target> {
            partition_table
                .all()
                .map(|partition_ref| Target::new(&partition_table, partition_ref))
                .filter(|target| target.topic == topic)
                .collect()
        };
        let plan = |(index, &(instances, processor)): (usize, &(usize, Processor))| {
            let group = format!("loop-{index}");
            let id = |instance| match processor {
                Processor::Shipped => format!("{group}.{instance}"),
                Processor::V1 | Processor::V2 => group.clone(),
            };
            LoopPlan {
                index,
                processor,
                ids: (0..instances).map(id).collect(),
                nodes: self.brokers,
                state: targets(STATE_TOPIC).remove(0),
                offsets: targets(OFFSETS_TOPIC).remove(offsets_partition(&group)),
                data: TOPICS[1..]
                    .iter()
                    .flat_map(|(name, _)| targets(name))
                    .collect(),
                group,
                do_producers_expire: self.do_producers_expire(),
            }
        };
        self.applications
            .loops
            .iter()
            .enumerate()
            .map(plan)
            .collect()
    }

    pub(super) fn start_loops(&self, cluster: &mut Cluster, streams: Streams) {
        let plans = self.loops();
        let instances = plans
            .iter()
            .flat_map(|plan| (0..plan.ids.len()).map(move |instance| (plan.clone(), instance)));
        for (number, (plan, instance)) in (1..).zip(instances) {
            let (id, stream) = (
                TransactionId::first(number),
                streams.numbered("processor", number),
            );
            cluster.add_application(match plan.processor {
                Processor::Shipped => Box::new(ShippedProcessor::new(
                    plan,
                    instance,
                    id,
                    self.addresses(),
                    stream,
                )),
                Processor::V1 | Processor::V2 => processor(plan, id, stream),
            });
        }
    }

    pub(super) fn start_final_read(&self, cluster: &mut Cluster, streams: Streams) {
        if self.applications.loops.is_empty() {
            return;
        }
        cluster.add_application(final_read(self.loops(), streams.stream("final-read")));
    }
}
