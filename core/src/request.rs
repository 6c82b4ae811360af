//! Identifies a request in flight and its sender, for the modules that complete it later.

use std::{net::IpAddr, sync::Arc};

use crate::{acl::Subject, forwarding::Principal, ids::ConnectionId, protocol::ClientId};

/// Identifies an executing request, to route its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestToken {
    /// The connection on which the request arrived.
    pub connection: ConnectionId,
    pub(crate) seq: u64,
}

/// The handle needed to respond to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) token: RequestToken,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// The client's address; for a forwarded request, that of the original client.
    pub(crate) client: IpAddr,
    /// The correlation id of the envelope, if a broker forwarded the request.
    pub(crate) envelope: Option<i32>,
}

/// The sender of a request; for a forwarded request, the original client.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) principal: Arc<Principal>,
    /// Set by authorization. `None` if no ACLs apply: without an authorizer, for a super user and for the broker itself.
    pub(crate) subject: Option<Arc<Subject>>,
    /// A slice of the request frame: copy it to keep it beyond the request.
    pub(crate) client_id: ClientId,
    /// The listener that accepted the connection, by its index in the configuration.
    pub(crate) listener: u16,
    /// The connection has been throttled by its fetch quota before, so each further fetch has waited for its turn.
    pub(crate) has_waited: bool,
}
