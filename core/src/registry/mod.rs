//! The schema registry's state and rules: which id and version a schema gets, and what may be deleted.
//!
//! Schemas are opaque text to the leader. The [`api`] reads a [`Subject`], checks a new schema against its versions, and sends a
//! [`Registration`] that applies only if the subject is unchanged. Parsing thus stays off the event loop.
//!
//! | module | job |
//! | --- | --- |
//! | `model`, `command`, `error` | the types that a driver uses, and their encoding between brokers |
//! | `records` | Confluent's record format |
//! | `store` | the state that the records describe |
//! | `decide` | turns a command into records and a reply |
//! | `annotations`, `guid` | metadata and rule sets, and the hash that names a schema in a record header |
//! | `inheritance` | the metadata and rule set that a version takes from its predecessor |
//! | `contexts`, `unsupported` | what another registry has, and this one lacks |
//! | `api` | turns a REST request into commands and a response |

mod annotations;
pub mod api;
mod command;
mod contexts;
mod decide;
mod error;
mod guid;
mod inheritance;
mod model;
mod records;
mod store;
#[cfg(test)]
mod tests;
mod unsupported;

pub use self::{
    command::{Command, Outcome, Registration, Reply},
    error::{Code, Error},
    guid::Guid,
    model::{Compatibility, Config, Content, Digest, Mode, Reference, Settings, Subject, Version},
};
pub(crate) use self::{
    command::{carried, carry, to_response, unknown_command},
    decide::decide,
    records::Record,
    store::Store,
};
use crate::config::{Layers, broker_keys};

pub const TOPIC: &str = "_schemas";

/// The setting that turns the registry on.
pub const LISTENER: &str = broker_keys::SEEDLOG_SCHEMA_REGISTRY_LISTENER.name();

/// The ACLs of a subject are topic ACLs on its name with this prefix, which no topic name can have.
pub const ACL_PREFIX: &str = "/subjects/";

pub(crate) const STATE_LIMIT: &str = broker_keys::SEEDLOG_SCHEMA_REGISTRY_STATE_MAX_BYTES.name();

/// Without the setting, `_schemas` is an ordinary topic, which another registry may use.
pub(crate) fn owns(layers: &Layers<'_>, topic: &str) -> bool {
    topic == TOPIC
        && layers
            .fixed()
            .text(LISTENER)
            .is_some_and(|it| !it.trim().is_empty())
}
