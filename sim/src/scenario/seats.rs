//! The config with which each node of a scenario starts.

use std::collections::BTreeMap;

use seedlog_core::{
    broker::{BrokerConfig, Listener},
    protocol::Listener as Kind,
    security::SecurityProtocol,
};

use super::{CLIENT_PORT, SASL_PORT, Scenario, host_name, node_id, quorum};
use crate::node::{NodeFactory, Seat};

impl Scenario {
    pub(crate) fn seats(&self, factory: &NodeFactory) -> Vec<(Seat, NodeFactory)> {
        // A duplicate node has its original's config, but its own address.
        let seat = |node, original, is_late| Seat {
            id: node_id(original),
            config: BrokerConfig {
                node_id: node_id(original),
                listeners: self.listeners(node, self.voter_nodes().contains(&original)),
                voters: self.voter_list(original),
                rack: self.rack(original),
                log_dirs: 1,
                properties: self.properties_of(original),
                planted: self.planted,
            },
            is_late,
        };
        let first = (0..self.brokers).map(|node| seat(node, node, false));
        let late = (self.brokers..).zip(&self.late);
        let late = late.map(|(node, original)| seat(node, original.unwrap_or(node), true));
        let controllers = self.nodes()..self.voter_nodes().end;
        first
            .chain(late)
            .chain(controllers.map(|node| seat(node, node, false)))
            .map(|seat| (seat, factory.clone()))
            .collect()
    }

    fn properties_of(&self, node: usize) -> BTreeMap<String, String> {
        let mut properties = self.applications.properties();
        properties.extend(self.properties.clone());
        properties.extend(self.own_properties.get(&node).cloned().unwrap_or_default());
        // The checkers' promises follow the scenario's topics, so the cluster must not choose other defaults.
        if self.nodes() > 1 {
            for name in ["default.replication.factor", "min.insync.replicas"] {
                properties
                    .entry(name.to_owned())
                    .or_insert_with(|| "1".to_owned());
            }
        }
        properties
    }

    fn listeners(&self, node: usize, is_voter: bool) -> Vec<Listener> {
        if node >= self.nodes() {
            return vec![quorum::controller_listener(node)];
        }
        let mut listeners = vec![Listener {
            name: "PLAINTEXT".to_owned(),
            advertised_host: host_name(node),
            advertised_port: CLIENT_PORT,
            kind: Kind::Broker,
        }];
        // A single node reaches its controller without a connection.
        if self.nodes() > 1 && is_voter {
            listeners.push(quorum::controller_listener(node));
        }
        if SecurityProtocol::of_listener(&self.properties, "SASL").uses_sasl() {
            listeners.push(Listener {
                name: "SASL".to_owned(),
                advertised_port: SASL_PORT,
                ..listeners[0].clone()
            });
        }
        listeners
    }
}
