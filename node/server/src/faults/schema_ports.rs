//! Chooses the schema registry's ports before the brokers start, so that restarts keep them.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
};

use super::Reservation;

/// The schema registry's address on each broker of this process. The default has none.
#[derive(Debug, Default)]
pub struct SchemaPorts {
    addresses: Vec<SocketAddr>,
    _reservations: Vec<Reservation>,
}

impl SchemaPorts {
    /// The broker property that takes an address.
    pub const PROPERTY: &str = seedlog_core::registry::LISTENER;

    /// Takes consecutive ports from `HOST:PORT` on, or free ones for port 0.
    pub fn choose(first: &str, brokers: u16) -> io::Result<Self> {
        let wildcard = if first.starts_with(':') {
            "0.0.0.0"
        } else {
            ""
        };
        let resolved = format!("{wildcard}{first}").to_socket_addrs()?;
        let first = resolved
            .min_by_key(SocketAddr::is_ipv6)
            .ok_or(io::ErrorKind::AddrNotAvailable)?;
        let (mut addresses, mut reservations) = (Vec::new(), Vec::new());
        for index in 0..brokers {
            if first.port() == 0 {
                let reservation = Reservation::new(first)?;
                addresses.push(SocketAddr::new(first.ip(), reservation.port()?));
                reservations.push(reservation);
            } else {
                let port = first.port().checked_add(index);
                let port = port.ok_or_else(|| {
                    io::Error::other("each broker needs a port, and the highest is 65535")
                })?;
                addresses.push(SocketAddr::new(first.ip(), port));
            }
        }
        // Only Linux lets a broker bind a port while it is reserved.
        if !cfg!(target_os = "linux") {
            reservations.clear();
        }
        Ok(Self {
            addresses,
            _reservations: reservations,
        })
    }

    /// Returns the addresses in the order of the brokers.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the comma-separated URLs.
    pub fn url(&self) -> Option<String> {
        let url = |address: &SocketAddr| match address.ip().is_unspecified() {
            true => format!("http://localhost:{}", address.port()),
            false => format!("http://{address}"),
        };
        let urls: Vec<String> = self.addresses.iter().map(url).collect();
        (!urls.is_empty()).then(|| urls.join(","))
    }
}
