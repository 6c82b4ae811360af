//! Parses flags as Kafka's tools do: with one or two dashes.

use std::{collections::VecDeque, path::PathBuf, str::FromStr};

use seedlog_core::config::{OverrideMap, parse_properties};

use super::{Tool, ToolError, usage};
use crate::{cli::output::print_error, config::read_text};

/// The arguments that a tool has yet to take. [`Flags::finish`] rejects the flags that remain, so none is ignored.
pub(super) struct Flags {
    given: Vec<(&'static str, Option<String>)>,
    operands: VecDeque<String>,
}

impl Flags {
    pub(super) fn parse(tool: &Tool, words: Vec<String>) -> Result<Self, ToolError> {
        let (mut given, mut operands) = (Vec::new(), VecDeque::new());
        let mut words = words.into_iter().peekable();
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
    pub(super) fn take(&mut self, names: &[&str]) -> Vec<(&'static str, Option<String>)> {
        self.given
            .extract_if(.., |it| names.contains(&it.0))
            .collect()
    }

    pub(super) fn has(&mut self, name: &str) -> bool {
        !self.take(&[name]).is_empty()
    }

    pub(super) fn values(&mut self, name: &str) -> Vec<String> {
        self.take(&[name])
            .into_iter()
            .filter_map(|it| it.1)
            .collect()
    }

    pub(super) fn value<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, ToolError> {
        match &self.values(name)[..] {
            [] => Ok(None),
            [text] => (text.parse().map(Some))
                .map_err(|_| usage(format!("invalid value '{text}' for --{name}"))),
            _ => Err(usage(format!("--{name} may be given only once"))),
        }
    }

    /// Takes a comma-separated list, which is empty if the flag is missing.
    pub(super) fn list<T: FromStr>(&mut self, name: &str) -> Result<Vec<T>, ToolError> {
        let text = self.values(name).join(",");
        let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let invalid = |item: &str| usage(format!("invalid value '{item}' for --{name}"));
        items
            .map(|it| it.parse().map_err(|_| invalid(it)))
            .collect()
    }

    /// Takes a flag that names a file, and returns its text.
    pub(super) fn file(&mut self, name: &str) -> Result<Option<String>, ToolError> {
        let read = |path: PathBuf| {
            read_text(&path)
                .map_err(|error| usage(format!("cannot read {}: {error}", path.display())))
        };
        self.value(name)?.map(read).transpose()
    }

    /// Takes a flag that names a properties file.
    pub(super) fn properties(&mut self, name: &str) -> Result<OverrideMap, ToolError> {
        let properties = parse_properties(&self.file(name)?.unwrap_or_default());
        Ok(properties
            .into_iter()
            .map(|it| (it.name, it.value))
            .collect())
    }

    pub(super) fn required(&mut self, name: &str) -> Result<String, ToolError> {
        self.value(name)?
            .ok_or_else(|| usage(format!("--{name} is required")))
    }

    pub(super) fn action(&mut self, names: &[&str]) -> Result<&'static str, ToolError> {
        match self.take(names)[..] {
            [(name, _)] => Ok(name),
            _ => Err(usage(format!(
                "give exactly one of --{}",
                names.join(", --")
            ))),
        }
    }

    pub(super) fn operand(&mut self) -> Option<String> {
        self.operands.pop_front()
    }

    /// Takes flags that a `seedlog` command has under the same name, and returns its arguments.
    pub(super) fn forward(&mut self, names: &[&str]) -> Vec<String> {
        let word = |(name, value)| match value {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        };
        self.take(names).into_iter().map(word).collect()
    }

    pub(super) fn finish(self) -> Result<(), ToolError> {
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
pub(super) fn unsupported(tool: &Tool, written: &str) -> ToolError {
    let mut rejected = tool.rejected.iter();
    let reason = match rejected.find(|it| it.0.split(' ').any(|name| name == written)) {
        Some((_, reason)) => reason,
        None if written == "--zookeeper" => "name a broker with --bootstrap-server",
        None => "--help lists what is",
    };
    usage(format!("{written} is not supported; {reason}"))
}
