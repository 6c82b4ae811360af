//! Decides whether the SCRAM credentials and ACLs in this node's metadata may be used.
//!
//! | the metadata was last known to be current | SCRAM logins and ACLs |
//! | --- | --- |
//! | never, or longer ago than [`STALENESS_LIMIT`] | not used: the connection is closed, so that the client retries |
//! | since then | used |
//!
//! By default there is no limit. A node cannot tell its own partition from the loss of the quorum, and that must not stop clients.
//!
//! A connection is closed once the credential of its login has been changed or deleted. There are two exceptions:
//!
//! - The connection that makes the change gets its response first.
//! - Another node stays connected if it has logged in as the user of this node's own settings. It could not connect again until its
//!   restart, so replication would stop.
//!
//! A login is *unconfirmed* until the metadata is known to have been current after it. Its request to change the cluster waits,
//! because the controller trusts a forwarded principal.

use std::collections::{BTreeMap, BTreeSet};

use super::{Decoded, Frontend, RequestToken, Services, Step, authentication};
use crate::{
    acl::Authorizer,
    config::{Layers, StaticConfig, broker_keys},
    ids::ConnectionId,
    peer::CLIENT_ID_PREFIX,
    planted::{Planted, PlantedSet},
    protocol::{ApiKey, Listener},
    raft::{Freshness, Raft},
    security::{Credential, ListenerSecurity, Mechanism, Scram},
    time::Instant,
};

const STALENESS_LIMIT: &str = broker_keys::SEEDLOG_ACCESS_MAX_STALENESS_MS.name();

/// Whether a connection's login lets a request go on.
pub(super) enum LoginCheck {
    Passes,
    /// It must wait until the login is confirmed.
    Waits,
    /// Its connection must be closed, for this reason.
    Fails(String),
}

/// A connection's login with a stored credential.
#[derive(Debug)]
struct Login {
    user: String,
    scram: Scram,
    credential: Credential,
    /// The nodes log in to this listener as this user.
    is_user_of_nodes: bool,
    is_node: bool,
    /// The connection's last request to change credentials.
    alteration: Option<RequestToken>,
}

#[derive(Debug)]
struct Unconfirmed {
    at: Instant,
    held: Option<Box<Decoded>>,
}

#[derive(Debug)]
pub(crate) struct StoredAccess {
    /// Whether this node has an authorizer or a SCRAM listener.
    is_used: bool,
    staleness_ms_max: u64,
    freshness: Freshness,
    logins: BTreeMap<ConnectionId, Login>,
    /// The keys of `logins` by user, so that a change costs nothing for the connections of others.
    connections: BTreeMap<String, BTreeSet<ConnectionId>>,
    unconfirmed: BTreeMap<ConnectionId, Unconfirmed>,
    /// The logins whose credential may have changed since their last check.
    unchecked: BTreeSet<ConnectionId>,
}

impl StoredAccess {
    pub(super) fn new(fixed: &StaticConfig, listeners: &[ListenerSecurity]) -> Self {
        let limit = fixed.get(broker_keys::SEEDLOG_ACCESS_MAX_STALENESS_MS);
        let mut mechanisms = listeners.iter().flat_map(|it| it.mechanisms.keys());
        Self {
            is_used: Authorizer::of(fixed).is_some()
                || mechanisms.any(|it| matches!(it, Mechanism::Scram(_))),
            staleness_ms_max: limit.expect("the setting has a default").cast_unsigned(),
            freshness: Freshness::default(),
            logins: BTreeMap::new(),
            connections: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            unchecked: BTreeSet::new(),
        }
    }

    pub(crate) fn configure(&mut self, layers: &Layers<'_>, planted: PlantedSet) {
        // A controller that does not know the setting may have stored any value.
        if let Some(limit) = layers.get(broker_keys::SEEDLOG_ACCESS_MAX_STALENESS_MS) {
            self.staleness_ms_max = limit.cast_unsigned();
        }
        if planted.has(Planted::QUORUM_LOSS_STOPS_CLIENTS) {
            self.staleness_ms_max = self.staleness_ms_max.min(30_000);
        }
    }

    pub(crate) fn is_stale(&self, now: Instant) -> bool {
        let current_at = self.freshness.current_at();
        self.is_used && current_at.is_none_or(|at| now > at.plus_millis(self.staleness_ms_max))
    }

    /// Explains [`Self::is_stale`].
    pub(super) fn stale_reason(&self) -> String {
        let cause = match self.freshness.current_at() {
            None => "has not caught up with the controller quorum yet".to_owned(),
            Some(_) => format!(
                "has not been in sync with the controller quorum for over {} ms ({STALENESS_LIMIT})",
                self.staleness_ms_max
            ),
        };
        format!("stored credentials and ACLs may be outdated: this node {cause}")
    }

    /// Returns whether [`Frontend::confirm_logins`] has work.
    pub(crate) fn observe(&mut self, raft: &Raft, now: Instant) -> bool {
        let before = self.freshness.current_at();
        if self.is_used {
            self.freshness.observe(raft, now);
        }
        let has_advanced = self.freshness.current_at() > before;
        (has_advanced && !self.unconfirmed.is_empty()) || !self.unchecked.is_empty()
    }

    pub(crate) fn on_credential_changed(&mut self, user: &str) {
        let connections = self.connections.get(user).into_iter().flatten();
        self.unchecked.extend(connections.copied());
    }

    /// A snapshot does not say which credentials it changes.
    pub(crate) fn on_snapshot(&mut self) {
        self.unchecked.extend(self.logins.keys().copied());
    }

    pub(super) fn on_login(
        &mut self,
        now: Instant,
        (connection, listener): (ConnectionId, &ListenerSecurity),
        user: String,
        (scram, credential): (Scram, &Credential),
    ) {
        if self.freshness.current_at() <= Some(now) {
            let unconfirmed = Unconfirmed {
                at: now,
                held: None,
            };
            self.unconfirmed.insert(connection, unconfirmed);
        }

        // A re-authentication replaces the login, and cannot change its user.
        let of_user = self.connections.entry(user.clone()).or_default();
        of_user.insert(connection);
        let login = Login {
            is_user_of_nodes: listener.node_user.as_ref() == Some(&user),
            is_node: self.logins.get(&connection).is_some_and(|it| it.is_node),
            user,
            scram,
            credential: credential.clone(),
            alteration: None,
        };
        self.logins.insert(connection, login);
    }

    /// Notes a request that may revoke the credential of its own connection.
    pub(super) fn on_alteration(&mut self, token: RequestToken) {
        if let Some(login) = self.logins.get_mut(&token.connection) {
            login.alteration = Some(token);
        }
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.remove(connection);
    }

    fn remove(&mut self, connection: ConnectionId) -> Option<Login> {
        let login = self.logins.remove(&connection)?;
        self.unconfirmed.remove(&connection);
        self.unchecked.remove(&connection);
        let of_user = self.connections.get_mut(&login.user);
        let of_user = of_user.expect("every login is listed under its user");
        of_user.remove(&connection);
        if of_user.is_empty() {
            self.connections.remove(&login.user);
        }
        Some(login)
    }
}

impl Frontend {
    pub(super) fn check_login(
        &mut self,
        services: &Services<'_>,
        request: &Decoded,
        listener: Listener,
    ) -> LoginCheck {
        let stored = &mut self.authenticator.stored;
        let connection = request.call.token.connection;
        let Some(login) = stored.logins.get_mut(&connection) else {
            return LoginCheck::Passes;
        };

        // Applications may share the nodes' user and listener. Whoever has that password can pose as a node anyway.
        if login.is_user_of_nodes && !login.is_node {
            let client_id = request.context.client_id.as_bytes();
            login.is_node = client_id.starts_with(CLIENT_ID_PREFIX.as_bytes());
        }

        if !stored.unconfirmed.contains_key(&connection) {
            return LoginCheck::Passes;
        }
        if stored.is_stale(services.now.instant) {
            return LoginCheck::Fails(stored.stale_reason());
        }

        // A controller listener forwards nothing, and a deposed controller commits nothing.
        if listener == Listener::Broker && changes_cluster(request.body.api()) {
            LoginCheck::Waits
        } else {
            LoginCheck::Passes
        }
    }

    pub(super) fn wait_for_login(&mut self, request: Decoded) {
        let logins = &mut self.authenticator.stored.unconfirmed;
        let login = logins.get_mut(&request.call.token.connection);
        login
            .expect("only an unconfirmed login makes a request wait")
            .held = Some(Box::new(request));
    }

    /// Checks the logins against metadata that has become more recent.
    pub(crate) fn confirm_logins(&mut self, services: &mut Services<'_>) {
        // Revocations come first, so that no held request of a revoked login is served.
        while let Some(connection) = self.authenticator.stored.unchecked.pop_first() {
            let stored = &mut self.authenticator.stored;
            let login = &stored.logins[&connection];
            let credentials = &services.cluster.image().credentials;
            let is_valid = credentials.get(&login.user, login.scram) == Some(&login.credential);
            if !is_valid
                && !login.is_node
                && let Some(login) = stored.remove(connection)
            {
                self.revoke(services, connection, &login);
            }
        }

        let stored = &mut self.authenticator.stored;
        let current_at = stored.freshness.current_at();
        let held: Vec<_> = stored
            .unconfirmed
            .extract_if(.., |_, it| Some(it.at) < current_at)
            .filter_map(|(_, login)| login.held)
            .collect();
        for request in held {
            self.serve(services, *request, Step::Authorize);
        }
    }

    fn revoke(&mut self, services: &mut Services<'_>, connection: ConnectionId, login: &Login) {
        let reason = format!(
            "user {} logged in with a credential that has been changed or deleted",
            login.user
        );
        authentication::report(self, services, connection, reason);

        // A user who changes their own password must learn that it worked.
        if !(login.alteration).is_some_and(|token| self.connections.end_after(token)) {
            self.disconnect(connection, services.outputs);
            self.evicted.push(connection);
        }
    }

    /// Closes the connections whose request waits for a confirmation, for a shutdown.
    pub(super) fn release_logins(&mut self, services: &mut Services<'_>) {
        let logins = &mut self.authenticator.stored.unconfirmed;
        let waiting: Vec<_> = logins.extract_if(.., |_, it| it.held.is_some()).collect();
        for (connection, _) in waiting {
            self.disconnect(connection, services.outputs);
        }
    }
}

const fn changes_cluster(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterUserScramCredentials
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ElectLeaders
            | ApiKey::UnregisterBroker
            | ApiKey::UpdateFeatures
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
    )
}
