//! Audits: short client scripts that use an API and check its results.

use serde::{Deserialize, Serialize};

use crate::{history::PartitionRef, time::SimTime};

/// How often an audit may try in the healed cluster.
pub(crate) const FINAL_ATTEMPTS: u64 = 6;

pub(crate) const COMPLETES: &str = "an audit completes in a healthy cluster";

/// A script that [`Fault::Audit`](crate::plan::Fault::Audit) starts.
///
/// A wrong result fails the run. An error or a timeout only ends the attempt, because a fault may explain it. Each audit of a
/// plan runs once more in the healed cluster, where it must complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Audit {
    /// Compares lookups by time, by epoch and by offset with a sequential read of the partition.
    Lookups,
    /// Reads through an incremental fetch session on the partition's leader.
    FetchSession,
    /// Deletes a prefix of the partition.
    DeleteRecords,
    /// Produces compressed, unordered and invalid batches to a temporary topic.
    Records,
    /// Waits for retention in a temporary topic. Needs a `log.retention.check.interval.ms` of at most 3,000.
    Retention,
    /// Sends duplicates, gaps and stale producer epochs to a temporary topic.
    Sequences,
    /// Waits for a producer to expire. The scenario gets a `producer.id.expiration.ms` and a check interval of at most 2,000.
    ProducerExpiry,
    /// Creates, configures, grows, describes and deletes a topic.
    Topics,
    /// Creates, describes and deletes groups and offsets. Needs a scenario with a group, and offsets that do not expire.
    Groups,
    /// Describes the brokers, the quorum and the features.
    Cluster,
    /// Removes a voter and adds it again. Needs a scenario without auto-joining voters.
    Voters,
    /// Compares the replicas of a compacted topic with a model, and moves lagging ones away and back. Needs a `log.cleaner.backoff.ms` of at most 1,500.
    Compaction,
    /// The same with transactions, offset commits and compacted internal topics. Needs a scenario without applications.
    CoordinatorCompaction,
    /// Moves the partition to two to four random brokers, then cancels, redirects or reverses that. Needs several replicas or one broker.
    Reassignment,
    /// Decommissions the broker whose index is the audit's `partition_ref`.
    Decommission,
    /// Rebalances all partitions, manually assigned ones included.
    Rebalance,
    /// Sets ACLs and a fetch quota. Needs an authorizer with `allow.everyone.if.no.acl.found`.
    Access,
    /// Creates, changes and deletes a SCRAM user, and logs in. Needs a listener named `SASL` in `listener.security.protocol.map`.
    Credentials,
    /// Sets broker and group configs, and has a topic created automatically.
    Defaults,
    /// Declares the object store the cluster's. This is an operator's remedy and checks nothing, so [`Self::ALL`] omits it.
    Takeover,
    /// Times a modest client on brokers 1 and 2, beside a neighbour on brokers 1 and 3 that floods, is throttled, stops reading or
    /// sends large admin requests. No fault but of broker 3 may accompany it, so [`Self::ALL`] omits it.
    Bystander,
    /// Logs in as a SCRAM user whom ACLs allow its own topic, and deny the partition's. The scenario gets an authorizer and a
    /// `SASL` listener for it. Only the cluster swarm runs it, so [`Self::ALL`] omits it.
    Tenant,
    /// Throttles the replication of the partition's topic and its own writes, for good. It belongs to
    /// [`LastingFault::Throttles`](crate::plan::LastingFault::Throttles), so [`Self::ALL`] omits it.
    Throttles,
    /// Sets, changes and deletes some dynamic settings for a topic, a group, one broker and all brokers.
    Settings,
    /// Changes and deletes the min ISR of the partition's topic, and changes the cluster's default. Only the cluster swarm runs it,
    /// so [`Self::ALL`] omits it.
    MinIsr,
    /// Sets, changes and deletes `retention.ms` for the partition's topic, one broker and all brokers, with values that expire the
    /// clients' records.
    RetentionTime,
    /// The same for `flush.messages`, with both flush policies.
    FlushPolicy,
    /// Applies every admin API that changes a topic to a plain, a compacted or a tiered one, and reads its records after each.
    Admin,
    /// Deletes and recreates such a topic under a producer, and under a transaction and groups if the scenario has them.
    Recreation,
    /// Writers and readers of different speeds compete for one broker, with large records on a temporary topic of any kind. In the
    /// healed cluster none may be cut off or starve, and little may be downloaded in vain.
    Crowd,
}

impl Audit {
    /// All audits.
    pub const ALL: &[Self] = &[
        Self::Lookups,
        Self::FetchSession,
        Self::DeleteRecords,
        Self::Records,
        Self::Retention,
        Self::Sequences,
        Self::ProducerExpiry,
        Self::Topics,
        Self::Credentials,
        Self::Defaults,
        Self::Groups,
        Self::Cluster,
        Self::Voters,
        Self::Access,
        Self::Compaction,
        Self::CoordinatorCompaction,
        Self::Reassignment,
        Self::Decommission,
        Self::Rebalance,
        Self::Settings,
        Self::RetentionTime,
        Self::FlushPolicy,
        Self::Admin,
        Self::Recreation,
        Self::Crowd,
    ];

    /// Returns its name as a checker, and as an activity once it has completed.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lookups => "audit-lookups",
            Self::FetchSession => "audit-fetch-session",
            Self::DeleteRecords => "audit-delete-records",
            Self::Records => "audit-records",
            Self::Retention => "audit-retention",
            Self::Sequences => "audit-sequences",
            Self::ProducerExpiry => "audit-producer-expiry",
            Self::Credentials => "audit-credentials",
            Self::Defaults => "audit-defaults",
            Self::Bystander => "audit-bystander",
            Self::Takeover => "audit-takeover",
            Self::Tenant => "audit-tenant",
            Self::Throttles => "audit-throttles",
            Self::Settings => "audit-settings",
            Self::MinIsr => "audit-min-isr",
            Self::RetentionTime => "audit-retention-time",
            Self::FlushPolicy => "audit-flush-policy",
            Self::Admin => "audit-admin",
            Self::Recreation => "audit-recreation",
            Self::Crowd => "audit-crowd",
            Self::Topics => "audit-topics",
            Self::Groups => "audit-groups",
            Self::Access => "audit-access",
            Self::Cluster => "audit-cluster",
            Self::Reassignment => "audit-reassignment",
            Self::Decommission => "audit-decommission",
            Self::Rebalance => "audit-rebalance",
            Self::Voters => "audit-voters",
            Self::Compaction => "audit-compaction",
            Self::CoordinatorCompaction => "audit-coordinator-compaction",
        }
    }
}

/// A wrong result that an audit saw.
#[derive(Clone, Debug)]
pub(crate) struct Mismatch {
    pub(crate) audit: Audit,
    pub(crate) guarantee: &'static str,
    pub(crate) seen: String,
    pub(crate) basis: Basis,
    /// When the attempt began.
    pub(crate) since: SimTime,
}

/// The stored data that a result depends on, and whose injected loss or corruption may explain a mismatch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Basis {
    Nothing,
    Log(PartitionRef),

    OffsetsTopic,
    /// Replicated topics that only the audit models.
    Unmodelled,
}
