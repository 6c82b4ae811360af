//! Applies dynamic config changes, and warns of configs that have no effect.

use std::{net::IpAddr, time::Duration};

use super::{Broker, ConnectionRates, Effect, Stage};
use crate::{
    config::{
        ConfigKey, ConnectionLimits, Layers, OverrideMap, SecurityName, broker_key, broker_keys,
        topic_key, topic_keys,
    },
    controller::{
        Capability,
        decide::{is_internal_topic, security_configs::SecuredListeners},
        image::{ConfigResource, ResourceKind},
    },
    event::{Event, MetadataChange},
    time::Instant,
};

/// The topic whose configs changed last, and those of them that have no effect.
#[derive(Debug, Default)]
pub(super) struct IgnoredConfigs {
    topic: String,
    names: Vec<&'static str>,
}

impl Broker {
    /// Warns of topic configs that have no effect, except during startup.
    fn warn_of_ignored_configs(&mut self, resource: &ConfigResource) {
        let Some(cluster) = self.cluster.as_deref() else {
            return;
        };
        // The broker itself sets cleanup.policy=compact on internal topics.
        if !matches!(self.stage, Stage::Running) || is_internal_topic(&resource.name) {
            return;
        }
        let topic = &resource.name;
        let mut idle = Vec::new();
        for (name, value) in cluster.image().topic_configs(topic) {
            let Some(key) = topic_key(name) else { continue };
            let compacts =
                key.name() == topic_keys::CLEANUP_POLICY.name() && value.contains("compact");
            if (compacts && !cluster.image().supports(Capability::Compaction)) || !key.is_honoured()
            {
                idle.push(key.name());
            }
        }
        // Each config of a new topic is a change of its own.
        let reported = &self.ignored_configs;
        for name in &idle {
            if reported.topic != *topic || !reported.names.contains(name) {
                let topic = topic.clone();
                let event = Event::ConfigWithoutEffect { topic, name };
                self.outputs.push_back(Effect::Event(event));
            }
        }
        self.ignored_configs = IgnoredConfigs {
            topic: topic.clone(),
            names: idle,
        };
    }

    /// Names the static settings that dynamic configs override, and reports metadata changes from now on.
    pub(super) fn start_reporting(&mut self) {
        let cluster = self
            .cluster
            .as_deref_mut()
            .expect("a running node has a cluster");
        cluster.report_changes();
        let (layers, none) = (cluster.layers(), OverrideMap::new());
        let fixed = Layers::new(&self.fixed, &none, &none);
        for name in self.fixed.values().keys() {
            if broker_key(name).is_some_and(ConfigKey::is_applied_dynamically)
                && layers.broker_value(name).text != fixed.broker_value(name).text
            {
                self.outputs
                    .push_back(Effect::Event(Event::SettingOverridden(name.clone())));
            }
        }
        // These may have been stored before a listener was secured, and now seem to protect it.
        let broker = Some(self.config.node_id);
        let secured = SecuredListeners::of(cluster.image(), &self.fixed, broker);
        for name in layers.per_broker().keys() {
            if SecurityName::parse(name).is_some() && !secured.reloads(name) {
                let change = MetadataChange::BrokerConfig {
                    broker,
                    name: name.clone(),
                    is_ignored: true,
                };
                self.outputs
                    .push_back(Effect::Event(Event::MetadataChanged(change)));
            }
        }
    }

    /// Emits the connection limits if they have changed.
    fn limit_connections(&mut self) {
        let Some(cluster) = self.cluster.as_deref() else {
            return;
        };
        let none = OverrideMap::new();
        let fixed = Layers::new(&self.fixed, &none, &none);
        let enable = fixed.get(broker_keys::SEEDLOG_DYNAMIC_CONNECTION_LIMITS_ENABLE);
        // The layers can contradict each other on one broker, and older releases stored any value. Then nothing changes.
        let dynamic = ConnectionLimits::resolve(&cluster.layers()).ok();
        let limits = dynamic
            .filter(|_| enable == Some(true))
            .or_else(|| self.connection_limits.clone())
            .or_else(|| ConnectionLimits::resolve(&fixed).ok());
        if let Some(limits) = limits.filter(|it| self.connection_limits.as_ref() != Some(it)) {
            let (all, per_address) = (limits.all, limits.per_address);
            self.outputs
                .push_back(Effect::LimitConnections { all, per_address });
            self.connection_limits = Some(limits);
        }
    }

    /// Returns the name of a topic in this broker's metadata.
    #[must_use]
    pub fn topic_name(&self, id: crate::ids::Uuid) -> Option<&str> {
        Some(
            self.cluster
                .as_ref()?
                .image()
                .topic_by_id(id)?
                .name()
                .as_str(),
        )
    }

    /// Returns the hosts of `max.connections.per.ip.overrides` with their limits. [`Effect::LimitConnections`] follows a change.
    #[must_use]
    pub fn connection_overrides(&self) -> &[(String, usize)] {
        self.connection_limits
            .as_ref()
            .map_or(&[], |it| &it.overrides)
    }

    /// Returns `max.connections` and `max.connection.creation.rate` of the listener at an index, or of the whole broker.
    #[must_use]
    pub fn accept_limits(&self, listener: Option<u16>) -> [usize; 2] {
        let listener = listener.and_then(|at| self.config.listeners.get(usize::from(at)));
        let limits = self.connection_limits.as_ref();
        limits.map_or([usize::MAX; 2], |it| {
            it.of(listener.map(|it| it.name.as_str()))
        })
    }

    /// Counts a client's connection towards `connection_creation_rate`. One that exceeds it must be closed after the returned
    /// time. The driver keeps the counts, because no effect depends on them.
    pub fn throttle_connection(
        &self,
        rates: &mut ConnectionRates,
        now: Instant,
        address: IpAddr,
    ) -> Option<Duration> {
        let image = self.cluster.as_ref()?.image();
        (self.frontend.quotas).throttle_connection(rates, image, address, now)
    }

    /// Resolves the broker's settings from the committed metadata.
    pub(super) fn refresh_settings(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            cluster.refresh_settings();
            self.disk.configure(&cluster.layers());
            (self.frontend.authenticator.stored).configure(&cluster.layers(), self.config.planted);
        }
        self.limit_connections();
    }

    pub(super) fn apply_config(&mut self, resource: &ConfigResource) {
        if resource.kind == ResourceKind::Topic {
            self.warn_of_ignored_configs(resource);
        } else {
            self.refresh_settings();
        }
    }
}
