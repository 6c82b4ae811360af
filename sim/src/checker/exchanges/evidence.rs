//! WriteAhead: what a node says is stored is on the disks when it says so.
//!
//! Votes, log ends and log starts are looked up in the sender's files, as a power loss would leave them. A record must be in a
//! committed batch. CommitRule, CommitDurable and AckHonest compare each commit with the disks of the quorum or the ISR.

use seedlog_core::{
    batch::{BatchHeader, Records},
    config::topic_keys,
    protocol::messages::write_txn_markers_request::WritableTxnMarker,
    raft::SnapshotId,
};

use super::{
    claims::{Claim, Wanted},
    internal_records::{self as records, TRANSACTIONS, Transaction},
};
use crate::{
    checker::Check,
    disk::{Disk, StoredBatch},
    model::{METADATA_DIRECTORY, ReferenceModel, safe_ends},
    node::{PartitionProbe, Probe},
    partition_table::{directory_name, topic_partition},
};

pub(crate) const WRITE_AHEAD: &str = "WriteAhead";

const BATCH_BYTES_MAX: usize = 64 << 20;

/// The cluster at the instant that a message leaves `sender`.
#[derive(Debug)]
pub(crate) struct Evidence<'cluster> {
    pub(crate) model: &'cluster ReferenceModel,
    pub(crate) disks: &'cluster [&'cluster Disk],
    pub(crate) sender: usize,
    pub(crate) probe: &'cluster Probe,
    /// The step of the sender's disk when the request arrived.
    pub(crate) arrived: u64,
}

impl Evidence<'_> {
    /// A metadata claim is the caller's, since it may have to wait for the model's replay.
    pub(crate) fn check(&self, claim: &Claim) -> Check {
        let holds = match claim {
            Claim::Vote { epoch, candidate } => self.has_vote(*epoch, *candidate),
            Claim::MetadataLog(end) => self.has_metadata_below(*end),
            Claim::Metadata(_) => unreachable!("the caller checks it"),
            Claim::Record {
                topic,
                owner,
                any_of,
            } => self.has_record(topic, owner, any_of),
            Claim::Verification(id) => self.has_committed_since_request(id),
            Claim::Decision(marker) => self.has_decision(marker),
            Claim::Marker {
                directory,
                producer_id,
            } => self.has_marker(directory, *producer_id),
            Claim::LogStart {
                topic,
                partition,
                offset,
            } => self.has_log_start(topic, *partition, *offset),
        };
        ensure!(holds, WRITE_AHEAD: "what a node says is stored would survive a power loss", "the disks lack {claim:?}");
        Ok(())
    }

    const fn disk(&self) -> &Disk {
        self.disks[self.sender]
    }

    /// Returns the sender's replica, if that leads.
    fn led(&self, directory: &str) -> Option<&PartitionProbe> {
        let mut led = self
            .probe
            .partitions
            .iter()
            .filter(|it| it.leads && !it.offline);
        led.find(|it| directory_name(&it.partition) == directory)
    }

    fn has_vote(&self, epoch: i32, candidate: i32) -> bool {
        let state = self
            .disk()
            .read_after_power_loss(&format!("{METADATA_DIRECTORY}/quorum-state"));
        let state = String::from_utf8_lossy(state.as_deref().unwrap_or_default());
        let number = |field: &str| {
            let (_, rest) = state.split_once(&format!("\"{field}\":"))?;
            rest.split(',').next()?.parse::<i32>().ok()
        };

        // A node never returns to an earlier epoch.
        let stored = number("leaderEpoch");
        stored > Some(epoch) || stored == Some(epoch) && number("votedId") == Some(candidate)
    }

    fn has_metadata_below(&self, end: i64) -> bool {
        let disk = self.disk();
        let is_durable_snapshot = |name: &String| {
            SnapshotId::from_file_name(name).is_some_and(|id| id.end_offset >= end)
                && disk
                    .read_after_power_loss(&format!("{METADATA_DIRECTORY}/{name}"))
                    .is_some()
        };
        safe_ends(disk, METADATA_DIRECTORY).durable >= end
            || disk.names_in(METADATA_DIRECTORY).any(is_durable_snapshot)
    }

    fn has_log_start(&self, topic: &str, partition: i32, offset: i64) -> bool {
        // A tiered log starts where its manifest says, and RemoteLog checks that.
        let configs = self.model.committed_image().topic_configs(topic);
        let is_tiered = configs.contains_key(topic_keys::REMOTE_STORAGE_ENABLE.name());
        if offset <= 0 || is_tiered || self.led(&format!("{topic}-{partition}")).is_none() {
            return true;
        }

        let checkpoint = self
            .disk()
            .read_after_power_loss("log-start-offset-checkpoint");
        let prefix = format!("{topic} {partition} ");
        String::from_utf8_lossy(checkpoint.as_deref().unwrap_or_default())
            .lines()
            .any(|line| {
                line.strip_prefix(&prefix)
                    .and_then(|start| start.parse().ok())
                    >= Some(offset)
            })
    }

    fn has_record(&self, topic: &str, owner: &str, any_of: &[Wanted]) -> bool {
        let Some(image) = self.model.committed_image().topic(topic) else {
            // The model replays the topic's creation only after the sender's step.
            return true;
        };
        let partition =
            topic_partition(topic, records::partition_of(owner, image.partition_count()));
        let directory = directory_name(&partition);
        let partition_ref = self.model.partition_table().partition_ref(&partition);
        if partition_ref.is_some_and(|partition_ref| self.model.is_lossy(partition_ref)) {
            return true;
        }

        let was_committed = |batch: &StoredBatch| {
            let committed = partition_ref
                .and_then(|partition_ref| self.model.committed_at(partition_ref, batch.base));
            committed.is_some_and(|it| it.epoch == batch.leader_epoch)
        };
        if let Some(led) = self.led(&directory) {
            // The model lags by the sender's step, and a new leader's high watermark lags behind its predecessor's.
            let is_committed =
                |batch: &StoredBatch| batch.last < led.high_watermark || was_committed(batch);
            let search =
                |wanted| search(self.disk(), &directory, wanted, self.arrived, &is_committed);
            return any_of.iter().any(search);
        }

        // Another node has the coordinator. Only the model knows what that has committed.
        if partition_ref
            .is_none_or(|partition_ref| self.model.guarantee(partition_ref).replication_factor <= 1)
        {
            return true;
        }
        let has = |disk: &&Disk| {
            any_of
                .iter()
                .any(|wanted| search(disk, &directory, wanted, 0, &was_committed))
        };
        self.disks.iter().any(has)
    }

    /// A deposed coordinator has all the records of a transaction that its successor may have ended, but can commit no more.
    fn has_committed_since_request(&self, transactional_id: &str) -> bool {
        let led = (self.model.committed_image().topic(TRANSACTIONS)).and_then(|topic| {
            let index = records::partition_of(transactional_id, topic.partition_count());
            self.led(&directory_name(&topic_partition(TRANSACTIONS, index)))
        });
        // A response may wait for its connection until the sender has resigned.
        led.is_none_or(|led| {
            let mut batches = newest_first(self.disk(), &directory_name(&led.partition));
            batches.any(|(it, _)| it.last < led.high_watermark && it.written > self.arrived)
        })
    }

    /// A marker does not name its transactional id, so only a decision that is found uncommitted contradicts it.
    fn has_decision(&self, marker: &WritableTxnMarker) -> bool {
        let is_decision = |_: &[u8], value: Option<&[u8]>| {
            value.and_then(Transaction::read).is_some_and(|txn| {
                (txn.producer_id, txn.epoch) == (marker.producer_id, marker.producer_epoch)
                    && txn.is_decided(marker.transaction_result)
            })
        };
        let coordinators = self.probe.partitions.iter().filter(|it| {
            it.leads
                && it.leader_epoch.0 == marker.coordinator_epoch
                && it.partition.topic.as_str() == TRANSACTIONS
        });

        let mut is_uncommitted = false;
        for coordinator in coordinators {
            for (batch, bytes) in newest_first(self.disk(), &directory_name(&coordinator.partition))
            {
                if any_record(bytes, is_decision) {
                    if batch.last < coordinator.high_watermark {
                        return true;
                    }
                    is_uncommitted = true;
                }
            }
        }
        !is_uncommitted
    }

    fn has_marker(&self, directory: &str, producer_id: i64) -> bool {
        let Some(led) = self.led(directory) else {
            return true;
        };
        let mut next = led.high_watermark;
        for (batch, bytes) in
            newest_first(self.disk(), directory).filter(|(it, _)| it.last < led.high_watermark)
        {
            let is_marker = BatchHeader::read(bytes).is_ok_and(|header| {
                header.attributes().is_control() && header.producer_id() == producer_id
            });
            // Compaction may have removed it from a gap.
            if is_marker || batch.last + 1 < next {
                return true;
            }
            next = batch.base;
        }
        // So may retention, from the front.
        next > 0
    }
}

/// Looks for a committed record, back to the one that was current when the request arrived at disk step `arrived`.
fn search(
    disk: &Disk,
    directory: &str,
    wanted: &Wanted,
    arrived: u64,
    is_committed: &dyn Fn(&StoredBatch) -> bool,
) -> bool {
    let fits = |value: Option<&[u8]>| match (&wanted.fits, value) {
        (Some(fits), Some(value)) => fits(value) == Some(true),
        (fits, value) => fits.is_none() && value.is_none(),
    };

    // Recovery completes a compaction that has removed its old segments, but not renamed the new one yet.
    if disk.names_in(directory).any(|name| name.ends_with(".swap")) {
        return true;
    }

    let mut is_superseded = false;
    let mut next = None;
    for (batch, bytes) in newest_first(disk, directory) {
        let Ok(header) = BatchHeader::read(bytes) else {
            continue;
        };
        // A response may wait for its connection until compaction has removed its record in favour of a later one.
        let has_gap = next.is_some_and(|next| batch.last + 1 < next)
            || header.count() <= header.last_offset_delta();
        if is_superseded && has_gap {
            return true;
        }
        next = Some(batch.base);
        if !is_committed(batch) || !any_record(bytes, |key, _| key == wanted.key) {
            continue;
        }

        if any_record(bytes, |key, value| key == wanted.key && fits(value)) {
            return true;
        }
        // A transactional offset may yet be aborted, which leaves the one before it.
        if batch.written <= arrived && !header.attributes().is_transactional() {
            return false;
        }
        is_superseded = true;
    }
    fits(None) || is_superseded && next > Some(0)
}

fn newest_first<'disk>(
    disk: &'disk Disk,
    directory: &str,
) -> impl Iterator<Item = (&'disk StoredBatch, &'disk [u8])> + use<'disk> {
    disk.segments(directory)
        .into_iter()
        .rev()
        .flat_map(move |segment| {
            let batches = disk.batches(segment).iter().rev();
            batches.map(move |batch| (batch, disk.batch_bytes(segment, batch).unwrap_or_default()))
        })
}

fn any_record(batch: &[u8], fits: impl Fn(&[u8], Option<&[u8]>) -> bool) -> bool {
    Records::open(batch, BATCH_BYTES_MAX).is_ok_and(|records| {
        let mut records = records.iter().flatten();
        records.any(|record| record.key.is_some_and(|key| fits(key, record.value)))
    })
}
