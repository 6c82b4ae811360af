//! Tracks the faults injected into each node. Exemptions and progress bounds use this rather than the brokers' reports.

use std::collections::{BTreeMap, BTreeSet};

use super::{METADATA_DIRECTORY, clocks::ClockErrors, disk_failures::DiskFailures};
use crate::{
    checker::NodeChange,
    group::OFFSETS_RETENTION,
    network::Ends,
    plan::{Audit, ClockFault, Fault, LinkFault, OpKind, Order, PlannedDiskFault, node_index},
    time::SimTime,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeHealth {
    pub(crate) properties: BTreeMap<String, String>,
    /// How far any of its processes has read the metadata log.
    pub(crate) metadata_end: i64,
    /// When the current process last got an injected I/O error, by partition directory. `None` is the whole log directory.
    io_errors: BTreeMap<Option<String>, SimTime>,

    started_at: SimTime,
    /// The paths of the files that were corrupted.
    pub(crate) corrupted: BTreeSet<String>,
    /// Whether it was ever down or refused connections.
    pub(crate) has_rejected: bool,
    pub(crate) resets: u32,
    pub(crate) was_wiped: bool,
    pub(crate) down_since: Option<SimTime>,
    /// When the last process started, if it never became ready.
    pub(crate) starting_since: Option<SimTime>,
    ready_since: Option<SimTime>,
    /// The end of the last fault that slows its process, disk or clock.
    slowed_until: SimTime,
    /// The same without faults of the disk.
    pub(crate) paused_until: SimTime,
    pub(crate) disk: DiskFailures,
    /// When the last connection that a fault silenced has timed out.
    partitioned_until: SimTime,
}

impl NodeHealth {
    pub(crate) fn millis(&self, property: &str, default: u64) -> u64 {
        self.properties
            .get(property)
            .and_then(|value| value.parse().ok())
            .unwrap_or(default)
    }

    /// Whether a process runs that has registered.
    pub(crate) const fn is_ready(&self) -> bool {
        self.down_since.is_none() && self.starting_since.is_none()
    }

    pub(crate) const fn is_serving(&self) -> bool {
        self.ready_since.is_some()
    }

    /// Returns since when it serves at full speed, whatever its network does. This may lie in the future.
    pub(crate) fn running_since(&self) -> SimTime {
        self.ready_since
            .unwrap_or(SimTime::NEVER)
            .max(self.slowed_until)
    }

    /// Returns since when no fault affects it.
    pub(crate) fn healthy_since(&self) -> SimTime {
        self.running_since().max(self.partitioned_until)
    }

    /// Like [`Self::healthy_since`], for a process that need not serve yet.
    pub(crate) fn undisturbed_since(&self) -> SimTime {
        self.started_at
            .max(self.slowed_until)
            .max(self.partitioned_until)
    }

    /// Like [`Self::healthy_since`], whatever its disk does.
    pub(crate) fn responsive_since(&self) -> SimTime {
        let ready = self.ready_since.unwrap_or(SimTime::NEVER);
        ready.max(self.paused_until).max(self.partitioned_until)
    }

    pub(crate) const fn slow_for_good(&mut self) {
        self.slowed_until = SimTime::NEVER;
    }

    /// A failed fsync, or an error outside the partition directories, concerns the whole log directory.
    pub(crate) fn see_io_error(&mut self, at: SimTime, kind: OpKind, path: &str) {
        self.disk.see_error(at, kind, path);
        let directory = path
            .split_once('/')
            .map(|(directory, _)| directory.to_owned());
        self.io_errors.insert(
            directory.filter(|directory| kind != OpKind::Sync && directory != METADATA_DIRECTORY),
            at,
        );
    }

    /// Whether the process may still be reacting to an I/O error in a partition's directory, or in the whole log directory.
    pub(crate) fn has_io_error(&self, directory: Option<&str>, now: SimTime) -> bool {
        self.io_errors.iter().any(|(scope, at)| {
            (scope.is_none() || scope.as_deref() == directory)
                && now <= self.slowed_until.max(*at).plus_millis(REACTION_MS)
        })
    }

    /// Whether the current process got an I/O error in a partition's directory.
    pub(crate) fn had_io_error_in(&self, directory: &str) -> bool {
        self.io_errors.contains_key(&Some(directory.to_owned()))
    }

    fn block(&mut self, until: SimTime) {
        let timeout = self
            .millis("replica.socket.timeout.ms", 30_000)
            .max(CONNECT_TIMEOUT_MS);
        self.partitioned_until = self.partitioned_until.max(until.plus_millis(timeout));
    }
}

/// Kafka's default `socket.connection.setup.timeout.ms`.
const CONNECT_TIMEOUT_MS: u64 = 10_000;
/// Covers the file operations that are in flight when one fails.
const REACTION_MS: u64 = 5_000;

#[derive(Debug)]
pub(crate) struct Health {
    nodes: Vec<NodeHealth>,
    /// The longest fetch round that the scenario's latencies allow.
    pub(crate) round_nanos: u64,
    pub(crate) clocks: ClockErrors,
    /// The nodes that were asked to stop, and are not ready again.
    stopped: BTreeSet<usize>,
    has_had_fault: bool,
}

const fn is_routine(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Join { .. }
            | Fault::CleanStop { .. }
            | Fault::Lull { .. }
            | Fault::Ordered {
                order: Order::ElectPreferred { .. }
            }
            | Fault::Audit {
                audit: Audit::Reassignment | Audit::Rebalance | Audit::Decommission,
                ..
            }
    )
}

impl Health {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            nodes: vec![NodeHealth::default(); nodes],
            round_nanos: 0,
            clocks: ClockErrors::default(),
            stopped: BTreeSet::new(),
            has_had_fault: false,
        }
    }

    /// Whether the run has had anything but routine operations: joins, moves, preferred elections and restarts of one node at a time.
    pub(crate) const fn has_had_fault(&self) -> bool {
        self.has_had_fault
    }

    /// Returns the operator's intent for a static limit: the highest value that the scenario gives any node.
    pub(crate) fn longest(&self, property: &str, default: u64) -> u64 {
        let values = self.nodes.iter().map(|it| it.millis(property, default));
        values.max().unwrap_or(default)
    }

    pub(crate) fn offsets_retention_ms(&self) -> u64 {
        self.longest(OFFSETS_RETENTION, 10_080) * 60_000
    }

    pub(crate) fn of(&self, node: usize) -> &NodeHealth {
        &self.nodes[node]
    }

    pub(crate) fn of_mut(&mut self, node: usize) -> &mut NodeHealth {
        if node >= self.nodes.len() {
            self.nodes.resize_with(node + 1, NodeHealth::default);
        }
        &mut self.nodes[node]
    }

    pub(super) fn see_change(&mut self, at: SimTime, node: usize, change: &NodeChange<'_>) {
        match change {
            NodeChange::Started | NodeChange::Stopped => {}
            NodeChange::Ready => self.stopped.retain(|it| *it != node),
            NodeChange::StopRequested => {
                self.stopped.insert(node);
                self.has_had_fault |= self.stopped.len() > 1;
            }
            _ => self.has_had_fault = true,
        }

        let health = self.of_mut(node);
        health.has_rejected |= change.ends_process();
        match change {
            NodeChange::Started => {
                health.io_errors.clear();
                health.started_at = at;
                (health.down_since, health.starting_since) = (None, Some(at));
            }
            NodeChange::Ready => (health.starting_since, health.ready_since) = (None, Some(at)),
            NodeChange::StopRequested => health.ready_since = None,
            NodeChange::LostDirty { .. } => health.see_io_error(at, OpKind::Sync, ""),
            NodeChange::Corrupted(done) => {
                health.corrupted.insert(done.path.clone());
            }
            NodeChange::Wiped => (health.was_wiped, health.corrupted) = (true, BTreeSet::new()),
            _ if change.ends_process() => {
                (health.ready_since, health.down_since) = (None, Some(at))
            }
            _ => {}
        }
    }

    /// The node must repair this corrupt file by itself, so it does not excuse its exit.
    pub(crate) fn expect_repair(&mut self, node: usize, path: &str) {
        self.of_mut(node).corrupted.remove(path);
    }

    pub(crate) fn see_fault(&mut self, at: SimTime, fault: &Fault) {
        self.has_had_fault |= !is_routine(fault);
        match *fault {
            Fault::Pause { node, for_ms }
            | Fault::Starve { node, for_ms, .. }
            | Fault::Clock {
                node,
                fault: ClockFault::Stall { for_ms },
            } => {
                let health = self.of_mut(node_index(node));
                health.paused_until = health.paused_until.max(at.plus_millis(for_ms));
                health.slowed_until = health.slowed_until.max(health.paused_until);
            }
            Fault::Disk {
                node,
                fault:
                    ref fault @ (PlannedDiskFault::Stall { for_ms, .. }
                    | PlannedDiskFault::Full { for_ms, .. }
                    | PlannedDiskFault::NoInodes { for_ms }
                    | PlannedDiskFault::ReadOnly { for_ms }),
            } => {
                let health = self.of_mut(node_index(node));
                if matches!(fault, PlannedDiskFault::ReadOnly { .. }) {
                    health.disk.see_read_only(at.plus_millis(for_ms));
                }
                health.slowed_until = health.slowed_until.max(at.plus_millis(for_ms));
            }
            Fault::PowerLoss { node, down_ms, .. } => {
                self.of_mut(node_index(node)).block(at.plus_millis(down_ms))
            }
            Fault::PowerLossAll { down_ms, .. } => self.partition_all(at.plus_millis(down_ms)),
            Fault::Link { node, fault } => {
                self.of_mut(node_index(node)).has_rejected |=
                    matches!(fault, LinkFault::Refuse { .. });
                self.of_mut(node_index(node)).resets += u32::from(fault == LinkFault::Reset);
                let for_ms = match fault {
                    LinkFault::Reset | LinkFault::HalfOpen => 0,
                    LinkFault::Refuse { for_ms }
                    | LinkFault::Hang { for_ms }
                    | LinkFault::Stall { for_ms }
                    | LinkFault::Slow { for_ms, .. } => for_ms,
                };
                self.of_mut(node_index(node)).block(at.plus_millis(for_ms));
            }
            Fault::FailRequests { node, for_ms } => {
                // It may break any number of connections.
                self.of_mut(node_index(node)).resets += 2;
                self.of_mut(node_index(node)).block(at.plus_millis(for_ms));
            }
            // Without one of its two ends, the rest of the cluster is whole.
            Fault::NetworkPartition { blocked, for_ms }
            | Fault::Jam {
                path: blocked,
                for_ms,
                ..
            } => match (blocked.from, blocked.to) {
                (Ends::Node(node), _) | (_, Ends::Node(node)) => {
                    if let Some(health) = self.nodes.get_mut(node_index(node)) {
                        health.block(at.plus_millis(for_ms));
                    }
                }
                _ => self.partition_all(at.plus_millis(for_ms)),
            },
            _ => {}
        }
    }

    /// Ends open-ended faults, so that the progress bounds apply again.
    pub(crate) fn end_faults(&mut self, at: SimTime) {
        for health in &mut self.nodes {
            health.slowed_until = health.slowed_until.min(at);
            let planned = std::mem::take(&mut health.partitioned_until);
            health.block(at);
            health.partitioned_until = health.partitioned_until.min(planned);
        }
    }

    fn partition_all(&mut self, until: SimTime) {
        for health in &mut self.nodes {
            health.block(until);
        }
    }
}
