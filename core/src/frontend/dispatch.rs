//! Maps each API to its handler. Clippy rejects an API without an arm; the compiler does not, because the enum is open.

#![deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]

use super::{
    Decoded, Frontend, Services, acls, admin, alter_configs, alter_log_dirs, authentication,
    config_resources, delete_records, describe, describe_producers, disabled, fetch,
    find_coordinator, leader_epoch, links, list_offsets, log_dirs, markers, metadata, produce,
    producer_ids, quorum, share, topic_partitions, verification,
};
use crate::{
    controller::{
        AnyRequest, ControllerRequest, PlacementRequest, VoterRequest,
        decide::credentials::describe_credentials,
    },
    coordinator::CoordinatorKind,
    effect::Effect,
    protocol::{
        RequestBody,
        private::{
            Carrier,
            linking::{LinkCommand, LinkQuery},
        },
    },
    registry,
};

impl Frontend {
    /// The decoder has checked that the listener serves the API.
    #[expect(clippy::too_many_lines, reason = "one arm per API")]
    pub(super) fn execute(&mut self, services: &mut Services<'_>, request: Decoded) {
        let Decoded {
            call,
            ref context,
            body,
            checked,
        } = request;
        macro_rules! to_controller {
            ($request:expr) => {
                admin::execute(self, services, call, context, $request)
            };
        }
        let listener = self.listeners.get(usize::from(context.listener));
        let is_broker = listener.is_none_or(|listener| !listener.is_controller());
        match body {
            RequestBody::Produce(ref request) if request.transactional_id.is_some() => {
                verification::execute(self, services, call, context, body, checked)
            }
            RequestBody::Produce(request) => {
                produce::execute(self, services, call, request, None, checked)
            }
            RequestBody::Fetch(_) if !is_broker => quorum::execute(self, services, call, &body),
            RequestBody::Fetch(request) => fetch::execute(self, services, call, context, &request),
            RequestBody::InitProducerId(request) => {
                producer_ids::execute(self, services, call, context, request);
            }
            RequestBody::DescribeProducers(request) => {
                describe_producers::execute(self, services, call, request);
            }
            RequestBody::ListOffsets(request) => {
                list_offsets::execute(self, services, call, context, request);
            }
            RequestBody::OffsetForLeaderEpoch(request) => {
                leader_epoch::execute(self, services, call, &request);
            }
            RequestBody::DeleteRecords(request) => {
                delete_records::execute(self, services, call, request);
            }
            RequestBody::Metadata(request) => {
                metadata::execute(self, services, call, context, request)
            }
            RequestBody::ApiVersions(request) => {
                describe::api_versions(self, services, call, &request);
            }
            RequestBody::SaslHandshake(request) => {
                authentication::handshake(self, services, call, &request)
            }
            RequestBody::SaslAuthenticate(request) => {
                authentication::authenticate(self, services, call, &request)
            }
            RequestBody::DescribeUserScramCredentials(request) => {
                let response = describe_credentials(services.cluster.image(), &request);
                self.respond(services, call, response);
            }
            RequestBody::AlterUserScramCredentials(request) => {
                self.authenticator.stored.on_alteration(call.token);
                to_controller!(AnyRequest::AlterCredentials(request))
            }
            RequestBody::CreateDelegationToken(_)
            | RequestBody::RenewDelegationToken(_)
            | RequestBody::ExpireDelegationToken(_)
            | RequestBody::DescribeDelegationToken(_)
            | RequestBody::StreamsGroupHeartbeat(_)
            | RequestBody::StreamsGroupTopologyDescriptionUpdate(_)
            | RequestBody::StreamsGroupDescribe(_) => {
                let client = self.connections.peer(call.token.connection);
                let rejection = disabled::rejection(&body, context, client);
                services.outputs.extend(rejection.map(Effect::Event));
                let response = disabled::respond(&context.principal, call.version, body);
                self.respond(services, call, response);
            }
            RequestBody::FindCoordinator(request) => {
                find_coordinator::execute(self, services, call, context, request);
            }
            RequestBody::JoinGroup(_)
            | RequestBody::SyncGroup(_)
            | RequestBody::Heartbeat(_)
            | RequestBody::LeaveGroup(_)
            | RequestBody::ConsumerGroupHeartbeat(_)
            | RequestBody::OffsetCommit(_)
            | RequestBody::OffsetFetch(_)
            | RequestBody::OffsetDelete(_)
            | RequestBody::ListGroups(_)
            | RequestBody::DescribeGroups(_)
            | RequestBody::ConsumerGroupDescribe(_)
            | RequestBody::ShareGroupDescribe(_)
            | RequestBody::DescribeShareGroupOffsets(_)
            | RequestBody::DeleteShareGroupOffsets(_)
            | RequestBody::DeleteGroups(_) => {
                self.coordinate(CoordinatorKind::Group, call, context, body, None)
            }
            RequestBody::AddPartitionsToTxn(_)
            | RequestBody::AddOffsetsToTxn(_)
            | RequestBody::EndTxn(_)
            | RequestBody::DescribeTransactions(_)
            | RequestBody::ListTransactions(_) => {
                self.coordinate(CoordinatorKind::Transaction, call, context, body, None)
            }
            RequestBody::ShareGroupHeartbeat(_) | RequestBody::AlterShareGroupOffsets(_) => {
                self.coordinators
                    .create_share_topic(services, call, context);
                self.coordinate(CoordinatorKind::Group, call, context, body, None)
            }
            RequestBody::ReadShareGroupState(_) if registry::carried(&body).is_some() => {
                self.coordinators
                    .create_schemas_topic(services, call, context);
                self.coordinate(CoordinatorKind::Schema, call, context, body, None)
            }
            RequestBody::InitializeShareGroupState(_)
            | RequestBody::ReadShareGroupState(_)
            | RequestBody::WriteShareGroupState(_)
            | RequestBody::DeleteShareGroupState(_)
            | RequestBody::ReadShareGroupStateSummary(_) => {
                self.coordinate(CoordinatorKind::Share, call, context, body, None)
            }
            RequestBody::ShareFetch(request) => {
                share::fetch(self, services, call, context, &request)
            }
            RequestBody::ShareAcknowledge(request) => {
                share::acknowledge(self, services, call, context, &request)
            }
            RequestBody::TxnOffsetCommit(_) => {
                verification::execute(self, services, call, context, body, checked)
            }
            RequestBody::WriteTxnMarkers(request) => {
                markers::execute(self, services, call, context, request)
            }
            RequestBody::DescribeCluster(request) if !is_broker => {
                describe::controllers(self, services, call, &request);
            }
            RequestBody::DescribeCluster(request) => {
                describe::cluster(self, services, call, &request);
            }
            RequestBody::DescribeAcls(_)
            | RequestBody::CreateAcls(_)
            | RequestBody::DeleteAcls(_)
            | RequestBody::DescribeClientQuotas(_)
            | RequestBody::AlterClientQuotas(_) => {
                acls::execute(self, services, call, context, body)
            }
            RequestBody::AlterReplicaLogDirs(request) => {
                let response = alter_log_dirs::execute(services, &request);
                self.respond(services, call, response);
            }
            RequestBody::DescribeLogDirs(request) => {
                log_dirs::execute(self, services, call, request);
            }
            RequestBody::DescribeTopicPartitions(request) => {
                topic_partitions::execute(self, services, call, context, &request);
            }
            RequestBody::ListConfigResources(request) => {
                config_resources::execute(self, services, call, &request);
            }
            RequestBody::DescribeConfigs(request) => {
                describe::configs(self, services, call, &request);
            }
            RequestBody::DescribeQuorum(request) => {
                describe::quorum(self, services, call, context, request);
            }
            RequestBody::IncrementalAlterConfigs(request)
                if is_broker || alter_configs::names_only_loggers(&request) =>
            {
                alter_configs::execute(self, services, call, context, request);
            }
            RequestBody::AlterConfigs(request) if is_broker => {
                alter_configs::replace(self, services, call, context, request);
            }
            RequestBody::AlterConfigs(request) => {
                to_controller!(AnyRequest::ReplaceConfigs(request))
            }
            RequestBody::UpdateFeatures(request) => {
                to_controller!(AnyRequest::UpdateFeatures(request, call.version))
            }
            RequestBody::AllocateProducerIds(request) => {
                to_controller!(AnyRequest::AllocateProducerIds(request))
            }
            RequestBody::AssignReplicasToDirs(request) => {
                to_controller!(AnyRequest::AssignReplicasToDirs(request))
            }
            RequestBody::CreateTopics(request) => {
                to_controller!(ControllerRequest::CreateTopics(request))
            }
            RequestBody::DeleteTopics(request) => {
                to_controller!(ControllerRequest::DeleteTopics(request, call.version))
            }
            RequestBody::CreatePartitions(request) => {
                to_controller!(ControllerRequest::CreatePartitions(request))
            }
            RequestBody::IncrementalAlterConfigs(request) => {
                to_controller!(ControllerRequest::AlterConfigs(request))
            }
            RequestBody::AlterPartitionReassignments(request)
                if is_broker && request.has_payload::<LinkCommand>() =>
            {
                links::command(self, services, call, context, request)
            }
            RequestBody::ListPartitionReassignments(request)
                if request.has_payload::<LinkQuery>() =>
            {
                links::query(self, services, call, &request)
            }
            RequestBody::AlterPartitionReassignments(request) => {
                to_controller!(AnyRequest::Placement(PlacementRequest::Alter(request)))
            }
            RequestBody::ListPartitionReassignments(request) => {
                to_controller!(AnyRequest::Placement(PlacementRequest::List(request)))
            }
            RequestBody::UnregisterBroker(request) => {
                to_controller!(AnyRequest::Placement(PlacementRequest::Unregister(request)))
            }
            RequestBody::UnregisterController(request) => {
                let response = quorum::unregister_controller(services, &request);
                self.respond(services, call, response);
            }
            RequestBody::ElectLeaders(request) => {
                to_controller!(ControllerRequest::ElectLeaders(request))
            }
            RequestBody::BrokerRegistration(request) => {
                to_controller!(ControllerRequest::RegisterBroker(request))
            }
            RequestBody::BrokerHeartbeat(request) => {
                to_controller!(ControllerRequest::BrokerHeartbeat(request))
            }
            RequestBody::AlterPartition(request) => {
                to_controller!(ControllerRequest::AlterPartition(request, call.version))
            }
            RequestBody::AddRaftVoter(request) => {
                to_controller!(AnyRequest::Voters(VoterRequest::Add(request)))
            }
            RequestBody::RemoveRaftVoter(request) => {
                to_controller!(AnyRequest::Voters(VoterRequest::Remove(request)))
            }
            RequestBody::UpdateRaftVoter(request) => {
                to_controller!(AnyRequest::Voters(VoterRequest::Update(request)))
            }

            RequestBody::Envelope(envelope) => {
                quorum::open_envelope(self, services, call, context, &envelope);
            }
            RequestBody::Vote(_)
            | RequestBody::BeginQuorumEpoch(_)
            | RequestBody::EndQuorumEpoch(_)
            | RequestBody::FetchSnapshot(_) => quorum::execute(self, services, call, &body),
            _ => unreachable!("clippy checks that every API has an arm"),
        }
    }
}
