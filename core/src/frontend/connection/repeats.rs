//! Requests that run again, because their response did not fit into the memory budget.

use bytes::Bytes;

use super::{Connections, LARGE_BYTES, memory::Class};
use crate::{ids::ConnectionId, protocol::ApiKey, request::RequestToken};

/// Repeating these changes nothing, and a small request can have a large response.
const REPEATABLE: [ApiKey; 14] = [
    ApiKey::Metadata,
    ApiKey::OffsetFetch,
    ApiKey::DescribeGroups,
    ApiKey::ListGroups,
    ApiKey::DescribeAcls,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeClientQuotas,
    ApiKey::DescribeProducers,
    ApiKey::ListTransactions,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeTopicPartitions,
    ApiKey::ShareGroupDescribe,
    ApiKey::DescribeShareGroupOffsets,
];

/// Whether a connection's next or current request is a repeated one.
#[derive(Debug, Default)]
pub(super) enum Repeat {
    #[default]
    No,
    /// The request in flight may be repeated from this frame.
    Possible(Bytes),
    /// The first queued request waits for its turn.
    Waiting,
    /// The first queued request has its turn, so its response is sent whatever its size.
    Admitted,
}

impl Repeat {
    /// Records the start of a request other than Produce. A large one would fill the budget while it waits.
    pub(super) fn on_start(&mut self, frame: &Bytes) {
        let is_repeatable = frame.len() < LARGE_BYTES
            && (REPEATABLE.iter()).any(|api| frame.starts_with(&api.key().to_be_bytes()));
        *self = match self {
            Self::No if is_repeatable => Self::Possible(frame.clone()),
            _ => Self::No,
        };
    }
}

impl Connections {
    /// Other nodes have shares of their own.
    pub(in crate::frontend) fn can_repeat(&self, token: RequestToken) -> bool {
        self.connections
            .get(&token.connection)
            .is_some_and(|state| {
                matches!(state.repeat, Repeat::Possible(_))
                    && state
                        .in_flight
                        .front()
                        .is_some_and(|it| it.seq == token.seq)
                    && state.pinned.class() == Class::Client
                    && !state.is_gone()
            })
    }

    /// Queues a request that [can be repeated](Self::can_repeat) again, and blocks its connection until [`Self::repeat`].
    pub(in crate::frontend) fn defer(&mut self, token: RequestToken) {
        let state = self.connections.get_mut(&token.connection);
        let state = state.expect("the request can be repeated");
        let Repeat::Possible(frame) = std::mem::replace(&mut state.repeat, Repeat::Waiting) else {
            unreachable!("the request can be repeated");
        };
        assert_eq!(state.in_flight.len(), 1, "only Produce requests overlap");
        state.in_flight.clear();
        state.backlog.push_front(frame.into());
    }

    /// Unblocks a connection, and returns whether its request takes the turn. A throttled one would keep it for minutes.
    pub(in crate::frontend) fn repeat(&mut self, connection: ConnectionId) -> bool {
        let Some(state) = self.connections.get_mut(&connection) else {
            return false;
        };
        let takes_turn = !state.mute.is_muted();
        state.repeat = if takes_turn {
            Repeat::Admitted
        } else {
            Repeat::No
        };
        takes_turn
    }
}
