//! Tracks the requests and connections of an instance's current process.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

#[derive(Clone, Debug, Default)]
pub(crate) struct Incarnation {
    /// Earlier requests are those of its predecessor.
    pub(crate) since: Duration,
    /// Each of its open connections holds a clone.
    pub(crate) connections: Arc<()>,
    pub(crate) groups: BTreeSet<String>,
    pub(crate) members: BTreeSet<Member>,
    /// Its last request, apart from those that a client library sends in the background.
    pub(crate) last_request: Option<(Duration, &'static str)>,
    /// Its last fetch or successful heartbeat: a member without partitions has only the latter.
    pub(crate) last_poll: Option<Duration>,
    /// The groups in which it waits for the other members.
    pub(crate) joining: BTreeSet<String>,
    /// When it last sent records or offsets, and how often it has.
    pub(crate) last_output: Duration,
    pub(crate) outputs: usize,
    /// When it joined its group, and when it last renewed a classic session there.
    pub(crate) joined: Option<Duration>,
    pub(crate) last_contact: Option<Duration>,
    /// The first request of its open transaction.
    pub(crate) transaction_since: Option<Duration>,
}

/// A member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) group: String,
    pub(crate) id: String,
    pub(crate) is_static: bool,
}
