//! Translates the simulator's indexes into broker ids and `topic-partition` names.

use std::fmt;

use seedlog_core::{ids::NodeId, protocol::ErrorCode};

use crate::{
    history::{PartitionRef, PartitionTable},
    node::{NodeFactory, Seat},
};

pub(super) const METADATA: &str = "__cluster_metadata-0";

#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// By node index.
    pub(super) brokers: Vec<NodeId>,
    /// By partition index.
    pub(super) partitions: Vec<String>,
}

impl Names {
    pub(crate) fn new(seats: &[(Seat, NodeFactory)], partition_table: &PartitionTable) -> Self {
        Self {
            brokers: seats.iter().map(|(seat, _)| seat.id).collect(),
            partitions: (0..partition_table.len())
                .map(|partition_ref| {
                    partition_table
                        .partition(PartitionRef(partition_ref))
                        .to_string()
                })
                .collect(),
        }
    }

    pub(super) fn broker(&self, node: usize) -> String {
        match self.brokers.get(node) {
            Some(id) if self.brokers[..node].contains(id) => format!("{id} (duplicate)"),
            Some(id) => id.to_string(),
            None => node.saturating_add(1).to_string(),
        }
    }

    /// Wraps around, as partition indexes in a plan do.
    pub(super) fn partition(&self, partition_ref: usize) -> String {
        match partition_ref.checked_rem(self.partitions.len()) {
            Some(partition_ref) => self.partitions[partition_ref].clone(),
            None => format!("partition #{partition_ref}"),
        }
    }

    /// Describes a value that has no wording of its own.
    pub(super) fn describe(&self, value: &impl fmt::Debug) -> String {
        self.translate(&format!("{value:?}"))
    }

    /// Rewrites `node 0`, `partition_ref 0` and `Debug` syntax in a checker's text. Quoted text is left alone.
    pub(crate) fn translate(&self, mut text: &str) -> String {
        let mut out = String::new();
        while let Some(first) = text.chars().next() {
            let length = match first {
                '"' => quoted_length(text),
                _ if is_word(first) => text.find(|c| !is_word(c)).unwrap_or(text.len()),
                _ => first.len_utf8(),
            };
            let (token, rest) = text.split_at(length);
            let rewritten = self.index(token, rest).or_else(|| self.value(token, rest));
            let (token, rest) = rewritten.unwrap_or_else(|| (token.to_owned(), rest));
            // Times are padded for columns.
            if token != " " || !out.ends_with(' ') {
                out.push_str(&token);
            }
            text = rest;
        }
        printable(&out)
    }

    fn index<'a>(&self, word: &str, rest: &'a str) -> Option<(String, &'a str)> {
        let rest = rest.strip_prefix(": ").or_else(|| rest.strip_prefix(' '))?;
        let (digits, rest) = match rest.strip_prefix("Some(") {
            Some(inner) => inner.split_once(')')?,
            None => rest.split_at(rest.find(|c| !is_word(c)).unwrap_or(rest.len())),
        };
        let index = digits.parse().ok()?;
        match word {
            "node" => Some((format!("broker {}", self.broker(index)), rest)),
            "partition_ref" => Some((self.partition(index), rest)),
            _ => None,
        }
    }

    fn value<'a>(&self, word: &str, rest: &'a str) -> Option<(String, &'a str)> {
        if word == "None" {
            return Some(("none".to_owned(), rest));
        }
        if !word.starts_with(char::is_uppercase)
            || !(rest.starts_with('(') || rest.starts_with(" {"))
        {
            return None;
        }
        let (inner, rest) = bracketed(rest.trim_start())?;
        let text = match word {
            "Some" | "NodeId" | "Epoch" | "Uuid" | "Glob" | "WriteId" => self.translate(inner),
            "PartitionRef" => self.partition(inner.parse().ok()?),
            "ValueId" => format!("v{inner}"),
            "Instant" | "SimTime" => format!("{:.6}s", inner.parse::<f64>().ok()? / 1e9),
            "TopicPartition" => inner
                .strip_prefix("topic: \"")?
                .replace("\", partition: ", "-"),
            _ => format!("{} ({})", lower_case(word), self.translate(inner)),
        };
        Some((text, rest))
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn quoted_length(text: &str) -> usize {
    let mut is_escaped = true;
    let end = text.find(|c| {
        let closes = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        closes
    });
    end.map_or(text.len(), |end| end + 1)
}

/// Splits text that starts with a bracket into the bracket's contents and the rest.
fn bracketed(text: &str) -> Option<(&str, &str)> {
    let (mut at, mut depth) = (0, 0);
    loop {
        match text.as_bytes().get(at)? {
            b'"' => at += quoted_length(&text[at..]) - 1,
            b'(' | b'{' => depth += 1,
            b')' | b'}' if depth == 1 => return Some((text[1..at].trim(), &text[at + 1..])),
            b')' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}

fn lower_case(camel: &str) -> String {
    let mut words = String::new();
    for c in camel.chars() {
        if c.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

/// Escapes control characters, so that a name cannot add lines or terminal codes.
pub(super) fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}

pub(super) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(","))
}

pub(super) fn error(code: i16) -> String {
    ErrorCode::from_code(code)
        .map_or_else(|| format!("error {code}"), |error| error.name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_and_debug_syntax_become_names() {
        let names = Names {
            brokers: vec![NodeId(1), NodeId(2), NodeId(1)],
            partitions: vec!["a-0".to_owned(), "b-7".to_owned()],
        };
        for (text, expected) in [
            ("node 0 leads partition_ref 1", "broker 1 leads b-7"),
            ("node Some(1), node 2", "broker 2, broker 1 (duplicate)"),
            (
                "[(PartitionRef(0), Some(ValueId(4)))] None",
                "[(a-0, v4)] none",
            ),
            (
                r#"IsrChange { of: TopicPartition { topic: "a", partition: 3 }, to: [NodeId(2)], why: "}" }"#,
                r#"isr change (of: a-3, to: [2], why: "}")"#,
            ),
            (
                r#"node 0: "node 1 \" None""#,
                r#"broker 1: "node 1 \" None""#,
            ),
            ("inode 3, a node, Some(é \"é", "inode 3, a node, Some(é \"é"),
            ("a\n\u{1b}", "a\\n\\u{1b}"),
        ] {
            assert_eq!(names.translate(text), expected);
        }
    }
}
