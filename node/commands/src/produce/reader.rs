//! Splits a line into headers, key and value, as Kafka's `LineMessageReader` does.

use bytes::Bytes;
use regex_lite::Regex;
use seedlog_core::client::Header;

/// The form of a line: `HEADERS`, `KEY` and `VALUE`, of which the first two are optional.
#[derive(Clone, Debug, Default)]
pub struct LineReader {
    pub headers: Option<HeaderSyntax>,
    pub key_separator: Option<String>,
    pub null_marker: Option<String>,
    /// A missing separator then means a missing field.
    pub ignores_errors: bool,
}

#[derive(Clone, Debug)]
pub struct HeaderSyntax {
    /// Ends the headers.
    pub delimiter: String,
    /// Stands between two headers.
    pub separator: Regex,
    pub key_separator: String,
}

pub(super) struct Fields {
    pub(super) headers: Vec<Header>,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
}

impl LineReader {
    /// An error has Kafka's wording, which scripts search for.
    pub(super) fn read(&self, line: &Bytes, number: u64) -> Result<Fields, String> {
        let mut rest = line.clone();
        let mut take = |separator: Option<&String>, name: &str| {
            let field = separator.map(|it| split_off(&mut rest, it.as_bytes()));
            if matches!(field, Some(None)) && !self.ignores_errors {
                let line = String::from_utf8_lossy(line);
                return Err(format!("No {name} found on line number {number}: '{line}'"));
            }
            Ok(self.unless_null(field.flatten()))
        };
        let headers = take(
            self.headers.as_ref().map(|it| &it.delimiter),
            "headers delimiter",
        )?;
        let key = take(self.key_separator.as_ref(), "key separator")?;

        let headers = match self.headers.as_ref().zip(headers) {
            Some((syntax, text)) => split(&String::from_utf8_lossy(&text), &syntax.separator)
                .into_iter()
                .map(|pair| self.header(pair, &syntax.key_separator, number))
                .collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        let value = self.unless_null(Some(rest));
        Ok(Fields {
            headers,
            key,
            value,
        })
    }

    fn header(&self, pair: &str, separator: &str, number: u64) -> Result<Header, String> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        match pair.split_once(separator) {
            Some((key, _)) if self.null_marker.as_deref() == Some(key) => Err(format!(
                "Header keys should not be equal to the null marker '{key}' as they can't be null"
            )),
            Some((key, value)) => Ok(Header {
                key: bytes(key),
                value: self.unless_null(Some(bytes(value))),
            }),
            None if self.ignores_errors => Ok(Header {
                key: bytes(pair),
                value: None,
            }),
            None => Err(format!(
                "No header key separator found in pair '{pair}' on line number {number}"
            )),
        }
    }

    fn unless_null(&self, field: Option<Bytes>) -> Option<Bytes> {
        let marker = self.null_marker.as_ref();
        field.filter(|field| marker.is_none_or(|marker| field != marker.as_bytes()))
    }
}

/// Removes the first separator and returns what precedes it. An empty separator matches at the start.
fn split_off(rest: &mut Bytes, separator: &[u8]) -> Option<Bytes> {
    let at = (0..=rest.len()).find(|at| rest[*at..].starts_with(separator))?;
    Some(rest.split_to(at + separator.len()).slice(..at))
}

/// As Java splits: an empty match at the start is none, and empty parts at the end are dropped.
fn split<'a>(text: &'a str, separator: &Regex) -> Vec<&'a str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for found in separator.find_iter(text).filter(|it| it.end() > 0) {
        parts.push(&text[start..found.start()]);
        start = found.end();
    }
    parts.push(&text[start..]);
    while !text.is_empty() && parts.pop_if(|it| it.is_empty()).is_some() {}
    parts
}
