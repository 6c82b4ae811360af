//! Values as Java prints them.

use std::fmt::{Debug, Display, LowerExp};

use seedlog_core::{client::ApiError, protocol::ErrorCode};

/// The package of most of Kafka's exceptions.
pub const ERRORS: &str = "org.apache.kafka.common.errors.";

/// Returns what `getMessage` would: the broker's text, or else Kafka's for the code.
pub fn message(error: &ApiError) -> String {
    let fallback = match error.code {
        ErrorCode::GroupIdNotFound => "The group id does not exist.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::MessageTooLarge => {
            "The request included a message larger than the max message size the server will accept."
        }
        ErrorCode::OffsetOutOfRange => {
            "The requested offset is not within the range of offsets maintained by the server."
        }
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::GroupSubscribedToTopic => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it."
        }
        code => code.name(),
    };
    error.message.as_deref().unwrap_or(fallback).to_owned()
}

/// Returns the class of the error's exception.
pub fn class(code: ErrorCode) -> String {
    let name = match code {
        ErrorCode::NonEmptyGroup => "GroupNotEmpty".to_owned(),
        ErrorCode::MessageTooLarge => "RecordTooLarge".to_owned(),
        ErrorCode::RecordListTooLarge => "RecordBatchTooLarge".to_owned(),
        ErrorCode::RequestTimedOut => "Timeout".to_owned(),
        ErrorCode::TopicAlreadyExists => "TopicExists".to_owned(),
        ErrorCode::InvalidConfig => "InvalidConfiguration".to_owned(),
        ErrorCode::InvalidRecord => {
            return "org.apache.kafka.common.InvalidRecordException".to_owned();
        }
        ErrorCode::KafkaStorageError => "KafkaStorage".to_owned(),
        code => format!("{code:?}").replace("AuthorizationFailed", "Authorization"),
    };
    format!("{ERRORS}{}Exception", name.trim_end_matches("Exception"))
}

pub fn exception(error: &ApiError) -> String {
    format!("{}: {}", class(error.code), message(error))
}

/// Formats a `double` or a `float`.
pub fn decimal<T: Copy + Debug + LowerExp + Into<f64>>(number: T) -> String {
    let size = number.into().abs();
    if size == 0.0 || !size.is_finite() || (1e-3..1e7).contains(&size) {
        return format!("{number:?}").replace("inf", "Infinity");
    }
    let text = format!("{number:e}");
    text.replace('e', if text.contains('.') { "E" } else { ".0E" })
}

pub fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(separator)
}

pub fn or_null(text: Option<impl Display>) -> String {
    text.map_or_else(|| "null".to_owned(), |it| it.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_and_small_numbers_have_an_exponent() {
        let numbers = [0.0, 1024.0, 9_999_999.5, 1e7, -10_485_760.0, 0.001, 0.0005];
        let texts = [
            "0.0",
            "1024.0",
            "9999999.5",
            "1.0E7",
            "-1.048576E7",
            "0.001",
            "5.0E-4",
        ];
        assert_eq!(numbers.map(decimal::<f64>), texts);
        assert_eq!([0.1, f32::NEG_INFINITY].map(decimal), ["0.1", "-Infinity"]);
    }
}
