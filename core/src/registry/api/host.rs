//! What a driver provides to a request.

use std::collections::BTreeSet;

use super::Result;
use crate::registry::{Command, Content, Outcome};

/// The broker, the caller's ACLs and the parsers.
pub trait Host {
    type Schema: Schema;

    /// Takes a command to the leader of `_schemas`.
    fn run(&self, command: Command) -> impl Future<Output = Outcome>;

    /// Runs a job that may take long, off the event loop.
    fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T>>;

    /// Returns the subjects on which the caller has a permission. The empty name stands for the cluster.
    fn permitted(
        &self,
        permission: Permission,
        subjects: Vec<String>,
    ) -> impl Future<Output = Result<BTreeSet<String>>>;

    fn user(&self) -> &str;

    fn cluster_id(&self) -> impl Future<Output = Result<Option<String>>>;
}

/// A parsed schema. An error is the reason why it is invalid.
pub trait Schema: Sized + Send + Sync + 'static {
    /// The values of `schemaType`.
    const TYPES: &[&str];
    const BYTES_MAX: usize;

    /// Each dependency is a name and a text, and precedes those that refer to it.
    fn parse(content: &Content, dependencies: Vec<(String, String)>) -> Result<Self, String>;

    /// Applies the checks that only a new schema must pass.
    fn validate(&self, _normalize: bool) -> Result<(), String> {
        Ok(())
    }

    /// Returns the text to store.
    fn canonical(&self, normalize: bool) -> String;

    /// Returns a text that two schemas share only if the id of either may label the records of both.
    fn identity(&self, normalize: bool) -> String {
        self.canonical(normalize)
    }

    /// Returns whether the sender's records count on message indexes that normalizing would move.
    fn needs_own_layout(&self) -> bool {
        false
    }

    /// Returns `None` if this type of schema has no such format.
    fn formatted(&self, _format: &str) -> Option<String> {
        None
    }

    /// Returns why this schema cannot read the records of `writer`.
    fn incompatibilities(&self, writer: &Self) -> Result<Vec<String>, String>;
}

/// Kafka's operations, as far as they apply to a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Describe,
    Read,
    Write,
    Delete,
    DescribeConfigs,
    AlterConfigs,
}
