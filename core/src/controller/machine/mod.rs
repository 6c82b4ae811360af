//! The controller's state machine, the counterpart of Kafka's `QuorumController`.
//!
//! The active controller evaluates each [`ControllerRequest`] against the speculative image, which includes uncommitted records.
//! It emits the resulting records, replays them into that image at once, and parks the reply until they are committed. A standby
//! only replays committed records.
//!
//! | state | a request | a committed record | resigning |
//! | --- | --- | --- | --- |
//! | standby | `NotController` | replayed into the committed image | nothing |
//! | active | evaluated, reply parked | replayed, replies released | parked replies become `NotController`, speculative image dropped |
//!
//! A reply without records waits too, because it may depend on uncommitted state.
//!
//! The caller must:
//! - call [`Controller::become_leader`] only once this node is elected *and* has replayed all committed records;
//! - append batches whole, in order and at their offsets, and report any other append ([`Controller::on_appended`] checks this);
//! - call [`Controller::resign`] before it reports anything from another epoch;
//! - identify a committed batch by its base offset.

mod brokers;
mod handovers;
mod leading;
mod link_leases;
mod links;
mod placement;
mod reports;
mod stalled_disks;
mod work;

use std::collections::VecDeque;

use rand_chacha::ChaCha12Rng;

use self::{
    handovers::PendingElection, leading::ActiveState, link_leases::LinkLeases, work::WorkQueue,
};
use super::{
    AnyReply, AnyRequest,
    batch_size::{BatchSize, fits_one_batch, separable_prefix},
    decide::{
        Decision, DecisionContext, EXCESSIVELY_LARGE, Sweep, acls, allocate_producer_ids,
        alter_configs, alter_partition, assign_replicas_to_dirs, auto_create_topics, client_quotas,
        create_partitions, create_topics, credentials::alter_credentials, delete_topics,
        elect_leaders, replace_configs, update_features,
    },
    features::VoterFeatures,
    image::{Change, MetadataImage, ReplayError},
    messages::{AlterPartitionResponseData, ErrorCode},
    records::{ProducerIdsV1, Record},
    rejection,
    request::{ControllerOutput, ControllerReply, ControllerRequest, Ticket},
};
use crate::{
    config::{BrokerSettings, StaticConfig, topic_keys},
    ids::{Epoch, NodeId, Offset},
    planted::{Planted, PlantedSet},
    protocol::ResponseBody,
    time::Instant,
};

/// The topic config whose change may let partitions have a leader again.
const UNCLEAN_LEADER_ELECTION: &str = topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name();

/// The controller of one node.
#[derive(Debug)]
pub struct Controller {
    node_id: NodeId,
    fixed: StaticConfig,
    rng: ChaCha12Rng,
    committed: MetadataImage,
    /// The offset after the last committed record.
    committed_end: Offset,
    leading: Option<ActiveState>,
    /// Begun anew with each leadership.
    link_leases: LinkLeases,
    outputs: VecDeque<ControllerOutput>,
    /// Committed replies that a [`ControllerOutput`] cannot carry.
    responses: VecDeque<(Ticket, ResponseBody)>,
    planted: PlantedSet,
}

impl Controller {
    /// Creates a standby controller with an empty image; `rng` generates ids and placements.
    #[must_use]
    pub fn new(node_id: NodeId, fixed: StaticConfig, rng: ChaCha12Rng) -> Self {
        Self {
            node_id,
            fixed,
            rng,
            committed: MetadataImage::new(),
            committed_end: 0,
            leading: None,
            link_leases: LinkLeases::default(),
            outputs: VecDeque::new(),
            responses: VecDeque::new(),
            planted: PlantedSet::NONE,
        }
    }

    /// Enables planted bugs.
    #[must_use]
    pub const fn with_planted(mut self, planted: PlantedSet) -> Self {
        self.planted = planted;
        self
    }

    /// Replaces the committed image with a snapshot that ends at `end`.
    ///
    /// # Errors
    /// If the records are inconsistent; the image is then unchanged.
    ///
    /// # Panics
    /// If this controller is active, and so already has all committed records.
    pub(crate) fn load_snapshot(
        &mut self,
        end: Offset,
        records: &[Record],
    ) -> Result<(), ReplayError> {
        assert!(self.leading.is_none(), "a leader never loads a snapshot");
        let mut image = MetadataImage::new();
        for record in records {
            let _ = image.replay(record)?;
        }
        self.committed = image;
        self.committed_end = end;
        Ok(())
    }

    /// Replays committed records at startup or as a standby.
    ///
    /// # Errors
    /// If a record is inconsistent with the image, which is fatal.
    pub(crate) fn replay_committed(
        &mut self,
        base_offset: Offset,
        records: &[Record],
    ) -> Result<Vec<Change>, ReplayError> {
        let mut changes = Vec::with_capacity(records.len());
        for (offset, record) in (base_offset..).zip(records) {
            // A batch may overlap the preceding snapshot.
            if offset >= self.committed_end {
                changes.push(self.committed.replay(record)?);
                self.committed_end = offset.saturating_add(1);
            }
        }
        Ok(changes)
    }

    /// Skips the Raft control records below `end`.
    pub(crate) fn skip_to(&mut self, end: Offset) {
        self.committed_end = self.committed_end.max(end);
    }

    /// Notes that the quorum appended records of its own up to `end`, after every batch decided so far.
    pub(crate) fn on_control_records(&mut self, end: Offset) {
        if let Some(leading) = &mut self.leading {
            leading.on_control_records(end);
        }
    }

    /// Becomes the active controller; its next record will be at `log_end`.
    ///
    /// # Panics
    /// If it is already active.
    pub(crate) fn become_leader(&mut self, now: Instant, epoch: Epoch, log_end: Offset) {
        assert!(
            self.leading.is_none(),
            "a leader resigns before it leads again"
        );
        let mut speculative = self.committed.clone();
        if self.planted.has(Planted::PRODUCER_ID_REUSED) {
            let next_producer_id = 0;
            let _ = speculative.replay(&ProducerIdsV1 { next_producer_id }.into());
        }
        let expires = self.session_end(now);
        let work = WorkQueue::begin(now, &speculative, &self.settings());
        self.link_leases = LinkLeases::begin(now, &speculative);
        self.leading = Some(ActiveState::begin(
            epoch,
            speculative,
            log_end,
            expires,
            work,
        ));
    }

    /// Becomes a standby: fails parked requests with `NotController` and discards uncommitted state.
    pub(crate) fn resign(&mut self) {
        // Batches that the quorum has not taken yet must not reach it in another epoch.
        self.outputs
            .retain(|output| matches!(output, ControllerOutput::Reply(..)));
        if let Some(leading) = self.leading.take() {
            let rejected = leading
                .into_tickets()
                .map(|ticket| ControllerOutput::Reply(ticket, ControllerReply::NotController));
            self.outputs.extend(rejected);
        }
    }

    /// Handles a request; its reply will carry `ticket`.
    pub fn handle(&mut self, now: Instant, ticket: Ticket, request: ControllerRequest) {
        let Some(leading) = &mut self.leading else {
            self.outputs.push_back(ControllerOutput::Reply(
                ticket,
                ControllerReply::NotController,
            ));
            return;
        };
        match request {
            ControllerRequest::RegisterBroker(data) => leading.work.register(ticket, data),
            ControllerRequest::BrokerHeartbeat(data) => self.heartbeat(now, ticket, &data),
            ControllerRequest::CreateTopics(_)
            | ControllerRequest::DeleteTopics(..)
            | ControllerRequest::CreatePartitions(_)
            | ControllerRequest::AlterConfigs(_)
            | ControllerRequest::AutoCreateTopics(_)
            | ControllerRequest::AlterPartition(..) => {
                let decision = self.decide(&request);
                self.adopt(ticket, within_one_batch(&request, decision));
            }
            ControllerRequest::ElectLeaders(_) => {
                let decision = self.decide(&request);
                self.adopt_elections(now, ticket, within_one_batch(&request, decision));
            }
            // The caller serves this API, since the controller does not know Raft's state.
            ControllerRequest::DescribeQuorum(..) => {
                let reply = ControllerReply::NotController;
                self.outputs
                    .push_back(ControllerOutput::Reply(ticket, reply));
            }
        }
        self.work(now);
    }

    /// Decides on a request of any API. Only `UpdateFeatures` reads `voters`, which must then list every other voter.
    pub(crate) fn handle_any(
        &mut self,
        now: Instant,
        ticket: Ticket,
        request: AnyRequest,
        voters: &VoterFeatures,
    ) {
        if let AnyRequest::AssignReplicasToDirs(data) = &request {
            self.cancel_overdue_promotions(now);
            self.commit_mirrors(data);
        }
        let Some(image) = self.speculative() else {
            let reply = ControllerOutput::Reply(ticket, ControllerReply::NotController);
            return self.outputs.push_back(reply);
        };
        let mut decision = match request {
            AnyRequest::Voters(_) => unreachable!("the quorum leader decides on voters"),
            AnyRequest::Public(request) => return self.handle(now, ticket, request),
            AnyRequest::Placement(ref data) => return self.handle_placement(now, ticket, data),
            AnyRequest::AssignReplicasToDirs(ref data) => {
                assign_replicas_to_dirs(image, &self.context(), data).map(AnyReply::response)
            }
            AnyRequest::AllocateProducerIds(ref data) => {
                allocate_producer_ids(image, data, self.context().planted).map(AnyReply::response)
            }
            AnyRequest::CreateAcls(ref data) => acls::create(image, data).map(AnyReply::response),
            AnyRequest::DeleteAcls(ref data) => acls::delete(image, data).map(AnyReply::response),
            AnyRequest::AlterClientQuotas(ref data) => {
                client_quotas::alter(image, data).map(AnyReply::response)
            }
            AnyRequest::AlterCredentials(ref data) => {
                alter_credentials(image, data).map(AnyReply::response)
            }
            AnyRequest::ReplaceConfigs(ref data) => {
                replace_configs(image, &self.context(), data).map(AnyReply::response)
            }
            AnyRequest::UpdateFeatures(ref data, _) => {
                update_features(image, self.node_id, voters, data).map(AnyReply::response)
            }
        };
        if !fits_one_batch(&decision.records) {
            decision = Decision::reply_only(
                request.rejected(ErrorCode::PolicyViolation, Some(EXCESSIVELY_LARGE)),
            );
        }
        self.adopt(ticket, decision);
        if let (AnyRequest::AssignReplicasToDirs(data), Some(leading)) =
            (&request, &mut self.leading)
        {
            leading.log_reports.add(&leading.speculative, data);
            if leading.log_reports.is_awaiting() {
                leading.work.sweep(Sweep::Leaderless);
            }
        }
        self.work(now);
    }

    /// Returns the next committed [`AnyReply::Response`].
    pub(crate) fn poll_response(&mut self) -> Option<(Ticket, ResponseBody)> {
        self.responses.pop_front()
    }

    /// Returns the image with all decisions, committed or not, while this node leads.
    pub(crate) fn speculative(&self) -> Option<&MetadataImage> {
        self.leading.as_ref().map(|leading| &leading.speculative)
    }

    /// Appends records that belong to no request, such as the bootstrap records.
    pub(crate) fn append_own(&mut self, records: Vec<Record>) {
        if let Some(leading) = &mut self.leading {
            leading.append(records, &mut self.outputs);
            leading.emit_batch(&mut self.outputs);
        }
    }

    /// Returns when [`Self::on_timeout`] is next due; in the past while work is left to do.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let leading = self.leading.as_ref()?;
        let deadlines = [
            leading.sessions.deadline(),
            leading.work.deadline(self.may_continue_work()),
            leading.balancer.deadline(),
            leading.elections.first().map(PendingElection::deadline),
            self.link_leases.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Reports that Raft appended the oldest pending batch.
    ///
    /// # Panics
    /// If the base offset is not the expected one: broker epochs are offsets, and would be wrong.
    pub(crate) fn on_appended(&mut self, base_offset: Offset) {
        if let Some(leading) = &mut self.leading {
            leading.on_appended(base_offset);
        }
    }

    /// Replays the records committed below `end`, and releases the replies that waited for them.
    ///
    /// # Errors
    /// If a record is inconsistent with the image. It was replayed speculatively before, so this is a fatal bug.
    pub(crate) fn on_committed(&mut self, end: Offset) -> Result<Vec<Change>, ReplayError> {
        let Some(leading) = &mut self.leading else {
            return Ok(Vec::new());
        };
        let changes = leading.commit(end, &mut self.committed)?;
        self.committed_end = self.committed_end.max(end);
        leading.release(self.committed_end, &mut self.outputs, &mut self.responses);
        Ok(changes)
    }

    /// Returns the next batch to append or reply to send.
    pub fn poll_output(&mut self) -> Option<ControllerOutput> {
        self.outputs.pop_front()
    }

    /// Returns the committed image, which brokers act on.
    #[must_use]
    pub const fn committed(&self) -> &MetadataImage {
        &self.committed
    }

    /// Returns the offset after the last committed record that was replayed.
    #[must_use]
    pub const fn committed_end(&self) -> Offset {
        self.committed_end
    }

    /// Returns the epoch of leadership, while this node leads.
    #[must_use]
    pub(crate) fn leading_epoch(&self) -> Option<Epoch> {
        self.leading.as_ref().map(|leading| leading.epoch)
    }

    /// Returns the static config.
    #[must_use]
    pub const fn fixed(&self) -> &StaticConfig {
        &self.fixed
    }

    /// Decides on a request that needs no more than the image.
    fn decide(&mut self, request: &ControllerRequest) -> Decision<ControllerReply> {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        let Some(leading) = &self.leading else {
            return Decision::reply_only(ControllerReply::NotController);
        };
        let (image, rng) = (&leading.speculative, &mut self.rng);
        match request {
            ControllerRequest::CreateTopics(data) => {
                create_topics(image, &context, rng, data).map(ControllerReply::CreateTopics)
            }
            ControllerRequest::DeleteTopics(data, version) => {
                delete_topics(image, &context, data, *version).map(ControllerReply::DeleteTopics)
            }
            ControllerRequest::CreatePartitions(data) => {
                create_partitions(image, &context, rng, data).map(ControllerReply::CreatePartitions)
            }
            ControllerRequest::AlterConfigs(data) => {
                alter_configs(image, &context, data).map(ControllerReply::AlterConfigs)
            }
            ControllerRequest::AutoCreateTopics(names) => {
                auto_create_topics(image, &context, rng, names)
                    .map(ControllerReply::AutoCreateTopics)
            }
            ControllerRequest::AlterPartition(data, version) => {
                let rejected = |code: i16| AlterPartitionResponseData {
                    error_code: code,
                    ..AlterPartitionResponseData::default()
                };
                let successor = |key| leading.balancer.handovers.successor(image, key);
                alter_partition(image, &context, &successor, data, *version)
                    .unwrap_or_else(|error| Decision::reply_only(rejected(error.code.code())))
                    .map(ControllerReply::AlterPartition)
            }
            ControllerRequest::ElectLeaders(data) => {
                elect_leaders(image, &context, Some(&leading.log_reports), data)
                    .map(ControllerReply::ElectLeaders)
            }
            ControllerRequest::RegisterBroker(_)
            | ControllerRequest::BrokerHeartbeat(_)
            | ControllerRequest::DescribeQuorum(..) => {
                Decision::reply_only(ControllerReply::NotController)
            }
        }
    }

    /// Appends a decision's records, and parks its reply until they are committed.
    fn adopt(&mut self, ticket: Ticket, decision: Decision<impl Into<AnyReply>>) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let allows_unclean = |record: &Record| matches!(record, Record::Config(config) if config.name == UNCLEAN_LEADER_ELECTION);
        let may_elect = |record: &Record| {
            allows_unclean(record) || matches!(record, Record::UnregisterBroker(_))
        };
        if decision.records.iter().any(may_elect) {
            leading.work.sweep(Sweep::Leaderless);
        }
        let mut records = decision.records;
        let prefix = separable_prefix(&records);
        if prefix > 0 && !BatchSize::of(&records).fits() {
            leading.append(records.drain(..prefix).collect(), &mut self.outputs);
        }
        leading.append(records, &mut self.outputs);
        leading.park(ticket, decision.reply);
    }

    const fn context(&self) -> DecisionContext<'_> {
        DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        }
    }

    fn settings(&self) -> BrokerSettings {
        self.context().settings(&self.committed)
    }

    fn session_end(&self, now: Instant) -> Instant {
        let timeout = self.settings().broker_session_timeout_ms;
        now.plus_millis(u64::try_from(timeout).unwrap_or(0))
    }
}

/// Rejects a request whose records must commit atomically but exceed the largest batch.
fn within_one_batch(
    request: &ControllerRequest,
    decision: Decision<ControllerReply>,
) -> Decision<ControllerReply> {
    // ISR changes are independent of each other, and a rejected leader would only retry.
    let may_be_split = matches!(request, ControllerRequest::AlterPartition(..));
    if may_be_split || fits_one_batch(&decision.records) {
        return decision;
    }
    let error = ErrorCode::PolicyViolation;
    Decision::reply_only(rejection::rejected(request, error, Some(EXCESSIVELY_LARGE)))
}

#[cfg(test)]
mod tests;
