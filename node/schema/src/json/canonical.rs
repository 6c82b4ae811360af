//! Canonical text. It cannot come from a `Value`, which loses key order and the digits of numbers.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::{Error, limits::check_depth};

pub(super) enum Syntax {
    Scalar(String),
    Array(Vec<Self>),
    /// Maps each escaped key, without its quotes, to its position and value.
    Object(BTreeMap<String, (usize, Self)>),
}

impl Syntax {
    pub(super) fn parse(mut text: &str) -> Result<Self, Error> {
        serde_json::from_str::<IgnoredAny>(text)
            .map_err(|error| Error::new(format!("invalid JSON: {error}")))?;
        Self::read(token(&mut text), &mut text, 1)
    }

    fn read(first: &str, rest: &mut &str, depth: usize) -> Result<Self, Error> {
        if !matches!(first, "[" | "{") {
            return Ok(Self::Scalar(reescaped(first)));
        }
        check_depth(depth)?;
        let mut items = Vec::new();
        let mut members = BTreeMap::new();
        loop {
            match token(rest) {
                "]" => return Ok(Self::Array(items)),
                "}" | "" => return Ok(Self::Object(members)),
                item if first == "[" => items.push(Self::read(item, rest, depth + 1)?),
                key => {
                    let key = reescaped(key);
                    let key = &key[1..key.len() - 1];
                    let value = Self::read(token(rest), rest, depth + 1)?;
                    // A repeated key has its first position and its last value.
                    let position = members.get(key).map_or(members.len(), |member| member.0);
                    members.insert(key.to_owned(), (position, value));
                }
            }
        }
    }

    pub(super) fn text(&self, sorted: bool) -> String {
        match self {
            Self::Scalar(text) => text.clone(),
            Self::Array(items) => {
                let items: Vec<_> = items.iter().map(|item| item.text(sorted)).collect();
                format!("[{}]", items.join(","))
            }
            Self::Object(members) => {
                let mut texts = vec![String::new(); members.len()];
                for (rank, (key, (position, value))) in members.iter().enumerate() {
                    let index = if sorted { rank } else { *position };
                    texts[index] = format!("\"{key}\":{}", value.text(sorted));
                }
                format!("{{{}}}", texts.join(","))
            }
        }
    }
}

/// Takes the next bracket or scalar from valid JSON.
pub(crate) fn token<'a>(rest: &mut &'a str) -> &'a str {
    let is_separator = |letter: char| letter.is_ascii_whitespace() || ",:".contains(letter);
    let text = rest.trim_start_matches(is_separator);
    let length = match text.bytes().next() {
        Some(b'[' | b']' | b'{' | b'}') => Some(1),
        Some(b'"') => {
            let mut escaped = false;
            let inner = text.bytes().skip(1).position(|byte| {
                let closes = byte == b'"' && !escaped;
                escaped = byte == b'\\' && !escaped;
                closes
            });
            inner.map(|length| length + 2)
        }
        _ => text.find(|letter| is_separator(letter) || "]}".contains(letter)),
    };
    let (token, tail) = text.split_at(length.unwrap_or(text.len()));
    *rest = tail;
    token
}

/// Removes optional escapes, such as those that Python writes for all non-ASCII characters.
fn reescaped(token: &str) -> String {
    if token.contains('\\')
        && let Ok(value) = serde_json::from_str::<Value>(token)
    {
        return value.to_string();
    }
    token.to_owned()
}
