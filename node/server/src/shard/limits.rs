//! The limits on connections and requests.

use std::time::Duration;

use seedlog_core::protocol::FrameLimits;

/// A shard's connection and memory limits.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The largest frames that are accepted.
    pub frames: FrameLimits,
    /// The broker-wide limit, `max.connections`.
    pub connections_max: usize,
    /// The limit per client address, `max.connections.per.ip`.
    pub connections_per_address_max: usize,
    /// The indexes of the inter-node listeners, which stay reachable when clients reach the connection limit.
    pub listeners_of_nodes: Vec<u16>,
    /// The indexes of the controller listeners, which have no per-address limit.
    pub listeners_of_controllers: Vec<u16>,
    /// The idle timeout, `connections.max.idle.ms`.
    pub idle_max: Option<Duration>,
    /// How much memory partly received frames and pending Produce requests may hold together.
    pub partial_bytes_max: usize,
    /// How much memory the batches may hold that wait for their segment writes.
    pub tail_bytes_max: usize,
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
            tail_bytes_max: 32 * 1024 * 1024,
        }
    }
}
