//! Scripted tests of replication. The simulator runs whole clusters under faults.

mod fetch_sessions;
mod fetchers;
mod flushing;
mod following;
mod leadership;
mod model;
mod node;
mod opening;
mod serving;
mod tiers;

pub(crate) use self::{following::Follower, tiers::segment};
