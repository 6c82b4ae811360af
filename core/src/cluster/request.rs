//! Whom the controller's replies go to.

use std::net::IpAddr;

use crate::{
    protocol::messages::{AlterConfigsResourceResponse, MetadataRequestData},
    request::Call,
};

/// Who waits for a reply.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// A request of the same kind.
    Call(Call),
    /// An `IncrementalAlterConfigs` request of which this broker has refused some resources, each with its position.
    AlterConfigs(Call, Vec<(usize, AlterConfigsResourceResponse)>),
    /// A Metadata request whose missing topics are being created.
    Metadata(Box<(Call, MetadataRequestData)>),
    /// The creation of an internal topic, and the request that triggered it.
    InternalTopic(Call, String),
}

impl ReplyTo {
    /// Returns where the client is that asks.
    pub(super) const fn client(&self) -> IpAddr {
        match self {
            Self::Call(call) | Self::InternalTopic(call, _) | Self::AlterConfigs(call, _) => {
                call.client
            }
            Self::Metadata(waiting) => waiting.0.client,
        }
    }
}
