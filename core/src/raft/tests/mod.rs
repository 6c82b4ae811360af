//! Tests single replicas and whole quorums under power loss, I/O errors and corruption.

mod bootstrap;
mod corruption;
mod crash;
mod flushed_offset;
mod formats;
mod host;
mod quorum;
mod retention;
mod scripted;
mod snapshots;
