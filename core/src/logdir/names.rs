//! Recognises the directory names that Seedlog writes. A log directory may hold anything else as well.

use crate::ids::{TopicPartition, Uuid};

/// The directory of the metadata log.
pub(crate) const METADATA_LOG: &str = "__cluster_metadata-0";

/// Parses `TOPIC-PARTITION`, in exactly the spelling that a partition's directory has.
pub(crate) fn partition(name: &str) -> Option<TopicPartition> {
    let (topic, digits) = name.rsplit_once('-')?;
    let partition: i32 = digits.parse().ok()?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let is_topic = !topic.is_empty() && topic.bytes().all(is_legal);
    (is_topic && partition.to_string() == digits).then(|| TopicPartition::new(topic, partition))
}

/// Returns whether a name is `TOPIC-PARTITION.ID-delete`, with an id of 32 hexadecimal digits.
pub(crate) fn is_deleted_partition(name: &str) -> bool {
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    name.strip_suffix("-delete")
        .and_then(|name| name.rsplit_once('.'))
        .is_some_and(|(name, id)| {
            id.len() == 32 && id.bytes().all(is_hex) && partition(name).is_some()
        })
}

/// Names a metadata log that is set aside.
pub(crate) fn corrupt_metadata_log(id: Uuid) -> String {
    format!("{METADATA_LOG}.{:032x}-corrupt", u128::from_be_bytes(id.0))
}

pub(crate) fn is_corrupt_metadata_log(name: &str) -> bool {
    name.strip_prefix(METADATA_LOG)
        .is_some_and(|rest| rest.starts_with('.') && rest.ends_with("-corrupt"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::Uuid, log::set_aside_name};

    #[test]
    fn only_the_canonical_spelling_names_a_partition() {
        for name in ["orders-0", "a.b_c-d-2024", "--1"] {
            assert_eq!(partition(name).unwrap().to_string(), name);
        }
        for name in ["orders", "-1", "orders-01", "orders-+1", "my orders-1"] {
            assert_eq!(partition(name), None, "{name}");
        }
    }

    #[test]
    fn only_a_generated_name_marks_a_directory_for_deletion() {
        for topic in ["orders".to_owned(), "t".repeat(249)] {
            let name = partition(&format!("{topic}-7")).unwrap();
            let generated = |suffix| set_aside_name(&name, Uuid([0xab; 16]), suffix);
            assert!(is_deleted_partition(&generated("delete")));
            assert!(!is_deleted_partition(&generated("stray")));
        }
        for name in [
            "backup-do-not-delete",
            "orders-0.old-delete",
            "orders-0-delete",
        ] {
            assert!(!is_deleted_partition(name), "{name}");
        }
    }

    #[test]
    fn name_that_only_resembles_a_generated_one_is_not_ours() {
        for (log, id) in [
            ("orders-0", "a".repeat(31)),
            ("orders-0", "g".repeat(32)),
            ("orders", "a".repeat(32)),
        ] {
            assert!(
                !is_deleted_partition(&format!("{log}.{id}-delete")),
                "{log}.{id}"
            );
        }
        assert!(is_corrupt_metadata_log(&corrupt_metadata_log(Uuid(
            [1; 16]
        ))));
        for suffix in [".backup", "1-corrupt"] {
            assert!(!is_corrupt_metadata_log(&format!("{METADATA_LOG}{suffix}")));
        }
    }
}
