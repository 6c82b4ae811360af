//! Applications in the cluster: their observations, and the faults of group members.

use std::collections::BTreeMap;

use super::{Cluster, ClusterEvent, client_side::Machine, inject::Effect};
use crate::{
    application::{Application, Observation},
    checker::Cause,
    client::ClientInput,
    group::MemberFault,
    plan::Fault,
    share::ShareObservation,
    source::SharedSource,
    transaction::{TransactionObservation, TransactionStep},
};

#[derive(Debug, Default)]
pub(super) struct Applications {
    /// The clients that are group members.
    members: Vec<usize>,
    /// Faults that wait for a step, each with its delay in microseconds and its index in the plan.
    at_steps: Vec<(Awaited, u64, usize)>,
    activity: BTreeMap<&'static str, u64>,
    /// The source of a cluster link, and the client that serves it.
    pub(super) source: Option<(usize, SharedSource)>,
}

/// A step of a client for which a fault can wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Transaction(TransactionStep),
    Acknowledgement,
}

impl Awaited {
    const fn of(observation: &Observation) -> Option<Self> {
        match observation {
            Observation::Transaction(TransactionObservation::Step(step)) => {
                Some(Self::Transaction(*step))
            }
            Observation::Share(ShareObservation::Acknowledging(_)) => Some(Self::Acknowledgement),
            _ => None,
        }
    }
}

impl Cluster {
    pub(crate) fn add_application(&mut self, application: Box<dyn Application>) {
        self.add_machine(Machine::Application(application));
    }

    pub(crate) fn add_member(&mut self, member: Box<dyn Application>) {
        self.applications.members.push(self.visitors.len());
        self.add_application(member);
    }

    pub(crate) const fn activity(&self) -> &BTreeMap<&'static str, u64> {
        &self.applications.activity
    }

    pub(super) fn strike_member(&mut self, member: usize, fault: MemberFault) -> Effect {
        let members = &self.applications.members;
        let Some(client) = member
            .checked_rem(members.len())
            .map(|index| members[index])
        else {
            return Effect::None;
        };
        let visitor = &mut self.visitors[client];
        let Machine::Application(application) = &mut visitor.machine else {
            unreachable!("a member is an application");
        };
        if !application.inject(visitor.clock.read(self.engine.now()), fault) {
            return Effect::None;
        }
        self.feed_client(client, ClientInput::Timeout);
        Effect::Now
    }

    pub(super) fn await_step(&mut self, step: Awaited, micros: u64, fault: &Fault) -> Effect {
        let index = self.plan.push(fault.clone());
        self.applications.at_steps.push((step, micros, index));
        Effect::Now
    }

    pub(super) fn collect_observations(&mut self, client: usize) {
        let moment = self.moment();
        let visitor = &mut self.visitors[client];
        let Machine::Application(application) = &mut visitor.machine else {
            return;
        };
        let cause = visitor.cause.map(|(node, stamp)| Cause {
            node,
            left: stamp.at,
            step: stamp.step,
            disk: &self.hosts[node].device.disk,
        });
        for observation in application.take_observations() {
            if let Some(step) = Awaited::of(&observation) {
                for (_, micros, index) in self
                    .applications
                    .at_steps
                    .extract_if(.., |armed| armed.0 == step)
                {
                    self.engine
                        .schedule_in(micros.saturating_mul(1_000), ClusterEvent::Fault { index });
                }
            }
            if let Observation::Activity(name) = observation {
                *self.applications.activity.entry(name).or_default() += 1;
            } else {
                self.checkers
                    .observe(moment, client, &observation, cause.as_ref());
                self.trace.push_observation(moment, client, observation);
            }
        }
    }
}
