//! The lines of `--requests`.

use std::fmt::{self, Write as _};

use seedlog_core::{
    ids::ConnectionId,
    protocol::{ApiKey, RequestHeader, decode_any_response, private::DEBUG_FIELD_NAME},
};

use super::exchanges::{Content, Message};

const BODY_BYTES_MAX: usize = 2000;
/// How the wire crate prints a string, up to its quote.
const STRING_PREFIX: &str = "KafkaString { inner: b";

pub(super) fn connection(id: ConnectionId) -> String {
    match id.is_dialled() {
        true => format!("outbound connection {}", id.0 ^ ConnectionId::dialled(0).0),
        false => format!("connection {}", id.0),
    }
}

pub(super) fn line(message: &Message) -> String {
    let direction = if message.is_inbound { "from" } else { "to" };
    let content = match &message.content {
        Content::Request(request) => {
            let client = &request.header.client_id;
            format!(
                "{} request of {client:?} {}",
                name(&request.header),
                body(request.header.api, &request.body)
            )
        }
        Content::Response(request, frame) => {
            let RequestHeader { api, version, .. } = request.header;
            let response = decode_any_response(api, version, frame);
            format!(
                "{} response {}",
                name(&request.header),
                response.map_or_else(|_| "[undecodable]".to_owned(), |it| body(api, &it))
            )
        }
        Content::Connected(peer) => format!("connected from {peer}"),
        Content::Unknown(len) => format!("an undecodable frame of {len} bytes"),
    };
    format!("{direction} {}: {content}", connection(message.connection))
}

fn name(header: &RequestHeader) -> String {
    format!(
        "{} v{} id={}",
        header.api.spec().name,
        header.version,
        header.correlation_id
    )
}

/// Secrets are either bytes, which no line shows, or the values of configs.
fn body(api: ApiKey, body: &dyn fmt::Debug) -> String {
    if matches!(api, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs) {
        return "[hidden]".to_owned();
    }
    let mut text = WithoutBytes::default();
    let ellipsis = if write!(text, "{body:?}").is_ok() {
        ""
    } else {
        "..."
    };
    let fields = &text.text[text.text.find('{').unwrap_or_default()..];
    format!(
        "{}{ellipsis}",
        fields
            .trim_end_matches(')')
            .replace(&format!(", {DEBUG_FIELD_NAME}: []"), "")
    )
}

/// Takes `Debug` output, and replaces each byte string. It fails once it is full.
#[derive(Default)]
struct WithoutBytes {
    text: String,
    literal: Option<Literal>,
    is_escaped: bool,
    /// The length of the rest of a string's wrapper.
    skip: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Literal {
    Text,
    WrappedText,
    Bytes,
}

impl WithoutBytes {
    fn open_literal(&mut self) {
        let (literal, prefix, replacement) = match &self.text {
            text if text.ends_with(STRING_PREFIX) => {
                (Literal::WrappedText, STRING_PREFIX.len(), "\"")
            }
            text if text.ends_with('b') => (Literal::Bytes, 1, "[bytes]"),
            _ => (Literal::Text, 0, "\""),
        };
        self.text
            .replace_range(self.text.len() - prefix.., replacement);
        self.literal = Some(literal);
    }
}

impl fmt::Write for WithoutBytes {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match self.literal {
                None if self.skip > 0 => self.skip -= 1,
                None if character == '"' => self.open_literal(),
                None => self.text.push(character),
                Some(literal) => {
                    self.text
                        .extend((literal != Literal::Bytes).then_some(character));
                    if character == '"' && !self.is_escaped {
                        (self.literal, self.skip) = (
                            None,
                            if literal == Literal::WrappedText {
                                " }".len()
                            } else {
                                0
                            },
                        );
                    }
                    self.is_escaped = character == '\\' && !self.is_escaped;
                }
            }
            if self.text.len() > BODY_BYTES_MAX {
                return Err(fmt::Error);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use seedlog_core::protocol::KafkaString;

    use super::*;

    #[test]
    fn strings_are_shown_and_bytes_are_not() {
        let value = (
            "b\"",
            KafkaString::from("a\\".to_owned()),
            Bytes::from("se\"cr\\et\\"),
            7,
        );
        assert_eq!(
            body(ApiKey::Produce, &value),
            r#"("b\"", "a\\", [bytes], 7"#
        );
        assert_eq!(body(ApiKey::Produce, &[1; 5000]).len(), BODY_BYTES_MAX + 4);
    }
}
