//! Keeps the secrets of a properties file out of messages.
//!
//! A missing backslash turns the lines of a key or a password into names, and a surplus one makes them part of another setting's
//! value. Messages quote names and values, so both slips are found here, before any other check.

use std::path::Path;

use seedlog_wire::properties::{OverrideMap, Property, parse_properties};
pub use seedlog_wire::{
    properties::{is_curly_quote, is_invisible},
    security::jaas::CURLY_QUOTES,
};

use crate::{text_file::read_properties, tls};

/// A line with one of these prefixes must not be ignored.
const SECURITY_PREFIXES: [&str; 4] = ["listener.name.", "sasl.", "security.", "ssl."];

/// The names of Kafka's properties that have neither a dot nor an underscore.
const SINGLE_WORDS: [&str; 7] = [
    "SCRAM-SHA-256",
    "SCRAM-SHA-512",
    "acks",
    "listeners",
    "preallocate",
    "retries",
    "topic",
];

/// A client's security properties, besides those of TLS.
const LOGIN_SETTINGS: [&str; 6] = [
    "basic.auth.user.info",
    "bearer.auth.token",
    "client.credentials.client.secret",
    "sasl.jaas.config",
    "sasl.mechanism",
    "security.protocol",
];

/// One entry of a properties file.
#[expect(missing_debug_implementations, reason = "it may hold a secret")]
pub enum Entry {
    /// A message may quote its name.
    Setting(Property),
    /// Its name has no setting's form, and may be part of a secret. A message gives only its line number.
    Stray(Property),
}

/// Parses a properties file.
///
/// # Errors
/// If a stray line begins like a security setting.
pub fn entries(text: &str) -> Result<Vec<Entry>, String> {
    let lines = Vec::from_iter(text.lines().flat_map(|line| line.split('\r')));
    let classify = |property: Property| {
        let Property { name, value, line } = &property;
        let is_bare = value.is_empty() && !lines[line - 1].contains(['=', ':']);
        if has_settings_form(name)
            && (!is_bare || tls::SETTINGS.iter().any(|it| name.ends_with(it)))
        {
            return Ok(Entry::Setting(property));
        }
        if SECURITY_PREFIXES.iter().any(|it| name.starts_with(it)) {
            return Err(malformed(&property));
        }
        Ok(Entry::Stray(property))
    };
    parse_properties(text).into_iter().map(classify).collect()
}

/// Returns whether a name is made of words in one case. Base64 mixes the cases, and so do most passwords.
#[must_use]
pub(crate) fn has_settings_form(name: &str) -> bool {
    // The user chooses the names of listeners and config providers.
    let mut prefixes = SECURITY_PREFIXES.iter().chain(&["config.providers."]);
    let has_one_case = name == name.to_ascii_lowercase() || name == name.to_ascii_uppercase();
    let is_words = has_one_case
        && name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.contains(['.', '_']);
    name.chars().all(is_name_character)
        && (is_words || SINGLE_WORDS.contains(&name) || prefixes.any(|it| name.starts_with(it)))
}

/// Returns whether a setting's name may have this character.
#[must_use]
pub const fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

/// Describes a stray line that is meant as a setting, without quoting it.
#[must_use]
pub fn malformed(stray: &Property) -> String {
    let cause = match stray.name.chars().find(|it| !is_name_character(*it)) {
        Some(it) => format!(": its name has the character U+{:04X}", u32::from(it)),
        None => String::new(),
    };
    format!("line {} is not of the form NAME=VALUE{cause}", stray.line)
}

/// Rejects a value that has an invisible character, another of the `known` settings, or a misplaced secret.
pub fn check_value<'a>(
    name: &str,
    value: &str,
    mut known: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    // Its options have the names of settings, and its own parser quotes nothing.
    if name.ends_with("sasl.jaas.config") {
        return Ok(());
    }

    let heads = value
        .match_indices('=')
        .map(|(at, _)| value[..at].trim_end());
    if let Some(other) = known.find(|other| heads.clone().any(|it| it.ends_with(other))) {
        return Err(format!(
            "{name}: the value runs on into the setting {other}; give each setting a line of its own, with no backslash at its end"
        ));
    }

    let takes_pem = [".key", ".chain", ".certificates", ".location"]
        .iter()
        .any(|it| name.ends_with(it));
    if value.contains("LoginModule ") || value.contains("PRIVATE KEY") && !takes_pem {
        return Err(format!(
            "{name}: the value has a login or a private key, which belongs in sasl.jaas.config or ssl.keystore.key"
        ));
    }

    // Some scripts need the two joiners, and a password may have any character.
    let has_no_width = |it: &char| {
        is_invisible(*it) && !it.is_whitespace() && !matches!(it, '\u{200c}' | '\u{200d}')
    };
    match value.chars().find(has_no_width) {
        Some(it) if !name.ends_with(".password") => Err(format!(
            "{name}: the value has the invisible character U+{:04X}; remove it",
            u32::from(it)
        )),
        _ => Ok(()),
    }
}

/// Parses a client's file. A stray line becomes the empty property `line N`, and so is reported like any unknown one.
pub fn client_properties(text: &str) -> Result<OverrideMap, String> {
    let property = |entry| match entry {
        Entry::Setting(Property { name, value, .. }) => {
            let known = tls::SETTINGS.into_iter().chain(LOGIN_SETTINGS);
            check_value(&name, &value, known).map(|()| (name, value))
        }
        Entry::Stray(stray) => Ok((format!("line {}", stray.line), String::new())),
    };
    entries(text)?.into_iter().map(property).collect()
}

/// Reads a file with [`client_properties`]. The error names the file.
pub fn read_client_properties(path: &Path) -> Result<OverrideMap, String> {
    let text = read_properties(path).map_err(|error| error.to_string());
    text.and_then(|text| client_properties(&text))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}
