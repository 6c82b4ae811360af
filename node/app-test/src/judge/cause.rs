//! The causes that a verdict names, and their fixes.

/// Ordered from the most to the least specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Broker,
    Acks,
    Retry,
    OffsetReset,
    NoOffsets,
    CommitBeforeOutput,
    CommitPastUnfinished,
    AcceptBeforeOutput,
    CommitAtShutdown,
    DeliveryError,
    IgnoredRefusal,
    RestOfPoll,
    NoRewind,
    ReadUncommitted,
    OffsetsOutside,
    Zombie,
    NoTransaction,
    Outbox,
    CommitAfterRevoke,
    Redelivery,
    LostState,
    LostResponse,
    UpstreamDuplicate,
    Order,
    BadInput,
    NotFetching,
    Stalled,
    Check,
    Unknown,
}

impl Cause {
    /// Returns its name in reports, what the application does wrong, and the fix.
    #[expect(clippy::too_many_lines, reason = "one table")]
    pub(super) const fn describe(self) -> [&'static str; 3] {
        match self {
            Self::Broker => [
                "broker",
                "the cluster lost a write that it acknowledged with acks=all",
                "check the topic's replication factor and min.insync.replicas; with 3 and 2, report a bug in Seedlog",
            ],
            Self::Acks => [
                "acks",
                "the producer does not wait for replication, so a failover loses its writes",
                "set acks=all",
            ],
            Self::Retry => [
                "retry-without-idempotence",
                "the producer sends a record again after a lost response, and the broker cannot recognize it",
                "set enable.idempotence=true",
            ],
            Self::OffsetReset => [
                "offset-reset",
                "a partition without a committed offset moved to a consumer that starts at the end",
                "set auto.offset.reset=earliest",
            ],
            Self::NoOffsets => [
                "no-committed-offset",
                "the consumer has committed no offset, and starts again at the end of the log",
                "give it a group that commits, or store its offsets with its results and seek to them",
            ],
            Self::CommitBeforeOutput => [
                "commit-before-output",
                "the consumer commits an offset before the record's output is acknowledged",
                "wait for the result of each send before the offset can be committed, also by an automatic commit",
            ],
            Self::CommitPastUnfinished => [
                "commit-past-unfinished",
                "records finish out of order, and the commit of a later one passes an unfinished one",
                "commit only up to the first unfinished record of each partition",
            ],
            Self::CommitAfterRevoke => [
                "commit-after-revoke",
                "in a rebalance, the consumer drops the records of a revoked partition, and still commits them",
                "when a partition is revoked, finish its records, or discard their offsets with them",
            ],
            Self::Outbox => [
                "outbox",
                "records pass through a store, and one whose send failed was never sent again",
                "mark an entry as sent only after its acknowledgement, and let claims expire",
            ],
            Self::Redelivery => [
                "redelivery",
                "the records were read again after a crash or a rebalance, and their first handling had left state behind",
                "store a record's effect and its id in one transaction, and skip known ids; state in memory must rewind with the offsets",
            ],
            Self::LostState => [
                "lost-state",
                "an aggregate starts again from nothing after a restart or a rebalance",
                "store the state with the offsets, or rebuild it from the output when a partition is assigned",
            ],
            Self::LostResponse => [
                "lost-response",
                "the other system handled a request whose response was lost or late, and the application repeated it or gave up",
                "retry with an idempotency key, such as the record's id",
            ],
            Self::UpstreamDuplicate => [
                "upstream-duplicate",
                "a record that is in the input twice takes effect twice",
                "skip records whose id was processed before; if duplicates may pass, leave them out of --bad-input",
            ],
            Self::BadInput => [
                "bad-input",
                "a bad record stops the application, or takes good records with it",
                "catch the error of each record alone, and skip that record or send it to a dead-letter topic",
            ],
            Self::AcceptBeforeOutput => [
                "accept-before-output",
                "the share consumer accepts a record before its output is acknowledged",
                "flush the producer and check its results before the next poll or commit",
            ],
            Self::CommitAtShutdown => [
                "commit-at-shutdown",
                "after SIGTERM, the consumer commits records whose output is not written",
                "finish the records and flush the producer before the last commit, and before closing the consumer",
            ],
            Self::DeliveryError => [
                "ignored-delivery-error",
                "a send failed or timed out, and the application went on without the record",
                "check the result of each send; on an error send it again, or exit without a commit",
            ],
            Self::IgnoredRefusal => [
                "ignored-refusal",
                "a call was refused while the consumer had the record, and it committed the offset all the same",
                "check the result of each call; on an error repeat it, or exit without a commit",
            ],
            Self::RestOfPoll => [
                "skipped-after-error",
                "after a failed send, the consumer committed other records that it had fetched and never sent",
                "after an error, seek every partition of the poll back to its first unfinished record, or exit without a commit",
            ],
            Self::NoRewind => [
                "abort-without-rewind",
                "after an aborted transaction, the consumer goes on behind the aborted records",
                "seek to the committed offsets after an abort, or exit",
            ],
            Self::Order => [
                "order",
                "the records of a key overtake each other, or go to different partitions",
                "process each key on one thread, keep the key, and use an idempotent producer",
            ],
            Self::ReadUncommitted => [
                "read-uncommitted",
                "the consumer reads the records of aborted transactions",
                "set isolation.level=read_committed",
            ],
            Self::OffsetsOutside => [
                "offsets-outside-transaction",
                "the output and the offsets are committed separately",
                "send the offsets to the transaction, and let the consumer commit none",
            ],
            Self::Zombie => [
                "zombie",
                "transactions commit offsets without the group generation, so an evicted member is not fenced",
                "pass the consumer's current group metadata with the transaction's offsets",
            ],
            Self::NoTransaction => [
                "no-transaction",
                "the output is not transactional, so input that is read again is written again",
                "give the producer a transactional id, and commit the offsets in its transactions",
            ],
            Self::NotFetching => [
                "not-fetching",
                "a member keeps its partitions with heartbeats, but has paused them or no longer polls",
                "resume paused partitions on every path, after a rebalance too; exit if the poll loop ends or blocks",
            ],
            Self::Stalled => [
                "stalled",
                "the application hangs, crashes or is very slow",
                "read its output; raise --timeout if it is only slow, or --skip the fault to test the others",
            ],
            Self::Check => [
                "check",
                "see the output of --check",
                "compare that output with the faults; a check that prints ids gets the history of one, and time for late ones",
            ],
            Self::Unknown => [
                "unknown",
                "the requests show none of the known mistakes",
                "follow the example record; --shrink looks for the fault that causes it",
            ],
        }
    }
}
