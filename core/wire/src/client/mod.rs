//! Sans-IO Kafka clients: producer, consumer and admin state machines.
//!
//! The simulator's workloads, the command line and tests drive the same machines. Each routes and retries its requests; the host
//! owns sockets and the clock, and drives it through [`ClientMachine`]. Start with [`Producer`] or [`Consumer`].
//!
//! Responses are bounded before decoding and validated afterwards. A protocol violation closes the connection and never causes a
//! panic.

mod admin;
pub mod backoff;
mod boundary;
mod channel;
mod cluster;
mod config;
mod consumer;
mod coordinator;
mod group;
mod group_requests;
mod hedge;
mod negotiate;
mod network;
mod offsets;
mod producer;
mod refresh;
mod request;
mod retention;
pub mod source;
mod transactional;

#[cfg(test)]
mod tests;

pub use admin::{
    Admin, AdminCall, AdminEvent, AdminResult, ApiError, BrokerFeatures, BrokerStatus,
    BrokersStatus, CallId, ConfigChange, ConfigEntry, ConfigResource, CreatedTopic,
    GroupDescription, GroupListing, MemberDescription, NewTopic, QuorumReplica, QuorumStatus,
    RawRequest, RawResponse, ShareOffset,
};
pub use boundary::{Address, AddressError, ClientInput, ClientMachine, ClientOutput};
pub use cluster::{Cluster, PartitionMetadata, TopicMetadata};
pub use config::ClientConfig;
pub use consumer::{
    ConsumeFault, ConsumedBatch, ConsumedRecord, Consumer, ConsumerConfig, ConsumerEvent,
    FetchSummary, IsolationLevel, OffsetReset, StartAt,
};
pub use group::{GroupConfig, GroupConsumer, GroupEvent};
pub use offsets::{ListedOffset, OffsetSpec};
#[cfg(test)]
pub(crate) use producer::partition_for_key;
pub use producer::{
    Acks, DeliveryReport, Failure, Header, Idempotence, IdempotenceError, Outcome, ProduceRecord,
    Producer, ProducerConfig, SendError, Sent,
};
pub use request::RequestError;
pub use retention::Retained;
pub use transactional::{
    GroupMetadata, TransactionConfig, TransactionError, TransactionEvent, TransactionalProducer,
};
