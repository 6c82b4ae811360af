//! Scripted tests of replication. The simulator runs whole clusters under faults.

mod fetch_checks;
mod fetch_sessions;
mod fetcher_retries;
mod fetchers;
mod flushing;
mod following;
mod following_state;
mod leadership;
mod leadership_bounds;
mod model;
mod node;
mod opening;
mod remote_log;
mod remote_lookups;
mod remote_reads;
mod serving;
mod session_cache;
mod straggler_removal;
mod straggler_verdicts;
mod table;
mod table_routing;
mod tiers;

pub(crate) use self::{following::Follower, tiers::segment};
