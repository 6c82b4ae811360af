//! The causes that a verdict names, and their fixes.

/// Ordered from the most to the least specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum Cause {
    Broker,
    Acks,
    Retry,
    OffsetReset,
    CommitBeforeOutput,
    AcceptBeforeOutput,
    CommitAtShutdown,
    DeliveryError,
    NoRewind,
    ReadUncommitted,
    OffsetsOutside,
    Zombie,
    NoTransaction,
    Order,
    Stalled,
    Check,
    Unknown,
}

impl Cause {
    /// Returns whether output that is only late can look like this.
    pub(in super::super) const fn may_be_delay(self) -> bool {
        matches!(
            self,
            Self::CommitBeforeOutput | Self::AcceptBeforeOutput | Self::Unknown
        )
    }

    /// Returns its name in reports, what the application does wrong, and the fix.
    #[expect(clippy::too_many_lines, reason = "one table")]
    pub(in super::super) const fn describe(self) -> [&'static str; 3] {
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
            Self::CommitBeforeOutput => [
                "commit-before-output",
                "the consumer commits an offset before the record's output is acknowledged",
                "set enable.auto.commit=false, and commit after flushing the producer and checking its results",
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
                "a send failed, and the application went on without the record",
                "check the result of each send; on an error send it again, or exit without a commit",
            ],
            Self::NoRewind => [
                "abort-without-rewind",
                "after an aborted transaction, the consumer goes on behind the aborted records",
                "seek to the committed offsets after an abort, or exit",
            ],
            Self::Order => [
                "order",
                "the records of a key overtake each other, or go to different partitions",
                "process each key on one thread, keep the key, and set enable.idempotence=true",
            ],
            Self::ReadUncommitted => [
                "read-uncommitted",
                "the consumer reads the records of aborted transactions",
                "set isolation.level=read_committed",
            ],
            Self::OffsetsOutside => [
                "offsets-outside-transaction",
                "the output and the offsets are committed separately",
                "set enable.auto.commit=false, and commit offsets only with sendOffsetsToTransaction",
            ],
            Self::Zombie => [
                "zombie",
                "transactions commit offsets without the group generation, so an evicted member is not fenced",
                "pass the consumer's current groupMetadata() to sendOffsetsToTransaction",
            ],
            Self::NoTransaction => [
                "no-transaction",
                "the output is not transactional, so input that is read again is written again",
                "set transactional.id and commit offsets in the transaction; in Kafka Streams, processing.guarantee=exactly_once_v2",
            ],
            Self::Stalled => [
                "stalled",
                "the application hangs, crashes or is very slow",
                "read its output; raise --timeout if it is only slow, or --skip the fault to test the others",
            ],
            Self::Check => [
                "check",
                "see the output of --check",
                "compare that output with the faults",
            ],
            Self::Unknown => [
                "unknown",
                "the requests show none of the known mistakes",
                "follow the example record; --expect with --output needs every input id there, so judge a filter with --check",
            ],
        }
    }
}
