//! The configuration and identity that a broker starts with.

use std::fmt;

use crate::{
    config::{broker_keys, redacted},
    ids::{NodeId, Uuid},
    planted::PlantedSet,
    protocol,
};

/// Settings of one broker that never change while it runs.
#[derive(Clone)]
pub struct BrokerConfig {
    /// This node (`node.id`).
    pub node_id: NodeId,
    /// The listeners and their advertised addresses (`listeners`, `advertised.listeners`).
    pub listeners: Vec<Listener>,
    /// The voters of a new cluster (`controller.quorum.voters`). Empty on a node that joins through bootstrap servers.
    pub voters: Vec<Voter>,
    /// The rack, for placement (`broker.rack`).
    pub rack: Option<String>,
    /// How many log directories there are (`log.dirs`).
    pub log_dirs: u16,
    /// All other settings, by Kafka's names, exactly as the property file gave them.
    pub properties: std::collections::BTreeMap<String, String>,
    /// Historical bugs to switch on; always empty in a release.
    pub planted: PlantedSet,
}

impl fmt::Debug for BrokerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerConfig")
            .field("node_id", &self.node_id)
            .field("listeners", &self.listeners)
            .field("voters", &self.voters)
            .field("rack", &self.rack)
            .field("log_dirs", &self.log_dirs)
            .field("properties", &redacted(&self.properties))
            .field("planted", &self.planted)
            .finish()
    }
}

impl BrokerConfig {
    /// Returns whether this node is configured as the only voter of the controller quorum.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        // Next to a voter list, a single bootstrap server is taken to be that voter.
        self.voters
            .iter()
            .all(|voter| voter.node_id == self.node_id)
            && self.bootstrap_servers().count() <= self.voters.len()
    }

    /// Returns how many controllers the settings name.
    pub(crate) fn listed_controllers(&self) -> usize {
        self.voters.len().max(self.bootstrap_servers().count())
    }

    /// Returns the entries of `controller.quorum.bootstrap.servers`.
    pub(crate) fn bootstrap_servers(&self) -> impl Iterator<Item = &str> {
        let list = self
            .properties
            .get(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name());
        list.into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
            .filter(|server| !server.is_empty())
    }

    /// Returns whether this node has the broker role, that is, a listener for clients.
    #[must_use]
    pub fn is_broker(&self) -> bool {
        self.listeners
            .iter()
            .any(|listener| !listener.is_controller())
    }

    /// Returns the name of the listener over which brokers reach one another (`inter.broker.listener.name`). If none is
    /// named, it is the one named after `security.inter.broker.protocol`, as in Kafka, or else the first.
    #[must_use]
    pub fn inter_broker_listener(&self) -> &str {
        if let Some(named) = self
            .properties
            .get(broker_keys::INTER_BROKER_LISTENER_NAME.name())
        {
            return named;
        }
        let protocol = self
            .properties
            .get(broker_keys::SECURITY_INTER_BROKER_PROTOCOL.name())
            .map_or("PLAINTEXT", |name| name.trim());
        let mut listeners = self
            .listeners
            .iter()
            .filter(|listener| !listener.is_controller());
        let named = listeners
            .clone()
            .find(|listener| listener.name.eq_ignore_ascii_case(protocol));
        named
            .or_else(|| listeners.next())
            .map_or(protocol, |listener| &listener.name)
    }

    /// Returns the name of the listener for the controller quorum.
    #[must_use]
    pub fn controller_listener(&self) -> &str {
        let mut listeners = self.listeners.iter();
        let named = listeners.find(|listener| listener.is_controller());
        named.map_or("CONTROLLER", |listener| &listener.name)
    }

    /// Returns the listener whose security settings apply to connections to controllers: the first of `controller.listener.names`.
    #[must_use]
    pub fn dialled_controller_listener(&self) -> &str {
        let names = self
            .properties
            .get(broker_keys::CONTROLLER_LISTENER_NAMES.name());
        let first = names.and_then(|names| {
            names
                .split(',')
                .map(str::trim)
                .find(|name| !name.is_empty())
        });
        first.unwrap_or_else(|| self.controller_listener())
    }
}

/// A broker listener or a controller listener (`controller.listener.names`). The two kinds serve different APIs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name (`PLAINTEXT`).
    pub name: String,
    /// The host from `advertised.listeners`.
    pub advertised_host: String,
    /// The port from `advertised.listeners`; the driver fills in an ephemeral port.
    pub advertised_port: u16,
    /// Whether it serves the broker APIs or the controller APIs.
    pub kind: protocol::Listener,
}

impl Listener {
    /// Returns whether this is a controller listener.
    #[must_use]
    pub fn is_controller(&self) -> bool {
        self.kind == protocol::Listener::Controller
    }
}

/// A controller voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The node.
    pub node_id: NodeId,
    /// Host of its controller listener.
    pub host: String,
    /// Port of its controller listener.
    pub port: u16,
}

/// The random values that the driver generates for each incarnation, so that the core stays deterministic.
#[derive(Clone, Copy)]
pub struct Identity {
    /// This incarnation of the process (KIP-631).
    pub incarnation: Uuid,
    /// Seeds the broker's one generator and its hash tables. Secret: a peer that knew it could flood them.
    pub seed: [u8; 32],
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("incarnation", &self.incarnation)
            .finish_non_exhaustive()
    }
}
