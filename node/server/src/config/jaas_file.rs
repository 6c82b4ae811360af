//! Turns the JAAS file that `KAFKA_OPTS` names into `sasl.jaas.config` settings, which are then secret like any others.
//!
//! No error quotes the file, since it holds passwords.

use std::{collections::BTreeMap, env, iter, path::Path, str::Chars};

use seedlog_core::{
    config::{OverrideMap, broker_keys},
    security::{SecurityProtocol, jaas_options, listener_setting},
};
use seedlog_net::{
    settings_file::{CURLY_QUOTES, is_curly_quote, is_invisible},
    text_file::{is_garbled, read_lossy},
};

use super::{formatting::unquoted, items};

pub(super) const VARIABLE: &str = "KAFKA_OPTS";
const PATH_PROPERTY: &str = "java.security.auth.login.config";
const SETTING: &str = broker_keys::SASL_JAAS_CONFIG.name();

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const BEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
/// The login module of each mechanism.
const MODULES: [(&str, &str); 4] = [
    ("PLAIN", PLAIN),
    ("SCRAM-SHA-256", SCRAM),
    ("SCRAM-SHA-512", SCRAM),
    ("OAUTHBEARER", BEARER),
];

/// The sections of a JAAS file by name, each with the text of its entries.
#[derive(Default)]
struct JaasFile {
    sections: BTreeMap<String, Vec<String>>,
    /// The `-D` options, which `${name}` in a value stands for.
    properties: OverrideMap,
}

pub(super) fn is_named() -> bool {
    java_properties().contains_key(PATH_PROPERTY)
}

/// Sets the entry of each SASL listener and mechanism that has none, from `LISTENER.KafkaServer` or else `KafkaServer`.
pub(super) fn add_server_entries(settings: &mut OverrideMap) -> Result<(), String> {
    let wanted = missing_entries(settings);
    if wanted.is_empty() {
        return Ok(());
    }
    with_file(|file| {
        for (listener, mechanism) in wanted {
            let own = format!("{listener}.KafkaServer");
            let section = if file.sections.contains_key(&own) {
                &own
            } else {
                "KafkaServer"
            };
            let entry = file.entry(section, mechanism)?;
            settings.extend(entry.map(|it| (setting_name(&listener, mechanism), it)));
        }
        Ok(())
    })
}

/// Sets the entry of a SASL client that has none, from the section `KafkaClient`.
///
/// # Errors
/// If it is needed and the file is unreadable or malformed.
pub fn add_client_entry(settings: &mut OverrideMap) -> Result<(), String> {
    let text = |name: &str| {
        settings
            .get(name)
            .map_or(String::new(), |it| it.trim().to_ascii_uppercase())
    };
    if !text("security.protocol").starts_with("SASL") || settings.contains_key(SETTING) {
        return Ok(());
    }
    let mechanism = text("sasl.mechanism");
    with_file(|file| {
        let entry = file.entry("KafkaClient", &mechanism)?;
        settings.extend(entry.map(|it| (SETTING.to_owned(), it)));
        Ok(())
    })
}

fn with_file(then: impl FnOnce(JaasFile) -> Result<(), String>) -> Result<(), String> {
    let properties = java_properties();
    let Some(path) = properties.get(PATH_PROPERTY).cloned() else {
        return Ok(());
    };
    // A second `=` tells Java to read no other file.
    let path = path.trim_start_matches('=').trim_start_matches("file:");
    let text = read_lossy(Path::new(path)).map_err(|error| error.to_string());
    text.and_then(|text| sections(&text))
        .and_then(|sections| {
            then(JaasFile {
                sections,
                properties,
            })
        })
        .map_err(|problem| format!("{VARIABLE}: the JAAS file {path}: {problem}"))
}

fn java_properties() -> OverrideMap {
    let options = env::var(VARIABLE).unwrap_or_default();
    let words = unquoted(options.trim()).split_whitespace();
    let pairs = words.filter_map(|it| unquoted(it).strip_prefix("-D")?.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), unquoted(value).to_owned()))
        .collect()
}

fn setting_name(listener: &str, mechanism: &str) -> String {
    format!(
        "listener.name.{listener}.{}.{SETTING}",
        mechanism.to_ascii_lowercase()
    )
}

/// Returns the listeners, in lower case, and the mechanisms with which this node accepts or makes logins.
fn missing_entries(settings: &OverrideMap) -> Vec<(String, &'static str)> {
    let list = |name: &str| items(settings.get(name).map_or("", String::as_str));
    let own = list(broker_keys::LISTENERS.name()).filter_map(|it| Some(it.split_once("://")?.0));
    let mut missing = Vec::new();
    for listener in own.chain(list(broker_keys::CONTROLLER_LISTENER_NAMES.name())) {
        if !SecurityProtocol::of_listener(settings, &listener.to_ascii_uppercase()).uses_sasl() {
            continue;
        }
        let names = [
            broker_keys::SASL_ENABLED_MECHANISMS.name(),
            broker_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name(),
        ];
        let used = names.map(|name| listener_setting(settings, listener, name).unwrap_or(""));
        let listener = listener.to_ascii_lowercase();
        for (mechanism, _) in MODULES {
            if used.into_iter().flat_map(items).any(|it| it == mechanism)
                && !settings.contains_key(&setting_name(&listener, mechanism))
            {
                missing.push((listener.clone(), mechanism));
            }
        }
    }
    missing
}

impl JaasFile {
    /// Merges a section's entries for a mechanism into one. As in Kafka, the first value of an option wins, and the login may
    /// stand in the entry of another mechanism.
    fn entry(&self, section: &str, mechanism: &str) -> Result<Option<String>, String> {
        let Some((_, module)) = MODULES.into_iter().find(|it| it.0 == mechanism) else {
            return Ok(None);
        };
        let of = |module: &str| -> Result<Vec<OverrideMap>, String> {
            let entries = self.sections.get(section).into_iter().flatten();
            entries
                .filter(|it| it.split_whitespace().next() == Some(module))
                .map(|it| jaas_options(it).map_err(|error| format!("section {section}: {error}")))
                .collect()
        };
        let own = of(module)?;
        if own.is_empty() {
            return Ok(None);
        }
        let mut options: OverrideMap = own.into_iter().rev().flatten().collect();
        if module != BEARER && !options.contains_key("username") {
            let mut others = of(PLAIN)?.into_iter().chain(of(SCRAM)?);
            let login = others
                .find(|it| it.contains_key("username"))
                .unwrap_or_default();
            options.extend(
                login
                    .into_iter()
                    .filter(|it| matches!(it.0.as_str(), "username" | "password")),
            );
        }
        let mut text = format!("{module} required");
        for (name, value) in options {
            let value = self.expand(&value).ok_or_else(|| {
                format!("section {section}: a value has a ${{NAME}} that no -D option of {VARIABLE} defines")
            })?;
            text += &format!(" {}={}", quoted(&name), quoted(&value));
        }
        Ok(Some(text + ";"))
    }

    /// Fails for an undefined name, which would otherwise be a password that anyone can guess.
    fn expand(&self, mut rest: &str) -> Option<String> {
        let mut text = String::new();
        while let Some((head, tail)) = rest.split_once("${")
            && let Some((name, tail)) = tail.split_once('}')
        {
            text.extend([head, self.properties.get(name)?]);
            rest = tail;
        }
        Some(text + rest)
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
}

/// Splits `NAME { ENTRY; ENTRY; };`, and drops the comments.
fn sections(text: &str) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut sections = BTreeMap::new();
    let (mut chars, mut pending, mut open) =
        (text.chars(), String::new(), None::<(String, Vec<String>)>);
    let fail = |rest: &Chars<'_>, problem: &str| {
        let read = &text[..text.len() - rest.as_str().len()];
        // Between curly quotes, a password's punctuation is taken for syntax.
        let is_curly = read
            .lines()
            .last()
            .is_some_and(|it| it.contains(is_curly_quote));
        let problem = if is_curly { CURLY_QUOTES } else { problem };
        Err(format!("line {}: {problem}", read.lines().count().max(1)))
    };
    while let Some(next) = chars.next() {
        let is_blank = pending.trim().is_empty();
        match (next, &mut open) {
            ('/', _) if chars.as_str().starts_with('/') => {
                chars.find(|it| matches!(it, '\n' | '\r'));
                pending.push(' ');
            }
            ('/', _) if chars.as_str().starts_with('*') => {
                let Some((_, rest)) = chars.as_str()[1..].split_once("*/") else {
                    return fail(&chars, "a comment has no end");
                };
                chars = rest.chars();
                pending.push(' ');
            }
            // What follows may be meant as a comment, and must not become a user.
            ('#' | '/', _) => {
                return fail(
                    &chars,
                    "a comment starts with // or /*, and a value with # or / needs quotes",
                );
            }
            ('"' | '\'', _) => match through_quote(&mut chars, next) {
                Some(value) => pending.extend(iter::once(next).chain(value.chars())),
                None => return fail(&chars, "a quote is not closed on its line"),
            },
            ('{', None) if pending.split_whitespace().count() == 1 => {
                open = Some((unquoted(pending.trim()).to_owned(), Vec::new()));
                pending.clear();
            }
            (';', _) if is_garbled(&pending) => {
                return fail(&chars, "the entry is not UTF-8; save the file as UTF-8");
            }
            (';', None) if is_blank => {}
            (';', Some((_, entries))) => entries.push(std::mem::take(&mut pending) + ";"),
            ('}', Some(_)) if is_blank => {
                let (name, entries) = open.take().unwrap_or_default();
                if sections.insert(name, entries).is_some() {
                    return fail(&chars, "an earlier section has the same name");
                }
            }
            ('{' | '}' | ';', _) => {
                return fail(
                    &chars,
                    "expected NAME { MODULE required OPTION=\"VALUE\" ...; };",
                );
            }
            _ if is_invisible(next) => pending.push(' '),
            _ => pending.push(next),
        }
    }
    if open.is_some() || !pending.trim().is_empty() {
        return fail(&chars, "the last section has no end");
    }
    Ok(sections)
}

/// Takes the rest of a quoted value, with its closing quote.
fn through_quote<'a>(chars: &mut Chars<'a>, quote: char) -> Option<&'a str> {
    let (text, mut rest) = (chars.as_str(), chars.clone());
    loop {
        match rest.next().filter(|it| !matches!(it, '\n' | '\r'))? {
            '\\' => drop(rest.next()),
            end if end == quote => break,
            _ => {}
        }
    }
    *chars = rest;
    Some(&text[..text.len() - chars.as_str().len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str, mechanism: &str) -> Result<Vec<String>, String> {
        let file = JaasFile {
            sections: sections(&text.replace("PLAIN", PLAIN).replace("SCRAM", SCRAM))?,
            properties: [("home".to_owned(), "h".to_owned())].into(),
        };
        let entry = file.entry("KafkaServer", mechanism)?.unwrap_or_default();
        let options = jaas_options(&entry).unwrap_or_default().into_iter();
        Ok(options
            .map(|(name, value)| format!("{name}={value}"))
            .collect())
    }

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let text = "// it's a c\u{fffd}mment\r\nClient { org.example.Digest required a=\"};\"; };\r\n/* KafkaServer { } */\r\n\
                    KafkaServer{PLAIN required username=\"n\" password=\"p\"\r\n  // user_gone=\"x\"\r\n  user_a=\"a//b;\\\"\\\\\" \
                    user_b=pw// not part\r  user_c='${home}!';\n PLAIN optional user_a=\"later\";\n SCRAM required; };";
        let login = ["password=p", "username=n"];
        let plain = [
            login[0],
            "user_a=a//b;\"\\",
            "user_b=pw",
            "user_c=h!",
            login[1],
        ];
        assert_eq!(options(text, "PLAIN").unwrap(), plain);
        assert_eq!(options(text, "SCRAM-SHA-512").unwrap(), login);
        assert_eq!(options(text, "OAUTHBEARER").unwrap(), [""; 0]);
    }

    #[test]
    fn a_malformed_file_is_rejected_without_its_text() {
        for (body, problem) in [
            ("user_a=\"hunter2\"\n};", "line 2: expected NAME"),
            ("user_a=\"hunter2;\n};", "line 1: a quote"),
            ("user_a=\"hunter2\";", "has no end"),
            ("user_a=\"hunter2\"; /* };", "a comment"),
            ("user_a=\"hunter2\"; }; KafkaServer { };", "same name"),
            ("#user_a=\"x\" user_b=\"hunter2\"; };", "a comment starts"),
            ("/user_a=\"x\" user_b=\"hunter2\"; };", "a comment starts"),
            ("user_a \"hunter2\"; };", "section KafkaServer: expected"),
            ("user_a=\"${hunter2}\"; };", "no -D option"),
            (
                "user_a=\"hunter2\u{fffd}\"; };",
                "line 1: the entry is not UTF-8",
            ),
        ] {
            let error =
                options(&format!("KafkaServer {{ PLAIN required {body}"), "PLAIN").unwrap_err();
            assert!(
                error.contains(problem) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
