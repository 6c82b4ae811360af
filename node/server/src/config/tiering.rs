//! Validates the object store settings of tiered storage.

use seedlog_core::config::StaticConfig;

use super::{Problems, Roles};
use crate::remote::{ENABLE, ObjectStore, URL, URL_FORMS, flag, setting};

/// A controller-only node never uses the store, so it needs neither the URL nor credentials.
pub(super) fn read(
    settings: &StaticConfig,
    roles: Roles,
    problems: &mut Problems,
) -> Option<ObjectStore> {
    let values = settings.values();
    let problem = match (flag(values, ENABLE) == Some(true), setting(values, URL)) {
        (false, Some(_)) => {
            format!("{URL}: tiered storage is off; set {ENABLE}=true or remove the URL")
        }
        _ if !roles.broker => return None,
        (true, None) => {
            format!("{ENABLE}=true: tiered storage needs an object store; set {URL} to {URL_FORMS}")
        }
        _ => match ObjectStore::from_properties(values) {
            Ok(store) => return store,
            Err(problem) => problem,
        },
    };
    problems.add(problem);
    None
}
