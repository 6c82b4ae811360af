//! The APIs and timer-driven jobs that a sweep must have run, and the capacities that it must have filled.

use seedlog_core::{
    capacity::Capacity,
    protocol::{ApiKey, Listener},
};
use seedlog_sim::checker::twin_event;

use crate::swarm::Family;

/// Jobs, by their names in `Tally::events`. A job counts when it has an effect. An audit covers producer expiry.
const JOBS: &[&str] = &[
    "retention-by-time",
    "retention-by-size",
    "remote-upload",
    "remote-read",
    "remote-deletion",
    "remote-storage-failed",
    "late-store-request",
    "copy-served",
    "segment-removal",
    "flush-by-time",
    "log-compacted",
    "journal-replayed",
    "power-loss-with-unwritten",
    "full-disk-with-unwritten",
    "scrub-completed",
    "directory-removal",
    "recovery-point-checkpoint",
    "high-watermark-checkpoint",
    "offset-expiry",
    "member-expiry",
    "transaction-timed-out",
    "transactional-id-expired",
    "completion-batch",
    "compared-with-replay",
    "lasting-fault-endured",
    "admin-on-plain-topic",
    "admin-on-compacted-topic",
    "admin-on-tiered-topic",
    "crowd-on-plain-topic",
    "crowd-on-compacted-topic",
    "crowd-on-transactional-topic",
    "crowd-on-tiered-topic",
    "crowd-in-share-group",
];

/// Jobs that only the cluster swarm runs.
const CLUSTER_JOBS: &[&str] = &[
    "truncation-with-unwritten",
    "new-leader-with-unwritten",
    "isr-shrink",
    "broker-expiry",
    "node-down",
    "replica-repaired",
    "stale-replica-replaced",
    "leader-rebalance",
    "metadata-snapshot",
    "audit-tenant",
    "audit-min-isr",
];

/// These always fail and change no state, so no fault can affect them.
const ALWAYS_REJECTED: [ApiKey; 8] = [
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::StreamsGroupDescribe,
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
    ApiKey::UnregisterController,
];

/// Returns the names that must appear in `Tally::events`. A new API is required as soon as the broker serves it.
pub(crate) fn required(family: Family) -> Vec<&'static str> {
    let is_cluster = family == Family::Cluster;
    let apis = ApiKey::ALL
        .iter()
        .filter(|api| !ALWAYS_REJECTED.contains(api))
        .filter(|api| is_cluster || !needs_peers(**api));

    let jobs = JOBS
        .iter()
        .chain(CLUSTER_JOBS.iter().filter(|_| is_cluster));
    let twins = apis.clone().filter_map(|api| twin_event(*api));
    apis.map(|api| api.spec().name)
        .chain(twins)
        .chain(jobs.copied())
        .collect()
}

const fn needs_peers(api: ApiKey) -> bool {
    !api.serves_on(Listener::Broker)
        || matches!(
            api,
            ApiKey::ElectLeaders
                | ApiKey::WriteTxnMarkers
                | ApiKey::InitializeShareGroupState
                | ApiKey::ReadShareGroupState
                | ApiKey::WriteShareGroupState
                | ApiKey::DeleteShareGroupState
                | ApiKey::ReadShareGroupStateSummary
        )
}

/// Returns why the seeds of a swarm do not fill a capacity, if that is so.
pub(crate) const fn why_never_full(capacity: Capacity, family: Family) -> Option<&'static str> {
    match (capacity, family) {
        (
            Capacity::AlteredPartitions | Capacity::TailBackupBytes | Capacity::MetadataFetchBytes,
            Family::Single,
        ) => Some("a single broker has no followers"),
        (Capacity::DeadLetterJobs | Capacity::DeadLetterBytes, _) => {
            Some("only the cluster profile dead-letter-handovers has dead letters")
        }
        (Capacity::TransactionCallBytes, Family::Single) => {
            Some("it limits only the calls to other brokers")
        }
        (Capacity::BalancerSlice, Family::Single) => Some("a single broker moves no partitions"),
        (Capacity::MirrorCommitBytes, _) => Some("a group of the simulated source has one offset"),
        (Capacity::CleanerTimestampReads, _) => {
            Some("no topic restarts with a min.compaction.lag.ms and several dirty segments")
        }
        (Capacity::ProduceWork, _) => Some("only audits compress, a few small batches at a time"),
        (Capacity::RegexSteps, _) => Some("the topics' names together are too short"),
        _ => None,
    }
}
