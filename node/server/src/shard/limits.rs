//! The limits on connections and requests.

use std::time::Duration;

use seedlog_core::protocol::FrameLimits;

/// What a shard needs to know before its machine runs.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The largest frames that are accepted.
    pub frames: FrameLimits,
    /// How many connections are held at once (`max.connections`).
    pub connections_max: usize,
    /// How many connections of one address are held at once (`max.connections.per.ip`).
    pub connections_per_address_max: usize,
    /// The listeners over which nodes reach one another, by position: clients that fill the broker must not cut it off.
    pub listeners_of_nodes: Vec<u16>,
    /// Those among them that only controllers and brokers use: no address has too many connections there.
    pub listeners_of_controllers: Vec<u16>,
    /// How long a connection may be silent (`connections.max.idle.ms`).
    pub idle_max: Option<Duration>,
    /// How much memory partly received frames and pending Produce requests may hold together.
    pub partial_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            frames: FrameLimits::default(),
            connections_max: usize::MAX,
            connections_per_address_max: usize::MAX,
            listeners_of_nodes: Vec::new(),
            listeners_of_controllers: Vec::new(),
            idle_max: Some(Duration::from_secs(600)),
            partial_bytes_max: 128 * 1024 * 1024,
        }
    }
}
