//! Reads a properties file.

use std::{io, path::Path};

use seedlog_core::config::{OverrideMap, parse_properties};
use seedlog_net::text_file::read_text;

/// Reads a properties file, and notes the values that a later line replaces.
pub(super) fn read_properties(path: &Path, notes: &mut Vec<String>) -> io::Result<OverrideMap> {
    let mut settings = OverrideMap::new();
    for property in parse_properties(&read_text(path)?) {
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
    Ok(settings)
}
