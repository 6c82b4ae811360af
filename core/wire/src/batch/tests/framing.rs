//! With default rules, a batch is either rejected or stored in a form that every client reads.

use std::io::Write as _;

use bytes::Bytes;
use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};

use super::{CODECS, NOW_MS, fixture_builder, forged, plain_batch, records_of};
use crate::batch::{
    Batch, Compression, CompressionType,
    CompressionType::{Gzip, Lz4, Snappy, Zstd},
    HEADER_SIZE, INVALID_RECORD, ProduceRules, Validator, compress, validate_produce,
};

fn stored(bytes: &Bytes) -> Result<Bytes, i16> {
    let batch = validate_produce(Some(bytes), &ProduceRules::default(), NOW_MS, &mut 0);
    batch
        .map(|batch| batch.to_bytes())
        .map_err(|error| error.kafka_code())
}

fn good(codec: CompressionType) -> Bytes {
    fixture_builder(Compression::of(codec)).build().unwrap()
}

fn plain_records() -> Vec<u8> {
    good(CompressionType::None)[HEADER_SIZE..].to_vec()
}

fn with_body(batch: &Bytes, body: Vec<u8>) -> Bytes {
    Batch::split(batch)
        .unwrap()
        .with_body(body.into())
        .unwrap()
        .to_bytes()
}

fn lz4_frame(info: FrameInfo) -> Vec<u8> {
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(&plain_records()).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn record_count_must_match_the_header() {
    for codec in CODECS {
        for count in [1, 3, 5, i32::MAX] {
            let batch = forged(&good(codec), 57, &count.to_be_bytes());
            let batch = forged(&batch, 23, &(count - 1).to_be_bytes());
            assert_eq!(stored(&batch), Err(INVALID_RECORD), "{codec:?} {count}");
        }
    }
}

#[test]
fn records_must_be_in_the_declared_codec() {
    for declared in CODECS {
        assert_eq!(
            stored(&with_body(&good(declared), Vec::new())),
            Err(INVALID_RECORD)
        );
        for actual in CODECS.into_iter().filter(|actual| *actual != declared) {
            let batch = forged(&good(actual), 22, &[declared.id()]);
            assert_eq!(
                stored(&batch),
                Err(INVALID_RECORD),
                "{declared:?} {actual:?}"
            );
        }
    }
}

#[test]
fn max_timestamp_is_taken_from_the_records() {
    for codec in CODECS {
        for max in [-1, 1_700_000_000_000, i64::MAX] {
            assert_eq!(
                stored(&forged(&good(codec), 35, &max.to_be_bytes())),
                Ok(good(codec))
            );
        }
    }
}

#[test]
fn padding_is_accepted_and_removed() {
    for codec in [Gzip, Lz4] {
        for padding in [vec![0], vec![0; 512], b"trailing".to_vec()] {
            let body = [&good(codec)[HEADER_SIZE..], &padding].concat();
            assert_eq!(stored(&with_body(&good(codec), body)), Ok(good(codec)));
        }
    }
}

#[test]
fn concatenated_streams_are_stored_as_one() {
    for codec in [Gzip, Snappy, Zstd] {
        let streams = plain_records()
            .chunks(40)
            .flat_map(|part| compress(Compression::of(codec), part).unwrap())
            .collect();
        assert_eq!(stored(&with_body(&good(codec), streams)), Ok(good(codec)));
    }
}

#[test]
fn snappy_is_stored_raw_or_with_big_endian_versions() {
    let little_endian = forged(&good(Snappy), HEADER_SIZE + 8, &[1, 0, 0, 0, 1, 0, 0, 0]);
    assert_eq!(stored(&little_endian), Ok(good(Snappy)));
    let raw = snap::raw::Encoder::new()
        .compress_vec(&plain_records())
        .unwrap();
    let raw = with_body(&good(Snappy), raw);
    assert_eq!(stored(&raw), Ok(raw));
}

#[test]
fn lz4_frames_must_suit_both_java_and_liblz4() {
    let linked = lz4_frame(FrameInfo::new().block_mode(BlockMode::Linked));
    assert_eq!(stored(&with_body(&good(Lz4), linked)), Err(INVALID_RECORD));
    let size = u64::try_from(plain_records().len()).ok();
    let mut frame = lz4_frame(FrameInfo::new().content_checksum(true).content_size(size));
    let checksummed = with_body(&good(Lz4), frame.clone());
    assert_eq!(stored(&checksummed), Ok(checksummed));
    *frame.last_mut().unwrap() ^= 1;
    assert_eq!(stored(&with_body(&good(Lz4), frame.clone())), Ok(good(Lz4)));
    frame.pop();
    assert_eq!(stored(&with_body(&good(Lz4), frame)), Err(INVALID_RECORD));
}

#[test]
fn ambiguous_record_fields_are_normalised() {
    let batch = plain_batch(0, 3);
    // The first record's offset delta becomes 2, or its null key's length -2.
    for (at, varint) in [(3, 4), (4, 3)] {
        assert_eq!(
            stored(&forged(&batch, HEADER_SIZE + at, &[varint])),
            Ok(batch.clone())
        );
    }
}

#[test]
fn corrupt_batches_do_not_affect_later_ones_of_the_request() {
    let (mut validator, mut decompressed) = (Validator::default(), 0);
    let mut validate = |bytes: Bytes| {
        validator.validate(
            Some(&bytes),
            &ProduceRules::default(),
            NOW_MS,
            &mut decompressed,
        )
    };
    for codec in CODECS {
        let batch = good(codec);
        assert!(
            validate(with_body(
                &batch,
                batch[HEADER_SIZE..batch.len() - 5].to_vec()
            ))
            .is_err()
        );
        assert_eq!(validate(batch.clone()).unwrap().to_bytes(), batch);
    }
}

#[test]
fn work_counts_decompressed_and_recompressed_bytes() {
    let size = u64::try_from(plain_records().len()).unwrap();
    let mut validator = Validator::default();
    for (codec, compression, work) in [
        (Gzip, None, size),
        (CompressionType::None, None, 0),
        (Gzip, Some(Compression::Snappy), 9 * size),
    ] {
        let rules = ProduceRules {
            compression,
            ..ProduceRules::default()
        };
        let batch = validator.validate(Some(&good(codec)), &rules, NOW_MS, &mut 0);
        assert_eq!(
            records_of(&batch.unwrap().to_bytes()),
            records_of(&good(codec))
        );
        assert_eq!(validator.take_work(), work);
    }
}
