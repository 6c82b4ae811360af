//! A request's parameters, and its caller's permissions.

use std::{collections::BTreeSet, ops::Range};

use serde_json::Value;

use super::{Host, Permission, Result, failure, fingerprints::Fingerprints, leader::LeaderClient};
use crate::registry::{Code, Error};

pub(super) struct Request<'a, H> {
    pub(super) host: &'a H,
    pub(super) fingerprints: &'a Fingerprints,
    pub(super) body: Value,
    query: Vec<(String, String)>,
}

impl<'a, H: Host> Request<'a, H> {
    pub(super) const fn new(
        host: &'a H,
        fingerprints: &'a Fingerprints,
        query: Vec<(String, String)>,
        body: Value,
    ) -> Self {
        Self {
            host,
            fingerprints,
            body,
            query,
        }
    }

    /// Returns the subject if the caller has the permission on it. The empty name stands for the cluster.
    pub(super) async fn require<'s>(
        &self,
        permission: Permission,
        subject: &'s str,
    ) -> Result<&'s str> {
        match self.may(permission, subject).await? {
            true => Ok(subject),
            false if subject.is_empty() => Err(self.deny(permission, "the cluster")),
            false => Err(self.deny(permission, &format!("subject {subject}"))),
        }
    }

    pub(super) async fn may(&self, permission: Permission, subject: &str) -> Result<bool> {
        Ok(self
            .permitted(permission, [subject])
            .await?
            .contains(subject))
    }

    pub(super) async fn permitted(
        &self,
        permission: Permission,
        subjects: impl IntoIterator<Item: Into<String>>,
    ) -> Result<BTreeSet<String>> {
        let subjects = subjects.into_iter().map(Into::into).collect();
        self.host.permitted(permission, subjects).await
    }

    pub(super) fn deny(&self, permission: Permission, resource: &str) -> Error {
        let user = self.host.user();
        Code::Denied.because(format!(
            "User:{user} lacks {permission:?} on {resource:.256}"
        ))
    }

    pub(super) const fn leader(&self) -> LeaderClient<'a, H> {
        LeaderClient(self.host)
    }

    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let named = self.query.iter().filter(move |it| it.0 == name);
        named.map(|it| it.1.as_str())
    }

    /// Returns a query parameter; empty if it is absent.
    pub(super) fn parameter(&self, name: &'static str) -> &str {
        self.parameters(name).last().unwrap_or_default()
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).eq_ignore_ascii_case("true")
    }

    /// Fails if the query uses one of these parameters, which change the result in Confluent's registry.
    pub(super) fn reject(&self, names: &[&'static str]) -> Result<()> {
        let is_set = |value: &str| !value.is_empty() && !value.eq_ignore_ascii_case("false");
        let found = names.iter().find(|it| self.parameters(it).any(is_set));
        found.map_or(Ok(()), |name| Err(unsupported(name)))
    }

    /// Returns the positions that `offset` and `limit` select. Clients send 0 or -1 for no limit.
    pub(super) fn window(&self) -> Result<Range<usize>> {
        let number = |name| match self.parameter(name) {
            "" => Ok(None),
            text => match text.parse::<i64>() {
                Ok(number) => Ok(usize::try_from(number).ok().filter(|it| *it > 0)),
                Err(_) => Err(failure(400, format!("{name} must be an integer."))),
            },
        };
        let start = number("offset")?.unwrap_or(0);
        Ok(start..start.saturating_add(number("limit")?.unwrap_or(usize::MAX)))
    }

    pub(super) fn page(&self, items: impl IntoIterator<Item: Into<Value>>) -> Result<Value> {
        let Range { start, end } = self.window()?;
        Ok(items.into_iter().take(end).skip(start).collect())
    }
}

pub(super) fn unsupported(name: &str) -> Error {
    Code::NotPermitted.because(format!("The setting {name:.100} is not supported."))
}
