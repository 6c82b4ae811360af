//! The share coordinator, and this broker's requests to the share coordinators.
//!
//! | module | job |
//! | --- | --- |
//! | `shard`, `records` | the share partitions of one `__share_group_state` partition, and Kafka's record format |
//! | `epochs` | finds the state that describes truncated records |
//! | `import` | converts Kafka's records |
//! | `wire` | the five APIs |
//! | `calls` | batches and retries the operations of partition leaders and of the group coordinator |

mod calls;
mod epochs;
mod import;
mod records;
mod shard;
#[cfg(test)]
mod tests;
mod wire;

use std::{collections::BTreeMap, sync::Arc};

pub(crate) use self::import::KafkaShareState;
pub(super) use self::records::inspect;
pub(crate) use self::wire::{Outcome as StateOutcome, error_response as share_state_error};
use self::{calls::StateCalls, shard::StateShard};
use super::{
    BrokerCall, GroupCoordinator,
    group::StateJob,
    runtime::{Config, ShardId},
    service::Coordinator,
};
use crate::{
    batch::Compression,
    config::{Layers, broker_keys},
    controller::{
        Capability,
        decide::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
        image::MetadataImage,
    },
    ids::{Offset, TopicIdPartition, TopicPartition},
    protocol::{ResponseBody, private::JobPosition},
    replica_manager::{Env, Origin, ReplicaManager},
    share::{ShareKey, StateOp, UNSET},
    time::Instant,
};

/// The stored position of a share group on one partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SharePartitionSummary {
    /// The group id.
    pub group: Arc<str>,
    /// The partition that the group consumes.
    pub partition: TopicPartition,
    /// All records below this offset are complete.
    pub start_offset: Offset,
    /// The number of complete records above the start offset.
    pub complete: i64,
}

#[derive(Clone, Copy, Debug)]
enum Sender {
    /// A share partition that this broker leads, by its id.
    Leader(u64),
    Job(u64),
}

/// A group's job whose operations are running.
#[derive(Debug)]
struct Running {
    shard: ShardId,
    job: StateJob,
    missing: usize,
    outcomes: BTreeMap<TopicIdPartition, StateOutcome>,
}

#[derive(Debug)]
pub(crate) struct ShareCoordinator {
    pub(crate) shards: Coordinator<StateShard>,
    calls: StateCalls<Sender>,
    jobs: BTreeMap<u64, Running>,
    last_job: u64,
    /// The outcomes for partition leaders.
    outcomes: Vec<(u64, StateOutcome)>,
}

impl ShareCoordinator {
    pub(crate) fn new(layers: &Layers<'_>) -> Self {
        let number = |setting| {
            let value = layers
                .get(setting)
                .and_then(|value| u32::try_from(value).ok());
            value.expect("the setting is a positive int with a default")
        };
        let config = Config {
            topic: SHARE_STATE_TOPIC,
            origin: Origin::ShareCoordinator,
            capability: Capability::ShareGroups,
            commit_timeout_ms: number(broker_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS).into(),
            load_buffer_bytes: number(broker_keys::SHARE_COORDINATOR_LOAD_BUFFER_SIZE),
            compression: Compression::None,
        };
        Self {
            shards: Coordinator::with_config(config),
            calls: StateCalls::new(),
            jobs: BTreeMap::new(),
            last_job: 0,
            outcomes: Vec::new(),
        }
    }

    /// Starts an operation of a share partition that this broker leads. [`Self::take_outcomes`] returns its outcome under `id`.
    pub(crate) fn send(&mut self, now: Instant, id: u64, key: ShareKey, op: StateOp) {
        self.calls.push(now, Sender::Leader(id), key, op);
    }

    pub(crate) fn take_outcomes(&mut self) -> Vec<(u64, StateOutcome)> {
        std::mem::take(&mut self.outcomes)
    }

    /// Does all pending work, including the jobs of share groups; returns whether there was any.
    pub(crate) fn run(
        &mut self,
        groups: &mut GroupCoordinator,
        replicas: &mut ReplicaManager,
        env: &mut Env<'_>,
    ) -> bool {
        let mut busy = self.shards.run(replicas, env);
        let now = env.io.now.instant;
        while let Some((shard, mut job)) = groups.runtime.poll_task() {
            self.last_job += 1;
            let ops = std::mem::take(&mut job.ops);
            let missing = ops.len();
            assert!(missing > 0, "a job has an operation");
            let log = env.cluster().image().topic(OFFSETS_TOPIC);
            let position = log.map(|log| {
                JobPosition::new(
                    TopicIdPartition::new(log.id(), shard.index),
                    shard.epoch,
                    shard.committed,
                )
            });
            for (partition, mut op) in ops {
                if let Some(field) = op.position_mut() {
                    *field = position;
                }
                let key = ShareKey {
                    group: job.group.clone(),
                    partition,
                };
                self.calls.push(now, Sender::Job(self.last_job), key, op);
            }
            self.jobs.insert(
                self.last_job,
                Running {
                    shard,
                    job,
                    missing,
                    outcomes: BTreeMap::new(),
                },
            );
        }
        // A retry must not overtake the jobs of the group's next coordinator.
        self.calls
            .route(now, env.cluster().image(), |sender| match sender {
                Sender::Leader(_) => true,
                Sender::Job(id) => groups.runtime.is_active(self.jobs[id].shard),
            });
        while let Some((sender, partition, outcome)) = self.calls.poll_outcome() {
            busy = true;
            match sender {
                Sender::Leader(id) => self.outcomes.push((id, outcome)),
                Sender::Job(id) => {
                    let mut running = self
                        .jobs
                        .remove(&id)
                        .expect("a job outlives its operations");
                    running.outcomes.insert(partition, outcome);
                    running.missing -= 1;
                    if running.missing > 0 {
                        self.jobs.insert(id, running);
                        continue;
                    }
                    groups.runtime.update(
                        replicas,
                        env,
                        running.shard,
                        |shard, context, effects| {
                            shard.on_state_job(context, running.job, &running.outcomes, effects)
                        },
                    );
                }
            }
        }
        busy
    }

    pub(crate) fn poll_call(&mut self, env: &Env<'_>) -> Option<BrokerCall> {
        self.calls.poll_call(
            env.cluster().node_id(),
            env.cluster().image(),
            env.io.planted,
        )
    }

    pub(crate) fn on_response(&mut self, env: &Env<'_>, call: u64, response: Option<ResponseBody>) {
        self.calls
            .on_response(env.io.now.instant, env.cluster().image(), call, response);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.shards
            .deadline()
            .into_iter()
            .chain(self.calls.deadline())
            .min()
    }

    /// Returns the loaded share partitions that have a start offset, as far as they fit into `budget` bytes.
    pub(crate) fn summaries(
        &self,
        image: &MetadataImage,
        mut budget: usize,
    ) -> Vec<SharePartitionSummary> {
        let all = self
            .shards
            .runtime
            .active_shards()
            .flat_map(StateShard::progress);
        let started = all.filter(|(_, progress)| progress.start() != UNSET);
        let fitting = started.map_while(|(key, progress)| {
            budget = budget.checked_sub(64 + key.group.len())?;
            Some((key, progress))
        });
        let summaries = fitting.filter_map(|(key, progress)| {
            let TopicIdPartition {
                topic_id: topic,
                partition,
            } = key.partition;
            Some(SharePartitionSummary {
                group: key.group.clone(),
                partition: TopicPartition {
                    topic: image.topic_by_id(topic)?.name().clone(),
                    partition,
                },
                start_offset: progress.start(),
                complete: progress.complete_count().into(),
            })
        });
        summaries.collect()
    }
}
