//! Reads text files in the encodings that people save them in.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a small text file.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(FILE_BYTES_MAX);
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 {
        return Err(io::Error::other("the file exceeds the limit of 16 MiB"));
    }
    let text = decode(&bytes);
    if text.contains('\0') {
        return Err(io::Error::other(
            "the file contains NUL bytes; save it as UTF-8 text",
        ));
    }
    Ok(text)
}

/// Removes the byte order mark, and the final line end and blank lines, that an editor or `echo` adds to a secret.
#[must_use]
pub fn bare(secret: &str) -> &str {
    let secret = secret.trim_start_matches('\u{feff}');
    let last = secret.trim_end().len();
    let blanks = secret[last..].find(['\r', '\n']);
    blanks.map_or(secret, |blanks| &secret[..last + blanks])
}

/// Kafka always reads Latin-1. Here a line that is valid UTF-8 is read as such, which Latin-1 words practically never are.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let line = |line: &[u8]| match str::from_utf8(line) {
        Ok(text) => text.to_owned(),
        Err(_) => line.iter().copied().map(char::from).collect(),
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => rest
            .split_inclusive(|byte| b"\r\n".contains(byte))
            .map(line)
            .collect(),
    }
}
