//! The interface to the object store of tiered storage, and the formats of its objects.
//!
//! A driver gets each [`StoreRequest`] as an [`Effect::Store`](crate::broker::Effect::Store), and completes it exactly once, if
//! only with a timeout. It never retries. Requests may run in any order, and one that failed may
//! still take effect at any later time.

pub(crate) mod cache;
pub(crate) mod chain;
pub(crate) mod format;
pub(crate) mod keys;
mod store;
#[cfg(test)]
pub(crate) mod tests;

use std::ops::Range;

use bytes::Bytes;

pub use self::store::StoreStatus;
pub(crate) use self::store::{PRODUCERS_LOST, Store};
#[doc(inline)]
pub use crate::protocol::private::RemoteLogStatus;

/// An operation on the store. Keys are relative to its URL, and consist of ASCII letters, digits and `/._-`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreOp {
    /// Creates or replaces an object, atomically and durably.
    Put {
        /// The object.
        key: String,
        /// Its content, in order.
        parts: Vec<Bytes>,
    },
    /// Reads from an object. The result is shorter than the range if the object ends within it.
    Get {
        /// The object.
        key: String,
        /// The positions to read; not empty.
        range: Range<u64>,
    },
    /// Deletes an object, and succeeds if there is none.
    Delete {
        /// The object.
        key: String,
    },
    /// Lists a page of keys in byte order, each followed by a line feed. Only the page after the last key is empty.
    List {
        /// The start of all keys to list; it ends with a slash.
        prefix: String,
        /// The last key of the previous page, or empty.
        after: String,
    },
    /// Copies an object, atomically and durably.
    Copy {
        /// The source.
        from: String,
        /// The new object.
        to: String,
    },
}

impl StoreOp {
    /// Returns the name of the operation, and its key, prefix or source.
    #[must_use]
    pub fn describe(&self) -> (&'static str, &str) {
        match self {
            Self::Put { key, .. } => ("PUT", key),
            Self::Get { key, .. } => ("GET", key),
            Self::Delete { key } => ("DELETE", key),
            Self::List { prefix, .. } => ("LIST", prefix),
            Self::Copy { from, .. } => ("COPY", from),
        }
    }
}

/// An operation, and the id for its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreRequest {
    /// Unique within a broker's process.
    pub id: u64,
    /// The operation.
    pub op: StoreOp,
}

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store is reachable, and has no such object.
    #[error("the object does not exist")]
    Missing,
    /// Any other failure. The text is logged, so it must not contain credentials.
    #[error("{0}")]
    Failed(String),
}

/// The bytes of a `Get` or a `List`, which are empty for other operations.
pub type StoreResult = Result<Bytes, StoreError>;
