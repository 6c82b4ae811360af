//! Finds the error codes in a response of any API.

use super::{ErrorCode, ResponseBody};

/// Passes on the listed codes of a struct, and those of each element of its listed arrays.
macro_rules! visit {
    (@field $value:ident, $found:ident, $code:ident) => { $found($value.$code) };
    (@field $value:ident, $found:ident, $list:ident { $($inner:tt)* }) => {
        for entry in &$value.$list {
            visit!(entry, $found; $($inner)*);
        }
    };
    ($value:ident, $found:ident; $($field:ident $({ $($inner:tt)* })?),*) => {
        $(visit!(@field $value, $found, $field $({ $($inner)* })?);)*
    };
}

macro_rules! error_fields {
    ($($api:ident { $($fields:tt)* })*) => {
        /// Passes on every code, including 0.
        fn visit_codes(body: &ResponseBody, found: &mut dyn FnMut(i16)) {
            match body {
                ResponseBody::Produce(_) => unreachable!("its codes have a type"),
                $(ResponseBody::$api(body) => { visit!(body, found; $($fields)*); })*
            }
        }
    };
}

impl ResponseBody {
    /// Calls `found` for each error, of the whole request or of one of its entries.
    #[inline]
    pub fn for_each_error(&self, mut found: impl FnMut(ErrorCode)) {
        if let Self::Produce(body) = self {
            let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
            let codes = partitions.map(|it| it.error_code);
            return codes.filter(|code| code.is_error()).for_each(found);
        }
        visit_codes(self, &mut |code| {
            if code != 0 {
                found(ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError));
            }
        });
    }
}

error_fields! {
    ListOffsets { topics { partitions { error_code } } }
    Metadata { topics { error_code, partitions { error_code } }, error_code }
    OffsetCommit { topics { partitions { error_code } } }
    OffsetFetch { topics { partitions { error_code } }, error_code, groups { topics { partitions { error_code } }, error_code } }
    FindCoordinator { error_code, coordinators { error_code } }
    JoinGroup { error_code }
    Heartbeat { error_code }
    LeaveGroup { error_code, members { error_code } }
    SyncGroup { error_code }
    DescribeGroups { groups { error_code } }
    ListGroups { error_code }
    SaslHandshake { error_code }
    ApiVersions { error_code }
    CreateTopics { topics { error_code } }
    DeleteTopics { responses { error_code } }
    DeleteRecords { topics { partitions { error_code } } }
    InitProducerId { error_code }
    OffsetForLeaderEpoch { topics { partitions { error_code } } }
    AddPartitionsToTxn { error_code, results_by_transaction { topic_results { results_by_partition { partition_error_code } } },
        results_by_topic_v3_and_below { results_by_partition { partition_error_code } } }
    AddOffsetsToTxn { error_code }
    EndTxn { error_code }
    WriteTxnMarkers { markers { topics { partitions { error_code } } } }
    TxnOffsetCommit { topics { partitions { error_code } } }
    DescribeAcls { error_code }
    CreateAcls { results { error_code } }
    DeleteAcls { filter_results { error_code, matching_acls { error_code } } }
    DescribeConfigs { results { error_code } }
    AlterConfigs { responses { error_code } }
    AlterReplicaLogDirs { results { partitions { error_code } } }
    DescribeLogDirs { error_code, results { error_code } }
    SaslAuthenticate { error_code }
    CreatePartitions { results { error_code } }
    CreateDelegationToken { error_code }
    RenewDelegationToken { error_code }
    ExpireDelegationToken { error_code }
    DescribeDelegationToken { error_code }
    DeleteGroups { results { error_code } }
    ElectLeaders { error_code, replica_election_results { partition_result { error_code } } }
    IncrementalAlterConfigs { responses { error_code } }
    AlterPartitionReassignments { error_code, responses { partitions { error_code } } }
    ListPartitionReassignments { error_code }
    OffsetDelete { error_code, topics { partitions { error_code } } }
    DescribeClientQuotas { error_code }
    AlterClientQuotas { entries { error_code } }
    DescribeUserScramCredentials { error_code, results { error_code } }
    AlterUserScramCredentials { results { error_code } }
    Vote { error_code, topics { partitions { error_code } } }
    BeginQuorumEpoch { error_code, topics { partitions { error_code } } }
    EndQuorumEpoch { error_code, topics { partitions { error_code } } }
    DescribeQuorum { error_code, topics { partitions { error_code } } }
    AlterPartition { error_code, topics { partitions { error_code } } }
    UpdateFeatures { error_code, results { error_code } }
    Envelope { error_code }
    FetchSnapshot { error_code, topics { partitions { error_code } } }
    DescribeCluster { error_code }
    DescribeProducers { topics { partitions { error_code } } }
    BrokerRegistration { error_code }
    BrokerHeartbeat { error_code }
    UnregisterBroker { error_code }
    DescribeTransactions { transaction_states { error_code } }
    ListTransactions { error_code }
    AllocateProducerIds { error_code }
    ConsumerGroupHeartbeat { error_code }
    ConsumerGroupDescribe { groups { error_code } }
    AssignReplicasToDirs { error_code, directories { topics { partitions { error_code } } } }
    ListConfigResources { error_code }
    DescribeTopicPartitions { topics { error_code, partitions { error_code } } }
    ShareGroupHeartbeat { error_code }
    ShareGroupDescribe { groups { error_code } }
    ShareFetch { error_code, responses { partitions { error_code, acknowledge_error_code } } }
    ShareAcknowledge { error_code, responses { partitions { error_code } } }
    AddRaftVoter { error_code }
    RemoveRaftVoter { error_code }
    UpdateRaftVoter { error_code }
    InitializeShareGroupState { results { partitions { error_code } } }
    ReadShareGroupState { results { partitions { error_code } } }
    WriteShareGroupState { results { partitions { error_code } } }
    DeleteShareGroupState { results { partitions { error_code } } }
    ReadShareGroupStateSummary { results { partitions { error_code } } }
    StreamsGroupHeartbeat { error_code }
    StreamsGroupDescribe { groups { error_code } }
    DescribeShareGroupOffsets { groups { topics { partitions { error_code } }, error_code } }
    AlterShareGroupOffsets { error_code, responses { partitions { error_code } } }
    DeleteShareGroupOffsets { error_code, responses { error_code } }
    StreamsGroupTopologyDescriptionUpdate { error_code }
    UnregisterController { error_code }
}
