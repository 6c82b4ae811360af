//! The destinations of controller responses.

use std::net::IpAddr;

use crate::{
    protocol::messages::{AlterConfigsResourceResponse, MetadataRequestData},
    request::Call,
};

/// The client request that awaits a controller response.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// A request of the same kind.
    Call(Call),
    /// An `IncrementalAlterConfigs` request, with the resources that this broker rejected and their positions.
    AlterConfigs(Call, Vec<(usize, AlterConfigsResourceResponse)>),
    /// A Metadata request whose missing topics are being created.
    Metadata(Box<(Call, MetadataRequestData)>),
    /// The creation of an internal topic, and the request that triggered it.
    InternalTopic(Call, String),
}

impl ReplyTo {
    pub(super) const fn client(&self) -> IpAddr {
        match self {
            Self::Call(call) | Self::InternalTopic(call, _) | Self::AlterConfigs(call, _) => {
                call.client
            }
            Self::Metadata(waiting) => waiting.0.client,
        }
    }
}
