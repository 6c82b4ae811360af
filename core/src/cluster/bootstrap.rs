//! Builds the Raft configuration and the bootstrap records of a new cluster.

use super::{Addresses, ClusterConfig, encode};
use crate::{
    boundary::Listener,
    config::{BrokerSettings, broker_keys, setting::BrokerSetting},
    controller::{
        decide::{
            BootstrapContext, bootstrap_records,
            replication_defaults::{REDUNDANT_BROKERS, redundant_defaults},
        },
        image::{
            MetadataImage,
            formation::{self, AWAITS_BROKERS, AWAITS_VOTERS},
        },
        records::{EndpointV1, Record, ScramCredentialV1, VoterV1},
    },
    ids::Uuid,
    logdir::{cluster_id, names},
    raft::{Endpoint, PeerSettings, RaftConfig, Voter, VoterSet},
    security::initial_users,
};

/// `PLAINTEXT` in Kafka's numbering of security protocols.
const PLAINTEXT: i16 = 0;

pub(super) fn raft_config(
    config: &ClusterConfig<'_>,
    settings: &BrokerSettings,
    bootstrap_id: Uuid,
) -> RaftConfig {
    let mut raft = RaftConfig::new(String::new(), check_cluster, voters(config));
    raft.cluster_id.clone_from(&config.meta.cluster_id);
    raft.seed = config.seed;
    // The checkpoint may still describe the log that was set aside.
    raft.recovery_point = if was_reset(config) {
        0
    } else {
        config.recovery_point
    };
    raft.is_new_identity = config.is_new;
    if !config.broker.is_alone() {
        raft.bootstrap_records = encode(&first_records(config, bootstrap_id)).unwrap_or_default();
    }
    let unsigned = |value: i64| u64::try_from(value).unwrap_or(0);
    raft.max_record_bytes_between_snapshots =
        unsigned(settings.metadata_log_max_record_bytes_between_snapshots);
    raft.max_snapshot_interval_ms = unsigned(settings.metadata_log_max_snapshot_interval_ms);
    raft.election_timeout_ms = unsigned(settings.controller_quorum_election_timeout_ms);
    raft.election_backoff_max_ms = unsigned(settings.controller_quorum_election_backoff_max_ms);
    raft.fetch_timeout_ms = unsigned(settings.controller_quorum_fetch_timeout_ms);
    raft.request_timeout_ms = unsigned(settings.controller_quorum_request_timeout_ms);
    raft.max_retention_bytes = number(config, broker_keys::METADATA_MAX_RETENTION_BYTES)
        .unwrap_or(raft.max_retention_bytes);
    raft.max_retention_ms =
        number(config, broker_keys::METADATA_MAX_RETENTION_MS).unwrap_or(raft.max_retention_ms);
    raft.segment_ms = number(config, broker_keys::METADATA_LOG_SEGMENT_MS)
        .unwrap_or(raft.segment_ms)
        .max(1);
    raft.segment_bytes =
        number(config, broker_keys::METADATA_LOG_SEGMENT_BYTES).unwrap_or(raft.segment_bytes);
    raft
}

pub(super) fn peer_settings(config: &ClusterConfig<'_>) -> PeerSettings {
    PeerSettings {
        snapshot_chunk_bytes: number(
            config,
            broker_keys::CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES,
        ),
        cluster_data: config.cluster_data.clone(),
        was_reset: was_reset(config),
        bootstrap_denial: config.bootstrap_denial.clone(),
        ..Addresses::new(config.broker).peer_settings(config.broker)
    }
}

fn was_reset(config: &ClusterConfig<'_>) -> bool {
    config
        .cluster_data
        .as_deref()
        .is_some_and(names::is_corrupt_metadata_log)
}

fn number<T: TryFrom<i64>>(config: &ClusterConfig<'_>, setting: BrokerSetting<i64>) -> Option<T> {
    let image = MetadataImage::new();
    image
        .layers(config.fixed, config.broker.node_id)
        .get(setting)?
        .try_into()
        .ok()
}

fn voters(config: &ClusterConfig<'_>) -> VoterSet {
    let local = Voter {
        id: config.broker.node_id,
        directory: Some(config.meta.directory_id),
        endpoints: Addresses::local_endpoints(config.broker),
    };
    if config.broker.is_alone() {
        return VoterSet::new([local]);
    }
    let name = config.broker.controller_listener();
    VoterSet::new(config.broker.voters.iter().map(|voter| {
        if voter.node_id == local.id {
            return local.clone();
        }
        Voter {
            id: voter.node_id,
            directory: None,
            endpoints: vec![Endpoint {
                name: name.to_owned(),
                host: voter.host.clone(),
                port: voter.port,
            }],
        }
    }))
}

pub(super) fn voter_record(voter: &Voter) -> VoterV1 {
    VoterV1 {
        node_id: voter.id,
        directory_id: voter.key().directory,
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
    }
}

pub(super) fn first_records(config: &ClusterConfig<'_>, bootstrap_id: Uuid) -> Vec<Record> {
    let image = MetadataImage::new();
    let known = config.meta.cluster_id.clone();
    let cluster_id =
        known.unwrap_or_else(|| cluster_id::generate(&config.broker.properties, bootstrap_id));
    let voters = voters(config);

    let context = BootstrapContext {
        cluster_id,
        voters: voters.iter().map(voter_record).collect(),
        layers: image.layers(config.fixed, config.broker.node_id),
    };
    let mut records = bootstrap_records(&image, &context);
    records.extend(formation_records(config, voters.len()));
    for (user, scram, credential) in initial_users(&config.broker.properties, config.seed) {
        records.push(ScramCredentialV1::new(user, scram.code(), credential).into());
    }
    // With other voters the feature levels, and so the balancer, depend on their releases.
    if config.broker.is_alone() {
        super::features::enable_balancer(&mut records);
    }
    records
}

/// Returns the records by which a new cluster becomes as redundant as its files make it look.
fn formation_records(config: &ClusterConfig<'_>, voters: usize) -> Vec<Record> {
    let (broker, mut records) = (config.broker, Vec::new());
    let listed = broker.listed_controllers();
    if voters < listed {
        records.push(formation::record(AWAITS_VOTERS, Some(listed.to_string())));
    }

    // The other controllers are taken to have this one's roles. If the choice waited for their brokers, the first topic could get
    // one replica. No node can join one that has no controller listener.
    if broker.is_broker() && listed >= REDUNDANT_BROKERS {
        let files = [config.fixed.values()];
        records.extend(redundant_defaults(&MetadataImage::new(), &files));
    } else if broker.listeners.iter().any(Listener::is_controller) {
        records.push(formation::record(AWAITS_BROKERS, Some(true.to_string())));
    }
    records
}

fn endpoint(endpoint: &Endpoint) -> EndpointV1 {
    EndpointV1 {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: PLAINTEXT,
    }
}

/// Rejects the metadata log of another cluster.
fn check_cluster(cluster_id: &str, record: &[u8]) -> Result<(), String> {
    match Record::decode(record) {
        Ok(Record::ClusterId(found)) if found.cluster_id != cluster_id => Err(format!(
            "found cluster id {}, expected {cluster_id}",
            found.cluster_id
        )),
        _ => Ok(()),
    }
}
