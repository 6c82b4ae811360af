//! Broker registrations in the metadata image.

use std::collections::BTreeMap;

use crate::{
    config::OverrideMap,
    controller::records::{
        BrokerDefaultsV1, BrokerRegistrationChangeV1, EndpointV1, FeatureRangeV1, RegisterBrokerV1,
    },
    ids::{NodeId, Uuid},
};

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    /// The broker.
    pub id: NodeId,
    /// Its epoch.
    pub epoch: i64,
    /// This run of its process.
    pub incarnation_id: Uuid,
    /// Its advertised addresses.
    pub endpoints: Vec<EndpointV1>,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Its log directories that are online.
    pub log_dirs: Vec<Uuid>,
    /// The feature levels that it supports.
    pub features: Vec<FeatureRangeV1>,
    /// Whether it is fenced, and so cannot lead or join an ISR.
    pub fenced: bool,
    /// Whether it is in controlled shutdown.
    pub in_controlled_shutdown: bool,
}

impl BrokerImage {
    /// Returns whether the broker may lead and join ISRs.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Returns whether a log directory is online, as far as is known: one not chosen yet counts as online.
    #[must_use]
    pub fn is_online(&self, directory: Uuid) -> bool {
        // Kafka's reserved directory ids: 0 is MIGRATING, 1 is UNASSIGNED and 2 is LOST.
        match u128::from_be_bytes(directory.0) {
            0 | 1 => true,
            2 => false,
            _ => self.log_dirs.contains(&directory),
        }
    }

    /// Makes the record that describes the whole registration.
    #[must_use]
    pub(crate) fn to_record(&self) -> RegisterBrokerV1 {
        RegisterBrokerV1 {
            broker_id: self.id,
            broker_epoch: self.epoch,
            incarnation_id: self.incarnation_id,
            endpoints: self.endpoints.clone(),
            rack: self.rack.clone(),
            log_dirs: self.log_dirs.clone(),
            features: self.features.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
        }
    }

    fn from_record(record: &RegisterBrokerV1) -> Self {
        Self {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints: record.endpoints.clone(),
            rack: record.rack.clone(),
            log_dirs: record.log_dirs.clone(),
            features: record.features.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Brokers {
    by_id: BTreeMap<NodeId, BrokerImage>,
    /// They outlast a registration, until the next incarnation publishes its own.
    defaults: BTreeMap<NodeId, OverrideMap>,
}

impl Brokers {
    pub(super) fn defaults(&self, id: NodeId) -> Option<&OverrideMap> {
        self.defaults.get(&id)
    }

    pub(super) fn set_defaults(&mut self, record: &BrokerDefaultsV1) {
        let values = record.values.iter().cloned().collect();
        self.defaults.insert(record.broker_id, values);
    }

    pub(super) fn default_records(&self) -> impl Iterator<Item = BrokerDefaultsV1> {
        self.defaults.iter().map(|(id, values)| BrokerDefaultsV1 {
            broker_id: *id,
            values: values.clone().into_iter().collect(),
        })
    }

    pub(super) const fn all(&self) -> &BTreeMap<NodeId, BrokerImage> {
        &self.by_id
    }

    pub(super) fn register(&mut self, record: &RegisterBrokerV1) {
        self.by_id
            .insert(record.broker_id, BrokerImage::from_record(record));
    }

    /// Changes a registration; false if that epoch of the broker is not registered.
    pub(super) fn change(&mut self, record: &BrokerRegistrationChangeV1) -> bool {
        let Some(broker) = self.by_id.get_mut(&record.broker_id) else {
            return false;
        };
        if broker.epoch != record.broker_epoch {
            return false;
        }
        if let Some(fenced) = record.fenced {
            broker.fenced = fenced;
        }
        if let Some(leaving) = record.in_controlled_shutdown {
            broker.in_controlled_shutdown = leaving;
        }
        if let Some(log_dirs) = &record.log_dirs {
            broker.log_dirs.clone_from(log_dirs);
        }
        true
    }

    pub(super) fn unregister(&mut self, id: NodeId, epoch: i64) -> bool {
        let known = self
            .by_id
            .get(&id)
            .is_some_and(|broker| broker.epoch == epoch);
        if known {
            self.by_id.remove(&id);
            self.defaults.remove(&id);
        }
        known
    }
}
