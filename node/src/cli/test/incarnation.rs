//! Tracks the requests and connections of an instance's current process.

use seedlog_core::sorted::SortedSet;
use std::{sync::Arc, time::Duration};

#[derive(Clone, Debug, Default)]
pub(super) struct Incarnation {
    /// Earlier requests are those of its predecessor.
    pub(super) since: Duration,
    /// Each of its open connections holds a clone.
    pub(super) connections: Arc<()>,
    pub(super) groups: SortedSet<String>,
    pub(super) members: SortedSet<Member>,
    /// Its last request, apart from those that a client library sends in the background.
    pub(super) last_request: Option<(Duration, &'static str)>,
    /// Its last fetch or successful heartbeat: a member without partitions has only the latter.
    pub(super) last_poll: Option<Duration>,
    /// The groups in which it waits for the other members.
    pub(super) joining: SortedSet<String>,
    /// When it last sent records or offsets, and how often it has.
    pub(super) last_output: Duration,
    pub(super) outputs: usize,
}

/// A member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    pub(super) group: String,
    pub(super) id: String,
    pub(super) is_static: bool,
}
