//! `seedlog transaction`: the coordinators' transactions, those that are open in partitions, and the abort of a hanging one.

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use seedlog_core::{
    client::{AdminCall, AdminResult, Cluster},
    ids::{NodeId, Offset, TopicName, TopicPartition},
    protocol::{
        ErrorCode,
        messages::{
            DescribeProducersRequestData, DescribeTransactionsRequestData,
            ListTransactionsRequestData, WriteTxnMarkersRequestData,
            describe_producers_request::TopicRequest,
            describe_producers_response::ProducerState,
            describe_transactions_response::TransactionState,
            write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
        },
    },
};
use seedlog_server::Clock;
use serde_json::Value;

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    listing::{Listing, print_listing},
    output::{print, print_error},
    session::{Session, check, wire},
    times,
};

/// The default of `transaction.max.timeout.ms`.
const MAX_TIMEOUT_MS: i64 = 900_000;
const STATE_TOPIC: &str = "__transaction_state";

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List the transactional ids, each with its state and partitions
    List(Listing),
    /// List the transactions that are open in partitions, and so hold back read_committed consumers
    ///
    /// A transaction hangs if no coordinator will end it, and its last write is older than --max-timeout-ms.
    Open {
        /// Only this topic
        #[arg(short, long)]
        topic: Option<String>,
        /// Only hanging transactions
        #[arg(long)]
        hanging: bool,
        #[command(flatten)]
        age: Age,
        #[command(flatten)]
        listing: Listing,
    },
    /// Abort a hanging transaction in one partition
    Abort(AbortArgs),
}

#[derive(Debug, clap::Args)]
pub struct Age {
    /// The brokers' transaction.max.timeout.ms; with 0, a transaction of any age may hang
    #[arg(long, value_name = "MS", default_value_t = MAX_TIMEOUT_MS)]
    max_timeout_ms: i64,
}

#[derive(Debug, clap::Args)]
pub struct AbortArgs {
    /// The topic
    #[arg(short, long)]
    topic: String,
    /// The partition
    #[arg(short, long, value_name = "N")]
    partition: i32,
    /// The transaction's start offset, as `seedlog transaction open` prints it
    #[arg(long, value_name = "OFFSET")]
    start_offset: Offset,
    /// Abort it even if it does not hang; it may then commit in its other partitions only
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    age: Age,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// By partition and start offset.
type Open = BTreeMap<(TopicPartition, Offset), ProducerState>;

pub async fn run(command: &TransactionCommand) -> Result<(), CommandError> {
    match command {
        TransactionCommand::List(listing) => list(listing).await,
        TransactionCommand::Open {
            topic,
            hanging,
            age,
            listing,
        } => {
            let mut inquiry = TransactionQueries::new(&listing.bootstrap, topic.as_deref()).await?;
            let (open, hang) = inquiry.judged(age).await?;
            let shown = open
                .iter()
                .filter(|(key, _)| !hanging || hang.contains(key));
            let rows = shown.map(|(key @ (name, start), producer)| -> [Value; 7] {
                [
                    name.topic.as_str().into(),
                    name.partition.into(),
                    (*start).into(),
                    producer.producer_id.into(),
                    producer.producer_epoch.into(),
                    times::format(producer.last_timestamp).into(),
                    hang.contains(key).into(),
                ]
            });
            let columns = [
                "topic",
                "partition",
                "start_offset",
                "producer_id",
                "producer_epoch",
                "last_write",
                "hanging",
            ];
            print_listing(listing, columns, rows)
        }
        TransactionCommand::Abort(args) => abort(args).await,
    }
}

async fn list(listing: &Listing) -> Result<(), CommandError> {
    let transactions = TransactionQueries::new(&listing.bootstrap, None)
        .await?
        .coordinated()
        .await?;
    let rows = transactions.iter().map(|(coordinator, it)| -> [Value; 7] {
        let partitions = it.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| format!("{}-{index}", topic.topic))
        });
        let started = Some(it.transaction_start_time_ms).filter(|millis| *millis >= 0);
        [
            it.transactional_id.as_str().into(),
            it.transaction_state.as_str().into(),
            it.producer_id.into(),
            it.producer_epoch.into(),
            coordinator.0.into(),
            started.map(times::format).into(),
            partitions.collect(),
        ]
    });
    let columns = [
        "transactional_id",
        "state",
        "producer_id",
        "producer_epoch",
        "coordinator",
        "started",
        "partitions",
    ];
    print_listing(listing, columns, rows)
}

async fn abort(args: &AbortArgs) -> Result<(), CommandError> {
    let mut inquiry = TransactionQueries::new(&args.bootstrap, Some(&args.topic)).await?;
    let (open, hanging) = match args.force {
        true => (inquiry.open().await?, BTreeSet::new()),
        false => inquiry.judged(&args.age).await?,
    };
    let (topic, start) = (TopicName::new(&args.topic), args.start_offset);
    let name = TopicPartition {
        topic,
        partition: args.partition,
    };
    let key = (name.clone(), start);
    let Some(producer) = open.get(&key) else {
        let text = format!(
            "no open transaction starts at offset {start} of {name}; see `seedlog transaction open`"
        );
        return Err(CommandError::Message(text.into()));
    };
    if !hanging.contains(&key) && !args.force {
        let text = "the transaction does not hang: a coordinator knows it, or it is younger than --max-timeout-ms";
        return Err(CommandError::Message(text.into()));
    }
    let topic = WritableTxnMarkerTopic::default()
        .with_name(wire(&args.topic))
        .with_partition_indexes(vec![args.partition]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(
            producer
                .producer_epoch
                .try_into()
                .map_err(|_| unexpected())?,
        )
        .with_coordinator_epoch(producer.coordinator_epoch.max(0))
        .with_transaction_result(false)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequestData::default().with_markers(vec![marker]);
    let response = inquiry
        .session
        .request(inquiry.cluster.leader(&name), &request, |response| {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            topics
                .flat_map(|topic| &topic.partitions)
                .try_for_each(|it| check(it.error_code, None))
        });
    response.await?;
    Ok(print(format_args!(
        "Aborted the transaction at offset {start} of {name}."
    ))?)
}

struct TransactionQueries<'a> {
    bootstrap: &'a Bootstrap,
    session: Session<'a>,
    cluster: Cluster,
}

impl<'a> TransactionQueries<'a> {
    async fn new(bootstrap: &'a Bootstrap, topic: Option<&str>) -> Result<Self, CommandError> {
        let topics = topic.map(|name| vec![TopicName::new(name)]);
        let AdminResult::Cluster(cluster) = bootstrap
            .call(AdminCall::DescribeTopics { topics })
            .await?
            .response
        else {
            return Err(unexpected());
        };
        let mut named = cluster.topics.iter().filter(|_| topic.is_some());
        if let Some((name, topic)) = named.find(|(_, topic)| topic.error.is_error()) {
            return Err(CommandError::Topic {
                topic: name.clone(),
                error: topic.error,
            });
        }
        let session = Session::new(bootstrap)?;
        Ok(Self {
            bootstrap,
            session,
            cluster,
        })
    }

    /// Returns the open transactions, and those among them that hang.
    async fn judged(
        &mut self,
        age: &Age,
    ) -> Result<(Open, BTreeSet<(TopicPartition, Offset)>), CommandError> {
        let before = self.open().await?;
        let oldest = Clock::start()
            .now()
            .wall
            .as_millis()
            .saturating_sub(age.max_timeout_ms);
        // A producer sets the timestamp, which may lie in the future.
        let old = (before.iter())
            .filter(|(_, producer)| age.max_timeout_ms == 0 || producer.last_timestamp < oldest);
        let mut suspects: BTreeMap<_, _> =
            old.map(|(key, it)| (key.clone(), it.producer_id)).collect();
        if suspects.is_empty() {
            return Ok((before, BTreeSet::new()));
        }
        self.check_visibility().await?;
        let coordinated = self.coordinated().await?;
        self.check_visibility().await?;
        suspects.retain(|(name, _), producer_id| {
            let own = coordinated
                .iter()
                .filter(|(_, it)| it.producer_id == *producer_id);
            let mut topics = own.flat_map(|(_, it)| &it.topics);
            !topics.any(|it| {
                it.topic.as_str() == name.topic.as_str() && it.partitions.contains(&name.partition)
            })
        });
        // One that ended in between is unknown to its coordinator too.
        let open = self.open().await?;
        let hanging = suspects
            .into_keys()
            .filter(|key| open.contains_key(key))
            .collect();
        Ok((open, hanging))
    }

    /// ListTransactions silently omits the ids of a partition without a leader, and those that the caller may not describe.
    async fn check_visibility(&mut self) -> Result<(), CommandError> {
        let unsure = |reason: &str| {
            CommandError::Message(format!("cannot tell which transactions hang: {reason}").into())
        };
        let any_id = format!("{:016x}", getrandom::u64().map_err(std::io::Error::other)?);
        let request =
            DescribeTransactionsRequestData::default().with_transactional_ids(vec![wire(&any_id)]);
        let response = self.session.request(None, &request, |_| Ok(())).await?;
        let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
        if response
            .transaction_states
            .iter()
            .any(|it| it.error_code == denied)
        {
            return Err(unsure("that needs Describe on every transactional id"));
        }
        let topics = Some(vec![TopicName::new(STATE_TOPIC)]);
        let AdminResult::Cluster(cluster) = self
            .bootstrap
            .call(AdminCall::DescribeTopics { topics })
            .await?
            .response
        else {
            return Err(unexpected());
        };
        for topic in cluster.topics.values() {
            if topic.error.is_error() && topic.error != ErrorCode::UnknownTopicOrPartition {
                return Err(unsure(&format!("{STATE_TOPIC}: {}", topic.error)));
            }
            let is_listed = |leader: NodeId| self.cluster.brokers.contains_key(&leader);
            if !topic
                .partitions
                .values()
                .all(|it| it.leader.is_some_and(is_listed))
            {
                return Err(unsure(&format!(
                    "a partition of {STATE_TOPIC} has no leader"
                )));
            }
        }
        Ok(())
    }

    async fn open(&mut self) -> Result<Open, CommandError> {
        let mut open = Open::new();
        for &broker in self.cluster.brokers.keys() {
            let topics = self.cluster.topics.iter().filter_map(|(name, topic)| {
                let led = topic
                    .partitions
                    .iter()
                    .filter(|(_, it)| it.leader == Some(broker));
                let indexes: Vec<i32> = led.map(|(index, _)| *index).collect();
                (!indexes.is_empty()).then(|| {
                    TopicRequest::default()
                        .with_name(wire(name.as_str()))
                        .with_partition_indexes(indexes)
                })
            });
            let request = DescribeProducersRequestData::default().with_topics(topics.collect());
            for topic in self
                .session
                .request(Some(broker), &request, |_| Ok(()))
                .await?
                .topics
            {
                for partition in topic.partitions {
                    let name = TopicPartition {
                        topic: TopicName::new(topic.name.as_str()),
                        partition: partition.partition_index,
                    };
                    if let Err(error) =
                        check(partition.error_code, partition.error_message.as_ref())
                    {
                        print_error(format_args!("warning: skipping {name}: {error}"));
                    }
                    let producers = partition
                        .active_producers
                        .into_iter()
                        .filter(|it| it.current_txn_start_offset >= 0);
                    open.extend(
                        producers.map(|it| ((name.clone(), it.current_txn_start_offset), it)),
                    );
                }
            }
        }
        Ok(open)
    }

    async fn coordinated(&mut self) -> Result<Vec<(NodeId, TransactionState)>, CommandError> {
        let mut all = Vec::new();
        for &broker in self.cluster.brokers.keys() {
            let request = ListTransactionsRequestData::default();
            let listed = self
                .session
                .request(Some(broker), &request, |it| check(it.error_code, None))
                .await?;
            for some in listed.transaction_states.chunks(1_000) {
                let ids = some.iter().map(|it| it.transactional_id.clone()).collect();
                let request =
                    DescribeTransactionsRequestData::default().with_transactional_ids(ids);
                let response = self.session.request(Some(broker), &request, |response| {
                    let codes = response.transaction_states.iter().map(|it| it.error_code);
                    codes
                        .filter(|code| *code != ErrorCode::TransactionalIdNotFound.code())
                        .try_for_each(|code| check(code, None))
                });
                let states = response.await?.transaction_states.into_iter();
                all.extend(
                    states
                        .filter(|it| it.error_code == 0)
                        .map(|it| (broker, it)),
                );
            }
        }
        all.sort_by(|(_, one), (_, other)| {
            one.transactional_id
                .as_str()
                .cmp(other.transactional_id.as_str())
        });
        Ok(all)
    }
}
