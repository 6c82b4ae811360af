//! Limits, timeouts and backoffs of inter-node connections.

use super::Lane;

/// Begins the client id of every connection between nodes.
pub(crate) const CLIENT_ID_PREFIX: &str = "broker-";

/// The settings of one traffic class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LaneConfig {
    /// The wait before a lost connection is made again (`reconnect.backoff.ms`).
    pub(crate) backoff_ms: u64,
    /// The longest such wait, after many failures in a row (`reconnect.backoff.max.ms`).
    pub(crate) backoff_max_ms: u64,
    /// The connect timeout (`socket.connection.setup.timeout.ms`).
    pub(crate) setup_timeout_ms: u64,
    /// The most calls in flight; further ones are queued.
    pub(crate) in_flight_max: usize,
    /// The most calls that wait to be sent.
    pub(crate) waiting_max: usize,
    /// The most bytes of bodies that wait to be sent.
    pub(crate) waiting_bytes_max: usize,
    /// The maximum response size on this lane.
    pub(crate) response_bytes_max: usize,
}

impl LaneConfig {
    pub(crate) const DEFAULT: Self = Self {
        backoff_ms: 50,
        backoff_max_ms: 1_000,
        setup_timeout_ms: 10_000,
        in_flight_max: 5,
        waiting_max: 64,
        waiting_bytes_max: 16 << 20,
        response_bytes_max: 16 << 20,
    };
}

/// The settings of a node's outbound connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerConfig {
    /// The client id in request headers.
    pub(crate) client_id: String,
    /// The lane for Raft traffic.
    pub(crate) quorum: LaneConfig,
    /// The lane for replica fetches.
    pub(crate) replication: LaneConfig,
    /// The lane to the active controller.
    pub(crate) controller: LaneConfig,
    /// The lane on which clients' requests are forwarded to it.
    pub(crate) clients: LaneConfig,
}

impl PeerConfig {
    /// Returns Kafka's defaults, where Kafka has an equivalent setting.
    #[must_use]
    pub(crate) fn new(client_id: &str) -> Self {
        let lane = LaneConfig::DEFAULT;
        Self {
            client_id: client_id.to_owned(),
            // Elections must not stall, so the backoff (`controller.quorum.retry.backoff.ms`) and the timeout for an unreachable
            // voter (`controller.quorum.request.timeout.ms`) are short.
            quorum: LaneConfig {
                backoff_ms: 20,
                backoff_max_ms: 200,
                setup_timeout_ms: 2_000,
                ..lane
            },
            // The first batch of a Fetch response is whole, and only its leader knows how large it let that be.
            replication: LaneConfig {
                response_bytes_max: i32::MAX as usize,
                ..lane
            },
            controller: lane,
            clients: LaneConfig {
                waiting_max: 1_000,
                ..lane
            },
        }
    }

    /// Returns a lane's settings.
    #[must_use]
    pub(crate) const fn lane(&self, lane: Lane) -> &LaneConfig {
        match lane {
            Lane::Quorum => &self.quorum,
            Lane::Replication => &self.replication,
            Lane::Controller => &self.controller,
            Lane::Clients => &self.clients,
        }
    }
}
