//! The causes that a verdict names, and their fixes.
//!
//! A fix here must hold for every client library, and follow from the requests. A cause inside the application or its store has none:
//! the run cannot see what the application does there already.

use super::{
    super::{args::BadInput, table::Incident},
    FaultReport,
};

/// Ordered from the most to the least specific. Those that differ only in their evidence share a name.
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
    IgnoredRejection,
    RestOfPoll,
    NoRewind,
    ReadUncommitted,
    UnfilteredAborts,
    SessionTimeout,
    PollInterval,
    TransactionTimeout,
    OffsetsOutside,
    Zombie,
    NoTransaction,
    Outbox,
    CommitAfterRevoke,
    Redelivery,
    LostState,
    LostResponse,
    UpstreamDuplicate,
    OrderAcrossPartitions,
    Order,
    OrderAfterRetry,
    OrderAfterResend,
    OrderDespiteIdempotence,
    OrderUnexplained,
    BadInput,
    FatalDuplicate,
    DroppedInBacklog,
    CrashOnBacklog,
    NotFetching,
    Stalled,
    Check,
    Unknown,
}

impl Cause {
    pub(super) fn of_bad_input(fault: &FaultReport) -> Self {
        if fault.entry.is(Incident::BadInput(BadInput::Duplicate)) {
            Self::FatalDuplicate
        } else {
            Self::BadInput
        }
    }

    /// Returns its name in reports, what the application does wrong, and the fix, which may be empty.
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
                "let the producer wait for all in-sync replicas (acks=all)",
            ],
            Self::Retry => [
                "retry-without-idempotence",
                "the producer sends a record again after a lost response, and the broker cannot recognize it",
                "make the producer idempotent",
            ],
            Self::OffsetReset => [
                "offset-reset",
                "a partition without a committed offset moved to a consumer that starts at the end",
                "let the consumer start at the earliest offset if its group has none",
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
                "",
            ],
            Self::Redelivery => [
                "redelivery",
                "the records were read again after a crash or a rebalance, and what their first handling had left behind made the second repeat or skip their effect",
                "",
            ],
            Self::LostState => [
                "lost-state",
                "an aggregate starts again from nothing after a restart or a rebalance",
                "",
            ],
            Self::LostResponse => [
                "lost-response",
                "the other system handled a request whose response was lost or late, and the application repeated it or gave up",
                "",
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
                "wait for the result of each send before the next poll or commit",
            ],
            Self::CommitAtShutdown => [
                "commit-at-shutdown",
                "after SIGTERM, the consumer commits records whose output is not written",
                "finish the records and wait for their sends before the last commit, and before closing the consumer",
            ],
            Self::DeliveryError => [
                "ignored-delivery-error",
                "a send failed or timed out, and the application went on without the record",
                "check the result of each send; on an error send it again, or exit without a commit",
            ],
            Self::IgnoredRejection => [
                "ignored-refusal",
                "a call was refused while the consumer had the record, and it committed the offset all the same",
                "check the result of each call; on an error repeat it, or exit without a commit",
            ],
            Self::RestOfPoll => [
                "skipped-after-error",
                "after a failed send, the consumer committed other records that it had fetched and never sent",
                "after an error, go back to the first unfinished record of every partition of the poll, or exit without a commit",
            ],
            Self::NoRewind => [
                "abort-without-rewind",
                "after an aborted transaction, the consumer goes on behind the aborted records",
                "go back to the committed offsets after an abort, or exit",
            ],
            Self::Order => [
                "order",
                "the application sends the records of a key in another order than it has read them",
                "hand the records of each key to the producer one after another, in the order of the input",
            ],
            Self::OrderAcrossPartitions => [
                "order",
                "the records of one key go to different partitions, between which there is no order",
                "send each record with the key of its input, and let that key choose the partition",
            ],
            Self::OrderAfterRetry => [
                "order",
                "a send failed, and a later one succeeded before the producer, which is not idempotent, had retried it",
                "make the producer idempotent",
            ],
            Self::OrderAfterResend => [
                "order",
                "a send was rejected, and the application sent that record again behind later ones of its key",
                "send a key's next record only after the previous one is acknowledged",
            ],
            Self::OrderDespiteIdempotence => [
                "order",
                "a send failed, and was repeated behind later ones although the producer is idempotent: either the application repeats it, or the client library has a bug",
                "",
            ],
            Self::OrderUnexplained => [
                "order",
                "the records of a key overtook each other, and no single process sent both",
                "",
            ],
            Self::FatalDuplicate => [
                "bad-input",
                "a record that is in the input twice stops the application, or takes other records with it",
                "treat the second record with an id as done, also if both are in one batch",
            ],
            Self::SessionTimeout => [
                "session-timeout",
                "a large batch keeps the consumer from sending heartbeats, so it loses its partitions before it can commit, and the same records come again",
                "send heartbeats during a batch, or take fewer records at a time",
            ],
            Self::PollInterval => [
                "poll-interval",
                "a large batch takes longer than the consumer allows between two polls, so it leaves its group before it can commit, and the same records come again",
                "take fewer records at a time, so that a batch ends well within that interval",
            ],
            Self::TransactionTimeout => [
                "transaction-timeout",
                "a large batch keeps its transaction open for too long, so the broker aborts it, and the same records come again",
                "put fewer records into one transaction, so that it ends well within that timeout",
            ],
            Self::CrashOnBacklog => [
                "crash-on-backlog",
                "the application exits whenever it gets a large backlog, and then gets the same records again",
                "",
            ],
            Self::DroppedInBacklog => [
                "dropped-in-backlog",
                "under a large backlog, the application commits records that it never sends",
                "",
            ],
            Self::UnfilteredAborts => [
                "read-uncommitted",
                "the consumer asks for read_committed, but its client library does not skip the records of aborted transactions",
                "",
            ],
            Self::ReadUncommitted => [
                "read-uncommitted",
                "the consumer reads the records of aborted transactions",
                "give the consumer the isolation level read_committed",
            ],
            Self::OffsetsOutside => [
                "offsets-outside-transaction",
                "the output and the offsets are committed separately",
                "send the offsets to the transaction, and let the consumer commit none",
            ],
            Self::Zombie => [
                "zombie",
                "transactions commit offsets without the group generation, so an evicted member is not fenced",
                "use one transactional id for each input partition, so that its next owner fences the last",
            ],
            Self::NoTransaction => [
                "no-transaction",
                "the output is not transactional, so input that is read again is written again",
                "give the producer a transactional id, and commit the offsets in its transactions",
            ],
            Self::NotFetching => [
                "not-fetching",
                "a member keeps its partitions with heartbeats, but has paused them or no longer polls",
                "",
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
