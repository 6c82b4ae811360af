//! The scripts of [`Audit`].

mod access;
mod admin;
mod brokers;
mod bystander;
mod cluster;
mod compaction;
mod credentials;
mod crowd;
mod defaults;
mod groups;
pub(crate) mod linking;
mod moves;
mod partition;
mod reads;
pub(crate) mod schemas;
mod script;
mod sessions;
mod settings;
pub(crate) mod share;
pub(crate) mod tenant;
mod throttles;
mod topics;
pub(super) mod transactions;
mod voters;
mod writes;

use std::{cell::Cell, collections::BTreeSet, ops::Range, rc::Rc};

use seedlog_core::protocol::{KafkaString, messages as m};

use self::script::{Connection, Io, Script, Step, Stop};
use super::Target;
use crate::{
    application::{Application, Observation},
    audit::{Audit, Basis, COMPLETES, FINAL_ATTEMPTS, Mismatch},
    random::Stream,
};

/// Begins the names of the audits' topics, groups and transactional ids.
pub(crate) const PREFIX: &str = "audit-";

/// The parameters of one audit.
#[derive(Debug)]
pub(crate) struct AuditPlan {
    pub(crate) audit: Audit,
    /// Unique in the run.
    pub(crate) number: usize,
    /// The number of brokers.
    pub(crate) nodes: usize,
    /// The indexes of the voters.
    pub(crate) voters: Range<usize>,
    /// Nothing in the plan changes the voter set.
    pub(crate) has_fixed_voters: bool,
    pub(crate) target: Target,
    /// The cluster is healthy, so running out of attempts is a failure.
    pub(crate) must_complete: bool,
    /// The leader epoch of a new topic.
    pub(crate) first_epoch: i32,
    /// How far a broker's timestamps may be ahead of the majority's time, by which state expires.
    pub(crate) clock_spread_ms: u64,
    /// The scenario's topics, with the internal ones that its applications need.
    pub(crate) topics: BTreeSet<String>,
    pub(crate) has_store: bool,
    /// The bytes of large blocks that the brokers have downloaded so far.
    pub(crate) downloaded: Rc<Cell<u64>>,
}

impl AuditPlan {
    fn has_topic(&self, name: &str) -> bool {
        self.topics.contains(name)
    }

    pub(crate) fn start(self, stream: Stream) -> Box<dyn Application> {
        let io = Io::default();
        let auditor = Auditor {
            plan: self,
            io: io.clone(),
            stream,
            name: String::new(),
            has_topic: false,
            basis: Basis::Nothing,
        };
        Box::new(Script::new(io, auditor.run()))
    }
}

struct Auditor {
    plan: AuditPlan,
    io: Io,
    stream: Stream,
    /// The name of this attempt's temporary topic or group.
    name: String,
    has_topic: bool,
    basis: Basis,
}

impl Auditor {
    async fn run(mut self) {
        let audit = self.plan.audit;
        let attempts = if self.plan.must_complete {
            FINAL_ATTEMPTS
        } else {
            2
        };
        for attempt in 1..=attempts {
            self.name = format!("{PREFIX}{}.{attempt}", self.plan.number);
            self.basis = Basis::Nothing;
            let since = self.io.now();
            let (guarantee, seen) = match self.attempt().await {
                Ok(()) => {
                    self.io.observe(Observation::Activity(audit.name()));
                    return self.clean_up().await;
                }
                Err(Stop::Wrong(guarantee, seen)) => (guarantee, seen),
                Err(Stop::Interrupted(seen)) if self.plan.must_complete && attempt == attempts => {
                    (COMPLETES, seen)
                }
                Err(Stop::Interrupted(_)) => {
                    self.io.sleep(attempt * 1_000).await;
                    self.clean_up().await;
                    continue;
                }
            };
            let seen = format!("{}: {seen}", self.io.last_request());
            return self.io.observe(Observation::Mismatch(Mismatch {
                audit,
                guarantee,
                seen,
                basis: self.basis,
                since,
            }));
        }
    }

    async fn attempt(&mut self) -> Step {
        match self.plan.audit {
            Audit::Lookups => reads::lookups(self).await,
            Audit::FetchSession => sessions::run(self).await,
            Audit::DeleteRecords => reads::delete_records(self).await,
            Audit::Records => writes::records(self).await,
            Audit::Retention => writes::retention(self).await,
            Audit::Sequences => writes::sequences(self).await,
            Audit::ProducerExpiry => writes::producer_expiry(self).await,
            Audit::Reassignment => moves::reassignment(self).await,
            Audit::Decommission => moves::decommission(self).await,
            Audit::Rebalance => moves::rebalance(self).await,
            Audit::Access => access::run(self).await,
            Audit::Credentials => credentials::run(self).await,
            Audit::Defaults => defaults::run(self).await,
            Audit::Takeover => defaults::take_over_store(self).await,
            Audit::Bystander => bystander::run(self).await,
            Audit::Crowd => crowd::run(self).await,
            Audit::Tenant => tenant::run(self).await,
            Audit::Throttles => throttles::run(self).await,
            Audit::Settings => settings::run(self).await,
            Audit::MinIsr => settings::min_isr(self).await,
            Audit::RetentionTime => settings::retention_time(self).await,
            Audit::FlushPolicy => settings::flush_policy(self).await,
            Audit::Admin => admin::run(self).await,
            Audit::Recreation => admin::recreation(self).await,
            Audit::Topics => topics::run(self).await,
            Audit::Voters => voters::run(self).await,
            Audit::Groups => groups::run(self).await,
            Audit::Compaction | Audit::CoordinatorCompaction => compaction::run(self).await,
            Audit::Cluster => cluster::run(self).await,
        }
    }

    /// Best effort: a leftover topic only slows the run.
    async fn clean_up(&mut self) {
        if std::mem::take(&mut self.has_topic)
            && let Ok(broker) = self.any_broker().await
        {
            let _ = topics::delete(&broker, &self.name).await;
        }
    }

    async fn any_broker(&mut self) -> Step<Connection> {
        self.io.connect(self.stream.index(self.plan.nodes)).await
    }

    async fn broker(&self, id: i32) -> Step<Connection> {
        let node =
            super::wire::node(id).ok_or_else(|| Stop::Interrupted("no leader".to_owned()))?;
        script::check(
            node < self.plan.nodes,
            "a response names only brokers that exist",
            id,
        )?;
        self.io.connect(node).await
    }

    async fn coordinator(&mut self, key: &KafkaString, key_type: i8) -> Step<Connection> {
        let request = message!(m::FindCoordinatorRequestData {
            key: key.clone(),
            key_type
        });
        let found = self.any_broker().await?.call(3, &request).await?;
        script::succeeded(found.error_code)?;
        self.broker(found.node_id).await
    }

    /// Draws from `low..=high`.
    fn draw(&mut self, low: i64, high: i64) -> i64 {
        low + self.stream.within(0..=high.abs_diff(low)).cast_signed()
    }
}

fn text(text: &str) -> KafkaString {
    text.to_owned().into()
}
