//! JSON as Java Avro reads and writes it: with comments, ordered members and integers of any size.

use std::{collections::HashMap, fmt};

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};

use crate::{Error, limits};

pub(super) type Members = Vec<(String, Json)>;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Json {
    /// A number, a boolean or null.
    Literal(String),
    String(String),
    Array(Vec<Self>),
    Object(Members),
}

impl Json {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let mut reader = Reader { text, rest: text };
        let json = reader.value(1)?;
        reader.skip_space();
        if !reader.rest.is_empty() {
            return Err(reader.expected("the end of the schema"));
        }
        Ok(json)
    }

    /// Formats a number like Java's `Double.toString`.
    pub(super) fn double(number: f64) -> Self {
        if !number.is_finite() {
            return non_finite_name(number).into();
        }
        if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
            return Self::Literal(format!("{number:?}"));
        }
        let text = format!("{number:E}");
        Self::Literal(if text.contains('.') {
            text
        } else {
            text.replace('E', ".0E")
        })
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.members()
            .iter()
            .find(|member| member.0 == key)
            .map(|member| &member.1)
    }

    pub(super) fn members(&self) -> &[(String, Self)] {
        if let Self::Object(members) = self {
            members
        } else {
            &[]
        }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self {
            Some(text)
        } else {
            None
        }
    }

    pub(super) fn depth(&self) -> usize {
        let inner = match self {
            Self::Array(items) => items.iter().map(Self::depth).max(),
            Self::Object(members) => members.iter().map(|member| member.1.depth()).max(),
            _ => return 0,
        };
        1 + inner.unwrap_or(0)
    }

    /// Sorts the members of every object.
    pub(super) fn sort(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort),
            Self::Object(members) => {
                members.sort_by(|a, b| a.0.cmp(&b.0));
                members.iter_mut().for_each(|member| member.1.sort());
            }
            _ => {}
        }
    }
}

pub(super) fn non_finite_name(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

pub(super) fn non_finite(value: &Value) -> Option<f64> {
    [f64::INFINITY, f64::NEG_INFINITY, f64::NAN]
        .into_iter()
        .find(|&number| value == non_finite_name(number))
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Literal(text) => out.write_str(text),
            Self::String(text) => write!(out, "{}", Value::from(text.as_str())),
            Self::Array(items) => {
                out.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(out, "{}{item}", comma(index))?;
                }
                out.write_str("]")
            }
            Self::Object(members) => {
                out.write_str("{")?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(out, "{}{}:{value}", comma(index), Value::from(key.as_str()))?;
                }
                out.write_str("}")
            }
        }
    }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, Error> {
        if self.take("[") {
            limits::check_avro_depth(depth)?;
            let mut items = Vec::new();
            while self.continues(items.is_empty(), "]")? {
                items.push(self.value(depth + 1)?);
            }
            Ok(Json::Array(items))
        } else if self.take("{") {
            limits::check_avro_depth(depth)?;
            self.object(depth)
        } else if self.rest.starts_with('"') {
            self.string().map(Json::String)
        } else {
            self.literal()
        }
    }

    /// A repeated key keeps its first position and its last value.
    fn object(&mut self, depth: usize) -> Result<Json, Error> {
        let mut members = Members::new();
        let mut positions = HashMap::new();
        while self.continues(members.is_empty(), "}")? {
            let key = self.string()?;
            if !self.take(":") {
                return Err(self.expected("':'"));
            }
            let value = self.value(depth + 1)?;
            let position = *positions.entry(key.clone()).or_insert(members.len());
            match members.get_mut(position) {
                Some(member) => member.1 = value,
                None => members.push((key, value)),
            }
        }
        Ok(Json::Object(members))
    }

    fn string(&mut self) -> Result<String, Error> {
        self.skip_space();
        let mut stream = Deserializer::from_str(self.rest).into_iter();
        let text = stream
            .next()
            .and_then(Result::ok)
            .ok_or_else(|| self.expected("a string"))?;
        self.rest = &self.rest[stream.byte_offset()..];
        Ok(text)
    }

    fn literal(&mut self) -> Result<Json, Error> {
        let rest = self
            .rest
            .trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+-.".contains(c));
        let token = &self.rest[..self.rest.len() - rest.len()];
        serde_json::from_str::<IgnoredAny>(token).map_err(|_| self.expected("a value"))?;
        self.rest = rest;
        Ok(match token.parse() {
            Ok(number) if token.contains(['.', 'e', 'E']) => Json::double(number),
            _ if token == "-0" => Json::Literal("0".to_owned()),
            _ => Json::Literal(token.to_owned()),
        })
    }

    fn continues(&mut self, is_first: bool, end: &str) -> Result<bool, Error> {
        if self.take(end) {
            Ok(false)
        } else if is_first || self.take(",") {
            Ok(true)
        } else {
            Err(self.expected(&format!("',' or '{end}'")))
        }
    }

    fn take(&mut self, token: &str) -> bool {
        self.skip_space();
        self.rest
            .strip_prefix(token)
            .inspect(|rest| self.rest = rest)
            .is_some()
    }

    fn skip_space(&mut self) {
        loop {
            self.rest = self.rest.trim_ascii_start();
            if self.rest.starts_with("//") {
                self.rest = self.rest.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some((_, rest)) = self
                .rest
                .strip_prefix("/*")
                .and_then(|rest| rest.split_once("*/"))
            {
                self.rest = rest;
            } else {
                return;
            }
        }
    }

    fn expected(&self, token: &str) -> Error {
        let offset = self.text.len() - self.rest.len();
        Error::new(format!("invalid JSON at byte {offset}: expected {token}"))
    }
}
