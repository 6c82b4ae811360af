//! The broker's interface to the REST server of the schema registry.

use std::net::IpAddr;

use super::Broker;
pub use crate::registry::api::Permission;
use crate::{
    acl::{Authorizer, CLUSTER, Operation, Resource},
    controller::image::MetadataImage,
    coordinator::Sender,
    forwarding::Principal,
    registry::{ACL_PREFIX, Command},
    security::{PasswordCheck, TokenError},
    time::Now,
};

impl Broker {
    pub(super) fn submit_schema_command(&mut self, id: u64, command: Command) {
        let (coordinators, _, env) = self.coordinator();
        coordinators
            .schemas
            .route(&env, Sender::Driver(id), command);
    }

    pub(super) fn reject_schema_command(&mut self, id: u64) {
        let reason = "The node is starting or stopping.".to_owned();
        let router = &mut self.coordinators.schemas.router;
        router.reject(Sender::Driver(id), reason);
    }
}

/// The cluster's users and ACLs. A listener is given by its index.
#[derive(Debug)]
pub struct Access<'a> {
    broker: &'a Broker,
    image: &'a MetadataImage,
}

impl<'a> Access<'a> {
    /// Like [`Self::at`], as of the broker's last call.
    pub fn of(broker: &'a Broker) -> Option<Self> {
        Self::at(broker, broker.now)
    }

    /// Returns `None` while the broker may lack a revocation: it serves no clients, or has been out of sync with the quorum for too long.
    pub fn at(broker: &'a Broker, now: Now) -> Option<Self> {
        let is_stale = broker.frontend.authenticator.stored.is_stale(now.instant);
        let cluster = broker
            .cluster
            .as_ref()
            .filter(|_| broker.is_serving() && !is_stale)?;
        Some(Self {
            broker,
            image: cluster.image(),
        })
    }

    pub fn cluster_id(&self) -> Option<&str> {
        self.image.reported_cluster_id()
    }

    pub fn password_check(&self, listener: usize, user: &str) -> PasswordCheck {
        let listener = self.broker.frontend.authenticator.listener(listener);
        PasswordCheck::new(listener, user, |scram| {
            self.image.credentials.get(user, scram).cloned()
        })
    }

    /// Returns the user of a valid bearer token.
    pub fn token_user(&self, now: Now, listener: usize, token: &str) -> Result<String, TokenError> {
        let policy = self
            .broker
            .frontend
            .authenticator
            .listener(listener)
            .tokens
            .as_ref();
        let policy = policy.ok_or(TokenError::Invalid(
            "the listener does not offer OAUTHBEARER",
        ))?;
        Ok(policy.admit(token, now)?.0)
    }

    /// Removes the subjects on which a user lacks a permission. The empty name stands for the cluster.
    pub fn retain_permitted(
        &self,
        user: &str,
        host: IpAddr,
        permission: Permission,
        subjects: &mut Vec<String>,
    ) {
        let principal = Principal {
            name: user.to_owned(),
            ..Principal::anonymous()
        };
        let Some(caller) =
            Authorizer::of(&self.broker.fixed).and_then(|it| it.subject(&principal, host, true))
        else {
            return;
        };
        let operation = match permission {
            Permission::Describe => Operation::Describe,
            Permission::Read => Operation::Read,
            Permission::Write => Operation::Write,
            Permission::Delete => Operation::Delete,
            Permission::DescribeConfigs => Operation::DescribeConfigs,
            Permission::AlterConfigs => Operation::AlterConfigs,
        };
        subjects.retain(|subject| match subject.as_str() {
            "" => caller.may(self.image.acls(), operation, Resource::Cluster, CLUSTER),
            name => caller.may(
                self.image.acls(),
                operation,
                Resource::Topic,
                &[ACL_PREFIX, name].concat(),
            ),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        broker::{
            Call, Effect,
            tests::single::{Disk, Host},
        },
        registry::{LISTENER, Reply},
    };

    #[test]
    fn idle_broker_responds_without_waiting_for_a_timer() {
        let mut host = Host::start(
            Disk::default(),
            1,
            &[
                (LISTENER, ":8081"),
                ("offsets.topic.replication.factor", "1"),
            ],
        );
        let read = |id| Call::Schemas {
            id,
            command: Box::new(Command::Subject("orders".to_owned())),
        };
        host.broker.call(host.now, read(1));
        (0..20).for_each(|_| host.wait(100));
        host.broker.call(host.now, read(2));
        for id in [1, 2] {
            let Some(Effect::Schemas(of, outcome)) = host.broker.poll_registry() else {
                panic!("command {id} has no outcome");
            };
            assert!(of == id && matches!(*outcome, Ok(Reply::Subject(_))));
        }
    }
}
