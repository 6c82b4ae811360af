//! Decides whether the SCRAM credentials and ACLs in this node's metadata may be used.
//!
//! | the metadata was last known to be current | SCRAM logins and ACLs |
//! | --- | --- |
//! | never, or longer ago than [`STALENESS_LIMIT`] | not used: the connection is closed, so that the client retries |
//! | since then | used |
//!
//! By default there is no limit. A node cannot tell its own partition from the loss of the quorum, and that must not stop clients.
//!
//! A login is *unconfirmed* until the metadata is known to have been current after it. Its connection is closed if the credential
//! turns out to be revoked, and its request to change the cluster waits, because the controller trusts a forwarded principal.

use super::{Decoded, Frontend, Services, Step, authentication};
use crate::{
    acl::Authorizer,
    config::{Layers, StaticConfig, broker_keys},
    ids::ConnectionId,
    planted::{Planted, PlantedSet},
    protocol::{ApiKey, Listener},
    raft::{Freshness, Raft},
    security::{Credential, ListenerSecurity, Mechanism, Scram},
    sorted::SortedMap,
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

#[derive(Debug)]
struct Unconfirmed {
    at: Instant,
    user: String,
    scram: Scram,
    credential: Credential,
    held: Option<Box<Decoded>>,
}

#[derive(Debug)]
pub(crate) struct StoredAccess {
    /// Whether this node has an authorizer or a SCRAM listener.
    is_used: bool,
    staleness_ms_max: u64,
    freshness: Freshness,
    unconfirmed: SortedMap<ConnectionId, Unconfirmed>,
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
            unconfirmed: SortedMap::new(),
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
        self.freshness.current_at() > before && !self.unconfirmed.is_empty()
    }

    pub(super) fn on_login(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        user: String,
        (scram, credential): (Scram, &Credential),
    ) {
        if self.freshness.current_at() <= Some(now) {
            let login = Unconfirmed {
                at: now,
                user,
                scram,
                credential: credential.clone(),
                held: None,
            };
            self.unconfirmed.insert(connection, login);
        }
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.unconfirmed.remove(&connection);
    }
}

impl Frontend {
    pub(super) fn check_login(
        &self,
        services: &Services<'_>,
        request: &Decoded,
        listener: Listener,
    ) -> LoginCheck {
        let stored = &self.authenticator.stored;
        let connection = request.call.token.connection;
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

    /// Checks the unconfirmed logins against metadata that has become more recent.
    pub(crate) fn confirm_logins(&mut self, services: &mut Services<'_>) {
        let stored = &mut self.authenticator.stored;
        let current_at = stored.freshness.current_at();
        let credentials = &services.cluster.image().credentials;
        let is_revoked =
            |it: &Unconfirmed| credentials.get(&it.user, it.scram) != Some(&it.credential);
        let decided: Vec<_> = stored
            .unconfirmed
            .extract_if(.., |_, it| is_revoked(it) || Some(it.at) < current_at)
            .map(|(connection, login)| (connection, is_revoked(&login), login))
            .collect();

        for (connection, is_revoked, login) in decided {
            if is_revoked {
                let reason = format!(
                    "user {} logged in with a credential that has been changed or deleted",
                    login.user
                );
                authentication::reject(self, services, connection, reason);
            } else if let Some(held) = login.held {
                self.serve(services, *held, Step::Authorize);
            }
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
