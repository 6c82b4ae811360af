//! The syntax of options, which does not depend on their declarations.

use prost_reflect::prost_types::UninterpretedOption;

use super::lexer::{Lexer, quote};
use crate::{Error, limits};

/// One `name = value`.
#[derive(Debug)]
pub(super) struct Setting {
    /// The parts of the name. An extension keeps its parentheses.
    pub(super) path: Vec<String>,
    pub(super) value: Literal,
}

#[derive(Debug)]
pub(super) enum Literal {
    /// A number, an identifier or a quoted string.
    Scalar(String),
    List(Vec<Self>),
    /// The key of an extension keeps its brackets.
    Message(Vec<(String, Self)>),
}

impl Setting {
    pub(super) fn parse(lexer: &mut Lexer<'_>) -> Result<Self, Error> {
        let mut path = Vec::new();
        while path.is_empty() || !lexer.accept("=") {
            if lexer.accept("(") {
                path.push(format!("({})", lexer.word()?));
                lexer.require(")")?;
            } else {
                path.extend(
                    lexer
                        .word()?
                        .split('.')
                        .filter(|part| !part.is_empty())
                        .map(str::to_owned),
                );
            }
        }
        Ok(Self {
            value: Literal::parse(lexer, path.len())?,
            path,
        })
    }

    /// Returns the form in which a parsed file holds every option: its whole text as the string value.
    pub(super) fn stored(&self) -> UninterpretedOption {
        UninterpretedOption {
            string_value: Some(self.text().into_bytes()),
            ..Default::default()
        }
    }

    pub(super) fn load(option: &UninterpretedOption) -> Result<Self, Error> {
        Self::parse(&mut Lexer::new(&text(option))?)
    }

    pub(super) fn text(&self) -> String {
        let value = match &self.value {
            Literal::List(items) if items.len() == 1 => format!("[{}]", items[0].text()),
            value => value.text(),
        };
        format!("{} = {value}", self.path.join("."))
    }

    /// Returns the options message with this one setting, in Protobuf's text format.
    pub(super) fn text_format(&self) -> String {
        let keys = self.path.join(": {").replace('(', "[").replace(')', "]");
        // protoc accepts a hexadecimal value for a float option, but the text format does not.
        let value = self.value.text();
        let hexadecimal = value
            .strip_prefix("0x")
            .and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let value = hexadecimal.map_or(value, |number| number.to_string());
        format!("{keys}: {value}{}", "}".repeat(self.path.len() - 1))
    }

    /// Returns the names of the extensions that the setting mentions, with their parentheses or brackets.
    pub(super) fn extensions(&mut self) -> Vec<&mut String> {
        let mut names: Vec<_> = self.path.iter_mut().collect();
        let mut pending = vec![&mut self.value];
        while let Some(value) = pending.pop() {
            match value {
                Literal::Scalar(_) => {}
                Literal::List(items) => pending.extend(items),
                Literal::Message(fields) => {
                    for (key, value) in fields {
                        names.push(key);
                        pending.push(value);
                    }
                }
            }
        }
        names.retain(|name| name.starts_with(['(', '[']));
        names
    }
}

impl Literal {
    fn parse(lexer: &mut Lexer<'_>, depth: usize) -> Result<Self, Error> {
        limits::check_depth(depth)?;
        if let Some(bytes) = lexer.string() {
            Ok(Self::Scalar(quote(bytes)))
        } else if lexer.accept("[") {
            let mut items = Vec::new();
            while !lexer.accept("]") {
                items.push(Self::parse(lexer, depth + 1)?);
                lexer.accept(",");
            }
            Ok(Self::List(items))
        } else if lexer.accept("{") || lexer.accept("<") {
            let mut fields = Vec::new();
            while !(lexer.accept("}") || lexer.accept(">")) {
                let key = key(lexer)?;
                lexer.accept(":");
                fields.push((key, Self::parse(lexer, depth + 1)?));
                lexer.accept(",");
                lexer.accept(";");
            }
            Ok(Self::Message(fields))
        } else {
            let sign = if lexer.accept("-") { "-" } else { "" };
            Ok(Self::Scalar(format!("{sign}{}", lexer.word()?)))
        }
    }

    /// Sorts the fields of every message by name.
    pub(super) fn sort(&mut self) {
        match self {
            Self::Scalar(_) => {}
            Self::List(items) => items.iter_mut().for_each(Self::sort),
            Self::Message(fields) => {
                fields.sort_by(|left, right| left.0.cmp(&right.0));
                fields.iter_mut().for_each(|(_, value)| value.sort());
            }
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Scalar(text) => text.clone(),
            Self::List(items) => format!("[{}\n]", lines(items.iter().map(Self::text))),
            Self::Message(fields) => format!(
                "{{{}\n}}",
                lines(
                    fields
                        .iter()
                        .map(|(key, value)| format!("{key}: {}", value.text()))
                )
            ),
        }
    }
}

fn key(lexer: &mut Lexer<'_>) -> Result<String, Error> {
    if !lexer.accept("[") {
        return Ok(lexer.word()?.to_owned());
    }
    let mut parts = vec![lexer.word()?];
    while lexer.accept("/") {
        parts.push(lexer.word()?);
    }
    lexer.require("]")?;
    Ok(format!("[{}]", parts.join("/")))
}

fn lines(items: impl Iterator<Item = String>) -> String {
    items
        .map(|item| format!("\n{item}"))
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns the text of a stored setting.
pub(super) fn text(option: &UninterpretedOption) -> String {
    String::from_utf8_lossy(option.string_value()).into_owned()
}

/// Returns the value of a built-in boolean option.
pub(super) fn flag(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    let value = options.iter().find_map(|option| {
        option
            .string_value()
            .strip_prefix(name.as_bytes())?
            .strip_prefix(b" = ")
    })?;
    Some(value == b"true")
}
