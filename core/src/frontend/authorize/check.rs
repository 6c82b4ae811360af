//! The state of one request's authorization.

use std::sync::Arc;

use super::rejection;
use crate::{
    acl::{CLUSTER, Operation, Resource, Subject},
    cluster::Cluster,
    event::Event,
    frontend::TopicRef,
    protocol::{ApiKey, ErrorCode, KafkaString, Listener, RequestBody, ResponseBody},
};

/// An error rejects a request, or one of its entries.
pub(super) type Outcome = Result<(), ErrorCode>;

/// Longer resource names are truncated in the log.
const LOGGED_NAME_BYTES: usize = 256;

pub(super) struct Check<'a> {
    pub(super) subject: &'a Arc<Subject>,
    pub(super) node: &'a Cluster,
    pub(super) version: i16,
    pub(super) listener: Listener,
    /// The responses for entries that were removed from the request.
    pub(super) removed: Vec<ResponseBody>,
    /// A Metadata request has lost all its topics. In version 0 it now requests every topic.
    pub(super) is_emptied: bool,
    first_denial: Option<(Operation, String)>,
}

impl<'a> Check<'a> {
    pub(super) const fn new(
        subject: &'a Arc<Subject>,
        node: &'a Cluster,
        version: i16,
        listener: Listener,
    ) -> Self {
        Self {
            subject,
            node,
            version,
            listener,
            removed: Vec::new(),
            is_emptied: false,
            first_denial: None,
        }
    }

    /// Checks a permission that has an alternative, so a denial is not logged.
    pub(super) fn has_cluster(&self, operation: Operation) -> bool {
        self.subject.may(
            self.node.image().acls(),
            operation,
            Resource::Cluster,
            CLUSTER,
        )
    }

    pub(super) fn require(
        &mut self,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Outcome {
        if self
            .subject
            .may(self.node.image().acls(), operation, resource, name)
        {
            return Ok(());
        }
        let name = &name[..name.floor_char_boundary(LOGGED_NAME_BYTES)];
        self.first_denial
            .get_or_insert_with(|| (operation, format!("{resource:?}:{name}")));
        Err(resource.error())
    }

    pub(super) fn cluster(&mut self, operation: Operation) -> Outcome {
        self.require(operation, Resource::Cluster, CLUSTER)
    }

    pub(super) fn topic(&mut self, operation: Operation, name: &KafkaString) -> Outcome {
        self.require(operation, Resource::Topic, name.as_str())
    }

    pub(super) fn group(&mut self, operation: Operation, id: &KafkaString) -> Outcome {
        self.require(operation, Resource::Group, id.as_str())
    }

    pub(super) fn transaction(&mut self, operation: Operation, id: &KafkaString) -> Outcome {
        self.require(operation, Resource::TransactionalId, id.as_str())
    }

    /// An unknown id fails here: the topic might exist by the time that the handler runs.
    pub(super) fn topic_ref(&mut self, operation: Operation, topic: TopicRef<'_>) -> Outcome {
        self.require(operation, Resource::Topic, topic.name(self.node.image())?)
    }

    /// Removes the entries that fail `flush_policy` and keeps their error responses. `part` builds a request from such entries.
    ///
    /// If all entries fail, those with the first error stay, and that error rejects the request.
    pub(super) fn each<T>(
        &mut self,
        entries: &mut Vec<T>,
        part: impl Fn(Vec<T>) -> RequestBody,
        rule: impl Fn(&mut Self, &T) -> Outcome,
    ) -> Outcome {
        let mut failed = self.partition(entries, rule).into_iter();
        let mut outcome = Ok(());
        if entries.is_empty()
            && let Some((error, first)) = failed.next()
        {
            (*entries, outcome) = (first, Err(error));
        }
        self.removed
            .extend(failed.map(|(error, entries)| rejection(part(entries), self.version, error)));
        outcome
    }

    /// Removes the entries that fail `flush_policy` and returns them by error.
    pub(super) fn partition<T>(
        &mut self,
        entries: &mut Vec<T>,
        rule: impl Fn(&mut Self, &T) -> Outcome,
    ) -> Vec<(ErrorCode, Vec<T>)> {
        let mut errors = Vec::new();
        let fails = |entry: &mut T| {
            rule(self, entry)
                .inspect_err(|error| errors.push(*error))
                .is_err()
        };
        let removed: Vec<T> = entries.extract_if(.., fails).collect();
        let mut failed: Vec<(ErrorCode, Vec<T>)> = Vec::new();
        for (error, entry) in errors.into_iter().zip(removed) {
            match failed.iter_mut().find(|(known, _)| *known == error) {
                Some((_, entries)) => entries.push(entry),
                None => failed.push((error, vec![entry])),
            }
        }
        failed
    }

    pub(super) fn event(&mut self, api: ApiKey) -> Option<Event> {
        let (operation, resource) = self.first_denial.take()?;
        Some(Event::RequestDenied {
            api,
            principal: self.subject.principal.clone(),
            client: self.subject.host,
            operation: format!("{operation:?}"),
            resource,
            is_metadata_loaded: self.subject.is_loaded,
        })
    }
}
