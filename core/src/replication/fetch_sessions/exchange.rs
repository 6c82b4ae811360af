//! What a request says to its session, and what the session says to the answer.

use crate::ids::{ConnectionId, Offset};

/// What a Fetch request says of sessions; `K` names a partition as the request does, `W` is what is wanted of it.
#[derive(Clone, Debug)]
pub struct SessionRequest<K, W> {
    /// The connection that it came over.
    pub reader: ConnectionId,
    /// The session, or 0.
    pub session_id: i32,
    /// Its epoch.
    pub session_epoch: i32,
    /// Whether a follower asks: its sessions are evicted last.
    pub is_follower: bool,
    /// Whether topics are named by id, from version 13; a session keeps to one way.
    pub by_topic_id: bool,
    /// What to read, in the order of the request.
    pub wanted: Vec<(K, W)>,
    /// What to drop.
    pub forgotten: Vec<K>,
}

/// Why a request cannot go on with its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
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
pub enum FetchContext<K, W> {
    /// All that the request names, and nothing is remembered.
    Sessionless(Vec<(K, W)>),
    /// All that the request names; a session begins if there is a place for it.
    Full {
        /// The connection that it came over.
        reader: ConnectionId,
        /// What the request names.
        wanted: Vec<(K, W)>,
        /// Whether a follower asks.
        is_follower: bool,
        /// Whether topics are named by id.
        by_topic_id: bool,
    },
    /// What is due of a session.
    Incremental {
        /// The session.
        session_id: i32,
    },
}

/// What was read of one partition, as far as a session has to know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPartition {
    /// The high watermark of the answer, -1 with an error.
    pub high_watermark: Offset,
    /// The log start of the answer, -1 with an error.
    pub log_start: Offset,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether there is more by now than was read: records that the answer has no room for, or news that came meanwhile.
    pub has_more: bool,
    /// Whether there is anything that the reader must see in any case: an error, a diverging epoch, a preferred replica.
    pub is_telling: bool,
}

/// How an answer ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionAnswer {
    /// The session to name in the answer, or 0.
    pub session_id: i32,
    /// Of each partition that was read, whether the answer contains it.
    pub included: Vec<bool>,
}
