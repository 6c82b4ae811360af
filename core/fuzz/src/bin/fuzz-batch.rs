//! Record batches: parsing never panics, and a consumer can read every batch that validation accepts.

#![no_main]

use bytes::Bytes;
use seedlog_core::batch::{
    BatchBuilder, BatchIter, Compression, CompressionType, HEADER_SIZE, LOG_OVERHEAD, NewRecord,
    ProduceRules, Records, compress, max_timestamp, validate_produce,
};

const DECOMPRESSED_BYTES_MAX: usize = 64 * 1024;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    for view in BatchIter::new(input, 0).flatten() {
        if let Ok(records) = Records::open(view.bytes(), DECOMPRESSED_BYTES_MAX) {
            let _ = max_timestamp(&records);
        }
    }
    if let [sent, stored, mask @ ..] = input {
        validate(&batch(*sent, mask), *stored);
    }
});

fn codec(selector: u8) -> Option<Compression> {
    CompressionType::from_id(selector & 7).map(Compression::of)
}

/// XORs a valid batch with `mask`, before or after compression, and repairs its length and CRC to reach the records.
fn batch(selector: u8, mask: &[u8]) -> Bytes {
    let compression = codec(selector).unwrap_or(Compression::None);
    let masks_records = selector & 8 != 0;
    let mut builder = BatchBuilder::new(if masks_records {
        Compression::None
    } else {
        compression
    });
    for timestamp in 0..=i64::from(selector >> 6) {
        let record = NewRecord {
            timestamp,
            key: Some(b"key"),
            value: Some(&[7; 24]),
            headers: &[],
        };
        builder.append(&record).expect("a valid record");
    }
    let mut bytes = builder.build().expect("a valid batch").to_vec();
    let start = if selector & 16 == 0 { HEADER_SIZE } else { 0 };
    bytes.resize(bytes.len().max(start + mask.len()), 0);
    for (byte, mask) in bytes[start..].iter_mut().zip(mask) {
        *byte ^= mask;
    }
    if masks_records {
        let records = bytes.split_off(HEADER_SIZE);
        bytes.extend(compress(compression, &records).expect("any bytes compress"));
        bytes[22] ^= compression.codec().id();
    }
    let length = u32::try_from(bytes.len() - LOG_OVERHEAD).expect("a small input");
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

fn validate(bytes: &Bytes, selector: u8) {
    let rules = ProduceRules {
        compression: codec(selector),
        compacted: selector & 8 != 0,
        deep_check: selector & 16 != 0,
        unpacked_bytes_max: DECOMPRESSED_BYTES_MAX,
        ..ProduceRules::default()
    };
    let Ok(batch) = validate_produce(Some(bytes), &rules, 1_700_000_000_000, &mut 0) else {
        return;
    };
    let stored = batch.to_bytes();
    assert!(matches!(
        BatchIter::new(&stored, 0).with_crc().next(),
        Some(Ok(_))
    ));
    let records =
        Records::open(&stored, 2 * DECOMPRESSED_BYTES_MAX).expect("an accepted batch opens");
    let mut count = 0;
    for record in &records {
        let record = record.expect("an accepted record parses");
        assert!(record.timestamp <= batch.header().max_timestamp());
        assert!(record.key.is_some() || !rules.compacted);
        count += 1;
    }
    assert_eq!(count, batch.header().count());
    assert_eq!(count, batch.header().last_offset_delta() + 1);
}
