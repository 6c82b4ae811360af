//! Support for the tests in `node/tests`. It is a library so that it is compiled once, not into each test binary.

#![expect(missing_docs, reason = "internal to the tests, not an API")]

pub mod app_test;
pub mod application;
pub mod broker;
pub mod client;
pub mod compaction;
pub mod cutovers;
pub mod data;
pub mod features;
pub mod issuer;
pub mod linked_node;
pub mod linking;
pub mod links;
pub mod load;
pub mod node;
pub mod page_cache;
pub mod paths;
pub mod preload;
pub mod program;
pub mod proxy;
pub mod raw;
pub mod running;
pub mod s3;
pub mod schemas;
pub mod security;
pub mod shell;
pub mod status;
pub mod strace;
pub mod tiering;
pub mod tools;
pub mod trio;
