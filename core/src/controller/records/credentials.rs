//! Bodies of the records about SCRAM credentials. Frozen: a change is a new version beside the old one.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::security::Credential;

/// A user's credential for one SCRAM mechanism.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredentialV1 {
    pub(crate) user: String,
    pub(crate) mechanism: i8,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
    iterations: u32,
}

impl ScramCredentialV1 {
    pub(crate) fn new(user: String, mechanism: i8, credential: Credential) -> Self {
        let Credential {
            salt,
            stored_key,
            server_key,
            iterations,
        } = credential;
        Self {
            user,
            mechanism,
            salt,
            stored_key,
            server_key,
            iterations,
        }
    }

    pub(crate) fn credential(&self) -> Credential {
        let Self {
            salt,
            stored_key,
            server_key,
            iterations,
            ..
        } = self.clone();
        Credential {
            salt,
            stored_key,
            server_key,
            iterations,
        }
    }
}

impl fmt::Debug for ScramCredentialV1 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredentialV1")
            .field("user", &self.user)
            .field("mechanism", &self.mechanism)
            .finish_non_exhaustive()
    }
}

/// The deletion of a user's credential for one SCRAM mechanism.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveScramCredentialV1 {
    pub(crate) user: String,
    pub(crate) mechanism: i8,
}
