//! Every capacity, with its default and the smallest size that the simulator gives it.

use super::Smallest::{self, Capped, Size};

macro_rules! capacities {
    ($($(#[$doc:meta])+ $name:ident = $default:expr, $smallest:expr;)+) => {
        /// The size of a cache, a budget, a queue, a table or a turn.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Capacity {
            $($(#[$doc])+ $name,)+
        }

        impl Capacity {
            /// All capacities.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the name in fault plans and in the report of a sweep.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// Returns the size on a broker with default settings.
            #[inline]
            #[must_use]
            pub const fn default_size(self) -> usize {
                match self {
                    $(Self::$name => $default,)+
                }
            }

            #[inline]
            pub(super) const fn smallest(self) -> Smallest {
                match self {
                    $(Self::$name => $smallest,)+
                }
            }
        }
    };
}

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

capacities! {
    // These follow `seedlog.memory.budget.bytes`.

    /// Partly received frames, and Produce requests that await their response.
    RequestMemory = 128 * MIB, Size(256 * KIB);
    /// Unsent responses to clients.
    ResponseMemory = 64 * MIB, Size(128 * KIB);
    /// What the recoveries and truncations of all logs have read.
    ReadMemory = 32 * MIB, Size(512 * KIB);
    /// The tails of all logs.
    TailMemory = 32 * MIB, Size(2 * KIB);
    /// Downloaded blocks of records.
    RemoteBlockCache = 24 * MIB, Size(128 * KIB);
    /// Downloaded indexes. One takes 256 KiB until it has arrived.
    RemoteIndexCache = 8 * MIB, Size(320 * KIB);

    // Reads of clients.

    /// Downloads that each of the two remote caches runs at once.
    RemoteDownloads = 16, Size(1);
    /// How many blocks the downloads may be ahead of a reader.
    RemoteReadAhead = 8, Size(1);
    /// Disk reads of share fetches at once.
    ShareDiskReads = 16, Size(1);
    /// The bytes of pending requests at which reading from a connection pauses.
    ConnectionBytes = 4 * MIB, Size(4 * KIB);
    /// The number of pending requests at which it pauses.
    ConnectionFrames = 64, Size(2);

    // Uploads.

    /// A block has the default `max.partition.fetch.bytes`, so that a fetch takes one.
    RemoteBlockBytes = MIB, Capped(KIB);
    /// Uploads at once.
    Uploads = 4, Capped(1);
    /// No upload reads on while the broker has this much in flight.
    PutBytes = 16 * MIB, Size(2 * KIB);
    /// The partitions of one request that proposes changes of remote logs.
    TieringProposals = 500, Capped(1);
    /// The requests at once of new leaders that search the store.
    AdoptionRequests = 4, Size(1);

    // Deletion with tiered storage.

    /// Checks of remote segments at once.
    Checks = 4, Capped(1);
    /// The reads of all checks. Each has up to one chunk.
    CheckReads = 6, Size(1);
    /// The reads of one check.
    ProofReads = 4, Size(1);
    /// Deletions of objects at once.
    SweepDeletes = 8, Size(1);
    /// Listing a large store takes days, so it yields to the other sweeps after this many keys per tick.
    SweepKeys = 100_000, Size(8);

    // Reads of a log.

    /// The newest batches of a log whose positions are known.
    TailIndexBatches = 1024, Size(2);
    /// One read of batch headers. Each fetch may have one in flight, as part of the fixed cost of its connection.
    HeaderReadBytes = 16 * KIB, Size(64);
    /// The ends of earlier fetches that a log remembers.
    ResumePoints = 32, Size(1);
    /// One disk read that returns bytes. Like the chunks below, it grows to hold a larger batch.
    FetchReadBytes = 8 * MIB, Size(2 * KIB);
    /// The entries per read of a search in an index file.
    IndexSearchEntries = 512, Size(1);
    /// One read of a search by timestamp.
    LookupChunkBytes = 256 * KIB, Size(KIB);
    /// One read of an index rebuild.
    RebuildChunkBytes = MIB, Size(KIB);

    // Opening and closing logs.

    /// Recoveries at once: enough for their fsyncs to overlap.
    Recoveries = 128, Capped(1);
    /// Those that no request needs. Half of all, so that a log that a request needs does not queue behind these.
    BackgroundRecoveries = 64, Capped(1);
    /// The reads at once that confirm the epochs and segments of one log.
    RecoveryReads = 16, Size(1);
    /// One read of a recovery, or of the journal's replay.
    RecoveryChunkBytes = MIB, Size(KIB);
    /// One read of a replay of the producer state.
    ProducerReplayBytes = MIB, Size(KIB);
    /// How many logs start to close in one turn.
    ClosingLogs = 512, Capped(1);

    // Durability.

    /// Two syncs may overlap, so that a write that just missed one need not wait for it to finish.
    Flushes = 2, Size(1);
    /// Logs per sync. Submitting and completing a sync each take one turn of the event loop.
    FlushLogs = 1024, Capped(1);
    /// Appends bypass the page cache once they are this far ahead of the rate that it takes.
    CachedBurstBytes = 32 * MIB, Size(256);
    /// Bounds the copying for one commit of the journal. A log that does not fit is fsynced in place.
    JournalRecordBytes = 4 * MIB, Size(KIB);
    /// A checkpoint fsyncs about this much at a time, because commits wait behind it in the device.
    JournalStepBytes = MIB, Size(4 * KIB);

    // The cleaner and the scrub.

    /// How many logs one turn checks.
    CleanerChecks = 64, Size(1);
    /// How many segments' largest timestamps one check reads.
    CleanerTimestampReads = 64, Size(2);
    /// The offset map, at 24 bytes per key. It follows `log.cleaner.dedupe.buffer.size`.
    CleanerMapBytes = 128 * MIB, Size(240);
    /// The largest read of a pass.
    CleanerChunkBytes = MIB, Size(KIB);
    /// The segments of one swap, which bound its file operations.
    CleanerGroupSegments = 64, Size(2);
    /// The output between two fsyncs. One fsync of a whole segment would stall those of producers.
    CleanerUnsyncedBytes = 512 * KIB, Capped(1);
    /// How many logs one turn of the scrub visits.
    ScrubLogs = 64, Size(1);
    /// The largest read of the scrub, which bounds the work of one turn.
    ScrubChunkBytes = 256 * KIB, Size(4 * KIB);

    // Requests.

    /// A request's appends per turn; the first to a partition also submits the creation of its files.
    ProduceAppends = 2048, Size(1);
    /// The codec work between two timeouts: a few milliseconds, in the unit of `Validator::take_work`.
    ProduceWork = 2 * MIB, Size(KIB);
    /// Each search by timestamp reads and decompresses a batch, so only this many start in one turn.
    TimestampSearches = 4, Size(1);
    /// Markers per request. The rest time out, and the coordinator retries them.
    Markers = 10_000, Size(2);
    /// How many partitions all fetch sessions may name together. Each takes a few hundred bytes, whether or not it exists.
    FetchSessionPartitions = 200_000, Size(2);
    /// The states of share partitions that are read at once. A request may name any group, so nothing else bounds them.
    ShareLoads = 2_000, Size(1);
    /// The dead-letter jobs that read or produce at once.
    DeadLetterJobs = 8, Size(1);
    /// Only a single letter exceeds this size. No further source batch is opened after this many decompressed bytes.
    DeadLetterBytes = 256 * KIB, Size(512);

    // Coordinators.

    /// The bytes that all shards together replay before other work gets a turn.
    ShardReplayBytes = 256 * KIB, Size(512);
    /// The timers, groups of a sweep or share partitions of deleted topics that all shards together handle in one turn.
    GroupWork = 256, Size(1);
    /// A heartbeat matches no further topic name with a regex after so many steps. The next one continues.
    RegexSteps = 4_000_000, Size(256);
    /// The timers of transactions that all shards together handle in one turn.
    TransactionTimers = 256, Size(1);
    /// A request with markers or verifications takes no further items above this estimated size.
    TransactionCallBytes = MIB, Size(64);
    /// The partitions of one request to a share coordinator.
    ShareCallPartitions = 500, Size(1);
    /// About the most state batches of such a request.
    ShareCallBatches = 50_000, Size(1);

    // Replication and metadata.

    /// The partitions of one AlterPartition request.
    AlteredPartitions = 1_000, Capped(1);
    /// The replicas of one report to the controller.
    ReportedReplicas = 1_000, Capped(1);
    /// One read of the backup of a tail that is about to be truncated.
    TailBackupBytes = MIB, Size(256);
    /// The partitions that the controller's queued work looks at in one turn.
    ControllerSlice = 1_000, Capped(1);
    /// The reassignments that the balancer starts, or tries to complete, in one turn. It also sizes the slices of a plan.
    BalancerSlice = 1_000, Size(1);
    /// One read of a replay of the metadata log.
    MetadataReplayBytes = MIB, Size(512);
    /// A Fetch or FetchSnapshot response of the quorum, as in Kafka.
    MetadataFetchBytes = 8 * MIB, Size(512);

    // Cluster links.

    /// One Fetch response of a source.
    MirrorResponseBytes = 8 * MIB, Size(2 * KIB);
    /// The calls at once while group offsets are committed.
    MirrorCommits = 32, Size(1);
    /// A commit must fit one batch of the offsets topic.
    MirrorCommitBytes = 256 * KIB, Size(100);
    /// Bounds the records of one request to the controller.
    MirrorProposals = 1_000, Size(1);
    /// The requests of a survey at once.
    SurveyRequests = 64, Size(1);
    /// The topics of one DescribeConfigs request of a survey.
    SurveyTopics = 200, Size(1);

    // Work on all partitions.

    /// The partitions that a periodic task, a change of a broker or the due timers handle in one turn.
    PartitionSlice = 256, Size(2);
}
