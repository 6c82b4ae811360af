//! Finds the partitions that stay as they are until an operator decides, and names them in the broker's conditions.
//!
//! | a partition | condition |
//! | --- | --- |
//! | follows, and has rejected a truncation of committed records | `truncation_rejected` |
//! | leads, and a transaction in it lost its state when `__transaction_state` was deleted | `transaction_hanging` |
//! | leads, and a transaction in it has had no write for longer than any timeout | `transaction_hanging` |

use std::collections::BTreeMap;

use super::Broker;
use crate::{
    cluster::Source,
    config::broker_keys,
    controller::{decide::TRANSACTIONS_TOPIC, image::MetadataImage},
    ids::{NodeId, Offset, TopicPartition, Uuid},
    planted::PlantedSet,
    protocol::health::{Condition, ConditionKind},
    replication::{Partition, Partitions, SlotScan},
    time::{Instant, Timestamp},
};

const SCAN_INTERVAL_MS: u64 = 5_000;
/// A remedy should show at once.
const RESCAN_INTERVAL_MS: u64 = 500;
/// The time that a coordinator gets to abort after a timeout. Kafka counts late transactions with the same margin.
const ABORT_MARGIN_MS: i64 = 300_000;

impl Broker {
    pub(super) fn report_stuck_partitions(&mut self) {
        // Until it is ready, a broker's metadata may lack `__transaction_state`.
        let (now, is_ready) = (self.now, self.is_ready());
        let Some(cluster) = self.cluster.as_mut().filter(|_| is_ready) else {
            return;
        };
        if !self.stuck_partitions.is_due(now.instant, cluster.image()) {
            return;
        }

        let timeout_ms = cluster
            .layers()
            .get(broker_keys::TRANSACTION_MAX_TIMEOUT_MS);
        let surroundings = Surroundings {
            node_id: self.config.node_id,
            image: cluster.image(),
            partitions: self.replicas.partitions(),
            planted: self.config.planted,
            wall: cluster.expiry_time(now, || true),
            transaction_timeout_ms_max: timeout_ms.expect("the setting has a default"),
        };
        if let Some(conditions) = self.stuck_partitions.scan(now.instant, surroundings) {
            cluster.conditions.set(Source::StuckPartitions, conditions);
        }
    }
}

/// What a scan needs to know of the broker.
#[derive(Clone, Copy)]
struct Surroundings<'a> {
    node_id: NodeId,
    image: &'a MetadataImage,
    partitions: &'a Partitions,
    planted: PlantedSet,
    /// The time by which state expires.
    wall: Timestamp,
    transaction_timeout_ms_max: i64,
}

/// The oldest open transaction of a partition.
#[derive(Clone, Copy, Debug)]
struct OpenTransaction {
    start: Offset,
    /// The transactions that start below this have lost their state.
    orphaned_below: Offset,
}

/// What the scan under way has found.
#[derive(Debug, Default)]
struct Scan {
    slots: SlotScan,
    follows_deletion: bool,
    open: BTreeMap<TopicPartition, OpenTransaction>,
    rejected: Vec<TopicPartition>,
    hanging: Vec<(TopicPartition, OpenTransaction)>,
}

#[derive(Debug)]
pub(super) struct StuckPartitions {
    scan: Scan,
    next_scan: Instant,
    /// The id of `__transaction_state` at the last scan.
    state_topic: Option<Uuid>,
    /// Of followers too, which may come to lead.
    open: BTreeMap<TopicPartition, OpenTransaction>,
}

impl StuckPartitions {
    pub(super) fn new() -> Self {
        Self {
            scan: Scan::default(),
            next_scan: Instant::ORIGIN,
            state_topic: None,
            open: BTreeMap::new(),
        }
    }

    /// A new `__transaction_state` makes a scan due, because only the transactions that are open now predate it.
    fn is_due(&self, now: Instant, image: &MetadataImage) -> bool {
        self.next_scan <= now
            || self.state_topic.is_some() && self.state_topic != state_topic(image)
    }

    /// Scans the next slots, and returns the conditions after the last. The image must have caught up with the metadata log.
    fn scan(&mut self, now: Instant, broker: Surroundings<'_>) -> Option<Vec<Condition>> {
        let current = state_topic(broker.image);
        let before = std::mem::replace(&mut self.state_topic, current);
        if before.is_some() && before != current {
            self.next_scan = now;
            self.scan = Scan {
                follows_deletion: true,
                ..Scan::default()
            };
        }

        let is_state_lost = current.is_none() || self.scan.follows_deletion;
        for slot in (self.scan.slots).next_slice(broker.partitions, broker.planted) {
            if let Some(partition) = broker.partitions.get(slot) {
                self.examine(&broker, partition, is_state_lost);
            }
        }
        // A longer scan goes on at the next timeout.
        if !self.scan.slots.is_complete(broker.partitions) {
            return None;
        }

        let scan = std::mem::take(&mut self.scan);
        self.open = scan.open;
        let conditions = Vec::from_iter(
            (rejected_truncations(broker.node_id, &scan.rejected).into_iter())
                .chain(hanging_transactions(broker.node_id, &scan.hanging)),
        );
        self.next_scan = now.plus_millis(match conditions.is_empty() {
            true => SCAN_INTERVAL_MS,
            false => RESCAN_INTERVAL_MS,
        });
        Some(conditions)
    }

    fn examine(&mut self, broker: &Surroundings<'_>, partition: &Partition, is_state_lost: bool) {
        let name = partition.name();
        if partition.has_rejected_truncation() {
            self.scan.rejected.push(name.clone());
        }
        // The source's coordinators end the transactions of a mirror.
        let start = partition.log().first_open_transaction();
        let Some(start) = start.filter(|_| !partition.is_read_only()) else {
            return;
        };

        let earlier = self.open.get(name);
        let orphaned_below = match is_state_lost {
            true => partition.log().end(),
            false => earlier.map_or(0, |it| it.orphaned_below),
        };
        let open = OpenTransaction {
            start,
            orphaned_below,
        };
        self.scan.open.insert(name.clone(), open);

        // Most transactions end between two scans, which spares the search for their producer.
        let has_stayed = earlier.is_some_and(|it| it.start == start);
        if partition.leadership().is_some()
            && (start < orphaned_below || has_stayed && broker.is_overdue(partition, start))
        {
            self.scan.hanging.push((name.clone(), open));
        }
    }
}

impl Surroundings<'_> {
    fn is_overdue(&self, partition: &Partition, start: Offset) -> bool {
        let limit_ms = self.transaction_timeout_ms_max + ABORT_MARGIN_MS;
        let written_ms = partition.log().last_transactional_write_ms(start);
        written_ms.is_some_and(|at| self.wall.as_millis().saturating_sub(at) > limit_ms)
    }
}

fn state_topic(image: &MetadataImage) -> Option<Uuid> {
    image.topic(TRANSACTIONS_TOPIC).map(|topic| topic.id())
}

fn rejected_truncations(node: NodeId, partitions: &[TopicPartition]) -> Option<Condition> {
    let first = partitions.first()?;
    let message = format!(
        "broker {node} has committed records that the leader lacks in {} partition(s), such as {first}, and stays out of their ISRs. \
         It may hold the only copy, so do not wipe or remove its replica. To keep the leader's records instead, set \
         unclean.leader.election.enable=true on the topic until the broker has rejoined. To keep this broker's and give up the \
         leader's newer records, stop the ISR members while a quorum remains, and run `seedlog cluster elect-leaders --unclean --topic {}`",
        partitions.len(),
        first.topic
    );
    Some(Condition::new(ConditionKind::TruncationRejected, message))
}

fn hanging_transactions(
    node: NodeId,
    partitions: &[(TopicPartition, OpenTransaction)],
) -> Option<Condition> {
    let (first, open) = partitions.first()?;
    let cause = match open.start < open.orphaned_below {
        true => "lost its coordinator's state with the topic __transaction_state",
        false => "has outlasted transaction.max.timeout.ms",
    };
    let message = format!(
        "read_committed consumers are stuck in {} partition(s) of broker {node}: the transaction at offset {start} of {first} {cause}. \
         Run `seedlog transaction abort -t {topic} -p {index} --start-offset {start} --max-timeout-ms 0`, and likewise for all that \
         `seedlog transaction open --hanging --max-timeout-ms 0` lists",
        partitions.len(),
        start = open.start,
        topic = first.topic,
        index = first.partition,
    );
    Some(Condition::new(ConditionKind::TransactionHanging, message))
}
