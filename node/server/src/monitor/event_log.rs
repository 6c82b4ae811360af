//! Limits the log lines of events that come in bursts, such as one per partition of a failed broker.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

use seedlog_core::{
    event::{Event, MetadataChange},
    time::Instant,
};

/// Each kind logs this many lines per window.
const LINES_MAX: u64 = 20;
const WINDOW_MS: u64 = 5_000;

/// A class of events that are counted and summarised together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    BrokerFenced,
    LeaderChanged,
    PartitionOffline,
    IsrShrunk,
    IsrExpanded,
    IsrProposal,
    TopicChanged,
    BrokerConfigChanged,
    GroupRebalance,
    GroupAssigned,
    GroupWarning,
    ConnectionClosed,
    RequestDenied,
    AuthenticationFailed,
    WriteRejected,
}

impl Kind {
    /// The names in metrics and logs, in the order of the variants.
    pub(super) const NAMES: &[&str] = &[
        "broker_fenced",
        "leader_changed",
        "partition_offline",
        "isr_shrunk",
        "isr_expanded",
        "isr_proposal",
        "topic_changed",
        "broker_config_changed",
        "group_rebalance",
        "group_assigned",
        "group_warning",
        "connection_closed",
        "request_denied",
        "authentication_failed",
        "write_rejected",
    ];
}

/// Returns `None` for events that are always logged.
pub(super) fn kind(event: &Event) -> Option<Kind> {
    Some(match event {
        Event::MetadataChanged(change) => match change {
            MetadataChange::BrokerFenced { .. } => Kind::BrokerFenced,
            MetadataChange::Leader { to: None, .. } => Kind::PartitionOffline,
            MetadataChange::Leader { .. } => Kind::LeaderChanged,
            MetadataChange::Isr { from, to, .. } if to.len() < from.len() => Kind::IsrShrunk,
            MetadataChange::Isr { .. } => Kind::IsrExpanded,
            MetadataChange::Partitions { .. }
            | MetadataChange::TopicDeleted(_)
            | MetadataChange::TopicConfig { .. } => Kind::TopicChanged,
            MetadataChange::BrokerConfig { .. } => Kind::BrokerConfigChanged,
            _ => return None,
        },
        Event::IsrChanging { .. } | Event::IsrRejected { .. } => Kind::IsrProposal,
        Event::GroupRebalanceStarted { .. } => Kind::GroupRebalance,
        Event::GroupAssigned { .. } => Kind::GroupAssigned,
        Event::GroupWarning { .. } => Kind::GroupWarning,
        Event::ConnectionRefused { .. } => Kind::ConnectionClosed,
        Event::RequestDenied { .. } => Kind::RequestDenied,
        Event::WriteRejected(_) => Kind::WriteRejected,
        Event::AuthenticationFailed { .. } | Event::PeerLoginFailed { .. } => {
            Kind::AuthenticationFailed
        }
        _ => return None,
    })
}

#[derive(Debug, Default)]
pub(super) struct EventLog {
    /// The end of each kind's window, and its events so far.
    windows: BTreeMap<Kind, (Instant, u64)>,
}

impl EventLog {
    /// Counts an event, and returns whether it gets its own line. At debug level all do.
    pub(super) fn admit(&mut self, now: Instant, kind: Kind) -> bool {
        if tracing::enabled!(tracing::Level::DEBUG) {
            return true;
        }
        let (_, events) = self
            .windows
            .entry(kind)
            .or_insert_with(|| (now.plus_millis(WINDOW_MS), 0));
        *events += 1;
        *events <= LINES_MAX
    }

    /// Closes the windows that have ended.
    pub(super) fn summarize(&mut self, now: Instant) {
        for (kind, (_, total)) in self.windows.extract_if(.., |_, (end, _)| *end <= now) {
            if total > LINES_MAX {
                let (kind, omitted) = (Kind::NAMES[kind as usize], total - LINES_MAX);
                tracing::warn!(%kind, total, omitted, "summarised a burst of events");
            }
        }
    }
}

/// Process-wide, like the log itself.
static IS_CLUSTER_STOPPING: AtomicBool = AtomicBool::new(false);

/// Declares that every node of the cluster runs in this process and is shutting down.
pub fn expect_outage() {
    IS_CLUSTER_STOPPING.store(true, Ordering::Relaxed);
}

/// Whether the event only follows from the shutdown of the whole cluster.
pub(super) fn is_expected(event: &Event) -> bool {
    matches!(
        event,
        Event::MetadataChanged(_)
            | Event::IsrChanging { .. }
            | Event::IsrRejected { .. }
            | Event::QuorumWarning { .. }
    ) && IS_CLUSTER_STOPPING.load(Ordering::Relaxed)
}

impl Drop for EventLog {
    fn drop(&mut self) {
        self.summarize(Instant::NEVER);
    }
}
