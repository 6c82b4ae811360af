//! `kafka-console-producer` and `kafka-console-consumer`.

mod consumer;
mod formatter;
mod producer;

use seedlog_commands::{java::joined, output::print_note};
use seedlog_core::config::OverrideMap;

pub(crate) use self::{consumer::TOOL as CONSUMER, producer::TOOL as PRODUCER};
use super::{Flags, ToolError};

/// Takes the file of `--KIND-config`, and the values of `--KIND-property`, which win.
fn properties(flags: &mut Flags, kind: &str) -> Result<OverrideMap, ToolError> {
    let mut properties = flags.properties(&format!("{kind}-config"))?;
    properties.extend(assignments(flags, kind));
    Ok(properties)
}

/// Takes the values of `--KIND-property`. A name without `=` has an empty value.
fn assignments(flags: &mut Flags, kind: &str) -> OverrideMap {
    let assignment = |text: String| {
        let (name, value) = text.split_once('=').unwrap_or((&text, ""));
        (name.to_owned(), value.to_owned())
    };
    flags
        .values(&format!("{kind}-property"))
        .into_iter()
        .map(assignment)
        .collect()
}

/// Takes a property of a reader or formatter, where anything but `true` is false.
fn switch(properties: &mut OverrideMap, name: &str) -> Option<bool> {
    Some(properties.remove(name)?.trim().eq_ignore_ascii_case("true"))
}

/// Kafka ignores them too, but in silence.
fn note_remaining(properties: &OverrideMap, kind: &str) {
    if !properties.is_empty() {
        print_note(format_args!(
            "--{kind}-property: ignoring {}",
            joined(properties.keys(), ", ")
        ));
    }
}
