//! Refreshes a listener's cache of its issuer's keys. While the issuer is down, the last keys stay in force.

use std::{io, time::Duration};

use seedlog_core::{
    config::{OverrideMap, broker_keys},
    security::{bearer_setting, jaas_options},
};
use seedlog_net::oidc::Endpoint;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::keys::KeySet;
use crate::config::read_text;

const URL: &str = broker_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name();
const NO_KEY: &str = "no RSA, EC or Ed25519 key for signatures";
const FILE_REFRESH: Duration = Duration::from_secs(1);
/// Limits the fetches that unauthenticated peers can trigger with unknown key ids.
const FETCH_PAUSE: Duration = Duration::from_millis(500);
const WAIT_MIN_MS: u64 = 10;

#[derive(Debug)]
pub(crate) struct Issuer {
    listener: String,
    endpoint: Endpoint,
    refresh: Duration,
    backoff: Duration,
    backoff_max: Duration,
    wanted: Notify,
}

impl Issuer {
    /// Fails on a key file that is unusable now. A server may be down: a node must start without it.
    pub(crate) fn load(properties: &OverrideMap, listener: &str) -> Result<Self, String> {
        let get = |name: &str| bearer_setting(properties, listener, name);
        let duration = |name: &str, default: u64| {
            let millis = get(&format!("sasl.oauthbearer.jwks.endpoint.{name}.ms"))
                .and_then(|it| it.parse().ok());
            Duration::from_millis(millis.unwrap_or(default).max(WAIT_MIN_MS))
        };
        let jaas = get(broker_keys::SASL_JAAS_CONFIG.name())
            .map(jaas_options)
            .transpose()?;
        let endpoint = Endpoint::parse(get(URL).unwrap_or_default(), &jaas.unwrap_or_default())
            .map_err(|error| format!("{URL}: {error}"))?;
        let mut refresh = duration("refresh", 3_600_000);
        if let Endpoint::File(path) = &endpoint {
            let problem =
                |problem: &dyn std::fmt::Display| format!("{URL}: {}: {problem}", path.display());
            let text = read_text(path).map_err(|error| problem(&error))?;
            if KeySet::parse(&text)
                .map_err(|error| problem(&error))?
                .ids()
                .is_empty()
            {
                return Err(problem(&NO_KEY));
            }
            refresh = refresh.min(FILE_REFRESH);
        }
        Ok(Self {
            listener: listener.to_owned(),
            endpoint,
            refresh,
            backoff: duration("retry.backoff", 100),
            backoff_max: duration("retry.backoff.max", 10_000),
            wanted: Notify::new(),
        })
    }

    /// Fetches the keys ahead of time, if `listener` is this issuer's.
    pub(crate) fn refresh_for(&self, listener: &str) {
        if self.listener == listener {
            self.wanted.notify_one();
        }
    }

    /// Passes the key set of every successful fetch to `apply`. Never returns.
    pub(crate) async fn follow(&self, mut apply: impl FnMut(String)) {
        let listener = self.listener.as_str();
        let (mut logged, mut backoff) = (None, self.backoff);
        loop {
            let text = self.endpoint.read(None).await;
            let keys = text.and_then(|text| {
                let keys = KeySet::parse(&text).map_err(io::Error::other)?;
                // A set without signature entries withdraws all keys.
                if keys.ids().is_empty() && !keys.skipped().is_empty() {
                    return Err(io::Error::other(format!(
                        "{NO_KEY}; skipped {:?}",
                        keys.skipped()
                    )));
                }
                Ok((keys, text))
            });
            let outcome = keys
                .as_ref()
                .map(|(keys, _)| (keys.ids(), keys.skipped().to_vec()))
                .map_err(ToString::to_string);
            match &outcome {
                _ if logged.as_ref() == Some(&outcome) => {}
                Ok((ids, skipped)) => {
                    tracing::info!(listener, ?ids, "loaded the issuer's keys");
                    if !skipped.is_empty() {
                        tracing::warn!(listener, ids = ?skipped, "skipped keys that are malformed or not public signature keys");
                    }
                }
                Err(error) => tracing::warn!(
                    listener,
                    error,
                    "cannot fetch the issuer's keys; keeping the previous ones and retrying"
                ),
            }
            logged = Some(outcome);
            if let Ok((_, text)) = keys {
                apply(text);
                backoff = self.backoff;
                let wanted = async {
                    sleep(FETCH_PAUSE).await;
                    self.wanted.notified().await;
                };
                let _ = timeout(self.refresh, wanted).await;
            } else {
                sleep(backoff).await;
                backoff = backoff.saturating_mul(2).min(self.backoff_max);
            }
        }
    }
}
