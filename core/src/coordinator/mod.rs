//! Coordinators: state machines that store their state in the partitions of an internal topic.

mod codec;
mod fan_out;
mod group;
mod guard;
mod markers;
mod partitioning;
mod runtime;
mod service;
mod shard;
mod share;
mod txn;

pub use self::{group::GroupSummary, share::SharePartitionSummary};
pub(crate) use self::{
    group::{group_error, txn_commit_error},
    guard::VerificationGuard,
    markers::markers_response,
    partitioning::partition_for,
    service::{CoordinatorRequest, GroupCoordinator},
    shard::{BrokerCall, CallId, CoordinatorKind},
    share::{ShareCoordinator, StateOutcome, share_state_error},
    txn::{PartitionErrors, TransactionCoordinator, Verification, transaction_error},
};
