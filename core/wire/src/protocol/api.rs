//! The APIs this crate knows: keys, versions, listeners, header versions.

use super::{messages::ApiVersion, table::from_table};

/// The listeners on which an API is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Listener {
    /// A listener for clients and followers.
    Broker,
    /// A listener of the controller quorum.
    Controller,
}

/// The listeners that serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Broker,
    Controller,
    Both,
}

/// An inclusive range of API versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The lowest version.
    pub min: i16,
    /// The highest version.
    pub max: i16,
}

impl VersionRange {
    /// Returns whether `version` lies in the range.
    #[must_use]
    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// The name and version ranges of one API.
#[derive(Clone, Copy, Debug)]
pub struct ApiSpec {
    /// Kafka's name of the API.
    pub name: &'static str,
    /// The versions that the broker serves.
    pub served: VersionRange,
    /// The versions that ApiVersions names; wider than `served` for Produce only.
    pub advertised: VersionRange,
    /// The first version with compact types and tagged fields.
    pub flexible_from: i16,
    scope: Scope,
}

/// The first flexible version of an API that has none.
const NEVER: i16 = i16::MAX;

macro_rules! apis {
    ($($(#[$doc:meta])* $name:ident = $key:literal [
        $min:literal..=$max:literal, flexible from $flexible:expr, $scope:ident
        $(, advertised from $advertised:literal)?
    ];)*) => {
        /// An API that this crate serves; the value is Kafka's key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $($(#[$doc])* $name = $key,)*
        }

        impl ApiKey {
            /// All APIs, by ascending key.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the API of a key from the wire, if it is served.
            #[must_use]
            pub const fn from_i16(key: i16) -> Option<Self> {
                match key {
                    $($key => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns Kafka's key.
            #[must_use]
            pub const fn key(self) -> i16 {
                match self {
                    $(Self::$name => $key,)*
                }
            }

            /// Returns the row of the version table.
            #[must_use]
            pub const fn spec(self) -> ApiSpec {
                match self {
                    $(Self::$name => ApiSpec {
                        name: stringify!($name),
                        served: VersionRange { min: $min, max: $max },
                        advertised: VersionRange { min: [$($advertised,)? $min][0], max: $max },
                        flexible_from: $flexible,
                        scope: Scope::$scope,
                    },)*
                }
            }
        }
    };
}

from_table!(versions => apis);

impl ApiKey {
    /// Returns whether the broker serves `version`.
    #[must_use]
    pub const fn serves(self, version: i16) -> bool {
        self.spec().served.contains(version)
    }

    /// Returns whether the API is served on `listener`.
    #[must_use]
    pub const fn serves_on(self, listener: Listener) -> bool {
        match self.spec().scope {
            Scope::Both => true,
            Scope::Broker => matches!(listener, Listener::Broker),
            Scope::Controller => matches!(listener, Listener::Controller),
        }
    }

    /// Returns whether `version` uses compact types and tagged fields.
    #[must_use]
    pub const fn is_flexible(self, version: i16) -> bool {
        version >= self.spec().flexible_from
    }

    /// Returns the version of the request header.
    #[must_use]
    pub const fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// Returns the version of the response header: always 0 for ApiVersions, whose reader does not
    /// know yet what the broker speaks (KIP-511).
    #[must_use]
    pub const fn response_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) && !matches!(self, Self::ApiVersions) {
            1
        } else {
            0
        }
    }
}

impl std::fmt::Display for ApiKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.spec().name)
    }
}

/// One line of what ApiVersions advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// The API.
    pub api: ApiKey,
    /// The advertised versions.
    pub versions: VersionRange,
}

/// Lists what is advertised on `listener`, by ascending key.
pub fn advertised(listener: Listener) -> impl Iterator<Item = Advertised> {
    ApiKey::ALL
        .iter()
        .copied()
        .filter(move |api| api.serves_on(listener))
        .map(|api| Advertised {
            api,
            versions: api.spec().advertised,
        })
}

/// Returns the entries of the ApiVersions response on `listener`.
#[must_use]
pub fn api_versions(listener: Listener) -> Vec<ApiVersion> {
    advertised(listener)
        .map(|Advertised { api, versions }| {
            ApiVersion::default()
                .with_api_key(api.key())
                .with_min_version(versions.min)
                .with_max_version(versions.max)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_table_is_that_of_the_wire_crate_but_for_produce_and_kafka_4_4() {
        for api in ApiKey::ALL.iter().filter(|api| api.key() < 93) {
            let wire = kacrab_protocol::version::ApiKey::from_i16(api.key()).unwrap();
            assert_eq!(format!("{wire:?}"), api.to_string());
            let info = kacrab_protocol::version::client_api_info(wire);
            let spec = api.spec();
            // Kafka does not serve the newest version of InitProducerId, which is unstable.
            let unstable = i16::from(*api == ApiKey::InitProducerId);
            let added = i16::from([18, 28, 42, 88, 89].contains(&api.key()));
            assert_eq!(
                (info.min_version, info.max_version - unstable + added),
                (spec.served.min, spec.served.max)
            );
            assert_eq!(info.flexible_versions_start, spec.flexible_from);
            let lie = spec.advertised != spec.served;
            assert_eq!(lie, *api == ApiKey::Produce);
            assert_eq!(ApiKey::from_i16(api.key()), Some(*api));
            for version in spec.served.min..=spec.served.max - added {
                let key = api.key();
                let request = kacrab_protocol::version::request_header_version(key, version);
                assert_eq!(api.request_header_version(version), request);
                let response = kacrab_protocol::version::response_header_version(key, version);
                assert_eq!(api.response_header_version(version), response);
            }
        }
        assert!(ApiKey::ALL.is_sorted());
    }

    #[test]
    fn produce_is_advertised_from_zero_and_hidden_from_the_quorum() {
        let broker: Vec<Advertised> = advertised(Listener::Broker).collect();
        assert_eq!(broker[0].versions, VersionRange { min: 0, max: 13 });
        assert_eq!(api_versions(Listener::Broker).len(), 77);
        let controller: Vec<i16> = advertised(Listener::Controller)
            .map(|line| line.api.key())
            .collect();
        assert_eq!(
            controller,
            [
                1, 17, 18, 19, 20, 29, 30, 31, 32, 33, 36, 37, 38, 39, 40, 41, 43, 44, 45, 46, 49,
                50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 62, 63, 64, 67, 73, 80, 81, 82, 94
            ]
        );
    }
}
