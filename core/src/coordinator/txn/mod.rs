//! The transaction coordinator, and this broker's requests to the coordinators and leaders of transactions.
//!
//! | module | job |
//! | --- | --- |
//! | `state`, `records` | one transactional id, and Kafka's record format |
//! | `requests`, `admin` | the APIs |
//! | `shard` | the ids of one `__transaction_state` partition |
//! | `last_holders` | the producers that may resume an expired id |
//! | `sender` | markers and their retries |
//! | `calls` | batches requests to brokers |
//! | `import` | the transactions in Kafka's log |

mod admin;
mod calls;
mod import;
mod last_holders;
mod limits;
mod records;
mod requests;
mod sender;
mod shard;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) use self::records::inspect;
pub(crate) use self::{
    calls::PartitionErrors,
    import::{LoggedState, LoggedTransaction, TransactionHistory},
    requests::error_response as transaction_error,
};
use self::{
    calls::{Calls, Item, Outcome},
    sender::{MarkerSender, Owner},
    shard::{Task, TransactionShard},
};
use super::{
    CoordinatorRequest, group::Matcher, partition_for, runtime::Config, service::Coordinator,
    shard::BrokerCall,
};
use crate::{
    batch::Compression,
    config::{Layers, broker_keys},
    controller::{Capability, decide::TRANSACTIONS_TOPIC},
    ids::{ConnectionId, TopicPartition},
    protocol::{
        KafkaString, RequestBody, ResponseBody,
        messages::add_partitions_to_txn_request::{
            AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
        },
        text,
    },
    replica_manager::{Env, Origin, ReplicaManager},
    request::Call,
    time::Instant,
};

/// From this version AddPartitionsToTxn comes from brokers, and names several transactions.
pub(super) const ADD_PARTITIONS_BATCHED_SINCE: i16 = 4;
const COMMIT_TIMEOUT_MS: u64 = 5_000;

/// A leader's request to confirm that partitions are in a transaction, or to add them.
#[derive(Debug)]
pub(crate) struct Verification {
    pub(crate) ticket: u64,
    /// Without its topics.
    pub(crate) transaction: AddPartitionsToTxnTransaction,
    pub(crate) partitions: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
pub(crate) struct TransactionCoordinator {
    pub(crate) shards: Coordinator<TransactionShard>,
    sender: MarkerSender,
    calls: Calls,
    /// The ids that wait for a producer id.
    allocations: BTreeMap<u64, Owner>,
    last_ticket: u64,
    verified: VecDeque<(u64, PartitionErrors)>,
    /// The id patterns of ListTransactions requests in progress.
    patterns: BTreeMap<ConnectionId, Matcher>,
}

impl TransactionCoordinator {
    pub(crate) fn new(layers: &Layers<'_>) -> Self {
        let buffer = layers
            .get(broker_keys::TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE)
            .and_then(|bytes| u32::try_from(bytes).ok());
        let config = Config {
            topic: TRANSACTIONS_TOPIC,
            origin: Origin::TransactionCoordinator,
            capability: Capability::Transactions,
            commit_timeout_ms: COMMIT_TIMEOUT_MS,
            load_buffer_bytes: buffer.expect("the setting is a positive int with a default"),
            compression: Compression::None,
        };
        Self {
            shards: Coordinator::with_config(config),
            sender: MarkerSender::default(),
            calls: Calls::default(),
            allocations: BTreeMap::new(),
            last_ticket: 0,
            verified: VecDeque::new(),
            patterns: BTreeMap::new(),
        }
    }

    pub(crate) fn submit(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        request: CoordinatorRequest,
    ) {
        if let RequestBody::ListTransactions(list) = &request.body {
            match admin::id_pattern(list) {
                Ok(pattern) => self
                    .patterns
                    .extend(pattern.map(|pattern| (request.call.token.connection, pattern))),
                Err(error) => return self.shards.respond(request.call, &request.body, error),
            }
        }
        self.shards.submit(replicas, env, request);
    }

    pub(crate) fn poll_response(&mut self) -> Option<(Call, ResponseBody)> {
        let (call, mut response) = self.shards.poll_response()?;
        if let ResponseBody::ListTransactions(list) = &mut response
            && let Some(pattern) = self.patterns.remove(&call.token.connection)
            && let Err(error) = pattern.retain(&mut list.transaction_states, |it| {
                it.transactional_id.as_str()
            })
        {
            list.error_code = error.code();
        }
        Some((call, response))
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.patterns.remove(&connection);
        self.shards.on_closed(connection);
    }

    /// Sends a verification to its coordinator; [`Self::poll_verified`] returns the result.
    pub(crate) fn verify(&mut self, env: &Env<'_>, verification: Verification) {
        let Verification {
            ticket,
            transaction,
            partitions,
        } = verification;
        let topic = env.cluster().image().topic(TRANSACTIONS_TOPIC);
        let home = topic.and_then(|topic| {
            topic.partition(partition_for(
                transaction.transactional_id.as_str(),
                topic.partition_count(),
            ))
        });
        let Some(home) = home else {
            return self.verified.push_back((ticket, PartitionErrors::new()));
        };
        let topics = by_topic(&partitions).map(|(name, indexes)| {
            AddPartitionsToTxnTopic::default()
                .with_name(name)
                .with_partitions(indexes)
        });
        self.calls.push(
            home.leader,
            ticket,
            Item::Verification(transaction.with_topics(topics.collect())),
        );
    }

    pub(crate) fn poll_verified(&mut self) -> Option<(u64, PartitionErrors)> {
        self.verified.pop_front()
    }

    /// Does all pending work; returns whether there was any.
    pub(crate) fn run(&mut self, replicas: &mut ReplicaManager, env: &mut Env<'_>) -> bool {
        let mut busy = self.shards.run(replicas, env);
        let (runtime, now, cluster) = (&mut self.shards.runtime, env.io.now.instant, env.cluster());
        while let Some((shard, task)) = runtime.poll_task() {
            self.last_ticket += 1;
            match task {
                Task::WriteMarkers(id, marker, partitions) => {
                    self.sender
                        .start(self.last_ticket, (shard, id), marker, partitions)
                }
                Task::AllocateProducerId(id) => {
                    self.allocations.insert(self.last_ticket, (shard, id));
                    self.calls
                        .push(cluster.node_id(), self.last_ticket, Item::ProducerId);
                }
            }
        }
        while let Some((shard, id)) =
            self.sender
                .poll(now, cluster.image(), &mut self.calls, |shard| {
                    runtime.is_active(shard)
                })
        {
            busy = true;
            runtime.update(replicas, env, shard, |shard, context, effects| {
                shard.on_markers_written(context, &id, effects)
            });
        }
        busy
    }

    pub(crate) fn poll_call(&mut self, env: &Env<'_>) -> Option<BrokerCall> {
        self.calls.poll(env.cluster().node_id(), env.io.planted)
    }

    pub(crate) fn on_response(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        call: u64,
        response: Option<&ResponseBody>,
    ) {
        for (ticket, outcome) in self.calls.on_response(call, response) {
            match outcome {
                Outcome::Verification(errors) => self.verified.push_back((ticket, errors)),
                Outcome::Marker(errors) => {
                    self.sender.on_result(env.io.now.instant, ticket, &errors)
                }
                Outcome::ProducerId(allocated) => {
                    // After a failure, the waiting request times out.
                    if let Some(((shard, id), producer_id)) =
                        self.allocations.remove(&ticket).zip(allocated)
                    {
                        self.shards.runtime.update(
                            replicas,
                            env,
                            shard,
                            |shard, context, effects| {
                                shard.on_producer_id(context, &id, producer_id, effects)
                            },
                        );
                    }
                }
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.shards
            .deadline()
            .into_iter()
            .chain(self.sender.deadline())
            .min()
    }
}

fn by_topic(partitions: &BTreeSet<TopicPartition>) -> std::vec::IntoIter<(KafkaString, Vec<i32>)> {
    let mut topics: Vec<(KafkaString, Vec<i32>)> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some((name, indexes)) if name.as_str() == topic.as_str() => indexes.push(*partition),
            _ => topics.push((text(topic.as_str()), vec![*partition])),
        }
    }
    topics.into_iter()
}
