//! Parses, validates and binds `listeners` and `advertised.listeners`.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener},
};

use rustix::net::sockopt;
use seedlog_core::{
    config::{OverrideMap, StaticConfig, broker_keys},
    protocol,
};

use super::{
    Problems,
    address::{is_wildcard, reachable_host},
    items,
    quorum::Roles,
};

/// A listener: for clients and other brokers, or for the controller quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The listener name, in upper case.
    pub name: String,
    /// The host to bind; empty for all addresses.
    pub host: String,
    /// The port to bind; 0 lets the system choose.
    pub port: u16,
    /// The host advertised to clients.
    pub advertised_host: String,
    /// The port advertised to clients; 0 means the bound port.
    pub advertised_port: u16,
    /// Whether it is a broker or a controller listener.
    pub kind: protocol::Listener,
}

/// An address cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} (listener {name}): {cause}{}", hint(.cause))]
pub struct BindError {
    /// The listener name.
    pub name: String,
    /// The address that could not be bound.
    pub address: String,
    /// The operating system's error.
    #[source]
    pub cause: io::Error,
}

fn hint(cause: &io::Error) -> &'static str {
    match cause.kind() {
        io::ErrorKind::AddrInUse => {
            "; another process is using the port: stop it, or choose another port (0 picks a free one)"
        }
        io::ErrorKind::AddrNotAvailable => {
            "; no local interface has that address: use a local one, or omit the host to listen on all"
        }
        io::ErrorKind::PermissionDenied => {
            "; ports below 1024 need privileges: choose a higher one"
        }
        _ => "",
    }
}

impl ListenerConfig {
    pub(super) fn is_controller(&self) -> bool {
        self.kind == protocol::Listener::Controller
    }

    pub(super) fn bind(&self, properties: &OverrideMap) -> Result<TcpListener, BindError> {
        let bound = if self.host.is_empty() {
            // One socket for both families where the system has IPv6, as Java does.
            TcpListener::bind((IpAddr::from(Ipv6Addr::UNSPECIFIED), self.port))
                .or_else(|_| TcpListener::bind((IpAddr::from(Ipv4Addr::UNSPECIFIED), self.port)))
        } else {
            TcpListener::bind((unbracketed(&self.host), self.port))
        };
        let listening = bound.and_then(|listener| {
            // Listen again with a longer backlog: the default delays clients for seconds when many reconnect at once.
            let number = |name: &str| properties.get(name)?.parse::<i32>().ok();
            let backlog = number(broker_keys::SOCKET_LISTEN_BACKLOG_SIZE.name()).unwrap_or(0);
            rustix::net::listen(&listener, BACKLOG.max(backlog))?;
            // Kafka's sample file spells out the default, which is slower than the system's own tuning.
            let size = |name| {
                usize::try_from(number(name)?)
                    .ok()
                    .filter(|it| *it != KAFKA_BUFFER_BYTES)
            };
            if let Some(bytes) = size(broker_keys::SOCKET_SEND_BUFFER_BYTES.name()) {
                sockopt::set_socket_send_buffer_size(&listener, bytes)?;
            }
            if let Some(bytes) = size(broker_keys::SOCKET_RECEIVE_BUFFER_BYTES.name()) {
                sockopt::set_socket_recv_buffer_size(&listener, bytes)?;
            }
            Ok(listener)
        });
        listening.map_err(|cause| BindError {
            name: self.name.clone(),
            address: format!("{}:{}", self.host, self.port),
            cause,
        })
    }
}

/// One entry of `listeners` or `advertised.listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    name: String,
    host: String,
    port: u16,
}

/// Reads the listeners, those for clients first.
pub(super) fn read(
    settings: &StaticConfig,
    roles: Roles,
    has_peers: bool,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) -> Vec<ListenerConfig> {
    let text = settings
        .text_of(broker_keys::LISTENERS)
        .unwrap_or(LISTENERS);
    let bound = read_endpoints(broker_keys::LISTENERS.name(), text, problems);
    let advertised_text = settings.text_of(broker_keys::ADVERTISED_LISTENERS);
    let advertised = advertised_text
        .map(|text| read_endpoints(broker_keys::ADVERTISED_LISTENERS.name(), text, problems));
    let names: Vec<String> = items(
        settings
            .text_of(broker_keys::CONTROLLER_LISTENER_NAMES)
            .unwrap_or(""),
    )
    .map(str::to_ascii_uppercase)
    .collect();
    check_protocols(settings, &bound, &names, problems);
    for endpoint in advertised.iter().flatten() {
        if !is_named(&bound, &endpoint.name) {
            problems.add(format!(
                "advertised.listeners: {} is not among listeners; every advertised listener must also be listened on",
                endpoint.name
            ));
        }
    }
    let any = items(text).next().is_some();
    let (controllers, clients): (Vec<Endpoint>, Vec<Endpoint>) = bound
        .into_iter()
        .partition(|endpoint| names.contains(&endpoint.name));
    check_controllers(roles, &controllers, &names, has_peers, problems);
    if roles.broker {
        if clients.is_empty() && (!controllers.is_empty() || !any) {
            problems.add(
                "listeners has no listener for clients; add one, for example PLAINTEXT://:9092",
            );
        }
        check_inter_broker(settings, &clients, problems);
        check_inter_broker_is_advertised(settings, &clients, advertised.as_deref(), problems);
    } else if let Some(other) = clients.first() {
        problems.add(format!(
            "process.roles=controller: listener {} is not in controller.listener.names, but this node serves no clients; \
             remove it from listeners, or add broker to process.roles",
            other.name
        ));
    }
    let advertised = advertised.as_deref();
    let mut listeners: Vec<ListenerConfig> = clients
        .into_iter()
        .filter_map(|endpoint| advertise(endpoint, advertised, problems, notes))
        .collect();
    if roles.controller {
        let of_quorum = controllers.into_iter();
        listeners.extend(of_quorum.map(|endpoint| advertise_in_quorum(endpoint, advertised)));
    }
    listeners
}

/// Checks that a controller has a controller listener, and that a broker-only node has none.
fn check_controllers(
    roles: Roles,
    controllers: &[Endpoint],
    names: &[String],
    has_peers: bool,
    problems: &mut Problems,
) {
    match (roles.controller, controllers) {
        (true, []) if !names.is_empty() => problems.add(format!(
            "controller.listener.names: {} is not among listeners; add for example {}://localhost:9093 there",
            names.join(", "),
            names[0]
        )),
        (true, []) if has_peers || !roles.broker => problems.add(
            "controller.listener.names is missing: a controller needs a dedicated listener; for example, add \
             CONTROLLER://:9093 to listeners and set controller.listener.names=CONTROLLER",
        ),
        (false, [first, ..]) => problems.add(format!(
            "process.roles=broker: listener {} is in controller.listener.names, but this node is not a controller; remove it \
             from listeners",
            first.name
        )),
        _ => {}
    }
}

/// Chooses a controller listener's advertised address. An entry in `controller.quorum.voters` overrides it.
fn advertise_in_quorum(bound: Endpoint, advertised: Option<&[Endpoint]>) -> ListenerConfig {
    let mut advertised = advertised.unwrap_or(&[]).iter();
    let announced = advertised
        .find(|endpoint| endpoint.name == bound.name)
        .unwrap_or(&bound);
    let host = match is_wildcard(&announced.host) {
        true => reachable_host(),
        false => announced.host.clone(),
    };
    ListenerConfig {
        advertised_host: unbracketed(&host).to_owned(),
        advertised_port: announced.port,
        name: bound.name,
        host: bound.host,
        port: bound.port,
        kind: protocol::Listener::Controller,
    }
}

fn is_named(endpoints: &[Endpoint], name: &str) -> bool {
    endpoints.iter().any(|endpoint| endpoint.name == name)
}

/// Chooses a listener's advertised address, which is never a wildcard.
fn advertise(
    bound: Endpoint,
    advertised: Option<&[Endpoint]>,
    problems: &mut Problems,
    notes: &mut Vec<String>,
) -> Option<ListenerConfig> {
    let listed = advertised.and_then(|all| all.iter().find(|it| it.name == bound.name));
    if advertised.is_some() && listed.is_none() {
        notes.push(format!(
            "advertised.listeners lacks {}, so that listener gives its own clients the address that it is bound to",
            bound.name
        ));
    }
    let announced = listed.unwrap_or(&bound);
    let advertised_host = if !is_wildcard(&announced.host) {
        announced.host.clone()
    } else if listed.is_some() && !announced.host.is_empty() {
        problems.add(format!(
            "advertised.listeners has the non-routable address {}; use a host that clients can reach, for example \
             {}://localhost:{}",
            announced.host, announced.name, announced.port
        ));
        return None;
    } else {
        let host = reachable_host();
        notes.push(format!(
            "listener {} advertises {host}; if clients cannot reach that host, set advertised.listeners={}://HOST:PORT",
            bound.name, bound.name
        ));
        host
    };
    Some(ListenerConfig {
        advertised_host: unbracketed(&advertised_host).to_owned(),
        advertised_port: announced.port,
        name: bound.name,
        host: bound.host,
        port: bound.port,
        kind: protocol::Listener::Broker,
    })
}

fn read_endpoints(setting: &str, text: &str, problems: &mut Problems) -> Vec<Endpoint> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for item in items(text) {
        let Some(endpoint) = read_endpoint(item) else {
            problems.add(format!(
                "{setting}: {item} is not of the form NAME://HOST:PORT, for example PLAINTEXT://localhost:9092"
            ));
            continue;
        };
        if is_named(&endpoints, &endpoint.name) {
            problems.add(format!(
                "{setting}: {} is listed twice; give each listener a unique name, and add the names to \
                 listener.security.protocol.map",
                endpoint.name
            ));
            continue;
        }
        if let Some(other) = endpoints
            .iter()
            .find(|other| setting == broker_keys::LISTENERS.name() && clash(other, &endpoint))
        {
            problems.add(format!(
                "{setting}: {} and {} share port {}; give each its own",
                other.name, endpoint.name, endpoint.port
            ));
        }
        endpoints.push(endpoint);
    }
    endpoints
}

/// Returns whether two listeners cannot both be bound.
fn clash(a: &Endpoint, b: &Endpoint) -> bool {
    let same_host = a.host == b.host || is_wildcard(&a.host) || is_wildcard(&b.host);
    a.port != 0 && a.port == b.port && same_host
}

fn read_endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = split_host_port(address)?;
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    if name.is_empty() || !name.bytes().all(is_word) {
        return None;
    }
    Some(Endpoint {
        // Listener names are case-insensitive, as in Kafka.
        name: name.to_ascii_uppercase(),
        host: host.to_owned(),
        port,
    })
}

/// Splits `HOST:PORT`; an IPv6 address stands in brackets, the host may be empty.
pub fn split_host_port(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.contains(':') && !is_bracketed {
        return None;
    }
    Some((host, port.parse().ok()?))
}

pub(super) fn unbracketed(host: &str) -> &str {
    host.strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host)
}

/// Rejects listeners without a valid security protocol. That includes the controller listeners that a broker only connects to.
fn check_protocols(
    settings: &StaticConfig,
    bound: &[Endpoint],
    controller: &[String],
    problems: &mut Problems,
) {
    let map: Option<BTreeMap<String, String>> = settings
        .text_of(broker_keys::LISTENER_SECURITY_PROTOCOL_MAP)
        .map(|text| {
            items(text)
                .filter_map(|item| item.split_once(':'))
                .map(|(name, protocol)| {
                    let name = name.trim().to_ascii_uppercase();
                    (name, protocol.trim().to_ascii_uppercase())
                })
                .collect()
        });
    let elsewhere = controller.iter().filter(|name| !is_named(bound, name));
    let names = bound.iter().map(|endpoint| &endpoint.name);
    let is_secured = names
        .clone()
        .chain(controller)
        .any(|name| PROTOCOLS[1..].contains(&name.as_str()));
    for name in names.chain(elsewhere).map(String::as_str) {
        let mapped = map.as_ref().map(|map| map.get(name).map(String::as_str));
        let protocol = match mapped {
            Some(protocol) => protocol,
            None if PROTOCOLS.contains(&name) => Some(name),
            // As in Kafka, a controller listener needs no entry while the map is left at its default and no listener is secured.
            None if !is_secured && controller.iter().any(|listener| listener == name) => {
                Some(PLAINTEXT)
            }
            None => None,
        };
        match protocol {
            Some(known) if PROTOCOLS.contains(&known) => {}
            Some(other) => problems.add(format!(
                "listener.security.protocol.map maps {name} to the unknown protocol {other}; valid protocols are {}",
                PROTOCOLS.join(", ")
            )),
            None => problems.add(format!(
                "listener {name} has no security protocol; add {name}:PLAINTEXT, {name}:SSL, {name}:SASL_PLAINTEXT or {name}:SASL_SSL to listener.security.protocol.map"
            )),
        }
    }
}

fn check_inter_broker(settings: &StaticConfig, clients: &[Endpoint], problems: &mut Problems) {
    let Some(name) = settings.text_of(broker_keys::INTER_BROKER_LISTENER_NAME) else {
        if let Some(protocol) = settings
            .text_of(broker_keys::SECURITY_INTER_BROKER_PROTOCOL)
            .map(str::trim)
            && protocol != PLAINTEXT
            && !is_named(clients, protocol)
        {
            problems.add(format!(
                "security.inter.broker.protocol={protocol}: no listener has that name; add one, or use inter.broker.listener.name"
            ));
        }
        return;
    };
    if settings
        .text_of(broker_keys::SECURITY_INTER_BROKER_PROTOCOL)
        .is_some()
    {
        problems.add(
            "inter.broker.listener.name and security.inter.broker.protocol are mutually exclusive; remove the second",
        );
    }
    let name = name.trim().to_ascii_uppercase();
    if !is_named(clients, &name) {
        problems.add(format!(
            "inter.broker.listener.name: {name} is not a broker listener; choose one from listeners that is not in \
             controller.listener.names"
        ));
    }
}

/// Other brokers cannot do with a guessed address. A listener for local tools or health checks can.
fn check_inter_broker_is_advertised(
    settings: &StaticConfig,
    clients: &[Endpoint],
    advertised: Option<&[Endpoint]>,
    problems: &mut Problems,
) {
    let name = settings
        .text_of(broker_keys::INTER_BROKER_LISTENER_NAME)
        .or_else(|| settings.text_of(broker_keys::SECURITY_INTER_BROKER_PROTOCOL))
        .unwrap_or(PLAINTEXT);
    let named = clients.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    if let Some(Endpoint { name, port, .. }) = named.or_else(|| clients.first())
        && advertised.is_some_and(|advertised| !is_named(advertised, name))
    {
        problems.add(format!(
            "advertised.listeners lacks {name}, over which the brokers connect to each other; add for example \
             {name}://localhost:{port}, or set inter.broker.listener.name"
        ));
    }
}

/// How many connections may wait to be accepted; the system may allow fewer.
const BACKLOG: i32 = 1024;

const KAFKA_BUFFER_BYTES: usize = 102_400;

/// Kafka's default of `listeners`.
const LISTENERS: &str = "PLAINTEXT://:9092";

const PLAINTEXT: &str = "PLAINTEXT";

const PROTOCOLS: [&str; 4] = [PLAINTEXT, "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
