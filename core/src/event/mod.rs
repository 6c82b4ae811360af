//! Events for logs and checkers. A driver may drop them all.

mod metadata;
mod reasons;
mod requests;

pub use self::{
    metadata::MetadataChange,
    reasons::{OfflineReason, PayloadFault, StartReason},
    requests::{AuditEntry, ReceivedRequest, RejectedWrite, Requester},
};
use crate::{
    ids::{ConnectionId, Epoch, NodeId, Offset, TopicPartition, Uuid},
    protocol::{
        ApiKey, ErrorCode,
        health::{Condition, ConditionKind},
    },
    storage::{FilePath, StorageFault},
};

/// Something that happened inside a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Clients can connect: storage is recovered and this broker is unfenced.
    Ready,
    /// A log was opened.
    LogOpened {
        /// The partition.
        partition: TopicPartition,
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
        /// Whether the batches past the recovery point were read and checked.
        recovered: bool,
    },
    /// A producer snapshot was unreadable and is removed; the state is rebuilt from the log.
    ProducerSnapshotCorrupt {
        /// The partition.
        partition: TopicPartition,
        /// The snapshot.
        file: FilePath,
    },
    /// A partition exceeded its producer limit and forgot the least recently active producers.
    ProducersEvicted {
        /// The partition.
        partition: TopicPartition,
        /// The number of producers removed.
        evicted: usize,
        /// The limit.
        limit: usize,
    },
    /// Recovery truncated a tail that was not known to be fsynced.
    TailTruncated {
        /// The partition.
        partition: TopicPartition,
        /// The segment.
        file: FilePath,
        /// The position of the first removed byte.
        at: u64,
        /// The number of bytes removed.
        bytes: u64,
        /// The log end offset after the truncation.
        end: Offset,
    },
    /// An index was missing or wrong and was built again from the log.
    IndexRebuilt {
        /// The partition.
        partition: TopicPartition,
        /// The index file.
        file: FilePath,
    },
    /// A partition cannot be served any more.
    PartitionOffline {
        /// The partition.
        partition: TopicPartition,
        /// The file at fault.
        file: FilePath,
        /// The position of the corruption, if known.
        at: Option<u64>,
        /// The kind of failure.
        reason: OfflineReason,
    },
    /// A coordinator has replayed its partition and serves requests.
    CoordinatorLoaded {
        /// The partition of the internal topic.
        partition: TopicPartition,
        /// Its leader epoch.
        epoch: Epoch,
        /// The number of records replayed.
        records: u64,
    },
    /// A coordinator could not read or write its partition. It has dropped its state and will load it again.
    CoordinatorFailed {
        /// The partition of the internal topic.
        partition: TopicPartition,
        /// The error.
        reason: String,
    },
    /// Clients cannot use groups until the operator acts. Emitted at most once a minute.
    CoordinatorUnavailable {
        /// The cause and its remedy.
        reason: String,
    },
    /// A client requested a kind of coordinator that the release does not have. This release has all, and never emits it.
    CoordinatorWanted {
        /// The client's address.
        client: std::net::IpAddr,
    },
    /// The cluster's metadata changed.
    MetadataChanged(MetadataChange),
    /// A static setting, by name, has no effect because a dynamic config has a different value.
    SettingOverridden(String),
    /// A log is about to be fsynced because it has had unflushed records for `flush.ms`.
    FlushIntervalElapsed(TopicPartition),
    /// A topic was given a config that this release does nothing with.
    ConfigWithoutEffect {
        /// The topic.
        topic: String,
        /// The config.
        name: &'static str,
    },
    /// The disk is full, so appends to a partition are rejected. Not emitted again until an append succeeds.
    DiskFull {
        /// The partition.
        partition: TopicPartition,
        /// The file that could not grow.
        file: FilePath,
    },
    /// A stray partition directory was renamed: its topic was deleted while the broker was down, or the broker crashed during the
    /// deletion. It stays until an operator removes it.
    DirectorySetAside {
        /// The name under which it was found.
        partition: TopicPartition,
        /// The directory's new path.
        directory: FilePath,
        /// The topic id in the directory, if it was read.
        topic_id: Option<Uuid>,
    },
    /// A corrupt or missing replica is renamed, and fetched again from its leader.
    ReplicaSetAside {
        /// The partition.
        partition: TopicPartition,
        /// Its topic.
        topic_id: Uuid,
        /// The new name of its directory.
        directory: FilePath,
    },
    /// A leader was elected by comparing logs, because no ISR or ELR member could lead.
    LeaderElectedByLogs {
        /// The partition.
        partition: TopicPartition,
        /// The replica with the best log.
        leader: NodeId,
        /// Its epoch.
        epoch: Epoch,
    },
    /// A follower keeps committed records that its leader lacks, and stays out of the ISR.
    TruncationRejected {
        /// The partition.
        partition: TopicPartition,
        /// The leader.
        leader: NodeId,
        /// Its epoch.
        epoch: Epoch,
        /// The first offset that the leader lacks.
        to: Offset,
        /// The follower's high watermark.
        high_watermark: Offset,
    },
    /// A follower copied records that may have been acknowledged before truncating them, or failed to.
    TruncatedTailSetAside {
        /// The partition.
        partition: TopicPartition,
        /// The copy.
        file: FilePath,
        /// Its first offset.
        from: Offset,
        /// One past its last offset.
        end: Offset,
        /// Why the copy failed. The log then stays whole, and the follower retries.
        fault: Option<StorageFault>,
    },
    /// A follower's log ended below its leader's removal offset. Its directory is renamed, and it starts again from empty.
    StaleReplicaReplaced {
        /// The partition.
        partition: TopicPartition,
        /// The log end offset.
        end: Offset,
        /// One past the last tombstone or marker that the leader has removed.
        removal_offset: Offset,
        /// The new name of the directory.
        directory: FilePath,
    },
    /// The scrub found a log corrupt, incomplete or unreadable.
    ScrubFailed {
        /// The partition.
        partition: TopicPartition,
        /// The segment.
        file: FilePath,
        /// The position at which its valid batches end.
        at: u64,
        /// The kind of failure.
        reason: OfflineReason,
        /// False if the replica stays in service because no other can replace it.
        goes_offline: bool,
    },
    /// The scrub completed a round over all logs.
    ScrubCompleted {
        /// The bytes read.
        bytes: u64,
        /// The number of logs that failed.
        failures: u64,
    },
    /// Another node closed its connection and refused the next one.
    NodeDown {
        /// That node.
        node: NodeId,
    },
    /// A segment was rolled.
    SegmentRolled {
        /// The partition.
        partition: TopicPartition,
        /// Base offset of the new segment.
        base: Offset,
    },
    /// The log start offset advanced.
    LogStartMoved {
        /// The partition.
        partition: TopicPartition,
        /// The new log start offset.
        start: Offset,
        /// The cause of the advance.
        reason: StartReason,
    },
    /// This node is the active controller: it leads the quorum and has replayed all committed records.
    BecameController {
        /// Its epoch.
        epoch: Epoch,
    },
    /// This broker leads a partition in an epoch.
    BecameLeader {
        /// The partition.
        partition: TopicPartition,
        /// Its epoch.
        epoch: Epoch,
        /// The log end at that moment.
        start: Offset,
    },
    /// An unclean leader election: the new leader may lack committed records.
    LeaderElectedUncleanly {
        /// The partition.
        partition: TopicPartition,
        /// Its topic's id.
        topic_id: Uuid,
        /// Its leader.
        leader: NodeId,
        /// Its epoch.
        epoch: Epoch,
        /// Whether it is the only replica, so that no other can have had more records.
        is_only_replica: bool,
    },
    /// A partition change was committed; the fields hold the new state.
    PartitionChanged {
        /// The partition.
        partition: TopicPartition,
        /// Its topic's id.
        topic_id: Uuid,
        /// Rises with each change.
        partition_epoch: i32,
        /// Its leader, if it has one.
        leader: Option<NodeId>,
        /// Its leader epoch.
        epoch: Epoch,
        /// The in-sync replicas.
        isr: Vec<NodeId>,
    },
    /// This broker follows another in an epoch.
    BecameFollower {
        /// The partition.
        partition: TopicPartition,
        /// Its epoch.
        epoch: Epoch,
        /// The leader.
        leader: NodeId,
        /// The log end at that moment.
        end: Offset,
    },
    /// A follower's log diverges from its leader's and is truncated.
    LogDiverged {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        epoch: Epoch,
        /// The log end before.
        end: Offset,
        /// The truncation offset.
        to: Offset,
        /// The previous high watermark. Records truncated below it were lost by an unclean election or a faulty disk.
        high_watermark: Offset,
    },
    /// A leader proposes an ISR change to the controller.
    IsrProposed {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        epoch: Epoch,
        /// The new in-sync replicas.
        isr: Vec<NodeId>,
    },
    /// Accompanies [`Self::IsrProposed`] with the ISR that the proposal replaces.
    IsrChanging {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        epoch: Epoch,
        /// The committed ISR.
        from: Vec<NodeId>,
        /// The proposed ISR.
        to: Vec<NodeId>,
    },
    /// The controller rejected an ISR change; an earlier attempt may have applied it.
    IsrRejected {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch of the request.
        epoch: Epoch,
        /// The controller's error code.
        error: ErrorCode,
    },
    /// A follower rejected the records in a Fetch response.
    PayloadRejected {
        /// The partition.
        partition: TopicPartition,
        /// The leader.
        leader: NodeId,
        /// The check that failed.
        fault: PayloadFault,
    },
    /// The high watermark moved.
    HighWatermark {
        /// The partition.
        partition: TopicPartition,
        /// Its new value.
        offset: Offset,
    },
    /// After an unclean shutdown, the journal's records were written to their segments.
    JournalReplayed {
        /// The size of their batches.
        bytes: u64,
        /// Whether fsynced records were unreadable. A log that lacks them goes offline when it opens.
        is_corrupt: bool,
    },
    /// A log directory failed and is offline.
    LogDirFailed {
        /// The path of the failed operation.
        path: FilePath,
        /// Why it failed.
        fault: StorageFault,
    },
    /// A record's timestamp lies further in the future than the broker's clock allows for retention to work.
    FutureTimestamp {
        /// The partition.
        partition: TopicPartition,
        /// Base offset of the batch.
        offset: Offset,
        /// Its largest timestamp, in milliseconds.
        timestamp: i64,
    },
    /// A voter set took effect on this node: at start, or by an append, a truncation or a snapshot. It may be uncommitted.
    VotersChanged {
        /// Each voter's node id and directory id.
        voters: Vec<(NodeId, Uuid)>,
    },
    /// The controller quorum needs attention, for example because two nodes' settings disagree.
    QuorumWarning {
        /// The problem and its remedy.
        message: String,
    },
    /// A file range of a response could not be read; the connection was closed.
    RangeUnreadable {
        /// The file.
        file: crate::storage::FileId,
        /// The I/O error.
        fault: StorageFault,
    },
    /// The broker closed a connection.
    ConnectionRefused {
        /// The connection.
        connection: ConnectionId,
        /// The reason, for the log.
        reason: String,
    },
    /// A group started a rebalance.
    GroupRebalanceStarted {
        /// The group id.
        group: String,
        /// The generation or group epoch that the rebalance leads to.
        epoch: i32,
        /// The cause.
        reason: &'static str,
        /// The member that caused it, if any.
        member: Option<String>,
        /// The client id and the host of that member, if its own id does not show them and it is still in the group.
        client: Option<(String, String)>,
    },
    /// A group has a new assignment.
    GroupAssigned {
        /// The group id.
        group: String,
        /// The generation or group epoch.
        epoch: i32,
        /// The number of members.
        members: usize,
        /// The classic protocol or the server-side assignor.
        assignor: String,
    },
    /// Committed offsets passed their retention time and were deleted.
    GroupOffsetsExpired {
        /// The group id.
        group: String,
        /// The number of offsets.
        offsets: usize,
    },
    /// The coordinator aborted a transaction that exceeded its timeout.
    TransactionTimedOut {
        /// The transactional id.
        transactional_id: String,
        /// The producer's `transaction.timeout.ms`.
        timeout_ms: i32,
    },
    /// The coordinator removed an idle transactional id.
    TransactionalIdExpired {
        /// The transactional id.
        transactional_id: String,
    },
    /// A transaction request exceeded a limit of the coordinator.
    TransactionRejected {
        /// The transactional id.
        transactional_id: String,
        /// Names the limit.
        message: String,
    },
    /// A group request failed for a reason that its error code does not explain.
    GroupWarning {
        /// The group id.
        group: String,
        /// The reason, with client input escaped.
        message: String,
    },
    /// A peer failed to authenticate; its connection is closed.
    AuthenticationFailed {
        /// The peer's address.
        peer: std::net::IpAddr,
        /// The listener's name.
        listener: String,
        /// The cause, without secrets.
        reason: String,
    },
    /// A client presented a token of an unknown key. The driver should fetch the issuer's keys for this listener.
    TokenKeysWanted {
        /// The listener's name.
        listener: String,
    },
    /// This node failed to authenticate to another one, and retries.
    PeerLoginFailed {
        /// The other node.
        node: NodeId,
        /// The cause, without secrets.
        reason: String,
    },
    /// A connection was closed to keep the memory budget. The driver should discard its unsent responses.
    ConnectionEvicted {
        /// The connection.
        connection: ConnectionId,
        /// The limit that was exceeded, in bytes.
        limit: usize,
    },
    /// ACLs denied a request or a part of it. Only its first denial is reported.
    RequestDenied {
        /// The request's API.
        api: ApiKey,
        /// The sender, as `User:alice`.
        principal: String,
        /// The sender's address.
        client: std::net::IpAddr,
        /// The missing permission, as `Write`.
        operation: String,
        /// The resource, as `Topic:orders`.
        resource: String,
        /// False while a starting node admits only super users.
        is_metadata_loaded: bool,
    },
    /// A line of the audit log.
    Audited(Box<AuditEntry>),
    /// A producer has got an error that a change of leader does not explain.
    WriteRejected(Box<RejectedWrite>),
    /// A request has arrived while the logger `seedlog::request` is on.
    RequestReceived(Box<ReceivedRequest>),
    /// The driver must now log at these levels, by logger.
    LogLevelsChanged(Vec<(String, String)>),
    /// The clean-shutdown marker was written, or was found at startup.
    CleanShutdown {
        /// Whether the marker was found at start and its broker epoch is plausible.
        found: bool,
    },
    /// A fatal error; the process should exit with this message.
    Fatal {
        /// The problem and its remedy.
        message: String,
    },
    /// A compaction pass is complete.
    LogCompacted {
        /// The partition.
        partition: TopicPartition,
        /// Each key has at most one record below this offset.
        end: Offset,
        /// The size of the replaced segments.
        bytes_before: u64,
        /// The size of the new segments.
        bytes_after: u64,
    },
    /// A compaction pass stopped early. The log is intact, and the pass is retried.
    CompactionFailed {
        /// The partition.
        partition: TopicPartition,
        /// The cause.
        reason: String,
    },
    /// The disk has stopped completing operations. The node gives up the leaderships that another can take.
    DiskStalled {
        /// How long the oldest operation has waited.
        waited_ms: u64,
    },
    /// A stalled disk completes operations again.
    DiskRecovered,
    /// A file is corrupt or missing, and the node does without it.
    FileCorrupt {
        /// The file.
        file: FilePath,
        /// The fallback that the node uses.
        remedy: String,
    },
    /// Tiered storage cannot do some of its work, and retries.
    RemoteStorageFailed {
        /// The operation and its error.
        message: String,
    },
    /// Tiered storage works again.
    RemoteStorageRecovered,
    /// These offsets were missing or corrupt in the object store, and are uploaded again.
    RemoteSegmentRepaired(TopicPartition, std::ops::Range<Offset>),
    /// This node has found a condition that needs an operator.
    ConditionBegan(Condition),
    /// No condition of this kind is left.
    ConditionEnded(ConditionKind),
    /// `_schemas` has something of another registry that has no effect here.
    SchemaStateIgnored(String),
    /// A share group, a partition whose dead letters it cannot write, and the cause. The broker retries.
    DeadLettersBlocked(String, TopicPartition, String),
}
