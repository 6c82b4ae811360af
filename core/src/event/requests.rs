//! The details of the events about a client's request. Their texts come from the client, so escape them.

use std::net::IpAddr;

use crate::protocol::{
    ApiKey, ErrorCode,
    private::{ClientError, ClientName},
};

/// Who has sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// As `User:alice`. For a forwarded request it is the original client.
    pub principal: String,
    /// Its address.
    pub host: IpAddr,
    /// Its `client.id`, which a Seedlog broker does not forward.
    pub client_id: String,
    /// The address of the broker that has forwarded the request.
    pub forwarded_by: Option<IpAddr>,
}

/// What an administrative request did to one resource. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// The sender.
    pub requester: Requester,
    /// The request's API.
    pub api: ApiKey,
    /// As `Topic:orders`.
    pub resource: String,
    /// What the request asked for.
    pub change: String,
    /// The distinct codes of the resource's partitions, or its one code. It is empty if this node has not learnt the result.
    pub results: Vec<ErrorCode>,
    /// Whether a sender without permission could cause any number of such lines, so that the log must limit them.
    pub is_limited: bool,
}

/// The first rejected batch of a Produce request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedWrite {
    /// The producer.
    pub client: ClientName,
    /// Its address.
    pub host: IpAddr,
    /// The partition's index.
    pub partition: i32,
    /// The topic and the reason.
    pub error: ClientError,
}

/// A request that has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedRequest {
    /// The sender.
    pub requester: Requester,
    /// The API.
    pub api: ApiKey,
    /// The API's version.
    pub version: i16,
    /// The id by which the client knows the request.
    pub correlation_id: i32,
    /// The size of the frame.
    pub bytes: usize,
}
