//! The tokens and literals of .proto text.

use std::fmt::Debug;

use crate::{Error, limits};

#[derive(Debug)]
pub(super) struct Lexer<'a> {
    /// Each token with its line, last first.
    tokens: Vec<(&'a str, usize)>,
    /// The line of the token that was taken last.
    pub(super) line: usize,
}

impl<'a> Lexer<'a> {
    /// Splits the text, drops comments and checks the nesting limit.
    pub(super) fn new(text: &'a str) -> Result<Self, Error> {
        // Protobuf's grammar allows a byte order mark, and clients send a file's text with it.
        let mut rest = text.trim_start_matches('\u{feff}');
        let mut tokens = Vec::new();
        let mut open = Vec::new();
        let mut line = 1;
        while let Some(first) = rest.chars().next() {
            let length = token_length(rest, first).ok_or_else(|| {
                Error::new(format!("line {line}: unterminated string or comment"))
            })?;
            let (token, tail) = rest.split_at(length);
            if let Some(bracket) = "{[(<".find(first) {
                open.push(bracket);
                limits::check_depth(open.len())?;
            } else if let Some(bracket) = "}])>".find(first)
                && open.pop() != Some(bracket)
            {
                return Err(Error::new(format!("line {line}: unmatched '{first}'")));
            }
            if !(first.is_whitespace() || token.starts_with("//") || token.starts_with("/*")) {
                tokens.push((token, line));
            }
            line += token.matches('\n').count();
            rest = tail;
        }
        tokens.reverse();
        Ok(Self { tokens, line: 1 })
    }

    /// Returns a later token, which is empty past the end.
    pub(super) fn peek(&self, ahead: usize) -> &'a str {
        self.tokens
            .iter()
            .rev()
            .nth(ahead)
            .map_or("", |(token, _)| token)
    }

    pub(super) fn take(&mut self) -> &'a str {
        let (token, line) = self.tokens.pop().unwrap_or(("", self.line));
        self.line = line;
        token
    }

    /// Takes the next token if it is `token`.
    pub(super) fn accept(&mut self, token: &str) -> bool {
        self.peek(0) == token && self.take() == token
    }

    pub(super) fn require(&mut self, token: &str) -> Result<(), Error> {
        if self.accept(token) {
            Ok(())
        } else {
            Err(self.unexpected(&format!("'{token}'")))
        }
    }

    /// Takes a number or a name with its dots.
    pub(super) fn word(&mut self) -> Result<&'a str, Error> {
        if self.peek(0).starts_with(is_word) {
            Ok(self.take())
        } else {
            Err(self.unexpected("a name or a value"))
        }
    }

    /// Takes adjacent string literals.
    pub(super) fn string(&mut self) -> Option<Vec<u8>> {
        let mut bytes: Option<Vec<u8>> = None;
        while self.peek(0).starts_with(['"', '\'']) {
            let token = self.take();
            bytes
                .get_or_insert_default()
                .extend(unescape(&token[1..token.len() - 1]));
        }
        bytes
    }

    fn unexpected(&mut self, expected: &str) -> Error {
        let found = self.take();
        Error::new(format!(
            "line {}: expected {expected}, but found '{found}'",
            self.line
        ))
    }
}

pub(super) fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.' | '-' | '+')
}

fn token_length(text: &str, first: char) -> Option<usize> {
    if text.starts_with("//") {
        Some(text.find('\n').unwrap_or(text.len()))
    } else if let Some(comment) = text.strip_prefix("/*") {
        Some(comment.find("*/")? + 4)
    } else if matches!(first, '"' | '\'') {
        let mut escaped = false;
        let end = text[1..].find(|character| {
            let closes = character == first && !escaped;
            escaped = character == '\\' && !escaped;
            closes
        });
        Some(end? + 2)
    } else if is_word(first) {
        Some(
            text.find(|character| !is_word(character))
                .unwrap_or(text.len()),
        )
    } else {
        Some(first.len_utf8())
    }
}

const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// As in Confluent, an unknown escape stands for the character after the backslash.
pub(super) fn unescape(mut text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((plain, rest)) = text.split_once('\\')
        && let Some(letter) = rest.chars().next()
    {
        bytes.extend(plain.bytes());
        let (start, radix, digits) = match letter {
            'x' | 'X' => (1, 16, 2),
            'u' => (1, 16, 4),
            'U' => (1, 16, 8),
            _ => (0, 8, 3),
        };
        let end = start
            + rest[start..]
                .chars()
                .take(digits)
                .take_while(|digit| digit.is_digit(radix))
                .count();
        text = &rest[end.max(letter.len_utf8())..];
        let character = match u32::from_str_radix(&rest[start..end], radix) {
            Ok(code) if digits < 4 => {
                bytes.push(code as u8);
                continue;
            }
            Ok(code) => char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER),
            Err(_) => ESCAPES
                .iter()
                .find(|escape| escape.0 == letter)
                .map_or(letter, |escape| escape.1),
        };
        bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
    }
    bytes.extend(text.bytes());
    bytes
}

pub(super) fn quote(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::from('"');
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match ESCAPES.iter().find(|escape| escape.1 == character) {
                Some(&(letter, _)) => text.extend(['\\', letter]),
                None if character.is_ascii_control() => {
                    text += &format!("\\{:03o}", u32::from(character))
                }
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}

/// The debug form has an exponent where the digits would overflow an integer literal.
pub(super) fn float(number: impl Debug) -> String {
    format!("{number:?}").trim_end_matches(".0").to_lowercase()
}
