//! A node's top-level state machine: routes calls to its components and emits their effects in order.
//!
//! # Lifecycle
//!
//! | stage | work | ends when |
//! | --- | --- | --- |
//! | reading | the identity, checkpoints and clean-shutdown marker are read | all are read |
//! | replaying | after an unclean shutdown, the journal's records are written to their segments | durable |
//! | repairing | a corrupt identity is restored, or a corrupt metadata log set aside | durable: back to reading |
//! | identifying | a new directory gets its `meta.properties`, unless this node is the only voter | durable |
//! | joining | metadata log recovered or bootstrapped, quorum leader elected, broker registered | registration replayed here |
//! | unmarking | the clean-shutdown marker is removed, if there is one | durable |
//! | registered | partitions start | unfenced: [`Event::Ready`] |
//! | running | requests are served | [`Call::Stop`] |
//! | stopping | requests completed, logs closed and flushed, checkpoints and marker written | [`Effect::Stopped`] |
//! | failed | none | |
//!
//! # The driver
//!
//! After every [`Broker::call`] the driver takes all effects. It may delay or fail any storage operation, since the broker
//! itself holds back dependent work. It makes a [`Call::Timeout`] at [`Broker::deadline`] or later.

mod budgets;
mod call;
mod configs;
mod coordinating;
mod coordinator_calls;
mod disk_watch;
mod effects;
mod forecasts;
mod joining;
mod liveness;
mod load_survey;
pub mod mirroring;
mod outbound;
mod peer_logins;
mod polling;
mod probe;
mod repairing;
mod replay_check;
mod routing;
pub mod schemas;
mod security;
mod starting;
mod status;
mod stopping;
mod stuck_partitions;
mod tiering;

use std::collections::VecDeque;

pub use probe::{PartitionProbe, Probe, QuorumProbe};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng, SeedableRng},
};
pub use status::{LimitUsage, ReplicaStatus, ShareStatus, Status};

pub use self::call::Call;
use self::{
    coordinating::Coordinators, outbound::Outbound, peer_logins::PeerLogins, stopping::Stopping,
};
pub use crate::frontend::ConnectionRates;
pub use crate::{
    boundary::{BrokerConfig, Identity, Listener, Voter},
    coordinator::{GroupSummary, SharePartitionSummary},
    effect::Effect,
    frontend::{CheckedFrame, Prevalidation},
    replica_manager::ScrubTotals,
    share::ShareTotals,
};
use crate::{
    capacity::LongWaits,
    cluster::{Cluster, Tracked, agreement},
    config::{BrokerSettings, Layers, MemoryBudget, OverrideMap, StaticConfig},
    deadline::earliest,
    event::Event,
    frontend::{Authenticator, Frontend, Services, SessionIds},
    logdir::{BootstrapDenial, MarkerRemoval, Repair, Startup},
    replica_manager::{Env, LOG_DIR, ReplicaManager},
    security::SecuritySettings,
    storage::{FilePath, LogDirId, Owner, StorageQueue},
    time::{Instant, Now},
};

/// The owner of the metadata log's storage operations; the replica manager owns the rest.
const RAFT: Owner = Owner::METADATA;

/// The deterministic state machine of one node. It performs no I/O.
#[derive(Debug)]
pub struct Broker {
    config: BrokerConfig,
    fixed: StaticConfig,
    identity: Identity,
    rng: ChaCha12Rng,
    now: Now,
    storage: StorageQueue,
    outputs: VecDeque<Effect>,
    stage: Stage,
    cluster: Option<Tracked<Cluster>>,
    /// Known once the log directory is read.
    bootstrap_denial: Option<BootstrapDenial>,
    outbound: Outbound,
    liveness: liveness::Liveness,
    disk: disk_watch::DiskWatch,
    /// Whether clients are turned away because the disk is stalled.
    is_withdrawn: bool,
    frontend: Frontend,
    replicas: ReplicaManager,
    coordinators: Coordinators,
    /// Whether consumers may fetch from a follower in their rack.
    reads_near: bool,
    /// The limits last sent to the driver.
    connection_limits: Option<crate::config::ConnectionLimits>,
    ignored_configs: configs::IgnoredConfigs,
    /// Of the frames that the driver does not read for lack of memory.
    request_waits: LongWaits,
    stuck_partitions: stuck_partitions::StuckPartitions,
    forecasts: forecasts::Forecasts,
    load_survey: load_survey::LoadSurvey,
}

#[derive(Debug)]
enum Stage {
    Reading(Box<Startup>),
    Rewriting(Box<starting::Rewriting>),
    Replaying(Box<starting::Replaying>),
    Repairing(Box<Repair>),
    Identifying,
    Joining,
    Unmarking {
        removal: MarkerRemoval,
        is_unfenced: bool,
    },
    Registered,
    Running,
    Stopping(Stopping),
    Failed,
}

impl Broker {
    /// Creates a broker; its first effects read the log directory.
    ///
    /// With invalid settings it emits [`Event::Fatal`] and stops.
    #[must_use]
    pub fn new(config: BrokerConfig, identity: Identity, now: Now) -> Self {
        let root = FilePath::root(LogDirId(0));
        let mut storage = StorageQueue::default();
        let (planted, is_alone) = (config.planted, config.is_alone());
        let startup = Startup::start(&mut storage, LOG_DIR, root.clone(), planted, is_alone);
        let settings = StaticConfig::new(config.properties.clone());
        let (fixed, rejected) = match settings {
            Ok(fixed) => (fixed, None),
            Err(errors) => {
                let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
                (StaticConfig::default(), Some(errors.join("; ")))
            }
        };
        let (security, rejected) = match SecuritySettings::read(&config, identity.seed) {
            Ok(security) => (security, rejected),
            Err(message) => (SecuritySettings::default(), rejected.or(Some(message))),
        };
        let logins = PeerLogins::new(&security, identity.seed);
        let none = OverrideMap::new();
        let settings = BrokerSettings::resolve(&Layers::new(&fixed, &none, &none));
        let memory = MemoryBudget::of(&fixed);
        let session_slots = settings.max_incremental_fetch_session_cache_slots;
        let listeners = config.listeners.clone();
        let mut rng = ChaCha12Rng::from_seed(identity.seed);
        let mut broker = Self {
            coordinators: Coordinators::new(&Layers::new(&fixed, &none, &none)),
            outbound: Outbound::new(config.node_id, rng.next_u64(), logins),
            rng,
            now,
            storage,
            outputs: VecDeque::new(),
            stage: Stage::Reading(Box::new(startup)),
            cluster: None,
            bootstrap_denial: None,
            liveness: liveness::Liveness::default(),
            disk: disk_watch::DiskWatch::new(&Layers::new(&fixed, &none, &none)),
            is_withdrawn: false,
            frontend: Frontend::new(
                &fixed,
                planted,
                listeners,
                Authenticator::new(&fixed, security.listeners, identity.seed),
                usize::try_from(session_slots).unwrap_or(0),
                SessionIds::new(identity.seed),
            ),
            replicas: ReplicaManager::new(config.node_id, root, memory, planted),
            fixed,
            reads_near: settings.reads_near_replicas,
            connection_limits: None,
            ignored_configs: Default::default(),
            request_waits: LongWaits::default(),
            stuck_partitions: stuck_partitions::StuckPartitions::new(),
            forecasts: forecasts::Forecasts::default(),
            load_survey: load_survey::LoadSurvey::default(),
            identity,
            config,
        };
        if let Some(message) = rejected {
            broker.fail(message);
        }
        broker.hand_out_storage();
        broker
    }

    /// Handles one call and queues the resulting effects.
    pub fn call(&mut self, now: Now, call: Call) {
        // A recording omits the time of the other calls, so the broker must not read it.
        if !call.is_timed() {
            return self.route(call);
        }
        self.now = agreement::corrected(self.cluster.as_mut(), self.now, now);
        match call {
            // Every command gets an outcome, even from a broker that has failed.
            Call::Schemas { id, .. } if !self.is_serving() => {
                return self.reject_schema_command(id);
            }
            Call::Store { .. } if !self.serves_partitions() => return,
            _ if matches!(self.stage, Stage::Failed) => return,
            _ => {}
        }

        let reach = polling::Reach::of(&call, &self.outbound);
        self.route(call);
        self.settle(reach);
        self.hand_out_storage();
    }

    /// Returns when [`Call::Timeout`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        if matches!(self.stage, Stage::Failed) {
            return None;
        }
        let stopping = match &self.stage {
            Stage::Stopping(stopping) => stopping.deadline(),
            _ => None,
        };
        earliest!(
            self.replicas.deadline(),
            self.coordinators.deadline(),
            self.frontend.deadline(),
            self.cluster
                .as_ref()
                .and_then(|cluster| cluster.cached_deadline(Cluster::deadline)),
            self.outbound.deadline(),
            self.liveness.deadline(),
            self.disk.deadline(),
            stopping,
        )
    }

    /// Returns the size of the pending Produce requests that are in memory. A driver counts it against
    /// [`MemoryBudget::requests`] before it receives another large one.
    #[must_use]
    pub const fn pending_produce_bytes(&self) -> usize {
        self.frontend.produce_bytes()
    }

    /// Returns a snapshot of internal state for white-box checkers.
    #[must_use]
    pub fn probe(&self) -> Probe {
        probe::take(self)
    }

    /// Hashes the probe and the committed metadata, for checkers to compare.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        probe::hash(self)
    }

    /// Emits a fatal error, once, and stops all work.
    fn fail(&mut self, message: String) {
        if matches!(self.stage, Stage::Failed) {
            return;
        }
        self.stage = Stage::Failed;
        self.outputs
            .push_back(Effect::Event(Event::Fatal { message }));
        self.outputs.push_back(Effect::Stopped);
    }

    fn emit(&mut self, event: Event) {
        self.outputs.push_back(Effect::Event(event));
    }

    /// Returns the replica manager with everything that it borrows for a step.
    fn replicas(&mut self) -> (&mut ReplicaManager, Env<'_>) {
        let (_, replicas, env) = self.coordinator();
        (replicas, env)
    }

    /// Runs a step of the frontend with all that requests may use; `None` before the cluster is known.
    fn with_frontend<R>(
        &mut self,
        step: impl FnOnce(&mut Frontend, &mut Services<'_>) -> R,
    ) -> Option<R> {
        let cluster = self.cluster.as_mut()?;
        let (partitions, log_starts, closed_sizes) = self.replicas.for_clients();
        let mut services = Services {
            now: self.now,
            planted: self.config.planted,
            storage: &mut self.storage,
            outputs: &mut self.outputs,
            partitions,
            log_starts,
            closed_sizes,
            cluster,
            reads_near: self.reads_near,
            mirrors: &mut self.outbound.mirrors,
        };
        Some(step(&mut self.frontend, &mut services))
    }

    /// Returns whether partitions follow the metadata in this stage.
    const fn serves_partitions(&self) -> bool {
        matches!(
            self.stage,
            Stage::Registered | Stage::Running | Stage::Stopping(_)
        )
    }

    const fn is_serving(&self) -> bool {
        matches!(
            self.stage,
            Stage::Running | Stage::Stopping(Stopping::MovingLeaderships { .. })
        )
    }
}

#[cfg(test)]
mod tests;
