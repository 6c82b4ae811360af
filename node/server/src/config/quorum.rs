//! Reads the node id, the process roles and the quorum voters.

use std::{
    fs, io,
    net::{IpAddr, ToSocketAddrs, UdpSocket},
    path::PathBuf,
};

use seedlog_core::{
    broker::Voter,
    client::Address,
    config::{StaticConfig, broker_keys},
    ids::NodeId,
    logdir::files::{META_PROPERTIES, MetaProperties},
};

use super::{
    ListenerConfig, NodeConfig, Problems, items,
    listeners::{split_host_port, unbracketed},
};

/// `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Roles {
    pub(super) broker: bool,
    pub(super) controller: bool,
}

impl Roles {
    /// Defaults to both roles.
    pub(super) fn read(settings: &StaticConfig) -> Self {
        let Some(roles) = settings.text_of(broker_keys::PROCESS_ROLES) else {
            return Self {
                broker: true,
                controller: true,
            };
        };
        let has = |role| items(roles).any(|item| item == role);
        Self {
            broker: has("broker"),
            controller: has("controller"),
        }
    }
}

/// Defaults to node 1 as the only voter.
pub(super) fn read(
    settings: &StaticConfig,
    roles: Roles,
    problems: &mut Problems,
) -> (NodeId, Vec<Voter>) {
    let voters = read_voters(settings, problems);
    let servers = bootstrap_servers(settings);
    let id = settings
        .text_of(broker_keys::NODE_ID)
        .map(|text| text.trim().parse::<i32>());
    let node_id = match (id, &voters[..]) {
        (Some(Ok(id)), _) if id >= 0 => NodeId(id),
        (Some(_), _) => {
            problems.add("node.id must be a non-negative integer");
            return (NodeId(LONE_NODE), voters);
        }
        (None, [only]) if roles.controller => only.node_id,
        (None, []) if servers.len() <= usize::from(roles.controller) => NodeId(LONE_NODE),
        (None, _) => {
            problems.add(
                "node.id is missing: each node of a cluster needs a unique id; a controller uses its id from \
                 controller.quorum.voters",
            );
            return (NodeId(LONE_NODE), voters);
        }
    };
    if voters.is_empty() && !servers.is_empty() {
        return (node_id, voters);
    }
    check_membership(roles, node_id, &voters, problems);
    if voters.is_empty() {
        return (node_id, vec![alone(node_id)]);
    }
    (node_id, voters)
}

/// Checks the roles against the voter list, as Kafka does.
fn check_membership(roles: Roles, node_id: NodeId, voters: &[Voter], problems: &mut Problems) {
    let votes = voters.iter().any(|voter| voter.node_id == node_id);
    if voters.is_empty() && !roles.controller {
        problems.add(
            "process.roles=broker needs controllers: set controller.quorum.bootstrap.servers=HOST:PORT,… or \
             controller.quorum.voters=ID@HOST:PORT[,ID@HOST:PORT]…, or \
             process.roles=broker,controller for a single node",
        );
    } else if votes && !roles.controller {
        problems.add(format!(
            "node {node_id} is in controller.quorum.voters but lacks the controller role: add controller to process.roles and \
             a controller listener to listeners, or use a node.id that is not a voter's"
        ));
    } else if !voters.is_empty() && !votes && roles.controller {
        problems.add(format!(
            "node {node_id} is not among controller.quorum.voters: correct node.id, or, to add a controller to a running \
             cluster, replace that setting with controller.quorum.bootstrap.servers"
        ));
    }
}

pub(super) fn bootstrap_servers(settings: &StaticConfig) -> Vec<&str> {
    items(
        settings
            .text_of(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS)
            .unwrap_or(""),
    )
    .collect()
}

/// Without a voter list, the bootstrap server that sorts first is the only voter of a new cluster. Returns it if it is this node.
pub(super) fn initial_voter(
    settings: &StaticConfig,
    node_id: NodeId,
    listeners: &[ListenerConfig],
    log_dirs: &[PathBuf],
    problems: &mut Problems,
) -> Option<Voter> {
    let servers = bootstrap_servers(settings);
    let first = servers.iter().min()?;
    let is_first = is_here(first, listeners);
    if is_first && let Some(addresses) = shared_addresses(first, listeners) {
        // A member of a cluster has its voters in its metadata log.
        if !has_joined(log_dirs) {
            let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            problems.add(format!(
                "controller.quorum.bootstrap.servers: {first} resolves to several nodes ({}), each of which would bootstrap \
                 its own cluster; list every controller by its own name",
                addresses.join(", ")
            ));
        }
        return None;
    }
    if is_first && servers.len() == 1 {
        return Some(alone(node_id));
    }
    if settings.text_of(broker_keys::NODE_ID).is_none() && problems.0.is_empty() {
        problems.add("node.id is missing: a node that joins through controller.quorum.bootstrap.servers needs a unique id");
    }
    for error in servers
        .iter()
        .filter_map(|server| server.parse::<Address>().err())
    {
        problems.add(format!("controller.quorum.bootstrap.servers: {error}"));
    }
    is_first.then(|| alone(node_id))
}

impl NodeConfig {
    /// Resolves the first bootstrap server again. Blocks.
    pub fn is_first_server(&self) -> bool {
        let servers = self
            .properties
            .get(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name());
        let first = items(servers.map_or("", String::as_str)).min();
        first.is_some_and(|first| is_here(first, &self.listeners))
    }
}

/// A node writes `meta.properties` at its first start, and adds the cluster id once it has a cluster.
pub(super) fn has_joined(log_dirs: &[PathBuf]) -> bool {
    log_dirs.iter().any(|dir| {
        match fs::read(crate::files::imported::data_dir(dir).join(META_PROPERTIES)) {
            Ok(bytes) => !MetaProperties::parse(&bytes).is_ok_and(|meta| meta.cluster_id.is_none()),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    })
}

/// Returns whether an address is that of a controller listener of this node.
fn is_here(server: &str, listeners: &[ListenerConfig]) -> bool {
    let Some((host, port)) = split_host_port(server) else {
        return false;
    };
    let host = unbracketed(host);
    listeners
        .iter()
        .filter(|listener| listener.is_controller())
        .any(|listener| {
            let advertised = (listener.advertised_host.as_str(), listener.advertised_port);
            let bound = (unbracketed(&listener.host), listener.port);
            (host, port) == advertised
                || (host, port) == bound
                || (port == listener.port || port == listener.advertised_port)
                    && is_of_this_machine(host)
                    && !is_other_address(host, bound.0)
        })
}

/// Returns whether a listener is bound to one IP address and `host` is another, as with several nodes on 127.0.0.x.
fn is_other_address(host: &str, bound: &str) -> bool {
    matches!((host.parse::<IpAddr>(), bound.parse::<IpAddr>()), (Ok(host), Ok(bound)) if host != bound && !bound.is_unspecified())
}

/// Returns the addresses of a name that stands for other nodes too, as that of a headless service does. One address of each
/// family is one node.
fn shared_addresses(server: &str, listeners: &[ListenerConfig]) -> Option<Vec<IpAddr>> {
    let addresses = resolve(unbracketed(split_host_port(server)?.0));
    let controllers = listeners.iter().filter(|listener| listener.is_controller());
    let bound: Vec<IpAddr> = controllers
        .flat_map(|listener| resolve(unbracketed(&listener.host)))
        .collect();
    let is_wildcard = bound.is_empty() || bound.iter().any(IpAddr::is_unspecified);
    let is_own = |address: &IpAddr| (is_wildcard || bound.contains(address)) && is_local(*address);
    let has_sibling = |address: &IpAddr| {
        let mut others = addresses.iter().filter(|other| *other != address);
        others.any(|other| other.is_ipv4() == address.is_ipv4())
    };
    let is_shared = addresses.iter().any(|it| has_sibling(it) && !is_own(it));
    is_shared.then_some(addresses)
}

fn is_of_this_machine(host: &str) -> bool {
    resolve(host).into_iter().any(is_local)
}

/// Only an address of this machine can be bound.
fn is_local(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

fn resolve(host: &str) -> Vec<IpAddr> {
    let found = (host, 0).to_socket_addrs();
    found.into_iter().flatten().map(|it| it.ip()).collect()
}

/// The only voter needs no address.
fn alone(node_id: NodeId) -> Voter {
    Voter {
        node_id,
        host: "localhost".to_owned(),
        port: 0,
    }
}

fn read_voters(settings: &StaticConfig, problems: &mut Problems) -> Vec<Voter> {
    let mut voters: Vec<Voter> = Vec::new();
    let list: Vec<&str> = items(
        settings
            .text_of(broker_keys::CONTROLLER_QUORUM_VOTERS)
            .unwrap_or(""),
    )
    .collect();
    for item in &list {
        let Some(voter) = read_voter(item) else {
            problems.add(format!(
                "controller.quorum.voters: {item} is not of the form ID@HOST:PORT, for example 1@localhost:9093"
            ));
            continue;
        };
        if voter.port == 0 && list.len() > 1 {
            problems.add(format!(
                "controller.quorum.voters: {item} has no port that peers can connect to; use the port of that node's \
                 controller listener"
            ));
        }
        let id = voter.node_id;
        let address = |voter: &Voter| (voter.host.clone(), voter.port);
        if voters.iter().any(|other| other.node_id == id) {
            problems.add(format!(
                "controller.quorum.voters lists node {id} twice; voter ids must be unique"
            ));
        } else if let Some(other) = voters
            .iter()
            .find(|other| voter.port != 0 && address(other) == address(&voter))
        {
            problems.add(format!(
                "controller.quorum.voters gives nodes {} and {id} the same address",
                other.node_id
            ));
        } else {
            voters.push(voter);
        }
    }
    voters
}

pub(super) fn read_voter(text: &str) -> Option<Voter> {
    let (id, address) = text.split_once('@')?;
    let (host, port) = split_host_port(address)?;
    let id: i32 = id.trim().parse().ok().filter(|id| *id >= 0)?;
    Some(Voter {
        node_id: NodeId(id),
        host: unbracketed(host).to_owned(),
        port,
    })
}

/// The default `node.id`.
const LONE_NODE: i32 = 1;
