//! Injects the faults of a plan, and heals them.

use super::{
    Cluster, ClusterEvent, Status,
    applications::Awaited,
    forced_quorum,
    host::{ConnectionGate, PendingRestart},
    lasting_faults, late_requests, operator_faults, permanent_faults,
    plan_runner::ends_process,
    rare::Operation,
    tally::{CRASH_AT_OPERATION, ENTRY_LOST, UNSYNCED_LOSS},
};
use crate::{
    budget::Budget,
    checker::{NodeChange, Phase},
    disk::{Corruption, Survival},
    network::{Jam, NetworkPath},
    plan::{Aim, Decisive, Fault, Glob, PlannedFault, Trigger, node_index},
    trace::What,
};

impl Cluster {
    /// Sets the fault budget.
    pub const fn set_budget(&mut self, budget: Budget) {
        self.plan.budget = Some(budget);
    }

    /// Injects a fault now.
    pub fn strike(&mut self, fault: Fault) {
        let index = self.plan.push(fault);
        self.fire(index);
    }

    /// Triggers the faults that wait for this event on a node.
    pub(super) fn decisive(&mut self, node: usize, event: Decisive) {
        if self.plan.faults.is_empty() {
            return;
        }
        for (index, after_ms) in self.plan.event(node, event) {
            if after_ms == 0 {
                self.fire(index);
            } else {
                let later = ClusterEvent::Fault { index };
                self.engine.schedule_in(millis(after_ms), later);
            }
        }
    }

    pub(super) fn fire(&mut self, index: usize) {
        let Some(waiting) = self.plan.faults.get_mut(index) else {
            return;
        };
        let is_permanent = waiting.planned.when == Trigger::Heal;
        let is_late = is_permanent || waiting.planned.when == Trigger::End;
        if waiting.done || is_late == (self.phase == Phase::Safety) {
            return;
        }
        waiting.done = true;
        let PlannedFault {
            when: waiting_for,
            what: fault,
        } = waiting.planned.clone();
        let kind = if is_permanent {
            permanent_faults::kind(&fault)
        } else {
            fault.kind()
        };
        self.tally.fault(kind).fired += 1;
        self.trace.push_fault(self.moment(), &fault, is_permanent);
        if !self.allows(&fault) {
            self.tally.fault(kind).skipped += 1;
            return self.trace.skip_fault();
        }
        self.engine.fold(FAULT_TAG);
        self.engine.fold(u64::try_from(index).unwrap_or(u64::MAX));
        let at_operation = matches!(waiting_for, Trigger::Storage { .. }) && ends_process(&fault);
        let effect = if is_permanent {
            self.leave(&fault)
        } else {
            self.inject(&fault)
        };
        match effect {
            Effect::Now => {
                self.tally.fault(kind).effective += 1;
                if at_operation {
                    self.tally.fault(CRASH_AT_OPERATION).effective += 1;
                }
            }
            Effect::Later => {}
            Effect::None => {
                self.tally.fault(kind).skipped += 1;
                self.trace.skip_fault();
            }
        }
    }

    pub(super) fn will_fire(&self, index: usize) -> bool {
        let waiting = self.plan.faults.get(index).filter(|fault| !fault.done);
        self.phase == Phase::Safety
            && waiting.is_some_and(|waiting| self.allows(&waiting.planned.what))
    }

    fn allows(&self, fault: &Fault) -> bool {
        let lossy = self.plan.lossy;
        let budget = self.plan.budget;
        budget.is_none_or(|budget| budget.allows(fault, lossy))
            && fault.node().is_none_or(|node| node < self.hosts.len())
    }

    /// Ends all faults: powers machines on, starts processes, and repairs disks and links.
    pub fn heal(&mut self) {
        let now = self.engine.now();
        self.network.heal();
        self.request_faults.heal();
        self.stores.right.set_fault(None);
        self.release_blocked_packets();
        for node in 0..self.hosts.len() {
            let host = &mut self.hosts[node];
            host.device.heal();
            host.clock.heal(now);
            host.refusing = ConnectionGate::default();
            host.hanging = ConnectionGate::default();
            host.armed = None;
            if host.status == Status::Off {
                host.status = Status::Down;
            }
            host.starved = None;
            host.paused_until = None;
            host.busy_until = now;
            self.resume(node);
            self.arm(node);
            if !self.hosts[node].offline.is_empty() {
                // Restart the broker to bring its offline replicas back, as an operator would.
                let (down_nanos, corruption) = (1_000_000, None);
                if self.hosts[node].status == Status::Starting {
                    self.crash(node, down_nanos);
                } else {
                    self.stop(
                        node,
                        PendingRestart {
                            down_nanos,
                            corruption,
                        },
                    );
                }
            }
            if !self.hosts[node].is_running() && !self.hosts[node].is_absent {
                self.return_after(node, 1_000_000);
            }
        }
        operator_faults::heal(self);
        self.trace_line(|| What::Fault("all faults end".to_owned()));
        for index in self.plan.waiting_for(&Trigger::Heal) {
            self.fire(index);
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each fault")]
    pub(super) fn inject(&mut self, fault: &Fault) -> Effect {
        let health = &mut self.checkers.model_mut().health;
        health.see_fault(self.engine.now(), fault);
        match fault {
            Fault::Aimed { at, fault } => self.inject_at(*at, fault),
            Fault::Crash { node, down_ms } => self.crash(node_index(*node), millis(*down_ms)),
            Fault::PowerLoss { node, .. } if self.is_last_assigned_holder(node_index(*node)) => {
                Effect::None
            }
            Fault::PowerLoss {
                node,
                down_ms,
                survival,
            } => self.lose_power(node_index(*node), millis(*down_ms), *survival),
            Fault::PowerLossAll { down_ms, survival } => {
                self.lose_power_everywhere(millis(*down_ms), *survival)
            }
            Fault::Pause { node, for_ms } => self.pause(node_index(*node), millis(*for_ms)),
            Fault::Limit { .. } => Effect::None,
            Fault::SmallLimits { .. } | Fault::SmallCapacity { .. } | Fault::StartHigh { .. } => {
                Effect::Later
            }
            Fault::LateRequests { for_ms } => late_requests::start(self, *for_ms),
            Fault::Tiered(step) => super::tiered_recovery::inject(self, *step),
            Fault::ForceQuorum { node } => forced_quorum::inject(self, node_index(*node)),
            Fault::Together(faults) => self.inject_all(faults),
            Fault::AfterSending(api, us, it) => {
                self.arm_rare_fault(Operation::Sent(api.clone()), *us, it)
            }
            Fault::BatchCompletions { within_us } => self.batch_completions(*within_us),
            Fault::FailRequests { node, for_ms } => self.fail_requests(node_index(*node), *for_ms),
            Fault::AtRare {
                seen_max,
                after_us,
                fault,
            } => self.arm_rare_fault(Operation::Rare(*seen_max), *after_us, fault),
            Fault::After(name, us, fault) => {
                self.arm_rare_fault(Operation::Named(name.clone()), *us, fault)
            }
            Fault::Join { node } => self.join(node_index(*node)),
            Fault::Starve {
                node,
                by_us,
                for_ms,
            } => self.starve(node_index(*node), by_us.saturating_mul(1_000), *for_ms),
            Fault::CleanStop { node, down_ms } => {
                self.stop(node_index(*node), intact_after(*down_ms))
            }
            Fault::Wipe { node, down_ms } => self.wipe(node_index(*node), millis(*down_ms)),
            Fault::CorruptOffline {
                node,
                corruption,
                file,
                down_ms,
                clean,
            } => self.stop_and_corrupt(
                node_index(*node),
                *corruption,
                file,
                millis(*down_ms),
                *clean,
            ),
            Fault::Corrupt {
                node,
                corruption,
                file,
            } => self.corrupt(node_index(*node), *corruption, file),
            Fault::Disk { node, fault } => self.arm_disk(node_index(*node), fault),
            Fault::Clock { node, fault } => self.upset_clock(node_index(*node), *fault),
            Fault::Link { node, fault } => self.upset_links(node_index(*node), *fault),
            Fault::NetworkPartition { blocked, for_ms } => {
                self.partition_network(*blocked, *for_ms)
            }
            Fault::Ordered { order } => self.order(order),
            Fault::Recreate {
                partition_ref,
                pause_ms,
            } => self.recreate(*partition_ref, *pause_ms),
            Fault::AtStep(step, micros, fault) => {
                self.await_step(Awaited::Transaction(*step), *micros, fault)
            }
            Fault::AtAcknowledgement(micros, fault) => {
                self.await_step(Awaited::Acknowledgement, *micros, fault)
            }
            Fault::Member { member, fault } => self.strike_member(*member, *fault),
            Fault::Audit {
                audit,
                partition_ref,
            } => {
                self.audit(*audit, *partition_ref, false);
                Effect::Later
            }
            Fault::Source(fault) => self.inject_source_fault(*fault),
            Fault::Store(fault, for_ms) => self.inject_store_fault(*fault, *for_ms),
            Fault::Operator(fault) => operator_faults::inject(self, fault),
            Fault::Lasting(fault) => lasting_faults::inject(self, fault),
            Fault::DedicatedControllers => Effect::Now,
            Fault::Lull { for_ms } => self.rest(*for_ms),
            Fault::Snapshot { node } => self.take_snapshot(node_index(*node)),
            Fault::Restore {
                node,
                directory,
                down_ms,
            } => self.restore(node_index(*node), directory.as_ref(), millis(*down_ms)),
            Fault::NeverReturn { node } => self.never_return(node_index(*node)),
            Fault::LoseMajority { first } => self.lose_majority(node_index(*first)),
            Fault::Jam { path, jam, for_ms } => self.congest(*path, *jam, *for_ms),
        }
    }

    fn inject_at(&mut self, role: Aim, fault: &Fault) -> Effect {
        let Some(node) = self.aim(role) else {
            return Effect::None;
        };
        let fault = fault.clone().moved_to((node, self.hosts.len()));
        self.trace.push_fault(self.moment(), &fault, false);
        self.inject(&fault)
    }

    fn congest(&mut self, path: NetworkPath, jam: Jam, for_ms: u64) -> Effect {
        let now = self.engine.now();
        self.network.jam(now, path, now.plus_millis(for_ms), jam);
        Effect::Now
    }

    fn partition_network(&mut self, blocked: NetworkPath, for_ms: u64) -> Effect {
        let until = self.engine.now().plus_millis(for_ms);
        self.network.partition(blocked, until);
        self.engine.schedule(until, ClusterEvent::NetworkHealed);
        Effect::Now
    }

    /// Delivers the packets held by network partitions that have ended.
    pub(super) fn release_blocked_packets(&mut self) {
        for (at, arrival) in self.network.release(self.engine.now()) {
            self.schedule_arrival(at, arrival);
        }
    }

    pub(super) fn crash(&mut self, node: usize, down_nanos: u64) -> Effect {
        if !self.hosts[node].is_running() {
            return Effect::None;
        }
        self.end_operations(node);
        self.lose_process(node, false);
        self.node_changed(node, NodeChange::Crashed);
        self.return_after(node, down_nanos);
        Effect::Now
    }

    fn lose_power(&mut self, node: usize, down_nanos: u64, survival: Survival) -> Effect {
        let now = self.engine.now();
        // A crashed process on a machine that is on still has its page cache to lose (B46 needs that).
        if self.hosts[node].status == Status::Off {
            return Effect::None;
        }
        self.end_operations(node);
        self.count_if_unwritten(node, None, "power-loss-with-unwritten");
        let before = self.log_view(node);
        let device = &mut self.hosts[node].device;
        let logs = device
            .disk
            .with_unwritten_offsets(self.checkers.model().partition_table());
        let mut unwritten = device.disk.take_unwritten();
        let loss = device.lose_power(now, survival);
        unwritten.extend(device.disk.short_logs(&logs));
        self.lose_process(node, true);
        for (kind, lost) in [(UNSYNCED_LOSS, loss.files), (ENTRY_LOST, loss.entries)] {
            if lost > 0 {
                self.tally.fault(kind).effective += 1;
            }
        }
        let before = &before;
        self.node_changed(node, NodeChange::LostPower { before, loss });
        for done in &unwritten {
            self.node_changed(node, NodeChange::Corrupted(done));
        }
        if !unwritten.is_empty() {
            self.tally.fault("lying-sync").effective += 1;
        }
        self.return_after(node, down_nanos);
        Effect::Now
    }

    fn lose_power_everywhere(&mut self, down_nanos: u64, survival: Survival) -> Effect {
        let mut effect = Effect::None;
        for node in 0..self.hosts.len() {
            if let Effect::Now = self.lose_power(node, down_nanos, survival) {
                effect = Effect::Now;
            }
        }
        effect
    }

    fn wipe(&mut self, node: usize, down_nanos: u64) -> Effect {
        let model = self.checkers.model();
        let has_budget = self.plan.budget.is_some_and(|budget| !budget.beyond);
        if has_budget && model.majority() > 1 && !model.has_quorum_without(node)
            || !self.may_destroy(node)
        {
            return Effect::None;
        }
        let effect = self.crash(node, down_nanos);
        self.replace_disk(node);
        effect
    }

    /// Gives a node that is down an empty disk.
    pub(super) fn replace_disk(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        host.device.wipe(host.seat.config.log_dirs);
        self.disasters.drop_snapshot(node);
        self.plan.lossy += 1;
        self.node_changed(node, NodeChange::Wiped);
    }

    fn join(&mut self, node: usize) -> Effect {
        if !std::mem::replace(&mut self.hosts[node].is_absent, false) {
            return Effect::None;
        }
        self.return_after(node, 0);
        Effect::Now
    }

    fn starve(&mut self, node: usize, nanos: u64, for_ms: u64) -> Effect {
        let until = self.engine.now().plus_millis(for_ms);
        let host = &mut self.hosts[node];
        host.starved = Some((until, nanos));
        if host.is_running() {
            Effect::Now
        } else {
            Effect::None
        }
    }

    pub(super) fn stop(&mut self, node: usize, back: PendingRestart) -> Effect {
        let host = &mut self.hosts[node];
        if host.status != Status::Ready {
            return Effect::None;
        }
        host.status = Status::Stopping;
        host.stopping = Some(back);
        let incarnation = host.incarnation;
        let too_long = ClusterEvent::StopTooLong { node, incarnation };
        self.engine.schedule_in(STOP_TIMEOUT_NANOS, too_long);
        self.node_changed(node, NodeChange::StopRequested);
        // A fault may fire between two outputs of one step, so the shutdown request is queued after them.
        let requested = ClusterEvent::StopRequested { node, incarnation };
        self.engine.schedule_in(0, requested);
        Effect::Now
    }

    pub(super) fn stop_requested(&mut self, node: usize, incarnation: u64) {
        if self.hosts[node].incarnation == incarnation {
            self.feed(node, seedlog_core::broker::Call::Stop);
        }
    }

    fn stop_and_corrupt(
        &mut self,
        node: usize,
        corruption: Corruption,
        file: &Glob,
        down_nanos: u64,
        clean: bool,
    ) -> Effect {
        if clean {
            let corruption = Some((corruption, file.clone()));
            return match self.stop(
                node,
                PendingRestart {
                    down_nanos,
                    corruption,
                },
            ) {
                Effect::Now | Effect::Later => Effect::Later,
                Effect::None => Effect::None,
            };
        }
        // A node that is already down or powered off is corrupted too.
        self.crash(node, down_nanos);
        self.corrupt(node, corruption, file)
    }

    fn corrupt(&mut self, node: usize, corruption: Corruption, file: &Glob) -> Effect {
        if self.corrupt_file(node, corruption, file) {
            self.age_recent_writes(node);
            Effect::Now
        } else {
            Effect::None
        }
    }

    pub(super) fn pause(&mut self, node: usize, nanos: u64) -> Effect {
        let now = self.engine.now();
        let host = &mut self.hosts[node];
        if !host.is_running() || host.paused_until.is_some_and(|until| until > now) {
            return Effect::None;
        }
        host.paused_until = Some(now.plus_nanos(nanos));
        self.engine
            .schedule_in(nanos, ClusterEvent::Resume { node });
        Effect::Now
    }

    fn inject_all(&mut self, faults: &[Fault]) -> Effect {
        for fault in faults {
            let index = self.plan.push(fault.clone());
            self.plan.faults[index].planned.when = match self.phase {
                Phase::Safety => Trigger::At(0),
                _ => Trigger::End,
            };
            self.fire(index);
        }
        Effect::Now
    }
}

/// Whether a fault changed something.
pub(super) enum Effect {
    Now,
    /// Counted later, when it hits an operation, a connection, a response or the end of the process.
    Later,
    None,
}

pub(super) const fn millis(millis: u64) -> u64 {
    millis.saturating_mul(1_000_000)
}

pub(super) const fn intact_after(down_ms: u64) -> PendingRestart {
    PendingRestart {
        down_nanos: millis(down_ms),
        corruption: None,
    }
}

const FAULT_TAG: u64 = 0x6661_756c_7400;
/// How long a supervisor waits for a clean shutdown before it kills the process.
const STOP_TIMEOUT_NANOS: u64 = 60_000_000_000;
