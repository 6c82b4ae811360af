//! The consumer protocol that JoinGroup and SyncGroup embed as opaque bytes.
//!
//! A message is a two-byte version and a body. Later versions only append fields, so a newer version is decoded as the newest known
//! one and trailing bytes are ignored. Decoded strings and bytes are slices of the input.

use bytes::{BufMut, Bytes, BytesMut};
pub use kacrab_protocol::generated::{
    consumer_protocol_assignment::{
        ConsumerProtocolAssignmentData as Assignment, TopicPartition as AssignedPartitions,
    },
    consumer_protocol_subscription::{
        ConsumerProtocolSubscriptionData as Subscription, TopicPartition as OwnedPartitions,
    },
};

use super::{
    CodecFault, DecodeLimits, Fault, KafkaString, Listener,
    reader::Reader,
    schema::{Field, Kind, Schema, field, structs},
};

/// The protocol type of groups whose members use these messages.
pub const PROTOCOL_TYPE: &str = "consumer";

/// The newest known version of both messages.
pub(crate) const VERSION_MAX: i16 = 3;

const PARTITIONS: &[Field] = &[
    field("Topic", Kind::String),
    field("Partitions", Kind::Int32s),
];

const SUBSCRIPTION: Schema = Schema {
    fields: &[
        field("Topics", Kind::Strings),
        field("UserData", Kind::Bytes).nullable_from(0),
        structs::<OwnedPartitions>("OwnedPartitions", PARTITIONS).from(1),
        field("GenerationId", Kind::Int32).from(2),
        field("RackId", Kind::String).from(3).nullable_from(3),
    ],
};

const ASSIGNMENT: Schema = Schema {
    fields: &[
        structs::<AssignedPartitions>("AssignedPartitions", PARTITIONS),
        field("UserData", Kind::Bytes).nullable_from(0),
    ],
};

/// Decodes a subscription and returns it with the version that it was decoded in.
///
/// # Errors
///
/// Returns a [`Fault`] if the bytes are malformed or exceed the default [`DecodeLimits`].
pub fn decode_subscription(bytes: &Bytes) -> Result<(i16, Subscription), Fault> {
    decode(&SUBSCRIPTION, bytes, VERSION_MAX, Subscription::read)
}

/// Decodes only the version 0 prefix of a subscription: some clients declare a version whose fields they do not write.
///
/// # Errors
///
/// Returns a [`Fault`] if the bytes are malformed or exceed the default [`DecodeLimits`].
pub fn decode_subscribed_topics(bytes: &Bytes) -> Result<Vec<KafkaString>, Fault> {
    decode(&SUBSCRIPTION, bytes, 0, Subscription::read).map(|(_, subscription)| subscription.topics)
}

/// Decodes an assignment and returns it with the version that it was decoded in.
///
/// # Errors
///
/// Returns a [`Fault`] if the bytes are empty, malformed or exceed the default [`DecodeLimits`].
pub fn decode_assignment(bytes: &Bytes) -> Result<(i16, Assignment), Fault> {
    decode(&ASSIGNMENT, bytes, VERSION_MAX, Assignment::read)
}

/// Encodes a subscription in the known version nearest to `version`.
///
/// # Errors
///
/// Returns a [`CodecFault`] if a string is too long for the wire.
pub fn encode_subscription(version: i16, subscription: &Subscription) -> Result<Bytes, CodecFault> {
    encode(version, |buffer, version| {
        subscription.write(buffer, version)
    })
}

/// Encodes an assignment in the known version nearest to `version`.
///
/// # Errors
///
/// Returns a [`CodecFault`] if a string is too long for the wire.
pub fn encode_assignment(version: i16, assignment: &Assignment) -> Result<Bytes, CodecFault> {
    encode(version, |buffer, version| assignment.write(buffer, version))
}

fn decode<T>(
    schema: &Schema,
    bytes: &Bytes,
    version_max: i16,
    read: fn(&mut Bytes, i16) -> kacrab_protocol::Result<T>,
) -> Result<(i16, T), Fault> {
    let mut reader = Reader::new(bytes, 0, false, &DecodeLimits::new(Listener::Broker));
    let version = reader
        .i16("Version")
        .map_err(|error| error.fault)?
        .min(version_max);
    if version < 0 {
        return Err(Fault::Codec);
    }
    let message = schema
        .decode(&mut reader, version, read)
        .map_err(|error| error.fault)?;
    Ok((version, message))
}

fn encode(
    version: i16,
    write: impl FnOnce(&mut BytesMut, i16) -> kacrab_protocol::Result<()>,
) -> Result<Bytes, CodecFault> {
    let version = version.clamp(0, VERSION_MAX);
    let mut buffer = BytesMut::new();
    buffer.put_i16(version);
    write(&mut buffer, version)?;
    Ok(buffer.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 3: topic `t`, null user data, partition 7 of `t` owned, generation 5, rack `r`.
    const SUBSCRIBED: &[u8] = b"\0\x03\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07\0\0\0\x05\0\x01r";

    #[test]
    fn messages_round_trip() {
        let (version, subscription) = decode_subscription(&SUBSCRIBED.into()).unwrap();
        assert_eq!((version, subscription.generation_id), (3, 5));
        assert_eq!(subscription.owned_partitions[0].partitions, [7]);
        assert_eq!(encode_subscription(3, &subscription).unwrap(), SUBSCRIBED);
        let assigned = Bytes::from_static(b"\0\x01\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x07\0\0\0\0");
        let (version, assignment) = decode_assignment(&assigned).unwrap();
        assert_eq!(assignment.assigned_partitions[0].partitions, [7]);
        assert_eq!(encode_assignment(version, &assignment).unwrap(), assigned);
    }

    #[test]
    fn newer_version_is_decoded_as_the_newest_known() {
        let newer = [b"\0\x09", &SUBSCRIBED[2..], b"more"].concat();
        assert_eq!(
            decode_subscription(&newer.into()),
            decode_subscription(&SUBSCRIBED.into())
        );
    }

    #[test]
    fn truncated_subscription_is_rejected_but_may_still_name_its_topics() {
        for len in 0..SUBSCRIBED.len() {
            let prefix = Bytes::from_static(&SUBSCRIBED[..len]);
            assert!(decode_subscription(&prefix).is_err());
            assert_eq!(decode_subscribed_topics(&prefix).is_ok(), len >= 13);
        }
    }

    #[test]
    fn element_counts_are_bounded() {
        let huge = Bytes::from_static(b"\0\0\x7f\xff\xff\xff");
        assert!(matches!(
            decode_assignment(&huge),
            Err(Fault::Elements { .. })
        ));
    }
}
