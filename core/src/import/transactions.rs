//! Ends the transactions that Kafka completed without writing their markers.
//!
//! Kafka 4.3 and 4.4 skip the marker for a partition without a leader (KAFKA-20734), and a node that shuts down leads none. Such a
//! transaction would block readers, and then take the outcome of its producer's next one. Kafka also goes on accepting batches for a
//! moment, so those after a producer's last marker may belong to several transactions.
//!
//! In version 2 of the protocol, a batch's epoch names its transaction. In version 1, it can belong to any that the coordinator
//! logged for the partition after the last marker. These are its *owners*:
//!
//! | Owners | The batches |
//! | --- | --- |
//! | Only the incomplete transaction | Are left to the coordinator |
//! | All committed, or as many committed as there are batches | Commit |
//! | None committed | Abort. So does an ongoing owner, since some of them may be its own. |
//! | Any others, or none | Stop the import, unless the operator has chosen an outcome |

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings, ImportError, Target,
    disk::Disk,
    partition::Partition,
    segments::{DECOMPRESSED_BYTES_MAX, keyed_batch},
};
use crate::{
    batch::{BatchHeader, Marker, Records},
    config::broker_keys::SEEDLOG_IMPORT_UNRESOLVED_TRANSACTIONS as CHOICE,
    controller::decide::TRANSACTIONS_TOPIC,
    coordinator::{LoggedState, LoggedTransaction, TransactionHistory},
    ids::Offset,
};

/// What each producer has written to a partition since its last marker.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    producers: BTreeMap<i64, Unmarked>,
}

#[derive(Clone, Debug, Default)]
struct Unmarked {
    marker_ms: Option<i64>,
    /// The epoch and the base offset of each batch.
    batches: Vec<(i16, Offset)>,
}

impl OpenTransactions {
    pub(super) fn on_batch(&mut self, header: BatchHeader<'_>) {
        // A batch that compaction has emptied may outlast its marker.
        if header.attributes().is_control() {
            let unmarked = Unmarked {
                marker_ms: Some(header.max_timestamp()).filter(|ms| *ms >= 0),
                batches: Vec::new(),
            };
            self.producers.insert(header.producer_id(), unmarked);
        } else if header.attributes().is_transactional() && header.count() > 0 {
            let unmarked = self.producers.entry(header.producer_id()).or_default();
            (unmarked.batches).push((header.producer_epoch(), header.base_offset()));
        }
    }

    /// Forgets the producers without an open transaction.
    pub(super) fn finish(&mut self) {
        self.producers.retain(|_, it| !it.batches.is_empty());
    }
}

/// The coordinator's side of a transactional id.
#[derive(Debug, Default)]
struct Coordinated {
    history: TransactionHistory,
    /// The position of the coordinator's log among the partitions.
    log: usize,
    coordinator_epoch: i32,
}

/// A transaction that some unmarked batches may belong to.
#[derive(Debug)]
struct Owner<'a> {
    txn: &'a LoggedTransaction,
    /// False if the last marker may be its own.
    is_certain: bool,
}

/// The transactional ids whose producers have unmarked batches.
#[derive(Debug, Default)]
struct Resolver {
    ids: BTreeMap<i64, String>,
    coordinated: BTreeMap<String, Coordinated>,
    /// Whether the operator commits what the logs leave unresolved.
    choice: Option<bool>,
    /// The ids whose ongoing transaction must abort.
    fenced: BTreeSet<String>,
}

/// Adds the missing markers to the partitions, and names the transactions whose outcome is unknown.
pub(super) fn resolve(
    disk: &mut dyn Disk,
    partitions: &mut [Partition],
    target: &Target,
    findings: &mut Findings,
) -> Result<(), ImportError> {
    let mut resolver = Resolver::read(disk, partitions)?;
    resolver.choice = (target.settings.get(CHOICE)).map(|it: String| it.trim() == "commit");
    let now_ms = target.now.as_millis();

    for partition in partitions.iter_mut() {
        for (producer_id, unmarked) in partition.open().producers.clone() {
            if let Some(marker) = resolver.end(partition, producer_id, &unmarked, findings) {
                partition.append(marker.to_batch(now_ms));
            }
        }
    }

    // The coordinator then writes the markers to all partitions of that transaction.
    for id in &resolver.fenced {
        let Coordinated { history, log, .. } = &resolver.coordinated[id];
        partitions[*log].append(keyed_batch(history.abort_record(id), now_ms));
        findings.note(format!(
            "the open transaction of {id} is aborted and its producer is fenced, since its records follow others that lack a marker"
        ));
    }
    Ok(())
}

impl Resolver {
    /// Reads the coordinators' logs again, now that it is known whose history to keep.
    fn read(disk: &mut dyn Disk, partitions: &[Partition]) -> Result<Self, ImportError> {
        let mut open = BTreeSet::new();
        open.extend((partitions.iter()).flat_map(|it| it.open().producers.keys().copied()));

        let mut resolver = Self::default();
        for (log, partition) in partitions.iter().enumerate() {
            if partition.known().name.topic.as_str() != TRANSACTIONS_TOPIC || open.is_empty() {
                continue;
            }
            partition.read(disk, &mut |_, header, batch| {
                // The survey has reported any that cannot be read.
                let records = Records::open(batch, DECOMPRESSED_BYTES_MAX).ok();
                for record in records.iter().flatten().flatten() {
                    let state = (record.key.zip(record.value))
                        .and_then(|(key, value)| LoggedState::decode(key, value, record.timestamp));
                    let Some(state) = state else { continue };
                    let id = state.transactional_id();
                    if open.contains(&state.producer_id()) {
                        resolver.ids.insert(state.producer_id(), id.to_owned());
                        resolver.coordinated.entry(id.to_owned()).or_default();
                    }
                    if let Some(it) = resolver.coordinated.get_mut(id) {
                        (it.log, it.coordinator_epoch) = (log, header.partition_leader_epoch().0);
                        it.history.replay(state);
                    }
                }
                Ok(())
            })?;
        }
        Ok(resolver)
    }

    /// Returns the marker that ends a producer's batches in a partition, unless the coordinator will write it.
    fn end(
        &mut self,
        partition: &mut Partition,
        producer_id: i64,
        unmarked: &Unmarked,
        findings: &mut Findings,
    ) -> Option<Marker> {
        let id = self.ids.get(&producer_id);
        let coordinated = id.map(|id| &self.coordinated[id]);
        let history = coordinated.map_or(&[][..], |it| it.history.transactions());
        let all = owners(history, producer_id, unmarked, partition);
        let (name, subject) = (partition.known().name.clone(), subject(id, producer_id));

        let (mut aborted, mut is_commit, mut producer_epoch) = (Vec::new(), false, 0);
        let (mut needs_marker, mut aborts_ongoing) = (false, false);
        for batches in unmarked.batches.chunk_by(|a, b| a.0 == b.0) {
            let (epoch, first) = batches[0];
            let owners = Vec::from_iter(all.iter().filter(|it| it.txn.epoch == epoch));
            needs_marker |= !matches!(owners[..], [only] if only.txn.completed_ms.is_none());

            let outcome = outcome(&owners, batches.len());
            if outcome.is_none() {
                let what = format!(
                    "cannot tell how the records of {subject} in {name} end, from offset {first} on: {}",
                    describe(&owners)
                );
                findings.unresolved(&what, self.choice);
            }
            if outcome.or(self.choice)? {
                is_commit = true;
            } else {
                aborted.extend(batches.iter().map(|it| it.1));
                aborts_ongoing |= owners.iter().any(|it| it.txn.is_commit.is_none());
            }
            let epochs = owners.iter().map(|it| it.txn.marker_epoch);
            producer_epoch = epochs.fold(producer_epoch.max(epoch), i16::max);
        }
        if !needs_marker {
            return None;
        }

        // There is no offset for a marker between the batches, so the aborted ones lose their records, as in compaction.
        if is_commit {
            partition.empty_batches(&aborted);
        }
        self.fenced.extend(id.filter(|_| aborts_ongoing).cloned());
        let kind = if is_commit { "commit" } else { "abort" };
        findings.note(format!(
            "Kafka wrote no {kind} marker for {subject} in {name}, so the import adds one"
        ));
        Some(Marker {
            producer_id,
            producer_epoch,
            coordinator_epoch: coordinated.map_or(0, |it| it.coordinator_epoch),
            is_commit,
        })
    }
}

/// Returns the producer's transactions that include the partition, and have no marker in it.
fn owners<'a>(
    history: &'a [LoggedTransaction],
    producer_id: i64,
    unmarked: &Unmarked,
    partition: &Partition,
) -> Vec<Owner<'a>> {
    let known = partition.known();
    let includes = |txn: &&LoggedTransaction| {
        let partitions = txn.partitions.as_ref();
        txn.producer_id == producer_id
            && partitions.map_or(txn.is_v2, |it| it.contains(&known.name))
    };

    let mut owners: Vec<Owner<'_>> = Vec::new();
    // If no transaction accounts for the last marker, the clock may have been set back, and the times prove nothing.
    let mut is_marker_placed = true;
    for txn in history.iter().filter(includes) {
        let mut is_certain = true;
        match (unmarked.marker_ms, txn.prepared_ms) {
            _ if txn.is_v2 => {}
            (Some(marker_ms), Some(prepared_ms)) if prepared_ms <= marker_ms => {
                owners.retain(|it| it.txn.is_v2);
                is_marker_placed = txn.completed_ms.is_none_or(|ms| marker_ms <= ms);
                if txn.started_ms < marker_ms {
                    continue;
                }
                is_certain = false;
            }
            (Some(_), _) => is_certain = is_marker_placed,
            // Retention may have deleted the markers of all that ended while the partition had a leader.
            (None, _) => {
                let leaderless_ms = known.leaderless_ms.unwrap_or(i64::MAX);
                if txn.completed_ms.is_some_and(|ms| ms < leaderless_ms) {
                    continue;
                }
            }
        }
        owners.push(Owner { txn, is_certain });
    }
    owners
}

/// Returns whether all of these batches commit, or none does. A client adds a partition in order to write to it, and commits only
/// if every write succeeded, so each committed owner has at least one.
fn outcome(owners: &[&Owner<'_>], batches: usize) -> Option<bool> {
    let committed = || owners.iter().filter(|it| it.txn.is_commit == Some(true));
    if !owners
        .iter()
        .any(|it| it.is_certain || it.txn.completed_ms.is_none())
    {
        None
    } else if committed().count() == 0 {
        Some(false)
    } else {
        let has_all = committed().filter(|it| it.is_certain).count() == batches;
        (has_all || committed().count() == owners.len()).then_some(true)
    }
}

fn subject(id: Option<&String>, producer_id: i64) -> String {
    match id {
        Some(id) => format!("transactional id {id} (producer {producer_id})"),
        None => format!("producer {producer_id}"),
    }
}

fn describe(owners: &[&Owner<'_>]) -> String {
    let count = |outcome| {
        let with_outcome = owners.iter().filter(|it| it.txn.is_commit == outcome);
        with_outcome.count()
    };
    match owners {
        [] => "Kafka's coordinator has no transaction for them".to_owned(),
        _ => format!(
            "Kafka wrote no marker between its transactions, of which {} committed and {} aborted, with {} still open",
            count(Some(true)),
            count(Some(false)),
            count(None)
        ),
    }
}
