//! The cluster id that nodes store, and the one that clients are told.
//!
//! Operators copy one `CLUSTER_ID` between deployments, and keep it when they wipe the controllers. With that id alone, a broker would
//! follow the metadata of a cluster that is not its own, and two clusters would share their objects in a store. So the stored id
//! always ends with a random part, and clients are told only the chosen part.

use crate::{
    config::{OverrideMap, broker_keys},
    ids::Uuid,
};

/// The setting with the id that an operator has chosen.
pub const CHOSEN: &str = broker_keys::SEEDLOG_INITIAL_CLUSTER_ID.name();

/// The length of a UUID as text.
const RANDOM_BYTES: usize = 22;
const SEPARATOR: char = '_';

/// What [`is_valid`] requires. The id becomes a line of `meta.properties`, and part of the keys in an object store.
pub const FORM: &str = "a cluster id has at most 200 bytes, and no control characters";

/// Returns whether an operator may choose this id.
#[must_use]
pub fn is_valid(id: &str) -> bool {
    id.len() <= 200 && !id.contains(char::is_control)
}

/// Returns the stored id of a new cluster.
pub(crate) fn generate(properties: &OverrideMap, random: Uuid) -> String {
    match properties.get(CHOSEN).map(|it| it.trim()) {
        None | Some("") => random.to_string(),
        Some(chosen) => format!("{chosen}{SEPARATOR}{random}"),
    }
}

/// Returns the part of a stored id that clients are told.
#[must_use]
pub fn reported(stored: &str) -> &str {
    let head = stored.get(..stored.len().saturating_sub(RANDOM_BYTES));
    head.and_then(|it| it.strip_suffix(SEPARATOR))
        .unwrap_or(stored)
}

/// Returns whether `chosen` names the cluster with a stored id.
#[must_use]
pub fn matches(chosen: &str, stored: &str) -> bool {
    [reported(stored), stored].contains(&chosen.trim())
}

/// Returns the id that the operator has chosen, if the cluster with a stored id is another one.
pub(crate) fn other_chosen<'a>(properties: &'a OverrideMap, stored: &str) -> Option<&'a str> {
    let chosen = properties.get(CHOSEN)?.trim();
    (!chosen.is_empty() && !matches(chosen, stored)).then_some(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_told_the_chosen_id_or_else_the_random_one() {
        // Its text is nearly all separators.
        let random = Uuid([0xff; 16]);
        let stored = generate(&OverrideMap::new(), random);
        assert_eq!(reported(&stored), random.to_string());
        for chosen in ["x", "a_b_", "é==", "MkU3OEVBNTcwNTJENDM2Qk"] {
            let stored = generate(&[(CHOSEN.into(), chosen.into())].into(), random);
            assert_ne!(stored, chosen);
            assert_eq!(reported(&stored), chosen);
        }
    }

    #[test]
    fn chosen_id_is_one_short_line() {
        assert!(is_valid(&"x".repeat(200)));
        assert!(!is_valid(&"x".repeat(201)) && !is_valid("a\nnode.id=1"));
    }

    #[test]
    fn blank_setting_chooses_no_other_cluster() {
        for (chosen, other) in [(" ", None), ("ours", None), ("theirs", Some("theirs"))] {
            let properties = [(CHOSEN.into(), chosen.into())].into();
            assert_eq!(other_chosen(&properties, "ours"), other);
        }
    }
}
