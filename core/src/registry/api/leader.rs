//! Commands with their replies. During an upgrade, a command that the leader lacks falls back to an older one.

use super::{Host, Result};
use crate::registry::{Code, Command, Content, Error, Outcome, Reply, Subject, Version};

pub(super) struct LeaderClient<'a, H>(pub(super) &'a H);

impl<H: Host> LeaderClient<'_, H> {
    pub(super) async fn run(&self, command: Command) -> Outcome {
        self.0.run(command).await
    }

    pub(super) async fn subject(&self, name: &str) -> Result<Subject> {
        match self.run(Command::Subject(name.to_owned())).await? {
            Reply::Subject(subject) => Ok(subject),
            _ => Err(unexpected_reply()),
        }
    }

    pub(super) async fn content(&self, id: i32) -> Result<Content> {
        match self.run(Command::Schema(id)).await? {
            Reply::Schema { content, .. } => Ok(content),
            _ => Err(unexpected_reply()),
        }
    }

    pub(super) async fn numbers(&self, command: Command) -> Result<Vec<i32>> {
        match self.run(command).await? {
            Reply::Numbers(numbers) => Ok(numbers),
            _ => Err(unexpected_reply()),
        }
    }

    /// Finds a version; `None` is the latest. Finding a numbered one needs no commit.
    pub(super) async fn version(
        &self,
        name: &str,
        number: Option<i32>,
        with_deleted: bool,
    ) -> Result<Version> {
        if let Some(version) = number {
            let subject = name.to_owned();
            match self.run(Command::Version { subject, version }).await {
                Ok(Reply::Version(it)) if with_deleted || !it.is_deleted => return Ok(it),
                Err(error) if error.is(Code::Timeout) => return Err(error),
                // A soft delete may be uncommitted, and the error code depends on the other versions.
                _ => {}
            }
        }
        self.subject(name).await?.version(number, with_deleted)
    }

    /// Returns up to about `limit` subjects in name order, and none at the end.
    pub(super) async fn page(
        &self,
        prefix: &str,
        after: String,
        limit: usize,
    ) -> Result<Vec<Subject>> {
        let prefix = prefix.to_owned();
        let limit = limit.try_into().unwrap_or(u32::MAX);
        match self
            .run(Command::Page {
                prefix,
                after,
                limit,
            })
            .await?
        {
            Reply::Subjects(page) => Ok(page),
            _ => Err(unexpected_reply()),
        }
    }
}

pub(super) fn unexpected_reply() -> Error {
    Code::Store.because("The leader of _schemas sent an unexpected reply.")
}
