//! What `kafka-console-producer` does differently: its options, and its report of each record that fails.

use std::collections::BTreeMap;

use seedlog_core::{
    client::{ApiError, DeliveryReport, Failure, Outcome, ProduceRecord, ProducerConfig},
    ids::TopicName,
};

use super::LineReader;
use crate::{client_options::ClientOptions, java, output::print_note};

/// The options of `kafka-console-producer`. They replace the flags of `seedlog produce`.
#[derive(Debug)]
pub struct ConsoleProducer {
    pub client: ClientOptions,
    pub config: ProducerConfig,
    pub is_idempotent: bool,
    pub reader: LineReader,
    /// The number of partitions that get records in turn, whatever their keys.
    pub round_robin: Option<u64>,
    /// Waits for each record's response, and stops at the first failure.
    pub is_sync: bool,
}

/// The sizes of a record's key and value.
type Sizes = [Option<usize>; 2];

/// Prints the lines of Kafka's log for a failed record. Kafka's tool exits with status 0, so scripts search for them.
pub(super) struct FailureLog {
    topic: TopicName,
    max_block_ms: u64,
    pending: BTreeMap<u64, Sizes>,
}

impl FailureLog {
    pub(super) const fn new(topic: TopicName, max_block_ms: u64) -> Self {
        Self {
            topic,
            max_block_ms,
            pending: BTreeMap::new(),
        }
    }

    pub(super) fn on_record(&mut self, record: &ProduceRecord) {
        let sizes = [&record.key, &record.value].map(|it| it.as_ref().map(|it| it.len()));
        self.pending.insert(record.token, sizes);
    }

    /// `line_bytes` stands for the value if the line was too long to be parsed.
    pub(super) fn on_too_large(&mut self, token: u64, line_bytes: usize, max: usize) {
        let sizes = self
            .pending
            .remove(&token)
            .unwrap_or([None, Some(line_bytes)]);
        let cause = format!(
            "RecordTooLargeException: The message is larger than {max}, which is the value of the max.request.size or \
             buffer.memory configuration."
        );
        self.print(sizes, &format!("{}{cause}", java::ERRORS));
    }

    pub(super) fn on_report(&mut self, report: &DeliveryReport) {
        let cause = match report.outcome {
            Outcome::Failed(failure) | Outcome::Unknown(failure) => {
                Some(self.exception(failure, report))
            }
            Outcome::Delivered { .. } | Outcome::Unacknowledged => None,
        };
        for record in &report.records {
            if let Some((sizes, cause)) = self.pending.remove(&record.token).zip(cause.as_ref()) {
                self.print(sizes, cause);
            }
        }
    }

    fn exception(&self, failure: Failure, report: &DeliveryReport) -> String {
        let (topic, errors) = (&self.topic, java::ERRORS);
        match failure {
            Failure::NoSuchPartition(code) if code.is_retriable() || !code.is_error() => format!(
                "{errors}TimeoutException: Topic {topic} not present in metadata after {} ms.",
                self.max_block_ms
            ),
            Failure::Rejected(code) | Failure::NoSuchPartition(code) => {
                let mut error = ApiError::from(code);
                error.message = report.message.as_deref().map(str::to_owned);
                java::exception(&error)
            }
            Failure::TimedOut(_) => format!("{errors}TimeoutException: {failure}"),
            _ => format!("{errors}NetworkException: {failure}"),
        }
    }

    fn print(&self, sizes: Sizes, cause: &str) {
        let [key, value] = sizes.map(|it| java::or_null(it.map(|size| format!("{size} bytes"))));
        print_note(format_args!(
            "ERROR Error when sending message to topic {} with key: {key}, value: {value} with error:",
            self.topic
        ));
        print_note(cause);
    }
}
