//! Configuration: Kafka 4.4's names, types, defaults, validation and precedence.
//!
//! The module has the config definitions ([`topic_key`], [`broker_key`]), the validated `server.properties` with its warnings
//! ([`StaticConfig`]), the config layers ([`Layers`]) and typed results for the hot path ([`LogConfig`], [`BrokerSettings`]).
//!
//! Each config is one row in `broker_keys/`, `topic_keys.rs` or `group_keys.rs`, and Seedlog's code reads it by that row's typed handle.
//!
//! A topic's value is the first one found in: topic override, dynamic broker config, dynamic cluster-wide default,
//! `server.properties`, built-in default. Names, types, bounds and messages are those of Kafka 4.4.0's own definition tables. One
//! default differs on purpose: [`DURABLE_FLUSH_MESSAGES`].

pub mod broker_keys;
mod broker_settings;
mod check;
mod connection_limits;
pub mod group_keys;
mod key;
mod kind;
mod layers;
mod log_config;
mod memory;
mod security;
pub mod setting;
pub(crate) mod skips;
mod static_config;
mod synonyms;
pub(crate) mod tiering;
mod topic_configs;
pub mod topic_keys;
mod validation;

pub use seedlog_wire::properties::{OverrideMap, Property, parse_properties};

pub use self::group_keys::group_keys;
pub use self::{
    broker_keys::{broker_key, broker_keys},
    broker_settings::BrokerSettings,
    check::Check,
    key::{ConfigKey, UpdateMode, topic_key, topic_keys},
    kind::{ConfigError, ConfigType, ConfigValue},
    layers::Layers,
    log_config::{CleanupPolicy, CompressionType, LogConfig, TimestampType},
    memory::MemoryBudget,
    security::redacted,
    static_config::{Finding, StaticConfig},
    synonyms::{Conversion, broker_config_group, topic_synonyms},
    topic_keys::DURABLE_FLUSH_MESSAGES,
};
pub(crate) use self::{
    connection_limits::ConnectionLimits,
    key::{Gate, KeepRule},
    log_config::millionths,
    security::{SecurityName, redact},
    topic_configs::TopicConfigs,
    validation::is_dynamic_store_setting,
};
pub(crate) use self::{
    layers::{ConfigSource, SynonymValue},
    validation::{validate_cordoned, validate_dynamic_broker_configs, validate_topic_overrides},
};
