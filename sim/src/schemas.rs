//! The clients of the schema registry, and their history.

use seedlog_core::{
    ids::{TopicName, TopicPartition},
    registry::{Command, Outcome, Reply, TOPIC},
};

/// How a scenario gets its `_schemas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemasTopic {
    /// Not compacted, so that the replica checkers can compare it batch by batch.
    Uncompacted,
    /// Compacted within seconds, tombstones included.
    Compacted,
    /// The brokers create it on first use.
    Automatic,
}

/// What a client did or saw. It has one command in flight at a time.
#[derive(Clone, Debug)]
pub(crate) enum SchemaObservation {
    Sent(Command),
    /// The definite outcome of the client's last command.
    Received(Outcome),
    /// Why a command has no definite outcome; this only explains a finding.
    Unknown(String),
    /// The final read is complete.
    Final,
}

impl SchemaObservation {
    /// Returns a line of the trace, without digests.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Sent(Command::Register(new)) => {
                format!("registers {} under {}", new.content.text, new.subject)
            }
            Self::Received(Ok(Reply::Subject(subject))) => {
                let versions: Vec<_> = subject
                    .versions
                    .iter()
                    .map(|it| (it.number, it.id, it.is_deleted))
                    .collect();
                format!(
                    "subject {:?} is {:?} with (version, id, deleted) {versions:?}",
                    subject.name,
                    subject.compatibility()
                )
            }
            other => format!("schema registry: {other:?}"),
        }
    }
}

pub(crate) fn partition() -> TopicPartition {
    TopicPartition {
        topic: TopicName::new(TOPIC),
        partition: 0,
    }
}
