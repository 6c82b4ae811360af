//! Kafka's text checkpoint files: a version, a count, then one entry per line.
//!
//! Offset checkpoints (`recovery-point-offset-checkpoint`, `log-start-offset-checkpoint`,
//! `replication-offset-checkpoint`) hold `topic partition offset`; `leader-epoch-checkpoint` holds `epoch offset`. The
//! parser checks the count, so it detects a truncated file. Its allocations are bounded by the file size.
//!
//! From feature level 5 the last entry is `#crc32c 0 N`, with the CRC-32C of the entries before it. It has the form of an offset
//! entry, so that an earlier release gets as far as reporting the level.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::ids::{Epoch, Offset, TopicPartition};

pub(crate) const LOG_START_FILE: &str = "log-start-offset-checkpoint";

/// The version that Kafka and Seedlog write.
const VERSION: &str = "0";
/// No topic has this name.
const CHECKSUM: &str = "#crc32c 0 ";

/// Why a checkpoint file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// The file is not UTF-8.
    #[error("not UTF-8 text")]
    NotText,
    /// The first line is not a supported version.
    #[error("unknown version")]
    Version,
    /// The second line is not a count.
    #[error("no entry count")]
    Count,
    /// The number of entries differs from the count.
    #[error("the entry count does not match the entries")]
    CountMismatch,
    /// A line cannot be parsed.
    #[error("line {line} cannot be parsed")]
    Line {
        /// The line number, starting at 1.
        line: usize,
    },
}

/// Encodes an offset checkpoint.
#[must_use]
pub fn encode_offsets(offsets: &BTreeMap<TopicPartition, Offset>) -> String {
    let mut text = header(offsets.len());
    for (partition, offset) in offsets {
        line(
            &mut text,
            format_args!("{} {} {offset}", partition.topic, partition.partition),
        );
    }
    text
}

/// Parses an offset checkpoint.
pub fn parse_offsets(bytes: &[u8]) -> Result<BTreeMap<TopicPartition, Offset>, CheckpointError> {
    let mut offsets = BTreeMap::new();
    let count = parse_lines(bytes, |fields| {
        let [topic, partition, offset] = fields else {
            return None;
        };
        // A corrupt checksum entry must not pass for a partition.
        if topic.starts_with('#') {
            return None;
        }
        let partition = TopicPartition::new(topic, partition.parse().ok()?);
        offsets.insert(partition, offset.parse().ok()?);
        Some(())
    })?;
    if offsets.len() == count {
        Ok(offsets)
    } else {
        Err(CheckpointError::CountMismatch)
    }
}

/// Encodes a leader epoch checkpoint.
#[must_use]
pub(crate) fn encode_epochs(entries: &[(Epoch, Offset)]) -> String {
    let mut text = header(entries.len());
    for (epoch, start) in entries {
        line(&mut text, format_args!("{epoch} {start}"));
    }
    text
}

/// Parses a leader epoch checkpoint. Epochs and offsets must both be strictly increasing.
pub(crate) fn parse_epochs(bytes: &[u8]) -> Result<Vec<(Epoch, Offset)>, CheckpointError> {
    let mut entries: Vec<(Epoch, Offset)> = Vec::new();
    parse_lines(bytes, |fields| {
        let [epoch, start] = fields else {
            return None;
        };
        let entry = (Epoch(epoch.parse().ok()?), start.parse::<Offset>().ok()?);
        let is_increasing = entries
            .last()
            .map_or(entry.0.0 >= 0 && entry.1 >= 0, |last| {
                entry.0 > last.0 && entry.1 > last.1
            });
        is_increasing.then(|| entries.push(entry))
    })?;
    Ok(entries)
}

/// Adds the checksum entry to an encoded checkpoint.
pub(crate) fn with_checksum(text: &str) -> String {
    let entries = entries_of(text);
    let crc = crc32c::crc32c(entries.as_bytes());
    format!(
        "{}{entries}{CHECKSUM}{crc}\n",
        header(entries.lines().count() + 1)
    )
}

/// Returns whether a checkpoint has a checksum entry. Parsing verifies it.
pub(crate) fn has_checksum(bytes: &[u8]) -> bool {
    let last = bytes.rsplit(|byte| *byte == b'\n').nth(1);
    last.is_some_and(|line| line.starts_with(CHECKSUM.as_bytes()))
}

fn entries_of(text: &str) -> &str {
    text.splitn(3, '\n').nth(2).unwrap_or_default()
}

fn header(count: usize) -> String {
    format!("{VERSION}\n{count}\n")
}

fn line(text: &mut String, entry: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{entry}");
}

/// Passes each entry's fields to `parse_entry`, which returns `None` for an invalid line. Returns the entry count.
fn parse_lines(
    bytes: &[u8],
    mut parse_entry: impl FnMut(&[&str]) -> Option<()>,
) -> Result<usize, CheckpointError> {
    let text = std::str::from_utf8(bytes).map_err(|_| CheckpointError::NotText)?;
    let mut lines = text.lines();
    if lines.next() != Some(VERSION) {
        return Err(CheckpointError::Version);
    }
    let mut count: usize = lines
        .next()
        .and_then(|count| count.parse().ok())
        .ok_or(CheckpointError::Count)?;
    // Require the final newline: a truncated number would still parse.
    if count > 0 && !text.ends_with('\n') {
        return Err(CheckpointError::CountMismatch);
    }
    if has_checksum(bytes) {
        let last = lines.next_back().unwrap_or_default();
        if text
            .get(..text.len() - last.len() - 1)
            .is_none_or(|covered| with_checksum(covered) != text)
        {
            return Err(CheckpointError::Line {
                line: count.saturating_add(2),
            });
        }
        count -= 1;
    }
    let mut seen = 0_usize;
    for (at, entry) in lines.enumerate() {
        let mut fields = [""; 3];
        let mut used = 0;
        for field in entry.split_ascii_whitespace() {
            *fields
                .get_mut(used)
                .ok_or(CheckpointError::Line { line: at + 3 })? = field;
            used += 1;
        }
        parse_entry(&fields[..used]).ok_or(CheckpointError::Line { line: at + 3 })?;
        seen += 1;
    }
    if seen == count {
        Ok(count)
    } else {
        Err(CheckpointError::CountMismatch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    #[test]
    fn offset_checkpoint_format_matches_kafka() {
        let offsets = BTreeMap::from([(partition("orders", 0), 17), (partition("users", 3), 0)]);
        let text = encode_offsets(&offsets);
        assert_eq!(text, "0\n2\norders 0 17\nusers 3 0\n");
        assert_eq!(parse_offsets(text.as_bytes()), Ok(offsets));
    }

    #[test]
    fn epoch_checkpoint_format_matches_kafka() {
        let entries = vec![(Epoch(0), 0), (Epoch(3), 42)];
        let text = encode_epochs(&entries);
        assert_eq!(text, "0\n2\n0 0\n3 42\n");
        assert_eq!(parse_epochs(text.as_bytes()), Ok(entries));
        assert_eq!(parse_epochs(b"0\n0\n"), Ok(Vec::new()));
    }

    #[test]
    fn epoch_checkpoint_that_does_not_increase_is_rejected() {
        let bad = Err(CheckpointError::Line { line: 4 });
        assert_eq!(parse_epochs(b"0\n2\n1 5\n1 6\n"), bad);
        assert_eq!(parse_epochs(b"0\n2\n1 5\n2 5\n"), bad);
    }

    #[test]
    fn truncated_checkpoint_is_rejected() {
        let text = "0\n2\norders 0 17\nusers 3 25\n";
        for len in 0..text.len() {
            assert!(parse_offsets(&text.as_bytes()[..len]).is_err(), "{len}");
        }
    }

    #[test]
    fn corruption_is_an_error_and_never_a_panic() {
        assert_eq!(parse_offsets(&[0xff]), Err(CheckpointError::NotText));
        assert_eq!(parse_offsets(b"1\n0\n"), Err(CheckpointError::Version));
        assert_eq!(parse_offsets(b"0\n-1\n"), Err(CheckpointError::Count));
        assert_eq!(
            parse_offsets(b"0\n99999999999\n"),
            Err(CheckpointError::CountMismatch)
        );
        let duplicate = b"0\n2\na 0 1\na 0 2\n";
        assert_eq!(
            parse_offsets(duplicate),
            Err(CheckpointError::CountMismatch)
        );
        assert_eq!(
            parse_offsets(b"0\n1\na 0 1 2\n"),
            Err(CheckpointError::Line { line: 3 })
        );
    }

    #[test]
    fn negative_epoch_or_offset_is_rejected() {
        for text in ["0\n1\n-1 5\n", "0\n1\n1 -5\n"] {
            let bad = Err(CheckpointError::Line { line: 3 });
            assert_eq!(parse_epochs(text.as_bytes()), bad, "{text}");
        }
    }

    #[test]
    fn corrupt_checksum_entry_does_not_pass_for_a_partition() {
        let text = with_checksum("0\n1\norders 0 17\n").replace("#crc", "#brc");
        let bad = Err(CheckpointError::Line { line: 4 });
        assert_eq!(parse_offsets(text.as_bytes()), bad);
    }

    #[test]
    fn only_a_checkpoint_without_entries_may_lack_its_final_newline() {
        assert_eq!(parse_epochs(b"0\n0"), Ok(Vec::new()));
        for text in ["0\n1\n1 5", "0\n2\n1 5\n"] {
            let bad = Err(CheckpointError::CountMismatch);
            assert_eq!(parse_epochs(text.as_bytes()), bad, "{text}");
        }
    }
}
