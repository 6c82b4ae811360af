//! The connections' use of the memory budget: whose share each takes, and what is left of it.

use std::collections::VecDeque;

use super::{Connections, memory::Class};
use crate::{
    effect::Effect,
    event::Event,
    frontend::response_queue::ResponseQueue,
    ids::{ConnectionId, NodeId},
    request::RequestToken,
};

impl Connections {
    pub(in crate::frontend) fn set_controller(&mut self, connection: ConnectionId) {
        self.set_class(connection, Class::Controller);
    }

    /// Gives a connection the followers' share, which the broker's earlier connection loses.
    pub(in crate::frontend) fn set_follower(&mut self, connection: ConnectionId, node: NodeId) {
        if let Some(earlier) = self.followers.insert(node, connection) {
            self.set_class(earlier, Class::Client);
        }
        self.set_class(connection, Class::Follower(node));
    }

    pub(in crate::frontend) fn follower(&self, connection: ConnectionId) -> Option<NodeId> {
        match self.connections.get(&connection)?.pinned.class() {
            Class::Follower(node) => Some(node),
            Class::Client | Class::Controller => None,
        }
    }

    fn set_class(&mut self, connection: ConnectionId, class: Class) {
        if let Some(state) = self.connections.get_mut(&connection) {
            self.memory.set_class(connection, &mut state.pinned, class);
        }
    }

    /// Returns a connection to evict, if the memory budget demands it.
    #[inline]
    pub(in crate::frontend) fn victim(&self, queue: &ResponseQueue) -> Option<ConnectionId> {
        self.memory.victim(queue)
    }

    /// Returns the size of the clients' large unsent responses and pending requests.
    pub(in crate::frontend) const fn pinned_bytes(&self) -> usize {
        self.memory.client_bytes()
    }

    pub(in crate::frontend) fn evict(
        &mut self,
        connection: ConnectionId,
        outputs: &mut VecDeque<Effect>,
    ) {
        self.disconnect(connection, outputs);
        outputs.push_back(Effect::Event(Event::ConnectionEvicted {
            connection,
            limit: self.response_budget(),
        }));
    }

    pub(in crate::frontend) const fn response_budget(&self) -> usize {
        self.memory.limit()
    }

    /// Returns the size from which a response takes no more records from the tails or the object store.
    pub(in crate::frontend) const fn record_bytes_max(&self) -> usize {
        self.memory.limit() / 16
    }

    /// Returns the size of the Produce requests that are in memory.
    pub(in crate::frontend) const fn produce_bytes(&self) -> usize {
        self.produces.frame_bytes()
    }

    /// Records that a Produce no longer holds its frame. It still counts when producers are paused.
    pub(in crate::frontend) fn on_freed(&mut self, token: RequestToken) {
        if let Some(state) = self.connections.get_mut(&token.connection)
            && let Some(request) = state.in_flight.iter_mut().find(|it| it.seq == token.seq)
            && !std::mem::replace(&mut request.is_freed, true)
        {
            state.produces.freed_bytes += request.bytes;
            state.account(token.connection, &mut self.memory, &mut self.produces);
        }
    }
}
