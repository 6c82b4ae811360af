//! Coordinators: state machines that store their state in the partitions of an internal topic.

mod fan_out;
mod group;
mod partitioning;
mod runtime;
mod service;
mod shard;

pub(crate) use self::{partitioning::partition_for, service::GroupCoordinator};
