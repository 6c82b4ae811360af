//! The inputs and outputs of the fetch session cache.

use crate::ids::{ConnectionId, Offset};

/// The session fields of a Fetch request. `K` identifies a partition, and `W` holds its fetch parameters.
#[derive(Clone, Debug)]
pub(crate) struct SessionRequest<K, W> {
    /// The request's connection.
    pub(crate) reader: ConnectionId,
    /// The session, or 0.
    pub(crate) session_id: i32,
    /// The session epoch: 0 opens a session, -1 uses none.
    pub(crate) session_epoch: i32,
    /// Whether the sender is a follower. Follower sessions are evicted last.
    pub(crate) is_follower: bool,
    /// Whether topics are identified by id (from version 13). This is fixed for a session.
    pub(crate) by_topic_id: bool,
    /// The partitions to add or update, in request order.
    pub(crate) wanted: Vec<(K, W)>,
    /// The partitions to remove from the session.
    pub(crate) forgotten: Vec<K>,
}

/// Why an incremental fetch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionError {
    /// FETCH_SESSION_ID_NOT_FOUND.
    #[error("there is no such fetch session")]
    NotFound,
    /// INVALID_FETCH_SESSION_EPOCH.
    #[error("invalid fetch session epoch")]
    InvalidEpoch,
    /// FETCH_SESSION_TOPIC_ID_ERROR.
    #[error("the fetch session mixes topic names and topic ids")]
    TopicId,
}

/// How a request is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FetchContext<K, W> {
    /// Reads all requested partitions, without a session.
    Sessionless(Vec<(K, W)>),
    /// Reads all requested partitions, and creates a session if the cache has room.
    Full {
        /// The request's connection.
        reader: ConnectionId,
        /// The requested partitions.
        wanted: Vec<(K, W)>,
        /// Whether the sender is a follower.
        is_follower: bool,
        /// Whether topics are named by id.
        by_topic_id: bool,
    },
    /// Reads the session's partitions that may have changed.
    Incremental {
        /// The id of the existing session.
        session_id: i32,
    },
}

/// The parts of a partition's read result that its session needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPartition {
    /// The high watermark in the response, -1 with an error.
    pub(crate) high_watermark: Offset,
    /// The log start offset in the response, -1 with an error.
    pub(crate) log_start: Offset,
    /// Whether there are records.
    pub(crate) has_records: bool,
    /// Whether records did not fit in the response, or the partition has changed since the read.
    pub(crate) has_more: bool,
    /// Whether the response must include the partition: it has an error, a diverging epoch or a preferred replica.
    pub(crate) is_telling: bool,
}

/// The session's part of a Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SessionResponse {
    /// The session id for the response, or 0.
    pub(crate) session_id: i32,
    /// For each partition read, whether the response includes it.
    pub(crate) included: Vec<bool>,
}
