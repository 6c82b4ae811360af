//! The broker's side of registration, heartbeats and fencing (KIP-631).

use super::ClusterConfig;
use crate::{
    controller::{
        features::FEATURES,
        image::BrokerImage,
        messages::{
            BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, BrokerRegistrationRequestData,
            BrokerRegistrationResponseData,
        },
        records::Record,
    },
    ids::{NodeId, Uuid},
    protocol::{
        ErrorCode, KafkaString,
        messages::registration::{Feature, Listener},
        private::{BrokerHealth, Carrier, CurrentEpoch, HandoverSupport, ReplacedEpoch},
    },
    security::SecurityProtocol,
    time::Instant,
};

/// How long DUPLICATE_BROKER_REGISTRATION is retried (`initial.broker.registration.timeout.ms`).
const DUPLICATE_MS_MAX: u64 = 60_000;

/// The registration of this incarnation.
///
/// | stage | meaning | ends with |
/// | --- | --- | --- |
/// | idle | the cluster id is not known yet | [`Registration::begin`] |
/// | requested | BrokerRegistration is in flight | the response or the record, whichever arrives first |
/// | registered | heartbeats report the replayed metadata offset | the record that unfences |
#[derive(Debug)]
pub(super) struct Registration {
    node_id: NodeId,
    incarnation: Uuid,
    request: BrokerRegistrationRequestData,
    clean_epoch: i64,
    was_clean: bool,
    has_begun: bool,
    rejected_since: Option<Instant>,
    /// The previous incarnation's epoch, according to the metadata replayed so far.
    previous: Option<i64>,
    epoch: Option<i64>,
    /// Whether this node has replayed this registration.
    is_read: bool,
    is_unfenced: bool,
    heartbeat_due: Option<Instant>,
    wants_shut_down: bool,
    may_stop: bool,
    is_disk_stalled: bool,
    /// The time of the last heartbeat response; `None` if it reported the broker as fenced.
    unfenced_at: Option<Instant>,
}

/// A change to this broker's registration in the committed metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegistrationChange {
    /// The broker may start its assigned partitions.
    Registered,
    /// The broker may lead and join ISRs.
    Unfenced,
    /// Another incarnation registered, or the broker was unregistered.
    Replaced,
}

impl Registration {
    pub(super) fn new(config: &ClusterConfig<'_>) -> Self {
        let listeners = config
            .broker
            .listeners
            .iter()
            .filter(|listener| !listener.is_controller())
            .map(|listener| Listener {
                name: KafkaString::from(listener.name.clone()),
                host: KafkaString::from(listener.advertised_host.clone()),
                port: listener.advertised_port,
                security_protocol: SecurityProtocol::of_listener(
                    &config.broker.properties,
                    &listener.name,
                ) as i16,
                ..Listener::default()
            })
            .collect();
        let request = BrokerRegistrationRequestData {
            broker_id: config.broker.node_id.0,
            incarnation_id: config.incarnation.into(),
            listeners,
            rack: config.broker.rack.clone().map(KafkaString::from),
            features: supported_features(),
            log_dirs: vec![config.meta.directory_id.into()],
            // The controller compares the clean-shutdown marker's epoch with the latest registration.
            previous_broker_epoch: config.clean_epoch,
            ..BrokerRegistrationRequestData::default()
        };
        Self {
            node_id: config.broker.node_id,
            incarnation: config.incarnation,
            request,
            clean_epoch: config.clean_epoch,
            was_clean: false,
            has_begun: false,
            rejected_since: None,
            previous: None,
            epoch: None,
            is_read: false,
            is_unfenced: false,
            heartbeat_due: None,
            wants_shut_down: false,
            may_stop: false,
            is_disk_stalled: false,
            unfenced_at: None,
        }
    }

    /// Returns the registration request on the first call only.
    pub(super) fn begin(&mut self, cluster_id: &str) -> Option<BrokerRegistrationRequestData> {
        if std::mem::replace(&mut self.has_begun, true) {
            return None;
        }
        self.request.cluster_id = KafkaString::from(cluster_id.to_owned());
        let known = self.clean_epoch.max(self.previous.unwrap_or(-1));
        self.request.set_payload(&ReplacedEpoch(known));
        Some(self.request.clone())
    }

    /// Looks for this incarnation's registration among records being appended here; its epoch is known from then on.
    pub(super) fn learn_epoch(&mut self, records: &[Record]) -> bool {
        let own = records.iter().find_map(|record| match record {
            Record::RegisterBroker(own)
                if own.broker_id == self.node_id && own.incarnation_id == self.incarnation =>
            {
                Some(own.broker_epoch)
            }
            _ => None,
        });
        if own.is_some() {
            self.epoch = own;
        }
        own.is_some()
    }

    /// Returns `Ok(true)` if the registration must be retried.
    pub(super) fn on_response(
        &mut self,
        now: Instant,
        response: &BrokerRegistrationResponseData,
    ) -> Result<bool, String> {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                // An epoch taken from a local append may have been lost with this node's leadership.
                self.epoch = Some(response.broker_epoch);
                self.heartbeat_due = Some(Instant::ORIGIN);
                Ok(false)
            }
            Some(ErrorCode::StaleBrokerEpoch) => {
                let CurrentEpoch(epoch) = CurrentEpoch::read(response);
                self.request.set_payload(&ReplacedEpoch(epoch));
                Ok(true)
            }
            Some(ErrorCode::DuplicateBrokerRegistration) => {
                let since = *self.rejected_since.get_or_insert(now);
                if since.plus_millis(DUPLICATE_MS_MAX) > now {
                    return Ok(true);
                }
                Err(format!(
                    "another running process is registered as broker {}: stop it, or give this one a unique node.id and an \
                     empty log directory",
                    self.node_id
                ))
            }
            Some(code) if code.is_retriable() => Ok(true),
            code => Err(format!(
                "the controller rejected the registration of broker {}: {}",
                self.node_id,
                code.map_or("UNKNOWN", ErrorCode::name)
            )),
        }
    }

    /// Returns the request for a retry.
    pub(super) fn request(&self) -> BrokerRegistrationRequestData {
        assert!(self.has_begun, "a retry follows a first attempt");
        self.request.clone()
    }

    /// Compares this broker's entry in the committed image with the last known state.
    pub(super) fn observe(&mut self, broker: Option<&BrokerImage>) -> Vec<RegistrationChange> {
        let own = broker.filter(|broker| broker.incarnation_id == self.incarnation);
        let Some(own) = own else {
            self.previous = broker.map(|broker| broker.epoch);
            return match self.is_read {
                true => vec![RegistrationChange::Replaced],
                false => Vec::new(),
            };
        };
        let mut changes = Vec::new();
        self.epoch = Some(own.epoch);
        if !std::mem::replace(&mut self.is_read, true) {
            self.was_clean = self.clean_epoch >= 0 && self.previous == Some(self.clean_epoch);
            // Heartbeat immediately, since unfencing waits for it.
            self.heartbeat_due = Some(Instant::ORIGIN);
            changes.push(RegistrationChange::Registered);
        }
        if !own.fenced && !self.is_unfenced {
            changes.push(RegistrationChange::Unfenced);
        }
        self.is_unfenced = !own.fenced;
        changes
    }

    /// Builds a heartbeat, once the epoch is known, and schedules the next for `due`.
    pub(super) fn heartbeat(
        &mut self,
        due: Instant,
        read: i64,
    ) -> Option<BrokerHeartbeatRequestData> {
        let broker_epoch = self.epoch?;
        self.heartbeat_due = Some(due);
        let mut request = BrokerHeartbeatRequestData {
            broker_id: self.node_id.0,
            broker_epoch,
            current_metadata_offset: read,
            want_shut_down: self.wants_shut_down,
            ..BrokerHeartbeatRequestData::default()
        };
        request.set_payload(&HandoverSupport);
        if self.is_disk_stalled {
            request.want_fence = true;
            request.set_payload(&BrokerHealth::STALLED_DISK);
        }
        Some(request)
    }

    /// Brings the next heartbeat forward.
    pub(super) const fn heartbeat_at(&mut self, now: Instant) {
        self.heartbeat_due = Some(now);
    }

    /// A change is reported at once.
    pub(super) const fn set_disk_stalled(&mut self, now: Instant, is_stalled: bool) {
        if std::mem::replace(&mut self.is_disk_stalled, is_stalled) != is_stalled {
            self.heartbeat_due = Some(now);
        }
    }

    /// A stalled node cannot replay the metadata log, so this goes by heartbeat responses.
    pub(super) fn is_stalled_and_fenced(&self, now: Instant, session_ms: u64) -> bool {
        self.is_disk_stalled
            && self
                .unfenced_at
                .is_none_or(|at| at.plus_millis(session_ms) <= now)
    }

    /// Returns true for the first response that approves a requested shutdown.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Instant,
        response: &BrokerHeartbeatResponseData,
    ) -> bool {
        self.unfenced_at = (!response.is_fenced).then_some(now);
        let may_stop =
            self.wants_shut_down && response.error_code == 0 && response.should_shut_down;
        let is_first = may_stop && !self.may_stop;
        self.may_stop |= may_stop;
        is_first
    }

    /// Requests a controlled shutdown in every heartbeat from now on.
    pub(super) fn shut_down(&mut self) {
        self.wants_shut_down = true;
        self.heartbeat_due = Some(Instant::ORIGIN);
    }

    pub(super) fn is_heartbeat_due(&self, now: Instant) -> bool {
        self.epoch.is_some() && self.heartbeat_due.is_some_and(|due| due <= now)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.heartbeat_due.filter(|_| self.epoch.is_some())
    }

    pub(super) const fn epoch(&self) -> Option<i64> {
        self.epoch
    }

    pub(super) const fn is_read(&self) -> bool {
        self.is_read
    }

    pub(super) const fn was_clean(&self) -> bool {
        self.was_clean
    }
}

fn supported_features() -> Vec<Feature> {
    FEATURES
        .iter()
        .map(|feature| {
            Feature::default()
                .with_name(feature.name.to_owned().into())
                .with_min_supported_version(feature.min.cast_signed())
                .with_max_supported_version(feature.max.cast_signed())
        })
        .collect()
}
