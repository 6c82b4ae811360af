//! Topic name validation, and the names of the internal topics.

use crate::controller::image::{MetadataImage, published::broker_that_ignores_case};

/// Topics that clients may not write to: group offsets, transaction states and share group states.
pub(crate) const INTERNAL_TOPICS: [&str; 3] =
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC];

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

pub(crate) const SHARE_STATE_TOPIC: &str = "__share_group_state";

pub(super) const METADATA_TOPIC_NAME: &str = "__cluster_metadata";

const NAME_CHARS_MAX: usize = 249;

/// Returns whether clients may not write to topic `name`.
#[must_use]
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// Returns Kafka's error message if `name` is not a valid topic name.
#[must_use]
pub fn invalid_topic_name(name: &str) -> Option<String> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let why = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." => "'.' is not allowed".to_owned(),
        ".." => "'..' is not allowed".to_owned(),
        // Java counts UTF-16 units. The name is truncated because a response may repeat the message.
        _ if name.encode_utf16().count() > NAME_CHARS_MAX => {
            format!(
                "the length of '{name:.1000}' is longer than the max allowed length {NAME_CHARS_MAX}"
            )
        }
        _ if !name.bytes().all(legal) => format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ),
        _ => return None,
    };
    Some(format!("Topic name is invalid: {why}"))
}

/// Returns the error message if a broker could not tell the directories of a new topic from those of another.
///
/// `created` are the topics that the same request has created so far. An internal topic counts before it exists.
pub(crate) fn case_collision<'a>(
    image: &'a MetadataImage,
    name: &str,
    created: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let broker = broker_that_ignores_case(image)?;
    let existing = image.topic_in_other_case(name).map(|other| other.as_str());
    let other = (existing.into_iter().chain(created))
        .chain(INTERNAL_TOPICS)
        .chain([METADATA_TOPIC_NAME])
        .find(|other| *other != name && other.eq_ignore_ascii_case(name))?;
    Some(format!(
        "Topic '{name}' collides with topic '{other}': the names differ only in case, which the file system of broker {broker} \
         ignores. Choose another name, or move log.dirs to a case-sensitive file system."
    ))
}
