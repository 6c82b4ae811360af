//! Sets feature levels: at bootstrap, on `UpdateFeatures` and in an automatic upgrade. Each first waits for a probe of the voters.

use bytes::Bytes;

use super::{
    Cluster, ClusterConfig, ClusterEvent, ControllerRequestId, bootstrap, encode, raft_context,
    voter_probe::VoterProbe,
};
use crate::{
    config::broker_keys,
    controller::{
        AnyRequest, Capability, Ticket,
        features::{
            FEATURES, KAFKA_METADATA_VERSION, VoterFeatures, highest_common_levels,
            initial_level_max, initial_levels,
        },
        image::{MetadataImage, ReplayError},
        records::{BalancingV1, METADATA_VERSION, METADATA_VERSION_MAX, Record},
    },
    event::Event,
    ids::Uuid,
    peer::CallError,
    protocol::{
        ApiKey,
        messages::{ApiVersionsResponseData, FinalizedFeatureKey, SupportedFeatureKey},
    },
    storage::StorageQueue,
    time::{Instant, Now},
};

/// The minimum time between probes that no client waits for. The quorum's fetches wake the leader, so this needs no deadline.
const PROBE_BACKOFF_MS: u64 = 100;

/// The changes of feature levels that wait for a probe.
#[derive(Debug)]
pub(super) struct FeatureUpdates {
    probe: Option<VoterProbe>,
    next_probe: Instant,
    requests: Vec<(Ticket, AnyRequest)>,
    /// The first records of a new cluster, without feature levels.
    bootstrap_records: Vec<Record>,
    /// The bootstrap records of a single voter. Empty with other voters, which agree on the bootstrap first.
    first_records: Vec<Record>,
    auto_upgrade: bool,
    initial_level_max: u16,
}

impl FeatureUpdates {
    pub(super) fn new(config: &ClusterConfig<'_>, cluster_id: Uuid) -> Self {
        let mut bootstrap_records = bootstrap::first_records(config, cluster_id);
        let first_records = config.broker.is_alone().then(|| bootstrap_records.clone());
        bootstrap_records.retain(|record| !matches!(record, Record::FeatureLevel(_)));
        let image = MetadataImage::new();
        let layers = image.layers(config.fixed, config.broker.node_id);
        let auto_upgrade = layers.get(broker_keys::SEEDLOG_FEATURES_AUTO_UPGRADE_ENABLE);
        Self {
            initial_level_max: initial_level_max(&layers),
            probe: None,
            next_probe: Instant::ORIGIN,
            requests: Vec::new(),
            bootstrap_records,
            first_records: first_records.unwrap_or_default(),
            auto_upgrade: auto_upgrade == Some(true),
        }
    }

    pub(super) fn take_first_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.first_records)
    }

    /// Takes the outcome of a call; returns false if the call is not a probe.
    pub(super) fn on_response(
        &mut self,
        id: ControllerRequestId,
        outcome: &Result<Bytes, CallError>,
    ) -> bool {
        self.probe
            .as_mut()
            .is_some_and(|probe| probe.on_response(id, outcome))
    }
}

impl Cluster {
    /// Passes a request to this node's controller; `UpdateFeatures` waits for a probe.
    pub(super) fn decide_here(&mut self, now: Now, ticket: Ticket, request: AnyRequest) {
        if let AnyRequest::Voters(request) = request {
            self.queue_voter_change(now, ticket, request);
        } else if matches!(request, AnyRequest::UpdateFeatures(..))
            && self.controller.leading_epoch().is_some()
        {
            self.features.requests.push((ticket, request));
        } else {
            self.controller
                .handle_any(now.instant, ticket, request, &VoterFeatures::new());
        }
    }

    /// Starts a probe that is due or acts on a complete one; returns whether it did either.
    pub(super) fn advance_features(&mut self, now: Now, storage: &mut StorageQueue) -> bool {
        if let Some(probe) = self.features.probe.take_if(|probe| probe.is_complete()) {
            self.features.next_probe = now.instant.plus_millis(PROBE_BACKOFF_MS);
            self.on_probed(now, storage, &probe.into_features());
            return true;
        }
        if self.features.probe.is_some() || !self.is_probe_due(now.instant) {
            return false;
        }
        let probe = self.features.probe.insert(VoterProbe::default());
        let voters = self.raft.voters().iter().map(|voter| voter.id);
        for voter in voters.filter(|voter| *voter != self.node_id) {
            let id = self.controller_requests.next_id();
            let call = probe.request(id, voter, self.quorum_timeout_ms);
            self.events
                .push_back(ClusterEvent::CallController(voter, id, call));
        }
        true
    }

    fn is_probe_due(&self, now: Instant) -> bool {
        let brokers_allow_upgrade = || !self.auto_upgrade(&VoterFeatures::new()).is_empty();
        !self.features.requests.is_empty()
            || self.features.next_probe <= now
                && (self.raft.awaits_bootstrap() || brokers_allow_upgrade())
    }

    fn on_probed(&mut self, now: Now, storage: &mut StorageQueue, voters: &VoterFeatures) {
        for (ticket, request) in std::mem::take(&mut self.features.requests) {
            self.controller
                .handle_any(now.instant, ticket, request, voters);
        }
        self.controller.append_own(self.auto_upgrade(voters));
        if self.raft.awaits_bootstrap() && voters.values().all(Option::is_some) {
            let mut records = initial_levels(voters, self.features.initial_level_max);
            records.append(&mut self.features.bootstrap_records);
            // `seedlog.initial.metadata.version` may be below the level that a record needs.
            let mut image = MetadataImage::new();
            records.retain(|record| {
                !matches!(image.replay(record), Err(ReplayError::NotEnabled { .. }))
            });
            enable_balancer(&mut records);
            let mut context = raft_context(self.planted, now, storage);
            match encode(&records) {
                Ok(records) => self.raft.bootstrap(&mut context, records),
                Err(message) => self.events.push_back(ClusterEvent::Fatal(message)),
            }
        }
    }

    /// Returns the records of an automatic upgrade. There is none at the newest metadata version, so a disabled feature stays disabled.
    fn auto_upgrade(&self, voters: &VoterFeatures) -> Vec<Record> {
        match self.controller.speculative() {
            Some(image) if self.features.auto_upgrade && is_outdated(image) => {
                highest_common_levels(image, voters)
            }
            _ => Vec::new(),
        }
    }

    /// Adds the supported and finalized features to an ApiVersions response.
    pub(crate) fn advertise_features(&self, response: &mut ApiVersionsResponseData) {
        // Some clients use idempotence exactly when this API is listed. They must keep working until the upgrade is finalized.
        if !self.image().supports(Capability::ProducerIds) {
            response
                .api_keys
                .retain(|api| api.api_key != ApiKey::InitProducerId.key());
        }
        list_features(self.image(), response);
        response.finalized_features_epoch = self.controller.committed_end() - 1;
    }

    pub(super) fn warn_if_not_finalized(&mut self) {
        if is_outdated(self.image()) && !self.features.auto_upgrade {
            let message = format!(
                "the cluster is at {METADATA_VERSION}={} and this release supports {METADATA_VERSION_MAX}: the features of \
                 later levels are disabled; upgrade every node, then run `seedlog cluster upgrade`",
                self.image().feature_level(METADATA_VERSION)
            );
            self.events
                .push_back(ClusterEvent::Emit(Event::QuorumWarning { message }));
        }
    }
}

fn is_outdated(image: &MetadataImage) -> bool {
    (1..METADATA_VERSION_MAX).contains(&image.feature_level(METADATA_VERSION))
}

/// Turns automatic balancing on in a new cluster whose first records enable it. An upgraded cluster opts in.
pub(super) fn enable_balancer(records: &mut Vec<Record>) {
    let goals = Record::from(BalancingV1 {
        is_automatic: true,
        ..BalancingV1::default()
    });
    let enables = |record: &Record| match record {
        Record::FeatureLevel(it) => {
            it.name == METADATA_VERSION && it.level >= goals.metadata_version()
        }
        _ => false,
    };
    if records.iter().any(enables) {
        records.push(goals);
    }
}

fn list_features(image: &MetadataImage, response: &mut ApiVersionsResponseData) {
    let (kafka, release) = KAFKA_METADATA_VERSION;
    let supported = FEATURES.iter().map(|it| (it.name, it.min, it.max));
    let supported = supported
        .chain([(kafka, release, release)])
        .map(|(name, min, max)| {
            SupportedFeatureKey::default()
                .with_name(name.to_owned().into())
                .with_min_version(min.cast_signed())
                .with_max_version(max.cast_signed())
        });
    let levels = image
        .features()
        .iter()
        .map(|(name, level)| (name.as_str(), *level));
    let finalized = levels.chain([(kafka, release)]).map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(name.to_owned().into())
            .with_min_version_level(level.cast_signed())
            .with_max_version_level(level.cast_signed())
    });
    response.supported_features = supported.collect();
    response.finalized_features = finalized.collect();
}
