//! The text form of `server.properties`: Java's properties format.

use std::{collections::BTreeMap, iter::Peekable, str::Chars};

/// Explicitly set config values, by name.
pub type OverrideMap = BTreeMap<String, String>;

/// One setting of a property file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The name, escapes resolved.
    pub name: String,
    /// The value, escapes resolved.
    pub value: String,
    /// The line it begins on, from 1.
    pub line: usize,
}

/// Parses Java's properties format: `name=value`, `name: value` or `name value`; `#` and `!` begin a comment, a backslash at the
/// end of a line continues it, `\t`, `\n`, `\f`, `\r` and `\uXXXX` are escapes.
///
/// Unlike Java, it takes no-break and zero-width spaces and byte order marks for blanks, and drops them at the end of a line.
/// Text that was pasted from a web page has them, and no editor shows them.
///
/// Parsing never fails. As in Java, a line without a separator is a name with an empty value, which is validated later.
#[must_use]
pub fn parse_properties(text: &str) -> Vec<Property> {
    let mut properties = Vec::new();
    let mut lines = text
        .lines()
        .flat_map(|line| line.split('\r'))
        .map(without_invisible_end)
        .enumerate();
    while let Some((at, first)) = lines.next() {
        let first = first.trim_start_matches(is_blank);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while ends_in_odd_backslashes(&logical) {
            logical.pop();
            match lines.next() {
                Some((_, next)) => logical.push_str(next.trim_start_matches(is_blank)),
                None => break,
            }
        }
        let (name, value) = split(&logical);
        properties.push(Property {
            name,
            value,
            line: at + 1,
        });
    }
    properties
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\u{c}') || is_invisible(character)
}

/// Returns whether a character outside ASCII looks like a blank, or like nothing.
#[must_use]
pub fn is_invisible(character: char) -> bool {
    !character.is_ascii() && character.is_whitespace()
        || matches!(
            character,
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

/// Returns whether a character is one of those that word processors put in place of `"` and `'`.
#[must_use]
pub const fn is_curly_quote(character: char) -> bool {
    matches!(
        character,
        '\u{2018}'..='\u{201f}' | '«' | '»' | '‹' | '›' | '＂'
    )
}

/// Keeps an end of ASCII blanks, which are part of the value in Java.
fn without_invisible_end(line: &str) -> &str {
    let kept = line.trim_end_matches(is_blank);
    if line[kept.len()..].is_ascii() {
        line
    } else {
        kept
    }
}

fn ends_in_odd_backslashes(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn split(logical: &str) -> (String, String) {
    let mut rest = logical.chars().peekable();
    let mut name = String::new();
    while let Some(character) = rest.peek().copied() {
        // Web pages put these inside long names, so that a line may break there.
        let has_no_width = is_invisible(character) && !character.is_whitespace();
        if is_blank(character) && !has_no_width || matches!(character, '=' | ':') {
            break;
        }
        rest.next();
        if !has_no_width {
            push_unescaped(&mut name, character, &mut rest);
        }
    }
    skip_blanks(&mut rest);
    if rest
        .next_if(|character| matches!(character, '=' | ':'))
        .is_some()
    {
        skip_blanks(&mut rest);
    }
    let mut value = String::new();
    while let Some(character) = rest.next() {
        push_unescaped(&mut value, character, &mut rest);
    }
    (name, value)
}

fn skip_blanks(rest: &mut Peekable<Chars<'_>>) {
    while rest.next_if(|character| is_blank(*character)).is_some() {}
}

fn push_unescaped(out: &mut String, character: char, rest: &mut Peekable<Chars<'_>>) {
    if character != '\\' {
        out.push(character);
        return;
    }
    match rest.next() {
        Some('t') => out.push('\t'),
        Some('n') => out.push('\n'),
        Some('r') => out.push('\r'),
        Some('f') => out.push('\u{c}'),
        Some('u') => {
            let mut ahead = rest.clone();
            match unicode_escape(&mut ahead) {
                Some(unescaped) => {
                    out.push(unescaped);
                    *rest = ahead;
                }
                // Java throws; here the text stays as it is, and the check of the setting shows it.
                None => out.push_str("\\u"),
            }
        }
        Some(other) => out.push(other),
        None => {}
    }
}

/// Reads the digits after `\u`, and the second escape of a surrogate pair.
fn unicode_escape(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    let unit = |rest: &mut Peekable<Chars<'_>>| {
        let digits: String = rest.take(4).filter(char::is_ascii_hexdigit).collect();
        u16::from_str_radix(&digits, 16)
            .ok()
            .filter(|_| digits.len() == 4)
    };
    let first = unit(rest)?;
    char::from_u32(first.into()).or_else(|| {
        rest.next_if_eq(&'\\')?;
        rest.next_if_eq(&'u')?;
        char::decode_utf16([first, unit(rest)?]).next()?.ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse_properties(text)
            .into_iter()
            .map(|found| (found.name, found.value))
            .collect()
    }

    #[test]
    fn separators_comments_and_continuations_are_javas() {
        let text = "# comment\n! another\n\n a = b \r\nc:d\ne f g\nlog.dirs=/x,\\\n    /y\nempty\n";
        assert_eq!(
            pairs(text),
            [
                ("a".into(), "b ".into()),
                ("c".into(), "d".into()),
                ("e".into(), "f g".into()),
                ("log.dirs".into(), "/x,/y".into()),
                ("empty".into(), String::new()),
            ]
        );
        assert_eq!(parse_properties(text)[3].line, 7);
    }

    #[test]
    fn escapes_are_resolved_and_broken_ones_do_no_harm() {
        assert_eq!(pairs(r"a\=b=c\u0041\td"), [("a=b".into(), "cA\td".into())]);
        assert_eq!(pairs(r"a=\u00"), [("a".into(), r"\u00".into())]);
        assert_eq!(pairs("a=b\\"), [("a".into(), "b".into())]);
        assert_eq!(pairs(r"a=C:\\x"), [("a".into(), r"C:\x".into())]);
    }
}
