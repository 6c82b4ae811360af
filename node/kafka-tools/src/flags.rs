//! Parses flags as Kafka's tools do: with one or two dashes.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::{Path, PathBuf},
    str::FromStr,
};

use regex_lite::Regex;
use seedlog_commands::broker_config::parse_configs;
use seedlog_commands::output::print_error;
use seedlog_core::config::{OverrideMap, parse_properties};
use seedlog_net::{
    settings_file::client_properties,
    text_file::{read_properties, read_text},
};

use super::{Tool, ToolError, usage};

/// The arguments that a tool has yet to take. [`Flags::finish`] rejects the flags that remain, so none is ignored.
pub(crate) struct Flags {
    given: Vec<(&'static str, Option<String>)>,
    operands: VecDeque<String>,
}

impl Flags {
    pub(crate) fn parse(tool: &Tool, words: Vec<String>) -> Result<Self, ToolError> {
        let (mut given, mut operands) = (Vec::new(), VecDeque::new());
        let (mut words, mut spellings) = (words.into_iter().peekable(), BTreeMap::new());
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                operands.extend((!word.trim().is_empty()).then_some(word));
                continue;
            }
            let (written, inline) = match word.split_once('=') {
                Some((written, value)) => (written, Some(value.to_owned())),
                None => (word.as_str(), None),
            };
            let flag = find(tool, written.trim_start_matches('-'))
                .ok_or_else(|| unsupported(tool, written))?;
            let spelling = written.trim_start_matches('-');
            // Without subcommands, the names of a flag are its current and its deprecated one.
            if let Some(other) = spellings.insert(flag, spelling.to_owned())
                && other != spelling
                && tool.operands.is_empty()
            {
                return Err(usage(format!(
                    "Options --{other} and --{spelling} cannot be specified together."
                )));
            }
            let value = match (flag.ends_with('='), inline) {
                (_, inline) if flag.ends_with('?') => {
                    inline.or_else(|| words.next_if(|it| !it.starts_with('-')))
                }
                (true, None) => Some(
                    // An empty shell variable must not make the next flag a cluster's id.
                    words
                        .next_if(|it| tool.operands.is_empty() || !is_flag(tool, it))
                        .ok_or_else(|| usage(format!("{written} needs a value")))?,
                ),
                (false, Some(_)) => return Err(usage(format!("{written} takes no value"))),
                (_, inline) => inline,
            };
            given.push((names(flag).next().unwrap_or(flag), value));
        }
        Ok(Self { given, operands })
    }

    /// Takes the flags with these names, in the order in which they were given.
    pub(crate) fn take(&mut self, names: &[&str]) -> Vec<(&'static str, Option<String>)> {
        self.given
            .extract_if(.., |it| names.contains(&it.0))
            .collect()
    }

    pub(crate) fn has(&mut self, name: &str) -> bool {
        !self.take(&[name]).is_empty()
    }

    pub(crate) fn values(&mut self, name: &str) -> Vec<String> {
        self.take(&[name])
            .into_iter()
            .filter_map(|it| it.1)
            .collect()
    }

    pub(crate) fn value<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, ToolError> {
        match &self.values(name)[..] {
            [] => Ok(None),
            [text] => (text.parse().map(Some))
                .map_err(|_| usage(format!("invalid value '{text}' for --{name}"))),
            _ => Err(usage(format!("--{name} may be given only once"))),
        }
    }

    /// Takes a comma-separated list, which is empty if the flag is missing.
    pub(crate) fn list<T: FromStr>(&mut self, name: &str) -> Result<Vec<T>, ToolError> {
        let text = self.values(name).join(",");
        let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let invalid = |item: &str| usage(format!("invalid value '{item}' for --{name}"));
        items
            .map(|it| it.parse().map_err(|_| invalid(it)))
            .collect()
    }

    /// Takes a flag that names a file of changes, and returns its text.
    pub(crate) fn file(&mut self, name: &str) -> Result<Option<String>, ToolError> {
        self.value(name)?
            .map(|path: PathBuf| read_text(&path).map_err(|error| unreadable(&path, &error)))
            .transpose()
    }

    /// Takes a flag that names a properties file.
    pub(crate) fn properties(&mut self, name: &str) -> Result<OverrideMap, ToolError> {
        parse_file(&self.properties_text(name)?, name, client_properties)
    }

    /// Takes a flag that names a file of dynamic configs.
    pub(crate) fn configs(&mut self, name: &str) -> Result<OverrideMap, ToolError> {
        parse_file(&self.properties_text(name)?, name, |it| {
            parse_configs(it).map(OverrideMap::from_iter)
        })
    }

    fn properties_text(&mut self, name: &str) -> Result<String, ToolError> {
        let read =
            |path: PathBuf| read_properties(&path).map_err(|error| unreadable(&path, &error));
        Ok(self.value(name)?.map(read).transpose()?.unwrap_or_default())
    }

    pub(crate) fn required(&mut self, name: &str) -> Result<String, ToolError> {
        self.value(name)?
            .ok_or_else(|| usage(format!("--{name} is required")))
    }

    pub(crate) fn action(&mut self, names: &[&str]) -> Result<&'static str, ToolError> {
        match self.take(names)[..] {
            [(name, _)] => Ok(name),
            _ => Err(usage(format!(
                "give exactly one of --{}",
                names.join(", --")
            ))),
        }
    }

    pub(crate) fn operand(&mut self) -> Option<String> {
        self.operands.pop_front()
    }

    pub(crate) fn finish(self) -> Result<(), ToolError> {
        if let Some((name, _)) = self.given.first() {
            return Err(usage(format!(
                "--{name} is not supported together with the other arguments"
            )));
        }
        // Kafka ignores them too. They are not shown, since one may be part of a password.
        if !self.operands.is_empty() {
            print_error("warning: ignoring the arguments that belong to no flag");
        }
        Ok(())
    }
}

fn unreadable(path: &Path, error: &io::Error) -> ToolError {
    usage(format!("cannot read {}: {error}", path.display()))
}

/// Parses the file of a flag. Java rejects a malformed `\u` escape, as in `C:\users`, unless it is in a comment.
fn parse_file(
    text: &str,
    flag: &str,
    parse: fn(&str) -> Result<OverrideMap, String>,
) -> Result<OverrideMap, ToolError> {
    /// A noncharacter, which marks those escapes.
    const MARK: &str = "\u{fdd0}";
    let valid = Regex::new(r"\\\\|\\u[0-9a-fA-F]{4}").expect("the pattern is valid");
    let marked = valid.replace_all(text, "_").replace("\\u", MARK);
    if let Some(it) = parse_properties(&marked)
        .iter()
        .find(|it| it.name.contains(MARK) || it.value.contains(MARK))
    {
        return Err(usage(format!(
            "--{flag}: line {}: Malformed \\uxxxx encoding.",
            it.line
        )));
    }
    parse(text).map_err(|problem| usage(format!("--{flag}: {problem}")))
}

fn names(flag: &str) -> impl Iterator<Item = &str> {
    flag.trim_end_matches(['=', '?']).split('|')
}

fn is_flag(tool: &Tool, word: &str) -> bool {
    let name = word.split('=').next().and_then(|it| it.strip_prefix('-'));
    name.is_some_and(|it| find(tool, it.trim_start_matches('-')).is_some())
}

fn find(tool: &Tool, written: &str) -> Option<&'static str> {
    let all = || tool.flags.split(' ').chain(["help|h", "version"]);
    let exact = all().find(|flag| names(flag).any(|name| name == written));
    // Only the tools with subcommands accept a unique prefix.
    if tool.operands.is_empty() {
        return exact;
    }
    let mut longer = all().filter(|flag| names(flag).any(|name| name.starts_with(written)));
    exact.or_else(|| longer.next().filter(|_| longer.next().is_none()))
}

/// Returns the error for a flag or a subcommand that the tool lacks.
pub(crate) fn unsupported(tool: &Tool, written: &str) -> ToolError {
    let mut rejected = tool.rejected.iter();
    let reason = match rejected.find(|it| it.0.split(' ').any(|name| name == written)) {
        Some((_, reason)) => reason,
        None if written == "--zookeeper" => "name a broker with --bootstrap-server",
        None => "--help lists what is",
    };
    usage(format!("{written} is not supported; {reason}"))
}
