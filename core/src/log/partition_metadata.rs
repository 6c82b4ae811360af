//! `partition.metadata`: the topic id of a partition directory, which distinguishes a recreated topic from its
//! predecessor.

use crate::ids::Uuid;

/// The file name within the partition directory.
pub const FILE_NAME: &str = "partition.metadata";

/// Returns the file's content.
#[must_use]
pub fn encode(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Parses the topic id; `None` unless the file has version 0 and a non-zero id.
#[must_use]
pub fn parse(bytes: &[u8]) -> Option<Uuid> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut lines = text.lines();
    if lines.next()? != "version: 0" {
        return None;
    }
    let id = Uuid::from_base64(lines.next()?.strip_prefix("topic_id: ")?)?;
    (id != Uuid::ZERO).then_some(id)
}

/// Returns whether `found` is `expected`, or a corrupt form of it. Two random ids do not share 12 of their 16 bytes.
pub(crate) fn is_same_topic(found: Uuid, expected: Uuid) -> bool {
    let pairs = found.0.into_iter().zip(expected.0);
    pairs.filter(|(one, other)| one == other).count() >= 12
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_matches_kafka() {
        let id = Uuid::METADATA_TOPIC;
        let text = encode(id);
        assert_eq!(text, "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(parse(text.as_bytes()), Some(id));
    }

    #[test]
    fn truncated_file_is_rejected() {
        let text = encode(Uuid::METADATA_TOPIC);
        for len in 0..text.len() {
            assert_eq!(parse(&text.as_bytes()[..len]), None, "{len}");
        }
    }

    #[test]
    fn zero_id_and_unknown_version_are_rejected() {
        assert_eq!(parse(encode(Uuid::ZERO).as_bytes()), None);
        let text = encode(Uuid::METADATA_TOPIC).replace("version: 0", "version: 1");
        assert_eq!(parse(text.as_bytes()), None);
    }

    #[test]
    fn id_with_up_to_four_corrupt_bytes_is_the_same_topic() {
        for (corrupt, is_same) in [(4, true), (5, false)] {
            let mut found = Uuid([7; 16]);
            found.0[..corrupt].fill(0);
            assert_eq!(is_same_topic(found, Uuid([7; 16])), is_same);
        }
    }
}
