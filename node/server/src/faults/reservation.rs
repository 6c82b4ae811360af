//! Holds the ports of a broker that is down, so that no other process gets them and clients are refused at once.
//!
//! A socket that is only bound would not do: macOS drops a SYN for it, and the client waits for its timeout. A connected socket
//! holds its port too, but matches no other connection, so every system answers with a reset.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

use tokio::net::TcpSocket;

/// A connection of this process to itself, from the reserved port.
#[derive(Debug)]
pub(crate) struct Reservation {
    holder: TcpSocket,
    _peer: TcpStream,
}

impl Reservation {
    /// Port 0 reserves a free port.
    pub(super) fn new(address: SocketAddr) -> io::Result<Self> {
        let (holder, loopback) = match address {
            SocketAddr::V4(_) => (TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::LOCALHOST)),
            SocketAddr::V6(_) => (TcpSocket::new_v6()?, IpAddr::from(Ipv6Addr::LOCALHOST)),
        };
        holder.set_reuseaddr(true)?;
        holder.bind(address)?;

        let host = Some(address.ip()).filter(|it| !it.is_unspecified());
        let listener = TcpListener::bind((host.unwrap_or(loopback), 0))?;
        rustix::io::ioctl_fionbio(&holder, false)?;
        // Closing it then leaves nothing in TIME_WAIT.
        rustix::net::sockopt::set_socket_linger(&holder, Some(Duration::ZERO))?;
        rustix::net::connect(&holder, &listener.local_addr()?)?;
        let (peer, _) = listener.accept()?;
        Ok(Self {
            holder,
            _peer: peer,
        })
    }

    pub(super) fn port(&self) -> io::Result<u16> {
        Ok(self.holder.local_addr()?.port())
    }
}

/// Skips a port that another process has taken already. The restart reports it.
pub(crate) fn reserve_ports(addresses: &[SocketAddr]) -> Vec<Reservation> {
    let reserve = |address: &SocketAddr| Reservation::new(*address).ok();
    addresses.iter().filter_map(reserve).collect()
}
