//! Errors, with Confluent's codes.

use serde::{Deserialize, Serialize};

/// The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Code {
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotSet = 40408,
    ModeNotSet = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    ReferenceExists = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    /// The command had no effect.
    Store = 50001,
    /// The command may yet take effect.
    Timeout = 50002,
    Denied = 40301,
}

impl Code {
    pub fn because(self, message: impl Into<String>) -> Error {
        Error {
            code: self as u32,
            message: message.into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message} ({code})")]
pub struct Error {
    /// A [`Code`], or an HTTP status.
    pub code: u32,
    pub message: String,
}

impl Error {
    pub const fn is(&self, code: Code) -> bool {
        self.code == code as u32
    }
}
