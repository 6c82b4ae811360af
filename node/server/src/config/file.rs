//! Reads a node's properties file.

use std::{io, path::Path};

use seedlog_core::config::{OverrideMap, Property, broker_key, broker_keys};
use seedlog_net::{
    settings_file::{Entry, entries, is_name_character, malformed},
    text_file,
};

use super::{misspelt, retention};

/// Reads a properties file. Notes the values that a later line replaces, and the lines that are no settings.
pub(super) fn read_properties(path: &Path, notes: &mut Vec<String>) -> io::Result<OverrideMap> {
    let (mut settings, mut strays) = (OverrideMap::new(), Vec::new());
    for entry in entries(&text_file::read_properties(path)?).map_err(io::Error::other)? {
        match entry {
            Entry::Stray(stray) if broker_key(&stray.name).is_none() => strays.push(stray),
            Entry::Setting(property) | Entry::Stray(property) => {
                insert(&mut settings, property, notes);
            }
        }
    }

    let mut ignored = Vec::new();
    for stray in strays {
        if lacks_separator(&stray) {
            return Err(io::Error::other(malformed(&stray)));
        }
        // A name that is close to a setting's is no secret, and the later checks must see it.
        let Property { name, value, line } = &stray;
        if misspelt::resembles_setting(name)
            || misspelt::is_security_line(name, value, &settings)
            || retention::resembles_setting(name, value)
        {
            insert(&mut settings, stray, notes);
        } else {
            ignored.push(line.to_string());
        }
    }

    if !ignored.is_empty() {
        notes.push(format!(
            "{}: ignoring line {}: no setting has such a name. If a value has several lines, end all but the last with a backslash",
            path.display(),
            ignored.join(", ")
        ));
    }
    Ok(settings)
}

fn insert(settings: &mut OverrideMap, property: Property, notes: &mut Vec<String>) {
    if settings
        .get(&property.name)
        .is_some_and(|earlier| earlier.trim() != property.value.trim())
    {
        notes.push(format!(
            "{} is set more than once; line {} replaces the earlier value",
            property.name, property.line
        ));
    }
    settings.insert(property.name, property.value);
}

/// Returns whether a line begins with a setting's name, and has no `=` after it or a look-alike.
fn lacks_separator(stray: &Property) -> bool {
    let mut rests = broker_keys().filter_map(|key| stray.name.strip_prefix(key.name()));
    rests.any(|rest| stray.value.is_empty() || !rest.chars().all(is_name_character))
}
