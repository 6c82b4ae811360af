//! Injects faults into a node's disk, clock and connections.

use super::{
    Cluster, ClusterEvent,
    host::ConnectionGate,
    inject::{Effect, millis},
};
use crate::{
    checker::NodeChange,
    disk::DiskFault,
    network::End,
    plan::{ClockFault, LinkFault, PlannedDiskFault},
    time::SimTime,
};

impl Cluster {
    pub(super) fn arm_disk(&mut self, node: usize, fault: &PlannedDiskFault) -> Effect {
        let now = self.engine.now();
        let device = &mut self.hosts[node].device;
        let fault = match fault {
            PlannedDiskFault::FailSync { file, times } => DiskFault::FailSync {
                file: file.clone(),
                times: *times,
            },
            PlannedDiskFault::FailWrite {
                file,
                times,
                no_space,
                short,
            } => DiskFault::FailWrite {
                file: file.clone(),
                times: *times,
                kind: PlannedDiskFault::write_fault(*no_space),
                short: *short,
            },
            PlannedDiskFault::FailRead { file, times } => DiskFault::FailRead {
                file: file.clone(),
                times: *times,
            },
            PlannedDiskFault::LoseWrite { file } => DiskFault::LoseWrite { file: file.clone() },
            PlannedDiskFault::Lie { for_ms } => DiskFault::Lie {
                until: now.plus_millis(*for_ms),
            },
            PlannedDiskFault::Stall { for_ms, syncs_only } => DiskFault::Stall {
                until: now.plus_millis(*for_ms),
                syncs_only: *syncs_only,
            },
            PlannedDiskFault::LieAboutLogs { for_ms } => {
                device.lie_about_logs(now.plus_millis(*for_ms));
                self.plan.lossy += 1;
                return Effect::Later;
            }
            PlannedDiskFault::Hang { syncs_only } => return self.hang_disk(node, *syncs_only),
            PlannedDiskFault::ReadOnly { for_ms } => {
                device.outage.make_read_only(now.plus_millis(*for_ms));
                return Effect::Now;
            }
            PlannedDiskFault::NoInodes { for_ms } => {
                device.outage.exhaust_inodes(now.plus_millis(*for_ms));
                return Effect::Now;
            }
            PlannedDiskFault::Full { room, for_ms } => {
                device.limit_room(Some(*room));
                self.engine
                    .schedule_in(millis(*for_ms), ClusterEvent::RoomAgain { node });
                return Effect::Later;
            }
        };
        device.arm(fault);
        Effect::Later
    }

    /// The cluster must go on without this node, so the other voters must be a majority.
    fn hang_disk(&mut self, node: usize, syncs_only: bool) -> Effect {
        if self.hosts[node].is_left_behind || !self.checkers.model().has_quorum_without(node) {
            return Effect::None;
        }
        self.hosts[node].device.outage.hang(syncs_only);
        self.hosts[node].is_left_behind = true;
        let health = &mut self.checkers.model_mut().health;
        health.of_mut(node).slow_for_good();
        self.node_changed(node, NodeChange::LeftBehind);
        Effect::Now
    }

    pub(super) fn upset_clock(&mut self, node: usize, fault: ClockFault) -> Effect {
        let now = self.engine.now();
        let is_running = self.hosts[node].is_running();
        if let ClockFault::Stall { for_ms } = fault
            && !super::clock_budget::allows_stall(self, for_ms)
        {
            return Effect::None;
        }
        if !super::clock_budget::step(self, node, fault) {
            return Effect::None;
        }
        let clock = &mut self.hosts[node].clock;
        match fault {
            ClockFault::Jump { .. } | ClockFault::Strobe { .. } => {}
            ClockFault::Drift { ppm } => clock.drift(now, ppm),
            // A clock stall has no effect while no process runs.
            ClockFault::Stall { .. } if !is_running => return Effect::None,
            ClockFault::Stall { for_ms } => clock.stall(now, now.plus_millis(for_ms)),
        }
        self.hosts[node].armed = None;
        self.arm(node);
        Effect::Now
    }

    pub(super) fn upset_links(&mut self, node: usize, fault: LinkFault) -> Effect {
        let now = self.engine.now();
        let end = End::Node(node);
        let until = |for_ms: u64| -> SimTime { now.plus_millis(for_ms) };
        match fault {
            LinkFault::Reset => {
                let notifications = self.network.reset(now, end);
                let effect = if notifications.is_empty() {
                    Effect::None
                } else {
                    Effect::Now
                };
                for (at, arrival) in notifications {
                    self.schedule_arrival(at, arrival);
                }
                return effect;
            }
            LinkFault::HalfOpen => {
                if self.network.mute(end) == 0 {
                    return Effect::None;
                }
            }
            LinkFault::Stall { for_ms } => {
                if self.network.stall(end, until(for_ms)) == 0 {
                    return Effect::None;
                }
                self.engine
                    .schedule(until(for_ms), ClusterEvent::NetworkHealed);
            }
            LinkFault::Refuse { for_ms } => {
                self.hosts[node].refusing = ConnectionGate::shut_until(until(for_ms));
                return Effect::Later;
            }
            LinkFault::Hang { for_ms } => {
                self.hosts[node].hanging = ConnectionGate::shut_until(until(for_ms));
                return Effect::Later;
            }
            LinkFault::Slow { by_ms, for_ms } => {
                self.network.slow(end, until(for_ms), millis(by_ms));
            }
        }
        Effect::Now
    }

    pub(super) fn notice_lies(&mut self, node: usize) {
        let tally = self.hosts[node].device.tally();
        let lies = tally.lies + tally.lost_writes;
        if lies > self.hosts[node].lies_seen {
            self.hosts[node].lies_seen = lies;
            self.node_changed(node, NodeChange::Lied);
        }
    }
}
