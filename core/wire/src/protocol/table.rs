//! The API table. Every per-API list of this module is generated from it.
//!
//! A row gives the key, the versions (those of Kafka 4.4.0), the listeners, the wire crate's request and response, the request's
//! entry in `schemas` and, if older versions lack a response field, a function of `gate`.

/// Defines `from_table!(columns => callback)`, which passes some columns of each row to another macro.
macro_rules! table {
    (
        hand_written {$(
            $(#[$hot_doc:meta])* $hot:ident = $hot_key:literal $hot_spec:tt
            $hot_request_module:ident::$hot_request:ident => $hot_response_module:ident::$hot_response:ident;
        )*}
        $(
            $(#[$doc:meta])* $name:ident = $key:literal $spec:tt
            $request_module:ident::$request:ident => $response_module:ident::$response:ident,
            schema $schema_module:ident::$schema:ident $(, gate $gate:ident)?;
        )*
    ) => {
        macro_rules! from_table {
            (versions => $callback:ident) => {
                $callback! {
                    $($(#[$hot_doc])* $hot = $hot_key $hot_spec;)*
                    $($(#[$doc])* $name = $key $spec;)*
                }
            };
            (modules => $callback:ident) => {
                $callback! {
                    $($hot_request_module::$hot_request; $hot_response_module::$hot_response;)*
                    $($request_module::$request; $response_module::$response;)*
                }
            };
            (messages => $callback:ident) => {
                $callback! { $($hot($hot_request, $hot_response);)* $($name($request, $response);)* }
            };
            (requests => $callback:ident) => {
                $callback! { $($name($request, $schema_module::$schema);)* }
            };
            (responses => $callback:ident) => {
                $callback! { $($name($response $(, $gate)?);)* }
            };
        }
        pub(super) use from_table;
    };
}

table! {
    // The broker has its own codecs for these. Produce is advertised from version 0 although 0 to 2 are rejected: clients that
    // look for exactly version 0 would otherwise stop compressing (KAFKA-18659).
    hand_written {
        /// Appends record batches.
        Produce = 0 [3..=13, flexible from 9, Broker, advertised from 0]
            produce_request::ProduceRequestData => produce_response::ProduceResponseData;
        /// Reads record batches, for consumers and followers.
        Fetch = 1 [4..=18, flexible from 12, Both]
            fetch_request::FetchRequestData => fetch_response::FetchResponseData;
    }
    /// Finds offsets by time or position.
    ListOffsets = 2 [1..=11, flexible from 6, Broker]
        list_offsets_request::ListOffsetsRequestData => list_offsets_response::ListOffsetsResponseData,
        schema cluster::LIST_OFFSETS, gate list_offsets;
    /// Describes brokers, topics and partitions.
    Metadata = 3 [0..=13, flexible from 9, Broker]
        metadata_request::MetadataRequestData => metadata_response::MetadataResponseData,
        schema cluster::METADATA, gate metadata;
    /// Commits a group's offsets.
    OffsetCommit = 8 [2..=10, flexible from 8, Broker]
        offset_commit_request::OffsetCommitRequestData => offset_commit_response::OffsetCommitResponseData,
        schema groups::OFFSET_COMMIT;
    /// Reads committed offsets.
    OffsetFetch = 9 [1..=10, flexible from 6, Broker]
        offset_fetch_request::OffsetFetchRequestData => offset_fetch_response::OffsetFetchResponseData,
        schema groups::OFFSET_FETCH, gate offset_fetch;
    /// Finds the coordinator of a group.
    FindCoordinator = 10 [0..=6, flexible from 3, Broker]
        find_coordinator_request::FindCoordinatorRequestData => find_coordinator_response::FindCoordinatorResponseData,
        schema cluster::FIND_COORDINATOR, gate find_coordinator;
    /// Joins a classic group.
    JoinGroup = 11 [0..=9, flexible from 6, Broker]
        join_group_request::JoinGroupRequestData => join_group_response::JoinGroupResponseData,
        schema groups::JOIN_GROUP, gate join_group;
    /// Keeps a member of a classic group alive.
    Heartbeat = 12 [0..=4, flexible from 4, Broker]
        heartbeat_request::HeartbeatRequestData => heartbeat_response::HeartbeatResponseData,
        schema groups::HEARTBEAT;
    /// Removes members from a group.
    LeaveGroup = 13 [0..=5, flexible from 4, Broker]
        leave_group_request::LeaveGroupRequestData => leave_group_response::LeaveGroupResponseData,
        schema groups::LEAVE_GROUP, gate leave_group;
    /// Distributes the assignment of a classic group.
    SyncGroup = 14 [0..=5, flexible from 4, Broker]
        sync_group_request::SyncGroupRequestData => sync_group_response::SyncGroupResponseData,
        schema groups::SYNC_GROUP;
    /// Describes classic groups.
    DescribeGroups = 15 [0..=6, flexible from 5, Broker]
        describe_groups_request::DescribeGroupsRequestData => describe_groups_response::DescribeGroupsResponseData,
        schema groups::DESCRIBE_GROUPS, gate describe_groups;
    /// Lists the groups of one coordinator.
    ListGroups = 16 [0..=5, flexible from 3, Broker]
        list_groups_request::ListGroupsRequestData => list_groups_response::ListGroupsResponseData,
        schema groups::LIST_GROUPS;
    /// Selects a SASL mechanism.
    SaslHandshake = 17 [0..=1, flexible from NEVER, Both]
        sasl_handshake_request::SaslHandshakeRequestData =>
        sasl_handshake_response::SaslHandshakeResponseData,
        schema security::SASL_HANDSHAKE;
    /// Lists the APIs and features.
    ApiVersions = 18 [0..=5, flexible from 3, Both]
        api_versions_request::ApiVersionsRequestData => api_versions_response::ApiVersionsResponseData,
        schema cluster::API_VERSIONS, gate api_versions;
    /// Creates topics.
    CreateTopics = 19 [2..=7, flexible from 5, Both]
        create_topics_request::CreateTopicsRequestData => create_topics_response::CreateTopicsResponseData,
        schema cluster::CREATE_TOPICS;
    /// Deletes topics.
    DeleteTopics = 20 [1..=6, flexible from 4, Both]
        delete_topics_request::DeleteTopicsRequestData => delete_topics_response::DeleteTopicsResponseData,
        schema cluster::DELETE_TOPICS;
    /// Moves log start offsets.
    DeleteRecords = 21 [0..=2, flexible from 2, Broker]
        delete_records_request::DeleteRecordsRequestData => delete_records_response::DeleteRecordsResponseData,
        schema cluster::DELETE_RECORDS;
    /// Assigns a producer id.
    InitProducerId = 22 [0..=5, flexible from 2, Broker]
        init_producer_id_request::InitProducerIdRequestData => init_producer_id_response::InitProducerIdResponseData,
        schema producers::INIT_PRODUCER_ID;
    /// Finds where an epoch ends in the leader's log.
    OffsetForLeaderEpoch = 23 [2..=4, flexible from 4, Broker]
        offset_for_leader_epoch_request::OffsetForLeaderEpochRequestData =>
        offset_for_leader_epoch_response::OffsetForLeaderEpochResponseData,
        schema cluster::OFFSET_FOR_LEADER_EPOCH;
    /// Adds partitions to a transaction, or verifies that they are in it.
    AddPartitionsToTxn = 24 [0..=5, flexible from 3, Broker]
        add_partitions_to_txn_request::AddPartitionsToTxnRequestData =>
        add_partitions_to_txn_response::AddPartitionsToTxnResponseData,
        schema transactions::ADD_PARTITIONS_TO_TXN;
    /// Adds a group's offsets partition to a transaction.
    AddOffsetsToTxn = 25 [0..=4, flexible from 3, Broker]
        add_offsets_to_txn_request::AddOffsetsToTxnRequestData =>
        add_offsets_to_txn_response::AddOffsetsToTxnResponseData,
        schema transactions::ADD_OFFSETS_TO_TXN;
    /// Commits or aborts a transaction.
    EndTxn = 26 [0..=5, flexible from 3, Broker]
        end_txn_request::EndTxnRequestData =>
        end_txn_response::EndTxnResponseData,
        schema transactions::END_TXN;
    /// Appends commit or abort markers.
    WriteTxnMarkers = 27 [1..=2, flexible from 1, Broker]
        write_txn_markers_request::WriteTxnMarkersRequestData =>
        write_txn_markers_response::WriteTxnMarkersResponseData,
        schema transactions::WRITE_TXN_MARKERS;
    /// Commits a group's offsets within a transaction.
    TxnOffsetCommit = 28 [0..=6, flexible from 3, Broker]
        txn_offset_commit_request::TxnOffsetCommitRequestData =>
        txn_offset_commit_response::TxnOffsetCommitResponseData,
        schema transactions::TXN_OFFSET_COMMIT;
    /// Lists the ACLs that match a filter.
    DescribeAcls = 29 [1..=3, flexible from 2, Both]
        describe_acls_request::DescribeAclsRequestData =>
        describe_acls_response::DescribeAclsResponseData,
        schema security::DESCRIBE_ACLS;
    /// Creates ACLs.
    CreateAcls = 30 [1..=3, flexible from 2, Both]
        create_acls_request::CreateAclsRequestData =>
        create_acls_response::CreateAclsResponseData,
        schema security::CREATE_ACLS;
    /// Deletes the ACLs that match filters.
    DeleteAcls = 31 [1..=3, flexible from 2, Both]
        delete_acls_request::DeleteAclsRequestData =>
        delete_acls_response::DeleteAclsResponseData,
        schema security::DELETE_ACLS;
    /// Reads configurations.
    DescribeConfigs = 32 [1..=4, flexible from 4, Both]
        describe_configs_request::DescribeConfigsRequestData => describe_configs_response::DescribeConfigsResponseData,
        schema cluster::DESCRIBE_CONFIGS;
    /// Replaces the whole configuration of resources.
    AlterConfigs = 33 [0..=2, flexible from 2, Both]
        alter_configs_request::AlterConfigsRequestData => alter_configs_response::AlterConfigsResponseData,
        schema admin::ALTER_CONFIGS;
    /// Assigns replicas to a broker's log directories.
    AlterReplicaLogDirs = 34 [1..=2, flexible from 2, Broker]
        alter_replica_log_dirs_request::AlterReplicaLogDirsRequestData =>
        alter_replica_log_dirs_response::AlterReplicaLogDirsResponseData,
        schema admin::ALTER_REPLICA_LOG_DIRS;
    /// Reports the size of each replica on a broker.
    DescribeLogDirs = 35 [1..=5, flexible from 2, Broker]
        describe_log_dirs_request::DescribeLogDirsRequestData =>
        describe_log_dirs_response::DescribeLogDirsResponseData,
        schema admin::DESCRIBE_LOG_DIRS;
    /// Carries one step of a SASL exchange.
    SaslAuthenticate = 36 [0..=2, flexible from 2, Both]
        sasl_authenticate_request::SaslAuthenticateRequestData =>
        sasl_authenticate_response::SaslAuthenticateResponseData,
        schema security::SASL_AUTHENTICATE;
    /// Adds partitions to topics.
    CreatePartitions = 37 [0..=3, flexible from 2, Both]
        create_partitions_request::CreatePartitionsRequestData =>
        create_partitions_response::CreatePartitionsResponseData,
        schema cluster::CREATE_PARTITIONS;
    /// Would create a delegation token; always fails.
    CreateDelegationToken = 38 [1..=3, flexible from 2, Both]
        create_delegation_token_request::CreateDelegationTokenRequestData =>
        create_delegation_token_response::CreateDelegationTokenResponseData,
        schema security::CREATE_DELEGATION_TOKEN;
    /// Would renew a delegation token; always fails.
    RenewDelegationToken = 39 [1..=2, flexible from 2, Both]
        renew_delegation_token_request::RenewDelegationTokenRequestData =>
        renew_delegation_token_response::RenewDelegationTokenResponseData,
        schema security::RENEW_DELEGATION_TOKEN;
    /// Would expire a delegation token; always fails.
    ExpireDelegationToken = 40 [1..=2, flexible from 2, Both]
        expire_delegation_token_request::ExpireDelegationTokenRequestData =>
        expire_delegation_token_response::ExpireDelegationTokenResponseData,
        schema security::EXPIRE_DELEGATION_TOKEN;
    /// Would list delegation tokens; always fails.
    DescribeDelegationToken = 41 [1..=3, flexible from 2, Both]
        describe_delegation_token_request::DescribeDelegationTokenRequestData =>
        describe_delegation_token_response::DescribeDelegationTokenResponseData,
        schema security::DESCRIBE_DELEGATION_TOKEN;
    /// Deletes empty groups and their offsets.
    DeleteGroups = 42 [0..=3, flexible from 2, Broker]
        delete_groups_request::DeleteGroupsRequestData => delete_groups_response::DeleteGroupsResponseData,
        schema groups::DELETE_GROUPS;
    /// Triggers preferred or unclean leader elections.
    ElectLeaders = 43 [0..=2, flexible from 2, Both]
        elect_leaders_request::ElectLeadersRequestData => elect_leaders_response::ElectLeadersResponseData,
        schema cluster::ELECT_LEADERS, gate elect_leaders;
    /// Changes single configuration entries.
    IncrementalAlterConfigs = 44 [0..=1, flexible from 1, Both]
        incremental_alter_configs_request::IncrementalAlterConfigsRequestData =>
        incremental_alter_configs_response::IncrementalAlterConfigsResponseData,
        schema cluster::INCREMENTAL_ALTER_CONFIGS;
    /// Starts or cancels reassignments.
    AlterPartitionReassignments = 45 [0..=1, flexible from 0, Both]
        alter_partition_reassignments_request::AlterPartitionReassignmentsRequestData =>
        alter_partition_reassignments_response::AlterPartitionReassignmentsResponseData,
        schema membership::ALTER_PARTITION_REASSIGNMENTS;
    /// Lists the reassignments in progress.
    ListPartitionReassignments = 46 [0..=0, flexible from 0, Both]
        list_partition_reassignments_request::ListPartitionReassignmentsRequestData =>
        list_partition_reassignments_response::ListPartitionReassignmentsResponseData,
        schema membership::LIST_PARTITION_REASSIGNMENTS;
    /// Deletes committed offsets.
    OffsetDelete = 47 [0..=0, flexible from NEVER, Broker]
        offset_delete_request::OffsetDeleteRequestData => offset_delete_response::OffsetDeleteResponseData,
        schema groups::OFFSET_DELETE;
    /// Lists client quotas.
    DescribeClientQuotas = 48 [0..=1, flexible from 1, Broker]
        describe_client_quotas_request::DescribeClientQuotasRequestData =>
        describe_client_quotas_response::DescribeClientQuotasResponseData,
        schema security::DESCRIBE_CLIENT_QUOTAS;
    /// Sets or removes client quotas.
    AlterClientQuotas = 49 [0..=1, flexible from 1, Both]
        alter_client_quotas_request::AlterClientQuotasRequestData =>
        alter_client_quotas_response::AlterClientQuotasResponseData,
        schema security::ALTER_CLIENT_QUOTAS;
    /// Lists users' SCRAM mechanisms.
    DescribeUserScramCredentials = 50 [0..=0, flexible from 0, Both]
        describe_user_scram_credentials_request::DescribeUserScramCredentialsRequestData =>
        describe_user_scram_credentials_response::DescribeUserScramCredentialsResponseData,
        schema security::DESCRIBE_USER_SCRAM_CREDENTIALS;
    /// Sets or deletes SCRAM credentials.
    AlterUserScramCredentials = 51 [0..=0, flexible from 0, Both]
        alter_user_scram_credentials_request::AlterUserScramCredentialsRequestData =>
        alter_user_scram_credentials_response::AlterUserScramCredentialsResponseData,
        schema security::ALTER_USER_SCRAM_CREDENTIALS;
    /// Requests a vote in a quorum election.
    Vote = 52 [0..=2, flexible from 0, Controller]
        vote_request::VoteRequestData => vote_response::VoteResponseData,
        schema quorum::VOTE;
    /// Announces a new quorum leader.
    BeginQuorumEpoch = 53 [0..=1, flexible from 1, Controller]
        begin_quorum_epoch_request::BeginQuorumEpochRequestData =>
        begin_quorum_epoch_response::BeginQuorumEpochResponseData,
        schema quorum::BEGIN_QUORUM_EPOCH;
    /// Announces that the quorum leader resigns.
    EndQuorumEpoch = 54 [0..=1, flexible from 1, Controller]
        end_quorum_epoch_request::EndQuorumEpochRequestData => end_quorum_epoch_response::EndQuorumEpochResponseData,
        schema quorum::END_QUORUM_EPOCH;
    /// Describes the controller quorum to admin clients.
    DescribeQuorum = 55 [0..=2, flexible from 0, Both]
        describe_quorum_request::DescribeQuorumRequestData => describe_quorum_response::DescribeQuorumResponseData,
        schema quorum::DESCRIBE_QUORUM, gate describe_quorum;
    /// Changes a partition's ISR; sent by its leader to the controller.
    AlterPartition = 56 [2..=3, flexible from 0, Controller]
        alter_partition_request::AlterPartitionRequestData => alter_partition_response::AlterPartitionResponseData,
        schema cluster::ALTER_PARTITION;
    /// Changes finalized feature levels.
    UpdateFeatures = 57 [0..=2, flexible from 0, Both]
        update_features_request::UpdateFeaturesRequestData => update_features_response::UpdateFeaturesResponseData,
        schema admin::UPDATE_FEATURES;
    /// Carries a client's request from a broker to the active controller.
    Envelope = 58 [0..=0, flexible from 0, Controller]
        envelope_request::EnvelopeRequestData => envelope_response::EnvelopeResponseData,
        schema quorum::ENVELOPE;
    /// Reads a snapshot of the metadata log.
    FetchSnapshot = 59 [0..=1, flexible from 0, Controller]
        fetch_snapshot_request::FetchSnapshotRequestData => fetch_snapshot_response::FetchSnapshotResponseData,
        schema quorum::FETCH_SNAPSHOT;
    /// Describes the cluster to admin clients.
    DescribeCluster = 60 [0..=2, flexible from 0, Both]
        describe_cluster_request::DescribeClusterRequestData => describe_cluster_response::DescribeClusterResponseData,
        schema cluster::DESCRIBE_CLUSTER, gate describe_cluster;
    /// Describes the active producers of partitions.
    DescribeProducers = 61 [0..=0, flexible from 0, Broker]
        describe_producers_request::DescribeProducersRequestData =>
        describe_producers_response::DescribeProducersResponseData,
        schema producers::DESCRIBE_PRODUCERS;
    /// Registers a broker with the controller.
    BrokerRegistration = 62 [0..=4, flexible from 0, Controller]
        broker_registration_request::BrokerRegistrationRequestData =>
        broker_registration_response::BrokerRegistrationResponseData,
        schema cluster::BROKER_REGISTRATION;
    /// Renews a broker's session and requests state changes.
    BrokerHeartbeat = 63 [0..=2, flexible from 0, Controller]
        broker_heartbeat_request::BrokerHeartbeatRequestData => broker_heartbeat_response::BrokerHeartbeatResponseData,
        schema cluster::BROKER_HEARTBEAT;
    /// Removes a broker's registration.
    UnregisterBroker = 64 [0..=0, flexible from 0, Both]
        unregister_broker_request::UnregisterBrokerRequestData =>
        unregister_broker_response::UnregisterBrokerResponseData,
        schema membership::UNREGISTER_BROKER;
    /// Describes transactional ids.
    DescribeTransactions = 65 [0..=0, flexible from 0, Broker]
        describe_transactions_request::DescribeTransactionsRequestData =>
        describe_transactions_response::DescribeTransactionsResponseData,
        schema transactions::DESCRIBE_TRANSACTIONS;
    /// Lists the transactional ids of one coordinator.
    ListTransactions = 66 [0..=2, flexible from 0, Broker]
        list_transactions_request::ListTransactionsRequestData =>
        list_transactions_response::ListTransactionsResponseData,
        schema transactions::LIST_TRANSACTIONS;
    /// Allocates a block of producer ids to a broker.
    AllocateProducerIds = 67 [0..=0, flexible from 0, Controller]
        allocate_producer_ids_request::AllocateProducerIdsRequestData =>
        allocate_producer_ids_response::AllocateProducerIdsResponseData,
        schema producers::ALLOCATE_PRODUCER_IDS;
    /// Joins, stays in or leaves a consumer group (KIP-848).
    ConsumerGroupHeartbeat = 68 [0..=1, flexible from 0, Broker]
        consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequestData =>
        consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponseData,
        schema groups::CONSUMER_GROUP_HEARTBEAT;
    /// Describes consumer groups (KIP-848).
    ConsumerGroupDescribe = 69 [0..=1, flexible from 0, Broker]
        consumer_group_describe_request::ConsumerGroupDescribeRequestData =>
        consumer_group_describe_response::ConsumerGroupDescribeResponseData,
        schema groups::CONSUMER_GROUP_DESCRIBE;
    /// Reports the log directory of a broker's replicas.
    AssignReplicasToDirs = 73 [0..=0, flexible from 0, Controller]
        assign_replicas_to_dirs_request::AssignReplicasToDirsRequestData =>
        assign_replicas_to_dirs_response::AssignReplicasToDirsResponseData,
        schema membership::ASSIGN_REPLICAS_TO_DIRS;
    /// Lists the resources that have a configuration.
    ListConfigResources = 74 [0..=1, flexible from 0, Broker]
        list_config_resources_request::ListConfigResourcesRequestData =>
        list_config_resources_response::ListConfigResourcesResponseData,
        schema admin::LIST_CONFIG_RESOURCES;
    /// Describes partitions, one page at a time.
    DescribeTopicPartitions = 75 [0..=0, flexible from 0, Broker]
        describe_topic_partitions_request::DescribeTopicPartitionsRequestData =>
        describe_topic_partitions_response::DescribeTopicPartitionsResponseData,
        schema admin::DESCRIBE_TOPIC_PARTITIONS;
    /// Joins, stays in or leaves a share group (KIP-932).
    ShareGroupHeartbeat = 76 [1..=1, flexible from 0, Broker]
        share_group_heartbeat_request::ShareGroupHeartbeatRequestData =>
        share_group_heartbeat_response::ShareGroupHeartbeatResponseData,
        schema share::HEARTBEAT;
    /// Describes share groups.
    ShareGroupDescribe = 77 [1..=1, flexible from 0, Broker]
        share_group_describe_request::ShareGroupDescribeRequestData =>
        share_group_describe_response::ShareGroupDescribeResponseData,
        schema share::DESCRIBE;
    /// Acquires records for a member of a share group, and acknowledges earlier ones.
    ShareFetch = 78 [1..=2, flexible from 0, Broker]
        share_fetch_request::ShareFetchRequestData =>
        share_fetch_response::ShareFetchResponseData,
        schema share::FETCH;
    /// Acknowledges acquired records.
    ShareAcknowledge = 79 [1..=2, flexible from 0, Broker]
        share_acknowledge_request::ShareAcknowledgeRequestData =>
        share_acknowledge_response::ShareAcknowledgeResponseData,
        schema share::ACKNOWLEDGE, gate share_acknowledge;
    /// Adds a voter to the quorum.
    AddRaftVoter = 80 [0..=1, flexible from 0, Both]
        add_raft_voter_request::AddRaftVoterRequestData =>
        add_raft_voter_response::AddRaftVoterResponseData,
        schema membership::ADD_RAFT_VOTER;
    /// Removes a voter from the quorum.
    RemoveRaftVoter = 81 [0..=0, flexible from 0, Both]
        remove_raft_voter_request::RemoveRaftVoterRequestData =>
        remove_raft_voter_response::RemoveRaftVoterResponseData,
        schema membership::REMOVE_RAFT_VOTER;
    /// Updates a voter's endpoints.
    UpdateRaftVoter = 82 [0..=0, flexible from 0, Controller]
        update_raft_voter_request::UpdateRaftVoterRequestData =>
        update_raft_voter_response::UpdateRaftVoterResponseData,
        schema membership::UPDATE_RAFT_VOTER;
    /// Creates the state of share partitions.
    InitializeShareGroupState = 83 [0..=0, flexible from 0, Broker]
        initialize_share_group_state_request::InitializeShareGroupStateRequestData =>
        initialize_share_group_state_response::InitializeShareGroupStateResponseData,
        schema share::INITIALIZE_STATE;
    /// Reads the state of share partitions, for their leader.
    ReadShareGroupState = 84 [0..=0, flexible from 0, Broker]
        read_share_group_state_request::ReadShareGroupStateRequestData =>
        read_share_group_state_response::ReadShareGroupStateResponseData,
        schema share::READ_STATE;
    /// Updates the state of share partitions.
    WriteShareGroupState = 85 [0..=1, flexible from 0, Broker]
        write_share_group_state_request::WriteShareGroupStateRequestData =>
        write_share_group_state_response::WriteShareGroupStateResponseData,
        schema share::WRITE_STATE;
    /// Deletes the state of share partitions.
    DeleteShareGroupState = 86 [0..=0, flexible from 0, Broker]
        delete_share_group_state_request::DeleteShareGroupStateRequestData =>
        delete_share_group_state_response::DeleteShareGroupStateResponseData,
        schema share::DELETE_STATE;
    /// Reads the start offsets of share partitions.
    ReadShareGroupStateSummary = 87 [0..=1, flexible from 0, Broker]
        read_share_group_state_summary_request::ReadShareGroupStateSummaryRequestData =>
        read_share_group_state_summary_response::ReadShareGroupStateSummaryResponseData,
        schema share::READ_STATE_SUMMARY, gate share_state_summary;
    /// Always fails: streams groups are disabled.
    StreamsGroupHeartbeat = 88 [0..=1, flexible from 0, Broker]
        streams_group_heartbeat_request::StreamsGroupHeartbeatRequestData =>
        streams_group_heartbeat_response::StreamsGroupHeartbeatResponseData,
        schema streams::HEARTBEAT;
    /// Always fails: streams groups are disabled.
    StreamsGroupDescribe = 89 [0..=1, flexible from 0, Broker]
        streams_group_describe_request::StreamsGroupDescribeRequestData =>
        streams_group_describe_response::StreamsGroupDescribeResponseData,
        schema streams::DESCRIBE;
    /// Reads the start offsets and lag of share groups.
    DescribeShareGroupOffsets = 90 [0..=1, flexible from 0, Broker]
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestData =>
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseData,
        schema share::DESCRIBE_OFFSETS, gate share_offsets;
    /// Sets the start offsets of an empty share group.
    AlterShareGroupOffsets = 91 [0..=0, flexible from 0, Broker]
        alter_share_group_offsets_request::AlterShareGroupOffsetsRequestData =>
        alter_share_group_offsets_response::AlterShareGroupOffsetsResponseData,
        schema share::ALTER_OFFSETS;
    /// Deletes an empty share group's state for some topics.
    DeleteShareGroupOffsets = 92 [0..=0, flexible from 0, Broker]
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestData =>
        delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseData,
        schema share::DELETE_OFFSETS;
    /// Always fails: streams groups are disabled.
    StreamsGroupTopologyDescriptionUpdate = 93 [0..=0, flexible from 0, Broker]
        topology_update_request::StreamsGroupTopologyDescriptionUpdateRequestData =>
        topology_update_response::StreamsGroupTopologyDescriptionUpdateResponseData,
        schema streams::UPDATE_DESCRIPTION;
    /// Always fails: a controller is registered exactly while it is a voter.
    UnregisterController = 94 [0..=0, flexible from 0, Both]
        unregister_controller_request::UnregisterControllerRequestData =>
        unregister_controller_response::UnregisterControllerResponseData,
        schema membership::UNREGISTER_CONTROLLER;
}
