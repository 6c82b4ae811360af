//! Reads small text files: UTF-8, or UTF-16 with a byte order mark.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use seedlog_wire::properties::parse_properties;

const FILE_BYTES_MAX: u64 = 16 << 20;

/// Drops a byte order mark and follows it. Invalid bytes become U+FFFD, and the flag says whether there were any.
#[must_use]
pub fn decode(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    (text, has_errors)
}

/// Reads a file, all of which must be valid text.
pub fn read_text(path: &Path) -> io::Result<String> {
    read(path, |text| {
        let mut lines = text.lines().flat_map(|line| line.split('\r'));
        lines.position(is_garbled).map(|index| index + 1)
    })
}

/// Reads a file whose comments may be in any encoding. The caller tests each value that matters with [`is_garbled`].
pub fn read_lossy(path: &Path) -> io::Result<String> {
    read(path, |_| None)
}

/// Reads a properties file, whose comments may be in any encoding.
pub fn read_properties(path: &Path) -> io::Result<String> {
    read(path, |text| {
        let mut properties = parse_properties(text).into_iter();
        let garbled = properties.find(|it| is_garbled(&it.name) || is_garbled(&it.value));
        garbled.map(|it| it.line)
    })
}

/// `first_invalid_line` finds where invalid bytes matter. Two passwords that differ only in such bytes must not become one.
fn read(path: &Path, first_invalid_line: fn(&str) -> Option<usize>) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(FILE_BYTES_MAX);
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 {
        return Err(io::Error::other("the file exceeds the limit of 16 MiB"));
    }

    let (text, has_errors) = decode(&bytes);
    if text.contains('\0') {
        return Err(io::Error::other(
            "the file contains NUL bytes; save it as UTF-8 text",
        ));
    }
    if has_errors && let Some(line) = first_invalid_line(&text) {
        return Err(io::Error::other(format!(
            "line {line} is not UTF-8; save the file as UTF-8"
        )));
    }
    Ok(text.into_owned())
}

/// Returns whether [`decode`] has replaced bytes of this text.
#[must_use]
pub fn is_garbled(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}

/// Reads a variable as [`read_text`] would read the file that it was filled from, as a Kubernetes Secret often is.
#[must_use]
pub fn read_variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(decode(value.as_bytes()).0.into_owned())
}

/// Removes the final line end and blank lines that an editor or `echo` adds to a secret.
#[must_use]
pub fn bare(secret: &str) -> &str {
    let last = secret.trim_end().len();
    let blanks = secret[last..].find(['\r', '\n']);
    blanks.map_or(secret, |blanks| &secret[..last + blanks])
}
