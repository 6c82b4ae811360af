//! Taps on a broker's inputs and outputs. They feed the reference model, and count the APIs and jobs that ran.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::{
    broker::Call,
    event::{Event, StartReason},
    ids::{Epoch, NodeId, TopicPartition},
    protocol::{ApiKey, messages::DeleteRecordsRequestData},
    storage::{Completion, FileId, FileOp},
};

use super::{Cluster, host::Status};
use crate::{
    batch::HEADER,
    checker::markers,
    history::PartitionRef,
    model::METADATA_DIRECTORY,
    network::{End, LinkId},
};

#[derive(Debug, Default)]
pub(super) struct Taps {
    /// The partition of each open segment.
    segments: BTreeMap<(usize, FileId), PartitionRef>,

    /// The input being handled is a timeout.
    is_timer: bool,
}

impl Cluster {
    fn count(&mut self, name: &'static str) {
        *self.tally.events.entry(name).or_default() += 1;
    }

    /// Counts something that happens while acknowledged records of a directory, or of any, are only in the journal.
    pub(super) fn count_if_unwritten(
        &mut self,
        node: usize,
        directory: Option<&str>,
        name: &'static str,
    ) {
        if self.hosts[node]
            .device
            .disk
            .has_batches_only_in_journal(directory)
        {
            self.count(name);
        }
    }

    /// Counts the events that meet such records.
    pub(super) fn tap_unwritten(&mut self, node: usize, event: &Event) {
        let (partition, name) = match event {
            Event::DiskFull { partition, .. } => (partition, "full-disk-with-unwritten"),
            Event::LogDiverged { partition, .. } => (partition, "truncation-with-unwritten"),
            Event::BecameLeader { partition, .. } => (partition, "new-leader-with-unwritten"),
            _ => return,
        };
        self.count_if_unwritten(node, Some(&partition.to_string()), name);
    }

    pub(super) fn tap_start(&mut self, node: usize) {
        self.taps.segments.retain(|(owner, _), _| *owner != node);
        self.disasters.mistakes.see_start(node);
    }

    pub(super) fn tap_input(&mut self, node: usize, call: &Call) {
        self.taps.is_timer = matches!(call, Call::Timeout);
        super::clock_budget::observe(self, node);
        match call {
            Call::Timeout => self.checkers.model_mut().see_timer(node, self.engine.now()),
            Call::Sent { connection } => self.forget_unsent(node, Some(*connection)),
            Call::Closed { connection } => {
                self.forget_unsent(node, Some(*connection));
                self.exchanges.on_closed(node, *connection);
            }
            Call::Storage(completion) => self.tap_completion(node, completion),
            Call::StorageMany(completions) => {
                for completion in completions {
                    self.tap_completion(node, completion);
                }
            }
            _ => {}
        }
    }

    fn tap_completion(&mut self, node: usize, completion: &Completion) {
        if let Some((kind, path)) = self.hosts[node].device.take_injected(completion.id) {
            let now = self.now();
            let health = self.checkers.model_mut().health.of_mut(node);
            health.see_io_error(now, kind, &path);
        }
    }

    pub(super) fn tap_request(&mut self, node: usize, link: LinkId, frame: &Bytes) {
        let Some(api) = short(frame, 0).and_then(ApiKey::from_i16) else {
            return;
        };
        self.count_on(node, api.spec().name);
        if let (End::Node(sender), _) = self.network.origin(link) {
            self.see_sent(sender, api.spec().name);
        }
        self.tap_deletion(frame);
        self.see_request_arrive(node, link, frame);
    }

    pub(super) fn tap_deletion(&mut self, frame: &Bytes) {
        if short(frame, 0) != Some(ApiKey::DeleteRecords.key()) {
            return;
        }
        for topic in delete_records(frame).unwrap_or_default().topics {
            for wanted in topic.partitions {
                if let Some(partition_ref) =
                    self.partition_named(topic.name.as_str(), wanted.partition_index)
                {
                    self.checkers
                        .model_mut()
                        .see_delete_records(partition_ref, wanted.offset);
                }
            }
        }
    }

    fn partition_named(&self, topic: &str, partition: i32) -> Option<PartitionRef> {
        let partition_table = self.checkers.model().partition_table();
        Some(
            partition_table.newest(
                partition_table
                    .partition_ref(&crate::partition_table::topic_partition(topic, partition))?,
            ),
        )
    }

    fn partition_of_segment(&self, path: &str) -> Option<PartitionRef> {
        let (directory, _) = path.strip_suffix(".log")?.split_once('/')?;
        let (topic, partition) = directory.rsplit_once('-')?;
        self.partition_named(topic, partition.parse().ok()?)
    }

    pub(super) fn tap_storage(&mut self, node: usize, op: &FileOp) {
        match op {
            FileOp::Open { file, path, .. } => {
                if let Some(partition_ref) = self.partition_of_segment(path.relative()) {
                    self.taps.segments.insert((node, *file), partition_ref);
                } else if self.taps.is_timer
                    && path.name().starts_with("replication-offset-checkpoint")
                {
                    self.count("high-watermark-checkpoint");
                } else if self.taps.is_timer
                    && path.name().starts_with("recovery-point-offset-checkpoint")
                {
                    self.count("recovery-point-checkpoint");
                }
            }
            FileOp::Write { file, data, .. } | FileOp::Reserve { file, data, .. } => {
                if data.head.as_slice().len() >= HEADER
                    && let Some(partition_ref) = self.taps.segments.get(&(node, *file))
                {
                    let model = self.checkers.model_mut();
                    let base = data
                        .head
                        .as_slice()
                        .first_chunk()
                        .copied()
                        .map_or(0, i64::from_be_bytes);
                    let disk = &self.hosts[node].device.disk;
                    let is_repaired = model.see_repair(node, *partition_ref, base, disk);
                    let batch = [data.head.as_slice(), &data.body].concat();
                    model.see_append(node, *partition_ref, &batch, self.engine.now());
                    if is_repaired {
                        self.count("replica-repaired");
                    }
                }
            }
            FileOp::Close { file } => {
                self.taps.segments.remove(&(node, *file));
            }
            FileOp::Remove { path }
                if self.taps.is_timer && path.name().ends_with(".log.deleted") =>
            {
                self.count_on(node, "segment-removal")
            }
            FileOp::Rename { to, .. } if to.name().ends_with("-delete") => {
                self.count_on(node, "replica-deletion")
            }
            FileOp::RemoveDir { .. } if self.taps.is_timer => {
                self.count_on(node, "directory-removal")
            }
            FileOp::Rename { to, .. }
                if to.relative().starts_with(METADATA_DIRECTORY)
                    && to.name().ends_with(".checkpoint") =>
            {
                self.count_on(node, "metadata-snapshot")
            }
            FileOp::Truncate { len: 1.., .. } => self.count_on(node, "file-truncated"),
            FileOp::Rename { from, .. } => {
                self.count_on(node, "file-renamed");
                if from.name().ends_with(".log.cleaned") {
                    self.check_cleaned(node, from.relative());
                }
            }
            _ => {}
        }
    }

    fn check_cleaned(&mut self, node: usize, path: &str) {
        if self.checkers.is_checking(markers::NAME) && self.has_sound_disk(node) {
            let (directory, name) = path.split_once('/').expect("a segment has a directory");
            let result = markers::check_cleaned(self.disk(node), directory, name);
            let place = format!("broker {} {directory}", node + 1);
            let moment = self.moment();
            (self.checkers.verdict(markers::NAME, moment))
                .check(result.map_err(|it| it.within(place)));
        }
    }

    pub(super) fn tap_event(&mut self, event: &Event) {
        let job = match event {
            Event::LogStartMoved {
                reason: StartReason::RetentionTime,
                ..
            } => "retention-by-time",
            Event::LogStartMoved {
                reason: StartReason::RetentionSize,
                ..
            } => "retention-by-size",
            Event::IsrChanging { from, to, .. } if self.taps.is_timer && to.len() < from.len() => {
                "isr-shrink"
            }
            Event::GroupOffsetsExpired { .. } => "offset-expiry",
            Event::GroupRebalanceStarted {
                reason: "session timed out",
                ..
            } => "member-expiry",
            Event::PartitionChanged {
                partition,
                leader: Some(leader),
                isr,
                epoch,
                ..
            } if self.is_new_epoch(partition, *epoch) => {
                return self.tap_election(partition, *leader, isr);
            }
            _ => return,
        };
        self.count(job);
    }

    fn is_new_epoch(&self, partition: &TopicPartition, epoch: Epoch) -> bool {
        let model = self.checkers.model();
        model
            .partition_table()
            .partition_ref(partition)
            .is_some_and(|partition_ref| model.agreed_epoch(partition_ref) < Some(epoch))
    }

    /// The controller's timers show only in why a leader is replaced.
    fn tap_election(&mut self, partition: &TopicPartition, leader: NodeId, isr: &[NodeId]) {
        let previous = self
            .led_by
            .get(partition)
            .map(|(node, _)| &self.hosts[*node]);
        let Some(previous) =
            previous.filter(|host| host.seat.id != leader && host.status != Status::Stopping)
        else {
            return;
        };
        if !isr.contains(&previous.seat.id) {
            if previous.is_paused(self.now()) || !previous.is_running() {
                self.count("broker-expiry");
            }
        } else if !self
            .tally
            .events
            .contains_key(ApiKey::ElectLeaders.spec().name)
        {
            self.count("leader-rebalance");
        }
    }
}

pub(super) fn short(frame: &[u8], at: usize) -> Option<i16> {
    Some(i16::from_be_bytes(*frame.get(at..)?.first_chunk()?))
}

fn delete_records(frame: &Bytes) -> Option<DeleteRecordsRequestData> {
    let version = short(frame, 2)?;
    let client_id = usize::try_from(short(frame, 8)?).unwrap_or(0);
    let header = 10 + client_id + usize::from(ApiKey::DeleteRecords.is_flexible(version));
    DeleteRecordsRequestData::read(&mut frame.slice_ref(frame.get(header..)?), version).ok()
}
