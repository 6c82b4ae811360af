//! Words a fix in the terms of the application's client library.

use std::collections::BTreeSet;

use super::{Cause, Finding, Symptom};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Library {
    Java,
    Streams,
    Librdkafka,
    FranzGo,
    Sarama,
    KafkaGo,
    KafkaJs,
    KafkaPython,
    Aiokafka,
}

impl Library {
    /// Takes a software name from ApiVersions, or a client id: some libraries show only in their default one.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let names = [
            ("-StreamThread-", Self::Streams),
            ("apache-kafka-java", Self::Java),
            ("rdkafka", Self::Librdkafka),
            ("confluent-kafka-", Self::Librdkafka),
            ("sarama", Self::Sarama),
            ("segmentio/kafka-go", Self::KafkaGo),
            ("kafkajs", Self::KafkaJs),
            ("kafka-python", Self::KafkaPython),
            ("aiokafka", Self::Aiokafka),
        ];
        let known = names.into_iter().find(|(part, _)| name.contains(part));
        known
            .map(|it| it.1)
            .or_else(|| (name == "kgo").then_some(Self::FranzGo))
    }

    /// Returns whether one of an application's libraries has a trait. An unknown one may.
    pub(crate) fn any_may(libraries: &BTreeSet<Self>, has: fn(Self) -> bool) -> bool {
        libraries.is_empty() || libraries.iter().copied().any(has)
    }

    /// Whether its heartbeats wait while the application works.
    pub(crate) const fn shares_its_thread(self) -> bool {
        matches!(self, Self::KafkaJs | Self::Aiokafka)
    }

    /// Whether it leaves its group if the application does not poll within the rebalance timeout.
    pub(crate) const fn limits_its_polls(self) -> bool {
        matches!(
            self,
            Self::Java | Self::Streams | Self::Librdkafka | Self::KafkaPython
        )
    }

    #[expect(clippy::too_many_lines, reason = "one table")]
    const fn fix(self, cause: Cause) -> Option<&'static str> {
        use Cause::{
            Acks, CommitBeforeOutput, NoTransaction, OffsetReset, OffsetsOutside, OrderAfterRetry,
            PollInterval, ReadUncommitted, Retry, SessionTimeout, UnfilteredAborts, Zombie,
        };
        Some(match (self, cause) {
            (_, OrderAfterRetry) => return self.fix(Retry),
            (Self::Streams, NoTransaction | ReadUncommitted) => {
                "set processing.guarantee=exactly_once_v2"
            }
            (Self::Java | Self::Streams | Self::Librdkafka, Acks) => "set acks=all",
            (Self::Java | Self::Streams | Self::Librdkafka, Retry) => "set enable.idempotence=true",
            (Self::Java | Self::Streams | Self::Librdkafka, OffsetReset) => {
                "set auto.offset.reset=earliest"
            }
            (Self::Java | Self::Librdkafka, ReadUncommitted) => {
                "set isolation.level=read_committed"
            }
            (Self::Java | Self::Librdkafka, Zombie) => {
                "pass the consumer's current group metadata with the transaction's offsets"
            }
            (Self::Java | Self::Streams, PollInterval) => {
                "lower max.poll.records, or raise max.poll.interval.ms"
            }
            (Self::Librdkafka, PollInterval) => {
                "take fewer records between two polls, or raise max.poll.interval.ms"
            }
            (Self::Java, CommitBeforeOutput) => {
                "wait for the future of each send before the commit or the next poll; in Spring, before the listener returns or acknowledges"
            }
            (Self::Librdkafka, CommitBeforeOutput) => {
                "commit or store an offset only after its delivery report; with automatic commits, that needs enable.auto.offset.store=false"
            }
            (Self::FranzGo, Acks) => "use kgo.RequiredAcks(kgo.AllISRAcks())",
            (Self::FranzGo, Retry) => "remove kgo.DisableIdempotentWrite()",
            (Self::FranzGo, OffsetReset) => "use kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())",
            (Self::FranzGo, ReadUncommitted) => "use kgo.FetchIsolationLevel(kgo.ReadCommitted())",
            (Self::FranzGo, CommitBeforeOutput) => {
                "check ProduceSync, or the promise of each Produce, before the commit or the next poll"
            }
            (Self::FranzGo, NoTransaction | OffsetsOutside | Zombie) => {
                "consume and produce with kgo.NewGroupTransactSession"
            }
            (Self::Sarama, Acks) => "set Producer.RequiredAcks = WaitForAll",
            (Self::Sarama, Retry) => "set Producer.Idempotent = true",
            (Self::Sarama, OffsetReset) => "set Consumer.Offsets.Initial = OffsetOldest",
            (Self::Sarama, ReadUncommitted) => "set Consumer.IsolationLevel = ReadCommitted",
            (Self::Sarama, CommitBeforeOutput) => {
                "call MarkMessage only after the producer has reported success"
            }
            (Self::KafkaGo, Acks) => "set RequiredAcks: RequireAll in the Writer",
            (Self::KafkaGo, Retry | NoTransaction) => {
                "kafka-go's Writer has neither idempotence nor transactions: use another client, or --expect at-least-once"
            }
            (Self::KafkaGo, OffsetReset) => "set StartOffset: FirstOffset in the ReaderConfig",
            (Self::KafkaGo, ReadUncommitted | UnfilteredAborts) => {
                "use a client that skips aborted records"
            }
            (Self::KafkaGo, CommitBeforeOutput) => {
                "read with FetchMessage, and call CommitMessages after WriteMessages has succeeded without Async"
            }
            (Self::KafkaJs, Acks) => "send with acks: -1",
            (Self::KafkaJs, Retry) => "create the producer with idempotent: true",
            (Self::KafkaJs, OffsetReset) => "subscribe with fromBeginning: true",
            (Self::KafkaJs, ReadUncommitted) => "remove readUncommitted: true",
            (Self::KafkaJs, CommitBeforeOutput) => {
                "await each send before the handler returns or resolves the offset"
            }
            (Self::KafkaJs, SessionTimeout) => {
                "await heartbeat() after each message of eachBatch, or use eachMessage"
            }
            (Self::KafkaPython | Self::Aiokafka, Acks) => "set acks='all'",
            (Self::KafkaPython | Self::Aiokafka, Retry) => "set enable_idempotence=True",
            (Self::KafkaPython | Self::Aiokafka, OffsetReset) => "set auto_offset_reset='earliest'",
            (Self::KafkaPython | Self::Aiokafka, ReadUncommitted) => {
                "set isolation_level='read_committed'"
            }
            (Self::KafkaPython, PollInterval) => {
                "lower max_poll_records, or raise max_poll_interval_ms"
            }
            (Self::Aiokafka, SessionTimeout) => {
                "move blocking work off the event loop, or pass max_records to getmany"
            }
            _ => return None,
        })
    }
}

impl Finding {
    /// Returns the name of its cause, what the application does wrong, and the fix, which may be empty.
    pub(crate) fn describe(&self, libraries: &BTreeSet<Library>) -> [&'static str; 3] {
        let [name, mut explanation, mut fix] = self.cause.describe();
        match (self.cause, self.symptom) {
            (_, Symptom::Check(Some(Cause::CommitBeforeOutput))) => {
                explanation =
                    "the printed ids were passed just before a crash, and never read again";
                fix = "commit or store an offset only after the record's effect is stored";
            }
            (_, Symptom::Check(Some(likely))) => [_, explanation, fix] = likely.describe(),
            (_, Symptom::Check(None)) => [.., fix] = Cause::Unknown.describe(),
            (Cause::Unknown, Symptom::Repeated) => {
                fix = "follow the example record: find what writes it again, or pass --expect at-least-once if that is allowed";
            }
            (
                Cause::Unknown,
                Symptom::Missing {
                    is_throughout: true,
                },
            ) => {
                fix = "ids are missing throughout the run; if the application filters, name its output with --topic and judge it with --check";
            }
            // With several libraries, the requests do not show which one is to blame.
            (cause, _) => {
                if let [library] | [Library::Java, library @ Library::Streams] =
                    Vec::from_iter(libraries.iter().copied())[..]
                {
                    fix = library.fix(cause).unwrap_or(fix);
                }
            }
        }
        [name, explanation, fix]
    }

    /// Returns the report's line for a fix. Without a known cause, that is only a way to look further.
    pub(crate) fn advice_line(&self, fix: &str) -> Option<String> {
        let is_known =
            self.cause < Cause::Stalled || matches!(self.symptom, Symptom::Check(Some(_)));
        let label = if is_known { "fix:" } else { "next:" };
        (!fix.is_empty()).then(|| format!("{label:8}{fix}"))
    }
}
