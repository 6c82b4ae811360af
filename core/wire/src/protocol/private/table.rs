//! The table of all private payloads. Their carriers' methods, their authorization and the book's page come from it.

use kacrab_protocol::RawTaggedField;

use self::Permission::{Api, ClusterAction, ClusterActionOrApi};
use super::{
    BrokerHealth, CarriedBy, Carrier, HandoverRequests, HandoverSupport, JobPosition, LeaderEpochs,
    LeaderTime, LoadReport, LogReport, ProducerState, RegistryRequest, RegistryResponse,
    RelayedDefaults, ReleaseQuery, ReleaseReport, RemoteLogChanges, RemoteLogStatus, ReplacedEpoch,
    UsageQuery, UsageReport,
    balancing::{BalanceCommand, BalanceReport},
    health::HealthReport,
    linking::{
        GroupsOfLink, LinkCommand, LinkQuery, LinkReport, MirrorProposals, OffsetConflicts,
        Sightings, SyncStamp,
    },
};
use crate::protocol::{RequestBody, messages as m};

/// Who may send a request's payload, or receive a response's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Kafka's rule for the API decides. The text names its operation, for the book.
    Api(&'static str),
    /// ClusterAction on the cluster replaces Kafka's rule.
    ClusterAction,
    /// ClusterAction on the cluster is enough, since a broker may have no other right. Without it, Kafka's rule decides.
    ClusterActionOrApi(&'static str),
}

/// A row as the tests and the book see it.
#[cfg(test)]
pub(super) struct Row {
    pub(super) purpose: &'static str,
    pub(super) payload: &'static str,
    pub(super) carrier: &'static str,
    pub(super) field: &'static str,
    pub(super) permission: Permission,
    pub(super) since: &'static str,
}

/// A row is `payload in API part (struct), tag or field, permission, first release`.
macro_rules! payloads {
    ($(
        #[doc = $purpose:literal]
        $payload:ident in $api:ident $part:ident $(($message:ty))?, $field:tt, $permission:expr, $since:literal;
    )*) => {
        $($(impl CarriedBy<$message> for $payload {
            const TAG: u32 = $field;

            fn permission(_: &$message) -> Permission {
                $permission
            }

            fn fields(message: &$message) -> &[RawTaggedField] {
                &message._unknown_tagged_fields
            }

            fn fields_mut(message: &mut $message) -> &mut Vec<RawTaggedField> {
                &mut message._unknown_tagged_fields
            }
        })?)*

        /// Returns the permission of a request's payload, unless Kafka's rule alone decides.
        pub fn request_permission(body: &RequestBody) -> Option<Permission> {
            $(return_permission!($api $part $field, body, $payload, $permission);)*
            None
        }

        #[cfg(test)]
        pub(super) const ROWS: &[Row] = &[$(Row {
            purpose: $purpose,
            payload: stringify!($payload),
            carrier: concat!(stringify!($api), " ", stringify!($part)),
            field: stringify!($field),
            permission: $permission,
            since: $since,
        }),*];
    };
}

/// Returns a row's own permission if the request `$body` has its payload.
macro_rules! return_permission {
    ($api:ident $part:ident $reused_field:ident, $($row:tt)*) => { return_permission!(@unsearched $($row)*) };
    ($api:ident request_partition $tag:literal, $($row:tt)*) => { return_permission!(@unsearched $($row)*) };
    ($api:ident request $tag:literal, $body:ident, $payload:ident, $permission:expr) => {
        if !matches!($permission, Api(_))
            && let RequestBody::$api(request) = $body
            && request.has_payload::<$payload>()
        {
            return Some($permission);
        }
    };
    // The handler checks `CarriedBy::permission`, unless the request needed the same.
    ($api:ident response $tag:literal, $($row:tt)*) => {};
    ($api:ident response_partition $tag:literal, $($row:tt)*) => {};
    (@unsearched $body:ident, $payload:ident, $permission:expr) => {
        const { assert!(matches!($permission, Api(_)), "nothing would enforce this permission") }
    };
}

// The tags are far above Kafka's own, which count up from 0.
payloads! {
    /// The clock and the release of a node that fetches the metadata log
    NodeReport in Fetch request, RackId, Api("ClusterAction"), "0.2.0";
    /// The time of the majority, which decides what expires
    LeaderTime in Fetch response (m::FetchResponseData), 21324, Api("ClusterAction"), "0.2.0";
    /// For a follower, how far compaction has removed tombstones and markers
    RemovalOffset in Fetch response_partition, SnapshotId, Api("ClusterAction"), "f3a7a41";
    /// For a consumer, the offset that a stale high watermark may still reach
    HighWatermarkBound in Fetch response_partition, SnapshotId, Api("Read on the topic"), "28cdd211";

    /// The broker epoch that a registration replaces
    ReplacedEpoch in BrokerRegistration request (m::BrokerRegistrationRequestData), 21324, Api("ClusterAction"), "0.2.0";
    /// With `STALE_BROKER_EPOCH`, the epoch that the next registration must replace
    CurrentEpoch in BrokerRegistration response, BrokerEpoch, Api("ClusterAction"), "0.2.0";
    /// A stalled disk; from 0.2.0 also the broker's defaults and conditions
    BrokerHealth in BrokerHeartbeat request (m::BrokerHeartbeatRequestData), 21324, Api("ClusterAction"), "f3a7a41";
    /// The defaults of all brokers, until the feature level lets the metadata hold them
    RelayedDefaults in BrokerHeartbeat response (m::BrokerHeartbeatResponseData), 21324, Api("ClusterAction"), "0.2.0";
    /// The broker hands partitions over on request
    HandoverSupport in BrokerHeartbeat request (m::BrokerHeartbeatRequestData), 21325, Api("ClusterAction"), "0.5.0";
    /// The partitions that the broker is to hand over
    HandoverRequests in BrokerHeartbeat response (m::BrokerHeartbeatResponseData), 21325, Api("ClusterAction"), "0.5.0";
    /// The broker's disk use, and the size and traffic of some of its partitions
    LoadReport in BrokerHeartbeat request (m::BrokerHeartbeatRequestData), 21326, Api("ClusterAction"), "0.5.0";
    /// A replica is offline after an I/O error, but not lost
    IoErrorMarker in AssignReplicasToDirs request_directory, Id, Api("ClusterAction"), "f3a7a41";
    /// A replica's log, for the election in a partition without a leader
    LogReport in AssignReplicasToDirs request_partition (m::assign_replicas_to_dirs_request::PartitionData),
        21324, Api("ClusterAction"), "f3a7a41";

    /// The problems that `seedlog cluster status` shows
    HealthReport in DescribeQuorum response (m::DescribeQuorumResponseData), 21324, Api("Describe"), "f3a7a41";
    /// Requests a `ReleaseReport`
    ReleaseQuery in DescribeQuorum request (m::DescribeQuorumRequestData), 21326, Api("Describe"), "0.2.0";
    /// The feature level, and the release of each node
    ReleaseReport in DescribeQuorum response (m::DescribeQuorumResponseData), 21326, Api("Describe"), "0.2.0";
    /// Starts, cancels or watches a rebalance or a decommission
    BalanceCommand in AlterPartitionReassignments request (m::AlterPartitionReassignmentsRequestData),
        21324, Api("Alter"), "5fbb185";
    /// The balancer's plan and progress
    BalanceReport in AlterPartitionReassignments response (m::AlterPartitionReassignmentsResponseData),
        21324, Api("Alter"), "5fbb185";

    /// Uploads, deletions and claims to the object store, for the controller to commit
    RemoteLogChanges in AssignReplicasToDirs request (m::AssignReplicasToDirsRequestData), 21324, Api("ClusterAction"), "28cdd211";
    /// The producers of a tiered partition, for a follower that skips the remote records
    ProducerState in ListOffsets response (m::ListOffsetsResponseData), 21324, ClusterAction, "28cdd211";
    /// The size and the lag of a partition's remote tier
    RemoteLogStatus in DescribeLogDirs response_partition (m::describe_log_dirs_response::DescribeLogDirsPartition),
        21324, Api("Describe"), "28cdd211";

    /// Requests a `UsageReport`
    UsageQuery in DescribeLogDirs request (m::DescribeLogDirsRequestData), 21324, Api("Describe"), "0.5.0";
    /// The broker's largest clients, topics and partitions, for `seedlog top`
    UsageReport in DescribeLogDirs response (m::DescribeLogDirsResponseData), 21324, Api("Describe"), "0.5.0";
    /// The leader's latest epochs, which reveal truncated records
    LeaderEpochs in ReadShareGroupState request_partition (m::read_share_group_state_request::PartitionData),
        21324, Api("ClusterAction"), "f3a7a41";
    /// Fences a late creation of a share group's state
    JobPosition in InitializeShareGroupState request_partition (m::initialize_share_group_state_request::PartitionData),
        21324, Api("ClusterAction"), "f3a7a41";
    /// Fences a late deletion of a share group's state
    JobPosition in DeleteShareGroupState request_partition (m::delete_share_group_state_request::PartitionData),
        21324, Api("ClusterAction"), "f3a7a41";
    /// Removes a share partition's start offset
    ShareStateReset in InitializeShareGroupState request_partition, StartOffset, Api("ClusterAction"), "f3a7a41";
    /// With ClusterAction, exempts a broker's dead letters from quotas
    CoordinatorClientId in Produce request, ClientId, Api("Write on the topic"), "0.2.0";
    /// With ClusterAction, exempts a broker's offset lookups from quotas
    CoordinatorClientId in ListOffsets request, ClientId, Api("Describe on the topic"), "0.2.0";

    /// A schema registry command for the leader of `_schemas`
    RegistryRequest in ReadShareGroupState request (m::ReadShareGroupStateRequestData), 21324, Api("ClusterAction"), "28cdd211";
    /// The outcome of a schema registry command
    RegistryResponse in ReadShareGroupState response (m::ReadShareGroupStateResponseData), 21324, Api("ClusterAction"), "28cdd211";

    /// Creates, changes or ends a cluster link
    LinkCommand in AlterPartitionReassignments request (m::AlterPartitionReassignmentsRequestData), 21325, Api("Alter"), "0.2.0";
    /// A preview, or the metadata offset at which a command takes effect
    LinkReport in AlterPartitionReassignments response (m::AlterPartitionReassignmentsResponseData), 21325, Api("Alter"), "0.2.0";
    /// Requests the status of cluster links
    LinkQuery in ListPartitionReassignments request (m::ListPartitionReassignmentsRequestData),
        21325, ClusterActionOrApi("Describe"), "0.2.0";
    /// The status of cluster links, as one broker knows it
    LinkReport in ListPartitionReassignments response (m::ListPartitionReassignmentsResponseData),
        21325, ClusterActionOrApi("Describe"), "0.2.0";
    /// New mirror topics and the progress of mirrors, for the controller to commit
    MirrorProposals in AssignReplicasToDirs request (m::AssignReplicasToDirsRequestData), 21325, Api("ClusterAction"), "0.2.0";
    /// Marks offsets as copied by a cluster link, and orders the copies
    SyncStamp in OffsetCommit request (m::OffsetCommitRequestData), 21325, ClusterAction, "0.2.0";
    /// The copied offsets that were rejected, because the group is in use here
    OffsetConflicts in OffsetCommit response (m::OffsetCommitResponseData), 21325, ClusterAction, "0.3.0";
    /// What a cluster link has seen of a group's commits without members, to store with its offsets
    Sightings in OffsetCommit request (m::OffsetCommitRequestData), 21326, ClusterAction, "0.4.0";
    /// What is stored of those commits
    Sightings in OffsetCommit response (m::OffsetCommitResponseData), 21326, ClusterAction, "0.4.0";
    /// Limits the list to the groups whose offsets a cluster link has stored
    GroupsOfLink in ListGroups request (m::ListGroupsRequestData),
        21325, ClusterActionOrApi("Describe on the cluster or each group"), "0.3.0";
    /// Confirms that the list is limited
    GroupsOfLink in ListGroups response (m::ListGroupsResponseData),
        21325, ClusterActionOrApi("Describe on the cluster or each group"), "0.3.0";
}
