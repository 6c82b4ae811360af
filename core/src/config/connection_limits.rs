//! The limits on client connections.

use std::collections::BTreeMap;

use super::{ConfigError, Layers, broker_keys};

const PER_LISTENER: [&str; 2] = [
    broker_keys::MAX_CONNECTIONS.name(),
    broker_keys::MAX_CONNECTION_CREATION_RATE.name(),
];
const OVERRIDES: &str = broker_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name();

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionLimits {
    pub(crate) all: usize,
    pub(crate) per_address: usize,
    /// Host names and addresses with a limit of their own.
    pub(crate) overrides: Vec<(String, usize)>,
    /// The [`PER_LISTENER`] settings that are set, by their full names.
    scoped: BTreeMap<String, usize>,
}

impl ConnectionLimits {
    pub(crate) fn resolve(layers: &Layers<'_>) -> Result<Self, ConfigError> {
        let count = |setting| {
            let number = layers.get(setting);
            number.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX))
        };
        let text = layers
            .get(broker_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES)
            .unwrap_or_default();
        let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let overrides = items.map(|item| {
            parse_override(item).ok_or_else(|| {
                ConfigError::value(OVERRIDES, item, "an entry has the form HOST:COUNT")
            })
        });
        let settings = [
            layers.fixed().values(),
            layers.cluster_default(),
            layers.per_broker(),
        ];
        let mut scoped = BTreeMap::new();
        for (name, text) in settings
            .into_iter()
            .flatten()
            .filter(|(name, _)| Self::is_scoped(name))
        {
            let limit = text.trim().parse().map_err(|_| {
                ConfigError::value(name, text, "Value must be a number of at least 0")
            })?;
            scoped.insert(name.to_ascii_lowercase(), limit);
        }
        let limits = Self {
            all: count(broker_keys::MAX_CONNECTIONS),
            per_address: count(broker_keys::MAX_CONNECTIONS_PER_IP),
            overrides: overrides.collect::<Result<_, _>>()?,
            scoped,
        };
        if limits.per_address == 0 && limits.overrides.is_empty() {
            return Err(ConfigError::new(format!(
                "requirement failed: max.connections.per.ip can be set to zero only if {OVERRIDES} property is set."
            )));
        }
        Ok(limits)
    }

    /// Whether `name` is one of the limits that a listener can have too, with or without the listener's prefix.
    pub(crate) fn is_scoped(name: &str) -> bool {
        let prefixed = name
            .strip_prefix("listener.name.")
            .and_then(|it| it.split_once('.'));
        PER_LISTENER.contains(&prefixed.map_or(name, |(_, base)| base))
    }

    /// Returns the most connections, and the most new ones per second, of one listener or the whole broker.
    pub(crate) fn of(&self, listener: Option<&str>) -> [usize; 2] {
        let prefix = listener.map_or_else(String::new, |it| {
            format!("listener.name.{}.", it.to_ascii_lowercase())
        });
        PER_LISTENER.map(|base| {
            self.scoped
                .get(&format!("{prefix}{base}"))
                .copied()
                .unwrap_or(usize::MAX)
        })
    }
}

fn parse_override(item: &str) -> Option<(String, usize)> {
    let (host, count) = item.rsplit_once(':')?;
    let host = host.trim().trim_start_matches('[').trim_end_matches(']');
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-%._:".contains(it);
    let count: i32 = count.trim().parse().ok()?;
    (!host.is_empty() && host.chars().all(is_allowed))
        .then(|| (host.to_owned(), usize::try_from(count).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn override_is_a_host_and_a_count() {
        for (item, host, count) in [
            ("a.b : 5", "a.b", 5),
            ("::1:0", "::1", 0),
            ("[::1]:2", "::1", 2),
        ] {
            assert_eq!(parse_override(item), Some((host.to_owned(), count)));
        }
        for item in ["host", ":5", "a#b:5", "host:many", "host:"] {
            assert_eq!(parse_override(item), None, "{item}");
        }
    }
}
