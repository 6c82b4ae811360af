//! Reads properties files in the encodings that people save them in.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use seedlog_core::config::{OverrideMap, parse_properties};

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

/// Kafka always reads Latin-1. Here a line that is valid UTF-8 is read as such, which Latin-1 words practically never are.
fn decode(bytes: &[u8]) -> String {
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

/// Reads a properties file, and notes the values that a later line replaces.
pub(super) fn read_properties(path: &Path, notes: &mut Vec<String>) -> io::Result<OverrideMap> {
    let mut settings = OverrideMap::new();
    for property in parse_properties(&read_text(path)?) {
        if settings
            .get(&property.name)
            .is_some_and(|earlier| earlier.trim() != property.value.trim())
        {
            notes.push(format!(
                "{} is set more than once; line {} replaces the earlier value",
                property.name, property.line
            ));
        }
        settings.insert(property.name, property.value);
    }
    Ok(settings)
}
