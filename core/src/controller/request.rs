//! The controller's requests, replies and outputs.

use super::{
    decide::AutoCreation,
    messages::{
        AlterPartitionRequestData, AlterPartitionResponseData, BrokerHeartbeatRequestData,
        BrokerHeartbeatResponseData, BrokerRegistrationRequestData, BrokerRegistrationResponseData,
        CreatePartitionsRequestData, CreatePartitionsResponseData, CreateTopicsRequestData,
        CreateTopicsResponseData, DeleteTopicsRequestData, DeleteTopicsResponseData,
        DescribeQuorumRequestData, DescribeQuorumResponseData, ElectLeadersRequestData,
        ElectLeadersResponseData, IncrementalAlterConfigsRequestData,
        IncrementalAlterConfigsResponseData,
    },
    records::Record,
};
use crate::ids::{Epoch, Offset};

/// A caller-chosen id that correlates a request with its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A request that only the active controller may decide on.
#[derive(Clone, Debug, PartialEq)]
pub enum ControllerRequest {
    /// `CreateTopics`.
    CreateTopics(CreateTopicsRequestData),
    /// `DeleteTopics`, in the version it came in.
    DeleteTopics(DeleteTopicsRequestData, i16),
    /// `CreatePartitions`.
    CreatePartitions(CreatePartitionsRequestData),
    /// `IncrementalAlterConfigs`.
    AlterConfigs(IncrementalAlterConfigsRequestData),
    /// `BrokerRegistration`.
    RegisterBroker(BrokerRegistrationRequestData),
    /// `BrokerHeartbeat`.
    BrokerHeartbeat(BrokerHeartbeatRequestData),
    /// `AlterPartition`, in the version it came in.
    AlterPartition(AlterPartitionRequestData, i16),
    /// `ElectLeaders`.
    ElectLeaders(ElectLeadersRequestData),
    /// Topics that a metadata request named and that do not exist.
    AutoCreateTopics(Vec<String>),
    /// `DescribeQuorum`, with its version. The quorum leader serves it, so it is routed to the active controller.
    DescribeQuorum(DescribeQuorumRequestData, i16),
}

/// The response to a [`ControllerRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum ControllerReply {
    /// To `CreateTopics`.
    CreateTopics(CreateTopicsResponseData),
    /// To `DeleteTopics`.
    DeleteTopics(DeleteTopicsResponseData),
    /// To `CreatePartitions`.
    CreatePartitions(CreatePartitionsResponseData),
    /// To `IncrementalAlterConfigs`.
    AlterConfigs(IncrementalAlterConfigsResponseData),
    /// To `BrokerRegistration`.
    RegisterBroker(BrokerRegistrationResponseData),
    /// To `BrokerHeartbeat`.
    BrokerHeartbeat(BrokerHeartbeatResponseData),
    /// To `AlterPartition`.
    AlterPartition(AlterPartitionResponseData),
    /// To `ElectLeaders`.
    ElectLeaders(ElectLeadersResponseData),
    /// To [`ControllerRequest::AutoCreateTopics`].
    AutoCreateTopics(Vec<AutoCreation>),
    /// To `DescribeQuorum`.
    DescribeQuorum(DescribeQuorumResponseData),
    /// To any request: this node is not the active controller, or resigned before the records were committed. They may still
    /// commit.
    NotController,
}

/// An action that the controller's caller must perform.
#[derive(Clone, Debug, PartialEq)]
pub enum ControllerOutput {
    /// Append these records as one atomic batch.
    Append {
        /// The leader epoch in which the records were generated; they are invalid in any other.
        epoch: Epoch,
        /// The offset that the first record must get.
        base_offset: Offset,
        /// The records, one offset each.
        records: Vec<Record>,
    },
    /// Send this response.
    Reply(Ticket, ControllerReply),
}
