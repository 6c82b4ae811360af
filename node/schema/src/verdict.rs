//! Why a schema, a change or a record is rejected.

use std::fmt::Display;

/// An invalid schema or record, or an exceeded limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
}

impl Error {
    pub(crate) fn new(message: impl Display) -> Self {
        Self {
            message: shortened(message),
        }
    }
}

/// One reason why a reader's schema cannot read a writer's records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule} at {path}: {description}")]
#[non_exhaustive]
pub struct Incompatibility {
    /// Confluent's name of the rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The position in the schema.
    pub path: String,
    /// Names the field and the change.
    pub description: String,
}

impl Incompatibility {
    /// The most that one comparison reports.
    pub(crate) const COUNT_MAX: usize = 100;

    pub(crate) fn new(rule: &'static str, path: impl Display, description: impl Display) -> Self {
        Self {
            rule,
            path: shortened(path),
            description: shortened(description),
        }
    }
}

/// Messages quote the user's text, which can be as long as the schema.
fn shortened(text: impl Display) -> String {
    text.to_string().chars().take(1_000).collect()
}
