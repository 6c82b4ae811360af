//! Replication tests: a simulated three-broker cluster, and scripted tests of its parts.

mod check;
mod cluster;
mod fetch_sessions;
mod fetchers;
mod flushing;
mod leadership;
mod model;
mod node;
mod opening;
mod serving;
mod swarm;
