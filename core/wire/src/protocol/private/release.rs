//! The release that each node runs.
//!
//! A node names its own in its [`NodeReport`](super::NodeReport), and the active controller lists them on request.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Payload, encoding::json_payload};
use crate::ids::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Release {
    pub(super) version: [u16; 3],
    /// The highest `seedlog.metadata.version` that it supports.
    pub level_max: u16,
}

impl Release {
    /// Returns this build's release.
    #[must_use]
    pub fn own(level_max: u16) -> Self {
        let parts = [
            env!("CARGO_PKG_VERSION_MAJOR"),
            env!("CARGO_PKG_VERSION_MINOR"),
            env!("CARGO_PKG_VERSION_PATCH"),
        ];
        let version = parts.map(|it| it.parse().expect("a small number"));
        Self { version, level_max }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.version;
        write!(f, "{major}.{minor}.{patch}")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseReport {
    /// The finalized `seedlog.metadata.version`.
    pub level: u16,
    /// The last report of each node to this controller.
    pub nodes: BTreeMap<NodeId, Release>,
}

json_payload!(ReleaseReport);

/// Requests a [`ReleaseReport`]. It has no content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseQuery;

impl Payload for ReleaseQuery {
    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: Bytes) -> Option<Self> {
        Some(Self)
    }
}
