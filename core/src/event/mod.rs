//! What people and checkers want to know. Events carry no duty: a driver may drop them all.

mod metadata;
mod reasons;

pub use self::{
    metadata::MetadataChange,
    reasons::{OfflineReason, PayloadFault, StartReason},
};
use crate::{
    ids::{ConnectionId, Epoch, NodeId, Offset, TopicPartition, Uuid},
    protocol::{ApiKey, ErrorCode},
    storage::{FilePath, StorageFault},
};

/// Something that happened inside a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Clients can connect: storage is recovered and this broker is unfenced.
    Ready,
    /// A log opened; what recovery found and did.
    LogOpened {
        /// The partition.
        partition: TopicPartition,
        /// First offset.
        start: Offset,
        /// One past the last offset.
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
    /// Recovery cut a tail that was never known to be synced.
    TailCut {
        /// The partition.
        partition: TopicPartition,
        /// The segment.
        file: FilePath,
        /// Position of the first byte cut.
        at: u64,
        /// How many bytes were cut.
        bytes: u64,
        /// The log end after the cut.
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
        /// Position of the damage, where it is known.
        at: Option<u64>,
        /// What is wrong.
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
        /// Where the client is.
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
    /// The disk is full: records of a partition are refused until there is space again. Told once, until one is written.
    DiskFull {
        /// The partition.
        partition: TopicPartition,
        /// The file that could not grow.
        file: FilePath,
    },
    /// A folder that is no partition's of this broker was found under a partition's name: its topic was deleted while the broker was
    /// away, or died with the deletion under way. It is kept, under another name, until somebody removes it.
    FolderPutAside {
        /// The name under which it was found.
        partition: TopicPartition,
        /// Where it is now.
        folder: FilePath,
        /// The topic that it names, where it was read.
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
        /// What is wrong.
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
    /// The log start moved.
    LogStartMoved {
        /// The partition.
        partition: TopicPartition,
        /// The new first offset.
        start: Offset,
        /// Why.
        reason: StartReason,
    },
    /// This node decides for the cluster: it leads the controller quorum and knows all that is committed.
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
    /// A partition got a leader that may miss committed records.
    LeaderElectedUncleanly {
        /// The partition.
        partition: TopicPartition,
        /// Its topic's id.
        topic_id: Uuid,
        /// Its leader.
        leader: NodeId,
        /// Its epoch.
        epoch: Epoch,
        /// Whether there is no other replica: then nobody can have had more than it has.
        is_only_replica: bool,
    },
    /// The quorum has agreed on a change of a partition, here as it is after it.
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
    /// A follower's log is not a prefix of its leader's and is cut.
    LogDiverged {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        epoch: Epoch,
        /// The log end before.
        end: Offset,
        /// Where it is cut.
        to: Offset,
        /// The high watermark before. What was below it and goes had been lost by an unclean election or a broken disk.
        high_watermark: Offset,
    },
    /// A leader asks the controller to change the in-sync replicas.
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
    /// The controller refused a change of the in-sync replicas that a leader asked for; it may have made that change already.
    IsrRefused {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch in which it was asked.
        epoch: Epoch,
        /// Why.
        error: ErrorCode,
    },
    /// A follower does not take what its leader sent.
    PayloadRefused {
        /// The partition.
        partition: TopicPartition,
        /// The leader.
        leader: NodeId,
        /// What is wrong.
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
    /// A whole log directory failed and is given up.
    LogDirFailed {
        /// What was being done.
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
    /// Another node of the controller quorum is not what this one's settings take it for, or the other way round.
    QuorumWarning {
        /// What was seen and what to do next.
        message: String,
    },
    /// Bytes that an answer promised could not be read; the connection was closed.
    RangeUnreadable {
        /// The file.
        file: crate::storage::FileId,
        /// Why.
        fault: StorageFault,
    },
    /// A connection was closed by this side.
    ConnectionRefused {
        /// The connection.
        connection: ConnectionId,
        /// Why, in words for the log.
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
    /// A clean shutdown was marked, or was found at start.
    CleanShutdown {
        /// Whether the marker was found at start and its broker epoch is plausible.
        found: bool,
    },
    /// The broker cannot go on; the process should end with this message.
    Fatal {
        /// What happened and what to do next.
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
        /// What the node does instead.
        remedy: String,
    },
}
