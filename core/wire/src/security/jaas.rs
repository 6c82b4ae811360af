//! The value of `sasl.jaas.config`. Errors never quote it, because it holds passwords.

use std::{collections::BTreeMap, iter::Peekable, str::Chars};

use crate::properties::{is_curly_quote, is_invisible};

/// The error for quotes that would otherwise become part of a password.
pub const CURLY_QUOTES: &str =
    "curly quotes (“ ” or ‘ ’) do not quote a value; use straight ones (\")";
const FORM: &str = "expected one entry of the form: MODULE required NAME=\"VALUE\" ...;";
const MODULES: [&str; 3] = [
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
];
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The options of one login module.
pub struct Jaas(pub BTreeMap<String, String>);

/// Returns the options in the value of `sasl.jaas.config`.
///
/// # Errors
/// If it is malformed or names an unsupported login module.
pub fn jaas_options(jaas_config: &str) -> Result<BTreeMap<String, String>, &'static str> {
    Jaas::parse(jaas_config).map(|Jaas(options)| options)
}

enum Token {
    Text(String),
    Equals,
    End,
}

impl Jaas {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        // A curly quote where a straight one should end a value shifts all later tokens.
        Self::read(text).map_err(|error| {
            if error == FORM && text.contains(is_curly_quote) {
                CURLY_QUOTES
            } else {
                error
            }
        })
    }

    fn read(text: &str) -> Result<Self, &'static str> {
        let tokens = tokens(text).ok_or(FORM)?;
        let [
            Token::Text(module),
            Token::Text(flag),
            options @ ..,
            Token::End,
        ] = &tokens[..]
        else {
            return Err(FORM);
        };
        if !MODULES.contains(&module.as_str()) {
            return Err(
                "the login module must be org.apache.kafka.common.security.plain.PlainLoginModule, \
                 org.apache.kafka.common.security.scram.ScramLoginModule or \
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
            );
        }
        if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag)) {
            return Err(FORM);
        }
        let options = options.chunks(3).map(|option| match option {
            [Token::Text(name), Token::Equals, Token::Text(value)] => {
                Ok((name.clone(), value.clone()))
            }
            _ => Err(FORM),
        });
        options.collect::<Result<_, _>>().map(Self)
    }
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let mut chars = text.chars().peekable();
    let mut tokens = Vec::new();
    while let Some(first) = chars.next() {
        match first {
            '=' => tokens.push(Token::Equals),
            ';' => tokens.push(Token::End),
            '"' | '\'' => tokens.push(Token::Text(quoted(&mut chars, first)?)),
            '/' if chars.next_if_eq(&'*').is_some() => {
                while chars.next()? != '*' || chars.next_if_eq(&'/').is_none() {}
            }
            '/' if chars.peek() == Some(&'/') => {
                while chars.next_if(|next| *next != '\n').is_some() {}
            }
            _ if is_blank(first) => {}
            _ => {
                let mut word = String::from(first);
                while let Some(next) =
                    chars.next_if(|next| !is_blank(*next) && !"=;\"'".contains(*next))
                {
                    word.push(next);
                }
                if word.contains(is_curly_quote) {
                    return None;
                }
                tokens.push(Token::Text(word));
            }
        }
    }
    Some(tokens)
}

fn is_blank(character: char) -> bool {
    character.is_whitespace() || is_invisible(character)
}

/// Reads up to the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            end if end == quote => return Some(text),
            '\\' => match chars.next()? {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                first @ '0'..='7' => {
                    let mut code = first.to_digit(8)?;
                    for _ in 0..2 {
                        if let Some(digit) = chars.next_if(|next| code < 32 && next.is_digit(8)) {
                            code = code * 8 + digit.to_digit(8)?;
                        }
                    }
                    char::from_u32(code)?
                }
                other => other,
            },
            other => other,
        });
    }
}
