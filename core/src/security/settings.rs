//! The SASL settings of a node: for each listener, and for its connections to other nodes.

use std::collections::BTreeMap;

use super::{
    Credential, ITERATIONS, Login, Mechanism, Scram, SecurityProtocol,
    bearer::TokenPolicy,
    generator, initial_users,
    jaas::Jaas,
    listener_setting,
    login::Secret,
    protocol::{mechanism_property, mechanism_setting, protocol_map},
    scram::nonce,
    unsupported,
};
use crate::{
    boundary::BrokerConfig,
    config::{OverrideMap, broker_keys},
    protocol::FrameLimits,
};

/// Kafka's default mechanism, which is not supported.
const DEFAULT_MECHANISM: &str = "GSSAPI";

#[derive(Debug, Default)]
pub(crate) struct ListenerSecurity {
    pub(crate) protocol: SecurityProtocol,
    /// The enabled mechanisms, each with its session lifetime in milliseconds; 0 is unlimited.
    pub(crate) mechanisms: BTreeMap<Mechanism, u64>,
    pub(crate) failure_delay_ms: u64,
    pub(crate) tokens: Option<TokenPolicy>,
    /// `sasl.server.max.receive.size`.
    pub(crate) token_bytes_max: usize,
    /// The user as which this node logs in to the same listener of other nodes.
    pub(crate) node_user: Option<String>,
    /// The SHA-256 of each PLAIN user's password.
    pub(super) plain_digests: Secret<BTreeMap<String, Vec<u8>>>,
    /// Stored credentials are readable only once the quorum has a leader, so a controller also accepts its own SCRAM login.
    quorum_user: Option<(String, Scram, Credential)>,
}

#[derive(Debug, Default)]
pub(crate) struct SecuritySettings {
    /// In the order of [`BrokerConfig::listeners`].
    pub(crate) listeners: Vec<ListenerSecurity>,
    pub(crate) broker_login: Option<Login>,
    pub(crate) controller_login: Option<Login>,
}

/// Checks the security settings of a node, except for its key stores and trust stores.
///
/// # Errors
/// The first setting that is invalid or unsupported.
pub fn check_settings(config: &BrokerConfig) -> Result<(), String> {
    SecuritySettings::read(config, [0; 32]).map(drop)
}

/// Returns the login for the inter-broker listener, if that uses SASL and one is configured.
#[must_use]
pub fn inter_broker_login(config: &BrokerConfig) -> Option<Login> {
    SecuritySettings::read(config, [0; 32]).ok()?.broker_login
}

/// Returns whether a listener offers OAUTHBEARER, and so needs the issuer's keys.
#[must_use]
pub fn uses_bearer_tokens(properties: &OverrideMap, listener: &str) -> bool {
    ListenerSecurity::read(properties, listener).is_ok_and(|it| it.tokens.is_some())
}

impl SecuritySettings {
    pub(crate) fn read(config: &BrokerConfig, seed: [u8; 32]) -> Result<Self, String> {
        let properties = &config.properties;
        if let Some(users) = properties.get(initial_users::PROPERTY) {
            initial_users::parse(users)
                .map_err(|error| format!("{}: {error}", initial_users::PROPERTY))?;
        }
        unsupported::check(config)?;
        let listeners = config
            .listeners
            .iter()
            .map(|listener| ListenerSecurity::read(properties, &listener.name));
        let mut settings = Self {
            listeners: listeners.collect::<Result<_, _>>()?,
            ..Self::default()
        };
        let has_controller_listener = config
            .listeners
            .iter()
            .any(|listener| listener.is_controller());
        if config.is_broker() {
            settings.broker_login = match settings.login(
                config,
                config.inter_broker_listener(),
                broker_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name(),
            ) {
                // No other broker can join this node.
                Err(_) if config.is_alone() && !has_controller_listener => None,
                login => login?,
            };
        }
        let controller = config.dialled_controller_listener();
        settings.controller_login = settings.login(
            config,
            controller,
            broker_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name(),
        )?;
        if let Some(Login {
            mechanism: Mechanism::Scram(scram),
            user,
            password,
            ..
        }) = &settings.controller_login
            && let Some(index) = position(config, controller)
        {
            let (salt, iterations) = (
                nonce(&mut generator(seed, "quorum salt")).into_bytes(),
                *ITERATIONS.start(),
            );
            let credential = scram.credential(
                &scram.salted_password(&password.0, &salt, iterations),
                &salt,
                iterations,
            );
            settings.listeners[index].quorum_user = Some((user.clone(), *scram, credential));
        }

        for (listener, login) in [
            (config.inter_broker_listener(), &settings.broker_login),
            (controller, &settings.controller_login),
        ] {
            if let Some((index, login)) = position(config, listener).zip(login.as_ref()) {
                settings.listeners[index].node_user = Some(login.user.clone());
            }
        }
        Ok(settings)
    }

    /// Reads the login for connections to `listener` on other nodes; `property` names the mechanism.
    fn login(
        &self,
        config: &BrokerConfig,
        listener: &str,
        property: &str,
    ) -> Result<Option<Login>, String> {
        let properties = &config.properties;
        if !SecurityProtocol::of_listener(properties, listener).uses_sasl() {
            return Ok(None);
        }
        let name = listener_setting(properties, listener, property).unwrap_or(DEFAULT_MECHANISM);
        let mechanism = Mechanism::parse(name).map_err(|error| format!("{property}: {error}"))?;
        if mechanism == Mechanism::Bearer {
            return Err(format!(
                "{property}: OAUTHBEARER is not supported between nodes; use SCRAM, PLAIN or client certificates"
            ));
        }
        if position(config, listener)
            .is_some_and(|index| !self.listeners[index].mechanisms.contains_key(&mechanism))
        {
            return Err(format!(
                "{property}: {name} is not in sasl.enabled.mechanisms of listener {listener}"
            ));
        }
        let property =
            mechanism_property(listener, mechanism, broker_keys::SASL_JAAS_CONFIG.name());
        let Some(jaas) = properties.get(&property) else {
            return Err(format!(
                "{property} is missing: it holds the username and password for connections to other nodes"
            ));
        };
        Login::from_jaas(name, jaas)
            .map(Some)
            .map_err(|error| format!("{property}: {error}"))
    }
}

impl ListenerSecurity {
    fn read(properties: &OverrideMap, listener: &str) -> Result<Self, String> {
        if protocol_map(properties).any(|(name, protocol)| {
            name.eq_ignore_ascii_case(listener) && SecurityProtocol::parse(protocol).is_none()
        }) {
            return Err(format!(
                "listener.security.protocol.map maps {listener} to an unknown protocol"
            ));
        }
        let mut security = Self {
            protocol: SecurityProtocol::of_listener(properties, listener),
            ..Self::default()
        };
        if !security.protocol.uses_sasl() {
            return Ok(security);
        }
        let setting = |name: &str| listener_setting(properties, listener, name);
        // The values are checked numbers; a negative one means none.
        let millis = |text: &str| text.trim().parse().unwrap_or(0);
        security.token_bytes_max = setting(broker_keys::SASL_SERVER_MAX_RECEIVE_SIZE.name())
            .and_then(|it| it.trim().parse().ok())
            .unwrap_or_else(|| FrameLimits::default().unauthenticated_max);
        security.failure_delay_ms =
            setting(broker_keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS.name())
                .map_or(100, millis);
        for name in setting(broker_keys::SASL_ENABLED_MECHANISMS.name())
            .unwrap_or(DEFAULT_MECHANISM)
            .split(',')
        {
            let mechanism = Mechanism::parse(name.trim()).map_err(|error| {
                format!("sasl.enabled.mechanisms of listener {listener}: {error}")
            })?;
            let lifetime = mechanism_setting(
                properties,
                listener,
                mechanism,
                broker_keys::CONNECTIONS_MAX_REAUTH_MS.name(),
            );
            security
                .mechanisms
                .insert(mechanism, lifetime.map_or(0, millis));
            let property =
                mechanism_property(listener, mechanism, broker_keys::SASL_JAAS_CONFIG.name());
            let jaas = properties
                .get(&property)
                .map(|text| Jaas::parse(text))
                .transpose();
            let jaas = jaas.map_err(|error| format!("{property}: {error}"))?;
            if mechanism == Mechanism::Bearer {
                security.tokens = Some(TokenPolicy::read(properties, listener)?);
            }
            if mechanism == Mechanism::Plain {
                let Some(Jaas(options)) = jaas else {
                    return Err(format!(
                        "{property} is missing: it lists the PLAIN users as user_NAME=\"PASSWORD\"; or name a JAAS file with a KafkaServer section in KAFKA_OPTS"
                    ));
                };
                let users = options.iter().filter_map(|(name, password)| {
                    let user = name.strip_prefix("user_").filter(|user| !user.is_empty())?;
                    Some((user.to_owned(), Scram::Sha256.hash(password.as_bytes())))
                });
                security.plain_digests = Secret(users.collect());
            }
        }
        Ok(security)
    }

    pub(super) fn quorum_credential(&self, user: &str, scram: Scram) -> Option<&Credential> {
        let (name, mechanism, credential) = self.quorum_user.as_ref()?;
        (name == user && *mechanism == scram).then_some(credential)
    }
}

fn position(config: &BrokerConfig, name: &str) -> Option<usize> {
    config
        .listeners
        .iter()
        .position(|listener| listener.name.eq_ignore_ascii_case(name))
}
