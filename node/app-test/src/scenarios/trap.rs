//! Catches an instance at one of its calls.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::{
    super::{
        proxy::{Aim, Effect, Proxy},
        table::{Call, Cell, Outcome, Role},
    },
    Action, Fault, FaultId, History, REACTION_TIME, Result, Run, SHORT_TIMEOUT, Scenario, listener,
};

/// More input makes a rare write come sooner.
const BURSTS_MAX: u32 = 5;
const BURST_INTERVAL: Duration = Duration::from_secs(3);

pub(super) enum Trap {
    /// A fault at the brokers for each instance that may be hit.
    Brokers(Vec<(u16, FaultId)>),
    Proxy(Arc<Proxy>),
    /// It holds nothing, and waits until an instance receives records.
    Fetch {
        instance: u16,
        since: Duration,
    },
}

impl Trap {
    fn victim(&self, run: &Run<'_>) -> Option<u16> {
        match self {
            Self::Brokers(faults) => {
                let hit = faults
                    .iter()
                    .find(|(_, fault)| run.cluster.hits(*fault) > 0);
                hit.map(|(instance, _)| *instance)
            }
            Self::Proxy(proxy) => proxy.victim(),
            Self::Fetch { instance, since } => run.recorder.read(|history| {
                let mut instances = history.fetches_since(*since).map(|it| it.instance);
                instances.find(|it| it == instance)
            }),
        }
    }

    /// Adds the calls of each instance that it has hit. Before the victim is known, it may hit others too.
    pub(super) fn count_hits(&self, run: &Run<'_>, victim: u16, hits: &mut BTreeMap<u16, u64>) {
        let Self::Brokers(faults) = self else {
            *hits.entry(victim).or_default() += 1;
            return;
        };
        for (instance, fault) in faults {
            if let count @ 1.. = run.cluster.hits(*fault) {
                *hits.entry(*instance).or_default() += count;
            }
        }
    }

    /// Returns the broker that got the victim's call.
    pub(super) fn broker(&self, run: &Run<'_>, victim: u16) -> Option<i32> {
        let Self::Brokers(faults) = self else {
            return None;
        };
        let (_, fault) = faults.iter().find(|(instance, _)| *instance == victim)?;
        run.cluster.registry().status(*fault)?.broker
    }
}

/// When a trap springs.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    /// The records that wait for the application first.
    pub(super) backlog: Option<u32>,
    /// Which of the matching calls it catches.
    pub(super) nth: u64,
}

impl Scenario<'_, '_> {
    /// Returns the trap once an instance, which becomes the victim, is in it.
    pub(super) async fn catch(&mut self, cell: &Cell, moment: Moment) -> Result<Option<Trap>> {
        if cell.call.is_at_start() {
            self.kill();
        }
        let gates = match moment.backlog {
            Some(records) => self.build_backlog(records).await?,
            None => Vec::new(),
        };
        let trap = self.set_trap(cell, moment.nth);
        gates
            .into_iter()
            .for_each(|gate| self.run.cluster.heal(gate));
        let is_for_topic = matches!(cell.call, Call::Produce(Some(_)));
        let timeout = self.call_timeout(&cell.call);
        let (deadline, mut bursts) = (self.run.now() + timeout, 0);
        while !self
            .run
            .wait(BURST_INTERVAL, |run| trap.victim(run).is_some())
            .await?
            && self.run.now() < deadline
        {
            self.run.remind("its call", deadline);
            let (load, burst) = (&self.run.input.load, self.run.timing.burst);
            if is_for_topic && bursts < BURSTS_MAX && load.backlog() < burst {
                load.set_burst(burst);
                (bursts, self.backlog_time) = (bursts + 1, BURST_INTERVAL);
            }
        }
        let Some(victim) = trap.victim(self.run) else {
            self.release(&trap);
            self.miss = format!(
                "no {} came within {} s",
                describe(&cell.call),
                timeout.as_secs()
            );
            return Ok(None);
        };
        (self.victim, self.start) = (victim, self.run.now());
        self.victims.insert(victim);
        if let Trap::Brokers(faults) = &trap {
            let others = faults.iter().filter(|(instance, _)| *instance != victim);
            others.for_each(|(_, fault)| self.run.cluster.heal(*fault));
        }
        Ok(Some(trap))
    }

    /// Holds every Fetch, and returns those holds.
    pub(super) async fn hold_fetches(&mut self) -> Result<Vec<FaultId>> {
        let instances = 1..=self.run.args.instances;
        let gates = Vec::from_iter(instances.flat_map(|instance| {
            let hold = Fault::new(Action::HoldRequest).listener(listener(instance));
            ["Fetch", "ShareFetch"].map(|api| self.inject(hold.clone().api(api)))
        }));
        // The fetches that wait at the brokers end with these records, and the application finishes them.
        self.run.sleep(REACTION_TIME / 4).await?;
        Ok(gates)
    }

    /// Holds every Fetch while records arrive, so that the next poll spans the partitions. Returns those holds.
    async fn build_backlog(&mut self, records: u32) -> Result<Vec<FaultId>> {
        let gates = self.hold_fetches().await?;
        self.run.input.load.set_burst(records);
        self.run
            .wait(REACTION_TIME, |run| !run.input.load.is_bursting())
            .await?;
        self.run
            .sleep(
                self.run
                    .timing
                    .period()
                    .clamp(REACTION_TIME / 3, REACTION_TIME),
            )
            .await?;
        self.backlog_time = self.run.timing.work.unwrap_or_default() * records;
        Ok(gates)
    }

    fn set_trap(&self, cell: &Cell, nth: u64) -> Trap {
        let instances = self.candidates(&cell.call);
        if cell.follows_fetch() {
            return Trap::Fetch {
                instance: self.victim,
                since: self.run.now(),
            };
        }
        let fault = match &cell.call {
            Call::Step(step) => {
                let proxy = Arc::clone(&self.run.proxies[&step.proxy]);
                let aim = Aim {
                    step: step.number,
                    instances,
                    skip: nth - 1,
                    is_repeated: cell.is_long,
                };
                proxy.inject(effect(cell.outcome), aim);
                return Trap::Proxy(proxy);
            }
            Call::Produce(None) => at_brokers(cell).api("Produce"),
            Call::Produce(Some(topic)) => at_brokers(cell).api("Produce").topic(topic),
            Call::Api(api, _) => at_brokers(cell).api(api),
        };
        let inject = |instance| {
            (
                instance,
                self.inject(fault.clone().nth(nth).listener(listener(instance))),
            )
        };
        Trap::Brokers(instances.into_iter().map(inject).collect())
    }

    /// A call may belong to one instance alone, as every Produce does if an outbox has one relay. A restart may move that role.
    fn candidates(&self, call: &Call) -> Vec<u16> {
        let has_written = |history: &History| {
            let start = history.started(self.victim, self.run.now());
            let last = history.writes.iter().rfind(|it| it.instance == self.victim);
            last.is_some_and(|it| it.at >= start)
        };
        let takes_any_instance = match call {
            _ if call.is_at_start() => false,
            _ if self.is_retry => true,
            Call::Produce(None) => !self.run.recorder.read(has_written),
            Call::Produce(Some(_)) | Call::Step(_) => true,
            Call::Api(..) => false,
        };
        if takes_any_instance {
            (1..=self.run.args.instances).collect()
        } else {
            vec![self.victim]
        }
    }

    fn call_timeout(&self, call: &Call) -> Duration {
        let usual = SHORT_TIMEOUT + 2 * self.run.timing.period();
        match call {
            _ if self.is_retry => usual.max(self.run.args.timeout()),
            _ if call.is_at_start() => 3 * SHORT_TIMEOUT,
            Call::Produce(Some(_)) => usual.max(BURST_INTERVAL * (BURSTS_MAX + 1)),
            Call::Step(_) => usual - SHORT_TIMEOUT / 2,
            _ => usual,
        }
    }

    /// Ends a trap. What it holds is delivered.
    pub(super) fn release(&mut self, trap: &Trap) {
        match trap {
            Trap::Brokers(faults) => faults
                .iter()
                .for_each(|(_, fault)| self.run.cluster.heal(*fault)),
            Trap::Proxy(proxy) => self.refused.extend(proxy.heal()),
            Trap::Fetch { .. } => {}
        }
    }

    /// Kills the victim. What the trap holds never arrives.
    pub(super) async fn kill_in(&mut self, trap: &Trap) -> Result<()> {
        self.kill();
        // The trap outlasts a request that is on its way.
        self.run.sleep(REACTION_TIME / 10).await?;
        match trap {
            Trap::Brokers(faults) => faults
                .iter()
                .for_each(|(_, fault)| self.run.cluster.registry().discard(*fault)),
            Trap::Proxy(proxy) => proxy.discard(),
            Trap::Fetch { .. } => {}
        }
        Ok(())
    }

    /// Returns which call to catch if the application makes many.
    pub(super) fn usual_nth(&self, call: &Call) -> u64 {
        let timing = &self.run.timing;
        let interval = match call {
            Call::Produce(None) => timing.write_interval,
            Call::Api(_, Role::Commit | Role::Transaction) => timing.commit_interval,
            _ => None,
        };
        if interval.is_some_and(|it| it < REACTION_TIME) {
            self.choices.nth
        } else {
            1
        }
    }
}

const fn effect(outcome: Outcome) -> Effect {
    match outcome {
        Outcome::Reject => Effect::Reject,
        Outcome::Refuse => Effect::Refuse,
        Outcome::LoseResponse => Effect::DropResponse,
        Outcome::DelayResponse | Outcome::KillAfter => Effect::HoldResponse,
        _ => Effect::HoldRequest,
    }
}

fn at_brokers(cell: &Cell) -> Fault {
    let times = if cell.is_long { u64::MAX } else { 1 };
    let unavailable = || Fault::new(Action::RejectProduce).error_code("NOT_ENOUGH_REPLICAS");
    match (cell.outcome, &cell.call) {
        (Outcome::Failover, _) => Fault::new(Action::HoldReplication),
        (Outcome::HoldOne, _) => Fault::new(Action::HoldRequest).times(1),
        (Outcome::Refuse, Call::Produce(_)) => unavailable().times(times),
        // A held request would block the other topics on its connection, so the records wait in the client's retries.
        (Outcome::KillBefore, Call::Produce(Some(_))) => unavailable().times(u64::MAX),
        (outcome, _) => match effect(outcome) {
            Effect::Reject => Fault::new(Action::RejectProduce).times(times),
            Effect::Refuse => Fault::new(Action::DropRequest).times(times),
            Effect::DropResponse => Fault::new(Action::DropResponse).times(times),
            Effect::HoldRequest => Fault::new(Action::HoldRequest),
            Effect::HoldResponse => Fault::new(Action::HoldResponse),
        },
    }
}

/// Names a call in a sentence.
pub(super) fn describe(call: &Call) -> String {
    describe_as(call, "request")
}

/// Names the calls that a fault has hit, as in `2 Produce requests of instance 1 and 1 of instance 2`.
pub(super) fn describe_hits(call: &Call, hits: &BTreeMap<u16, u64>) -> String {
    let counts = hits.iter().enumerate().map(|(index, (instance, count))| {
        let what = match (index, count) {
            (0, 1) => describe(call) + " ",
            (0, _) => describe_as(call, "requests") + " ",
            _ => String::new(),
        };
        format!("{count} {what}of instance {instance}")
    });
    Vec::from_iter(counts).join(" and ")
}

fn describe_as(call: &Call, noun: &str) -> String {
    match call {
        Call::Produce(None) => format!("Produce {noun}"),
        Call::Produce(Some(topic)) => format!("Produce {noun} to {topic:?}"),
        Call::Api(api, _) => format!("{api} {noun}"),
        Call::Step(step) => match &step.label {
            Some(label) => format!("{noun} {call} ({label})"),
            None => format!("{noun} {call}"),
        },
    }
}
