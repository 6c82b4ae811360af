//! Tests single replicas and whole quorums under power loss, I/O errors and corruption.

mod bootstrap;
mod corruption;
mod crash;
mod host;
mod quorum;
mod snapshots;
