//! Irregular requests that Kafka accepts.

use bytes::Bytes;

use super::{Dice, decode, hex, schema_requests};
use crate::protocol::{
    ApiKey, DecodeError, DecodeLimits, Fault, FetchRequest, Listener, ProduceRequest, RequestBody,
    canonical, private::DEBUG_FIELD_NAME, reader::Reader, request::SCHEMAS,
};

const LIMITS: DecodeLimits = DecodeLimits::new(Listener::Broker);

/// Whether a Produce or Fetch has something that the wire crate is no reference for.
pub(super) fn is_irregular(frame: &Bytes, api: ApiKey, version: i16, body_at: usize) -> bool {
    let mut reader = Reader::new(frame, body_at, api.is_flexible(version), &LIMITS);
    let is_accepted = if api == ApiKey::Produce {
        ProduceRequest::read(&mut reader, version).is_ok()
    } else {
        FetchRequest::read(&mut reader, version).is_ok()
    };
    reader.is_irregular() || (is_accepted && reader.remaining() > 0)
}

#[test]
fn irregular_request_equals_its_canonical_form() {
    let metadata = "0003 000c 00000001 ffff 00";
    let heartbeat = "003f 0002 00000001 ffff 00 00000001 0000000000000001 0000000000000001 00 00";
    for (header, irregular, canonical) in [
        // librdkafka's request for all topics has a four-byte null array.
        (metadata, "00000000 01 00 00", "00 00 00 00"),
        (metadata, "ffffffff0f 01 00 00", "00 01 00 00"),
        (metadata, "00 01 00 ffffffff0f", "00 01 00 00"),
        (metadata, "00 01 00 03 0900 0500 0500", "00 01 00 00"),
        (heartbeat, "02 010101 000101", "02 000101 010101"),
        (heartbeat, "01 017f01", "01 010101"),
        (
            "0003 0001 00000001 ffff 00000001",
            "0002 c328",
            "0004 efbfbd28",
        ),
        (
            "0000 0003 00000001 ffff",
            "0001 ff 0001 00000000 00000000 99",
            "0003 efbfbd 0001 00000000 00000000",
        ),
    ] {
        let read = |body| decode(&hex(&format!("{header} {body}"))).unwrap();
        assert_eq!(read(irregular), read(canonical), "{irregular}");
    }
}

#[test]
fn text_that_outgrows_a_string_when_repaired_is_rejected() {
    let frame = [
        &hex("0003 0001 00000001 ffff 00000001 4000")[..],
        &[0xff; 0x4000],
    ]
    .concat();
    assert!(matches!(
        decode(&frame.into()),
        Err(DecodeError::Body {
            fault: Fault::Utf8,
            ..
        })
    ));
}

/// Prints a body without its unknown tags.
fn known_fields(body: &RequestBody) -> String {
    let text = format!("{body:?}");
    let opening = format!("{DEBUG_FIELD_NAME}: [");
    let parts = text.split(&opening).enumerate();
    parts
        .map(|(index, part)| match part.strip_prefix(']') {
            _ if index == 0 => part,
            Some(rest) => rest,
            None => part.split_once(" }]").unwrap().1,
        })
        .collect()
}

#[test]
fn rewriting_preserves_every_field_and_the_wire_crate_reads_whatever_passes_the_schema() {
    let mut dice = Dice::new(21);
    for (api, schema) in SCHEMAS {
        let versions = api.spec().served;
        for version in (versions.min..=versions.max).flat_map(|version| [version; 5]) {
            let frame = schema_requests::frame(&mut dice, *api, version).unwrap();
            let flexible = api.is_flexible(version);
            let body_at = 12 + usize::from(flexible);
            let mut reader = Reader::new(&frame, body_at, flexible, &LIMITS);
            let body = canonical::rewrite(schema.fields, &mut reader, version).unwrap();
            let rewritten = decode(&[&frame[..body_at], &body].concat().into()).unwrap();
            assert_eq!(
                known_fields(&rewritten.body),
                known_fields(&decode(&frame).unwrap().body)
            );
            for _ in 0..20 {
                let mut bytes = frame.to_vec();
                bytes[dice.below(frame.len())] = [0, 1, 2, 0x7f, 0x80, 0xff][dice.below(6)];
                if let Err(DecodeError::Body { fault, .. }) = decode(&bytes.clone().into()) {
                    assert_ne!(fault, Fault::Codec, "{api} {version} {bytes:02x?}");
                }
            }
        }
    }
}
