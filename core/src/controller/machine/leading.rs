//! The active controller's state: the speculative image, uncommitted batches and parked replies.

use std::collections::{BTreeMap, VecDeque};

use super::{handovers::PendingElection, work::WorkQueue};
use crate::{
    controller::{
        AnyReply,
        balancer::Balancer,
        batch_size::{BatchSize, split},
        decide::LogReports,
        image::{Change, MetadataImage, ReplayError},
        records::{NoOpV1, Record},
        request::{ControllerOutput, Ticket},
        sessions::Sessions,
    },
    ids::{Epoch, NodeId, Offset},
    protocol::{
        ResponseBody,
        private::{BrokerReport, Release},
    },
    time::Instant,
};

#[derive(Debug)]
pub(super) struct ActiveState {
    pub(super) epoch: Epoch,
    pub(super) speculative: MetadataImage,
    /// The offset after the quorum's latest control record.
    begins_at: Offset,
    /// The offset after the last record decided on.
    pub(super) log_end: Offset,
    pub(super) sessions: Sessions,
    /// The last report of each registered broker that this controller has heard from.
    pub(super) reports: BTreeMap<NodeId, BrokerReport>,
    pub(super) releases: BTreeMap<NodeId, Release>,
    pub(super) work: WorkQueue,
    pub(super) balancer: Balancer,
    /// In the order of their deadlines.
    pub(super) elections: Vec<PendingElection>,
    pub(super) log_reports: LogReports,
    /// This turn's records that have not been emitted yet; they end at [`Self::log_end`].
    open: Vec<Record>,
    open_size: BatchSize,
    /// Batches that are not committed yet, in the order of their offsets.
    batches: VecDeque<(Offset, Vec<Record>)>,
    /// The number of batches, from the front, that the quorum has appended.
    appended: usize,
    /// Replies with the offset that must be committed first: all records below it.
    parked: VecDeque<(Offset, Ticket, AnyReply)>,
}

impl ActiveState {
    pub(super) fn begin(
        epoch: Epoch,
        speculative: MetadataImage,
        log_end: Offset,
        sessions_expire: Instant,
        work: WorkQueue,
    ) -> Self {
        Self {
            epoch,
            balancer: Balancer::new(&speculative),
            sessions: Sessions::begin(&speculative, sessions_expire),
            speculative,
            reports: BTreeMap::new(),
            releases: BTreeMap::new(),
            elections: Vec::new(),
            log_reports: LogReports::default(),
            begins_at: log_end,
            log_end,
            work,
            open: Vec::new(),
            open_size: BatchSize::default(),
            batches: VecDeque::new(),
            appended: 0,
            parked: VecDeque::new(),
        }
    }

    /// Replays a decision's records into the speculative image and adds them to this turn's atomic batch.
    ///
    /// Records that exceed one batch are split. Only decisions that are safe to commit in parts are that large.
    pub(super) fn append(
        &mut self,
        records: Vec<Record>,
        outputs: &mut VecDeque<ControllerOutput>,
    ) {
        for record in &records {
            self.balancer.observe(&self.speculative, record);
            self.log_reports.observe(record);
            let replayed = self.speculative.replay(record);
            assert!(
                replayed.is_ok(),
                "a decision fits the image it was taken on: {replayed:?}"
            );
        }
        let size = BatchSize::of(&records);
        if !self.open_size.plus(size).fits() {
            self.emit_batch(outputs);
        }
        let length = Offset::try_from(records.len()).unwrap_or(Offset::MAX);
        self.log_end = self.log_end.saturating_add(length);
        self.open.extend(records);
        self.open_size = self.open_size.plus(size);
        if !self.open_size.fits() {
            self.emit_batch(outputs);
        }
    }

    /// Returns the offset that a broker must replay to have seen all decisions so far.
    ///
    /// Brokers never report the offset of a Raft control record. If the log ends with one, this appends a no-op record.
    pub(super) fn last_to_read(&mut self, outputs: &mut VecDeque<ControllerOutput>) -> Offset {
        if self.log_end == self.begins_at {
            self.append(vec![NoOpV1::default().into()], outputs);
        }
        self.log_end.saturating_sub(1)
    }

    pub(super) fn on_control_records(&mut self, end: Offset) {
        assert!(
            self.open.is_empty() && self.appended == self.batches.len(),
            "a control record takes the offset of a decided record"
        );
        (self.begins_at, self.log_end) = (end, end);
    }

    /// Emits this turn's records as a batch.
    pub(super) fn emit_batch(&mut self, outputs: &mut VecDeque<ControllerOutput>) {
        let records = std::mem::take(&mut self.open);
        self.open_size = BatchSize::default();
        let length = Offset::try_from(records.len()).unwrap_or(Offset::MAX);
        let mut base_offset = self.log_end.saturating_sub(length);
        for records in split(records) {
            let length = Offset::try_from(records.len()).unwrap_or(Offset::MAX);
            self.batches.push_back((base_offset, records.clone()));
            outputs.push_back(ControllerOutput::Append {
                epoch: self.epoch,
                base_offset,
                records,
            });
            base_offset = base_offset.saturating_add(length);
        }
    }

    /// Returns whether the records that earlier turns decided on are committed up to `end`.
    pub(super) fn is_committed_below(&self, end: Offset) -> bool {
        (self.batches.front()).is_none_or(|(base_offset, _)| *base_offset >= end)
    }

    /// Holds a reply until all records so far are committed.
    pub(super) fn park(&mut self, ticket: Ticket, reply: impl Into<AnyReply>) {
        self.parked.push_back((self.log_end, ticket, reply.into()));
    }

    /// Notes that the quorum appended the oldest batch it had not appended yet.
    pub(super) fn on_appended(&mut self, base_offset: Offset) {
        if let Some((expected, _)) = self.batches.get(self.appended) {
            assert_eq!(
                *expected, base_offset,
                "the quorum appends each batch at its agreed offset"
            );
            self.appended += 1;
        }
    }

    /// Replays the batches below `end` into the committed image.
    pub(super) fn commit(
        &mut self,
        end: Offset,
        committed: &mut MetadataImage,
    ) -> Result<Vec<Change>, ReplayError> {
        let mut changes = Vec::new();
        while let Some((base_offset, records)) = self.batches.front() {
            let length = Offset::try_from(records.len()).unwrap_or(Offset::MAX);
            if base_offset.saturating_add(length) > end {
                break;
            }
            for record in records {
                changes.push(committed.replay(record)?);
            }
            self.batches.pop_front();
            self.appended = self.appended.saturating_sub(1);
        }
        Ok(changes)
    }

    /// Sends the replies whose records are committed.
    pub(super) fn release(
        &mut self,
        committed_end: Offset,
        outputs: &mut VecDeque<ControllerOutput>,
        responses: &mut VecDeque<(Ticket, ResponseBody)>,
    ) {
        // With no batch in flight every decision is committed, regardless of control records.
        let is_settled = self.batches.is_empty() && self.open.is_empty();
        while let Some((needed, ..)) = self.parked.front() {
            if *needed > committed_end && !is_settled {
                return;
            }
            if let Some((_, ticket, reply)) = self.parked.pop_front() {
                match reply {
                    AnyReply::Public(reply) => {
                        outputs.push_back(ControllerOutput::Reply(ticket, reply))
                    }
                    AnyReply::Response(body) => responses.push_back((ticket, body)),
                }
            }
        }
    }

    /// Returns the tickets of all requests that await a reply.
    pub(super) fn into_tickets(self) -> impl Iterator<Item = Ticket> {
        let parked = self.parked.into_iter().map(|(_, ticket, _)| ticket);
        let elections = self.elections.into_iter().map(|it| it.ticket());
        let queued = self.work.into_tickets().chain(self.balancer.into_tickets());
        parked.chain(elections).chain(queued)
    }
}
