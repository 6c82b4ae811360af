//! Connects the core's endpoints to the event loop and the parsers.

use std::collections::BTreeSet;

use seedlog_core::registry::{
    Command, Content, Error, Outcome,
    api::{self, Host, Permission},
};
use seedlog_schema::{Dependency, SCHEMA_BYTES_MAX, Schema};

use super::{access::Caller, http::Server};

pub(super) struct NodeHost<'a> {
    server: &'a Server,
    caller: &'a Caller,
}

impl<'a> NodeHost<'a> {
    pub(super) const fn new(server: &'a Server, caller: &'a Caller) -> Self {
        Self { server, caller }
    }
}

impl Host for NodeHost<'_> {
    type Schema = Parsed;

    async fn run(&self, command: Command) -> Outcome {
        self.server.broker_handle.run(command).await
    }

    async fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.server.parsers.run(job).await
    }

    async fn permitted(
        &self,
        permission: Permission,
        subjects: Vec<String>,
    ) -> Result<BTreeSet<String>, Error> {
        let Server {
            guard,
            broker_handle,
            ..
        } = self.server;
        guard
            .permitted(broker_handle, self.caller, permission, subjects)
            .await
    }

    fn user(&self) -> &str {
        &self.caller.user
    }

    async fn cluster_id(&self) -> Result<Option<String>, Error> {
        let broker_handle = &self.server.broker_handle;
        broker_handle
            .access(|it, _| it.cluster_id().map(str::to_owned))
            .await
    }
}

pub(super) struct Parsed(Schema);

impl api::Schema for Parsed {
    const TYPES: &[&str] = &Schema::TYPES;
    const BYTES_MAX: usize = SCHEMA_BYTES_MAX;

    fn parse(content: &Content, dependencies: Vec<(String, String)>) -> Result<Self, String> {
        let dependencies: Vec<_> = dependencies
            .into_iter()
            .map(|(name, text)| Dependency { name, text })
            .collect();
        let schema = Schema::parse(&content.schema_type, &content.text, &dependencies);
        schema.map(Self).map_err(|it| it.to_string())
    }

    fn validate(&self, normalize: bool) -> Result<(), String> {
        self.0.validate(normalize).map_err(|it| it.to_string())
    }

    fn canonical(&self, normalize: bool) -> String {
        self.0.canonical(normalize)
    }

    fn identity(&self, normalize: bool) -> String {
        self.0.identity(normalize)
    }

    fn needs_own_layout(&self) -> bool {
        self.0.needs_own_layout()
    }

    fn formatted(&self, format: &str) -> Option<String> {
        self.0.formatted(format)
    }

    fn incompatibilities(&self, writer: &Self) -> Result<Vec<String>, String> {
        match self.0.incompatibilities(&writer.0) {
            Ok(reasons) => Ok(reasons.iter().map(ToString::to_string).collect()),
            Err(error) => Err(error.to_string()),
        }
    }
}
