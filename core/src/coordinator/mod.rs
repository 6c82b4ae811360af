//! Coordinators: state machines that store their state in the partitions of an internal topic.

mod group;
mod shard;
