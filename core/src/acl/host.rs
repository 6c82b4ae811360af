//! The host of an ACL: every client, one address, or a subnet in CIDR notation (KIP-1276).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::WILDCARD;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Any,
    Address(IpAddr),
    Subnet {
        /// It may have bits beyond the prefix.
        network: IpAddr,
        prefix_bits: u32,
    },
}

impl Host {
    /// Returns `None` for a text that no client matches, such as a host name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text == WILDCARD {
            return Some(Self::Any);
        }
        let Some((network, prefix)) = text.split_once('/') else {
            let address: IpAddr = text.parse().ok()?;
            return Some(Self::Address(address.to_canonical()));
        };

        let (network, prefix_bits) = if text.contains(':') {
            let bits = u32::try_from(prefix.parse::<i32>().ok()?).ok();
            (ipv6(network)?.into(), bits.filter(|bits| *bits <= 128)?)
        } else {
            let bits = decimal(prefix, 2).filter(|bits| *bits <= 32)?;
            (ipv4(network)?.into(), bits.into())
        };
        Some(Self::Subnet {
            network,
            prefix_bits,
        })
    }

    pub(super) const fn is_subnet(self) -> bool {
        matches!(self, Self::Subnet { .. })
    }

    /// `client` must be canonical. As in Kafka, a subnet has only addresses of its own family, even `::/0`.
    pub(super) fn contains(self, client: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Address(address) => address == client,
            Self::Subnet {
                network,
                prefix_bits,
            } => {
                let shared_bits = match (network, client) {
                    (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
                    _ => return false,
                };
                shared_bits >= prefix_bits
            }
        }
    }
}

/// Returns the text with which Kafka compares a single address. A link-local address has none: its text names an interface.
pub(super) fn kafka_text(address: IpAddr) -> Option<String> {
    match address {
        IpAddr::V4(address) => Some(address.to_string()),
        IpAddr::V6(address) if address.is_unicast_link_local() => None,
        IpAddr::V6(address) => Some(address.segments().map(|it| format!("{it:x}")).join(":")),
    }
}

/// Unlike the standard parser, Kafka takes leading zeros in a subnet, as decimal.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let mut parts = text.split('.');
    let mut octets = [0; 4];
    for octet in &mut octets {
        *octet = decimal(parts.next()?, 3)?;
    }
    parts.next().is_none().then(|| octets.into())
}

/// Kafka takes brackets, ignores a numeric zone, and rejects an IPv4-mapped address.
fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let bracketed = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let text = bracketed.unwrap_or(text);
    let (text, zone) = text.split_once('%').unwrap_or((text, "0"));
    zone.parse::<u32>().ok()?;

    let address: Ipv6Addr = text.parse().ok()?;
    address.to_ipv4_mapped().is_none().then_some(address)
}

fn decimal(text: &str, digits_max: usize) -> Option<u8> {
    let is_plain = text.len() <= digits_max && text.bytes().all(|it| it.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain)
}
