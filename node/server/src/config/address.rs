//! Chooses the advertised host of a listener that is bound to the wildcard address.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use dns_lookup::{AddrInfoHints, getaddrinfo};

use super::listeners::unbracketed;

pub(super) fn is_wildcard(host: &str) -> bool {
    host.is_empty()
        || unbracketed(host)
            .parse::<IpAddr>()
            .is_ok_and(|address| address.to_canonical().is_unspecified())
}

/// Returns the canonical host name if it resolves, as Kafka does; else the outbound IP address; else the loopback host.
pub(super) fn reachable_host() -> String {
    let uname = rustix::system::uname();
    canonical_name(&uname.nodename().to_string_lossy())
        .or_else(|| Some(outward_address()?.to_string()))
        .unwrap_or_else(|| "localhost".to_owned())
}

fn canonical_name(name: &str) -> Option<String> {
    const AI_CANONNAME: i32 = 2;
    let hints = AddrInfoHints {
        flags: AI_CANONNAME,
        ..AddrInfoHints::default()
    };
    let first = getaddrinfo(Some(name), None, Some(hints))
        .ok()?
        .next()?
        .ok()?;
    // A hosts file may list the name as an alias of localhost.
    let canonical = first
        .canonname
        .filter(|it| !it.starts_with("localhost") && !it.is_empty());
    Some(canonical.unwrap_or_else(|| name.to_owned()))
}

/// Looks up the source address of outbound packets in the routing table, without sending any.
fn outward_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    // An unassigned address, reserved for documentation.
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_unspecified() && !address.is_loopback()).then_some(address)
}
