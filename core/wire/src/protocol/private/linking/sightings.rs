//! What a link has seen of a consumer that commits at the source without joining its group.

use serde::{Deserialize, Serialize};

use super::json_payload;
use crate::ids::Uuid;

/// A group's last commit in a topic, made while it had no members. The group's offsets here store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// The most time that can have passed since the commit before; `None` if none is known.
    pub interval_ms: Option<u32>,
}

impl Sighting {
    /// Commits that are further apart do not show a running consumer.
    pub const INTERVAL_MS_MAX: u32 = 300_000;
}

/// By topic id. A link's commit lists its topics if the group has no members at the source, and the response has what is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sightings(pub Vec<(Uuid, Option<Sighting>)>);

json_payload!(Sightings);
